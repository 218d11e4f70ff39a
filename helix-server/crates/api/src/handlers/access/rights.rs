//! What the client of a request may do, as long as the configuration has an authorizer.

use std::sync::{Arc, Weak};

use helix_broker::broker::Broker;
use helix_platform::config::BrokerConfig;
use helix_platform::security::acl::authorizer::{self, Decision, Grounds};
use helix_platform::security::acl::{AccessRequest, AclTable, CLUSTER, Operation, ResourceKind};
use helix_replication::controller::image::ClusterImage;

use super::operations::NOT_REQUESTED;
use crate::handlers::context::Session;

/// The rights of a client at the time of its request.
#[derive(Clone)]
pub(crate) struct Rights {
    broker: Arc<Broker>,
    config: Arc<BrokerConfig>,
    pub(crate) image: Arc<ClusterImage>,
    session: Arc<Session>,
}

/// Tells cheaply whether rights have changed while a request waited. It keeps no old metadata in memory.
pub(crate) struct RightsVersion(Weak<AclTable>, Weak<BrokerConfig>);

impl RightsVersion {
    /// Take it before the rights are checked.
    pub(crate) fn of(broker: &Broker) -> Self {
        Self(Arc::downgrade(&broker.parts.image.load().access().acls), Arc::downgrade(&broker.config()))
    }

    /// The rights of the client, unless they are certain to be the same as before.
    pub(crate) fn newer(&self, broker: &Arc<Broker>, session: &Arc<Session>) -> Option<Rights> {
        let is_same = self.0.as_ptr() == Arc::as_ptr(&broker.parts.image.load().access().acls)
            && self.1.as_ptr() == Arc::as_ptr(&broker.config());
        if is_same { None } else { Rights::of(broker, session) }
    }
}

impl Rights {
    /// `None` without an authorizer: then every client may do anything.
    pub(crate) fn of(broker: &Arc<Broker>, session: &Arc<Session>) -> Option<Self> {
        let config = broker.config();
        config.authorizer.is_on().then(|| Self {
            broker: Arc::clone(broker),
            config,
            image: broker.image(),
            session: Arc::clone(session),
        })
    }

    pub(crate) fn grounds(&self) -> Grounds {
        Grounds {
            config: Arc::clone(&self.config),
            acls: Arc::clone(&self.image.access().acls),
            principal: self.session.principal.clone(),
            host: self.session.host.clone(),
        }
    }

    fn request<'a>(&'a self, operation: Operation, kind: ResourceKind, name: &'a str) -> AccessRequest<'a> {
        let host = self.session.host.trim_start_matches('/');
        self.image.needed(AccessRequest { principal: &self.session.principal, host, operation, kind, name })
    }

    fn decided(&self, request: &AccessRequest<'_>, decision: Decision) -> bool {
        if decision != Decision::Allowed {
            self.broker.metrics().access_denied();
            self.broker.parts.denials.note(request, decision);
        }
        decision != Decision::Denied
    }

    /// Whether the client may do this. If not, the log says so.
    pub(crate) fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let request = self.request(operation, kind, name);
        self.decided(&request, authorizer::decide(&self.config, &self.image.access().acls, &request))
    }

    /// The same without a line in the log, for lists of which clients get the part that they may see.
    pub(crate) fn sees(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let request = self.request(operation, kind, name);
        authorizer::decide(&self.config, &self.image.access().acls, &request) != Decision::Denied
    }

    /// Whether the client may describe any resource of this kind.
    pub(crate) fn sees_any(&self, kind: ResourceKind) -> bool {
        let request = self.request(Operation::Describe, kind, "");
        authorizer::decide_any(&self.config, &self.image.access().acls, &request) != Decision::Denied
    }

    /// Whether the client has a right of which there is an alternative.
    fn has(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let request = self.request(operation, kind, name);
        authorizer::decide(&self.config, &self.image.access().acls, &request) == Decision::Allowed
    }

    pub(crate) fn topic(&self, operation: Operation, name: &str) -> bool {
        self.may(operation, ResourceKind::Topic, name)
    }

    pub(crate) fn group(&self, operation: Operation, id: &str) -> bool {
        self.may(operation, ResourceKind::Group, id)
    }

    pub(crate) fn cluster(&self, operation: Operation) -> bool {
        self.may(operation, ResourceKind::Cluster, CLUSTER)
    }

    /// Whether the client may write idempotently: it has the right for it, or may write to any topic.
    pub(super) fn idempotent_write(&self) -> bool {
        let any_topic = self.request(Operation::Write, ResourceKind::Topic, "");
        let decision = authorizer::decide_any(&self.config, &self.image.access().acls, &any_topic);
        // What the log names must be a right that can be granted.
        let idempotent = self.request(Operation::IdempotentWrite, ResourceKind::Cluster, CLUSTER);
        self.has_on_cluster(Operation::IdempotentWrite) || self.decided(&idempotent, decision)
    }

    /// Whether the client may create a topic: this one, or any.
    pub(super) fn create_topic(&self, name: &str) -> bool {
        self.has_on_cluster(Operation::Create) || self.topic(Operation::Create, name)
    }

    /// Whether the client may delete a topic: this one, or any.
    pub(super) fn delete_topic(&self, name: &str) -> bool {
        self.has_on_cluster(Operation::Delete) || self.topic(Operation::Delete, name)
    }

    /// Whether the client has a right on the cluster that makes those for single topics unnecessary.
    pub(super) fn has_on_cluster(&self, operation: Operation) -> bool {
        self.has(operation, ResourceKind::Cluster, CLUSTER)
    }

    /// Whether the first use of a topic can create it.
    pub(super) fn creates_on_first_use(&self) -> bool {
        self.config.auto_create_topics_enable
    }

    /// Leaves those operations, one for each bit, that the client may do.
    pub(super) fn only_allowed(&self, operations: &mut i32, kind: ResourceKind, name: &str) {
        if *operations == NOT_REQUESTED {
            return;
        }
        for bit in 0..=i8::try_from(i32::BITS - 2).unwrap_or_default() {
            let is_denied = Operation::of_code(bit).is_none_or(|operation| !self.sees(operation, kind, name));
            if is_denied {
                *operations &= !(1 << bit);
            }
        }
    }
}
