//! The schema registry. The first byte says what the lines are: versions of a subject in one of the formats, a
//! descriptor, records of another registry, or requests.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use helix_broker::coordinator::subjects::fuzzed::LocalRegistry;
use serde_json::{Value, json};

use super::cost::at_most;
use super::schemas::expanded;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "registry", run, seeds };

const FILE: &str = "syntax='proto3'; import 'confluent/meta.proto'; message M { map<int32, M> m = 1; \
    oneof o { string s = 2 [(confluent.field_meta) = { tags: 'a' }]; } reserved 5 to 7; enum E { A = 0; } \
    message N {} }";

fn in_time<T>(request: impl FnOnce() -> T) -> T {
    at_most(512 << 20, 10_000, request)
}

/// What is accepted can be found again, in the form in which clients get it.
fn register(registry: &mut LocalRegistry, kind: &str, text: &str) -> Option<Value> {
    let body = json!({ "schemaType": kind, "schema": text }).to_string();
    let (200, stored) = in_time(|| registry.ask("POST", "/subjects/s/versions?format=serialized", &body))
    else {
        return None;
    };
    assert_eq!(registry.ask("POST", "/subjects/s", &body).0, 200);
    in_time(|| registry.ask("POST", "/compatibility/subjects/s/versions", &stored));
    assert_eq!(registry.ask("GET", "/helix/ambiguous", "").1, "[]");
    serde_json::from_str(&stored).ok()
}

fn run(input: &[u8]) {
    let (mut registry, Some((kind, rest))) = (LocalRegistry::default(), input.split_first()) else { return };
    registry.ask("PUT", "/config", r#"{"compatibility":"FULL"}"#);
    if kind % 6 == 3 {
        return drop(register(&mut registry, "PROTOBUF", &STANDARD.encode(rest)));
    }
    for line in String::from_utf8_lossy(&expanded(rest)).lines().take(8) {
        match (kind % 6, &Vec::from_iter(line.splitn(3, ' '))[..]) {
            (kind @ ..3, _) => {
                drop(register(&mut registry, ["AVRO", "JSON", "PROTOBUF"][usize::from(kind)], line));
            }
            (_, [method, path, body]) => drop(registry.ask(method, path, body)),
            (_, parts) => drop(registry.adopt(parts[0].as_bytes(), parts.get(1).map(|it| it.as_bytes()))),
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let avro = r#"{"type":"record","name":"a.R","aliases":["Q"],"fields":[{"name":"f","type":["int","R"],"default":1}]}"#;
    let json = r##"{"properties":{"a":{"oneOf":[{"type":"integer"},{"$ref":"#"}]}},"type":"object","required":["a"],"patternProperties":{"(?i)[\\S]a":{}}}"##;
    let stored = register(&mut LocalRegistry::default(), "PROTOBUF", FILE).unwrap();
    let texts = [avro, json, FILE].map(|text| format!("{text}\n{}", text.replace('a', "b")).into_bytes());
    let records = br#"{"keytype":"SCHEMA","subject":"s","version":1} {"id":1,"schema":"\"int\""}"#.to_vec();
    let all =
        texts.into_iter().chain([STANDARD.decode(stored["schema"].as_str().unwrap()).unwrap(), records]);
    (0..).zip(all).map(|(kind, rest)| [vec![kind], rest].concat()).collect()
}
