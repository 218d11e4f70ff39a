//! Whether a reader's schema resolves a writer's, with the verdicts of Apache Avro for Java.

use std::collections::{HashMap, HashSet};
use std::fmt::Display;

use serde_json::Value;

use super::resolve::{Resolved, kind, simple_name};
use crate::findings::{Findings, Verdict};

pub(crate) fn reads(reader: &Resolved, writer: &Resolved, findings: &mut Findings) -> Verdict {
    Comparison { reader, writer, findings, known: HashMap::new() }.any(
        &reader.root,
        &writer.root,
        &"the schema",
    )
}

struct Comparison<'a> {
    reader: &'a Resolved,
    writer: &'a Resolved,
    findings: &'a mut Findings,
    /// For named types. A pair counts as compatible while it is being compared.
    known: HashMap<[*const Value; 2], bool>,
}

fn list<'a>(schema: &'a Value, key: &str) -> &'a [Value] {
    schema[key].as_array().map_or(&[], Vec::as_slice)
}

fn is_named(schema: &Value) -> bool {
    matches!(kind(schema), "record" | "enum" | "fixed")
}

fn name(schema: &Value) -> &str {
    schema["name"].as_str().unwrap_or_default()
}

fn label(schema: &Value) -> &str {
    if is_named(schema) { name(schema) } else { kind(schema) }
}

/// Whether the kinds and names fit.
fn may_read(reader: &Value, writer: &Value) -> bool {
    let has_alias =
        || list(reader, "aliases").binary_search_by_key(&Some(name(writer)), Value::as_str).is_ok();
    match (kind(reader), kind(writer)) {
        ("long", "int")
        | ("float", "int" | "long")
        | ("double", "int" | "long" | "float")
        | ("bytes", "string")
        | ("string", "bytes") => true,
        (one, other) if one != other => false,
        _ => !is_named(reader) || simple_name(name(reader)) == simple_name(name(writer)) || has_alias(),
    }
}

impl<'a> Comparison<'a> {
    fn any(&mut self, reader: &'a Value, writer: &'a Value, place: &dyn Display) -> Verdict {
        let variants = |it: &'a Value| it.as_array().map_or(std::slice::from_ref(it), Vec::as_slice);
        self.findings.descend()?;
        let mut all = true;
        for written in variants(writer) {
            let (written, before) = (self.writer.define(written), self.findings.reasons.len());
            let is_read = self.one_of(variants(reader), written, place)?;
            if is_read {
                self.findings.reasons.truncate(before);
            } else if self.findings.reasons.len() == before {
                let (read, written) = (label(self.reader.define(reader)), label(written));
                self.findings.need(false, place, format_args!("{written} can't be read as {read}"));
            }
            all &= is_read;
        }
        self.findings.ascend();
        Ok(all)
    }

    fn one_of(&mut self, readers: &'a [Value], writer: &'a Value, place: &dyn Display) -> Verdict {
        self.findings.step(label(writer).len())?;
        for reader in readers {
            let reader = self.reader.define(reader);
            self.findings.step(label(reader).len() + label(writer).len())?;
            let is_read = may_read(reader, writer)
                && match kind(reader) {
                    "array" => self.any(&reader["items"], &writer["items"], place)?,
                    "map" => self.any(&reader["values"], &writer["values"], place)?,
                    _ => !is_named(reader) || self.named(reader, writer)?,
                };
            if is_read {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn named(&mut self, reader: &'a Value, writer: &'a Value) -> Verdict {
        let pair = [reader, writer].map(std::ptr::from_ref);
        if let Some(known) = self.known.get(&pair) {
            return Ok(*known);
        }
        self.known.insert(pair, true);
        let is_read = match kind(reader) {
            "record" => self.fields(reader, writer)?,
            "enum" => reader["default"].is_string() || self.symbols(reader, writer)?,
            _ => self.findings.need(reader["size"] == writer["size"], name(reader), "the sizes differ"),
        };
        self.known.insert(pair, is_read);
        Ok(is_read)
    }

    fn symbols(&mut self, reader: &Value, writer: &Value) -> Verdict {
        let symbols = |it| list(it, "symbols").iter().filter_map(Value::as_str);
        symbols(reader).chain(symbols(writer)).try_for_each(|it| self.findings.step(it.len()))?;
        let known: HashSet<_> = symbols(reader).collect();
        Ok(symbols(writer).all(|it| {
            self.findings.need(
                known.contains(it),
                name(reader),
                format_args!("the reader lacks the symbol {it}, and has no default"),
            )
        }))
    }

    fn fields(&mut self, reader: &'a Value, writer: &'a Value) -> Verdict {
        let written: HashMap<_, _> = list(writer, "fields").iter().map(|it| (name(it), it)).collect();
        list(writer, "fields").iter().try_for_each(|it| self.findings.step(name(it).len()))?;
        let mut all = true;
        for field in list(reader, "fields") {
            let aliases =
                list(field, "aliases").iter().filter_map(Value::as_str).filter(|it| *it != name(field));
            let names = aliases.chain([name(field)]);
            names.clone().try_for_each(|it| self.findings.step(it.len()))?;
            let place = format!("{}.{}", name(reader), name(field));
            all &= match Vec::from_iter(names.filter_map(|it| written.get(it)))[..] {
                [] => self.findings.need(
                    field.get("default").is_some(),
                    place,
                    "the writer lacks this field, and it has no default",
                ),
                [source] => self.any(&field["type"], &source["type"], &place)?,
                _ => self.findings.need(false, place, "its name and aliases match several fields"),
            };
        }
        Ok(all)
    }
}
