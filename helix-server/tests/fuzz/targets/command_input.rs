//! What commands read from other people: exported and internal records, and the subscriptions and assignments of
//! consumers.

use crate::support::allocations::within;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "command_input", run, seeds };

fn run(input: &[u8]) {
    // An import has two buffers of 1 MiB, and a third for UTF-16.
    within(512 * input.len() + (64 << 10) + (3 << 20), || helix_tools::commands::fuzzed::read_input(input));
}

fn seeds() -> Vec<Vec<u8>> {
    let export = br#"{"partition":1,"timestamp_ms":5,"key":"k","value_base64":"AP8=","headers":[{"name":"a","value":null}]}"#;
    let offset = [&b"\x0C\0\x01\0\x01g\0\x01t\0\0\0\0\0\x03"[..], &[0; 22]].concat();
    vec![
        export.to_vec(),
        b"KAFKA_ADVERTISED_LISTENERS=A://:1,B://b:2".to_vec(),
        b"KAFKA_INITIAL_CONTROLLERS=0@a:1:b,[::1]:5".to_vec(),
        offset,
        b"\xFF\xFE{\0}\0\r\0".to_vec(),
        b"\0\0\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x05\xFF\xFF\xFF\xFF".to_vec(),
    ]
}
