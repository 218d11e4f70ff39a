use prost_reflect::prost::Message;
use prost_reflect::{Cardinality, DynamicMessage};
use rand::prelude::*;
use serde_json::{Value, json};

use super::Kind::{self, Avro, Json, Protobuf};
use super::protobuf::Compiled;
use super::{Definition, Encoder, Findings};

fn parsed(kind: Kind, text: &str) -> Definition {
    let definition = Definition::parse(kind, text, &[]).unwrap_or_else(|error| panic!("{error}: {text}"));
    assert_eq!(definition.flaw, None, "{text}");
    definition
}

/// Empty if the reader can read.
fn reasons(kind: Kind, reader: &str, writer: &str) -> String {
    let mut findings = Findings::default();
    let is_read = parsed(kind, reader).reads(&parsed(kind, writer), &mut findings).unwrap();
    assert_eq!(is_read, findings.reasons.is_empty(), "{reader} {writer}");
    findings.reasons.join("; ")
}

const RECORD: &str = r#"{"type":"record","name":"a.R","fields":[{"name":"n","type":"int","default":1},
    {"name":"next","type":["null","a.R"]},{"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]}}]}"#;
const OBJECT: &str = r##"{"type":"object","additionalProperties":false,"maximum":100000000000000000000001,"properties":{
    "n":{"type":"integer"},"next":{"anyOf":[{"type":"null"},{"$ref":"#"}]},"open":{"type":"object" },
    "event":{"oneOf":[{"type":"object","required":["a"]},{"type":"string"}]}}}"##;
const FILE: &str = r#"syntax = "proto3"; package a; import "confluent/meta.proto"; import "google/type/money.proto";
    import public "google/protobuf/descriptor.proto"; option java_package = "x\"é\n";
    extend google.protobuf.FieldOptions { double weight = 5000; }
    message M { message First {} map<string, M> by_name = 1; message Second {} optional int32 n = 2 [json_name = "N", (weight) = -1.5e30];
      oneof pick { string s = 3 [(confluent.field_meta) = { tags: ["PII"] params: [{key: "a" value: "1"}, {key: "b" value: "2"}] }]; E e = 4; }
      google.type.Money price = 5; repeated sint32 all = 6 [packed = false]; reserved 9, 20 to max; reserved "old"; }
    enum E { option allow_alias = true; A = 0; B = 0 [deprecated = true]; reserved 5 to 7; }
    service S { rpc Call(stream M) returns (M); }"#;
const OLD_FILE: &str = r#"message M { required bytes b = 1 [default = "\001\""]; optional string s = 2 [default = ""];
    repeated group G = 3 { optional float f = 1 [default = -inf]; } extensions 10 to 20; extend M { optional int32 x = 10; } }"#;

fn edited(text: &str, from: &str, to: &str) -> String {
    assert!(text.contains(from), "{from}");
    text.replacen(from, to, 1)
}

#[test]
fn only_a_change_of_meaning_changes_the_normal_form() {
    for (kind, text, from, to, is_same) in [
        (Avro, RECORD, r#""name":"a.R""#, r#" "namespace": "a", "name": "R""#, true),
        (Avro, RECORD, r#""a.R"]"#, r#""R"]"#, true),
        (Avro, RECORD, r#""int""#, r#"{"type":"int"}"#, true),
        (Avro, RECORD, r#""int""#, r#"{"type":"int","logicalType":"date"}"#, false),
        (Avro, RECORD, ":1", ":2", false),
        (Avro, RECORD, "{", "/* \" */ { // x\n", true),
        (Avro, r#"{"type":"int","doc":"a://b"}"#, "b", "c", false),
        (Avro, RECORD, ":1", r#":1,"doc":"x""#, false),
        (Json, OBJECT, r#""type":"object","required":["a"]"#, r#""required": ["a"], "type":"object""#, true),
        (Json, OBJECT, "01,", "02,", false),
        (Protobuf, FILE, "E e = 4;", "/* a */ .a.E e=4; // b\n", true),
        (
            Protobuf,
            FILE,
            "map<string, M> by_name = 1;",
            "repeated ByNameEntry by_name = 1; message ByNameEntry { option map_entry = true; string key = 1; M value = 2; }",
            true,
        ),
        (Protobuf, FILE, "PII", "public", false),
        (Protobuf, FILE, r#"import "confluent/meta.proto";"#, "", true),
        (Protobuf, FILE, "optional", "", false),
    ] {
        assert_eq!(
            parsed(kind, text).normal_form == parsed(kind, &edited(text, from, to)).normal_form,
            is_same,
            "{to}"
        );
    }
}

#[test]
fn a_descriptor_and_its_text_are_the_same_schema() {
    for text in [FILE, OLD_FILE, &edited(FILE, "PII", &r"é\101 ".repeat(5000))] {
        let from_descriptor = parsed(Protobuf, &parsed(Protobuf, text).serialized());
        assert_eq!(from_descriptor.normal_form, parsed(Protobuf, text).normal_form);
        let [one, other] =
            [text, &from_descriptor.text].map(|it| Compiled::parse(it, &[]).unwrap().file.encode_to_vec());
        let [one, other] =
            [one, other].map(|it| prost_reflect::prost_types::FileDescriptorProto::decode(&it[..]).unwrap());
        assert_eq!(one, other);
    }
}

#[test]
fn a_refusal_names_the_field_and_the_reason() {
    for (kind, old, from, to, expected) in [
        (Avro, RECORD, r#""int""#, r#""long""#, ""),
        (Avro, RECORD, r#""int""#, r#""string""#, "a.R.n: int can't be read as string"),
        (Avro, RECORD, r#""e""#, r#""f""#, "a.R.f: the writer lacks this field, and it has no default"),
        (Avro, RECORD, r#""e""#, r#""f","aliases":["e"]"#, ""),
        (Avro, RECORD, r#""E""#, r#""F","aliases":["E"]"#, ""),
        (Avro, RECORD, r#","B""#, "", "a.E: the reader lacks the symbol B, and has no default"),
        (Json, OBJECT, "integer", "number", ""),
        (
            Json,
            r#"{"oneOf":[{"type":"null"},{"allOf":[{"type":"object","maxProperties":5}]}]}"#,
            "5",
            "9",
            "",
        ),
        (
            Json,
            r#"{"allOf":[{"properties":{"a":{"title":"x"}}}],"unevaluatedProperties":false}"#,
            "x",
            "y",
            "",
        ),
        (
            Json,
            r#"{"properties":{"a":{"multipleOf":0.1}},"patternProperties":{"^(?!x)":{}}}"#,
            "0.1",
            "0.01",
            "",
        ),
        (Json, OBJECT, "integer", "string", r#"$.n: integer can't be read as "string""#),
        (Json, OBJECT, r#""n""#, r#""added":{"type":"string"},"n""#, ""),
        (Json, OBJECT, r#""n""#, r#""renamed""#, "$.n: the reader allows no value here"),
        (
            Json,
            OBJECT,
            r#""object" "#,
            r#""object","properties":{"b":{"type":"null"}}"#,
            "$.open.b: the writer's object or array is open, so any value may be here",
        ),
        (Json, OBJECT, r#""oneOf":["#, r#""oneOf":[{"type":"object","required":["b"]},"#, ""),
        (
            Json,
            OBJECT,
            r#""oneOf":["#,
            r#""oneOf":[{"type":"string","minLength":1},"#,
            "$.event: oneOf has no single match for the writer's string",
        ),
        (Protobuf, FILE, "int32 n", "uint64 renamed", ""),
        (Protobuf, FILE, "by_name", "renamed", ""),
        (Protobuf, FILE, "E e = 4; }", "} E e = 4;", ""),
        (
            Protobuf,
            FILE,
            "google.type.Money price",
            "message Money {} Money price",
            "a.M.price: google.type.Money can't be read as a.M.Money",
        ),
        (Json, r#"{"prefixItems":[{"const":1}],"unevaluatedItems":false}"#, "}]", "},{}]", ""),
        (Json, r#"{"contains":{"const":1},"minContains":3}"#, "3", "2", ""),
        (Protobuf, FILE, "int32 n", "sint32 n", "a.M.n: int32 can't be read as sint32"),
        (Protobuf, FILE, "optional", "repeated", "a.M.n: it is repeated in only one of the schemas"),
        (Protobuf, FILE, "message First {}", "", "a.M.First: the reader lacks this message"),
        (Protobuf, FILE, "E e = 4;", "", "a.M.e: the reader's oneof pick lacks it"),
        (Protobuf, FILE, "package a", "package b", "package: the names differ"),
        (Protobuf, OLD_FILE, "optional", "required", "M.s: it is required, but the writer may leave it out"),
    ] {
        assert_eq!(reasons(kind, &edited(old, from, to), old), expected, "{to}");
    }
}

#[test]
fn hostile_schemas_end_with_an_error() {
    let chain = |link: &dyn Fn(&Value) -> Value, length: usize| {
        let all = (0..length)
            .map(|at| (format!("d{at}"), link(&json!({ "$ref": format!("#/$defs/d{}", at + 1) }))));
        json!({ "$ref": "#/$defs/d0", "$defs": Value::from_iter(all.chain([(format!("d{length}"), json!({ "type": "null" }))])) }).to_string()
    };
    for writer in [
        chain(&|next| json!({ "allOf": [next, next] }), 60),
        chain(&|next| json!({ "anyOf": [{ "properties": { "a": next } }], "type": "object" }), 900),
        r##"{"$ref":"#"}"##.to_owned(),
    ] {
        let reader = parsed(Json, &writer.replace("null", "string"));
        assert!(reader.reads(&parsed(Json, &writer), &mut Findings::default()).is_err());
    }
    let in_file = |part: &str| (Protobuf, edited(FILE, "reserved 9,", &format!("{part} reserved 9,")));
    for (kind, text) in [
        (Avro, "[".repeat(100_000)),
        (Json, r#"{"$ref":"file:///dev/zero"}"#.to_owned()),
        in_file(&"message A {".repeat(10_000)),
        in_file(&format!("option (confluent.message_meta) = {{ {} }};", "a <".repeat(10_000))),
        in_file(&"reserved 10;".repeat(5000)),
        in_file("message BEntry { option map_entry = true; } repeated BEntry b = 8;"),
        (Protobuf, "package google; option java_package = 1; message protobuf { message FileOptions { optional int32 java_package = 1; } }".to_owned()),
    ] {
        assert!(!Definition::parse(kind, &text, &[]).is_ok_and(|it| it.flaw.is_none()), "{text:.900}");
    }
}

/// Two schemas from nearly the same choices.
fn neighbours<T>(seed: u64, make: impl Fn(&mut dyn FnMut(usize) -> usize) -> T) -> [T; 2] {
    let mut noise = SmallRng::seed_from_u64(!seed);
    [0.0, 0.15].map(|rate| {
        let mut random = SmallRng::seed_from_u64(seed);
        make(&mut |count| {
            (random.next_u32() as usize + usize::from(noise.random_bool(rate)) * noise.random_range(1..30))
                % count
        })
    })
}

fn json_schema(pick: &mut dyn FnMut(usize) -> usize, depth: u8) -> Value {
    let mut schema = json!({});
    for _ in 0..=pick(3) {
        let (n, kind) = (pick(3), ["integer", "number", "string", "array", "object", "null"][pick(6)]);
        let (choice, name) = (pick(if depth == 0 { 8 } else { 17 }), ["a", "b", "ab"][n]);
        let bound =
            ["minimum", "maximum", "exclusiveMinimum", "minLength", "maxItems", "maxProperties"][pick(6)];
        let mut inner = || json_schema(pick, depth - 1);
        let (keyword, value) = match choice {
            0 | 1 => ("type", json!(kind)),
            2 => ("type", json!([kind, "boolean"])),
            3 | 4 => (bound, json!(n)),
            5 => ("enum", json!([n, name])),
            6 => ("required", json!([name])),
            7 => ("additionalProperties", json!(false)),
            8..=10 => ("properties", json!({ name: inner() })),
            11 => ("patternProperties", json!({ name: inner() })),
            12 | 13 => (["items", "additionalProperties", "not"][n], inner()),
            14 | 15 => (["anyOf", "allOf", "prefixItems"][n], json!([inner(), inner()])),
            _ => ("oneOf", json!([{ "type": (["integer", "string", "number"][n]) }, inner()])),
        };
        schema[keyword] = value;
    }
    schema
}

#[test]
fn data_stays_valid_under_a_compatible_json_schema() {
    let leaves = [
        json!(null),
        json!(true),
        json!(0),
        json!(1),
        json!(2),
        json!(1.5),
        json!(-1),
        json!(""),
        json!("a"),
        json!("ab"),
        json!([]),
        json!({}),
    ];
    let shapes = |it: &Value| {
        [
            it.clone(),
            json!([it]),
            json!([1, it, it]),
            json!({ "a": it }),
            json!({ "b": it }),
            json!({ "ab": it }),
            json!({ "a": 1, "c": it }),
        ]
    };
    let data = Vec::from_iter(leaves.iter().flat_map(shapes).map(|it| it.to_string()));
    let mut compatible = 0;
    for [old, new] in (0..3000).map(|seed| neighbours(seed, |pick| json_schema(pick, 2).to_string())) {
        assert_eq!(reasons(Json, &old, &old), "", "{old}");
        if old != new && reasons(Json, &new, &old).is_empty() {
            compatible += 1;
            let [writer, reader] = [&old, &new].map(|it| Encoder::parse(1, "JSON", it, &[]).unwrap());
            let lost = data
                .iter()
                .find(|it| writer.encode(it.as_bytes()).is_ok() && reader.encode(it.as_bytes()).is_err());
            assert_eq!(lost, None, "{old} to {new}");
        }
    }
    assert!(compatible > 100, "{compatible}");
}

fn proto_file(pick: &mut dyn FnMut(usize) -> usize) -> String {
    const TYPES: [&str; 14] = [
        "int32", "uint64", "bool", "E", "sint32", "sint64", "fixed32", "sfixed32", "fixed64", "float",
        "double", "string", "bytes", "N",
    ];
    let (mut plain, mut oneof) = (String::new(), String::new());
    for number in 1..5 {
        let field = format!("{} f{number} = {number};", TYPES[pick(TYPES.len())]);
        match pick(6) {
            0 => {}
            1 | 2 => oneof += &field,
            label => plain.extend([["optional ", "repeated ", "required "][label - 3], &field]),
        }
    }
    format!(
        "message M {{ {plain} oneof o {{ {oneof} bool last = 9; }} }} message N {{ optional {} f = 1; }} enum E {{ Z = 0; O = 1; }}",
        TYPES[pick(13)]
    )
}

/// A message in which some fields are 1.
fn ones(of: &prost_reflect::MessageDescriptor, random: &mut SmallRng) -> DynamicMessage {
    use prost_reflect::Kind;
    let mut message = DynamicMessage::new(of.clone());
    for field in of.fields() {
        let value = match field.kind() {
            Kind::Message(inner) => format!("{{ {} }}", ones(&inner, random)),
            Kind::String | Kind::Bytes => "'1'".to_owned(),
            _ => "1".to_owned(),
        };
        if field.cardinality() == Cardinality::Required || random.random() {
            message
                .merge(
                    &DynamicMessage::parse_text_format(of.clone(), &format!("{}: {value}", field.name()))
                        .unwrap()
                        .encode_to_vec()[..],
                )
                .unwrap();
        }
    }
    message
}

#[test]
fn data_keeps_its_values_under_a_compatible_proto_file() {
    let (mut compatible, random) = (0, &mut SmallRng::seed_from_u64(0));
    let plain = |it: &prost_reflect::Value| {
        it.to_string().replace("true", "1").replace('O', "1").replace(['[', ']'], "")
    };
    for [old, new] in (0..1000).map(|seed| neighbours(seed, proto_file)) {
        if old != new && reasons(Protobuf, &new, &old).is_empty() {
            compatible += 1;
            let [writer, reader] =
                [&old, &new].map(|it| Compiled::parse(it, &[]).unwrap().file.messages().next().unwrap());
            for written in (0..20).map(|_| ones(&writer, random)) {
                let read = DynamicMessage::decode(reader.clone(), &written.encode_to_vec()[..]).unwrap();
                for field in reader.fields() {
                    let [before, after] = [&written, &read].map(|it| {
                        it.fields().find(|it| it.0.number() == field.number()).map(|it| plain(it.1))
                    });
                    assert_eq!(after, before, "{old} to {new}");
                    assert!(
                        after.is_some() || field.cardinality() != Cardinality::Required,
                        "{old} to {new}"
                    );
                }
            }
        }
    }
    assert!(compatible > 50, "{compatible}");
}
