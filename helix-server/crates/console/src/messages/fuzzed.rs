//! The entries of the fuzz target for searches.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::codec::{Record, Sequence, encode};
use helix_kafka::batch::{StoredCompression, export};

use super::filter::{Filter, Scope, Workspace};
use super::found::{Form, Limits};
use super::scan::{Fetched, Window};
use super::selection::Direction;
use super::shown::{Cut, Message};
use crate::http::answer::Answer;
use crate::login::viewer::Awaited;

/// Stores a record with `search` as its key. Returns what the console does with it, so that its cost can be
/// measured alone: it searches in each scope, and shows the record. That panics if a search misses it.
#[doc(hidden)]
pub fn prepare_search<'a>(search: &'a str, value: &[u8], empty_headers: usize) -> impl FnOnce() + use<'a> {
    const HEADER_BYTES: usize = 16 << 10;
    let fields = [search.as_bytes(), value, &value[..value.len().min(HEADER_BYTES)]];
    let [key, value, header] = fields.map(|bytes| Some(Bytes::copy_from_slice(bytes)));
    let mut headers = vec![("h".to_owned(), header)];
    headers.resize(1 + empty_headers, Default::default());
    let batch = encode(
        &[Record { key, value, headers, ..Record::default() }],
        Sequence::NONE,
        StoredCompression::Zstd(1),
    );
    move || {
        for scope in [Scope::Text, Scope::Key, Scope::Header, Scope::Field] {
            let Ok(filter) = Filter::new([(scope, search)], None, None) else { continue };
            let form = match scope {
                Scope::Text => Form::Shown,
                Scope::Key => Form::Exported,
                Scope::Header | Scope::Field => Form::Copied,
            };
            assert!(answer(&batch, &filter, form) || form == Form::Copied, "{scope:?}");
        }
    }
}

/// Returns whether the answer has the record, or names it as too large.
fn answer(batch: &Bytes, filter: &Filter, form: Form) -> bool {
    let (parts, limits) =
        (vec![Fetched { batches: batch.clone(), aborted: Vec::new() }], Limits::new(0, form));
    let window = Window {
        parts,
        offsets: 0..1,
        direction: Direction::Forwards,
        limit: 1,
        limits,
        time: Duration::MAX,
    };
    let caller = Arc::new(());
    let mut scanned = window.scan(filter, &mut Workspace::default(), &Awaited(Arc::downgrade(&caller)));
    let Some(found) = scanned.found.pop_front() else { return false };
    match (found.record, form) {
        (Some(record), Form::Shown) => {
            for is_whole in [false, true] {
                drop(Answer::of(&Message::of(0, &record, Cut::new(is_whole, 1), &mut Default::default())));
            }
        }
        (Some(record), Form::Exported) => {
            let line = export::to_json("t", 0, &record).to_string();
            drop(Answer::of(&line));
        }
        _ => {}
    }
    true
}
