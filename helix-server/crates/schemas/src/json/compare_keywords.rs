//! Compares the keywords of JSON Schema that restrict values, objects and arrays.

use std::cmp::Ordering;
use std::collections::HashSet;

use serde_json::Value;

use super::compare::{ANYTHING, Comparison, Node};
use super::outline::{entries, items, subschemas};
use super::types;
use crate::findings::Verdict;
use crate::source::SchemaError;

impl<'a> Comparison<'a> {
    /// Whether a keyword of the reader follows from the writer's own keywords.
    pub(super) fn keyword(&mut self, keyword: &'a str, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let (wanted, given) = (&reader.schema[keyword], &writer.schema[keyword]);
        let holds = match keyword {
            "type" => {
                let lost = types::NAMES.get((writer.types & !types::named(wanted)).trailing_zeros() as usize);
                return Ok(
                    lost.is_none_or(|it| self.need(false, format_args!("{it} can't be read as {wanted}")))
                );
            }
            "enum" => return self.values(items(wanted), writer),
            "const" => return self.values(std::slice::from_ref(wanted), writer),
            "required" => return self.required(reader, writer),
            "properties" => {
                return self
                    .all(entries(wanted), |this, (name, it)| this.property(name, reader.child(it), writer));
            }
            "patternProperties" => {
                return self.all(entries(wanted), |this, (pattern, it)| {
                    this.pattern(pattern, reader.child(it), writer)
                });
            }
            "additionalProperties" => return self.other_properties(reader, writer),
            "unevaluatedProperties" if is_plain(reader) => return self.other_properties(reader, writer),
            "items" | "prefixItems" => return self.items(reader, writer),
            "unevaluatedItems" if is_plain(reader) && reader.schema["items"].is_null() => {
                return self.items(reader, writer);
            }
            "dependencies" | "dependentRequired" | "dependentSchemas" => {
                self.all(entries(wanted), |this, (name, it)| match it {
                    Value::Array(names) => {
                        Ok(this.texts(names)?.is_subset(&this.texts(items(&given[name]))?))
                    }
                    _ => this.covers(reader.child(it), writer.part(given.get(name).unwrap_or(&ANYTHING))),
                })?
            }
            "propertyNames" => {
                self.covers(reader.get(keyword), Node { types: types::STRING, ..writer.get(keyword) })?
            }
            "not" => !given.is_null() && self.covers(writer.get(keyword), reader.get(keyword))?,
            "if" => {
                self.is_equivalent(keyword, reader, writer)?
                    && self.all(["then", "else"], |this, it| this.reads(reader.get(it), writer.get(it)))?
            }
            "contains" => {
                self.is_equivalent(keyword, reader, writer)?
                    && least_matches(reader) <= least_matches(writer)
                    && is_within("maxContains", reader.schema, writer.schema)
            }
            // What counts as evaluated depends on all other keywords.
            "unevaluatedProperties" | "unevaluatedItems" => {
                self.evaluated(reader)? == self.evaluated(writer)?
                    && self.covers(writer, reader)?
                    && self.is_equivalent(keyword, reader, writer)?
            }
            "pattern" => self.text(wanted)? == self.text(given)?,
            "uniqueItems" => *wanted != true || *given == true,
            "multipleOf" => {
                wanted.as_f64() == given.as_f64()
                    || billionths(given)
                        .zip(billionths(wanted))
                        .is_some_and(|(given, wanted)| given.is_multiple_of(wanted))
            }
            _ => is_within(keyword, reader.schema, writer.schema),
        };
        Ok(self.need(holds, format_args!("\"{keyword}\" is stricter in the reader")))
    }

    /// Whether no value fits both, as far as types and listed values tell.
    pub(super) fn excludes(&mut self, one: Node<'a>, other: Node<'a>) -> Verdict {
        Ok(one.types & other.types == 0
            || match types::listed(one.schema).zip(types::listed(other.schema)) {
                Some((one, other)) => self.texts(one)?.is_disjoint(&self.texts(other)?),
                None => false,
            })
    }

    fn text(&mut self, value: &Value) -> Result<String, SchemaError> {
        let text = value.to_string();
        self.findings.step(text.len()).map(|()| text.trim_end_matches(".0").to_owned())
    }

    fn texts(&mut self, values: &[Value]) -> Result<HashSet<String>, SchemaError> {
        values.iter().map(|it| self.text(it)).collect()
    }

    /// The keywords and property names in a schema.
    fn evaluated(&mut self, of: Node<'a>) -> Result<Vec<&'a str>, SchemaError> {
        let mut names = Vec::new();
        for schema in subschemas(of.schema) {
            let all = [schema, &schema["properties"], &schema["patternProperties"]].map(entries);
            all.iter().cloned().flatten().try_for_each(|(name, _)| self.findings.step(name.len()))?;
            let [keywords, properties, patterns] = all;
            names.extend(
                keywords
                    .filter(|(it, _)| types::restricted_by(it) != 0)
                    .chain(properties)
                    .chain(patterns)
                    .map(|(name, _)| name)
                    .chain([""]),
            );
            self.findings.step(0)?;
        }
        Ok(names)
    }

    fn is_equivalent(&mut self, keyword: &str, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let (one, other) = (reader.get(keyword), writer.get(keyword));
        Ok(writer.schema.get(keyword).is_some() && self.covers(one, other)? && self.covers(other, one)?)
    }

    fn values(&mut self, allowed: &[Value], writer: Node<'a>) -> Verdict {
        let Some(written) = types::listed(writer.schema) else {
            return Ok(self.need(false, "the reader allows only listed values"));
        };
        let allowed = self.texts(allowed)?;
        self.all(written, |this, it| {
            let holds = types::of_value(it) & writer.types == 0 || allowed.contains(&this.text(it)?);
            Ok(this.need(holds, format_args!("the reader lacks the value {it}")))
        })
    }

    /// As in other registries, a default stands in for a missing property.
    fn required(&mut self, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let written = self.texts(items(&writer.schema["required"]))?;
        self.all(items(&reader.schema["required"]), |this, name| {
            let has_default =
                reader.schema["properties"][name.as_str().unwrap_or_default()].get("default").is_some();
            let holds = written.contains(&this.text(name)?) || has_default;
            Ok(this.need(holds, format_args!("the reader requires {name}, which the writer may leave out")))
        })
    }

    fn matches(&mut self, of: Node<'a>, pattern: &str, name: &str) -> Verdict {
        self.findings.check_time()?;
        let found = of.outline.documents.matches(pattern, name, &mut self.matching);
        found.map_err(|_| SchemaError::new(format_args!("Helix can't compare the patternProperties {pattern:.100}: simplify them, or use the level NONE")))
    }

    /// The schema that names a property, or else those that match it.
    fn declared(&mut self, name: &str, object: Node<'a>) -> Result<Vec<Node<'a>>, SchemaError> {
        self.findings.step(name.len())?;
        if let Some(own) = object.schema["properties"].get(name) {
            return Ok(vec![object.child(own)]);
        }
        let mut found = Vec::new();
        for (pattern, schema) in entries(&object.schema["patternProperties"]) {
            found.extend(self.matches(object, pattern, name)?.then(|| object.child(schema)));
        }
        Ok(found)
    }

    fn property(&mut self, name: &'a str, reader: Node<'a>, object: Node<'a>) -> Verdict {
        let declared = self.declared(name, object)?;
        let other = declared.is_empty().then(|| undeclared(object));
        self.any(declared.into_iter().chain(other), |this, it| this.reads_at(name, reader, it))
    }

    fn pattern(&mut self, pattern: &'a str, reader: Node<'a>, object: Node<'a>) -> Verdict {
        self.findings.step(pattern.len())?;
        let patterns = &object.schema["patternProperties"];
        if let Some(same) = patterns.get(pattern) {
            return self.reads_at(pattern, reader, object.child(same));
        }
        let others = entries(patterns).map(|(_, it)| object.child(it)).chain([undeclared(object)]);
        Ok(self.all(others, |this, it| this.reads_at(pattern, reader, it))?
            && self.all(entries(&object.schema["properties"]), |this, (name, _)| {
                Ok(!this.matches(reader, pattern, name)? || this.property(name, reader, object)?)
            })?)
    }

    fn other_properties(&mut self, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let rest = undeclared(reader);
        let named = self.all(entries(&writer.schema["properties"]), |this, (name, _)| {
            Ok(!this.declared(name, reader)?.is_empty() || this.property(name, rest, writer)?)
        })?;
        let matched = self.all(entries(&writer.schema["patternProperties"]), |this, (pattern, it)| {
            this.findings.step(pattern.len())?;
            Ok(reader.schema["patternProperties"].get(pattern).is_some()
                || this.reads_at(pattern, rest, writer.child(it))?)
        })?;
        Ok(self.reads_at("(additionalProperties)", rest, undeclared(writer))? && named && matched)
    }

    fn items(&mut self, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let [read, written] = [reader, writer].map(|it| match &it.schema["items"] {
            Value::Array(first) => (first.as_slice(), it.get("additionalItems")),
            Value::Null if is_plain(it) => (items(&it.schema["prefixItems"]), it.get("unevaluatedItems")),
            _ => (items(&it.schema["prefixItems"]), it.get("items")),
        });
        let item = |(first, rest): (&'a [Value], Node<'a>), at: usize| {
            first.get(at).map_or(rest, |it| rest.child(it))
        };
        self.all(0..=read.0.len().max(written.0.len()), |this, at| {
            this.reads_at("(items)", item(read, at), item(written, at))
        })
    }
}

fn least_matches(array: Node<'_>) -> f64 {
    array.schema["minContains"].as_f64().unwrap_or(1.0)
}

/// Floats can't tell that 0.1 is a multiple of 0.01.
fn billionths(number: &Value) -> Option<u128> {
    let text = number.as_number()?.to_string();
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    format!("{whole}{fraction:0<9}").parse().ok().filter(|_| fraction.len() <= 9)
}

/// Whether its own keywords tell all of its properties and items.
fn is_plain(object: Node<'_>) -> bool {
    !object.is_combined()
        && ["if", "contains", "dependentSchemas", "additionalProperties"]
            .iter()
            .all(|it| object.schema.get(it).is_none())
}

fn undeclared(object: Node<'_>) -> Node<'_> {
    object.get(if is_plain(object) { "unevaluatedProperties" } else { "additionalProperties" })
}

/// Whether the writer keeps a lower or upper bound of the reader.
fn is_within(keyword: &str, reader: &Value, writer: &Value) -> bool {
    let (inclusive, exclusive) = match keyword {
        "minimum" | "exclusiveMinimum" => ("minimum", Some("exclusiveMinimum")),
        "maximum" | "exclusiveMaximum" => ("maximum", Some("exclusiveMaximum")),
        _ => (keyword, None),
    };
    let inwards = if inclusive.starts_with("min") { Ordering::Greater } else { Ordering::Less };
    // In draft 4, a flag makes a bound exclusive.
    let is_exclusive =
        |schema: &Value, bound: &str| exclusive.is_some_and(|it| bound == it || schema[it] == true);
    let Some(wanted) = reader[keyword].as_number() else { return true };
    let keeps = |bound: &str| {
        let order = writer[bound].as_number().and_then(|given| match given.as_i128().zip(wanted.as_i128()) {
            Some((given, wanted)) => Some(given.cmp(&wanted)),
            None => given.as_f64().partial_cmp(&wanted.as_f64()),
        });
        order == Some(inwards)
            || order == Some(Ordering::Equal)
                && (is_exclusive(writer, bound) || !is_exclusive(reader, keyword))
    };
    keeps(inclusive) || exclusive.map_or(inwards.is_gt() && reader[keyword] == 0, keeps)
}
