//! The ACLs that the arguments of `acls add` mean.

use clap::Args;
use helix_platform::security::acl::{Acl, CLUSTER, Operation, PatternKind, Permission, ResourceKind, host};

use crate::commands::failure::Failure;
use crate::commands::input::arguments::at_least_one;

/// What `kafka-acls --producer` grants for each topic.
const PRODUCER: [Operation; 3] = [Operation::Write, Operation::Describe, Operation::Create];
/// What `kafka-acls --consumer` grants for each topic.
const CONSUMER: [Operation; 2] = [Operation::Read, Operation::Describe];

/// The arguments of `acls add`.
#[derive(Debug, PartialEq, Eq, Args)]
#[command(group = at_least_one("who", ["allow_principal", "deny_principal"]))]
#[command(group = at_least_one("what", ["operation", "producer", "consumer"]))]
pub struct RulesArgs {
    /// Allow this principal: User:alice, User:* for everyone, or Group:ops for a group of the console's
    /// single sign-on; can be repeated
    #[arg(long, value_name = "USER")]
    allow_principal: Vec<String>,
    /// Deny this principal, whatever other ACLs allow; can be repeated
    #[arg(long, value_name = "USER")]
    deny_principal: Vec<String>,
    /// The IP address of the client, a range such as 192.0.2.0/24, or * for all
    #[arg(long, value_name = "ADDRESS", default_value = "*")]
    host: String,
    /// Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, IdempotentWrite,
    /// ClusterAction or All; can be repeated
    #[arg(long, value_name = "NAME", value_parser = operation)]
    operation: Vec<Operation>,
    /// The operations that a producer needs for the topics
    #[arg(long, requires = "topic")]
    producer: bool,
    /// The operations that a consumer needs for the topics and the groups
    #[arg(long, requires = "topic", requires = "group")]
    consumer: bool,
    /// A topic, or * for all; can be repeated
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,
    /// A consumer group, or * for all; can be repeated
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// A transactional id, or * for all; can be repeated
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster itself
    #[arg(long)]
    cluster: bool,
    /// Match resource names by prefix (the pattern type PREFIXED)
    #[arg(long)]
    prefixed: bool,
    /// The lines of `acls missing` begin with it.
    #[arg(long, hide = true)]
    add: bool,
}

/// Reads the name of an operation, as Kafka's tool writes it.
pub(super) fn operation(text: &str) -> Result<Operation, String> {
    let mut all = (0..=i8::MAX).filter_map(Operation::of_code);
    let found = all.find(|operation| operation.word().eq_ignore_ascii_case(text));
    found.ok_or_else(|| "it must be an operation of Kafka, such as Read, Write, Describe or All".to_owned())
}

/// The principal as ACLs name it. `alice` means `User:alice`.
pub(super) fn principal(text: &str) -> String {
    let has_kind = text.starts_with("User:") || text.starts_with("Group:");
    if has_kind { text.to_owned() } else { format!("User:{text}") }
}

impl RulesArgs {
    /// Refuses a host with which new ACLs would have no effect.
    pub(super) fn check_host(&self) -> Result<(), Failure> {
        match host::never_matches(&host::in_force(&self.host)) {
            Some(reason) => {
                Err(Failure::new(format!("--host {:?} never matches a client: {reason}", self.host)))
            }
            None => Ok(()),
        }
    }

    /// Refuses a mistyped kind of principal, which would become a part of the user's name.
    pub(super) fn check_principals(&self) -> Result<(), Failure> {
        let is_mistyped = |text: &&String| {
            let is_kind =
                |kind: &str| ["user", "group"].iter().any(|known| known.eq_ignore_ascii_case(kind.trim()));
            text.split_once(':').is_some_and(|(kind, _)| !["User", "Group"].contains(&kind) && is_kind(kind))
        };
        match self.allow_principal.iter().chain(&self.deny_principal).find(is_mistyped) {
            Some(text) => Err(Failure::new(format!(
                "{text:?} is not a principal: write User:NAME or Group:NAME, with this spelling"
            ))),
            None => Ok(()),
        }
    }

    /// All ACLs: each user with each operation on each resource.
    pub(super) fn rules(&self) -> Result<Vec<Acl>, Failure> {
        let of_kind = |kind, names: &[String]| names.iter().map(move |name| (kind, name.clone())).collect();
        let topics: Vec<(ResourceKind, String)> = of_kind(ResourceKind::Topic, &self.topic);
        let groups: Vec<(ResourceKind, String)> = of_kind(ResourceKind::Group, &self.group);
        let others: Vec<(ResourceKind, String)> =
            of_kind(ResourceKind::TransactionalId, &self.transactional_id);
        let cluster = self.cluster.then(|| (ResourceKind::Cluster, CLUSTER.to_owned()));
        let mut wanted: Vec<(ResourceKind, String, Operation)> = Vec::new();
        let mut want = |resources: &[(ResourceKind, String)], operations: &[Operation]| {
            for (kind, name) in resources {
                wanted.extend(operations.iter().map(|operation| (*kind, name.clone(), *operation)));
            }
        };
        for resources in [&topics[..], &groups, &others, cluster.as_slice()] {
            want(resources, &self.operation);
        }
        if self.producer {
            want(&topics, &PRODUCER);
            want(&others, &[Operation::Write, Operation::Describe]);
        }
        if self.consumer {
            want(&topics, &CONSUMER);
            want(&groups, &[Operation::Read]);
        }
        if wanted.is_empty() {
            return Err(Failure::new(
                "name what the right is for: --topic, --group, --transactional-id or --cluster",
            ));
        }
        wanted.sort_unstable();
        wanted.dedup();
        let allowed = self.allow_principal.iter().map(|user| (Permission::Allow, user));
        let denied = self.deny_principal.iter().map(|user| (Permission::Deny, user));
        let of_user = |(permission, user): (Permission, &String)| {
            let rule = |(kind, name, operation): &(ResourceKind, String, Operation)| Acl {
                kind: *kind,
                pattern: self.pattern(*kind),
                name: name.clone(),
                principal: principal(user),
                host: self.host.clone(),
                operation: *operation,
                permission,
            };
            wanted.iter().map(rule).collect::<Vec<_>>()
        };
        Ok(allowed.chain(denied).flat_map(of_user).collect())
    }

    /// The cluster has only one name.
    fn pattern(&self, kind: ResourceKind) -> PatternKind {
        if self.prefixed && kind != ResourceKind::Cluster {
            PatternKind::Prefixed
        } else {
            PatternKind::Literal
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        rules: RulesArgs,
    }

    fn rules(line: &str) -> Vec<String> {
        let parsed = Line::try_parse_from(["acls"].into_iter().chain(line.split(' '))).unwrap();
        let shown = |acl: &Acl| {
            format!("{:?} {:?} {} {} {:?}", acl.permission, acl.kind, acl.name, acl.principal, acl.operation)
        };
        parsed.rules.rules().unwrap().iter().map(shown).collect()
    }

    #[test]
    fn each_user_gets_each_operation_on_each_resource() {
        assert_eq!(
            rules("--add --allow-principal User:a --deny-principal b --operation read --topic t --group g"),
            [
                "Allow Topic t User:a Read",
                "Allow Group g User:a Read",
                "Deny Topic t User:b Read",
                "Deny Group g User:b Read",
            ]
        );
    }

    #[test]
    fn producers_and_consumers_get_what_kafkas_tool_gives_them() {
        assert_eq!(
            rules("--allow-principal a --producer --consumer --topic t --group g"),
            [
                "Allow Topic t User:a Read",
                "Allow Topic t User:a Write",
                "Allow Topic t User:a Create",
                "Allow Topic t User:a Describe",
                "Allow Group g User:a Read",
            ]
        );
    }

    #[test]
    fn incomplete_rules_are_refused() {
        let parsed = |line: &str| Line::try_parse_from(["acls"].into_iter().chain(line.split(' ')));
        for refused in [
            "--operation Read --topic t",
            "--allow-principal a --topic t",
            "--allow-principal a --consumer --topic t",
            "--allow-principal a --operation Raed --topic t",
        ] {
            assert!(parsed(refused).is_err(), "{refused}");
        }
        assert!(parsed("--allow-principal a --operation Read").unwrap().rules.rules().is_err());
    }
}
