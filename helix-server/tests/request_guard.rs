//! Tests that the decoder handles every request that the guard accepts without a panic, and without
//! allocating more than the guard has announced.
//!
//! `tests/fuzz` looks for cases that are missing here.

#[macro_use]
mod support;

use bytes::Bytes;
use helix_api::handlers::table::{check, with_valid_texts};
use helix_kafka::wire::frame::head_version;
use helix_kafka::wire::guard::{GuardLimits, check_header};
use kafka_protocol::messages::{ApiKey, RequestHeader};
use kafka_protocol::protocol::StrBytes;
use proptest::prelude::*;
use support::requests::{api_versions, decode, encoded, every_version, guard_holds, sample};

const LIMITS: GuardLimits = GuardLimits { max_decoded_bytes: 1 << 20 };

#[test]
fn complete_requests_are_accepted_and_consumed() {
    for (key, version) in every_version() {
        let body = sample(key, version);
        let report = check(key as i16, version, &body, &LIMITS)
            .unwrap_or_else(|error| panic!("{key:?} {version} is refused: {error}"));
        assert_eq!(report.trailing_bytes, 0, "{key:?} {version}");
        assert_eq!(decode(key, version, body.clone()), Some(0), "{key:?} {version} is not decoded");
        assert!(guard_holds(key, version, &body, &LIMITS));
    }
}

#[test]
fn every_truncation_is_refused() {
    for (key, version) in every_version() {
        let body = sample(key, version);
        for end in 0..body.len() {
            check(key as i16, version, &body[..end], &LIMITS).expect_err("a truncated request");
        }
    }
}

#[test]
fn a_text_that_is_not_utf8_gets_replacement_characters() {
    let body = Bytes::from_static(&[0, 0, 0, 1, 0, 3, b'a', 0xff, 0xfe]); // Metadata 0: one topic
    check(ApiKey::Metadata as i16, 0, &body, &LIMITS).expect("the guard does not check strings");
    assert_eq!(decode(ApiKey::Metadata, 0, body.clone()), None);
    let valid =
        with_valid_texts(ApiKey::Metadata as i16, 0, &body, &LIMITS).unwrap().expect("a corrected text");
    assert_eq!(valid[..], [&[0, 0, 0, 1, 0, 7, b'a'][..], "\u{fffd}\u{fffd}".as_bytes()].concat());
}

#[test]
fn texts_are_made_valid_in_every_request() {
    for (key, version) in every_version() {
        let body = sample(key, version);
        assert_eq!(with_valid_texts(key as i16, version, &body, &LIMITS), Ok(None), "{key:?} {version}");
        // Letters occur only in texts, and in bytes with irrelevant content.
        let damage = |byte: &u8| if byte.is_ascii_lowercase() { 0xff } else { *byte };
        let damaged: Vec<u8> = body.iter().map(damage).collect();
        let made_valid = with_valid_texts(key as i16, version, &damaged, &LIMITS);
        let valid = made_valid.unwrap_or_else(|error| panic!("{key:?} {version}: {error}"));
        let decoded = decode(key, version, valid.unwrap_or_else(|| damaged.into()));
        assert_eq!(decoded, Some(0), "{key:?} {version} is not decoded");
    }
}

#[test]
fn a_text_that_becomes_too_long_is_cut_between_characters() {
    let text = [&[0, 0, 0, 1][..], &i16::MAX.to_be_bytes(), &[0xff; i16::MAX as usize]].concat();
    let valid =
        with_valid_texts(ApiKey::Metadata as i16, 0, &text, &LIMITS).unwrap().expect("a corrected text");
    assert_eq!(valid.len(), 6 + i16::MAX as usize / 3 * 3);
    assert_eq!(decode(ApiKey::Metadata, 0, valid), Some(0));
}

#[test]
fn many_tagged_fields_take_no_more_than_announced() {
    for tags in [1, 2, 11, 12, 13, 66, 67, 1000] {
        let mut request = api_versions(3);
        for tag in 0..tags {
            request.unknown_tagged_fields.insert(tag, Bytes::new());
        }
        assert!(guard_holds(ApiKey::ApiVersions, 3, &encoded(&request, 3), &LIMITS), "accepted");
    }
}

#[test]
fn headers_have_the_length_that_the_decoder_reads() {
    for (key, version) in every_version() {
        let header_version = head_version(key as i16, version);
        let header = RequestHeader::default()
            .with_request_api_key(key as i16)
            .with_request_api_version(version)
            .with_correlation_id(7)
            .with_client_id(Some(StrBytes::from_static_str("client")));
        let mut bytes = encoded(&tags!(header, header_version == 2), header_version).to_vec();
        let length = bytes.len();
        bytes.extend_from_slice(b"body");
        assert_eq!(check_header(header_version, &bytes), Ok(length));
        for end in 0..length {
            check_header(header_version, &bytes[..end]).expect_err("a truncated header");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn damaged_requests_do_no_harm(
        which in any::<prop::sample::Index>(),
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
        end in prop::option::of(any::<prop::sample::Index>()),
    ) {
        let all: Vec<_> = every_version().collect();
        let (key, version) = all[which.index(all.len())];
        let mut body = sample(key, version).to_vec();
        for (at, byte) in damage {
            let at = at.index(body.len().max(1));
            if let Some(place) = body.get_mut(at) {
                *place = byte;
            }
        }
        if let Some(end) = end {
            body.truncate(end.index(body.len() + 1));
        }
        guard_holds(key, version, &body.into(), &LIMITS);
    }

    #[test]
    fn random_requests_do_no_harm(
        which in any::<prop::sample::Index>(),
        // Small numbers make plausible lengths.
        body in prop::collection::vec(prop_oneof![3 => 0_u8..4, 1 => any::<u8>()], 0..120),
    ) {
        let all: Vec<_> = every_version().collect();
        let (key, version) = all[which.index(all.len())];
        guard_holds(key, version, &body.into(), &LIMITS);
    }
}
