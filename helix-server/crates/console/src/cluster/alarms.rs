//! What needs the attention of an operator, each with what to do about it.

use helix_api::monitor::Affected;
use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::Finding;
use helix_platform::ops::reports::moves::Warning;
use helix_platform::ordered::OrderBy;
use helix_platform::security::listener::CertificateInUse;
use helix_wal::DiskSpace;
use serde::Serialize;

use crate::words::{plural, sentence_case};

/// A disk with less free space than this part of it is nearly full.
const LEAST_FREE_PERCENT: u64 = 10;
const DAY_S: u64 = 86_400;
/// How long before its end a certificate should be replaced.
const CERTIFICATE_NOTICE_DAYS: u64 = 30;
/// From here on it is urgent.
const CERTIFICATE_URGENT_DAYS: u64 = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Level {
    /// Clients are affected, or soon will be.
    Error,
    /// Another failure would affect them.
    Warning,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Alarm {
    pub(crate) level: Level,
    /// What is wrong.
    pub(crate) title: String,
    /// What it means and what to do.
    pub(crate) advice: String,
    /// What to run, after the advice.
    pub(crate) command: Option<String>,
    pub(crate) links: Vec<Link>,
}

/// A page that tells more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "to", rename_all = "lowercase")]
pub(crate) enum Link {
    Message { topic: String, partition: i32, offset: i64 },
    Group { group: String },
    Disks,
    Recovery,
}

impl Alarm {
    pub(crate) const fn new(level: Level, title: String, advice: String) -> Self {
        Self { level, title, advice, command: None, links: Vec::new() }
    }
}

/// A sentence with the verb for one partition, or that for several.
fn title_of(affected: &Affected, [one, several]: [&str; 2], what: &str) -> String {
    let count = affected.count();
    format!("{} {} {what}", plural(count, "partition"), if count == 1 { one } else { several })
}

/// What the node knows.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Nodes that don't respond, with their hosts.
    pub(super) down: Vec<(NodeId, String)>,
    pub(super) without_leader: Affected,
    /// What the plan of a recovery advises for them.
    pub(super) recovery: Vec<String>,
    pub(super) lacking_replicas: Affected,
    pub(super) disks: Vec<(NodeId, DiskSpace)>,
    /// The certificates of this node.
    pub(super) certificates: Vec<CertificateInUse>,
    pub(super) now_s: u64,
    /// Why this node is not ready, and what it warns about.
    pub(super) own: Vec<String>,
    /// Groups that are stuck, and transactions that hold them up.
    pub(super) consumers: Vec<Alarm>,
    pub(super) warnings: Vec<Warning>,
    pub(super) conditions: Vec<Finding>,
}

impl Findings {
    /// The alarms, the most urgent first.
    pub(super) fn alarms(&self) -> Vec<Alarm> {
        let mut alarms = Vec::new();
        let mut add = |level, title: String, advice: String| alarms.push(Alarm::new(level, title, advice));
        for (node, host) in &self.down {
            let advice = format!(
                "Restart it, or check its log on {host}. Its partitions stay available as long as most of their \
                 replicas are running."
            );
            add(Level::Error, format!("Node {node} is down"), advice);
        }
        for Finding { title, advice, is_fault, .. } in &self.conditions {
            add(if *is_fault { Level::Error } else { Level::Warning }, title.clone(), advice.clone());
        }
        if self.lacking_replicas.count() > 0 {
            let names = self.lacking_replicas.names();
            let advice = match self.down.is_empty() {
                true => format!(
                    "Replicas are catching up: {names}. If the number stays the same, look at the logs of \
                     the nodes that lag."
                ),
                false => format!(
                    "Another failure may stop {names}. Start the missing nodes; their replicas then catch up \
                     on their own."
                ),
            };
            add(Level::Warning, title_of(&self.lacking_replicas, ["is", "are"], "under-replicated"), advice);
        }
        for warning in &self.warnings {
            add(Level::Warning, warning.title.clone(), warning.advice.clone());
        }
        if !self.own.is_empty() {
            let sentences = Vec::from_iter(self.own.iter().map(|text| sentence_case(text) + "."));
            add(Level::Error, "This node needs attention".to_owned(), sentences.join(" "));
        }
        alarms.extend(self.offline());
        alarms.extend(self.disks.iter().filter_map(|(node, space)| disk(*node, *space)));
        alarms.extend(self.certificates.iter().filter_map(|used| certificate(used, self.now_s)));
        alarms.extend(self.consumers.iter().cloned());
        alarms.order_by_key(|alarm| alarm.level);
        alarms
    }

    fn offline(&self) -> Option<Alarm> {
        let offline = Some(&self.without_leader).filter(|it| it.count() > 0)?;
        let title = title_of(offline, ["is", "are"], "offline (no leader)");
        let advice = format!("Clients can't read or write {}. {}", offline.names(), self.recovery.join(" "));
        Some(Alarm { links: vec![Link::Recovery], ..Alarm::new(Level::Error, title, advice) })
    }
}

fn disk(node: NodeId, space: DiskSpace) -> Option<Alarm> {
    let percent = space.free_bytes * 100 / space.total_bytes.max(1);
    (percent < LEAST_FREE_PERCENT).then(|| Alarm {
        level: Level::Warning,
        title: format!("The disk of node {node} is {} % full", 100 - percent),
        advice: "A node with a full disk refuses messages. Delete topics, lower their retention or enlarge \
                 the disk."
            .to_owned(),
        command: None,
        links: vec![Link::Disks],
    })
}

fn certificate(used: &CertificateInUse, now_s: u64) -> Option<Alarm> {
    let days = used.expires_s.saturating_sub(now_s) / DAY_S;
    (days < CERTIFICATE_NOTICE_DAYS).then(|| Alarm {
        level: if days < CERTIFICATE_URGENT_DAYS { Level::Error } else { Level::Warning },
        title: format!("The certificate of {} expires in {days} days", used.listener),
        advice: "Replace its file. This node uses the new one after ten seconds, without a restart."
            .to_owned(),
        command: None,
        links: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn titles(findings: &Findings) -> Vec<String> {
        findings.alarms().into_iter().map(|alarm| alarm.title).collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_alarms() {
        let space = DiskSpace { total_bytes: 100, free_bytes: 10 };
        let certificate = CertificateInUse { listener: "SSL".into(), expires_s: 40 * DAY_S };
        let findings = Findings {
            disks: vec![(NodeId(1), space)],
            certificates: vec![certificate],
            now_s: 10 * DAY_S,
            ..Findings::default()
        };
        assert_eq!(findings.alarms(), []);
    }

    #[test]
    fn errors_come_before_warnings() {
        let mut findings = Findings {
            down: vec![(NodeId(2), "host".to_owned())],
            disks: vec![(NodeId(1), DiskSpace { total_bytes: 1000, free_bytes: 99 })],
            certificates: vec![CertificateInUse { listener: "SSL".into(), expires_s: 6 * DAY_S }],
            own: vec!["joining".to_owned(), "no space".to_owned()],
            ..Findings::default()
        };
        (0..7).for_each(|number| findings.lacking_replicas.add("t", number));
        let expected = [
            "Node 2 is down",
            "This node needs attention",
            "The certificate of SSL expires in 6 days",
            "7 partitions are under-replicated",
            "The disk of node 1 is 91 % full",
        ];
        assert_eq!(titles(&findings), expected);
        let alarms = findings.alarms();
        assert_eq!(alarms[1].advice, "Joining. No space.");
        assert!(alarms[3].advice.contains("t-0, t-1, t-2, t-3, t-4 and 2 more"), "{}", alarms[3].advice);
    }
}
