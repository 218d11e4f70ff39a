//! Each background job panics, and then runs again or stops its node. Sleeps pass in simulated time.

use helix_platform::env::Job;
use helix_platform::ops::metrics::Metrics;
use helix_server::node::NodeError;
use kafka_protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use serde_json::Value;
use tokio::time::sleep;

use super::disks::starts;
use super::shares::fetching;
use super::*;
use crate::job_faults::JobFaults;
use crate::machine::Ended;

const TESTED: Place = 0;
/// The tagged field in which `cluster health` requests the conditions of all nodes.
const CONDITIONS_TAG: i32 = 0x485C;
/// The jobs that have returned once a simulated node is ready.
const BRIEF: [Job; 4] = [Job::CatchUpCheck, Job::DevAnnouncement, Job::CredentialReload, Job::ConsoleHistory];
/// The jobs that run only for the clients that need them.
const ON_DEMAND: [Job; 2] = [Job::PartitionCoordinator, Job::SharePartition];
/// How often a wait looks at the cluster before it fails.
const ATTEMPTS: u32 = 600;

/// Starts a cluster that needs all jobs, with two log directories and a store. `doomed` panic as they start.
async fn cluster(doomed: &[Job]) -> (World, Arc<JobFaults>) {
    let mut plan = Plan { extras: Extras { store: Some(0), ..Extras::default() }, ..calm_plan(3, 0) };
    plan.fleet.dirs = vec![2; 3];
    let mut world = World::new(&mut plan);
    let faults = world.machines[TESTED].job_faults();
    doomed.iter().for_each(|job| faults.inject_panic(*job));
    world.machines.iter_mut().for_each(|machine| machine.start());
    admin::create(&world.nodes, &Ledger::new(Arc::clone(&world.witness)), TOPIC, 1, 3).await;
    assert!(starts(&mut world, TESTED).await);
    (world, faults)
}

async fn until_restarted(faults: &JobFaults, jobs: &[Job]) {
    let missing = || Vec::from_iter(jobs.iter().filter(|job| !faults.has_restarted(**job)));
    for _ in 0..ATTEMPTS {
        if missing().is_empty() {
            return;
        }
        sleep(SETTLED / 10).await;
    }
    panic!("these jobs have not panicked and restarted: {:?}", missing());
}

async fn until_stopped(world: &mut World, job: Job) -> Ended {
    for _ in 0..ATTEMPTS {
        if let Some(ended) = world.machines[TESTED].reap().await {
            return ended;
        }
        sleep(SETTLED / 10).await;
    }
    panic!("the node runs without {job:?}");
}

#[track_caller]
fn assert_counted(metrics: &Metrics, jobs: &[Job]) {
    let text = metrics.text_without_survey();
    let of_job = |job: &Job| format!("helix_job_panics_total{{name=\"{}\"}} 1", job.name());
    let total = format!("helix_panics_caught_total {}", jobs.len());
    for expected in jobs.iter().map(of_job).chain([total]) {
        assert!(text.lines().any(|line| line == expected), "{expected} is not in:\n{text}");
    }
}

/// The conditions `job_panicked` that `cluster health` gets from another node than the tested one.
async fn panic_conditions(world: &World) -> Vec<Value> {
    let request =
        ListPartitionReassignmentsRequest::default().with_unknown_tagged_field(CONDITIONS_TAG, "".into());
    loop {
        let node = world.nodes.connect(TESTED + 1).expect("it serves");
        let response: Option<ListPartitionReassignmentsResponse> =
            node.ask(ApiKey::ListPartitionReassignments, 0, &request).await;
        if let Some(response) = response {
            let all: Vec<Value> =
                serde_json::from_slice(&response.unknown_tagged_fields[&CONDITIONS_TAG]).expect("JSON");
            return all.into_iter().filter(|finding| finding["condition"] == "job_panicked").collect();
        }
    }
}

#[test]
fn jobs_restart_after_a_panic_and_the_cluster_names_them() {
    let jobs =
        Vec::from_iter(Job::ALL.iter().copied().filter(|job| job.restarts() && !ON_DEMAND.contains(job)));
    block_on(async {
        let (world, faults) = cluster(&jobs).await;
        until_restarted(&faults, &jobs).await;
        assert_counted(&world.machines[TESTED].metrics(), &jobs);

        // Only the restarted health check can publish the condition.
        sleep(3 * SETTLED).await;
        let conditions = panic_conditions(&world).await;
        let [condition] = &conditions[..] else { panic!("{conditions:?}") };
        assert_eq!(condition["title"], "Node 1 has background jobs that panicked");
        let advice = condition["advice"].as_str().unwrap();
        let words = Vec::from_iter(advice.split([' ', ',', '.']));
        assert!(jobs.iter().all(|job| words.contains(&job.name())), "{advice}");

        // These panics interrupt jobs that are under way. That of `TieredStorage` also aborts the tasks of
        // `TieredReplica`, which therefore comes afterwards.
        let is_lasting = |job: &Job| !BRIEF.contains(job) && *job != Job::TieredReplica;
        let lasting = Vec::from_iter(jobs.iter().copied().filter(is_lasting));
        for batch in [lasting, vec![Job::TieredReplica]] {
            leader(&world).await;
            batch.iter().for_each(|job| faults.inject_panic(*job));
            until_restarted(&faults, &batch).await;
        }
        leader(&world).await;
        assert!(world.nodes.connect(TESTED).is_some());
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn the_cluster_names_a_health_check_that_panics_in_every_run() {
    block_on(async {
        let (world, faults) = cluster(&[]).await;
        faults.break_job(Job::HealthCheck);
        sleep(10 * SETTLED).await;

        // The runs begin 1, 3 and 7 s after the first panic.
        let panics = "helix_job_panics_total{name=\"health_check\"} 4";
        let text = world.machines[TESTED].metrics().text_without_survey();
        assert!(text.lines().any(|line| line == panics), "{text}");
        let conditions = panic_conditions(&world).await;
        let [condition] = &conditions[..] else { panic!("{conditions:?}") };
        assert!(condition["advice"].as_str().unwrap().contains(": health_check."), "{condition}");
        leader(&world).await;
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn a_share_group_gets_its_records_after_panics_in_its_coordinator_and_its_partition() {
    block_on(async {
        let world = calm_cluster(0).await;
        fetching(&world, "first", TOPIC).await;
        let (place, node) = leader(&world).await;
        for job in ON_DEMAND {
            world.machines.iter().for_each(|machine| machine.job_faults().inject_panic(job));
        }
        sleep(3 * SETTLED).await;
        assert!(takes_records(&node).await);
        let (_, held) = fetching(&world, "second", TOPIC).await;
        assert_eq!(held.first().map(|(offset, _)| *offset), Some(0));
        sleep(3 * SETTLED).await;

        let has_counted = |place: Place, job: Job| {
            let line = format!("helix_job_panics_total{{name=\"{}\"}} 1", job.name());
            world.machines[place].metrics().text_without_survey().contains(&line)
        };
        assert!(has_counted(place, Job::SharePartition));
        let coordinators = Vec::from_iter((0..3).filter(|it| has_counted(*it, Job::PartitionCoordinator)));
        let has_restarted =
            |place: &Place| world.machines[*place].job_faults().has_restarted(Job::PartitionCoordinator);
        assert!(!coordinators.is_empty() && coordinators.iter().all(has_restarted), "{coordinators:?}");
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn a_node_stops_after_a_panic_in_a_job_that_cannot_restart() {
    block_on(async {
        let (mut world, faults) = cluster(&[]).await;
        for job in Job::ALL.iter().copied().filter(|job| !job.restarts()) {
            sleep(SETTLED).await;
            let metrics = world.machines[TESTED].metrics();
            // Replicas may fail while the node stops without the job.
            world.witness.let_fail(TESTED);
            faults.inject_panic(job);
            let ended = until_stopped(&mut world, job).await;
            let Ended::Failed(NodeError::Fatal(reason)) = &ended else { panic!("{job:?}: {ended:?}") };
            assert!(reason.contains(&format!("job {} panicked", job.name())), "{job:?}: {reason}");
            assert_counted(&metrics, &[job]);
            drop(metrics);
            assert!(starts(&mut world, TESTED).await, "the node does not start after a panic in {job:?}");
        }
        leader(&world).await;
        assert_eq!(world.witness.verdict(), None);
    });
}
