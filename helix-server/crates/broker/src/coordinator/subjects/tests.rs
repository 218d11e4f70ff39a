use std::collections::BTreeMap;

use helix_platform::security::acl::Operation::{self, Alter, AlterConfigs, Delete, Read, Write};
use helix_schemas::rest::{LEVELS, RestRequest};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::fuzzed::LocalRegistry;
use super::question::Rights;

impl LocalRegistry {
    /// The body, or the error code.
    pub(super) fn call(&mut self, line: &str, body: &Value) -> Value {
        let (method, path) = line.split_once(' ').unwrap();
        let (status, body) = self.ask(method, path, &body.to_string());
        let body: Value = serde_json::from_str(&body).unwrap();
        if status == 200 { body } else { body["error_code"].clone() }
    }

    pub(super) fn run(&mut self, line: &str) -> Value {
        self.call(line, &Value::Null)
    }

    /// The id, or the error code.
    pub(super) fn register(&mut self, subject: &str, body: &Value) -> Value {
        let response = self.call(&format!("POST /subjects/{subject}/versions"), body);
        response.get("id").unwrap_or(&response).clone()
    }

    /// After a compaction of the first records.
    pub(super) fn compacted(&self, end: usize) -> Self {
        let last: BTreeMap<_, _> =
            self.log.iter().take(end).enumerate().map(|(at, it)| (&it.key, at)).collect();
        let kept = self
            .log
            .iter()
            .enumerate()
            .filter(|(at, it)| *at >= end || last[&it.key] == *at && it.value.is_some());
        let mut loaded = Self::default();
        loaded.append(kept.map(|(_, it)| it.clone()).collect());
        loaded
    }
}

pub(super) fn record(name: &str, fields: &Value) -> Value {
    json!({ "schema": json!({ "type": "record", "name": name, "fields": fields }).to_string() })
}

/// All of these are compatible.
pub(super) fn numbered(number: i32) -> Value {
    record("R", &json!([{ "name": "a", "type": "int", "default": number }]))
}

pub(super) fn with(mut body: Value, name: &str, value: impl Into<Value>) -> Value {
    body[name] = value.into();
    body
}

#[test]
fn a_schema_has_one_id_in_its_context() {
    let mut it = LocalRegistry::default();
    let ids = [("a", 1), ("a", 2), ("b", 2), (":.:a", 1), (":.eu:c", 2)]
        .map(|(subject, n)| it.register(subject, &numbered(n)));
    assert_eq!(ids, [1, 2, 2, 1, 1]);
    assert_eq!(it.run("GET /schemas/ids/2/subjects"), json!(["a", "b"]));
    assert_eq!(it.run("GET /contexts"), json!([".", ".eu"]));
    assert_eq!(it.run("GET /subjects?offset=1&limit=1"), json!(["a"]));
    assert_eq!(it.run("GET /contexts/.eu/subjects"), json!([":.eu:c"]));
    for (path, n) in [
        ("schemas/ids/1", 1),
        ("schemas/ids/1?subject=:.eu:", 2),
        ("schemas/ids/1?subject=c", 2),
        ("contexts/.eu/schemas/ids/1", 2),
    ] {
        let found = it.run(&format!("GET /{path}"));
        assert_eq!(found["schema"], numbered(n)["schema"], "{path}");
        assert_eq!(
            it.run(&format!("GET /schemas/guids/{}", found["guid"].as_str().unwrap()))["schema"],
            found["schema"]
        );
    }
    assert_eq!(it.call("POST /subjects/a", &numbered(2))["version"], 2);
    assert_eq!(it.call("POST /subjects/b", &numbered(1)), 40403);
}

#[test]
fn each_level_compares_the_right_versions_in_the_right_directions() {
    let of = |kind: &str| json!({ "schema": format!(r#"{{"type":"{kind}","doc":"x"}}"#) });
    // In the order of `LEVELS`.
    for (history, new, expected) in [
        (["int", "int"], "long", "yy----y"),
        (["long", "long"], "int", "--yy--y"),
        (["string", "int"], "int", "y-y-y-y"),
        (["bytes", "bytes"], "string", "yyyyyyy"),
    ] {
        let verdicts = LEVELS.map(|level| {
            let mut it = LocalRegistry::default();
            it.call("PUT /config", &json!({ "compatibility": "NONE" }));
            for kind in history {
                it.register("s", &json!({ "schema": format!("{kind:?}") }));
            }
            it.call("PUT /config/s", &json!({ "compatibility": level }));
            let verdict = it.call("POST /compatibility/subjects/s/versions?verbose=true", &of(new));
            let is_stored = it.register("s", &of(new)) != 409;
            assert_eq!([verdict["is_compatible"] == true, verdict["messages"] == json!([])], [is_stored; 2]);
            if is_stored { 'y' } else { '-' }
        });
        assert_eq!(String::from_iter(verdicts), expected, "{history:?}");
    }
}

#[test]
fn a_map_that_shifts_nested_messages_makes_another_schema() {
    let mut it = LocalRegistry::default();
    let (map, nested) = ("map<bool, bool> m = 1;", "message A {} message B {}");
    let [one, other] = [[map, nested], [nested, map]].map(
        |parts| json!({ "schemaType": "PROTOBUF", "schema": format!("message M {{ {} }}", parts.concat()) }),
    );
    assert_eq!(
        [it.register("s", &one), it.call("POST /subjects/s", &other), it.register("s", &other)],
        [1, 40403, 2]
    );
}

#[test]
fn a_deleted_subject_loses_its_level() {
    let mut it = LocalRegistry::default();
    it.call("PUT /config/s", &json!({ "compatibility": "NONE" }));
    it.register("s", &numbered(1));
    it.run("DELETE /subjects/s");
    assert_eq!(it.run("GET /config/s?defaultToGlobal=true")["compatibilityLevel"], "BACKWARD");
}

#[test]
fn an_adopted_schema_with_a_flaw_is_named_and_keeps_its_id() {
    let mut it = LocalRegistry::default();
    let file = |field: &str| json!({ "schemaType": "PROTOBUF", "schema": format!("message M {{ optional bool {field}; }}") });
    it.adopt(
        br#"{"keytype":"SCHEMA","subject":"s","version":1}"#,
        Some(with(file("a = 1 [(x) = 1]"), "id", 4).to_string().as_bytes()),
    );
    assert_eq!(
        super::adoption::flawed(&it.state),
        ["the next version of s must mend this: name 'x' is not defined"]
    );
    assert_eq!(
        ["a=1[(x)=1]", "a=1[(x)=2]", "a=1"].map(|field| it.register("s", &file(field))),
        [4, 42201, 5]
    );
}

#[test]
fn no_reference_dangles() {
    let mut it = LocalRegistry::default();
    let using = |name, used: &[&str]| {
        let fields = used.iter().map(|it| json!({ "name": it, "type": it })).collect();
        with(
            record(name, &fields),
            "references",
            Vec::from_iter(used.iter().map(|it| json!({ "name": it, "subject": it, "version": -1 }))),
        )
    };
    assert_eq!(it.register("B", &using("B", &["A"])), 42201);
    let diamond = [("A", &[][..]), ("B", &["A"]), ("C", &["A"]), ("D", &["B", "C"])];
    assert_eq!(diamond.map(|(name, used)| it.register(name, &using(name, used))), [1, 2, 3, 4]);
    assert_eq!(it.run("GET /subjects/A/versions/1/referencedby"), json!([2, 3]));
    assert_eq!(it.run("DELETE /subjects/B"), 42206);
    assert_eq!(it.run("DELETE /subjects/D?permanent=true"), 40405);
    assert_eq!([it.run("DELETE /subjects/D"), it.run("DELETE /subjects/D")], [json!([1]), json!(40404)]);
    assert_eq!(it.run("DELETE /subjects/B/versions/latest"), 1);
    assert_eq!(it.run("DELETE /subjects/B/versions/1?permanent=true"), 42206);
    let old = it.run("GET /schemas/ids/4");
    assert_eq!(old["references"][0]["version"], 1);
    assert_eq!(it.register("E", &with(old, "id", 0)), 42201);
}

#[test]
fn an_import_changes_no_meaning() {
    let mut it = LocalRegistry::default();
    let import = |n, id: i32, version: i32| with(with(numbered(n), "id", id), "version", version);
    assert_eq!(it.register("a", &import(1, 7, 1)), 42205);
    it.register("a", &numbered(0));
    assert_eq!(it.call("PUT /mode", &json!({ "mode": "IMPORT" })), 42205);
    it.call("PUT /mode?force=true", &json!({ "mode": "IMPORT" }));
    for (subject, body, expected) in [
        ("b", import(1, 7, 5), 7),
        ("b", import(2, 3, 2), 3),
        ("c", import(2, 7, 1), 42205),
        ("b", import(3, 8, 5), 42205),
        ("b", numbered(4), 42205),
        (":.x:b", import(2, 7, 1), 7),
        (":.x:b", import(5, i32::MAX, 2), i32::MAX),
    ] {
        assert_eq!(it.register(subject, &body), expected, "{body}");
    }
    it.run("DELETE /mode");
    assert_eq!(["b", ":.x:b"].map(|subject| it.register(subject, &numbered(9))), [8, 42205]);
    it.call("PUT /mode/b", &json!({ "mode": "READONLY" }));
    assert_eq!(
        [it.register("b", &numbered(9)), it.register("b", &numbered(10)), it.run("DELETE /subjects/b")],
        [8, 42205, 42205]
    );
}

#[test]
fn metadata_is_inherited_and_part_of_the_identity() {
    let mut it = LocalRegistry::default();
    it.call("PUT /config", &json!({ "defaultMetadata": { "properties": { "a": "default" } }, "overrideMetadata": { "properties": { "b": "forced" } } }));
    let owned =
        with(numbered(1), "metadata", json!({ "properties": { "b": "own", "c": "own" }, "tags": null }));
    assert_eq!(
        [numbered(1), owned.clone(), owned, numbered(2), numbered(2)].map(|body| it.register("s", &body)),
        [1, 2, 2, 3, 3]
    );
    assert_eq!(
        it.run("GET /schemas/ids/3")["metadata"],
        json!({ "properties": { "a": "default", "b": "forced", "c": "own" } })
    );
    assert_eq!(it.call("PUT /config/s", &json!({ "alias": "t" })), 422);
}

#[test]
fn a_full_registry_takes_no_schema_but_can_be_emptied() {
    let mut it = LocalRegistry::default();
    assert_eq!(it.register("s", &json!({ "schema": " ".repeat(1 << 20) + "\"int\"" })), 42209);
    it.register("s", &numbered(1));
    it.call("PUT /mode", &json!({ "mode": "READONLY" }));
    it.state.memory_bytes = 64 << 20;
    it.call("PUT /mode", &json!({ "mode": "READWRITE" }));
    assert_eq!([1, 2].map(|n| it.register("s", &numbered(n))), [1, 42205]);
    assert_eq!(it.run("DELETE /subjects/s"), json!([1]));
}

struct AllBut(Vec<(Operation, Option<&'static str>)>);

impl Rights for AllBut {
    fn has(&self, operation: Operation, topic: Option<&str>) -> bool {
        !self.0.contains(&(operation, topic))
    }

    fn demand(&self, operation: Operation, topic: Option<&str>) -> bool {
        self.has(operation, topic)
    }
}

#[test]
fn each_route_needs_its_right() {
    let on_topic = |operations: &[Operation]| Vec::from_iter(operations.iter().map(|it| (*it, Some("t"))));
    let reads = "GET subjects/t-key/versions,GET subjects/t-key/versions/1,GET subjects/t-key/versions/1/schema,\
        GET subjects/t-key/versions/1/referencedby,GET schemas/ids/1,GET schemas/ids/1/schema,GET schemas/ids/1/subjects,\
        GET schemas/ids/1/versions,GET schemas/guids/GUID,GET schemas/guids/GUID/ids,GET helix/ids/t-key,\
        POST subjects/t-key,POST compatibility/subjects/t-key/versions,POST subjects/referrer/versions";
    for (lines, lacking) in [
        (reads, on_topic(&[Read, Write])),
        (
            "GET config/t?defaultToGlobal=true,GET mode/t?defaultToGlobal=true",
            on_topic(&[Read, Write, AlterConfigs]),
        ),
        ("POST subjects/t/versions,POST subjects/:.eu:t-value/versions", on_topic(&[Write])),
        ("DELETE subjects/t-key,DELETE subjects/t-key/versions/1", on_topic(&[Delete])),
        ("PUT config/t-key,PUT mode/t", on_topic(&[AlterConfigs])),
        (
            "PUT config,DELETE config,PUT config/:.eu:,DELETE mode,PUT contexts/eu/mode,DELETE contexts/eu",
            vec![(AlterConfigs, None)],
        ),
        ("PUT mode/t", vec![(Alter, None)]),
    ] {
        for (method, path) in lines.split(',').filter_map(|line| line.split_once(' ')) {
            let mut it = LocalRegistry::default();
            let guid = it.call("POST /subjects/t-key/versions", &numbered(1))["guid"].take();
            let references =
                path.contains("referrer").then(|| json!([{ "name": "R", "subject": "t-key", "version": 1 }]));
            let body = with(
                with(with(numbered(1), "mode", "IMPORT"), "compatibility", "FULL"),
                "references",
                references,
            );
            let request = RestRequest::new(method, path.replace("GUID", guid.as_str().unwrap()), body);
            let statuses = [0, 1]
                .map(|granted| it.ask_with(&AllBut(lacking[granted..].to_vec()), request.clone()).status);
            assert_eq!(statuses, [403, 200], "{method} {path}");
        }
    }
    let mut it = LocalRegistry::default();
    it.register("t-key", &numbered(1));
    for path in ["subjects", "schemas", "helix/subjects"] {
        assert_eq!(
            it.ask_with(&AllBut(on_topic(&[Read, Write])), RestRequest::new("GET", path, "t-key")).body,
            "[]"
        );
    }
}

/// A record as an old registry has spelled it.
fn adopt(it: &mut LocalRegistry, subject: &str, magic: u8, id_and_schema: Option<(i32, i32)>) -> usize {
    let key = format!(r#"{{"subject":"{subject}","version":1,"magic":{magic},"keytype":"SCHEMA"}}"#);
    it.adopt(
        key.as_bytes(),
        id_and_schema.map(|(id, n)| with(numbered(n), "id", id).to_string()).as_deref().map(str::as_bytes),
    )
}

#[test]
fn an_adoption_names_conflicts_and_gives_no_id_twice() {
    let mut it = LocalRegistry::default();
    assert_eq!(
        [("a", 5, 1), ("b", 5, 1), ("c", 6, 2), ("d", 6, 3)].map(|(subject, id, n)| adopt(
            &mut it,
            subject,
            1,
            Some((id, n))
        )),
        [0, 0, 0, 1]
    );
    assert_eq!(it.adopt(b"junk", Some(b"")), 2);
    assert_eq!(it.adopt(br#"{"keytype":"CONFIG","subject":"a"}"#, Some(br#"{"alias":"b"}"#)), 3);
    for _ in 0..2 {
        it.append(it.state.opening_records(1));
    }
    assert_eq!(
        [("e", 1), ("e", 3), (":.new:e", 1)].map(|(subject, n)| it.register(subject, &numbered(n))),
        [5, 100_007, 100_001]
    );
}

proptest! {
    #[test]
    fn no_compaction_changes_the_state(
        old in prop::collection::vec((0..3, 0..2_u8, any::<bool>()), 0..6),
        steps in prop::collection::vec((0..3, 0..9, 1..4), 0..40),
        end in 0..60_usize,
    ) {
        let mut it = LocalRegistry::default();
        for (subject, magic, is_there) in old {
            adopt(&mut it, &format!("s{subject}"), magic, is_there.then_some((subject + 1, subject)));
        }
        it.append(it.state.opening_records(0));
        for (subject, kind, n) in steps {
            match kind {
                0 | 1 => it.run(&format!("DELETE /subjects/s{subject}?permanent={}", kind == 1)),
                2 | 3 => it.run(&format!("DELETE /subjects/s{subject}/versions/{n}?permanent={}", kind == 3)),
                4 => it.call(&format!("PUT /config/s{subject}"), &json!({ "compatibility": LEVELS[n as usize] })),
                _ => it.register(&format!("s{subject}"), &numbered(n * kind)),
            };
        }
        let [after, before] = [it.compacted(end), it].map(|mut it| {
            (it.run("GET /schemas?deleted=true"), it.state.settings.clone(), it.state.memory_bytes, it.register("new", &numbered(99)))
        });
        prop_assert_eq!(after, before);
    }
}
