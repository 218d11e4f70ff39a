//! Writes a descriptor as a `.proto` file. The descriptor may be invalid; then the text is.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Display;

use helix_platform::ordered::{CollectOrdered, OrderBy};
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{DynamicMessage, Value};

use super::indexes::is_placeholder_name;
use super::option_text::{options, quoted};
use crate::cost::Cost;
use crate::source::SchemaError;

const MAX_TEXT_BYTES: usize = 16 << 20;

pub(super) type Outcome<T = ()> = Result<T, SchemaError>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Nested messages keep their places among the entries of maps: records name them by these.
    Declared,
    /// Imports, fields and reservations are sorted.
    Sorted,
    /// So are extensions, and placeholders are left out.
    Lenient(Leniency),
}

/// What else a lookup disregards.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Leniency {
    /// The order of an enum's values, which `normalize=true` sorts.
    pub enum_order: bool,
    /// Confluent's registry drops them from a descriptor, except for its own.
    pub custom_options: bool,
}

/// A part of a descriptor. Only the dynamic form keeps custom options.
#[derive(Clone, Copy)]
struct Part<'a>(&'a DynamicMessage);

impl<'a> Part<'a> {
    fn get(self, name: &str) -> Option<&'a Value> {
        match self.0.get_field_by_name(name)? {
            Cow::Borrowed(value) => Some(value),
            Cow::Owned(_) => None,
        }
    }

    fn text(self, name: &str) -> &'a str {
        self.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    fn number(self, name: &str) -> i32 {
        self.get(name).and_then(|it| it.as_i32().or(it.as_enum_number())).unwrap_or_default()
    }

    fn is(self, name: &str) -> bool {
        self.get(name) == Some(&Value::Bool(true))
    }

    fn values(self, name: &str) -> &'a [Value] {
        self.get(name).and_then(Value::as_list).unwrap_or_default()
    }

    fn parts(self, name: &str) -> Vec<Self> {
        self.values(name).iter().filter_map(Value::as_message).map(Self).collect()
    }

    fn type_name(self) -> String {
        let scalar = Type::try_from(self.number("type")).map_or("", |it| it.as_str_name());
        match self.text("type_name") {
            "" => scalar.trim_start_matches("TYPE_").to_lowercase(),
            name => name.to_owned(),
        }
    }

    fn oneof(self) -> Option<i32> {
        self.get("oneof_index")?.as_i32().filter(|_| !self.is("proto3_optional"))
    }

    fn is_group(self) -> bool {
        self.number("type") == Type::Group as i32
    }

    fn is_entry(self) -> bool {
        self.get("options").and_then(Value::as_message).is_some_and(|it| Self(it).is("map_entry"))
    }
}

/// The messages of a file or message that have yet to be written.
struct Scope<'a> {
    /// By their places.
    plain: BTreeMap<usize, Part<'a>>,
    /// Groups and the entries of maps, by the names of the fields that define them.
    implied: HashMap<&'a str, (usize, Part<'a>)>,
}

impl<'a> Scope<'a> {
    fn new(of: Part<'a>, messages: &str) -> Self {
        let mut plain = of.parts(messages).into_iter().enumerate().collect_map();
        let places: HashMap<_, _> = plain.iter().map(|(at, it)| (it.text("name"), *at)).collect();
        let implied = |field: Part<'a>| {
            let name = field.text("type_name").rsplit('.').next()?;
            let at = places.get(name)?;
            let is_map =
                plain.get(at)?.is_entry() && name == camel_case(&format!("_{}Entry", field.text("name")));
            (is_map || field.is_group()).then(|| Some((field.text("name"), plain.remove_entry(at)?)))?
        };
        let implied =
            Vec::from_iter(of.parts("field").into_iter().chain(of.parts("extension")).filter_map(implied));
        // A text has them in the order of their fields.
        let places = implied.iter().map(|(_, (at, _))| *at).collect_set();
        let implied = implied.into_iter().zip(places).map(|((name, (_, it)), at)| (name, (at, it))).collect();
        Self { plain, implied }
    }
}

struct Printer {
    out: String,
    depth: usize,
    cost: Cost,
    order: Order,
    is_proto3: bool,
}

pub(super) fn print(file: &DynamicMessage, order: Order) -> Outcome<String> {
    let file = Part(file);
    let syntax = Some(file.text("syntax")).filter(|it| !it.is_empty()).unwrap_or("proto2");
    let mut printer = Printer {
        out: String::new(),
        depth: 0,
        cost: Cost::up_to(MAX_TEXT_BYTES),
        order,
        is_proto3: syntax == "proto3",
    };
    printer.line(format_args!("syntax = {};", quoted(syntax)))?;
    if !file.text("package").is_empty() {
        printer.line(format_args!("package {};", file.text("package")))?;
    }
    let [public, weak]: [HashSet<_>; 2] = ["public_dependency", "weak_dependency"]
        .map(|it| file.values(it).iter().filter_map(Value::as_i32).collect());
    let kind = |at| match order {
        _ if public.contains(&at) => "public ",
        Order::Declared if weak.contains(&at) => "weak ",
        _ => "",
    };
    let imports = (0..).zip(file.values("dependency").iter().filter_map(Value::as_str));
    printer.lines(imports.map(|(at, name)| format!("import {}{};", kind(at), quoted(name))).collect())?;
    printer.options(file)?;
    printer.definitions(file, Scope::new(file, "message_type"))?;
    for service in file.parts("service") {
        printer.named("service", service, |this| {
            service.parts("method").into_iter().try_for_each(|it| this.method(it))
        })?;
    }
    Ok(printer.out)
}

impl Printer {
    fn line(&mut self, text: impl Display) -> Outcome {
        let line = format!("{}{text}\n", "  ".repeat(self.depth));
        self.cost.add(line.len()).map(|()| self.out.push_str(&line))
    }

    fn lines(&mut self, mut lines: Vec<String>) -> Outcome {
        if self.order != Order::Declared {
            lines.sort_unstable();
        }
        lines.iter().try_for_each(|it| self.line(it))
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        self.line(format_args!("{}{head} {{", if self.depth == 0 { "\n" } else { "" }))?;
        self.depth += 1;
        body(self)?;
        self.depth -= 1;
        self.line("}")
    }

    fn named(&mut self, kind: &str, of: Part<'_>, body: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        self.block(&format!("{kind} {}", of.text("name")), |this| this.options(of).and_then(|()| body(this)))
    }

    fn assignments(&mut self, of: Part<'_>) -> Outcome<Vec<String>> {
        let mut all = options(of.0, &mut self.cost)?;
        if matches!(self.order, Order::Lenient(it) if it.custom_options) {
            all.retain(|it| !it.starts_with('(') || it.starts_with("(confluent."));
        }
        Ok(all)
    }

    fn options(&mut self, of: Part<'_>) -> Outcome {
        self.assignments(of)?.iter().try_for_each(|it| self.line(format_args!("option {it};")))
    }

    fn bracketed(&mut self, mut all: Vec<String>, of: Part<'_>) -> Outcome<String> {
        all.extend(self.assignments(of)?);
        Ok(if all.is_empty() { String::new() } else { format!(" [{}]", all.join(", ")) })
    }

    fn definitions(&mut self, of: Part<'_>, mut scope: Scope<'_>) -> Outcome {
        self.messages_before(usize::MAX, &mut scope)?;
        for it in of.parts("enum_type") {
            self.named("enum", it, |this| this.symbols(it))?;
        }
        let mut extensions = of.parts("extension");
        if matches!(self.order, Order::Lenient(_)) {
            extensions.order_by_key(|it| (it.text("extendee"), it.number("number")));
        }
        for field in extensions {
            self.block(&format!("extend {}", field.text("extendee")), |this| this.field(field, &mut scope))?;
        }
        Ok(())
    }

    fn messages_before(&mut self, place: usize, scope: &mut Scope<'_>) -> Outcome {
        while let Some(first) = scope.plain.first_entry().filter(|it| *it.key() < place) {
            let message = first.remove();
            let is_placeholder =
                is_placeholder_name(message.text("name")) && message.values("field").is_empty();
            if !(is_placeholder && matches!(self.order, Order::Lenient(_))) {
                self.named("message", message, |this| this.members(message))?;
            }
        }
        Ok(())
    }

    fn members(&mut self, message: Part<'_>) -> Outcome {
        let (mut fields, oneofs) = (message.parts("field"), message.parts("oneof_decl"));
        let mut scope = Scope::new(message, "nested_type");
        if self.order != Order::Declared {
            fields.order_by_key(|it| it.number("number"));
        }
        let mut members = HashMap::<_, Vec<_>>::new();
        fields.iter().for_each(|it| members.entry(it.oneof()).or_default().push(*it));
        for field in fields {
            if let Some((place, _)) =
                scope.implied.get(field.text("name")).filter(|_| self.order == Order::Declared)
            {
                self.messages_before(*place, &mut scope)?;
            }
            match (field.oneof().and_then(|at| oneofs.get(at as usize)), members.remove(&field.oneof())) {
                (None, _) => self.field(field, &mut scope)?,
                (Some(oneof), Some(all)) => self.named("oneof", *oneof, |this| {
                    all.into_iter().try_for_each(|it| this.field(it, &mut scope))
                })?,
                (Some(_), None) => {}
            }
        }
        self.reservations(message, 1)?;
        self.definitions(message, scope)
    }

    fn field(&mut self, field: Part<'_>, scope: &mut Scope<'_>) -> Outcome {
        let (name, kind, json_name) = (field.text("name"), field.type_name(), field.text("json_name"));
        let default = field.get("default_value").and_then(Value::as_str).map(|it| match kind.as_str() {
            "string" => format!("default = {}", quoted(it)),
            "bytes" => format!("default = \"{it}\""),
            _ => format!("default = {it}"),
        });
        let is_renamed =
            !json_name.is_empty() && json_name != camel_case(name) && field.text("extendee").is_empty();
        let special =
            default.into_iter().chain(is_renamed.then(|| format!("json_name = {}", quoted(json_name))));
        let rest = format!("= {}{}", field.number("number"), self.bracketed(special.collect(), field)?);
        let label = match Label::try_from(field.number("label")) {
            Ok(Label::Repeated) => "repeated ",
            Ok(Label::Required) => "required ",
            _ if field.oneof().is_some() || self.is_proto3 && !field.is("proto3_optional") => "",
            _ => "optional ",
        };
        match scope.implied.remove(name) {
            None => self.line(format_args!("{label}{kind} {name} {rest};")),
            Some((_, group)) if field.is_group() => self
                .block(&format!("{label}group {} {rest}", group.text("name")), |this| {
                    this.options(group).and_then(|()| this.members(group))
                }),
            Some((_, entry)) => {
                let types = Vec::from_iter(entry.parts("field").into_iter().map(Part::type_name));
                self.line(format_args!("map<{}> {name} {rest};", types.join(", ")))
            }
        }
    }

    fn symbols(&mut self, of: Part<'_>) -> Outcome {
        let mut values = of.parts("value");
        if matches!(self.order, Order::Lenient(it) if it.enum_order) {
            values.order_by_key(|it| (it.number("number"), it.text("name")));
        }
        for value in values {
            let options = self.bracketed(Vec::new(), value)?;
            self.line(format_args!("{} = {}{options};", value.text("name"), value.number("number")))?;
        }
        self.reservations(of, 0)
    }

    /// The ranges of messages end one after their last number.
    fn reservations(&mut self, of: Part<'_>, excess: i32) -> Outcome {
        let names = of.values("reserved_name").iter().filter_map(Value::as_str);
        let mut lines = Vec::from_iter(names.map(|it| format!("reserved {};", quoted(it))));
        for (word, ranges) in [("reserved", "reserved_range"), ("extensions", "extension_range")] {
            for range in of.parts(ranges) {
                let (first, last) = (range.number("start"), range.number("end").saturating_sub(excess));
                let to = if first == last { String::new() } else { format!(" to {last}") };
                lines.push(format!("{word} {first}{to}{};", self.bracketed(Vec::new(), range)?));
            }
        }
        self.lines(lines)
    }

    fn method(&mut self, method: Part<'_>) -> Outcome {
        let [input, output] =
            [("client_streaming", "input_type"), ("server_streaming", "output_type")].map(|(flag, name)| {
                format!("({}{})", if method.is(flag) { "stream " } else { "" }, method.text(name))
            });
        self.block(&format!("rpc {}{input} returns {output}", method.text("name")), |this| {
            this.options(method)
        })
    }
}

fn camel_case(name: &str) -> String {
    let pairs = " ".chars().chain(name.chars()).zip(name.chars()).filter(|(_, it)| *it != '_');
    pairs.map(|(before, it)| if before == '_' { it.to_ascii_uppercase() } else { it }).collect()
}
