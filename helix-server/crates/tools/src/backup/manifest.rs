//! What a backup has after one round. Pure.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use helix_platform::ops::reports::losses::Extent;
use helix_platform::store::{StoreError, object};
use helix_platform::versioned;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::chain::Chain;
use crate::mirror::access::Access;
use crate::mirror::standby::cluster_settings::Settings;
use crate::mirror::topics::settings::Values;

pub(super) const FOLDER: &str = "manifests";
const MAX_BYTES: u64 = 1 << 30;

/// By group and partition, with their metadata.
pub(crate) type Offsets = BTreeMap<String, BTreeMap<i32, (i64, String)>>;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The first is 1.
    pub(crate) round: u64,
    /// Names the process that wrote it.
    pub(super) writer: u64,
    /// The end of the round. It rises with the rounds, whatever the clock does.
    pub(crate) time_ms: i64,
    pub(crate) cluster_id: String,
    pub(crate) keep_ms: i64,
    pub(crate) patterns: Vec<String>,
    pub(crate) topics: BTreeMap<String, Topic>,
    pub(crate) gone: Vec<Gone>,
    /// When the offsets of all groups were last read.
    pub(super) offsets_ms: Option<i64>,
    pub(crate) access: Access,
    /// They follow in a frame of their own, which earlier releases neither write nor read.
    #[serde(skip)]
    pub(crate) settings: Option<Settings>,
    /// By topic id and partition. Readers get to their ends even if an open transaction holds up the backup.
    /// They follow the settings, in a third frame.
    #[serde(skip)]
    pub(crate) extents: BTreeMap<Uuid, Vec<Extent>>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) id: Uuid,
    pub(crate) replication_factor: i16,
    pub(crate) configs: Values,
    pub(crate) offsets: Offsets,
    /// What a restore reads.
    pub(crate) chain: Chain,
    /// It replaces `chain` once it has caught up.
    pub(crate) successor: Option<Chain>,
}

/// A topic that only earlier manifests have, with the last of those.
#[derive(Serialize, Deserialize)]
pub(crate) struct Gone {
    pub(crate) name: String,
    pub(crate) round: u64,
    pub(crate) time_ms: i64,
}

pub(super) fn name(round: u64) -> String {
    format!("{FOLDER}/{round:012}")
}

pub(super) fn round_of(object: &str) -> Option<u64> {
    object.rsplit_once('/')?.1.parse().ok().filter(|round| name(*round) == object)
}

fn pack(round: u64, value: &impl Serialize) -> Bytes {
    let packed = zstd::encode_all(&versioned::encode(value)[..], 0).expect("it reads and writes memory");
    object::frame(&name(round), &packed)
}

/// Also returns the bytes that follow.
fn unpack<T: DeserializeOwned>(round: u64, bytes: &Bytes) -> Result<(T, Bytes), StoreError> {
    let ((packed, rest), mut plain) = (object::unframe::<Vec<u8>>(&name(round), bytes)?, Vec::new());
    let unpacked = zstd::Decoder::new(&packed[..]).and_then(|it| it.take(MAX_BYTES).read_to_end(&mut plain));
    let value = unpacked.ok().and_then(|_| versioned::decode(&plain).ok());
    Ok((value.ok_or_else(|| StoreError::damaged(&name(round)))?, rest))
}

/// Takes a frame that earlier releases don't write.
fn unpack_later<T: DeserializeOwned>(round: u64, rest: &mut Bytes) -> Result<Option<T>, StoreError> {
    if rest.is_empty() {
        return Ok(None);
    }
    let value;
    (value, *rest) = unpack(round, rest)?;
    Ok(Some(value))
}

impl Manifest {
    pub(super) fn encode(&self) -> Bytes {
        let later =
            self.settings.iter().flat_map(|it| [pack(self.round, it), pack(self.round, &self.extents)]);
        Vec::from_iter([pack(self.round, self)].into_iter().chain(later)).concat().into()
    }

    pub(super) fn decode(round: u64, bytes: &Bytes) -> Result<Self, StoreError> {
        let (manifest, mut rest) = unpack(round, bytes)?;
        let settings = unpack_later(round, &mut rest)?;
        let extents = unpack_later(round, &mut rest)?.unwrap_or_default();
        Ok(Self { settings, extents, ..manifest })
    }

    pub(crate) fn chains(&self) -> impl Iterator<Item = &Chain> {
        self.topics.values().flat_map(|topic| topic.successor.iter().chain([&topic.chain]))
    }

    /// The backup has all that the cluster had at this time.
    pub(crate) fn saved_ms(&self) -> Option<i64> {
        self.topics.values().map(|topic| topic.chain.saved_ms()).fold(self.offsets_ms, Option::min)
    }
}

impl Topic {
    pub(super) fn chains_mut(&mut self) -> impl Iterator<Item = &mut Chain> {
        [&mut self.chain].into_iter().chain(&mut self.successor)
    }

    pub(super) fn needs_new_chain(&self, topic_bytes: Option<u64>, now_ms: i64) -> bool {
        match &self.successor {
            Some(successor) => successor.is_cut_off(),
            None => self.chain.is_cut_off() || self.chain.is_worn(topic_bytes, now_ms),
        }
    }

    pub(super) fn replace_chain(&mut self) {
        if let Some(mut successor) = self.successor.take_if(|it| it.has_caught_up_with(&self.chain)) {
            // The same open transaction may hold up both.
            for (new, old) in
                successor.parts.iter_mut().zip(&self.chain.parts).filter(|(new, old)| new.end == old.end)
            {
                new.saved_ms = old.saved_ms.or(new.saved_ms);
            }
            self.chain = successor;
        }
    }
}
