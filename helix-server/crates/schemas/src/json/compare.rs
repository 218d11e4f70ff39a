//! Whether a reader's schema accepts all that a writer's does. Each keyword of the reader must follow from the
//! writer's; where that can't be shown, they count as incompatible.

use std::collections::HashSet;
use std::fmt::{self, Display};

use serde_json::Value;

use super::documents::Documents;
use super::outline::{Outline, entries, items};
use super::types::{self, Types};
use crate::findings::{Findings, Verdict};
use crate::input::Work;
use crate::source::SchemaError;

/// Keywords with a reference.
const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
const TYPE_LEVELS: u8 = 3;
pub(super) static ANYTHING: Value = Value::Bool(true);

pub(crate) fn reads(reader: &Documents, writer: &Documents, findings: &mut Findings) -> Verdict {
    let outlines = [reader, writer].map(Outline::of);
    let [reader, writer] = outlines.each_ref().map(|outline| {
        let root = &outline.documents.root;
        Node { outline, document: root, schema: root, types: types::ALL }
    });
    let (path, assumed, order) = Default::default();
    Comparison { findings, matching: Work::new(), path, assumed, order }.reads(reader, writer)
}

/// Up to draft 7, the keywords beside a `$ref` mean nothing.
fn ignores_siblings(document: &Value) -> bool {
    document["$schema"].as_str().is_some_and(|it| it.len() < 100 && it.contains("/draft-0"))
}

/// A subschema, for values of some types.
#[derive(Clone, Copy)]
pub(crate) struct Node<'a> {
    pub(super) outline: &'a Outline<'a>,
    pub(super) document: &'a Value,
    pub(super) schema: &'a Value,
    pub(super) types: Types,
}

impl<'a> Node<'a> {
    /// A schema for the same value.
    pub(super) const fn part(self, schema: &'a Value) -> Self {
        Self { schema, ..self }
    }

    /// A schema for a property or an item.
    pub(super) const fn child(self, schema: &'a Value) -> Self {
        Self { schema, types: types::ALL, ..self }
    }

    pub(super) fn get(self, keyword: &str) -> Self {
        self.child(self.schema.get(keyword).unwrap_or(&ANYTHING))
    }

    fn parts(self, keyword: &str) -> impl Iterator<Item = Self> + use<'a> {
        items(&self.schema[keyword]).iter().map(move |it| self.part(it))
    }

    pub(super) fn is_combined(self) -> bool {
        ["allOf", "anyOf", "oneOf"].iter().chain(&REFERENCES).any(|it| self.schema.get(it).is_some())
    }
}

#[derive(Default)]
struct Path<'a>(Vec<&'a str>);

impl Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("$")?;
        self.0.iter().try_for_each(|name| write!(f, ".{name:.60}"))
    }
}

type Pair = (*const Value, *const Value, Types);

pub(super) struct Comparison<'a> {
    pub(super) findings: &'a mut Findings,
    pub(super) matching: Work,
    path: Path<'a>,
    /// Pairs that are compatible if those are that are still being compared.
    assumed: HashSet<Pair>,
    order: Vec<Pair>,
}

impl<'a> Comparison<'a> {
    pub(super) fn need(&mut self, holds: bool, reason: impl Display) -> bool {
        self.findings.need(holds, &self.path, reason)
    }

    /// Goes on after a failure, to find further reasons.
    pub(super) fn all<T>(
        &mut self,
        each: impl IntoIterator<Item = T>,
        mut holds: impl FnMut(&mut Self, T) -> Verdict,
    ) -> Verdict {
        let mut all = true;
        for item in each {
            self.findings.step(0)?;
            all &= holds(self, item)?;
        }
        Ok(all)
    }

    pub(super) fn any<T>(
        &mut self,
        each: impl IntoIterator<Item = T>,
        mut holds: impl FnMut(&mut Self, T) -> Verdict,
    ) -> Verdict {
        let before = self.findings.reasons.len();
        for item in each {
            self.findings.step(0)?;
            if holds(self, item)? {
                self.findings.reasons.truncate(before);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Without reasons.
    pub(super) fn covers(&mut self, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let before = self.findings.reasons.len();
        self.reads(reader, writer).inspect(|_| self.findings.reasons.truncate(before))
    }

    pub(super) fn reads_at(&mut self, name: &'a str, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        self.path.0.push(name);
        let verdict = if *writer.schema == true && *reader.schema != false {
            let holds = self.covers(reader, writer)?;
            Ok(self.need(holds, "the writer's object or array is open, so any value may be here"))
        } else {
            self.reads(reader, writer)
        };
        self.path.0.pop();
        verdict
    }

    pub(super) fn reads(&mut self, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let (reader, writer) = (self.resolve(reader)?, self.resolve(writer)?);
        let (pair, before): (Pair, _) = ((reader.schema, writer.schema, writer.types), self.order.len());
        if writer.types == 0 || !self.assumed.insert(pair) {
            return Ok(true);
        }
        self.order.push(pair);
        let holds = self.need(*reader.schema != false, "the reader allows no value here")
            && self
                .all(entries(reader.schema), |this, (keyword, _)| this.follows(keyword, reader, writer))?;
        if !holds {
            for pair in self.order.drain(before..) {
                self.assumed.remove(&pair);
            }
        }
        Ok(holds)
    }

    /// Skips schemas that only refer to another, and narrows the types.
    fn resolve(&mut self, mut node: Node<'a>) -> Result<Node<'a>, SchemaError> {
        loop {
            self.findings.step(4 * entries(node.schema).count())?;
            let is_plain = ignores_siblings(node.document)
                || entries(node.schema)
                    .all(|(it, _)| REFERENCES.contains(&it) || types::restricted_by(it) == 0);
            match self.target(node)?.filter(|_| is_plain) {
                Some(target) => node = target,
                None => return Ok(Node { types: node.types & self.allowed(node, TYPE_LEVELS)?, ..node }),
            }
        }
    }

    /// The types that a schema allows, as far as so many levels of its parts tell.
    fn allowed(&mut self, node: Node<'a>, levels: u8) -> Result<Types, SchemaError> {
        self.findings.step(4 * (items(&node.schema["enum"]).len() + items(&node.schema["type"]).len()))?;
        let target = self.target(node)?;
        let mut all = if target.is_some() && ignores_siblings(node.document) {
            types::ALL
        } else {
            types::allowed(node.schema)
        };
        if levels == 0 || all != types::ALL {
            return Ok(all);
        }
        for part in node.parts("allOf").chain(target) {
            all &= self.allowed(part, levels - 1)?;
        }
        for keyword in ["anyOf", "oneOf"].into_iter().filter(|it| node.schema[it].is_array()) {
            all &= node
                .parts(keyword)
                .try_fold(0, |any, part| self.allowed(part, levels - 1).map(|it| any | it))?;
        }
        Ok(all)
    }

    fn target(&mut self, node: Node<'a>) -> Result<Option<Node<'a>>, SchemaError> {
        let Some(reference) = REFERENCES.iter().find_map(|it| node.schema[it].as_str()) else {
            return Ok(None);
        };
        self.findings.step(reference.len() + node.outline.documents.references.len())?;
        Ok(node.outline.follow(node.document, reference).map(|(document, schema)| Node {
            document,
            schema,
            ..node
        }))
    }

    /// Whether a keyword of the reader follows from the writer's own keywords, or from its parts.
    fn follows(&mut self, keyword: &'a str, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        if types::restricted_by(keyword) & writer.types == 0 {
            return Ok(true);
        }
        self.findings.descend()?;
        let before = self.findings.reasons.len();
        let mut holds = self.follows_directly(keyword, reader, writer)?;
        if !holds && writer.is_combined() {
            let direct = self.findings.reasons.split_off(before);
            holds = self.follows_from_parts(keyword, reader, writer)?;
            let has_own = writer.schema.get(keyword).is_some() && !matches!(keyword, "anyOf" | "oneOf");
            if holds || has_own || self.findings.reasons.len() == before {
                self.findings.reasons.splice(before.., direct.into_iter().filter(|_| !holds));
            }
        }
        self.findings.ascend();
        Ok(holds)
    }

    fn follows_from_parts(&mut self, keyword: &'a str, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let follows = |this: &mut Self, part| {
            let part = this.resolve(part)?;
            this.follows(keyword, reader, part)
        };
        let (target, has) = (self.target(writer)?, |it: &str| writer.schema[it].is_array());
        Ok(has("oneOf") && keyword == "oneOf" && self.keeps_alternatives(reader, writer)?
            || self.any(writer.parts("allOf").chain(target), follows)?
            || has("anyOf") && self.all(writer.parts("anyOf"), follows)?
            || has("oneOf") && self.all(writer.parts("oneOf"), follows)?)
    }

    fn follows_directly(&mut self, keyword: &'a str, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        match keyword {
            "allOf" => self.all(reader.parts(keyword), |this, part| this.reads(part, writer)),
            "anyOf" | "oneOf" => {
                let each_type = (0..types::NAMES.len()).filter(|at| writer.types & 1 << at != 0);
                for at in each_type {
                    if !self.has_alternative(keyword, reader, Node { types: 1 << at, ..writer })? {
                        return Ok(self.need(
                            false,
                            format_args!(
                                "{keyword} has no single match for the writer's {}",
                                types::NAMES[at]
                            ),
                        ));
                    }
                }
                Ok(true)
            }
            _ if REFERENCES.contains(&keyword) => match self.target(reader)? {
                Some(target) => self.reads(target, writer),
                None => Ok(self.need(reader.schema[keyword] == writer.schema[keyword], "the $ref differs")),
            },
            _ => self.keyword(keyword, reader, writer),
        }
    }

    /// For values of one type. `oneOf` refuses a value that fits twice, but objects of different shapes count
    /// as distinct: otherwise no topic could get a further kind of event.
    fn has_alternative(&mut self, keyword: &str, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let mut possible = Vec::new();
        for part in reader.parts(keyword) {
            let part = self.resolve(reader.child(part.schema))?;
            if !self.excludes(part, writer)? {
                possible.push(part);
            }
        }
        if keyword == "anyOf" || possible.len() == 1 {
            return self.any(possible, |this, part| this.reads(part, writer));
        }
        let mut matches = 0;
        for part in possible
            .into_iter()
            .filter(|_| writer.types == types::OBJECT && writer.schema.get("oneOf").is_none())
        {
            matches += usize::from(self.covers(part, writer)?);
        }
        Ok(matches == 1)
    }

    /// Whether a `oneOf` has all alternatives of the writer's, and none that newly overlaps with them.
    fn keeps_alternatives(&mut self, reader: Node<'a>, writer: Node<'a>) -> Verdict {
        let [mut added, written] =
            [reader, writer].map(|it| Vec::from_iter(Node { types: writer.types, ..it }.parts("oneOf")));
        self.findings.step(4 * (added.len() + written.len()))?;
        for old in &written {
            let mut same = None;
            self.any(added.iter().enumerate(), |this, (at, new)| {
                same = (this.covers(*new, *old)? && this.covers(*old, *new)?).then_some(at);
                Ok(same.is_some())
            })?;
            let Some(at) = same else { return Ok(false) };
            added.remove(at);
        }
        let pairs = added.iter().flat_map(|new| written.iter().map(move |old| (*new, *old)));
        self.all(pairs, |this, (new, old)| {
            let (new, old) = (this.resolve(new)?, this.resolve(old)?);
            Ok(this.excludes(new, old)?
                || new.types & old.types == types::OBJECT && !this.covers(new, old)?)
        })
    }
}
