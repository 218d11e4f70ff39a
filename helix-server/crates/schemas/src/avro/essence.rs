//! What remains of a schema when Avro for Java prints it, and Confluent's registry normalizes it.

use std::collections::BTreeSet;

use serde_json::Value;

use super::resolve::{Resolved, kind};

/// A type keeps these only if its kind has a use for them.
const RESERVED: [&str; 9] =
    ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "values"];

#[derive(Default)]
pub(crate) struct Essence {
    /// With the types that it uses from its references.
    pub(crate) form: String,
    /// The schema says more than that.
    pub(crate) is_partial: bool,
    seen: BTreeSet<String>,
    waiting: Vec<Value>,
}

impl Essence {
    pub(crate) fn of(schema: &Resolved) -> Self {
        let (mut this, mut next) = (Self::default(), Some(schema.root.clone()));
        while let Some(mut one) = next {
            this.reduce(&mut one);
            this.form += &one.to_string();
            next = this.waiting.pop().map(|name| schema.define(&name).clone());
        }
        this
    }

    fn reduce(&mut self, schema: &mut Value) {
        let kind = kind(schema).to_owned();
        let object = match schema {
            Value::Array(variants) => return variants.iter_mut().for_each(|it| self.reduce(it)),
            Value::Object(object) => object,
            name => return self.waiting.extend(self.seen.insert(kind).then(|| name.clone())),
        };
        let used: &[_] = match kind.as_str() {
            "record" => &["aliases", "doc", "name", "fields"],
            "enum" => &["aliases", "doc", "name", "symbols"],
            "fixed" => &["aliases", "doc", "name", "size"],
            "array" => &["items"],
            "map" => &["values"],
            _ => &[],
        };
        object.retain(|key, value| {
            let is_text = key == "doc" || key == "default" && kind == "enum";
            let is_unused = RESERVED.contains(&key.as_str()) && !used.contains(&key.as_str());
            self.keeps(value, !is_unused && (!is_text || value.as_str().is_some_and(|it| !it.is_empty())))
        });
        object.insert("type".to_owned(), kind.into());
        for (key, value) in &mut *object {
            match (key.as_str(), value) {
                ("items" | "values", inner) => self.reduce(inner),
                ("fields", Value::Array(fields)) => fields.iter_mut().for_each(|it| self.field(it)),
                _ => {}
            }
        }
        if object.len() == 1 {
            *schema = schema["type"].take();
            self.reduce(schema);
        }
    }

    fn field(&mut self, field: &mut Value) {
        self.reduce(&mut field["type"]);
        let first = kind(field["type"].get(0).unwrap_or(&field["type"])).to_owned();
        let is_union = field["type"].is_array();
        let Value::Object(field) = field else { return };
        if let Some(Value::String(order)) = field.get_mut("order") {
            order.make_ascii_lowercase();
        }
        field.retain(|key, value| {
            (key != "order" || value != "ascending") && self.keeps(value, key != "doc" || value.is_string())
        });
        if let Some(default) = field.get_mut("default").filter(|it| !is_union || it.is_number())
            && let Some(number) = float(default).filter(|it| it.is_finite())
        {
            match first.as_str() {
                "float" => *default = (number as f32).into(),
                "double" => *default = number.into(),
                _ => {}
            }
        }
    }

    fn keeps(&mut self, value: &Value, is_kept: bool) -> bool {
        self.is_partial |= !is_kept && !value.is_null() && value != "";
        is_kept
    }
}

fn float(default: &Value) -> Option<f64> {
    default.as_f64().or_else(|| super::resolve::java_double(default.as_str()?))
}
