//! The background jobs of a node: the name of each, and what follows a panic in it.

/// What the node does when a job panics or returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policy {
    /// After a panic, the job starts again. It keeps no state that it can't rebuild.
    Restarts,
    /// A panic stops the node, because the job's state is lost or half changed. The job may return.
    StopsNode,
    /// A panic stops the node, and so does a return before the shutdown.
    Essential,
}

macro_rules! jobs {
    ($($(#[$doc:meta])+ $job:ident = $name:literal, $policy:ident;)+) => {
        /// A long-lived task of a node. Some jobs have a task for each shard, log directory, peer or replica.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Job {
            $($(#[$doc])+ $job,)+
        }

        impl Job {
            /// Every job.
            pub const ALL: &'static [Self] = &[$(Self::$job),+];

            /// The job's name in the log, in metrics and in conditions.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$job => $name,)+
                }
            }

            const fn policy(self) -> Policy {
                match self {
                    $(Self::$job => Policy::$policy,)+
                }
            }
        }
    };
}

jobs! {
    /// Owns the Raft groups of one shard.
    Shard = "shard", Essential;
    /// Tells the shards which replicas to create, change or delete.
    Reconciler = "metadata_reconciler", Essential;
    /// Owns the state file.
    StateFile = "state_file_writer", Essential;
    /// Starts and stops the coordinators of groups, transactions and schemas.
    Coordinators = "coordinators", Essential;
    /// Owns the node's block of producer ids.
    ProducerIds = "producer_ids", Essential;
    /// Accepts the connections of clients.
    KafkaListener = "kafka_listener", Essential;
    /// Accepts the connections of other nodes.
    PeerListener = "peer_listener", Essential;
    /// Starts the senders to each new peer, and owns the thread of the control lane.
    PeerConnector = "peer_connector", Essential;
    /// Sends heartbeats, and detects missing ones.
    Heartbeats = "heartbeats", Essential;
    /// Learns from other nodes which partitions they lead.
    LeaderUpdates = "leader_updates", Essential;

    /// Stores terms and votes. A panic loses the requests that replicas wait for.
    VoteWriter = "vote_writer", StopsNode;
    /// Sends the messages of one lane to one peer. A panic may leave the lane's queue half changed.
    PeerSender = "peer_sender", StopsNode;
    /// Serves HTTP, the admin socket and the schema registry. A panic closes their ports.
    HttpListener = "http_listener", StopsNode;
    /// Takes a log directory offline, and brings it back. A panic may leave the shards using a failed one.
    LogDirWatch = "log_dir_watch", StopsNode;
    /// Moves replicas between log directories. A panic loses the list of the copies to delete.
    LogDirMoves = "log_dir_moves", StopsNode;
    /// Uploads the batches of topics that replicate through the store. They would wait for ever without it.
    SharedObjects = "shared_objects", StopsNode;

    /// Finds the conditions of this node, and collects those of the others.
    HealthCheck = "health_check", Restarts;
    /// Measures the free space of one log directory.
    DiskSpaceCheck = "disk_space_check", Restarts;
    /// Writes the small files that the next start relies on.
    RecoveryFiles = "recovery_files", Restarts;
    /// Reads changed certificates and users, and fetches the keys of identity providers.
    CredentialReload = "credential_reload", Restarts;
    /// Frees the space of deleted records in one log directory.
    Reclaimer = "wal_reclaimer", Restarts;
    /// Looks for corruption in one log directory.
    Scrubber = "wal_scrubber", Restarts;
    /// Notes when records have arrived in one log directory, for the compaction lags.
    ArrivalTimes = "arrival_times", Restarts;
    /// Restores corrupt entries from other nodes.
    Repairer = "log_repair", Restarts;
    /// Copies the clean sections of compacted partitions from other nodes.
    SnapshotTransfer = "snapshot_transfer", Restarts;
    /// Compacts partitions.
    LogCleaner = "log_cleaner", Restarts;
    /// Records the past hour for the console.
    ConsoleHistory = "console_history", Restarts;
    /// Counts the partitions that have yet to catch up after a start.
    CatchUpCheck = "catch_up_check", Restarts;
    /// Measures for how long the node has been ready.
    ReadinessCheck = "readiness_check", Restarts;
    /// Returns leaderships to preferred leaders.
    LeaderRebalance = "leader_rebalance", Restarts;
    /// Registers the node again at a higher feature level.
    Registration = "broker_registration", Restarts;
    /// Raises the feature levels.
    FeatureUpgrade = "feature_upgrade", Restarts;
    /// Asks the other nodes about those that this one can't reach.
    ReachabilityCheck = "reachability_check", Restarts;
    /// Announces this node's leaderships, and the other nodes, again to nodes that have missed some.
    LeaderAnnouncements = "leader_announcements", Restarts;
    /// Continues partitions with two replicas whose other disk was replaced.
    ReplicaRecovery = "replica_recovery", Restarts;
    /// Asks the metadata quorum to let a replica continue without its only partner.
    IsrShrink = "isr_shrink", Restarts;
    /// Paces the reassignments of the partitions that this node leads, and reports their completion.
    Reassignments = "reassignments", Restarts;
    /// On the active controller, plans re-replication, decommissioning and balancing.
    ClusterReconciler = "cluster_reconciler", Restarts;
    /// Checks tiered storage, and starts the uploads of each tiered replica.
    TieredStorage = "tiered_storage", Restarts;
    /// Uploads and trims one tiered replica.
    TieredReplica = "tiered_replica", Restarts;
    /// Deletes unused objects from tiered storage.
    ObjectDeletion = "object_deletion", Restarts;
    /// Re-replicates the replicas of an offline log directory into the other directories.
    LogDirRecovery = "log_dir_recovery", Restarts;
    /// Follows the log start offsets of the leaders while the disk is full.
    FullDiskRetention = "full_disk_retention", Restarts;
    /// Notes unclean recoveries of the schema registry's partition.
    SchemaLossCheck = "schema_loss_check", Restarts;
    /// Ends the transactions that no coordinator will end.
    HangingTransactions = "hanging_transactions", Restarts;
    /// Coordinates the groups, transactions or schemas of one internal partition. It restarts from the log.
    PartitionCoordinator = "partition_coordinator", Restarts;
    /// Stores the progress of one share group in one partition. The next fetch restarts it.
    SharePartition = "share_partition", Restarts;
    /// Prints the addresses of a development node once it is ready.
    DevAnnouncement = "dev_announcement", Restarts;
}

impl Job {
    /// Whether the job starts again after a panic. Otherwise the node stops.
    #[must_use]
    pub const fn restarts(self) -> bool {
        matches!(self.policy(), Policy::Restarts)
    }

    /// Whether the node must stop if the job returns before the shutdown.
    pub const fn is_essential(self) -> bool {
        matches!(self.policy(), Policy::Essential)
    }
}

#[test]
fn each_job_has_its_own_name() {
    let names = std::collections::BTreeSet::from_iter(Job::ALL.iter().map(|job| job.name()));
    assert_eq!(names.len(), Job::ALL.len());
}
