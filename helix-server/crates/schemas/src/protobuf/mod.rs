//! Protobuf, with the field names of its `.proto` file.

mod built_in;
mod compare;
mod compiled;
mod descriptor_text;
mod encode;
mod files;
mod indexes;
mod option_text;
mod pool_cost;
mod print;
mod special;
mod statements;
mod syntax;
mod tree;
mod whole_syntax;

use helix_kafka::schema_framing::Framed;
use helix_platform::ordered::OrderBy;
use parking_lot::Mutex;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage};

pub(super) use self::compare::reads;
pub(super) use self::compiled::Compiled;
pub use self::descriptor_text::Leniency;
pub use self::indexes::{Client, Indexes};
use self::print::Printer;
use super::bounded::SizeLimit;
use super::cost::Cost;
use super::input::{Checked, Input};
use super::source::{MAX_DEPTH, Remarks, SchemaError, Source, max_json_bytes, take_long};

const MAX_RECORD_BYTES: usize = 512 << 10;
/// The library builds a tree, which can take this many times the bytes of an ordinary record.
const TREE_GROWTH: usize = 256;
/// Any record may have a tree of this size. Those that may have a larger one take turns.
const USUAL_TREE_BYTES: usize = 32 << 20;
static LARGE_TREE: Mutex<()> = Mutex::new(());

#[derive(Debug)]
pub(super) struct Protobuf {
    file: FileDescriptor,
    pub(super) memory_bytes: usize,
}

impl Protobuf {
    pub(super) fn parse(text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        files::compile(text, references, files::Detail::Messages)
            .map(|(file, memory_bytes)| Self { file, memory_bytes })
    }

    pub(super) fn encode(&self, input: Input<'_>, out: &mut Vec<u8>) -> Checked {
        encode::write(&self.file, input, out)
    }

    /// Whether the JSON of a record, which begins with its path, leaves fields out.
    pub(super) fn hides_fields(&self, mut payload: &[u8]) -> bool {
        let cost = Cost::up_to(MAX_RECORD_BYTES * TREE_GROWTH);
        let decoded = take_path(&mut payload).and_then(|path| self.decode(&path, payload, cost));
        decoded.is_ok_and(|(message, _)| tree::hides_fields(&message))
    }

    pub(super) fn write_json(&self, framed: Framed<'_>, out: &mut Vec<u8>) -> Result<Remarks, SchemaError> {
        let mut payload = framed.payload;
        if payload.len() > MAX_RECORD_BYTES {
            return Err(SchemaError::too_large());
        }
        let path = match framed.in_header {
            Some([]) => Vec::new(),
            Some(mut path) => take_path(&mut path)?,
            None => take_path(&mut payload)?,
        };
        let tree_bytes = (payload.len() * TREE_GROWTH).max(USUAL_TREE_BYTES);
        let _turn = (tree_bytes > USUAL_TREE_BYTES).then(|| LARGE_TREE.lock());
        let (message, rival) = self.decode(&path, payload, Cost::up_to(tree_bytes))?;
        Printer(SizeLimit { out, max_bytes: max_json_bytes(payload.len()) }).message(&message, 0)?;
        let of = message.descriptor();
        Ok(Remarks {
            message: (!matches!(path[..], [] | [0])).then(|| of.full_name().to_owned()),

            rival: rival
                .map(|rival| format!("the message {} instead of {}", rival.full_name(), of.full_name())),
        })
    }

    /// Some serializers count the hidden messages of maps in a path, and others don't. If that leaves two
    /// messages, the one that knows all fields wins. If both do, the second one is returned too.
    fn decode(
        &self,
        path: &[usize],
        payload: &[u8],
        mut cost: Cost,
    ) -> Result<(DynamicMessage, Option<MessageDescriptor>), SchemaError> {
        let mut candidates: Vec<_> =
            [false, true].into_iter().filter_map(|it| self.message(path, it)).collect();
        candidates.dedup();
        let mut decoded =
            Vec::from_iter(candidates.iter().map(|message| tree::decode(message, payload, 0, &mut cost)));
        let misfit =
            |it: &Result<DynamicMessage, _>| it.as_ref().map_or(usize::MAX, |it| it.unknown_fields().count());
        decoded.order_by_key(misfit);
        let rival = decoded.get(1).filter(|it| misfit(it) == misfit(&decoded[0])).and(candidates.pop());
        // The one that was too large may be the right one.
        cost.check()?;
        Ok((decoded.into_iter().next().ok_or_else(no_such_message)??, rival))
    }

    fn message(&self, path: &[usize], counts_maps: bool) -> Option<MessageDescriptor> {
        let (first, nested) = path.split_first().unwrap_or((&0, &[]));
        let message = nested.iter().try_fold(self.file.messages().nth(*first)?, |outer, at| {
            outer.child_messages().filter(|one| counts_maps || special::entry_fields(one).is_none()).nth(*at)
        });
        message.filter(|message| !message.is_map_entry() && !indexes::is_placeholder_name(message.name()))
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
