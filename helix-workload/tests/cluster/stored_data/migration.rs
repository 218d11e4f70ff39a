//! Data below the lowest level at which nodes serve.
//!
//! `tests/stored_data/tables/VERSION.tar.gz` has a topic with the policy `compact` from a release that kept
//! all records.

use std::process::Command;

use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::metrics::Samples;
use helix_workload::wait;

use super::{assigned, contents, prepare, unpack};
use crate::support::OrPanic;

pub(super) const LOWEST_SERVED: u32 = 24;
const CONSENT: &str = "helix.levels.migrate.to";

/// Starts all nodes with the operator's consent. Their later starts have none.
pub(super) fn migrate(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.set_settings(id, vec![(CONSENT.into(), LOWEST_SERVED.to_string())]);
    }
    cluster.start_all().or_panic();
    for id in cluster.ids() {
        cluster.set_settings(id, Vec::new());
        let samples = Samples::fetch(&cluster.http_address(id)).or_panic();
        assert_eq!(samples.value("helix_version_level"), Some(LOWEST_SERVED.into()));
    }
}

fn logs(cluster: &Cluster) -> String {
    cluster.ids().into_iter().map(|id| cluster.log(id)).collect()
}

/// Starts all nodes without consent, and returns their logs once one has ended.
fn refused_start(cluster: &mut Cluster) -> String {
    for id in cluster.ids() {
        cluster.start_node(id).or_panic();
    }
    let refused = wait::until("a node to end", DEADLINE, || match cluster.check_alive() {
        Ok(()) => Err("all nodes run".to_owned()),
        Err(_) => Ok(()),
    });
    refused.or_panic();
    cluster.kill_all(&cluster.ids()).or_panic();
    logs(cluster)
}

#[test]
fn check_reports_the_refusal_beforehand() {
    let cluster = prepare("stored-check", 1);
    unpack("20-1.tar.gz", &cluster);
    let check = |more: &[&str]| {
        let mut command = Command::new(cluster.binary());
        command.arg("check").arg("--data-dir").arg(cluster.data_directory(1)).args(more).output().or_panic()
    };
    let refused = check(&[]);
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && error.contains("the data has feature level 20"), "{refused:?}");
    let allowed = check(&["--set", &format!("{CONSENT}={LOWEST_SERVED}")]);
    assert!(allowed.status.success(), "{allowed:?}");
}

#[test]
fn tables_of_earlier_releases_keep_their_old_values_until_the_operator_compacts_them() {
    for version in [1, 4] {
        let mut cluster = prepare(&format!("stored-table-{version}"), 3);
        unpack(&format!("tables/{version}.tar.gz"), &cluster);
        let refused = refused_start(&mut cluster);
        assert!(refused.contains("despite cleanup.policy=compact: table."), "{refused}");
        assert!(!refused.contains("ready: Kafka on"), "{refused}");

        migrate(&mut cluster);
        assert!(logs(&cluster).contains("configs unset --topic table min.compaction.lag.ms"));
        let state = r#"helix_compaction_state{topic="table",partition="0",state="too_young"}"#;
        let judged = wait::until("the cleaner to spare the table", DEADLINE, || {
            let samples = cluster.metrics().map_err(|error| error.to_string())?;
            samples.value(state).filter(|it| *it > 0.0).ok_or_else(|| format!("no {state}"))
        });
        judged.or_panic();
        let found = contents::table(&cluster).restore(&cluster.bootstrap(), || 0).or_panic();
        assert_eq!(found.records, contents::TABLE_UPDATES);

        assigned::run(&cluster, &["configs", "unset", "--topic", "table", "min.compaction.lag.ms"]);
        contents::update_table(&cluster);
    }
}
