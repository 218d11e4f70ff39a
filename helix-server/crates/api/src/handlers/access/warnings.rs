//! Warns of restrictions that protect less than they seem to.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_broker::coordinator::node_call::Callee;
use helix_platform::config::access::authorizer::{AuthorizerMode, PeerSecurity};
use helix_platform::ops::reports::moves::Warning;
use helix_platform::ops::reports::node_access::{self, NodeAccess};
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::{Acl, Permission, host};
use helix_platform::versioned;
use helix_replication::controller::image::ClusterImage;
use tokio::time::timeout;

use crate::handlers::context::Services;

const PATIENCE: Duration = Duration::from_secs(1);
const MAX_NAMED: usize = 5;

pub(crate) fn here(Services { broker, users, .. }: &Services) -> NodeAccess {
    let (config, started) = (broker.config(), broker.live_config().started());
    let is_secured = started.listeners.iter().any(|it| it.protocol.has_login() || it.protocol.has_tls());
    NodeAccess {
        users: digest(&SHA256, &versioned::encode(&Vec::from_iter(users.users().salts_in_file())))
            .as_ref()
            .to_vec(),
        has_open_peer_port: is_secured
            && started.peer_listen.is_some()
            && config.peer_security != PeerSecurity::Tls,
        waiting: Vec::new(),
    }
}

/// Of the nodes that answer. Only a user who `sees_configs` learns where the weak spots are.
pub async fn of_cluster(services: &Services, sees_configs: bool) -> Vec<Warning> {
    let (broker, image) = (&services.broker, services.broker.image());
    let others = Vec::from_iter(
        image.brokers().map(|it| it.node).filter(|it| *it != broker.node() && broker.is_running(*it)),
    );
    let ask = async |node| Some((node, timeout(PATIENCE, Callee::new(broker, node).access()).await.ok()??));
    let nodes = join_all(others.into_iter().map(ask))
        .await
        .into_iter()
        .flatten()
        .chain([(broker.node(), here(services))]);
    let mut all = node_access::warnings(&nodes.collect_map());
    all.extend(reporting_nodes(broker, &image));
    all.extend(idle_acls(&image));
    if sees_configs || all.is_empty() {
        return all;
    }
    vec![Warning {
        title: "Some restrictions are incomplete".to_owned(),
        advice: "With the right DescribeConfigs on the cluster, you see which.".to_owned(),
    }]
}

fn reporting_nodes(broker: &Broker, image: &ClusterImage) -> Option<Warning> {
    let config = broker.config();
    let reports_here = config.authorizer.is_on() && config.authorizer_mode == AuthorizerMode::Report;
    let reports = |node: &_| if *node == broker.node() { reports_here } else { image.only_reports(*node) };
    let nodes = Vec::from_iter(image.brokers().map(|it| it.node).filter(reports).map(|it| it.to_string()));
    (!nodes.is_empty()).then(|| Warning {
        title: format!("The authorizer of node {} only reports", nodes.join(", ")),
        advice: "Every client may do anything there. Once `helix-server acls missing` lists nothing, set \
                 helix.authorizer.mode=enforce."
            .to_owned(),
    })
}

fn idle_acls(image: &ClusterImage) -> Vec<Warning> {
    let idle =
        Vec::from_iter(image.access().acls.iter().filter(|it| host::never_matches(&it.host).is_some()));
    let kinds = [
        (Permission::Deny, false, "deny nothing, because their hosts never match", "Replace them"),
        (
            Permission::Allow,
            true,
            "for a range of hosts allow nothing",
            "Add those again that you want, and remove the others",
        ),
    ];
    let warning = |(permission, is_range, what, advice): (_, _, &str, &str)| {
        let found = Vec::from_iter(
            idle.iter()
                .filter(|it| it.permission == permission && host::range(&it.host).is_some() == is_range),
        );
        let named = found.iter().take(MAX_NAMED).map(|Acl { principal, host, name, .. }| {
            format!("{principal:.100} from {host:.100} on {name:.100}")
        });
        (!found.is_empty()).then(|| Warning {
            title: format!("{} ACL(s) {what}", found.len()),
            advice: format!(
                "{advice}: {}. `helix-server acls list` marks all.",
                Vec::from_iter(named).join(", ")
            ),
        })
    };
    kinds.into_iter().filter_map(warning).collect()
}
