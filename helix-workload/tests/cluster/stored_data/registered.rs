//! A schema of each format, and an id that was deleted for good.

use helix_workload::cluster::Cluster;

use super::assigned::run;
use crate::support::OrPanic;

/// The lowest format version with the schema registry.
pub(crate) const FROM: u32 = 14;
const FILES: [(&str, &str); 4] = [
    ("a.avsc", r#"{"type":"record","name":"a.R","fields":[{"name":"n","type":["null","R"]}]}"#),
    ("b.json", r#"{"type":"object","properties":{"n":{"minimum":1.5}}}"#),
    ("c.proto", "syntax='proto3'; message M { map<string, M> n = 1 [deprecated=true]; }"),
    ("d.avsc", r#""int""#),
];

fn register(cluster: &Cluster, prefix: &str) -> [serde_json::Value; 4] {
    FILES.map(|(name, text)| {
        let path = cluster.directory().join(name);
        std::fs::write(&path, text).or_panic();
        run(cluster, &["schemas", "register", &format!("{prefix}{name}"), &path.to_string_lossy()])["id"]
            .take()
    })
}

pub(crate) fn write(cluster: &Cluster) {
    assert_eq!(register(cluster, ""), [1, 2, 3, 4]);
    run(cluster, &["schemas", "delete", "d.avsc"]);
    run(cluster, &["schemas", "delete", "d.avsc", "--permanent"]);
}

/// Other subjects get the same ids only while the stored fingerprints match.
pub(crate) fn check(cluster: &Cluster) {
    let [known @ .., new] = register(cluster, "again-");
    assert_eq!(known, [1, 2, 3]);
    // Nodes that were killed before the machine's last boot may have lost schemas, so new ids skip 100,000.
    let may_skip = cluster.ids().into_iter().any(|id| cluster.log(id).contains("unclean recovery"));
    assert!(new == 5 || may_skip && new.as_i64() > Some(100_000), "{new}");
}
