//! Measures every row of the benchmark once and briefly, on Helix alone. The test checks that no measurement
//! fails and that the page can be written, but not the speed.

use std::path::PathBuf;
use std::time::Duration;

use helix_workload::compare::{self, CompareOptions, KafkaPart, ROWS, Scale, System};
use helix_workload::progress::Progress;
use helix_workload::server_binary::server_binary;

#[test]
fn every_row_can_be_measured_without_errors() {
    let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("compare");
    let options = CompareOptions {
        binary: server_binary().unwrap_or_else(|error| panic!("{error}")),
        kafka_libs: None,
        kafka_warmup: Duration::ZERO,
        settle: false,
        directory: directory.clone(),
        rows: ROWS.iter().collect(),
        rounds: 1,
        scale: Scale {
            measured: Duration::from_secs(1),
            stress: Duration::from_secs(1),
            sustained: Duration::from_secs(2),
            partitions: 60,
            fetch_bytes: 10_000_000,
            stored_bytes: 10_000_000,
            groups: 10,
            group_members: 10,
            retention_written_bytes: 200_000_000,
            retention_bytes: 8 << 20,
        },
        about: vec!["a test".into()],
    };
    let results = compare::run(&options, Progress::detect());
    assert_eq!(results.faults(), [""; 0]);
    for row in &results.rows {
        let targets = row.row.targets.iter().map(|target| target.figure);
        // Only a block device has figures of its own, and a container may have none.
        for name in targets.chain(row.row.summary.iter().copied()).filter(|name| !name.starts_with("disk ")) {
            assert!(row.figure(System::Helix, name).is_some(), "{} was not measured: {name}", row.row.name);
        }
        assert!(row.figure(System::Helix, row.row.plotted).is_some(), "{} has no plot", row.row.name);
    }
    let page = directory.join("page.md");
    compare::write_page(&results, &page).unwrap_or_else(|error| panic!("{error}"));
    let text = std::fs::read_to_string(&page).unwrap();
    for row in ROWS {
        let needs_java = row.kafka == KafkaPart::BrokerAndClient;
        assert_eq!(text.contains(&format!("## {}\n", row.name)), !needs_java, "{}: {text}", row.name);
    }
    std::fs::remove_dir_all(&directory).unwrap();
}
