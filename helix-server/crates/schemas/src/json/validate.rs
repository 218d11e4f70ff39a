//! Checks JSON against its schema, from draft 4 to 2020-12. This runs in a broker, with schemas that others have
//! written, so each step is counted. A record is refused if it meets a keyword that can't be checked.

use serde_json::{Map, Value};

use super::documents::Documents;
use super::values;
use crate::cost::{Cost, MAX_SYNTAX_BYTES, tree_bytes};
use crate::input::{Checked, Input, Invalid, Work};

pub(crate) fn validate(documents: &Documents, input: Input<'_>) -> Checked {
    Cost::up_to(MAX_SYNTAX_BYTES).add(input.0.bytes().map(tree_bytes).sum()).map_err(Invalid::unchecked)?;
    input.check_names()?;
    let value = serde_json::from_str(input.0).map_err(Invalid::unchecked)?;
    let document = &documents.root;
    Validator { documents, document, work: Work::new(), depth: 0 }.check(document, &value)
}

struct Validator<'a> {
    documents: &'a Documents,
    /// The one that has the current schema.
    document: &'a Value,
    work: Work,
    depth: usize,
}

impl<'a> Validator<'a> {
    fn check(&mut self, schema: &'a Value, value: &Value) -> Checked {
        self.work.step(0, self.depth)?;
        let keywords = match schema {
            Value::Object(keywords) => keywords,
            Value::Bool(false) => return Err(Invalid::unknown()),
            _ => return Ok(()),
        };
        // Up to draft 7, which registries assume, a reference hides the keywords beside it.
        let is_old = || {
            !self.document["$schema"]
                .as_str()
                .and_then(|it| it.get(..40))
                .is_some_and(|it| it.contains("draft/20"))
        };
        let is_reference = keywords.contains_key("$ref") && is_old();
        self.depth += 1;
        let checked = keywords.iter().try_for_each(|(keyword, rule)| {
            self.work.step(0, 0)?;
            if is_reference && keyword != "$ref" {
                Ok(())
            } else {
                self.keyword(schema, (keyword, rule), value)
            }
        });
        let checked = checked.and_then(|()| match value {
            Value::Object(fields) if !is_reference => self.fields(schema, fields),
            Value::Array(items) if !is_reference => self.items(schema, items),
            _ => Ok(()),
        });
        self.depth -= 1;
        checked
    }

    fn fits(&mut self, schema: &'a Value, value: &Value) -> Checked<bool> {
        self.check(schema, value).map(|()| true).or_else(|why| why.rank(&mut None).map(|()| false))
    }

    fn keyword(&mut self, schema: &'a Value, (keyword, rule): (&str, &'a Value), value: &Value) -> Checked {
        let fits = match (keyword, rule, value) {
            ("$ref", Value::String(reference), _) => return self.follow(reference, value),
            ("allOf", Value::Array(all), _) => return all.iter().try_for_each(|it| self.check(it, value)),
            ("anyOf", Value::Array(all), _) => self.choices(all, value, 1)? == 1,
            ("oneOf", Value::Array(all), _) => self.choices(all, value, 2)? == 1,
            ("not", ..) => !self.fits(rule, value)?,
            ("if", ..) => {
                let branch = if self.fits(rule, value)? { "then" } else { "else" };
                return self.check(&schema[branch], value);
            }
            ("pattern", Value::String(pattern), Value::String(text)) => {
                self.documents.matches(pattern, text, &mut self.work)?
            }
            ("contains", _, Value::Array(items)) => {
                let count: f64 =
                    items.iter().map(|it| self.fits(rule, it).map(f64::from)).sum::<Checked<_>>()?;
                count >= schema["minContains"].as_f64().unwrap_or(1.0)
                    && schema["maxContains"].as_f64().is_none_or(|most| count <= most)
            }
            ("dependencies" | "dependentRequired" | "dependentSchemas", _, Value::Object(fields)) => {
                return fields.keys().try_for_each(|name| match &rule[name] {
                    names @ Value::Array(_) => {
                        values::check(schema, ("required", names), value, &mut self.work)
                    }
                    dependent => self.check(dependent, value),
                });
            }
            ("$dynamicRef" | "$recursiveRef", ..)
            | ("unevaluatedProperties", _, Value::Object(_))
            | ("unevaluatedItems", _, Value::Array(_)) => {
                return Err(Invalid::unchecked(format_args!(
                    "Helix doesn't know {keyword}; write it with a client's serializer"
                )));
            }
            _ => return values::check(schema, (keyword, rule), value, &mut self.work),
        };
        if fits { Ok(()) } else { Err(values::broken((keyword, rule), &mut self.work)) }
    }

    fn follow(&mut self, reference: &str, value: &Value) -> Checked {
        self.work.step(8 * reference.len(), 0)?;
        let (document, schema) = self.documents.resolve(self.document, reference)?;
        let before = std::mem::replace(&mut self.document, document);
        let checked = self.check(schema, value);
        self.document = before;
        checked
    }

    /// Counts the schemas that fit, up to `most`. If none does, the failure names a field where it can.
    fn choices(&mut self, all: &'a [Value], value: &Value, most: usize) -> Checked<usize> {
        let (mut count, mut failure) = (0, None);
        for schema in all {
            match self.check(schema, value) {
                Ok(()) if count + 1 == most => return Ok(most),
                Ok(()) => count += 1,
                Err(why) => why.rank(&mut failure)?,
            }
        }
        failure.filter(|why| count == 0 && !why.path.is_empty()).map_or(Ok(count), Err)
    }

    fn fields(&mut self, schema: &'a Value, fields: &Map<String, Value>) -> Checked {
        fields
            .iter()
            .try_for_each(|(name, value)| self.field(schema, name, value).map_err(|it| it.within(name)))
    }

    fn field(&mut self, schema: &'a Value, name: &str, value: &Value) -> Checked {
        self.work.step(name.len(), 0)?;
        self.check(&schema["propertyNames"], &name.into())?;
        let mut rules = Vec::from_iter(schema["properties"].get(name));
        for (pattern, rule) in schema["patternProperties"].as_object().into_iter().flatten() {
            rules.extend(self.documents.matches(pattern, name, &mut self.work)?.then_some(rule));
        }
        if rules.is_empty() {
            rules.push(&schema["additionalProperties"]);
        }
        rules.into_iter().try_for_each(|rule| self.check(rule, value))
    }

    fn items(&mut self, schema: &'a Value, items: &[Value]) -> Checked {
        let (first, rest) = match &schema["items"] {
            first @ Value::Array(_) => (first, &schema["additionalItems"]),
            rest => (&schema["prefixItems"], rest),
        };
        let check = |(at, item)| self.check(first.get(at).unwrap_or(rest), item).map_err(|it| it.within(at));
        items.iter().enumerate().try_for_each(check)
    }
}
