//! Remembers the encoding of the large parts of an image, so that a checkpoint encodes only those that have
//! changed since the last one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use helix_platform::security::acl::AclTable;
use helix_platform::security::login::users::StoredUsers;
use helix_platform::security::quota::QuotaTable;
use serde::Serialize;
use uuid::Uuid;

use super::TopicImage;
use super::topics::Topics;
use crate::controller::access::Access;

#[derive(Debug, Default)]
pub(crate) struct EncodedParts {
    topics: Vec<Encoded<BTreeMap<Uuid, Arc<TopicImage>>>>,
    users: Encoded<StoredUsers>,
    acls: Encoded<AclTable>,
    quotas: Encoded<QuotaTable>,
}

/// A value and its bytes. While a weak pointer to a value exists, a change gives that value another address.
#[derive(Debug, Default)]
struct Encoded<T>(Weak<T>, Bytes);

impl<T> Encoded<T> {
    fn of(&mut self, value: &Arc<T>, encode: impl FnOnce(&T) -> Bytes) -> Bytes {
        if self.0.as_ptr() != Arc::as_ptr(value) {
            *self = Self(Arc::downgrade(value), encode(value));
        }
        self.1.clone()
    }
}

impl EncodedParts {
    /// The topics as a map from their ids.
    pub(super) fn topics(&mut self, topics: &Topics) -> Vec<Bytes> {
        self.topics.resize_with(topics.parts().len(), Encoded::default);
        let count: usize = topics.parts().iter().map(|part| part.len()).sum();
        let entries = |part: &BTreeMap<_, _>| part.iter().flat_map(|entry| bytes(&entry)).collect();
        let parts =
            self.topics.iter_mut().zip(topics.parts()).map(|(encoded, part)| encoded.of(part, entries));
        std::iter::once(bytes(&count)).chain(parts).collect()
    }

    pub(super) fn access(&mut self, Access { users, acls }: &Access) -> Vec<Bytes> {
        vec![self.users.of(users, bytes), self.acls.of(acls, bytes)]
    }

    pub(super) fn quotas(&mut self, quotas: &Arc<QuotaTable>) -> Bytes {
        self.quotas.of(quotas, bytes)
    }
}

pub(super) fn bytes<T: Serialize>(value: &T) -> Bytes {
    postcard::to_vec(value).expect("plain owned data always serialises into a growing buffer").into()
}
