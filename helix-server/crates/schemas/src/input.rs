//! JSON that is to be encoded, and what is wrong with it. It stays text, so that numbers keep their digits.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::{self, Display};
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use num_bigint::BigInt;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::cost::Cost;
use super::decimal::Decimal;

/// A step of encoding counts as much as reading this many bytes.
const STEP_BYTES: usize = 64;
const MAX_WORK_BYTES: usize = 256 << 20;
/// Limits the stack. A level of a record can take several steps.
const MAX_NESTED_STEPS: usize = 200;

pub(super) type Checked<T = ()> = Result<T, Invalid>;
pub(super) type Fields<'a> = BTreeMap<String, Input<'a>>;

/// Why a record is refused.
#[derive(Debug)]
pub(super) struct Invalid {
    /// The innermost name first.
    pub(super) path: Vec<String>,
    reason: String,
    /// The record could not be checked, so no other choice of the schema may be taken instead.
    pub(super) is_final: bool,
}

impl Invalid {
    /// `reason` follows the name of a field.
    pub(super) fn new(reason: impl Display) -> Self {
        Self { path: Vec::new(), reason: reason.to_string(), is_final: false }
    }

    pub(super) fn unchecked(reason: impl Display) -> Self {
        Self { is_final: true, ..Self::new(format_args!("can't be checked: {reason}")) }
    }

    pub(super) fn missing(name: &str) -> Self {
        Self::new("is missing").within(name)
    }

    pub(super) fn repeated() -> Self {
        Self::new("is there twice")
    }

    pub(super) fn unknown() -> Self {
        Self::new("is not in the schema")
    }

    pub(super) fn within(mut self, name: impl Display) -> Self {
        self.path.push(format!("{name:.60}"));
        self
    }

    /// Keeps the failure of the choice that has got furthest, which is most likely the one that was meant.
    pub(super) fn rank(self, best: &mut Option<Self>) -> Checked {
        if self.is_final {
            return Err(self);
        }
        if best.as_ref().is_none_or(|best| self.path.len() > best.path.len()) {
            *best = Some(self);
        }
        Ok(())
    }
}

impl Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Vec::from_iter(self.path.iter().rev().map(String::as_str)).join(".") {
            _ if self.path.is_empty() => write!(f, "it {}", self.reason),
            path => write!(f, "field `{path:.200}` {}", self.reason),
        }
    }
}

/// Bounds the time for a record. Trying the choices of a schema could otherwise take exponential time.
pub(super) struct Work(Cost);

impl Work {
    pub(super) fn new() -> Self {
        Self(Cost::up_to(MAX_WORK_BYTES))
    }

    pub(super) fn step(&mut self, bytes: usize, depth: usize) -> Checked {
        if depth > MAX_NESTED_STEPS {
            return Err(Invalid::unchecked("it is nested too deeply"));
        }
        self.0.add(STEP_BYTES + bytes).map_err(|_| Invalid::unchecked("it takes too many steps"))
    }
}

/// One value of valid JSON, without white space around it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Input<'a>(pub(super) &'a str);

impl<'a> Input<'a> {
    pub(super) fn is_null(self) -> bool {
        self.0 == "null"
    }

    pub(super) fn expected(self, what: impl Display) -> Invalid {
        let rest = if self.0.chars().nth(40).is_some() { "…" } else { "" };
        Invalid::new(format_args!("must be {what}, not {:.40}{rest}", self.0))
    }

    fn read<T: Deserialize<'a>>(self, what: &str) -> Checked<T> {
        serde_json::from_str(self.0).map_err(|_| self.expected(what))
    }

    pub(super) fn object(self) -> Checked<Fields<'a>> {
        serde_json::Deserializer::from_str(self.0)
            .deserialize_map(Object)
            .map_err(|_| self.expected("an object"))?
    }

    /// Fails at a name that an object has twice, at any depth. Readers disagree on which value counts.
    pub(super) fn check_names(self) -> Checked {
        match self.0.as_bytes() {
            [b'{', ..] => self
                .object()?
                .into_iter()
                .try_for_each(|(name, it)| it.check_names().map_err(|why| why.within(name))),
            [b'[', ..] => (0..)
                .zip(self.list()?)
                .try_for_each(|(at, it)| it.check_names().map_err(|why| why.within(at))),
            _ => Ok(()),
        }
    }

    pub(super) fn list(self) -> Checked<Vec<Self>> {
        Ok(self.read::<Vec<&RawValue>>("a list")?.into_iter().map(|item| Self(item.get())).collect())
    }

    pub(super) fn boolean(self) -> Checked<bool> {
        self.read("true or false")
    }

    pub(super) fn text(self) -> Checked<String> {
        self.read("a text")
    }

    pub(super) fn base64(self) -> Checked<Vec<u8>> {
        self.text()
            .ok()
            .and_then(|text| STANDARD.decode(text).ok())
            .ok_or_else(|| self.expected("bytes in Base64"))
    }

    /// For numbers that may also be written as texts.
    pub(super) fn unquoted(self) -> Self {
        self.0.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).map_or(self, Self)
    }

    pub(super) fn integer<T: FromStr + TryFrom<BigInt>>(self) -> Checked<T> {
        let number = self.0.parse().ok().or_else(|| Decimal::parse(self.0)?.unscaled(0)?.try_into().ok());
        number.ok_or_else(|| {
            let article = if "-1".parse::<T>().is_ok() { "an" } else { "an unsigned" };
            self.expected(format_args!("{article} integer of {} bits", 8 * size_of::<T>()))
        })
    }

    pub(super) fn float<T: FromStr + Into<f64> + Copy>(self) -> Checked<T> {
        let number = match self.unquoted().0 {
            word @ ("NaN" | "Infinity" | "-Infinity") => word.parse().ok(),
            _ => self.0.parse().ok().filter(|number: &T| (*number).into().is_finite()),
        };
        number.ok_or_else(|| self.expected(format_args!("a number of {} bits", 8 * size_of::<T>())))
    }

    /// The unscaled value of a decimal, and the scale with which it is written.
    pub(super) fn decimal(self) -> Checked<(BigInt, i32)> {
        let parts = |(number, scale): (Decimal, i64)| Some((number.unscaled(scale)?, scale.try_into().ok()?));
        Decimal::with_scale(self.unquoted().0).and_then(parts).ok_or_else(|| self.expected("a number"))
    }
}

struct Object;

impl<'a> Visitor<'a> for Object {
    type Value = Checked<Fields<'a>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let (mut fields, mut repeated) = (Fields::new(), None);
        while let Some((name, value)) = entries.next_entry::<String, &RawValue>()? {
            match fields.entry(name) {
                Entry::Occupied(known) => repeated = Some(known.key().clone()),
                Entry::Vacant(place) => _ = place.insert(Input(value.get())),
            }
        }
        Ok(repeated.map_or(Ok(fields), |name| Err(Invalid::repeated().within(name))))
    }
}
