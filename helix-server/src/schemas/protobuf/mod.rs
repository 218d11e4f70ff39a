//! Protobuf, with the field names of its `.proto` file.

mod built_in;
mod files;
mod pool_cost;
mod syntax;
mod tree;

use parking_lot::Mutex;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, SerializeOptions};

use super::bounded::{DepthLimit, SizeLimit};
use super::cost::Cost;
use super::source::{MAX_DEPTH, SchemaError, Source, max_json_bytes, take_long};

const MAX_RECORD_BYTES: usize = 512 << 10;
/// The library builds a tree, which can take this many times the bytes of an ordinary record.
const TREE_GROWTH: usize = 256;
/// Any record may have a tree of this size. Those that may have a larger one take turns.
const USUAL_TREE_BYTES: usize = 32 << 20;
static LARGE_TREE: Mutex<()> = Mutex::new(());

const OPTIONS: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .stringify_64_bit_integers(false)
    .skip_default_fields(false);

#[derive(Debug)]
pub(super) struct Protobuf {
    file: FileDescriptor,
    pub(super) memory_bytes: usize,
}

impl Protobuf {
    pub(super) fn parse(text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        files::compile(text, references).map(|(file, memory_bytes)| Self { file, memory_bytes })
    }

    pub(super) fn write_json(&self, mut payload: &[u8], out: &mut Vec<u8>) -> Result<(), SchemaError> {
        if payload.len() > MAX_RECORD_BYTES {
            return Err(SchemaError::too_large());
        }
        let path = take_path(&mut payload)?;
        let tree_bytes = (payload.len() * TREE_GROWTH).max(USUAL_TREE_BYTES);
        let _turn = (tree_bytes > USUAL_TREE_BYTES).then(|| LARGE_TREE.lock());
        let message = self.decode(&path, payload, Cost::up_to(tree_bytes))?;
        let out = SizeLimit { out, max_bytes: max_json_bytes(payload.len()) };
        let mut json = serde_json::Serializer::with_formatter(out, DepthLimit::default());
        message.serialize_with_options(&mut json, &OPTIONS).map_err(SchemaError::new)
    }

    /// Some serializers count the hidden messages of maps in a path, and others don't. If that leaves two
    /// messages, the one that knows all fields wins.
    fn decode(&self, path: &[usize], payload: &[u8], mut cost: Cost) -> Result<DynamicMessage, SchemaError> {
        let mut candidates: Vec<_> =
            [false, true].into_iter().filter_map(|it| self.message(path, it)).collect();
        candidates.dedup();
        let decoded = candidates.iter().map(|message| tree::decode(message, payload, 0, &mut cost));
        let best = decoded.min_by_key(|it| it.as_ref().map_or(usize::MAX, |it| it.unknown_fields().count()));
        // The one that was too large may be the right one.
        cost.check()?;
        best.ok_or_else(no_such_message)?
    }

    fn message(&self, path: &[usize], counts_maps: bool) -> Option<MessageDescriptor> {
        let (first, nested) = path.split_first().unwrap_or((&0, &[]));
        let message = nested.iter().try_fold(self.file.messages().nth(*first)?, |outer, at| {
            outer.child_messages().filter(|one| counts_maps || !one.is_map_entry()).nth(*at)
        });
        message.filter(|message| !message.is_map_entry())
    }
}

/// A record begins with the path to its message in the file. An empty path stands for the first one.
fn take_path(payload: &mut &[u8]) -> Result<Vec<usize>, SchemaError> {
    let mut take = || usize::try_from(take_long(payload)?).map_err(|_| no_such_message());
    let length = Some(take()?).filter(|length| *length <= MAX_DEPTH).ok_or_else(no_such_message)?;
    (0..length).map(|_| take()).collect()
}

fn no_such_message() -> SchemaError {
    SchemaError::mismatch("it has no such message")
}
