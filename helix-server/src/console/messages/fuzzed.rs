//! The entry of the fuzz target for searches.

use bytes::Bytes;

use super::filter::{Filter, Scope, Workspace};
use super::shown::Message;
use crate::config::StoredCompression;
use crate::partition::batch::codec::{Record, Sequence, encode};
use crate::partition::batch::{BatchError, BatchHeader, thin};

/// Searches in each scope for `search`, in a record that has it as its key, and shows the record.
///
/// # Panics
/// If a search for the key or for text misses the record.
pub fn search_record(search: &str, value: &[u8]) {
    let [key, value] = [search.as_bytes(), value].map(|bytes| Some(Bytes::copy_from_slice(bytes)));
    let headers = vec![("h".to_owned(), value.clone())];
    let record = Record { key, value, headers, ..Record::default() };
    let batch = encode(std::slice::from_ref(&record), Sequence::NONE, StoredCompression::Lz4);
    let (header, mut work) = (BatchHeader::parse(&batch).expect("a new batch"), Workspace::default());
    for scope in [Scope::Text, Scope::Key, Scope::Header, Scope::Field] {
        let Ok(filter) = Filter::new(scope, search) else { continue };
        let visited = thin::for_each_record::<BatchError>(&batch, |stored| {
            let found = filter.find(&header, &stored, &mut work);
            assert!(found.is_some() || matches!(scope, Scope::Header | Scope::Field), "{scope:?}");
            Ok(())
        });
        visited.expect("a new batch");
    }
    drop(Message::of(0, &record, search.len(), &mut work.decoder));
}
