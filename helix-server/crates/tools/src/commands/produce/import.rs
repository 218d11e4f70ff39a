//! Reads a line of an export that people may have written or edited.

use std::collections::BTreeMap;

use helix_broker::decoding::Side;
use helix_kafka::batch::codec::Record;
use helix_kafka::batch::export;
use serde_json::value::{RawValue, to_raw_value};

use super::subjects::{Decoded, Encoders};
use crate::commands::input::time;
use crate::commands::output::Warnings;

const OF_RECORD: &[&str] =
    &["key", "key_base64", "value", "value_base64", "headers", "timestamp_ms", "partition"];
const OF_HEADER: &[&str] = &["name", "value", "value_base64"];

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// A record and its partition.
pub(super) fn read(
    line: &[u8],
    encoders: &Encoders,
    warnings: &mut Warnings,
) -> Result<(Record, Option<i32>), String> {
    let Ok(mut fields) = serde_json::from_slice::<Fields<'_>>(line) else {
        return export::from_json(line, time::now_ms());
    };
    let headers = fields.get("headers").and_then(|it| serde_json::from_str::<Vec<&RawValue>>(it.get()).ok());
    let headers = || {
        headers.iter().flatten().map(|it| serde_json::from_str::<Fields<'_>>(it.get()).unwrap_or_default())
    };
    check_names(&fields, OF_RECORD, warnings)?;
    headers().try_for_each(|header| check_names(&header, OF_HEADER, warnings))?;
    let encoded = Side::BOTH.into_iter().filter(|side| encoders.has(*side)).map(Side::name);
    let texts = Vec::from_iter(encoded.filter_map(|name| Some((name, as_text(&fields, name)?))));
    fields.extend(texts.iter().map(|(name, text)| ((*name).to_owned(), &**text)));
    let rewritten = if texts.is_empty() { None } else { serde_json::to_vec(&fields).ok() };
    let (mut record, partition) = export::from_json(rewritten.as_deref().unwrap_or(line), time::now_ms())?;
    check_edit(&fields, "key", record.key.as_deref(), warnings);
    check_edit(&fields, "value", record.value.as_deref(), warnings);
    for (header, (_, value)) in headers().zip(&record.headers) {
        check_edit(&header, "value", value.as_deref(), warnings);
    }
    encoders.apply(&mut record, &Side::BOTH.map(|side| decoded(&fields, side, encoders, warnings)))?;
    Ok((record, partition))
}

/// A text for a key or value that is only there as JSON.
fn as_text(fields: &Fields<'_>, name: &str) -> Option<Box<RawValue>> {
    let json = match fields.get(name) {
        Some(inline) => Some(inline).filter(|it| !it.get().starts_with(['"', 'n'])),
        None => fields.get(&format!("{name}_decoded")),
    };
    to_raw_value(json?.get()).ok()
}

fn decoded(fields: &Fields<'_>, side: Side, encoders: &Encoders, warnings: &mut Warnings) -> Option<Decoded> {
    let name = side.name();
    let (field, json) = fields.get_key_value(&format!("{name}_decoded"))?;
    if !encoders.has(side) {
        warnings.once(field, format_args!("`{field}` is ignored: an edit of it needs --{name}-subject"));
    }
    let message = fields.get(&format!("{name}_message")).and_then(|it| serde_json::from_str(it.get()).ok());
    Some(Decoded { json: json.get().to_owned(), message })
}

/// Fails at a misspelled field, without which the record would be another one.
fn check_names(fields: &Fields<'_>, known: &[&str], warnings: &mut Warnings) -> Result<(), String> {
    for name in fields.keys().filter(|name| !known.contains(&name.as_str()) && !is_remark(name)) {
        let is_near =
            |it: &&&str| name.len() <= it.len() + 1 && strsim::osa_distance(&name.to_lowercase(), it) <= 1;
        if let Some(meant) = known.iter().filter(is_near).find(|it| !fields.contains_key(**it)) {
            return Err(format!("it has the field `{name}`; did you mean `{meant}`?"));
        }
        warnings.once(
            name,
            format_args!("the field `{name:.60}` is ignored; only these are read: {}", known.join(", ")),
        );
    }
    Ok(())
}

/// Whether an export has this field only for its readers.
fn is_remark(name: &str) -> bool {
    matches!(name, "topic" | "offset")
        || matches!(
            name.split_once('_'),
            Some(("key" | "value", "schema_id" | "decoded" | "error" | "could_be" | "message"))
        )
}

fn check_edit(fields: &Fields<'_>, name: &str, bytes: Option<&[u8]>, warnings: &mut Warnings) {
    let Some((text, bytes)) =
        fields.get(name).zip(bytes).filter(|_| fields.contains_key(&format!("{name}_base64")))
    else {
        return;
    };
    if serde_json::from_str::<String>(text.get()).ok().as_deref() != Some(&String::from_utf8_lossy(bytes)) {
        warnings.once(name, format_args!("a `{name}` differs from its `{name}_base64`, which is written. After an edit, remove `{name}_base64`"));
    }
}
