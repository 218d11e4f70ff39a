//! A simulation from the founding of the cluster to the final checks: machines, network, clients and faults.

mod members;

use std::sync::Arc;
use std::time::Duration;

use helix_platform::config::{Peer, ServerConfig};
use helix_platform::levels::{Level, SupportedLevels};
use helix_replication::controller::commands::METADATA_GROUP;
use helix_server::cli::{self, Command};
use rand::Rng;
use tokio::time::Instant;

use crate::clients::call::Nodes;
use crate::clients::ledger::{Ledger, Partition, TEMPORARY};
use crate::clients::{access, admin, keyed, outputs, producer};
use crate::coverage::Coverage;
use crate::crowd::Clients;
use crate::faults::Faults;
use crate::machine::Machine;
use crate::machine::dirs::DirFault;
use crate::network::{LinkConditions, Network, Place};
use crate::plan::{GROUPS_PARTITIONS, Plan, SMALL_PARTITIONS, SMALL_TOPICS, Shrinking, TOPIC};
use crate::sickness::Visitors;
use crate::store::Store;
use crate::swarm::Disaster;
use crate::via_store::{self, ViaStore};
use crate::witness::{Promises, Seen, Witness};

/// The cluster must recover within this time after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// A few schedules write far more messages than this, and their readers and moves need longer.
const USUAL_MESSAGES: u64 = 20_000;
const TIME_PER_FURTHER_MESSAGE: Duration = Duration::from_millis(5);
/// Time between two attempts of the operator after the last fault.
const FORCE_INTERVAL: Duration = Duration::from_secs(5);

/// The simulated machines, network and clients' view of the nodes.
pub(crate) struct World {
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: Network,
    pub(crate) store: Store,
    pub(crate) witness: Arc<Witness>,
    pub(crate) nodes: Nodes,
    /// The addresses of all machines.
    pub(crate) peers: Vec<Peer>,
    /// New nodes would need TLS.
    is_closed: bool,
    stranger: Option<Machine>,
    /// With the directories that were added and lost since.
    pub(crate) plan: Plan,
    pub(crate) coverage: Coverage,
    pub(crate) has_lost_machines: bool,
}

/// The result of a schedule.
#[derive(Debug, Clone)]
pub(crate) struct Outcome {
    pub(crate) verdict: Option<String>,
    pub(crate) steps: u64,
    pub(crate) acknowledged: u64,
    pub(crate) simulated: Duration,
    pub(crate) seen: Seen,
    pub(crate) coverage: Coverage,
    /// A hash of all events: equal if a seed runs twice.
    pub(crate) fingerprint: u64,
}

impl World {
    pub(crate) fn new(plan: &mut Plan) -> Self {
        let mut seed = || plan.random.next_u64();
        let network = Network::new(seed(), plan.machines() + 1);
        network.set_conditions(plan.conditions);
        let witness = Witness::new(Plan::promises(plan));
        let configs: Vec<ServerConfig> = (0..plan.machines()).map(|place| config(place, plan)).collect();
        let peer = |config: &ServerConfig| {
            Some(Peer { node: config.node_id, address: config.peer_advertise.clone()? })
        };
        let peers = configs.iter().filter_map(peer).collect();
        let (sizes, has_streams) = (plan.sizes, plan.extras.streams);
        let mut seed = || plan.random.next_u64();
        let mut machines: Vec<Machine> = configs
            .into_iter()
            .map(|config| Machine::new(seed(), network.clone(), config, sizes, Arc::clone(&witness)))
            .collect();
        machines[plan.nodes..].iter_mut().for_each(|machine| machine.is_spare = true);
        let nodes = Nodes::new(
            seed(),
            machines.iter().map(Machine::endpoint).collect(),
            has_streams,
            Arc::clone(&witness),
        );
        let store = Store::new(plan.extras.store.unwrap_or(0), Arc::clone(&witness));
        machines.iter().for_each(|machine| machine.set_store(&store));
        if let Some(seed) = plan.extras.store.filter(|seed| seed % 13 == 5) {
            machines[seed as usize % machines.len()].set_store(&store.unmounted());
        }
        Self {
            machines,
            network,
            store,
            witness,
            nodes,
            peers,
            is_closed: plan.extras.acls,
            stranger: None,
            plan: plan.clone(),
            coverage: Coverage::of(plan),
            has_lost_machines: false,
        }
    }

    /// A further node founds a cluster by mistake, and then gets the addresses of this one.
    pub(crate) async fn start_stranger(&mut self, plan: &Plan) {
        let witness = Witness::new(Promises { founders: 1, ..plan.promises() });
        let alone =
            ServerConfig { peers: Vec::new(), only_joins: false, ..config(self.machines.len(), plan) };
        let mut machine = Machine::new(0, self.network.clone(), alone, plan.sizes, witness);
        machine.set_store(&self.store);
        machine.start();
        let level =
            |machine: &Machine| Some(machine.endpoint().get()?.services.broker.image().levels().helix());
        while level(&machine) != Some(Level::NEWEST) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        machine.kill_process();
        machine.only_join(&self.peers);
        machine.start();
        self.stranger = Some(machine);
    }

    pub(crate) fn harm_dir(&mut self, place: Place, number: usize, fault: DirFault) {
        tracing::info!(?fault, node = place + 1, number, "injecting a fault of a directory");
        let id = self.machines[place].harm_dir(number, fault);
        self.coverage.note_dir_fault(fault);
        if fault == DirFault::Lost {
            self.plan.fleet.lost_dirs.push(id);
            self.witness.keep_former_logs(place);
            self.machines[place].take_properties(config(place, &self.plan));
        }
    }

    /// Restarts a node with the directory that it has given up last, at a further path.
    pub(crate) fn return_dir(&mut self, place: Place) {
        let Some(id) = self.machines[place].return_dir() else { return };
        tracing::info!(node = place + 1, id, "a directory that was given up is back");
        self.plan.fleet.lost_dirs.retain(|lost| *lost != id);
        self.add_dir(place);
        self.machines[place].start();
    }

    /// The next process gets a blank primary beside its other directories.
    pub(crate) fn lose_primary(&mut self, place: Place) {
        tracing::info!(node = place + 1, "the primary directory is lost");
        self.witness.keep_former_logs(place);
        let secondaries = self.machines[place].take_secondaries();
        self.lose_disk(place, false);
        self.machines[place].adopt(secondaries);
    }

    /// For its next process.
    pub(crate) fn add_dir(&mut self, place: Place) {
        self.plan.fleet.dirs[place] += 1;
        self.machines[place].take_properties(config(place, &self.plan));
    }

    pub(crate) fn steps(&self) -> u64 {
        let disks: u64 = self.machines.iter().map(Machine::steps).sum();
        self.network.delivered() + disks + self.witness.events() + self.nodes.calls()
    }

    /// Whether every node belongs to the cluster.
    pub(crate) fn is_founded(&self) -> bool {
        let founded =
            |machine: &Machine| machine.state().is_some_and(|state| state.founding.founded().is_some());
        self.members().all(|place| founded(&self.machines[place]))
    }

    /// Whether a node may have lost data that no leader has confirmed since.
    pub(crate) fn is_suspect(&self, place: Place) -> bool {
        let recovering =
            |machine: &Machine| machine.state().is_some_and(|state| !state.recovering.is_nothing());
        let machine = &self.machines[place];
        self.witness.has_crashed(place) || machine.distrusts_disk() || recovering(machine)
    }

    /// The topics whose partitions have up to this many replicas.
    pub(crate) fn topics_with_up_to(&self, replicas: usize) -> Vec<String> {
        let Some(services) = self.nodes.services().into_iter().next() else { return Vec::new() };
        let image = services.broker.image();
        let few = image
            .topics()
            .filter(|topic| topic.partitions.iter().any(|one| image.expected_in_sync(one) <= replicas));
        few.map(|topic| topic.name.clone()).collect()
    }
}

impl World {
    /// The highest feature level in force that a node knows of.
    pub(crate) fn level(&self) -> Level {
        let levels = self.nodes.services().into_iter().map(|node| node.broker.image().levels().helix());
        levels.max().unwrap_or(Level::FIRST)
    }

    /// Whether every node knows that the cluster has been raised to the newest feature level.
    fn is_raised(&self) -> Result<(), String> {
        let nodes = self.nodes.services();
        let raised = nodes.iter().filter(|node| node.broker.image().levels().helix() >= Level::NEWEST);
        match raised.count() {
            count if count == self.members().count() => Ok(()),
            count => Err(format!("the feature level is raised on {count} nodes")),
        }
    }

    /// Whether no node keeps a cleaned segment that belongs to no clean section: nothing would ever delete
    /// it.
    fn names_all_cleaned_segments(&self) -> Result<(), String> {
        match self.nodes.services().iter().map(|node| node.broker.loose_pieces()).sum::<usize>() {
            0 => Ok(()),
            count => Err(format!("{count} cleaned segments belong to no clean section")),
        }
    }

    /// With several wrong clocks, nodes may disagree on the time by this much, and records age that much
    /// later.
    fn clock_doubt(&self) -> Duration {
        let off_ms = Vec::from_iter(
            self.machines.iter().map(|it| it.clock_off_ms().unsigned_abs()).filter(|ms| *ms > 0),
        );
        Duration::from_millis(if off_ms.len() > 1 { off_ms.iter().sum() } else { 0 })
    }

    fn note_deleted_groups(&self) {
        let Some(services) = self.nodes.services().into_iter().next() else { return };
        let image = services.broker.image();
        let exists = |group| {
            image.topics().any(|topic| topic.partitions.iter().any(|partition| partition.group == group))
        };
        self.witness
            .note_deleted(|group| group != METADATA_GROUP && image.was_allocated(group) && !exists(group));
    }
}

/// A node's configuration, except for the sizes that the seed chooses.
fn config(place: Place, plan: &Plan) -> ServerConfig {
    let peers: Vec<String> =
        (0..plan.nodes).map(|other| format!("{}@{}", other + 1, Network::address(other))).collect();
    let (id, peers) = ((place + 1).to_string(), peers.join(","));
    let (listen, peer_address) = (format!("node{place}:9092"), Network::address(place));
    let retention = plan.retention_bytes.map_or(-1, u64::cast_signed);
    let retention = format!("log.retention.bytes={retention}");
    let returns = format!("auto.leader.rebalance.enable={}", plan.leader_return_delay_ms.is_some());
    let return_delay =
        format!("helix.leader.return.delay.ms={}", plan.leader_return_delay_ms.unwrap_or_default());
    let groups_partitions = format!("offsets.topic.num.partitions={GROUPS_PARTITIONS}");
    let groups_replicas = plan.few_replicas.map_or(3, |few| few.of_groups);
    let groups_replicas = format!("offsets.topic.replication.factor={groups_replicas}");
    let mut words = vec![
        "helix-server",
        "--node-id",
        &id,
        "--peers",
        &peers,
        "--listen",
        &listen,
        "--peer-advertise",
        &peer_address,
    ];
    words.extend(plan.named_durability().into_iter().flat_map(|mode| ["--write-durability", mode]));
    for setting in [
        "helix.shards=2",
        "helix.disk.reserve.bytes=1048576",
        "helix.commit.timeout.ms=8000",
        "default.replication.factor=3",
        "helix.batch.max.bytes=65536",
        // Some messages are longer than this.
        "helix.peer.bulk.bytes=15000",
        "message.max.bytes=100000",
        "helix.wal.reclaim.interval.ms=1500",
        "log.retention.check.interval.ms=700",
        "offsets.retention.check.interval.ms=1900",
        "group.initial.rebalance.delay.ms=300",
        "group.min.session.timeout.ms=1000",
        "group.share.record.lock.duration.ms=3000",
        "group.share.delivery.count.limit=10",
        "group.consumer.session.timeout.ms=3000",
        "group.consumer.assignment.interval.ms=200",
        "helix.coordinator.log.bytes=3000",
        &groups_partitions,
        &retention,
        &returns,
        &return_delay,
    ] {
        words.extend(["--set", setting]);
    }
    // Such a cluster may be left with fewer nodes before the topic exists. Only the default follows the nodes.
    if plan.shrinking != Shrinking::Main && plan.disaster == Disaster::None {
        words.extend(["--set", &groups_replicas]);
    }
    if plan.extras.acls {
        words.extend([
            "--set",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ]);
        words.extend(["--set", "allow.everyone.if.no.acl.found=true", "--set", "helix.peer.security=plain"]);
    }
    let (raise_after_ms, newest) = plan.releases.clone().unwrap_or_default();
    let raise_after = format!("helix.levels.raise.after.ms={raise_after_ms}");
    words.extend(["--set", &raise_after]);
    let tombstones = format!("log.cleaner.delete.retention.ms={}", plan.compaction.delete_retention_ms);
    words.extend(["--set", &tombstones]);
    if plan.extras.store.is_some() {
        words.extend(["--remote-store", "file:///simulated", "--set", "helix.remote.sweep.interval.ms=1000"]);
    }
    let mut own = plan.fleet.settings(place, place >= plan.nodes);
    own.extend(plan.extras.via_store.into_iter().flat_map(ViaStore::settings));
    own.extend(plan.max_transaction_ms.map(|ms| format!("transaction.max.timeout.ms={ms}")));
    words.extend(own.iter().flat_map(|setting| ["--set", setting]));
    match cli::parse([], words.into_iter().map(Into::into)) {
        Ok(Command::Run(mut config)) => {
            config.levels = SupportedLevels::up_to(newest.get(place).copied().unwrap_or(Level::NEWEST));
            config.broker.transaction_state_log_num_partitions = GROUPS_PARTITIONS;
            plan.compaction.configure(&mut config);
            *config
        }
        other => panic!("invalid configuration of a simulated node: {other:?}"),
    }
}

/// Runs one schedule.
pub(crate) async fn run(mut plan: Plan) -> Outcome {
    let started = Instant::now();
    let mut world = World::new(&mut plan);
    let ledger = Ledger::new(Arc::clone(&world.witness));
    for machine in &mut world.machines {
        machine.start();
    }
    let mut faults = Faults::new(&plan);
    let verdict = run_phases(&mut world, &mut faults, &plan, &ledger).await;
    if let Err(text) = verdict {
        world.witness.report_violation(text);
    }
    Outcome {
        verdict: world.witness.verdict(),
        steps: world.steps(),
        acknowledged: ledger.count(),
        simulated: started.elapsed(),
        seen: world.witness.seen(),
        coverage: world.coverage.clone(),
        fingerprint: world.witness.fingerprint(),
    }
}

async fn run_phases(
    world: &mut World,
    faults: &mut Faults,
    plan: &Plan,
    ledger: &Arc<Ledger>,
) -> Result<(), String> {
    found(world, plan, ledger).await?;
    let steps_before = world.steps();
    if plan.extras.via_store.is_some() {
        via_store::switch_on(world).await;
    }
    let visitors = sicken(world, plan, ledger).await?;
    if plan.extras.store.is_some_and(|seed| seed % 2 == 0 || plan.extras.via_store.is_some()) {
        prepare_object_deletion(world, ledger).await;
    }
    let steps = plan.steps + world.steps() - steps_before;
    if plan.fleet.has_stranger {
        world.start_stranger(plan).await;
    }
    if let Some(bytes) = plan.fleet.small_disk_bytes {
        world.machines[plan.machines() - 1].set_disk_bytes(bytes);
    }
    // Moves need a node more than there are replicas.
    world.join();
    if let Some(place) = plan.fleet.first_death {
        faults.begin_healing(world, place).await;
    }
    world.store.mood.lock().is_faulty = true;
    let mut clients = Clients::start(&world.nodes, plan, ledger);
    let delays = plan
        .extras
        .via_store
        .map(|_| tokio::spawn(via_store::delay_calls(world.network.clone(), world.nodes.clone())));
    while world.steps() < steps && world.witness.verdict().is_none() {
        faults.next(world).await;
    }
    if let Some(delays) = delays {
        delays.abort();
        world.network.delay_calls(Duration::ZERO);
    }
    if plan.disaster != Disaster::None {
        faults.lose_machines(world);
    }
    if plan.disaster == Disaster::DisturbedRecovery {
        faults.disturb_recovery(world).await;
    }
    world.store.mood.lock().is_faulty = false;
    world.store.mood.lock().is_mounted = true;
    faults.heal(world).await;
    clients.finish(&world.nodes, ledger);
    settle(world, faults, ledger, &mut clients).await?;
    ledger.judge();
    world.has_asked_replicas()?;
    drop(clients);
    if let Some(visitors) = visitors.filter(|_| world.witness.verdict().is_none()) {
        visitors.judge_ages().await?;
    }
    // Both parts of a split cluster would use the store.
    let is_fit =
        world.witness.verdict().is_none() && world.members().count() >= 3 && plan.extras.store.is_none();
    if let Some(epilogue) = plan.epilogue.filter(|_| is_fit) {
        return epilogue.run(world).await;
    }
    tokio::time::timeout(RECOVERY_TIMEOUT, empty_store(world, faults))
        .await
        .map_err(|_| "objects remain after their topics were deleted".to_owned())
}

/// Begins the lasting sickness, if the plan has one, and demands progress while it is the only fault.
async fn sicken(world: &mut World, plan: &Plan, ledger: &Ledger) -> Result<Option<Visitors>, String> {
    let Some((place, sickness)) = plan.sickness else { return Ok(None) };
    world.coverage.note_sickness(sickness);
    world.network.set_conditions(LinkConditions { delay_ms: 2, ..LinkConditions::default() });
    let arrival =
        tokio::time::timeout(RECOVERY_TIMEOUT, Visitors::arrive(world, ledger, plan.few_replicas.is_none()));
    let visitors = arrival.await.map_err(|_| "a healthy cluster serves nobody")?;
    // A founder that has registered late joins like a new node. Until it votes, the metadata needs both others.
    let voting = async {
        while !world.has_spare_voter() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(RECOVERY_TIMEOUT, voting).await.map_err(|_| "the metadata gets no third voter")?;
    // These clients lose responses, and some jobs of these nodes take seconds.
    visitors.endure(world, ledger, (place, sickness), sickness.limit() + Duration::from_secs(10)).await?;
    world.network.set_conditions(plan.conditions);
    Ok(Some(visitors))
}

/// Nodes need seconds to prove their store, and many schedules are shorter. This one begins with an object
/// deletion under way.
async fn prepare_object_deletion(world: &World, ledger: &Ledger) {
    let partition = Partition { topic: format!("{TEMPORARY}-swept"), number: 0 };
    let preparing = async {
        admin::create(&world.nodes, ledger, &partition.topic, 1, 3).await;
        while world.store.segments().await.is_empty() {
            if let Some(leader) = world.nodes.connect_to_leader(&partition.topic, 0).await {
                producer::write_plain(&leader, &partition).await;
            }
            // The pause until the next record.
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        admin::delete(&world.nodes, &partition.topic).await;
    };
    // The feature level may be too low.
    let _is_late = tokio::time::timeout(FORCE_INTERVAL, preparing).await;
}

async fn empty_store(world: &mut World, faults: &mut Faults) {
    if world.witness.verdict().is_some() || world.store.segments().await.is_empty() {
        return;
    }
    world.witness.allow_deletions();
    for topic in world.topics_with_up_to(usize::MAX).iter().filter(|it| !it.starts_with('_')) {
        admin::delete(&world.nodes, topic).await;
    }
    while !world.store.segments().await.is_empty() {
        faults.reap(world).await;
        world.machines.iter_mut().for_each(Machine::start);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until the cluster is founded and has its topic. Until then, the quality of the links is the only
/// disturbance.
async fn found(world: &World, plan: &Plan, ledger: &Ledger) -> Result<(), String> {
    let founding = async {
        let replicas = if plan.shrinking == Shrinking::Main { 2 } else { 3 };
        admin::create(&world.nodes, ledger, TOPIC, plan.partitions, replicas).await;
        for (topic, replicas) in plan.few_replicas.iter().flat_map(|_| SMALL_TOPICS) {
            admin::create(&world.nodes, ledger, topic, SMALL_PARTITIONS, replicas).await;
        }
        keyed::create(&world.nodes, ledger, plan.compaction, replicas).await;
        if !plan.transactors.is_empty() {
            outputs::create(&world.nodes, ledger, replicas).await;
        }
        let pairs = match plan.shrinking {
            Shrinking::None => Vec::new(),
            Shrinking::Small => SMALL_TOPICS.map(|it| it.0).into(),
            Shrinking::Main if plan.transactors.is_empty() => vec![TOPIC, keyed::TABLE],
            Shrinking::Main => [[TOPIC, keyed::TABLE], outputs::TOPICS].concat(),
        };
        for topic in pairs {
            admin::configure(&world.nodes, Some(topic), &[(admin::ISR_SHRINK, "true")]).await;
        }
        if plan.extras.acls {
            admin::create(&world.nodes, ledger, access::CLOSED, 1, 3).await;
            access::create_acls(&world.nodes, TOPIC, plan.nodes).await;
        }
    };
    tokio::time::timeout(RECOVERY_TIMEOUT, founding)
        .await
        .map_err(|_| "the cluster is not founded in time".to_owned())
}

/// Waits until all sent messages are acknowledged and read, all replicas agree, and lost disks are replaced.
async fn settle(
    world: &mut World,
    faults: &mut Faults,
    ledger: &Arc<Ledger>,
    clients: &mut Clients,
) -> Result<(), String> {
    let for_copying = TIME_PER_FURTHER_MESSAGE * ledger.count().saturating_sub(USUAL_MESSAGES) as u32;
    let mut deadline = Instant::now() + RECOVERY_TIMEOUT;
    let mut extra_time = world.clock_doubt() + for_copying;
    let mut force_at = Instant::now() + FORCE_INTERVAL;
    loop {
        if Instant::now() >= force_at {
            // Nodes get some time to repair each other.
            if Instant::now() + RECOVERY_TIMEOUT * 3 / 4 >= deadline {
                faults.drop_corrupt_records(world);
            }
            let was_recovering = faults.has_replaced_machines().is_err();
            faults.follow_plan(world).await;
            force_at += FORCE_INTERVAL;
            // The machines that replace the lost ones join only now, and have yet to get their share.
            if was_recovering && faults.has_replaced_machines().is_ok() {
                deadline = deadline.max(Instant::now() + RECOVERY_TIMEOUT);
            }
        }
        faults.reap(world).await;
        for machine in &mut world.machines {
            machine.start();
        }
        if world.witness.verdict().is_some() {
            return Ok(());
        }
        world.note_deleted_groups();
        world.retire_removed();
        let is_whole = clients
            .unfinished(ledger)
            .and_then(|()| faults.has_replaced_machines())
            .and_then(|()| world.has_regained_replicas())
            .and_then(|()| world.is_still())
            .and_then(|()| world.witness.agreement())
            .and_then(|()| world.has_members(1))
            .and_then(|()| world.is_raised());
        match is_whole.clone().and_then(|()| world.names_all_cleaned_segments()) {
            Ok(()) => return Ok(()),
            // A node keeps the cleaned segments that a damaged snapshot may have named until its next start.
            Err(_) if Instant::now() >= deadline && is_whole.is_ok() && faults.kill_damaged(world) => {
                deadline += RECOVERY_TIMEOUT;
            }
            Err(_) if Instant::now() >= deadline && !extra_time.is_zero() => {
                deadline += std::mem::take(&mut extra_time);
            }
            Err(reason) if Instant::now() >= deadline => {
                return Err(format!("{RECOVERY_TIMEOUT:?} after all faults were healed: {reason}"));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
