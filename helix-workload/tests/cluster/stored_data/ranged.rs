//! A stored ACL for a range of hosts, on a single node.

use helix_workload::cluster::Cluster;

use super::assigned::run;
use crate::support::OrPanic;

/// The lowest format version in which ranges take effect.
pub(crate) const FROM: u32 = 18;
const RANGE: &str = "192.0.2.0/24";

/// An authorizer hides the metrics that the other checks read.
fn with_authorizer(cluster: &mut Cluster, work: impl FnOnce(&Cluster)) {
    let [id] = *cluster.ids() else { return };
    let restart = |cluster: &mut Cluster, settings| {
        cluster.stop(id).or_panic();
        cluster.set_settings(id, settings);
        cluster.start_all().or_panic();
    };
    let settings =
        [("authorizer.class.name", "StandardAuthorizer"), ("allow.everyone.if.no.acl.found", "true")];
    restart(cluster, settings.map(|(name, value)| (name.into(), value.into())).into());
    work(cluster);
    restart(cluster, vec![("authorizer.class.name".into(), String::new())]);
}

pub(crate) fn write(cluster: &mut Cluster) {
    let line = format!("acls add --allow-principal alice --operation Read --topic any --host {RANGE}");
    with_authorizer(cluster, |it| drop(run(it, &Vec::from_iter(line.split(' ')))));
}

pub(crate) fn check(cluster: &mut Cluster) {
    with_authorizer(cluster, |it| {
        let acl = &run(it, &["acls", "list"])[0];
        assert!(acl["host"] == RANGE && acl["warning"].is_null(), "{acl}");
    });
}
