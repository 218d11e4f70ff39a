//! Records of each format, among them hostile ones.

use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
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
        ("price", Value::Decimal((&123_456_789_012_123_456_789_i128.to_be_bytes()[3..]).into())),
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
fn avro_has_its_corners() {
    let price = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
    assert_eq!(avro(price, &[4, 0x04, 0x1A]).unwrap(), "10.50");
    assert_eq!(avro(price, &[2, 0xFB]).unwrap(), "-0.05");
    assert_eq!(avro(r#""bytes""#, b"abc").unwrap(), r#""YWJj""#);
    assert_eq!(avro(r#"{"type":"array","items":"int"}"#, &[1, 2, 2, 2, 4, 0]).unwrap(), "[1,2]");
    let wrong_default = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":null}]}"#;
    assert_eq!(avro(wrong_default, &[2]).unwrap(), r#"{"a":1}"#);
    assert!(avro(wrong_default, &[2, 2]).unwrap_err().contains("follow"));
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
    assert!(decode(&schema, &[&[0], &nested[..]].concat()).unwrap_err().contains("recursion"));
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
