//! Turns Avro's binary encoding into JSON in one pass.

use super::types::{Field, Meaning, Named, Type};
use crate::bounded::SizeLimit;
use crate::decimal;
use crate::source::{MAX_DEPTH, SchemaError, TYPE_FIELD, max_json_bytes, take_long};

pub(super) type Outcome<T = ()> = Result<T, SchemaError>;

pub(super) fn write_json(root: &Type, named: &[Named], payload: &[u8], out: &mut Vec<u8>) -> Outcome {
    let mut decoder = Decoder { named, rest: payload, out, max_bytes: max_json_bytes(payload.len()) };
    match root {
        // Confluent's serializers write these without their length.
        Type::Bytes(None, Meaning::Binary) => decoder.bytes(Some(payload.len()), Meaning::Binary)?,
        _ => decoder.value(root, 0)?,
    }
    match decoder.rest {
        [] if decoder.out.len() > decoder.max_bytes => Err(SchemaError::too_large()),
        [] => Ok(()),
        _ => Err(SchemaError::mismatch("bytes follow the last field")),
    }
}

struct Decoder<'a> {
    named: &'a [Named],
    rest: &'a [u8],
    out: &'a mut Vec<u8>,
    max_bytes: usize,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, of: &'a Type, depth: usize) -> Outcome {
        if self.out.len() > self.max_bytes {
            return Err(SchemaError::too_large());
        }
        match of {
            Type::Null => self.raw("null"),
            Type::Boolean => match self.array()? {
                [byte @ (0 | 1)] => self.limited().json(&(byte == 1)),
                _ => Err(SchemaError::mismatch("a boolean is neither 0 nor 1")),
            },
            Type::Int(clock) | Type::Long(clock) => {
                let number = take_long(&mut self.rest)?;
                match clock.and_then(|clock| clock.format(number)) {
                    Some(text) => self.limited().json(&text),
                    None => self.limited().json(&number),
                }
            }
            Type::Float => {
                self.array().map(f32::from_le_bytes).and_then(|number| self.limited().float(number))
            }
            Type::Double => {
                self.array().map(f64::from_le_bytes).and_then(|number| self.limited().float(number))
            }
            Type::Bytes(length, meaning) => self.bytes(*length, *meaning),
            Type::Enum(symbols) => self.choice(symbols).and_then(|symbol| self.raw(symbol)),
            // Avro allows no union in a union, and a definition is no name, so these two end soon.
            Type::Union(variants) => self.union(variants, depth),
            Type::Named(place) => self.value(&self.named[*place].of, depth),
            _ if depth == MAX_DEPTH => Err(SchemaError::too_deep()),
            Type::Record(fields) => self.record(None, fields, depth + 1),
            Type::Array(item) => self.blocks(*b"[]", |this| this.value(item, depth + 1)),
            Type::Map(item) => self.blocks(*b"{}", |this| {
                this.bytes(None, Meaning::Text)?;
                this.out.push(b':');
                this.value(item, depth + 1)
            }),
        }
    }

    /// A record has its name, unless null is the only other choice.
    fn union(&mut self, variants: &'a [Type], depth: usize) -> Outcome {
        let variant = self.choice(variants)?;
        if let Type::Named(place) = variant
            && let Named { name, of: Type::Record(fields) } = &self.named[*place]
            && depth < MAX_DEPTH
            && !matches!(variants, [_] | [Type::Null, _] | [_, Type::Null])
        {
            return self.record(Some(name), fields, depth + 1);
        }
        self.value(variant, depth)
    }

    fn record(&mut self, type_name: Option<&str>, fields: &'a [Field], depth: usize) -> Outcome {
        self.out.push(b'{');
        if let Some(type_name) = type_name {
            self.limited().json(TYPE_FIELD)?;
            self.out.push(b':');
            self.limited().json(type_name)?;
        }
        for (at, Field { name, of, .. }) in fields.iter().enumerate() {
            if at > 0 || type_name.is_some() {
                self.out.push(b',');
            }
            self.out.extend_from_slice(name.as_bytes());
            self.out.push(b':');
            self.value(of, depth)?;
        }
        self.raw("}")
    }

    /// Items come in blocks. A negative count is followed by the size of its block.
    fn blocks(&mut self, [open, close]: [u8; 2], item: impl Fn(&mut Self) -> Outcome) -> Outcome {
        self.out.push(open);
        let start = self.out.len();
        loop {
            let count = take_long(&mut self.rest)?;
            if count == 0 {
                self.out.push(close);
                return Ok(());
            }
            if count < 0 {
                take_long(&mut self.rest)?;
            }
            for _ in 0..count.unsigned_abs() {
                if self.out.len() > start {
                    self.out.push(b',');
                }
                item(self)?;
            }
        }
    }

    fn bytes(&mut self, length: Option<usize>, meaning: Meaning) -> Outcome {
        let mut bytes = take_bytes(&mut self.rest, length)?;
        if bytes.len() > self.max_bytes {
            return Err(SchemaError::too_large());
        }
        match meaning {
            Meaning::Binary => self.limited().base64(bytes),
            Meaning::Text | Meaning::UuidText => {
                self.limited().json(str::from_utf8(bytes).map_err(SchemaError::mismatch)?)
            }
            Meaning::Uuid => {
                self.limited().json(&uuid::Uuid::from_slice(bytes).map_err(SchemaError::mismatch)?)
            }
            Meaning::Decimal { scale, .. } => self.raw(&decimal::to_json(bytes, scale)?),
            Meaning::BigDecimal => {
                let unscaled = take_bytes(&mut bytes, None)?;
                self.raw(&decimal::to_json(unscaled, take_long(&mut bytes)?)?)
            }
        }
    }

    fn choice<T>(&mut self, choices: &'a [T]) -> Outcome<&'a T> {
        let chosen = usize::try_from(take_long(&mut self.rest)?).ok().and_then(|at| choices.get(at));
        chosen.ok_or_else(|| SchemaError::mismatch("a union or enum has no such variant"))
    }

    fn array<const N: usize>(&mut self) -> Outcome<[u8; N]> {
        take_bytes(&mut self.rest, Some(N))?.try_into().map_err(SchemaError::mismatch)
    }

    fn limited(&mut self) -> SizeLimit<'_> {
        SizeLimit { out: self.out, max_bytes: self.max_bytes }
    }

    fn raw(&mut self, json: &str) -> Outcome {
        self.out.extend_from_slice(json.as_bytes());
        Ok(())
    }
}

/// Takes so many bytes, or as many as the number in front of them says.
fn take_bytes<'a>(rest: &mut &'a [u8], length: Option<usize>) -> Outcome<&'a [u8]> {
    let length = match length {
        Some(length) => length,
        None => usize::try_from(take_long(rest)?).unwrap_or(usize::MAX),
    };
    rest.split_off(..length).ok_or_else(|| SchemaError::mismatch("they end too early"))
}
