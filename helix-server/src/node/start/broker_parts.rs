//! Gathers the parts of the broker, and connects the metrics to them.

use std::sync::Arc;

use helix_api::handlers::{LargeResponses, Services};
use helix_api::monitor::survey::Surveyor;
use helix_broker::broker::fetch::lookup::{MAX_SEARCHES, inspections};
use helix_broker::broker::fetch::sessions::FetchSessions;
use helix_broker::broker::fetch::unless_stalled;
use helix_broker::broker::producer_ids::ProducerIds;
use helix_broker::broker::request_memory::Arrivals;
use helix_broker::broker::topics::placing::ChosenReplicas;
use helix_broker::broker::{Broker, BrokerParts, Budgets};
use helix_broker::coordinator::matcher::Matcher;
use helix_broker::coordinator::schema_registry::SchemaRegistry;
use helix_broker::coordinator::share::service::Shares;
use helix_broker::coordinator::{GroupCoordinators, TransactionCoordinators};
use helix_platform::budget::Budget;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::env::turns::Turns;
use helix_platform::ops::metrics::{BudgetSample, DiskTraffic, HistorySample, NodeSample};
use helix_platform::security::listener::Security;
use helix_platform::security::login::stand_in::SaltSecret;
use helix_platform::security::quota::meters::QuotaMeters;
use helix_platform::watch;
use helix_replication::cluster::ClusterLink;
use helix_replication::cluster::user_calls::UserCalls;
use helix_replication::log_dirs::LogDir;
use tokio::time::Instant;

use super::engine::Engine;
use crate::node::parts::Parts;

/// The budget for requests that are still arriving is that for pending requests, divided by this.
const ARRIVALS_SHARE: usize = 4;
/// Slow consumers get this fraction of the memory for fetches, so that they never hold up the others.
const SLOW_FETCH_SHARE: usize = 3;
/// Transactional producers without a coordinator hold at most this fraction of the memory for produce
/// requests.
const JOINING_SHARE: usize = 4;
/// The most requests of other nodes that are answered at a time. Further ones are refused, and repeated.
const MAX_NODE_REQUESTS: usize = 20_000;

/// The budget for large requests before a login. Ordinary logins are too small to need it.
const LOGIN_BYTES: usize = 1 << 20;
const MAX_PASSWORD_CHECKS: usize = 4;

/// What the node does for clients.
pub(crate) fn services(broker: Arc<Broker>, security: &Security) -> Arc<Services> {
    let (users, salt_secret) = (Arc::clone(security.users()), salt_secret(&broker.parts.founded));
    let matcher = Arc::new(Matcher::new(broker.env().clone()));
    let groups = Arc::new(GroupCoordinators::for_groups(Arc::clone(&broker), Arc::clone(&matcher)));
    let transactions = Arc::new(TransactionCoordinators::for_transactions(Arc::clone(&groups)));
    Arc::new(Services {
        commit: env!("BUILT_FROM"),
        schemas: SchemaRegistry::new(Arc::clone(&broker)),
        turns: Turns::new(broker.env().clone()),
        large_responses: LargeResponses::new(broker.budgets().large_responses.clone()),
        refused_connections: Default::default(),
        shares: Arc::new(Shares::new(Arc::clone(&groups))),
        broker,
        groups,
        transactions,
        matcher,
        users,
        salt_secret,
        journal: Default::default(),
        recovery: Default::default(),
    })
}

/// Runs the coordinators of all kinds until `stop` is true.
pub(crate) fn coordinate(
    services: &Services,
    stop: watch::Receiver<bool>,
) -> impl Future<Output = ()> + use<> {
    let groups = Arc::clone(&services.groups).follow_leadership(stop.clone());
    let schemas = Arc::clone(&services.schemas.coordinators).follow_leadership(stop.clone());
    let transactions = Arc::clone(&services.transactions).follow_leadership(stop);
    let shares = Arc::clone(&services.shares);
    async move {
        futures_util::future::join3(groups, transactions, schemas).await;
        shares.stop().await;
    }
}

/// The secret for the salts of unknown names. The ids of the founding disks are random, never change, and are
/// shown only to clients that may list the users anyway.
fn salt_secret(founded: &FoundedCluster) -> SaltSecret {
    let disks = founded.members.iter().flat_map(|member| member.replica.0.to_be_bytes());
    SaltSecret::of(&founded.cluster.as_bytes().iter().copied().chain(disks).collect::<Vec<u8>>())
}

/// Gathers the parts of the broker.
pub(crate) fn gather(
    parts: &Parts,
    engine: &Engine,
    producer_ids: ProducerIds,

    founded: Arc<FoundedCluster>,
) -> BrokerParts {
    let broker = &parts.config.broker;
    let memory = broker.memory();
    BrokerParts {
        env: parts.env.clone(),
        node: parts.config.node_id,
        started: Instant::now(),
        founded,
        config: Arc::clone(&parts.live),
        image: Arc::clone(&parts.image),
        leaders: Arc::clone(&parts.leaders),
        partitions: Arc::clone(&parts.partitions),
        liveness: Arc::clone(&parts.liveness),
        cluster: engine.cluster.clone(),
        shards: parts.shards.clone(),
        controller: engine.controller.clone(),
        producer_ids,
        metadata_applied: engine.metadata_applied.clone(),
        starts: Default::default(),
        dirs: Arc::clone(&engine.dirs),
        repairs: engine.repairs.clone(),
        tier: Arc::clone(&engine.tier),
        leader_requests: engine.leader_requests.clone(),
        user_calls: UserCalls::new(engine.cluster.clone(), &parts.env),
        planned: Default::default(),
        chosen: ChosenReplicas::default(),
        budgets: Budgets {
            produce_arrivals: Arrivals::new(memory.produce_bytes / ARRIVALS_SHARE),
            produce_bytes: Budget::new(memory.produce_bytes),
            produce_requests: Budget::new(broker.produce_max_pending_requests),
            other_arrivals: Arrivals::new(memory.request_bytes / ARRIVALS_SHARE),
            other_requests: Budget::new(memory.request_bytes),
            login_arrivals: Arrivals::new(LOGIN_BYTES),
            login_requests: Budget::new(LOGIN_BYTES),
            fetch: Budget::new(memory.fetch_bytes - memory.fetch_bytes / SLOW_FETCH_SHARE),
            slow_fetch: Budget::new(memory.fetch_bytes / SLOW_FETCH_SHARE),
            searches: Budget::new(MAX_SEARCHES),
            inspections: Budget::new(inspections(parts.shards.cores(), broker.memory_bytes)),
            costly_search: Budget::new(1),
            costly_inspection: Budget::new(1),
            password_checks: Budget::new(MAX_PASSWORD_CHECKS),
            answers: Budget::new(memory.response_bytes),
            large_responses: Budget::new(memory.response_bytes),
            connection_buffers: Budget::new(memory.connection_buffer_bytes),
            joining_bytes: Budget::new(memory.produce_bytes / JOINING_SHARE),
            node_requests: Budget::new(MAX_NODE_REQUESTS),
            forwarded_bytes: Budget::new(memory.produce_bytes),
        },
        fetch_sessions: Arc::new(FetchSessions::new(broker.max_incremental_fetch_session_cache_slots)),
        metrics: Arc::clone(&parts.metrics),
        denials: Arc::clone(&parts.denials),
        quota_meters: QuotaMeters::default(),
        connections: 0.into(),
    }
}

/// Connects the metrics to budgets, WAL, topics and consumer groups.
pub(crate) fn watch_metrics(parts: &Parts, services: &Arc<Services>, cluster: &ClusterLink) {
    let broker = &services.broker;
    let (surveyor, surveyed) = (Arc::new(Surveyor::new()), Arc::downgrade(services));
    parts.metrics.watch_survey(Box::new(move || {
        let (surveyor, services) = (Arc::clone(&surveyor), surveyed.upgrade());
        Box::pin(async move {
            // The survey may read the log, and the other metrics have to show a stalled disk.
            let services = services?;
            unless_stalled(&services.broker, surveyor.survey(Arc::clone(&services))).await.ok()?
        })
    }));
    watch_logs(parts, broker);
    let budgets = broker.budgets().clone();
    let rooms = services.rooms();
    let sessions = Arc::clone(broker.fetch_sessions());
    let (partitions, cluster) = (Arc::clone(&parts.partitions), cluster.clone());
    let peer_limit = parts.config.broker.memory().peer_bytes;
    let image = Arc::clone(&parts.image);
    let (config, live) = (Arc::clone(&parts.config), Arc::clone(&parts.live));
    parts.metrics.watch_node(move || {
        let budget = |name, budget: &Budget| BudgetSample {
            name,
            used: budget.used() as u64,
            limit: budget.limit() as u64,
        };
        let arrivals = |name, arrivals: &Arrivals| BudgetSample {
            name,
            used: arrivals.used() as u64,
            limit: arrivals.limit() as u64,
        };
        NodeSample {
            open: config.open_ways(&live.get()).to_vec(),
            groups: partitions.len() as u64 + 1,
            level: image.load().levels().helix().0,
            unknown_messages: cluster.unknown_messages(),
            producer_bytes: partitions.all().iter().map(|view| view.producer_bytes()).sum(),
            budgets: [
                budget("produce", &budgets.produce_bytes),
                arrivals("produce_arriving", &budgets.produce_arrivals),
                budget("produce_requests", &budgets.produce_requests),
                budget("produce_forwarded", &budgets.forwarded_bytes),
                BudgetSample {
                    name: "fetch_sessions",
                    used: sessions.len() as u64,
                    limit: sessions.slots() as u64,
                },
                budget("requests", &budgets.other_requests),
                arrivals("requests_arriving", &budgets.other_arrivals),
                budget("fetch", &budgets.fetch),
                budget("slow_fetch", &budgets.slow_fetch),
                budget("answers", &budgets.answers),
                budget("large_responses", &budgets.large_responses),
                budget("connection_buffers", &budgets.connection_buffers),
                BudgetSample {
                    name: "peers",
                    used: cluster.receive_bytes_held() as u64,
                    limit: peer_limit as u64,
                },
            ]
            .into_iter()
            .chain(rooms.iter().map(|(name, room)| budget(name, &room.budget)))
            .collect(),
        }
    });
}

fn watch_logs(parts: &Parts, broker: &Broker) {
    let (dirs, tier) = (Arc::clone(broker.dirs()), Arc::clone(broker.tier()));
    parts.metrics.watch_wal(move || dirs.stats());
    parts.metrics.watch_disk_traffic(DiskTraffic::of_process);
    parts.metrics.watch_history(move || {
        let sum = |of: fn(&LogDir) -> u64| tier.dirs.all().map(|dir| of(dir)).sum();
        HistorySample {
            index_bytes: sum(|it| it.wal.index_bytes()),
            unsorted_segments: sum(|it| if it.is_offline() { 0 } else { it.wal.unsorted_segments() as u64 }),
            scrubbed_bytes: sum(|it| it.wal.scrubbed_bytes()),
            reads: sum(|it| it.env.disk_meter().reads()),
            tier: tier.sample(),
        }
    });
}
