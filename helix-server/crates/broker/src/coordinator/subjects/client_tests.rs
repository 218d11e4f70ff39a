//! What Confluent's clients expect of lookups, contexts, metadata and rules.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use serde_json::{Value, json};
use uuid::Uuid;

use super::fuzzed::LocalRegistry;
use super::tests::{numbered, record, with};

fn adopted(version: Value) -> LocalRegistry {
    let (mut it, value) = (LocalRegistry::default(), with(version, "id", 7).to_string());
    it.adopt(br#"{"keytype":"SCHEMA","subject":"s","version":1}"#, Some(value.as_bytes()));
    it
}

fn proto(text: &str) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": text })
}

#[test]
fn java_finds_a_file_by_its_print_and_a_file_loses_nothing_to_a_print() {
    for (file, print) in [
        (
            json!({ "type": { "type": "array", "items": "int", "name": "x" } }),
            json!({ "type": { "type": "array", "items": "int" } }),
        ),
        (json!({ "type": { "type": "int", "doc": "x" }, "doc": null }), json!({ "type": "int" })),
        (
            json!({ "type": "double", "default": "1", "order": "ASCENDING", "doc": 5 }),
            json!({ "type": "double", "default": 1.0 }),
        ),
    ] {
        let other = with(print.clone(), "doc", "more");
        let [file, print, other] =
            [file, print, other].map(|field| record("R", &json!([with(field, "name", "f")])));
        let mut it = adopted(file.clone());
        assert_eq!(
            [
                it.call("POST /subjects/s", &print)["id"].take(),
                it.register("s", &print),
                it.call("POST /subjects/s", &other)
            ],
            [7, 7, 40403]
        );
        assert_eq!(adopted(print).register("s", &file), 8);
    }
}

#[test]
fn references_may_be_inlined() {
    let inner = |size: i32| json!({ "type": "fixed", "name": "F", "size": size });
    let outer = |of: Value| record("R", &json!([{ "name": "f", "type": of }]));
    let mut it = adopted(json!({ "schema": inner(1).to_string() }));
    it.register(
        "r",
        &with(outer(json!("F")), "references", json!([{ "name": "F", "subject": "s", "version": 1 }])),
    );
    assert_eq!([1, 2].map(|size| it.register("r", &outer(inner(size)))), [8, 409]);
}

#[test]
fn only_a_normalized_lookup_disregards_the_order_of_an_enum() {
    let (mut it, sent) = (adopted(proto("enum E { A = 0; B = 1; }")), proto("enum E { B = 1; A = 0; }"));
    assert_eq!(it.call("POST /subjects/s", &sent), 40403);
    assert_eq!(it.call("POST /subjects/s?normalize=true", &sent)["id"], 7);
    it.call("PUT /config", &json!({ "normalize": true }));
    assert_eq!(it.register("s", &sent), 7);
}

#[test]
fn options_are_kept_or_refused() {
    let mut it = LocalRegistry::default();
    let text = proto("message M { option (confluent.message_meta) = { rules: [{ expr: 'this > 0' }] }; }");
    let sent = it.call("POST /subjects/s/versions?format=serialized", &text)["schema"].take();
    let stored = it.call("POST /subjects/:.x:s/versions", &proto(sent.as_str().unwrap()));
    assert!(stored["schema"].as_str().unwrap().contains("this > 0"), "{stored}");
    // An option of the file, with the number 2000.
    let unknown = [STANDARD.decode(sent.as_str().unwrap()).unwrap(), vec![0x42, 3, 0x80, 0x7D, 1]].concat();
    assert_eq!(it.register("s", &proto(&STANDARD.encode(unknown))), 42201);
}

#[test]
fn what_clients_cannot_read_is_refused_and_not_inherited() {
    let rule = |rule: Value| with(numbered(1), "ruleSet", json!({ "domainRules": [rule] }));
    let mistyped = rule(json!({ "name": "a", "mode": "READWRITE" }));
    for (body, code) in [
        (mistyped.clone(), 42210),
        (rule(Value::Null), 42210),
        (with(numbered(1), "metadata", json!({ "properties": { "a": [] } })), 42201),
        (with(numbered(1), "schemaTagsToAdd", json!([{}])), 42201),
        (record("R", &json!([{ "name": "f", "type": "int", "order": "up" }])), 42201),
        (record("R", &json!([{ "name": "f", "type": "float", "default": "" }])), 42201),
        (record("R", &json!([{ "name": "f", "type": { "type": "R" } }])), 42201),
        (proto("# note\nmessage M {}"), 42201),
    ] {
        assert_eq!(LocalRegistry::default().register("s", &body), code, "{body}");
    }
    let mut it = adopted(mistyped.clone());
    assert_eq!(it.call("PUT /config", &json!({ "defaultRuleSet": mistyped["ruleSet"] })), 422);
    assert_eq!(
        [numbered(1), numbered(2), rule(json!({ "params": { "on": false } }))]
            .map(|body| it.register("s", &body)),
        [7, 42210, 8]
    );
    let expected = rule(json!({ "kind": "TRANSFORM", "mode": "WRITEREAD", "params": { "on": "false" } }));
    assert_eq!(it.run("GET /schemas/ids/8")["ruleSet"], expected["ruleSet"]);
}

#[test]
fn an_adopted_schema_keeps_all_guids_that_it_has_had() {
    let metadata = json!({ "properties": { "k": "v" }, "sensitive": ["k"], "tags": { "f": ["b", "a"] } });
    let rules = json!({ "domainRules": [{ "name": "n", "type": "CEL", "expr": "e", "disabled": true }] });
    let version = json!({ "schema": "\"int\"", "metadata": metadata, "ruleSet": rules });
    let [guid, former] =
        ["\u{1}fabkvk\u{1}nTRANSFORMWRITEREADCELe\u{1}".to_owned(), format!("{metadata}{rules}")]
            .map(|rest| Uuid::from_bytes(Md5::digest(format!("\"int\"{rest}")).into()));
    let mut it = adopted(version.clone());
    it.run("DELETE /subjects/s/versions/1");
    for asked in [guid, former] {
        assert_eq!(it.run(&format!("GET /schemas/guids/{asked}"))["guid"], json!(guid));
    }
    let mut encrypted = adopted(with(version, "md5", STANDARD.encode(Uuid::max())));
    assert_eq!(encrypted.run("GET /schemas/ids/7")["guid"], json!(Uuid::max()));
}

#[test]
fn a_lookup_searches_the_contexts_unless_consumers_would_take_another_schema() {
    let mut it = LocalRegistry::default();
    it.register(":.eu:s", &numbered(1));
    assert_eq!(it.call("POST /subjects/s", &numbered(1))["subject"], ":.eu:s");
    assert_eq!(it.run("GET /subjects/s/versions/latest")["subject"], ":.eu:s");
    assert_eq!(it.call("POST /subjects/:.us:s", &numbered(1)), 40401);
    it.register("s", &numbered(2));
    assert_eq!(it.call("POST /subjects/s", &numbered(1)), 40403);
    assert_eq!(it.run("GET /helix/ambiguous")[0]["subject"], ":.eu:s");
}

#[test]
fn a_deleted_context_makes_room_and_repeats_no_id() {
    let mut it = LocalRegistry::default();
    let ids = Vec::from_iter((0..=1000).map(|n| {
        it.register(&format!(":.{n}:s"), &json!({ "schema": format!(r#"{{"type":"int","n":{n}}}"#) }))
    }));
    assert_eq!(ids[999..], [1, 42205]);
    it.call("PUT /config/:.1:", &json!({ "compatibility": "NONE" }));
    it.run("DELETE /subjects/:.1:s");
    assert_eq!(it.run("DELETE /contexts/.1"), 42211);
    it.run("DELETE /subjects/:.1:s?permanent=true");
    assert_eq!((it.run("DELETE /contexts/:.1:"), it.state.settings.len()), (json!({}), 0));
    assert_eq!(
        [":.1:s", ":.new:s"].map(|subject| it.compacted(usize::MAX).register(subject, &numbered(1))),
        [2, 1]
    );
}

#[test]
fn a_request_that_runs_out_of_time_gets_no_wrong_answer() {
    let (mut it, spaced) =
        (adopted(json!({ "schema": "{ \"type\": \"int\" }" })), json!({ "schema": "\"int\"" }));
    it.time_limit = Some(Duration::ZERO);
    let lines = ["POST /subjects/s", "POST /subjects/t/versions", "POST /compatibility/subjects/s/versions"];
    assert_eq!(lines.map(|line| it.call(line, &spaced)), [503, 503, 42201]);
    it.time_limit = None;
    assert_eq!(it.register("t", &spaced), 7);
}

#[test]
fn a_pattern_that_is_slow_to_compile_is_refused() {
    let closed = |keyword: &str, name: &str| json!({ "schemaType": "JSON", "schema": json!({ "additionalProperties": false, keyword: { name: {} } }).to_string() });
    let patterns = ["[a-z]?", r"[\s\S]?"].map(|class| format!("(?i){}", class.repeat(25)));
    assert_eq!(
        patterns
            .map(|it| adopted(closed("properties", "a")).register("s", &closed("patternProperties", &it))),
        [8, 42201]
    );
}
