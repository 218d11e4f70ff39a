//! Records of each format, among them hostile ones.

use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use helix_kafka::schema_framing::schema_id;
use prost_reflect::prost::encoding::encode_varint;

use super::*;

fn decode(schema: &Schema, payload: &[u8]) -> Result<String, String> {
    let mut json = Vec::new();
    schema.write_json(&[&[0, 0, 0, 0, 1], payload].concat(), &mut json).map_err(|error| error.to_string())?;
    Ok(String::from_utf8(json).unwrap())
}

fn avro(text: &str, payload: &[u8]) -> Result<String, String> {
    decode(&Schema::parse("AVRO", text, &[]).unwrap(), payload)
}

/// A Protobuf field with a length.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    encode_varint(bytes.len() as u64, &mut field);
    [&field, bytes].concat()
}

#[test]
fn only_framed_bytes_have_an_id() {
    assert_eq!(schema_id(b"\0\0\0\x01\x02rest"), Some(258));
    for plain in [&b"text!"[..], b"\0\0\0\x01", &7_u64.to_be_bytes(), b"\0\xFF\0\0\0"] {
        assert_eq!(schema_id(plain), None);
    }
}

#[test]
fn avro_reads_what_apaches_library_writes() {
    let text = r#"{"type":"record","name":"Order","fields":[
        {"name":"id","type":"long"}, {"name":"note","type":["null","string"]},
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":30,"scale":9}},
        {"name":"tags","type":{"type":"map","values":{"type":"array","items":"float"}}},
        {"name":"raw","type":{"type":"fixed","name":"Two","size":2}}, {"name":"more","type":"Two"},
        {"name":"paid","type":"boolean"}, {"name":"ratio","type":"double"}]}"#;
    let fields = [
        ("id", Value::Long(i64::MIN)),
        ("note", Value::Union(1, Box::new("a\"\n".into()))),
        (
            "price",
            Value::Decimal(
                apache_avro::Decimal::new(&123_456_789_012_123_456_789_i128.to_be_bytes()[3..]).unwrap(),
            ),
        ),
        ("tags", Value::Map([("k".to_owned(), Value::Array(vec![0.1_f32.into(), 2_f32.into()]))].into())),
        ("raw", Value::Fixed(2, vec![0, 255])),
        ("more", Value::Fixed(2, vec![1, 2])),
        ("paid", true.into()),
        ("ratio", f64::NAN.into()),
    ];
    let record = Value::Record(fields.map(|(name, value)| (name.to_owned(), value)).into());
    let schema = apache_avro::Schema::parse_str(text).unwrap();
    let payload = GenericDatumWriter::builder(&schema).build().unwrap().write_value_to_vec(record).unwrap();
    let expected = concat!(
        r#"{"id":-9223372036854775808,"note":"a\"\n","price":123456789012.123456789,"tags":{"k":[0.1,2.0]},"#,
        r#""raw":"AP8=","more":"AQI=","paid":true,"ratio":"NaN"}"#
    );
    assert_eq!(avro(text, &payload).unwrap(), expected);
    for end in 0..payload.len() {
        assert!(avro(text, &payload[..end]).unwrap_err().contains("don't match"));
    }
}

#[test]
fn avro_knows_errors_and_types_without_a_namespace() {
    let text = r#"{"type":"error","name":"shop.Failure","fields":[
        {"name":"a","type":{"type":"enum","name":"E","namespace":"","symbols":["BARE"]}},
        {"name":"b","type":"E"},
        {"name":"c","type":{"type":"enum","name":"E","symbols":["OWN"]}},
        {"name":"d","type":"E"}]}"#;
    assert_eq!(avro(text, &[0; 4]).unwrap(), r#"{"a":"BARE","b":"BARE","c":"OWN","d":"OWN"}"#);
}

#[test]
fn avro_has_its_corners() {
    let price = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
    assert_eq!(avro(price, &[4, 0x04, 0x1A]).unwrap(), "10.50");
    assert_eq!(avro(price, &[2, 0xFB]).unwrap(), "-0.05");
    assert_eq!(avro(r#""bytes""#, b"abc").unwrap(), r#""YWJj""#);
    assert_eq!(avro(r#"{"type":"array","items":"int"}"#, &[1, 2, 2, 2, 4, 0]).unwrap(), "[1,2]");
    let wrong_default = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":null}]}"#;
    assert_eq!(avro(wrong_default, &[2]).unwrap(), r#"{"a":1}"#);
    assert!(avro(wrong_default, &[2, 2]).unwrap_err().contains("follow"));
    assert!(apache_avro::Schema::parse_str(wrong_default).is_err(), "correct the reason in avro/mod.rs");
}

#[test]
fn hostile_avro_is_refused() {
    let billions = [0xFE, 0xFF, 0xFF, 0xFF, 0xFF, 0x7F];
    assert!(avro(r#"{"type":"array","items":"null"}"#, &billions).unwrap_err().contains("too large"));
    assert!(avro(r#""string""#, &billions).unwrap_err().contains("too early"));
    let endless = r#"{"type":"record","name":"R","fields":[{"name":"next","type":"R"}]}"#;
    assert!(avro(endless, &[]).unwrap_err().contains("deep"));
    // Each is as deep as JSON may be, and ends in the one before.
    let link = |number: usize| {
        let last = if number == 0 { "int".to_owned() } else { format!("R{}", number - 1) };
        let deep = format!(r#"{}"{last}"{}"#, r#"{"type":"array","items":"#.repeat(120), "}".repeat(120));
        let text =
            format!(r#"{{"type":"record","name":"R{number}","fields":[{{"name":"a","type":{deep}}}]}}"#);
        Source { name: format!("R{number}"), text }
    };
    let chain = Schema::parse("AVRO", r#"["null","R63"]"#, &(0..64).map(link).collect::<Vec<_>>()).unwrap();
    assert_eq!(decode(&chain, &[2, 0]).unwrap(), r#"{"a":[]}"#);
}

#[test]
fn protobuf_has_imports_nested_messages_and_unknown_options() {
    let text = r#"syntax = "proto3"; package shop;
        import "confluent/meta.proto"; import "item.proto"; import "google/type/date.proto";
        import "google/protobuf/timestamp.proto";
        message Order { uint64 order_id = 1 [(confluent.field_meta) = { tags: "PII" }]; Item item = 2; bool paid = 3; }
        message Outer {
            map<string, int32> counts = 1;
            message Inner { google.protobuf.Timestamp at = 1; google.type.Date day = 2; }
            message Other { bool flag = 9; }
        }"#;
    let item = "syntax = 'proto3'; package shop; enum Size { S = 0; L = 1; } message Item { Size size = 1; }";
    let item = Source { name: "item.proto".to_owned(), text: item.to_owned() };
    let schema = Schema::parse("PROTOBUF", text, &[item]).unwrap();
    let order = [&[0, 8][..], &[0xFF; 9], &[1], &field(2, &[8, 1])].concat();
    let expected = r#"{"order_id":18446744073709551615,"item":{"size":"L"},"paid":false}"#;
    assert_eq!(decode(&schema, &order).unwrap(), expected);
    // Without and with the map, which Confluent's Python serializer counts.
    for path in [[4, 2, 0], [4, 2, 2]] {
        let inner = [&path[..], &field(1, &[8, 60])].concat();
        assert_eq!(decode(&schema, &inner).unwrap(), r#"{"at":"1970-01-01T00:01:00Z"}"#);
    }
    assert!(decode(&schema, &[2, 18]).unwrap_err().contains("no such message"));
    assert!(Schema::parse("PROTOBUF", text, &[]).unwrap_err().to_string().contains("Item"));
}

#[test]
fn hostile_protobuf_is_refused() {
    let text = "syntax = 'proto3'; import 'google/protobuf/any.proto';
        message M { M next = 1; google.protobuf.Any any = 2; }";
    let schema = Schema::parse("PROTOBUF", text, &[]).unwrap();
    let nested = (0..2000).fold(Vec::new(), |inner, _| field(1, &inner));
    assert!(decode(&schema, &[&[0], &nested[..]].concat()).unwrap_err().contains("deep"));
    let any = |inner: Vec<u8>, _| field(2, &[field(1, b"type.googleapis.com/M"), field(2, &inner)].concat());
    let nested = (0..2000).fold(Vec::new(), any);
    assert!(decode(&schema, &[&[0], &nested[..]].concat()).unwrap_err().contains("deep"));
    let deep = "message M { /* } */ ".repeat(50_000);
    assert!(Schema::parse("PROTOBUF", &deep, &[]).unwrap_err().to_string().contains("deep"));
    let circle = Source { name: "a".to_owned(), text: "import public 'a';".to_owned() };
    assert!(Schema::parse("PROTOBUF", "import 'a';", &[circle]).unwrap_err().to_string().contains("circle"));
}

#[test]
fn json_keeps_its_digits() {
    let schema = Schema::parse("JSON", "{}", &[]).unwrap();
    let json = decode(&schema, b"{ \"a \\\" [\": [10.50,\n 123456789012.123456789] }").unwrap();
    assert_eq!(json, r#"{"a \" [":[10.50,123456789012.123456789]}"#);
    assert!(decode(&schema, b"{").unwrap_err().contains("don't match"));
    assert!(decode(&schema, ("[".repeat(9999) + &"]".repeat(9999)).as_bytes()).unwrap_err().contains("deep"));
}

/// A text so many times, with `$` as its number from 1.
fn numbered(text: &str, count: usize) -> String {
    (1..=count).map(|number| text.replace('$', &number.to_string())).collect()
}

fn protobuf(text: &str, references: &[Source]) -> Result<Schema, String> {
    Schema::parse("PROTOBUF", &format!("syntax = 'proto3'; {text}"), references).map_err(|it| it.to_string())
}

#[test]
fn avro_names_have_namespaces() {
    let text = r#"{"type":"record","name":"R","namespace":"a","fields":[
        {"name":"a","type":{"type":"enum","name":"E","symbols":["A"]}},
        {"name":"b","type":{"type":"record","name":"b.R","namespace":"ignored","fields":[
            {"name":"c","type":{"type":"enum","name":"E","symbols":["B"]}}, {"name":"d","type":"a.E"}]}},
        {"name":"e","type":{"type":"E"}}, {"name":"f","type":"b.E"},
        {"name":"g","type":{"type":"enum","name":"E","namespace":"","symbols":["C"]}},
        {"name":"h","type":".E"}]}"#;
    let expected = r#"{"a":"A","b":{"c":"B","d":"A"},"e":"A","f":"B","g":"C","h":"C"}"#;
    assert_eq!(avro(text, &[0; 7]).unwrap(), expected);
    for invalid in
        [r#""R""#, r#"[["int"]]"#, "{}", "7", r#"{"type":"array"}"#, r#"{"type":"enum","name":"E"}"#]
    {
        assert!(Schema::parse("AVRO", invalid, &[]).is_err(), "{invalid}");
    }
}

#[test]
fn avro_ignores_invalid_logical_types() {
    let fixed = |size, more| {
        avro(&format!(r#"{{"type":"fixed","name":"F","size":{size},"logicalType":{more}}}"#), &vec![0; size])
    };
    assert_eq!(fixed(16, r#""uuid""#).unwrap(), r#""00000000-0000-0000-0000-000000000000""#);
    assert_eq!(fixed(1, r#""decimal","precision":1"#).unwrap(), "0");
    for invalid in [r#""uuid""#, r#""decimal""#, r#""decimal","precision":1,"scale":2"#] {
        assert_eq!(fixed(1, invalid).unwrap(), r#""AA==""#);
    }
}

#[test]
fn avro_aliases_cost_no_memory() {
    let fields = numbered(r#",{"name":"f$","type":"int"}"#, 300);
    let memory_bytes = |alias_count| {
        let aliases = numbered(r#","A$""#, alias_count);
        let fields = &fields[1..];
        let text = format!(r#"{{"type":"record","name":"R","aliases":["A"{aliases}],"fields":[{fields}]}}"#);
        avro::Avro::parse(&text, &[]).unwrap().memory_bytes
    };
    assert_eq!(memory_bytes(300), memory_bytes(0));
}

#[test]
fn large_schemas_work() {
    let fields = numbered(r#"{"name":"column_$","type":["null","string"],"default":null},"#, 15_000);
    let text = format!(r#"{{"type":"record","name":"R","fields":[{}]}}"#, fields.trim_end_matches(','));
    assert!(avro(&text, &[0; 15_000]).unwrap().ends_with(r#""column_15000":null}"#));
    let fields = numbered("string some_column_$ = $ [deprecated = true]; // A comment.\n", 20);
    let messages =
        numbered(&format!("message OrderEvent$ {{ repeated OrderEvent1 all = 21; {fields} }}"), 500);
    let schema = protobuf(&format!("package com.example.shop.orders.v1; {messages}"), &[]).unwrap();
    let item =
        [&[0xAA, 1, 60][..], &[1, 2, 3, 4].map(|number| field(number, b"some more tea")).concat()].concat();
    decode(&schema, &[vec![0], item.repeat(8000)].concat()).unwrap();
}

#[test]
fn large_protobuf_records_of_small_messages_work() {
    let text = "message Track { repeated Point all = 1; } message Point { int32 x = 1; int32 y = 2; }";
    let track = [vec![0], field(1, &[8, 1, 16, 2]).repeat(40_000)].concat();
    let json = decode(&protobuf(text, &[]).unwrap(), &track).unwrap();
    assert_eq!(json.matches(r#"{"x":1,"y":2}"#).count(), 40_000);
}

#[test]
fn schemas_that_expand_are_refused() {
    let (name, uses) = ("n".repeat(100_000), r#""R","#.repeat(1000));
    let text =
        format!(r#"{{"type":"record","name":"{name}.R","fields":[{{"name":"a","type":[{uses}"int"]}}]}}"#);
    assert!(Schema::parse("AVRO", &text, &[]).unwrap_err().to_string().contains("too large"));
    assert!(protobuf(&format!("package {name};"), &[]).unwrap_err().contains("1024 bytes"));
    let extended = format!("extend {}M {{ optional bool f = 1; }}", "part.".repeat(300));
    assert!(protobuf(&extended, &[]).unwrap_err().contains("1024 bytes"));
    let text = format!("package {name:.500}; message {name:.500} {{ {} }}", numbered("bool f$ = $;", 5000));
    assert!(protobuf(&text, &[]).unwrap_err().contains("too large"));
    assert!(protobuf(&" ".repeat(1 << 20), &[]).unwrap_err().contains("1 MiB"));
}

#[test]
fn long_texts_do_not_exhaust_the_stack() {
    let reserving = |count| protobuf(&format!("message M {{ reserved '{}'; }}", "€".repeat(count)), &[]);
    assert!(!reserving(340).unwrap_err().contains("1024 bytes"));
    assert!(reserving(300_000).unwrap_err().contains("1024 bytes"));
}

#[test]
fn a_proto_file_may_begin_with_a_byte_order_mark() {
    Schema::parse("PROTOBUF", "\u{FEFF}message M {}", &[]).unwrap();
}

#[test]
fn public_imports_are_followed_once() {
    let file = |number: usize| {
        let imports = numbered("import public '$';", number - 1);
        Source { name: number.to_string(), text: format!("{imports} message M{number} {{}}") }
    };
    let files: Vec<_> = (1..=64).map(file).collect();
    protobuf("import '64'; message M { M1 first = 1; }", &files).unwrap();
}

#[test]
fn options_and_comments_are_skipped() {
    let text = r#"option (a) = { b: [1.5, -2]; c { d: "\";}" } }; /* option [ */
        message M { option deprecated = true; string option = 0x1 [(e) = { f: ["]"] }, json_name = "//"]; }
        service S { rpc Get(M) returns (M) { option (http) = { get: "/*" }; } }"#;
    assert_eq!(decode(&protobuf(text, &[]).unwrap(), &[0]).unwrap(), r#"{"option":""}"#);
}

#[test]
fn all_of_google_type_is_known() {
    let types =
        "Calendar_Period Color Date DateTime DayOfWeek Decimal Expr Fraction Interval LatLng Money Month
        Localized_Text Phone_Number Postal_Address Quaternion TimeOfDay";
    for name in types.split_whitespace() {
        let (file, name) = (name.to_lowercase(), name.replace('_', ""));
        let text = format!("import 'google/type/{file}.proto'; message M {{ google.type.{name} it = 1; }}");
        protobuf(&text, &[]).unwrap();
    }
}

#[test]
fn protobuf_records_that_are_slow_to_decode_are_refused() {
    let text = format!(
        "import 'google/protobuf/any.proto';
         message M {{ repeated Wide list = 1; map<int32, Wide> by = 2; Wide one = 3; google.protobuf.Any any = 4; }}
         message Wide {{ oneof choice {{ {} }} }}",
        numbered("bool f$ = $;", 2000)
    );
    let schema = protobuf(&text, &[]).unwrap();
    let records = |count| {
        let list = field(1, &[]).repeat(count);
        // The type comes after the content, in a second part of the same field.
        let any = [field(4, &field(2, &list)), field(4, &field(1, b"/M"))].concat();
        [list, field(2, &[]).repeat(count), field(3, &[8, 1].repeat(count)), any]
            .map(|it| [vec![0], it].concat())
    };
    for (short, long) in records(2).iter().zip(records(2000)) {
        decode(&schema, short).unwrap();
        assert!(decode(&schema, &long).unwrap_err().contains("too large"));
    }
}

#[test]
fn protobuf_has_groups() {
    let schema =
        Schema::parse("PROTOBUF", "message M { optional group G = 1 { optional int32 a = 1; } }", &[]);
    // The second group is unknown.
    assert_eq!(decode(&schema.unwrap(), &[0, 11, 8, 5, 12, 19, 8, 1, 20]).unwrap(), r#"{"g":{"a":5}}"#);
}
