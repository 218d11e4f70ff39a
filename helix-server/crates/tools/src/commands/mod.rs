//! Commands for people who run a cluster. They speak Kafka's protocol, so they work with any Kafka-compatible
//! cluster.

pub mod acls;
mod backup;
mod cluster;
mod configs;
mod consume;
mod export;
pub mod failure;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzed;
mod gaps;
mod groups;
pub mod input;
mod metrics;
mod mirror;
mod node;
pub mod output;
mod produce;
mod quotas;
mod report;
mod retention;
mod schemas;
mod tier;
mod topics;
mod transactions;
mod users;
pub mod workload;

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;

use self::acls::AclsAction;
use self::failure::Failure;
use self::input::connection::ConnectionArgs;

/// A command that runs no node.
#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum Tool {
    /// List, describe, create, alter and delete topics
    Topics(topics::TopicsArgs),
    /// Write each line of standard input to a topic as a record
    Produce(produce::ProduceArgs),
    /// Print the records of topics
    Consume(consume::ConsumeArgs),
    /// List, describe and delete consumer groups, and reset their offsets
    Groups(groups::GroupsArgs),
    /// List, describe and end transactions
    Transactions(transactions::TransactionsArgs),
    /// Show, set and unset the configurations of topics, groups and brokers
    Configs(configs::ConfigsArgs),
    /// Describe the cluster, check its health, elect preferred leaders, raise the feature level
    Cluster(cluster::ClusterArgs),
    /// Show nodes and reassignments, rebalance replicas, demote or decommission a node
    Node(node::NodeArgs),
    /// List, set and delete users for SCRAM authentication
    Users(users::UsersArgs),
    /// List, set and unset quotas of users, clients and IP addresses
    Quotas(quotas::QuotasArgs),
    /// Copy topics from Kafka or another Helix with the same offsets, and make them writable
    Mirror(mirror::MirrorArgs),
    /// Back up a running cluster to object storage or a folder, and restore it
    Backup(backup::BackupArgs),
    /// List, get, register, check and delete schemas; adopt those of another registry
    Schemas(schemas::SchemasArgs),
    /// List the topics in tiered storage, and attach them to a new cluster
    Tier(tier::TierArgs),
    /// List and export the records of a log directory without a node, also of one that a node refuses
    Export(export::ExportArgs),
    /// Write an archive for a bug report, with the state of every node. It has no records and no secrets
    Report(report::ReportArgs),
    /// `acls` is parsed in `cli/mod.rs`, because it shares its name with a command for a single node.
    #[command(skip)]
    Acls(ConnectionArgs, AclsAction),
}

impl Tool {
    /// Runs the command, and writes its result to standard output.
    ///
    /// # Errors
    /// If a cluster can't be reached, or refuses.
    pub fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Topics(args) => block_on(Box::pin(args.run())),
            Self::Produce(args) => block_on(Box::pin(args.run())),
            Self::Consume(args) => block_on(Box::pin(args.run())),
            Self::Groups(args) => block_on(Box::pin(args.run())),
            Self::Transactions(args) => block_on(Box::pin(args.run())),
            Self::Configs(args) => block_on(Box::pin(args.run())),
            Self::Cluster(args) => block_on(Box::pin(args.run())),
            Self::Node(args) => block_on(Box::pin(args.run())),
            Self::Users(args) => block_on(Box::pin(args.run())),
            Self::Quotas(args) => block_on(Box::pin(args.run())),
            Self::Mirror(args) => block_on(Box::pin(args.run())),
            Self::Schemas(args) => block_on(Box::pin(args.run())),
            Self::Tier(args) => block_on(Box::pin(args.run())),
            Self::Export(args) => args.run(),
            Self::Report(args) => args.run(),
            Self::Backup(args) => block_on(Box::pin(args.run())),
            Self::Acls(connection, action) => block_on(Box::pin(action.run(connection))),
        }
    }
}

fn block_on(command: LocalBoxFuture<'_, Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::new(format!("can't start: {error}")))?.block_on(command)
}
