use bytes::Bytes;
use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::Encodable;

use super::*;

const LIMIT: usize = 1 << 20;

#[test]
fn every_schema_agrees_with_the_decoder_in_every_version() {
    for (row, check) in RESPONSE_CHECKS.iter().enumerate() {
        for version in check.versions.clone() {
            let sample = (check.sample)(version);
            let again = (check.reencode)(version, sample.clone().into(), LIMIT);
            assert_eq!(again, Ok(sample), "row {row}, version {version}");
        }
    }
}

#[test]
fn an_array_in_a_tagged_field_is_checked() {
    let body = Bytes::from_static(&[0, 0, 1, 0, 0, 0, 0, 1, 0, 5, 0xFF, 0xFF, 0xFF, 0xFF, 0x0F]);
    assert!(decode_body::<ApiVersionsRequest>(3, body, LIMIT).unwrap_err().contains("supported_features"));
}

#[test]
fn unknown_tags_and_copies_of_names_are_charged() {
    let decode = |name_bytes, partition| {
        let topic = MetadataResponseTopic::default()
            .with_name(Some(TopicName("t".repeat(name_bytes).into())))
            .with_partitions(vec![partition; 2000]);
        let mut body = Vec::new();
        MetadataResponse::default().with_topics(vec![topic]).encode(&mut body, 12).unwrap();
        decode_body::<MetadataRequest>(12, body.into(), LIMIT)
    };
    let plain = MetadataResponsePartition::default;
    decode(249, plain()).unwrap();
    assert!(decode(1000, plain()).unwrap_err().contains("1 MiB"));
    assert!(decode(1, plain().with_unknown_tagged_field(9, Bytes::new())).unwrap_err().contains("1 MiB"));
}

#[test]
fn a_header_ends_after_its_tags() {
    let mut response = Bytes::from_static(&[0, 0, 0, 7, 1, 9, 1, 0, 42]);
    assert_eq!(take_header::<MetadataRequest>(12, &mut response.slice(..7)), None);
    assert_eq!(take_header::<MetadataRequest>(12, &mut response), Some(7));
    assert_eq!(response, [42][..]);
}
