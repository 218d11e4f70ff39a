//! Each client's indexes must name its message in every form that the registry serves.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use rand::prelude::*;
use serde_json::{Value, json};

use super::fuzzed::LocalRegistry;
use super::tests::with;

/// A message as a person writes it, and as Java prints its generated class.
fn message(random: &mut SmallRng, name: &str) -> [String; 2] {
    let [mut source, mut fields, mut types] = [const { String::new() }; 3];
    for n in 1..random.random_range(1..7) {
        let [written, field, nested] = match random.random_range(0..if name.len() < 3 { 7 } else { 4 }) {
            0 => [0, 1, 2].map(|it| format!("enum E{n} {{ V{n} = 0; }}").repeat(usize::from(it != 1))),
            1 => [0, 1, 2]
                .map(|it| format!("bool f{n} = {n} [json_name = 'j{n};}}'];").repeat(usize::from(it != 2))),
            2 | 3 => [
                format!("map<string, bool> m{n} = {n};"),
                format!("repeated M{n}Entry m{n} = {n};"),
                format!("message M{n}Entry {{ option map_entry = true; string key = 1; bool value = 2; }}"),
            ],
            _ => {
                let [written, printed] = message(random, &format!("{name}{n}"));
                [written, String::new(), printed]
            }
        };
        source.extend([&written, *["", "\r\n", " // note {\n", "/* note */"].choose(random).unwrap()]);
        (fields, types) = (fields + &field, types + &nested);
    }
    [source, fields + &types].map(|body| format!("message {name} {{ {body} }}"))
}

type Paths = BTreeMap<String, Vec<usize>>;

fn paths(messages: &[DescriptorProto], counts_entries: bool) -> Paths {
    let mut all = Paths::new();
    for (index, one) in
        messages.iter().filter(|it| counts_entries || !it.name().ends_with("Entry")).enumerate()
    {
        let inner =
            paths(&one.nested_type, counts_entries).into_iter().chain([(one.name().to_owned(), Vec::new())]);
        all.extend(inner.map(|(name, path)| (name, [vec![index], path].concat())));
    }
    all.retain(|name, _| name.starts_with(['A', 'B']));
    all
}

fn parsed(text: &str) -> FileDescriptorProto {
    protox_parse::parse("file", text).unwrap()
}

fn body(schema: &str) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": schema })
}

/// The text and the descriptor.
fn served(it: &mut LocalRegistry, id: &Value) -> [String; 2] {
    ["", "serialized"].map(|format| {
        it.run(&format!("GET /schemas/ids/{id}?format={format}"))["schema"].as_str().unwrap().to_owned()
    })
}

/// As Java, Go, JavaScript and Python find the messages.
fn read([text, descriptor]: &[String; 2]) -> Vec<Paths> {
    assert!(!text.contains("map_entry"), "Go can't parse {text}");
    let files =
        [parsed(text), FileDescriptorProto::decode(&STANDARD.decode(descriptor).unwrap()[..]).unwrap()];
    files.iter().flat_map(|it| [false, true].map(|counts| paths(&it.message_type, counts))).collect()
}

#[test]
fn all_clients_read_the_message_that_any_client_has_written() {
    let mut shifted = 0;
    for seed in 0..40 {
        let (random, mut it) = (&mut SmallRng::seed_from_u64(seed), LocalRegistry::default());
        let [first, second] = ["A", "B"].map(|name| message(random, name));
        let [source, printed] = [0, 1].map(|at| format!("syntax = 'proto3'; {} {}", first[at], second[at]));
        let descriptor = helix_schemas::Definition::parse(helix_schemas::Kind::Protobuf, &source, &[])
            .unwrap()
            .serialized();
        let written = [false, true].map(|counts| paths(&parsed(&source).message_type, counts));
        let mut producers = [
            ("java/8.3.1", &printed, true),
            ("java/8.3.1&normalize=true", &printed, false),
            ("Java/21", &source, false),
            ("python/2.16.1&normalize=True", &descriptor, true),
            ("javascript/1.10.1", &descriptor, false),
            ("curl/8", &source, true),
        ];
        producers.shuffle(random);
        it.call("PUT /config", &json!({ "compatibility": "FULL_TRANSITIVE" }));
        for (client, sent, counts_entries) in producers {
            let [found, id] = ["", "/versions"].map(|path| {
                it.call(&format!("POST /subjects/s{path}?helixClient={client}"), &body(sent))["id"].clone()
            });
            assert!(found.is_null() || found == id, "seed {seed}, {client}");
            let forms = served(&mut it, &id);
            assert_eq!(
                read(&forms),
                vec![written[usize::from(counts_entries)].clone(); 4],
                "seed {seed}, {client}: {}",
                forms[0]
            );
            assert!(found == id || sent.matches("note").count() == forms[0].matches("note").count());
            assert_eq!(forms.map(|form| it.register("s", &body(&form))), [id.clone(), id], "seed {seed}");
        }
        let is_shifted = usize::from(written[0] != written[1]);
        assert_eq!(
            (it.state.versions("s", true).count(), it.run("GET /helix/ambiguous")),
            (1 + is_shifted, json!([])),
            "seed {seed}"
        );
        shifted += is_shifted;
    }
    assert!(shifted > 10, "{shifted}");
}

const MAP_LAST: &str =
    "syntax = 'proto3'; message A { message A1 {} message A2 {} map<string, bool> m = 1; }";
const SOURCE: &str = "syntax = 'proto3'; message A { map<string, bool> m = 1; message A1 {} message A2 {} }";

#[test]
fn an_ambiguous_schema_keeps_its_id_and_is_named_until_its_producers_get_a_clear_one() {
    let descriptor = body(&STANDARD.encode(parsed(SOURCE).encode_to_vec()));
    for fingerprint in [Some(uuid::Uuid::max()), None] {
        let mut it = LocalRegistry::default();
        let stored = with(with(body(SOURCE), "id", 7), "helixFingerprint", json!(fingerprint));
        it.adopt(br#"{"keytype":"SCHEMA","subject":"s","version":1}"#, Some(stored.to_string().as_bytes()));
        let forms = served(&mut it, &json!(7));
        assert_eq!(forms[0], SOURCE);
        assert_eq!(read(&forms)[3]["A1"], [0, usize::from(fingerprint.is_some())], "as it has been served");
        assert_eq!(it.call("POST /subjects/s?normalize=true", &descriptor)["id"], 7);
        assert_eq!(it.call("POST /subjects/s", &descriptor) == 40403, fingerprint.is_none());
        assert_eq!([&body(SOURCE), &descriptor].map(|sent| it.register("s", sent)), [7, 8]);
        let problem = "clients disagree on the index of the nested message A1";
        assert_eq!(
            it.run("GET /helix/ambiguous"),
            json!([{ "subject": "s", "version": 1, "id": 7, "problem": problem }])
        );
    }
}

#[test]
fn an_import_keeps_the_indexes_of_its_records() {
    let mut it = LocalRegistry::default();
    it.call("PUT /mode", &json!({ "mode": "IMPORT" }));
    assert_eq!([(); 2].map(|()| it.register("s", &with(body(SOURCE), "id", 7))), [7, 7]);
    assert_eq!((served(&mut it, &json!(7))[0].as_str(), it.log.len()), (SOURCE, 2));
}

#[test]
fn go_gets_the_id_of_its_original_file_or_else_one_that_is_named() {
    for (original, index) in [(SOURCE, 1), (MAP_LAST, 0)] {
        let mut it = LocalRegistry::default();
        let mut send = |query: &str, text: &str| {
            it.call(&format!("POST /subjects/s/versions?{query}"), &body(text))["id"].take()
        };
        let go = "helixClient=Go-http-client/1.1";
        let [vague, other, file, clear] = [
            (go, SOURCE),
            ("normalize=true", &format!("{original} ")),
            ("", &format!("{original} ")),
            (go, SOURCE),
        ]
        .map(|(query, text)| send(query, text));
        assert_eq!((&clear, clear == other), (&file, index == 0));
        assert_eq!(read(&served(&mut it, &clear))[0]["A1"], [0, index]);
        assert_eq!(it.run("GET /helix/ambiguous")[0]["id"], vague);
        it.register("s", &body(&format!("{SOURCE} message B {{}}")));
        it.run(&format!("DELETE /subjects/s/versions/{file}"));
        assert_eq!(
            it.register("s", &body(&STANDARD.encode(parsed(original).encode_to_vec()))),
            vague,
            "an older producer goes on"
        );
    }
}

#[test]
fn neither_go_nor_a_reader_of_a_placeholder_gets_a_guess() {
    let mut it = LocalRegistry::default();
    assert_eq!([SOURCE, MAP_LAST].map(|text| it.register("s", &body(text))), [1, 2]);
    assert_eq!(it.call("POST /subjects/s?helixClient=go", &body(SOURCE)), 40403);
    assert_eq!(it.call("POST /subjects/s/versions?helixClient=go", &body(SOURCE))["id"], 3);
    let schema = helix_schemas::Schema::parse("PROTOBUF", &served(&mut it, &json!(1))[0], &[]).unwrap();
    assert_eq!(
        [0, 2].map(|index| schema.write_json(&[0, 0, 0, 0, 1, 4, 0, index], &mut Vec::new()).is_ok()),
        [false, true]
    );
}
