//! Starts the clients of a schedule, and finds those that don't finish.

use std::sync::Arc;

use helix_platform::watch;
use tokio::task::JoinSet;

use crate::clients::call::Nodes;
use crate::clients::keyed::Keyed;
use crate::clients::ledger::{Ledger, Partition};
use crate::clients::member::Member;
use crate::clients::offsets::Offsets;
use crate::clients::outputs::{Outputs, TOPICS};
use crate::clients::producer::Lane;
use crate::clients::reader::{self, Reader};
use crate::clients::{
    access, admin, dir_mover, mirror, mover, newcomers, schemas, sessions, shares, transactor,
};
use crate::plan::{GROUPS_PARTITIONS, Plan, SMALL_PARTITIONS, SMALL_TOPICS, TOPIC};
use crate::swarm::Disaster;
use crate::via_store::{self, maybe_steered};

/// The first lane number of topics that are created and deleted meanwhile.
const TEMPORARY_LANES: u32 = 1000;
/// The first lane number of producers that begin during or after the faults.
const NEW_LANES: u32 = 1_000_000;

pub(crate) struct Clients {
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
    readers: Vec<(Partition, watch::Receiver<i64>)>,
    /// These read all history once more after the last fault.
    late_readers: Vec<(Partition, Reader)>,
    outputs: Arc<Outputs>,
    /// Dropped with the simulation.
    reading: JoinSet<()>,
}

impl Clients {
    pub(crate) fn start(nodes: &Nodes, plan: &Plan, ledger: &Arc<Ledger>) -> Self {
        let stop = watch::Sender::new(false);
        let (mut tasks, mut reading) = (JoinSet::new(), JoinSet::new());
        let (mut readers, mut late_readers) = (Vec::new(), Vec::new());
        let (mut lane, any_client) = (0, || maybe_steered(nodes, plan.client_racks()));
        let small = plan.few_replicas.iter().flat_map(|_| SMALL_TOPICS);
        let small = small.map(|(topic, _)| (topic, SMALL_PARTITIONS, &plan.producers[..1]));
        let topics = [(TOPIC, plan.partitions, &plan.producers[..])].into_iter().chain(small);
        let partitions = topics.flat_map(|(topic, count, producers)| {
            (0..count).map(move |number| (Partition { topic: topic.to_owned(), number }, producers))
        });
        for (partition, producers) in partitions {
            for habits in producers {
                let producer = Lane::new(any_client(), Arc::clone(ledger), partition.clone(), *habits, lane);
                tasks.spawn(producer.run(stop.subscribe()));
                lane += 1;
            }
            let habits = reader::Habits {
                retention: plan.retention_bytes.is_some() || plan.extras.deletes_records,
                has_session: plan.extras.fetch_sessions,
                lags: false,
            };
            let new_reader =
                |habits| Reader::new(any_client(), Arc::clone(ledger), partition.clone(), habits);
            if plan.extras.lagging_reader {
                reading.spawn(new_reader(reader::Habits { lags: true, ..habits }).run());
            }
            if plan.extras.store.is_some() {
                reading.spawn(new_reader(habits).run_in_circles());
                late_readers.push((partition.clone(), new_reader(habits)));
            }
            let reader = new_reader(habits);
            readers.push((partition, reader.position()));
            reading.spawn(reader.run());
        }
        let offsets = Offsets::new(Arc::clone(ledger), GROUPS_PARTITIONS);
        for (number, members) in plan.consumer_groups.iter().enumerate() {
            for _ in 0..*members {
                let (nodes, offsets) = (nodes.clone(), Arc::clone(&offsets));
                let member = Member::new(
                    nodes,
                    offsets,
                    &format!("group-{number}"),
                    TOPIC,
                    plan.partitions,
                    number % 2 == plan.first_mixed_group,
                );
                tasks.spawn(member.run(stop.subscribe()));
            }
        }
        let keyed = Keyed {
            nodes: nodes.clone(),
            ledger: Arc::clone(ledger),
            plan: plan.compaction,
            node_count: plan.machines(),
            begun: tokio::time::Instant::now(),
        };
        reading.spawn(keyed.clone().read());
        reading.spawn(keyed.clone().read());
        tasks.spawn(Keyed { nodes: any_client(), ..keyed }.write(stop.subscribe()));
        let outputs = Outputs::new(nodes.clone(), Arc::clone(ledger));
        for (number, raises_epoch) in (0..).zip(&plan.transactors) {
            tasks.spawn(transactor::run(
                any_client(),
                Arc::clone(&outputs),
                number,
                *raises_epoch,
                stop.subscribe(),
            ));
        }
        for topic in TOPICS.into_iter().filter(|_| !plan.transactors.is_empty()) {
            reading.spawn(Arc::clone(&outputs).read(topic, plan.machines()));
        }
        let mut clients = Self { tasks, stop, readers, late_readers, outputs, reading };
        clients.start_others(nodes, plan, ledger);
        clients
    }

    /// Starts administrators, and clients that come and go.
    fn start_others(&mut self, nodes: &Nodes, plan: &Plan, ledger: &Arc<Ledger>) {
        let Self { tasks, stop, readers, .. } = self;
        let partitions: Vec<Partition> = readers.iter().map(|(partition, _)| partition.clone()).collect();
        let (nodes, ledger, stop) = (|| nodes.clone(), || Arc::clone(ledger), || stop.subscribe());
        if let Some(pause_ms) = plan.elections_pause_ms {
            tasks.spawn(admin::elect(nodes(), pause_ms, stop()));
        }
        if let Some(pause_ms) = plan.moves_pause_ms {
            tasks.spawn(mover::run(nodes(), pause_ms, stop()));
        }
        if !plan.fleet.dirs.is_empty() {
            tasks.spawn(dir_mover::run(nodes(), plan.machines(), stop()));
        }
        if plan.topics_come_and_go {
            tasks.spawn(admin::create_and_delete(nodes(), ledger(), TEMPORARY_LANES, stop()));
        }
        if plan.extras.deletes_records {
            tasks.spawn(admin::delete_records(nodes(), ledger(), partitions[0].clone(), stop()));
        }
        if plan.extras.quotas {
            tasks.spawn(access::change_quotas(nodes(), stop()));
        }
        let may_lose = plan.few_replicas.is_some() || plan.disaster != Disaster::None;
        if plan.extras.acls {
            tasks.spawn(access::trespass(nodes(), ledger(), stop()));
            tasks.spawn(sessions::run(nodes(), may_lose, stop()));
        }
        if plan.extras.schemas {
            tasks.spawn(schemas::run(nodes(), may_lose, stop()));
        }
        if plan.extras.shares {
            tasks.spawn(shares::run(nodes(), ledger(), stop()));
        }
        if plan.extras.mirror {
            tasks.spawn(mirror::run(nodes(), ledger(), stop()));
        }
        if plan.extras.via_store.is_some() {
            tasks.spawn(via_store::switch(nodes(), stop()));
            // A quota holds a request back even after its connection has ended, in any topic.
            if !plan.extras.quotas {
                tasks.spawn(via_store::produce_orderly(nodes(), plan.client_racks(), ledger(), stop()));
            }
        }
        let first_lane = NEW_LANES + partitions.len() as u32;
        let newcomers = maybe_steered(&nodes(), plan.client_racks());
        tasks.spawn(newcomers::run(newcomers, ledger(), partitions, first_lane, stop()));
    }

    /// Tells all clients to finish. After the last fault, every partition must take a record from a new producer.
    pub(crate) fn finish(&mut self, nodes: &Nodes, ledger: &Arc<Ledger>) {
        self.stop.send_replace(true);
        for (lane, (partition, _)) in (NEW_LANES..).zip(&self.readers) {
            self.tasks.spawn(newcomers::write(nodes.clone(), Arc::clone(ledger), partition.clone(), lane));
        }
        for (partition, reader) in self.late_readers.drain(..) {
            self.readers.push((partition, reader.position()));
            self.reading.spawn(reader.run());
        }
    }

    /// Checks that all clients have finished, and names one that has not.
    pub(crate) fn unfinished(&mut self, ledger: &Ledger) -> Result<(), String> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended.map_err(|error| format!("the task of a client failed: {error}"))?;
        }
        self.outputs.has_ended_all()?;
        if !self.tasks.is_empty() {
            return Err(format!("clients that wait for responses: {}", self.tasks.len()));
        }
        for (partition, position) in &self.readers {
            let (position, end) = (position.get(), ledger.end(partition));
            if position < end {
                return Err(format!("{partition:?} is read to {position} of {end}"));
            }
        }
        Ok(())
    }
}
