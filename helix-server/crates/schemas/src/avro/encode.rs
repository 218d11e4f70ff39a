//! Turns JSON into Avro's binary encoding. It reads what `decode` writes, and unions as Avro's tools write them.

use helix_kafka::varint;
use helix_platform::ordered::OrderBy;
use num_bigint::Sign;
use serde_json::Value;
use uuid::Uuid;

use super::clock::Clock;
use super::types::{Field, Meaning, Named, Type};
use crate::decimal::Decimal;
use crate::input::{Checked, Input, Invalid, Work};
use crate::source::TYPE_FIELD;

/// Defaults can make a record far larger than its JSON.
const MAX_RECORD_BYTES: usize = 16 << 20;

pub(super) fn write(root: &Type, named: &[Named], input: Input<'_>, out: &mut Vec<u8>) -> Checked {
    match root {
        // Confluent's serializers write these without their length.
        Type::Bytes(None, Meaning::Binary) => input.base64().map(|bytes| out.extend(bytes)),
        _ => Writer { named, out, work: Work::new(), is_default: false }.value(root, input, 0),
    }
}

struct Writer<'a> {
    named: &'a [Named],
    out: &'a mut Vec<u8>,
    work: Work,
    /// The input is from the schema, where a character stands for each byte.
    is_default: bool,
}

impl<'a> Writer<'a> {
    fn value(&mut self, of: &'a Type, input: Input<'_>, depth: usize) -> Checked {
        self.work.step(input.0.len(), depth)?;
        self.check_room(0)?;
        let (name, of) = self.resolve(of);
        match of {
            Type::Null if input.is_null() => {}
            // A definition is never a name.
            Type::Null | Type::Named(_) => return Err(input.expected("null")),
            Type::Boolean => self.out.push(input.boolean()?.into()),
            Type::Int(Some(clock)) | Type::Long(Some(clock)) if input.0.starts_with('"') => {
                varint::put_i64(self.out, time(*clock, input)?);
            }
            Type::Int(_) => varint::put_i64(self.out, input.integer::<i32>()?.into()),
            Type::Long(_) => varint::put_i64(self.out, input.integer()?),
            Type::Float => self.out.extend(input.float::<f32>()?.to_le_bytes()),
            Type::Double => self.out.extend(input.float::<f64>()?.to_le_bytes()),
            Type::Bytes(length, meaning) => self.bytes(*length, *meaning, input)?,
            Type::Enum(symbols) => self.symbol(symbols, input)?,
            Type::Union(variants) => self.union(variants, input, depth + 1)?,
            Type::Record(fields) => self.record(name, fields, input, depth + 1)?,
            Type::Array(item) => self.block(input.list()?.into_iter().enumerate(), |this, (at, input)| {
                this.value(item, input, depth + 1).map_err(|it| it.within(at))
            })?,
            Type::Map(item) => self.block(input.object()?.into_iter(), |this, (key, input)| {
                put_bytes(key.as_bytes(), this.out);
                this.value(item, input, depth + 1).map_err(|it| it.within(key))
            })?,
        }
        Ok(())
    }

    fn check_room(&self, bytes: usize) -> Checked {
        let fits = self.out.len().saturating_add(bytes) <= MAX_RECORD_BYTES;
        if fits { Ok(()) } else { Err(Invalid::unchecked("the record gets too large")) }
    }

    /// The name of a type in a union, and its definition.
    fn resolve(&self, of: &'a Type) -> (&'a str, &'a Type) {
        let name = match of {
            Type::Named(place) => return (&self.named[*place].name, &self.named[*place].of),
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Int(_) => "int",
            Type::Long(_) => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Bytes(_, Meaning::Text | Meaning::UuidText) => "string",
            Type::Bytes(..) => "bytes",
            Type::Array(_) => "array",
            Type::Map(_) => "map",
            Type::Union(_) | Type::Record(_) | Type::Enum(_) => "",
        };
        (name, of)
    }

    fn block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Checked,
    ) -> Checked {
        if items.len() > 0 {
            varint::put_i64(self.out, items.len() as i64);
        }
        items.try_for_each(|item| write(self, item)).map(|()| self.out.push(0))
    }

    fn symbol(&mut self, symbols: &[String], input: Input<'_>) -> Checked {
        self.work.step(symbols.len(), 0)?;
        let quoted = Value::from(input.text()?).to_string();
        let at = symbols.iter().position(|symbol| *symbol == quoted).ok_or_else(|| {
            let first = Vec::from_iter(symbols.iter().take(5).map(|it| format!("{it:.40}")));
            input.expected(format_args!("a symbol such as {}", first.join(", ")))
        })?;
        varint::put_i64(self.out, at as i64);
        Ok(())
    }

    fn record(&mut self, name: &str, fields: &'a [Field], input: Input<'_>, depth: usize) -> Checked {
        let (mut given, mut values) = (input.object()?, Vec::new());
        for field in fields {
            self.work.step(field.name.len(), depth)?;
            let name = Input(&field.name).text()?;
            values.push((given.remove(&name), name));
        }
        if let Some(other) = given.remove(TYPE_FIELD).filter(|it| !is_called(name, it.unquoted().0)) {
            return Err(other.expected(format_args!("{name:.100}")).within(TYPE_FIELD));
        }
        if let Some((other, _)) = given.pop_first() {
            return Err(Invalid::unknown().within(other));
        }
        for (field, (value, name)) in fields.iter().zip(values) {
            let input =
                value.or(field.default.as_deref().map(Input)).ok_or_else(|| Invalid::missing(&name))?;
            let was_default = self.is_default;
            self.is_default |= value.is_none();
            let written = self.value(&field.of, input, depth);
            self.is_default = was_default;
            written.map_err(|it| it.within(name))?;
        }
        Ok(())
    }

    /// Takes the variant that the input names, or else the one that it fits.
    fn union(&mut self, variants: &'a [Type], input: Input<'_>, depth: usize) -> Checked {
        self.work.step(8 * variants.len(), depth)?;
        let given = if input.0.starts_with('{') { input.object()? } else { Default::default() };
        let called = |name: &str| {
            Vec::from_iter((0..variants.len()).filter(|at| is_called(self.resolve(&variants[*at]).0, name)))
        };
        let typed = given.get(TYPE_FIELD).map(|name| called(name.unquoted().0)).filter(|it| !it.is_empty());
        let wrapped =
            given.first_key_value().filter(|_| given.len() == 1).map(|(name, it)| (called(name), *it));
        let plain =
            self.first_fit(variants, typed.unwrap_or_else(|| (0..variants.len()).collect()), input, depth);
        match (plain, wrapped) {
            (Err(why), Some((places, inner))) if !why.is_final && !places.is_empty() => {
                self.first_fit(variants, places, inner, depth)
            }
            (plain, _) => plain,
        }
    }

    /// Tries the variants at these places. Two records must not both fit.
    fn first_fit(
        &mut self,
        variants: &'a [Type],
        mut places: Vec<usize>,
        input: Input<'_>,
        depth: usize,
    ) -> Checked {
        if !self.is_default {
            places.order_by_key(|at| rank(self.resolve(&variants[*at]).1, input));
        }
        let (mut fit, mut failure) = (None::<&str>, None);
        for at in places {
            let ((name, of), start) = (self.resolve(&variants[at]), self.out.len());
            let is_record = matches!(of, Type::Record(_));
            if fit.is_some() && (!is_record || self.is_default) {
                continue;
            }
            varint::put_i64(self.out, at as i64);
            match (self.value(&variants[at], input, depth), fit) {
                (Ok(()), None) if is_record => fit = Some(name),
                (Ok(()), None) => return Ok(()),
                (Ok(()), Some(first)) => {
                    let hint = format!(r#"name one, as in "{TYPE_FIELD}":"{first}""#);
                    return Err(Invalid::unchecked(format_args!("it fits {first} and {name}; {hint}")));
                }
                (Err(why), _) => why.rank(&mut failure).map(|()| self.out.truncate(start))?,
            }
        }
        fit.map(drop).ok_or_else(|| failure.unwrap_or_else(|| Invalid::new("has an empty union")))
    }

    fn bytes(&mut self, length: Option<usize>, meaning: Meaning, input: Input<'_>) -> Checked {
        self.check_room(length.unwrap_or(0))?;
        self.work.step(length.unwrap_or(0), 0)?;
        let uuid = || Uuid::parse_str(&input.text()?).map_err(|_| input.expected("a UUID"));
        let bytes = match meaning {
            Meaning::UuidText if !self.is_default => uuid()?.to_string().into_bytes(),
            Meaning::Text | Meaning::UuidText => input.text()?.into_bytes(),
            _ if self.is_default => input.text()?.chars().map(|character| character as u8).collect(),
            Meaning::Binary => input.base64()?,
            Meaning::Uuid => uuid()?.into(),
            Meaning::Decimal { precision, scale } => unscaled(input, precision, scale, length.unwrap_or(0))?,
            Meaning::BigDecimal => {
                let ((unscaled, scale), mut bytes) = (input.decimal()?, Vec::new());
                put_bytes(&unscaled.to_signed_bytes_be(), &mut bytes);
                varint::put_i64(&mut bytes, scale.into());
                bytes
            }
        };
        match length {
            None => put_bytes(&bytes, self.out),
            Some(length) if length == bytes.len() => self.out.extend(bytes),
            Some(length) => {
                return Err(Invalid::new(format_args!("must have {length} bytes, not {}", bytes.len())));
            }
        }
        Ok(())
    }
}

/// Variants that would round a value, or take a text for something else, are tried late.
fn rank(of: &Type, input: Input<'_>) -> u8 {
    match of {
        Type::Null => {
            if input.is_null() {
                0
            } else {
                6
            }
        }
        Type::Float | Type::Bytes(_, Meaning::Binary) => 4,
        Type::Double => 3,
        Type::Int(_) | Type::Long(_) if !input.0.starts_with('"') && input.0.contains(['.', 'e', 'E']) => 5,
        Type::Bytes(_, Meaning::Decimal { .. } | Meaning::BigDecimal) => 2,
        _ => 1,
    }
}

fn is_called(full_name: &str, name: &str) -> bool {
    full_name.strip_suffix(name).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

fn time(clock: Clock, input: Input<'_>) -> Checked<i64> {
    let example = || clock.format(0).unwrap_or_default();
    clock.parse(&input.text()?).ok_or_else(|| input.expected(format_args!("written like {:?}", example())))
}

fn unscaled(input: Input<'_>, precision: i64, scale: i64, min_bytes: usize) -> Checked<Vec<u8>> {
    let number = Decimal::parse(input.unquoted().0).and_then(|number| number.unscaled(scale));
    let number = number
        .filter(|number| number.magnitude().to_string().len() as i64 <= precision)
        .ok_or_else(|| {
            input.expected(format_args!(
                "a number with up to {} digits and {scale} decimal places",
                precision - scale
            ))
        })?;
    let (bytes, sign) = (number.to_signed_bytes_be(), if number.sign() == Sign::Minus { 0xFF } else { 0 });
    Ok([vec![sign; min_bytes.saturating_sub(bytes.len())], bytes].concat())
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    varint::put_i64(out, bytes.len() as i64);
    out.extend(bytes);
}
