//! What is written with a schema, and read back.

use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use helix_kafka::schema_framing::Framed;

use super::*;

fn read_back(kind: &str, schema: &str, json: &str) -> String {
    let mut out = Vec::new();
    match encode_record(kind, schema, &[], json.as_bytes()) {
        Ok(record) => Schema::parse(kind, schema, &[]).unwrap().write_json(&record, &mut out).unwrap(),
        Err(error) => return error.to_string(),
    }
    String::from_utf8(out).unwrap()
}

/// Each line has JSON. After ` => ` comes the beginning of what is read back, or of the error, if that differs.
fn check(kind: &str, schema: &str, lines: &str) {
    for line in lines.lines().map(str::trim) {
        let (json, expected) = line.split_once(" => ").unwrap_or((line, line));
        let found = read_back(kind, schema, json);
        assert!(found.starts_with(expected), "{line}: {found}");
    }
}

#[test]
fn avro_times_and_decimals_are_those_of_apaches_library() {
    let logical = |of, name| format!(r#"{{"type":"{of}","logicalType":"{name}"}}"#);
    let decimal = r#"{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":4,"scale":2}"#;
    for (schema, value, json) in [
        (logical("int", "date"), Value::Date(20_513), r#""2026-03-01""#),
        (logical("int", "date"), Value::Date(i32::MAX), "2147483647"),
        (logical("int", "time-millis"), Value::TimeMillis(61_001), r#""00:01:01.001""#),
        (logical("long", "time-micros"), Value::TimeMicros(-1), "-1"),
        (logical("long", "timestamp-micros"), Value::TimestampMicros(-1), r#""1969-12-31T23:59:59.999999Z""#),
        (
            logical("long", "local-timestamp-millis"),
            Value::LocalTimestampMillis(5),
            r#""1970-01-01T00:00:00.005""#,
        ),
        (decimal.to_owned(), Value::Decimal(apache_avro::Decimal::new([0xFF, 0xFF, 0xFB]).unwrap()), "-0.05"),
    ] {
        let parsed = apache_avro::Schema::parse_str(&schema).unwrap();
        let theirs = GenericDatumWriter::builder(&parsed).build().unwrap().write_value_to_vec(value).unwrap();
        assert_eq!(encode_record("AVRO", &schema, &[], json.as_bytes()).unwrap()[5..], theirs, "{json}");
        assert_eq!(read_back("AVRO", &schema, json), json);
    }
    check("AVRO", decimal, "1e1 => 10.00\n1.005 => it must be a number\n100 => it must be a number");
    check(
        "AVRO",
        &logical("long", "timestamp-millis"),
        r#""2026-03-01T12:00:00" => it must be written like"#,
    );
}

#[test]
fn avro_unions_name_their_records_and_errors_their_fields() {
    let schema = r#"{"type":"record","name":"bank.E","fields":[{"name":"e","type":["null","float","double",
        {"type":"record","name":"Credit","fields":[{"name":"n","type":"int"}]},
        {"type":"record","name":"Debit","fields":[{"name":"n","type":"int"}]},
        {"type":"array","items":{"type":"map","values":{"type":"enum","name":"S","symbols":["A"]}}}]},
        {"name":"b","type":"bytes","default":"\u00ff"}]}"#;
    let lines = r#"{"e":{"@type":"bank.Debit","n":7},"b":"AP8="}
        {"e":{"Credit":{"n":7}}} => {"e":{"@type":"bank.Credit","n":7},"b":"/w=="}
        {"e":0.123456789012,"b":""}
        {"e":[{"k":"A"},{}],"b":""}
        {"e":{"n":7}} => field `e` can't be checked: it fits bank.Credit and bank.Debit
        {"e":{"@type":"Debit","n":3000000000}} => field `e.n` must be an integer of 32 bits
        {"e":[{"k":"B"}]} => field `e.0.k` must be a symbol such as "A"
        {"E":null} => field `E` is not in the schema
        {} => field `e` is missing
        { => it is not JSON"#;
    check("AVRO", schema, lines);
    check("AVRO", r#"["long","double"]"#, "2.0");
}

#[test]
fn protobuf_has_maps_decimals_and_foreign_types() {
    let schema = "package p; import 'confluent/type/decimal.proto'; import 'google/protobuf/any.proto';
        import 'google/protobuf/timestamp.proto';
        message M { optional uint64 big_id = 1; optional confluent.type.Decimal price = 2; optional Maps maps = 3;
            optional google.protobuf.Any any = 4; oneof one { google.protobuf.Timestamp at = 5; N n = 6; } }
        message N { required string s = 1; }
        message Maps { map<int32, N> by = 1; repeated TagsEntry tags = 2;
            message TagsEntry { optional string key = 1; optional bool value = 2; } }";
    let lines = r#"{"big_id":18446744073709551615,"price":-10.50,"at":"2026-03-01T12:00:00Z"}
        {"maps":{"by":{"1":{"s":"{"},"2":{"s":""}},"tags":{"a":true}}}
        {"any":{"@type":"x/p.N","s":"a"}}
        {"big_id":1,"any":{"@type":"x/other.Thing","@base64":"AP8="}}
        {"any":{},"at":{"seconds":1747346656768,"nanos":0}}
        {"bigId":"7","n":null} => {"big_id":7}
        {"@type":"N","s":"a"} => {"s":"a"}
        {"big_id":-1} => field `big_id` must be an unsigned integer of 64 bits
        {"maps":{"by":{"1":{}}}} => field `maps.by.1.s` is missing
        {"at":"2026-03-01T12:00:00Z","n":{"s":""}} => field `n` can't be set together with `at`
        {"id":1} => field `id` is not in the schema"#;
    check("PROTOBUF", schema, lines);
}

#[test]
fn a_path_in_a_header_that_fits_two_messages_is_a_guess() {
    let text = "syntax = 'proto3'; message A { map<string, string> m = 1;
        message Credit { int64 credited = 1; } message Debit { int64 debited = 1; } }";
    let (schema, header) =
        (Schema::parse("PROTOBUF", text, &[]).unwrap(), [&[1; 17][..], &[4, 0, 2]].concat());
    let remarks = schema.decode(Framed::by_header(&header, &[8, 100]).unwrap(), &mut Vec::new()).unwrap();
    assert_eq!(
        [remarks.message.unwrap(), remarks.rival.unwrap()],
        ["A.Debit", "the message A.Credit instead of A.Debit"]
    );
}

#[test]
fn json_is_checked_against_its_schema() {
    let schema = r##"{"type":"object","required":["id"],"additionalProperties":false,"properties":{"id":{"type":"integer"},
        "price":{"minimum":0,"multipleOf":0.01},"code":{"pattern":"^\\d+$"},"new":{"unevaluatedItems":false},
        "all":{"uniqueItems":true,"items":{"oneOf":[{"type":"null"},{"$ref":"#"}]}}}}"##;
    let lines = r#"{"id":1,"price":19.90,"code":"12","all":[null,{"id":2}]}
        {"id":1.5} => field `id` breaks the rule "type": "integer"
        {"id":1,"price":0.001} => field `price` breaks the rule "multipleOf"
        {"id":1,"code":"١"} => field `code` breaks the rule "pattern"
        {"id":1,"all":[{}]} => field `all.0.id` is missing
        {"id":1,"all":[{"id":1},{"id":1.0}]} => field `all` breaks the rule "uniqueItems"
        {"id":"x","id":1} => field `id` is there twice
        {"id":1,"ID":1} => field `ID` is not in the schema
        {"id":1,"new":[]} => field `new` can't be checked"#;
    check("JSON", schema, lines);
    check("JSON", r##"{"$ref":"#/a%3C","a<":{"pattern":"^[\\p{L} ]{1,50}$"}}"##, r#""Köln""#);
}

#[test]
fn endless_schemas_are_refused() {
    check("JSON", r##"{"not":{"$ref":"#"}}"##, "1 => it can't be checked: it is nested too deeply");
    let twice = r##"{"items":{"allOf":[{"$ref":"#"},{"$ref":"#"}]}}"##;
    assert!(read_back("JSON", twice, &("[".repeat(40) + &"]".repeat(40))).ends_with("too many steps"));
    let long = format!("{:?}", "ab".repeat(200_000));
    assert!(read_back("JSON", r#"{"pattern":"[ab]*a[ab]{5000}c"}"#, &long).contains("can't be checked"));
    let own_default = r#"{"type":"record","name":"R","fields":[{"name":"r","type":["R"],"default":{}}]}"#;
    assert!(read_back("AVRO", own_default, "{}").ends_with("nested too deeply"));
}
