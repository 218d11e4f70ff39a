//! One thing in which the clusters differ.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use helix_platform::security::acl::Acl;
use helix_platform::security::login::scram::{ScramCredential, ScramHash};
use uuid::Uuid;

use crate::client::configs::Resource;
use crate::mirror::access::quotas::Quota;
use crate::mirror::standby::holdings::Kind;

const UNKNOWN: &str = "(can't be compared)";

pub(crate) struct Difference {
    pub(crate) name: String,
    pub(crate) text: String,
    /// Sound clusters differ so, and it raises no alert.
    pub(crate) is_expected: bool,
    pub(crate) cure: Option<Cure>,
}

/// How a standby follows. Without a value, something is removed.
pub(crate) enum Cure {
    Acl {
        adds: bool,
        acl: Acl,
    },
    User {
        set: Vec<ScramCredential>,
        removed: Vec<ScramHash>,
        is_new: bool,
    },
    /// The exemption of the copier is set first.
    Quota {
        quota: Quota,
        value: Option<f64>,
        exemption: Option<Quota>,
    },
    Setting {
        of: Resource,
        name: String,
        value: Option<String>,
    },
    TopicSetting {
        topic: String,
        id: Uuid,
        name: String,
        value: Option<String>,
    },
}

impl Difference {
    pub(crate) fn new(name: impl Display, text: impl Display) -> Self {
        Self { name: name.to_string(), text: text.to_string(), is_expected: false, cure: None }
    }

    pub(super) fn of_values<T: Display>(name: impl Display, here: Option<T>, there: Option<T>) -> Self {
        let [here, there] = [here, there]
            .map(|it| it.map_or("not set".to_owned(), |value| format!("{:.200}", value.to_string())));
        Self::new(name, format!("{there} in the source, {here} in the destination"))
    }

    pub(crate) fn unknown(error: &str) -> Self {
        Self::new(UNKNOWN, error)
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.name == UNKNOWN
    }

    pub(super) fn expected(self, is_expected: bool) -> Self {
        Self { is_expected, ..self }
    }

    pub(super) fn cured_by(self, cure: impl Into<Option<Cure>>) -> Self {
        Self { cure: cure.into(), ..self }
    }

    pub(crate) fn because(self, reason: &str) -> Self {
        Self { text: format!("{}; {reason}", self.text), ..self }
    }

    pub(crate) fn line(&self, kind: Kind) -> String {
        format!("{} differ: {:.300}: {}", kind.word(), self.name, self.text)
    }
}

/// The keys whose values differ, with both values.
pub(super) fn unequal<'a, K: Ord, V: PartialEq>(
    here: &'a BTreeMap<K, V>,
    there: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    let keys = BTreeSet::from_iter(here.keys().chain(there.keys()));
    keys.into_iter().map(|key| (key, here.get(key), there.get(key))).filter(|(_, here, there)| here != there)
}
