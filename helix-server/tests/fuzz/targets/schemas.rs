//! Schemas from a registry, and the keys and values that refer to them.

use helix_server::schemas::Schema;
use serde::de::IgnoredAny;

use crate::support::allocations::within;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "schemas", run, seeds };

const KINDS: [&str; 3] = ["AVRO", "PROTOBUF", "JSON"];

/// The input is the kind, the schema, and from the first zero on the record.
fn run(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let (text, record) = rest.split_at(rest.iter().position(|byte| *byte == 0).unwrap_or(rest.len()));
    let (kind, text) = (KINDS[usize::from(*kind) % KINDS.len()], String::from_utf8_lossy(text));
    let most_bytes = 4096 * input.len() + (8 << 20);
    let Ok(schema) = within(most_bytes, || Schema::parse(kind, &text, &[])) else { return };
    let mut json = Vec::new();
    if within(most_bytes, || schema.write_json(record, &mut json)).is_ok() {
        serde_json::from_str::<IgnoredAny>(str::from_utf8(&json).unwrap()).unwrap();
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
        ("{}", br#"{"a": [1.50, "\""]}"#),
    ];
    let seed = |(kind, (text, payload)): (u8, (&str, &[u8]))| {
        [&[kind], text.as_bytes(), &[0, 0, 0, 0, 1], payload].concat()
    };
    (0..).zip(inputs).map(seed).collect()
}
