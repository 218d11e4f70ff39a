//! Searches of the console. The first line is the search, and the rest is the value of a record.
//!
//! A value `TIMES|HEADERS|START|MIDDLE|END` expands: its middle is repeated, and the record gets empty headers.

use helix_console::prepare_search;

use super::cost::at_most;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "searches", run, seeds };

/// Both are beyond what the console shows.
const MAX_VALUE_BYTES: usize = 16 << 20;
const MAX_HEADERS: usize = 300_000;
/// For the largest record, with its text and its answer.
const MAX_MEMORY_BYTES: usize = 48 << 20;

fn run(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let search = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let value = parts.next().unwrap_or_default();
    let (value, headers) = expanded(value).unwrap_or_else(|| (value.to_vec(), 0));
    let bytes = (2 << 20) + 512 * input.len() + 32 * value.len() + 2048 * headers;
    let cpu_ms = 200 + 2 * ((value.len() + 32 * headers).min(4 << 20) >> 10);
    let work = prepare_search(&search, &value, headers);
    at_most(bytes.min(MAX_MEMORY_BYTES), cpu_ms as u64, work);
}

fn expanded(value: &[u8]) -> Option<(Vec<u8>, usize)> {
    let parts: Vec<&[u8]> = value.splitn(5, |byte| *byte == b'|').collect();
    let [times, headers, start, middle, end] = parts[..] else { return None };
    let number = |digits| str::from_utf8(digits).ok()?.parse::<usize>().ok();
    let middle = middle.repeat(number(times)?.min(MAX_VALUE_BYTES / middle.len().max(1)));
    Some(([start, &middle, end].concat(), number(headers)?.min(MAX_HEADERS)))
}

fn seeds() -> Vec<Vec<u8>> {
    let field = "$.items.0.price=10.5\n{\"items\": [{\"price\": 10.50, \"for\": \"M\\u00fcller\"}]}";
    let small = [field, "h=A-17\nA-17", "KÖLN\n\0\0\0\0\x07T", "256\n\0\0\x01\0"];
    let expanding =
        ["a=1\n20000|0|[|{\"a\":0},|1]", "h\n0|200000|||", "ö\n9000000|0||\0|", "h\n9000|900||\0|"];
    small.into_iter().chain(expanding).map(Vec::from).collect()
}
