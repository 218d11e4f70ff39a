//! Clients that lack single rights. Each client is known by its address.

use std::net::{IpAddr, Ipv4Addr};

use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;

use super::super::case::{Case, call};
use super::common::text;
use super::security::{acl, all_acls, allow_all_from};

/// Rights are denied only for names that begin with this, so a request can mix allowed and denied ones.
pub(super) const GUARDED: &str = "guarded";

/// The types of resources.
pub(super) const TOPIC: i8 = 2;
pub(super) const GROUP: i8 = 3;
pub(super) const CLUSTER: i8 = 4;
pub(super) const ID: i8 = 5;
/// The operations.
pub(super) const ALL: i8 = 2;
pub(super) const READ: i8 = 3;
pub(super) const WRITE: i8 = 4;
pub(super) const DELETE: i8 = 6;
pub(super) const ALTER: i8 = 7;
pub(super) const DESCRIBE: i8 = 8;
pub(super) const CLUSTER_ACTION: i8 = 9;
pub(super) const DESCRIBE_CONFIGS: i8 = 10;
pub(super) const ALTER_CONFIGS: i8 = 11;

/// The permission that overrides all others.
const DENY: i8 = 2;

/// What a client lacks: in words, and as types of resources with operations.
type Lack = (&'static str, &'static [(i8, i8)]);

pub(super) struct Clients {
    /// The third byte of their addresses. All of 127.0.0.0/8 is this machine.
    pub(super) network: u8,
    pub(super) lacks: &'static [Lack],
}

impl Clients {
    /// What each client lacks, and its address.
    pub(super) fn each(&self) -> impl Iterator<Item = (&'static str, IpAddr)> + use<> {
        let network = self.network;
        let addresses = (1..=u8::MAX).map(move |number| Ipv4Addr::new(127, 0, network, number).into());
        self.lacks.iter().map(|(lack, _)| *lack).zip(addresses)
    }

    /// Allows each client everything but what it lacks.
    pub(super) fn grant(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for ((_, lacks), (_, address)) in self.lacks.iter().zip(self.each()) {
            let host = address.to_string();
            cases.push(allow_all_from(&host));
            for (resource, operation) in *lacks {
                let denial = denial(&host, *resource, *operation);
                let in_force =
                    all_acls().with_host_filter(Some(text(&host))).with_resource_type_filter(*resource);
                cases.extend([
                    call("deny", 3, CreateAclsRequest::default().with_creations(vec![denial])),
                    call("until it is denied", 3, in_force.with_permission_type(DENY))
                        .until("resources[0].acls[0].host", &host),
                ]);
            }
        }
        cases
    }
}

fn denial(host: &str, resource: i8, operation: i8) -> AclCreation {
    const PREFIXED: i8 = 4;
    let named = match resource {
        CLUSTER => acl(host, resource, "kafka-cluster"),
        _ => acl(host, resource, GUARDED).with_resource_pattern_type(PREFIXED),
    };
    named.with_operation(operation).with_permission_type(DENY)
}
