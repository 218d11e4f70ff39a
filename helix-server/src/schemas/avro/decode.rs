//! Turns Avro's binary encoding into JSON in one pass.

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use num_bigint::{BigInt, Sign};
use serde::Serialize;

use super::types::{Meaning, Type};
use crate::schemas::bounded::SizeLimit;
use crate::schemas::source::{MAX_DEPTH, SchemaError, max_json_bytes, take_long};

/// Printing a number takes quadratic time. This allows 600 digits.
const MAX_DECIMAL_BYTES: usize = 256;

type Outcome<T = ()> = Result<T, SchemaError>;

pub(super) fn write_json(root: &Type, named: &[Type], payload: &[u8], out: &mut Vec<u8>) -> Outcome {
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
    named: &'a [Type],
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
                [byte @ (0 | 1)] => self.write(&(byte == 1)),
                _ => Err(SchemaError::mismatch("a boolean is neither 0 nor 1")),
            },
            Type::Long => take_long(&mut self.rest).and_then(|number| self.write(&number)),
            Type::Float => self.array().map(f32::from_le_bytes).and_then(|number| self.float(number)),
            Type::Double => self.array().map(f64::from_le_bytes).and_then(|number| self.float(number)),
            Type::Bytes(length, meaning) => self.bytes(*length, *meaning),
            Type::Enum(symbols) => self.choice(symbols).and_then(|symbol| self.raw(symbol)),
            // Avro allows no union in a union, and a definition is no name, so these two end soon.
            Type::Union(variants) => self.choice(variants).and_then(|variant| self.value(variant, depth)),
            Type::Named(place) => self.value(&self.named[*place], depth),
            _ if depth == MAX_DEPTH => Err(SchemaError::too_deep()),
            Type::Record(fields) => self.record(fields, depth + 1),
            Type::Array(item) => self.blocks(*b"[]", |this| this.value(item, depth + 1)),
            Type::Map(item) => self.blocks(*b"{}", |this| {
                this.bytes(None, Meaning::Text)?;
                this.out.push(b':');
                this.value(item, depth + 1)
            }),
        }
    }

    fn record(&mut self, fields: &'a [(String, Type)], depth: usize) -> Outcome {
        self.out.push(b'{');
        for (at, (name, of)) in fields.iter().enumerate() {
            if at > 0 {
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
            Meaning::Binary => self.write(&format_args!("{}", Base64Display::new(bytes, &STANDARD))),
            Meaning::Text => self.write(str::from_utf8(bytes).map_err(SchemaError::mismatch)?),
            Meaning::Uuid => self.write(&uuid::Uuid::from_slice(bytes).map_err(SchemaError::mismatch)?),
            Meaning::Decimal { scale } => self.raw(&decimal(bytes, scale)?),
            Meaning::BigDecimal => {
                let unscaled = take_bytes(&mut bytes, None)?;
                self.raw(&decimal(unscaled, take_long(&mut bytes)?)?)
            }
        }
    }

    /// JSON has no numbers for infinity and NaN.
    fn float(&mut self, number: impl Serialize + Into<f64> + Copy) -> Outcome {
        match number.into() {
            f64::INFINITY => self.write("Infinity"),
            f64::NEG_INFINITY => self.write("-Infinity"),
            wide if wide.is_nan() => self.write("NaN"),
            _ => self.write(&number),
        }
    }

    fn choice<T>(&mut self, choices: &'a [T]) -> Outcome<&'a T> {
        let chosen = usize::try_from(take_long(&mut self.rest)?).ok().and_then(|at| choices.get(at));
        chosen.ok_or_else(|| SchemaError::mismatch("a union or enum has no such variant"))
    }

    fn array<const N: usize>(&mut self) -> Outcome<[u8; N]> {
        take_bytes(&mut self.rest, Some(N))?.try_into().map_err(SchemaError::mismatch)
    }

    fn write(&mut self, value: &(impl Serialize + ?Sized)) -> Outcome {
        let out = SizeLimit { out: self.out, max_bytes: self.max_bytes };
        serde_json::to_writer(out, value).map_err(SchemaError::new)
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

/// A JSON number with every digit.
fn decimal(unscaled: &[u8], scale: i64) -> Outcome<String> {
    if unscaled.len() > MAX_DECIMAL_BYTES {
        return Err(SchemaError::too_large());
    }
    let number = BigInt::from_signed_bytes_be(unscaled);
    Ok(match usize::try_from(scale) {
        Ok(0) => number.to_string(),
        Ok(scale @ ..=MAX_DECIMAL_BYTES) => {
            let digits = format!("{:0>width$}", number.magnitude().to_string(), width = scale + 1);
            let (whole, fraction) = digits.split_at(digits.len() - scale);
            format!("{}{whole}.{fraction}", if number.sign() == Sign::Minus { "-" } else { "" })
        }
        _ => format!("{number}e{}", -i128::from(scale)),
    })
}
