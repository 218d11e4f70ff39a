//! Responses that the commands and the console read.

use bytes::Bytes;
use helix_kafka::wire::guard::responses::RESPONSE_CHECKS;

use super::cost::at_most;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "responses", run, seeds };

/// So low that inputs reach it.
const MAX_DECODED_BYTES: usize = 64 << 10;

/// The input is the row of the API, the version, and the body.
fn run(input: &[u8]) {
    let [row, version, body @ ..] = input else { return };
    let check = &RESPONSE_CHECKS[usize::from(*row) % RESPONSE_CHECKS.len()];
    let (version, body) = (i16::from(*version), Bytes::copy_from_slice(body));
    // The rest is for the encoded copy, and for the backtrace of an error.
    at_most(MAX_DECODED_BYTES + 3 * input.len() + (16 << 10), 100, || {
        (check.take_header)(version, &mut body.clone());
        drop((check.reencode)(version, body, MAX_DECODED_BYTES));
    });
}

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (row, check) in (0..).zip(RESPONSE_CHECKS) {
        let seed = |version| [vec![row, version as u8], (check.sample)(version)].concat();
        seeds.extend(check.versions.clone().map(seed));
    }
    seeds
}
