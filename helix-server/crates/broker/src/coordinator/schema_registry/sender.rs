//! Who sends a request to the registry, and with which rights.

use std::sync::Arc;

use helix_platform::config::BrokerConfig;
use helix_platform::security::acl::authorizer::{self, Decision};
use helix_platform::security::acl::{AccessRequest, CLUSTER, Operation, ResourceKind};
use helix_platform::security::principal::Principal;
use helix_replication::controller::image::ClusterImage;
use helix_schemas::rest::{RestRequest, SubjectRights};
use serde::{Deserialize, Serialize};

use crate::broker::Broker;
use crate::coordinator::subjects::question::Rights;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Sender {
    /// The first node has checked the login.
    User { name: String, alias: Option<String>, host: String },
    /// A node that checks the ids of produced records.
    Node,
    /// A user with groups.
    Member { name: String, groups: Vec<String>, host: String },
}

impl Sender {
    /// Which subjects it may read; `None` if all, because it may read `_schemas`.
    pub fn subject_rights(&self, broker: &Arc<Broker>) -> Option<SubjectRights> {
        let rights = Some(SenderRights::new(broker, self)).filter(|it| !it.has(Operation::Alter, None))?;
        Some(Box::new(move |subject| rights.sees(subject)))
    }

    pub(super) fn name(&self) -> Option<&str> {
        if let Self::User { name, .. } | Self::Member { name, .. } = self { Some(name) } else { None }
    }

    pub(super) fn host(&self) -> Option<&str> {
        if let Self::User { host, .. } = self { Some(host) } else { None }
    }

    pub fn user(principal: &Principal, host: &str) -> Self {
        let (name, host) = (principal.name().to_owned(), host.trim_start_matches('/').to_owned());
        match Vec::from_iter(principal.groups().map(str::to_owned)) {
            groups if groups.is_empty() => {
                Self::User { name, alias: principal.names().nth(1).map(str::to_owned), host }
            }
            groups => Self::Member { name, groups, host },
        }
    }
}

/// A request on its way to the leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Forwarded {
    pub(super) sender: Sender,
    pub(super) request: RestRequest,
    /// The leader's ACLs must be at least as new as those of the first node.
    pub(super) metadata_index: u64,
}

pub(super) struct SenderRights {
    broker: Arc<Broker>,
    config: Arc<BrokerConfig>,
    image: Arc<ClusterImage>,
    user: Option<(Principal, String)>,
}

impl SenderRights {
    pub(super) fn new(broker: &Arc<Broker>, sender: &Sender) -> Self {
        let user = match sender {
            Sender::User { name, alias, host } => {
                Some((Principal::user(name).with_alias(alias.as_ref().unwrap_or(name)), host.clone()))
            }
            Sender::Member { name, groups, host } => {
                Some((Principal::user(name).in_groups(groups.iter().map(String::as_str)), host.clone()))
            }
            Sender::Node => None,
        };
        Self { broker: Arc::clone(broker), config: broker.config(), image: broker.image(), user }
    }

    fn decide(&self, operation: Operation, topic: Option<&str>, is_noted: bool) -> bool {
        let Some((principal, host)) = &self.user else { return operation == Operation::Read };
        let (kind, name) = topic.map_or((ResourceKind::Cluster, CLUSTER), |name| (ResourceKind::Topic, name));
        let request = AccessRequest { principal, host, operation, kind, name };
        let decision = authorizer::decide(&self.config, &self.image.access().acls, &request);
        if is_noted && decision != Decision::Allowed {
            self.broker.metrics().access_denied();
            self.broker.parts.denials.note(&request, decision);
        }
        decision != Decision::Denied
    }
}

impl Rights for SenderRights {
    fn has(&self, operation: Operation, topic: Option<&str>) -> bool {
        self.decide(operation, topic, false)
    }

    fn demand(&self, operation: Operation, topic: Option<&str>) -> bool {
        self.decide(operation, topic, true)
    }
}
