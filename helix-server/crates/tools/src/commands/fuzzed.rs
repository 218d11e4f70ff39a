//! The entry of the fuzz target for what commands read.

use helix_broker::decoding::{Decodings, Part, Side};
use helix_kafka::batch::export;
use helix_platform::config::access::connection_limits;
use helix_platform::config::sources::kafka_variables;
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, TRANSACTIONS_TOPIC};

use crate::client::groups::assignment::MemberReader;

/// Reads the bytes as each kind of input.
///
/// # Panics
/// If a record changes when it is exported and read again.
pub fn read_input(bytes: &[u8]) {
    super::produce::read_import(bytes);
    if let Some((name, value)) = str::from_utf8(bytes).ok().and_then(|it| it.split_once('=')) {
        drop((
            kafka_variables::read(&[(name.to_owned(), value.to_owned())], "host"),
            connection_limits::read_overrides(value),
        ));
    }
    if let Some((key, value)) = bytes.split_first().and_then(|(at, rest)| rest.split_at_checked((*at).into()))
    {
        let header = [(Side::Value.schema_header().as_bytes(), Some(key))];
        for part in Side::BOTH
            .into_iter()
            .filter_map(|side| Part::of(side, [Some(key), Some(value)], header.into_iter()))
        {
            drop(
                ["topic", GROUPS_TOPIC, TRANSACTIONS_TOPIC]
                    .map(|topic| Decodings::default().read(topic, part)),
            );
        }
    }
    let mut reader = MemberReader::default();
    drop((reader.assignment(bytes), reader.subscription(bytes)));
    if let Ok((record, _)) = export::from_json(bytes, 0) {
        let line = export::to_json("topic", 0, &record).to_string();
        assert_eq!(export::from_json(line.as_bytes(), 1), Ok((record, Some(0))));
    }
}
