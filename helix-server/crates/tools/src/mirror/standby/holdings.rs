//! The list of what a cluster holds. Mirrors and restores go through it, and copy or report each kind. Pure.

use helix_platform::config::topic::tier::{
    DELETE_ON_DISABLE, RECOVER_WITHOUT_HISTORY, RESTORED_FROM, STANDBY_OF,
};
use helix_platform::config::topic::via_store::VIA_STORE;
use helix_platform::config::topic::{OF_MIRRORS, REGISTRY};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Records,
    Offsets,
    Schemas,
    Acls,
    Users,
    BrokerSettings,
    TopicSettings,
    GroupSettings,
    Quotas,
    /// Nodes and where replicas are. They are only reported.
    Machines,
}

impl Kind {
    /// Denials come before the users whom they concern, and the limits of brokers before the settings of
    /// groups.
    pub(crate) const ALL: [Self; Self::Machines as usize + 1] = [
        Self::Records,
        Self::Offsets,
        Self::Schemas,
        Self::Acls,
        Self::Users,
        Self::BrokerSettings,
        Self::TopicSettings,
        Self::GroupSettings,
        Self::Quotas,
        Self::Machines,
    ];

    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Offsets => "offsets",
            Self::Schemas => "schemas",
            Self::Acls => "ACLs",
            Self::Users => "users",
            Self::BrokerSettings => "broker settings",
            Self::TopicSettings => "topic settings",
            Self::GroupSettings => "group settings",
            Self::Quotas => "quotas",
            Self::Machines => "nodes",
        }
    }
}

/// What becomes of a setting in another cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Treatment {
    Copied,
    /// Only reported: it is about nodes, listeners, stores, racks or numbers of replicas.
    Machines,
    /// Only reported: it could open the cluster, or lock the copier out.
    Guard,
    /// A command of Helix keeps its state in it.
    Own,
}

pub(crate) fn has_word(name: &str, words: &str) -> bool {
    name.split('.').any(|word| words.split(' ').any(|it| it == word))
}

/// Words of the settings in which any two clusters differ.
pub(crate) const PLACES: &str =
    "node broker cluster dir dirs listen listener listeners advertise peers voters location file";
const MACHINES: &str = "threads memory disk heal connection connections ssl sasl remote url rack racks replica replicas \
    replication isr dedupe io move wal local peer pending tail shards levels console socket election balance join roles";

pub(crate) fn of_broker_setting(name: &str) -> Treatment {
    match name {
        RESTORED_FROM | STANDBY_OF => Treatment::Own,
        "helix.authorizer.mode" | "allow.everyone.if.no.acl.found" | "super.users" => Treatment::Guard,
        _ if has_word(name, PLACES) || has_word(name, MACHINES) || has_word(name, "class") => {
            Treatment::Machines
        }
        _ if ["helix.log.", "offsets.topic.", "transaction.state.log."]
            .iter()
            .any(|it| name.starts_with(it)) =>
        {
            Treatment::Machines
        }
        _ => Treatment::Copied,
    }
}

pub(crate) fn of_topic_setting(name: &str) -> Treatment {
    match name {
        _ if name == REGISTRY || OF_MIRRORS.contains(&name) => Treatment::Own,
        // Each cluster decides about its own history in the store.
        DELETE_ON_DISABLE | RECOVER_WITHOUT_HISTORY => Treatment::Machines,
        _ if has_word(name, "replicas isr racks") => Treatment::Machines,
        _ => Treatment::Copied,
    }
}

/// Whether a setting of brokers may delete what a cluster has.
pub(crate) fn may_delete(name: &str) -> bool {
    name.starts_with("log.") || name.contains("retention")
}

/// Whether a setting of topics needs a store.
pub(crate) fn needs_store(name: &str) -> bool {
    is_about_tiering(name) || name == VIA_STORE
}

pub(crate) fn is_about_tiering(name: &str) -> bool {
    name.starts_with("remote.") || name.starts_with("local.retention.")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use helix_replication::controller::image::ClusterImage;

    use super::*;

    /// The fields of the metadata, and the topics of coordinators, that hold a kind.
    fn places(kind: Kind) -> &'static str {
        match kind {
            // A copy has only decided records, and new producer ids. An open transaction shows as `blocked`.
            Kind::Records => "attachments next_producer_id epochs_from_zero __transaction_state",
            Kind::Offsets => "__consumer_offsets",
            Kind::Schemas => "_schemas",
            Kind::Acls => "access acls",
            Kind::Users => "access users",
            Kind::BrokerSettings => "broker_configs settings",
            Kind::TopicSettings => "topics history_deletions",
            Kind::GroupSettings => "group_configs",
            Kind::Quotas => "quotas",
            Kind::Machines => {
                "brokers details next_group disks retired levels voters takeovers moves nodes intents demoted \
                 term arbiter forgotten deleted sessions recoveries"
            }
        }
    }

    #[test]
    fn all_that_a_cluster_stores_is_of_a_kind_that_is_copied_or_reported() {
        let image = ClusterImage::empty();
        let shown = format!("{image:#?}\n{:#?}", image.access());
        let fields = shown
            .lines()
            .filter_map(|line| Some(line.strip_prefix("    ")?.split_once(':')?.0))
            .filter(|it| !it.starts_with(' '));
        let topics = include_str!("../../../../replication/src/controller/image/internal_topics.rs")
            .split('"')
            .filter(|it| it.starts_with('_'));
        let listed = Kind::ALL.into_iter().flat_map(|kind| places(kind).split(' '));
        assert_eq!(
            BTreeSet::from_iter(fields.chain(topics)),
            listed.collect(),
            "let mirrors and backups copy or report what is new"
        );
    }

    #[test]
    fn settings_of_applications_are_copied_and_those_of_machines_are_not() {
        for name in [
            "log.retention.ms",
            "transactional.id.expiration.ms",
            "num.partitions",
            "group.share.delivery.count.limit",
        ] {
            assert_eq!(of_broker_setting(name), Treatment::Copied, "{name}");
        }
        for name in [
            "listeners",
            "broker.rack",
            "helix.remote.store",
            "min.insync.replicas",
            "default.replication.factor",
            "max.connections",
        ] {
            assert_eq!(of_broker_setting(name), Treatment::Machines, "{name}");
        }
    }
}
