//! Searches of the console. The first line is the search, and the rest is the value of a record.

use crate::support::allocations::within;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "searches", run, seeds };

fn run(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let search = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let value = parts.next().unwrap_or_default();
    within(512 * input.len() + (1 << 20), || helix_server::search_record(&search, value));
}

fn seeds() -> Vec<Vec<u8>> {
    let field = "$.items.0.price=10.5\n{\"items\": [{\"price\": 10.50, \"for\": \"M\\u00fcller\"}]}";
    [field, "h=A-17\nA-17", "KÖLN\n\0\0\0\0\x07T", "256\n\0\0\x01\0"].map(Vec::from).into()
}
