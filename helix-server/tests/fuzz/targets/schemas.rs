//! Schemas from a registry, and the keys and values that refer to them.

use helix_schemas::{Schema, Source, encode_record};
use serde::de::IgnoredAny;

use super::cost::at_most;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "schemas", run, seeds };

const KINDS: [&str; 3] = ["AVRO", "PROTOBUF", "JSON"];
const REPEAT: u8 = 0x1F;
const NEXT_FILE: char = '\x1E';
const MAX_EXPANDED_BYTES: usize = 2 << 20;

/// Repeats what stands between two `REPEAT`, so that short inputs reach the limits. Its first byte says how
/// often, and `$` becomes the number of the copy.
pub(super) fn expanded(input: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    for (at, part) in input.split(|byte| *byte == REPEAT).enumerate() {
        match part {
            [count, part @ ..] if at % 2 == 1 && !part.is_empty() => {
                let room = MAX_EXPANDED_BYTES.saturating_sub(out.len()) / part.len();
                let count = (usize::from(*count).pow(3) / 8).min(room);
                match &part.split(|byte| *byte == b'$').collect::<Vec<_>>()[..] {
                    [plain] => out.extend(plain.repeat(count)),
                    pieces => {
                        (1..=count).for_each(|copy| out.extend(pieces.join(copy.to_string().as_bytes())));
                    }
                }
            }
            _ => out.extend(part),
        }
    }
    out
}

/// The input is the kind, the schema, its references with the names 1, 2 and so on, and from the first zero on
/// the record.
fn run(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let rest = expanded(rest);
    let (text, record) = rest.split_at(memchr::memchr(0, &rest).unwrap_or(rest.len()));
    let (kind, text) = (KINDS[usize::from(*kind) % KINDS.len()], String::from_utf8_lossy(text));
    let source = |(name, text): (u8, &str)| Source { name: name.to_string(), text: text.to_owned() };
    let files: Vec<Source> = (0..70).zip(text.split(NEXT_FILE)).map(source).collect();
    let most_bytes = |input_bytes: usize| (4096 * input_bytes + (8 << 20)).min(80 << 20);
    let parsed = at_most(most_bytes(text.len()), 5000, || Schema::parse(kind, &files[0].text, &files[1..]));
    let Ok(schema) = parsed else { return };
    let mut json = Vec::new();
    // The tree of a Protobuf record may grow with it, as the manual's table of limits says.
    let tree_bytes = if kind == "PROTOBUF" { 256 * record.len().min(512 << 10) + (16 << 20) } else { 0 };
    let record_bytes = most_bytes(record.len()).max(tree_bytes.min(4096 * record.len()));
    if at_most(record_bytes, 3000, || schema.write_json(record, &mut json)).is_ok() {
        serde_json::from_str::<IgnoredAny>(str::from_utf8(&json).unwrap()).unwrap();
    }
    // What was decoded is nearly valid input, and the record itself may be any.
    for json in [&json, record.get(5..).unwrap_or_default()] {
        let encoded = at_most(160 << 20, 20_000, || encode_record(kind, &files[0].text, &files[1..], json));
        if let Ok(Err(error)) = encoded.map(|record| schema.write_json(&record, &mut Vec::new())) {
            assert!(kind == "PROTOBUF" || !error.to_string().contains("don't match"), "{error}");
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"a","type":["null","R"]},
        {"name":"b","type":{"type":"map","values":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}}}]}"#;
    let protobuf =
        "syntax = 'proto3'; message M { M a = 1; map<string, sint64> b = 2; repeated double c = 3; }";
    let inputs: [(&str, &[u8]); 3] = [
        (avro, b"\x02\0\0\x02\x02k\x02\x7F\0"),
        (protobuf, b"\0\x0A\0\x12\x05\x0A\x01k\x10\x03"),
        (
            r##"{"properties":{"a":{"items":{"anyOf":[{"pattern":"."},{"$ref":"#"}],"minimum":1}}}}"##,
            br#"{"a": [1.50, "\""]}"#,
        ),
    ];
    let seed = |(kind, (text, payload)): (u8, (&str, &[u8]))| {
        [&[kind], text.as_bytes(), &[0, 0, 0, 0, 1], payload].concat()
    };
    (0..).zip(inputs).map(seed).collect()
}
