//! What makes a cluster less safe than it looks: nodes that differ, and replicas that share a rack.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::config::HostPort;
use helix_platform::config::agreement::{AllSettings, Difference};
use helix_platform::config::restart::kept;
use helix_platform::config::topic::leader_racks::LeaderRacks;
use helix_platform::config::topic::{LEADER_RACKS, TopicConfig};
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::moves::Warning;
use helix_replication::controller::image::internal_topics::{
    GROUPS_TOPIC, TRANSACTIONS_TOPIC, is_coordinated,
};
use helix_replication::controller::image::{ClusterImage, TopicImage};

use super::Broker;
use super::moves::report::names;

impl Broker {
    /// Looks at all partitions. Only a user who `sees_configs` gets values.
    pub fn warnings(&self, sees_configs: bool) -> Vec<Warning> {
        let image = self.image();
        let settings = image.all_settings();
        let differences = self.live_config().differences(&settings, image.broker_configs(None));
        let mut all: Vec<Warning> =
            differences.iter().map(|it| difference(it, &settings)).chain(guards(&settings)).collect();
        if !sees_configs && !all.is_empty() {
            let advice = "With the right DescribeConfigs on the cluster, you see which.".to_owned();
            all = vec![Warning { title: "Nodes differ in their settings".to_owned(), advice }];
        }
        all.extend(self.hold_warning(&image).into_iter().chain(self.lacked_replicas(&image)));
        all.extend(kept_values(&image, &settings, sees_configs));
        all.extend(self.stopped_cleaner(&image));
        all.extend(self.shared_address(&image));
        all.extend(self.unfit_dead_letter_topics(sees_configs));
        for (name, users) in [(GROUPS_TOPIC, "Consumer groups"), (TRANSACTIONS_TOPIC, "Transactions")] {
            let title = format!("{users} can't write to {name}");
            all.extend(self.internal_obstacle(name).map(|advice| Warning { title, advice }));
        }
        all.extend(outside_leader_racks(&image));
        if image.rack_count() > 1 {
            all.extend(crowded_voters(&image).into_iter().chain(crowded_partitions(&image)));
        }
        all
    }

    fn stopped_cleaner(&self, image: &ClusterImage) -> Option<Warning> {
        let config = self.config();
        let is_left = |topic: &&Arc<TopicImage>| {
            !is_coordinated(topic) && TopicConfig::resolve(&topic.configs, &config).compacts
        };
        (!config.cleaner_enable && image.topics().any(|topic| is_left(&topic))).then(|| Warning {
            title: "Compacted topics are not compacted".to_owned(),
            advice: "Some node has log.cleaner.enable=false, which counts for all. Remove that setting."
                .to_owned(),
        })
    }

    fn shared_address(&self, image: &ClusterImage) -> Option<Warning> {
        image.brokers().map(|broker| broker.node).filter(|node| self.is_running(*node)).find_map(|node| {
            let (other, at) =
                image.nodes_at(node, &image.details(node)?.listeners).find(|(it, _)| self.is_running(*it))?;
            Some(Warning {
                title: format!(
                    "Nodes {node} and {other} both advertise {}",
                    HostPort::new(&at.host, at.port)
                ),
                advice: "Clients reach only one of them. Restart the other with its own address.".to_owned(),
            })
        })
    }
}

fn difference(Difference { name, nodes_by_value, in_force }: &Difference, settings: &AllSettings) -> Warning {
    let shown = |value: &str| if value.is_empty() { "nothing".to_owned() } else { format!("{value:.200}") };
    let values = nodes_by_value
        .iter()
        .map(|(value, nodes)| format!("{} on node {}", shown(value), names(nodes.clone())));
    let effect =
        in_force.as_ref().map_or("Each uses its own".to_owned(), |value| format!("All use {}", shown(value)));
    let heirs = settings
        .iter()
        .filter(|(_, (it, _))| it.inherited.as_ref().is_some_and(|all| all.contains_key(*name)));
    let mut advice = format!(
        "It is {}. {effect}. Give all nodes the value that you want.",
        Vec::from_iter(values).join("; ")
    );
    if in_force.is_some() && name.starts_with("log.") {
        advice +=
            " Records may be DELETED once the last node with the safer value changes it, or is drained.";
    }
    if let heirs @ [first, ..] = &Vec::from_iter(heirs.map(|(node, _)| *node))[..] {
        let heirs = names(heirs.to_vec());
        advice += &format!(
            " It is inherited on node {heirs}: a value of its own replaces that, and `helix-server configs unset --broker {first} {name}` \
             goes back to the default."
        );
    }
    Warning { title: format!("Nodes differ in {name}"), advice }
}

fn kept_values(image: &ClusterImage, settings: &AllSettings, sees_configs: bool) -> Vec<Warning> {
    let mut nodes_by_value: BTreeMap<(&str, &str), Vec<NodeId>> = BTreeMap::new();
    for (node, (own, _)) in settings {
        for value in own.unnamed(*node).into_iter().filter(|(name, _)| !image.is_altered(*node, name)) {
            nodes_by_value.entry(value).or_default().push(*node);
        }
    }
    if !sees_configs && !nodes_by_value.is_empty() {
        let advice = "With the right DescribeConfigs on the cluster, you see which.".to_owned();
        return vec![Warning { title: "A node keeps a setting whose line is missing".to_owned(), advice }];
    }
    let warning = |((name, value), nodes): ((&str, &str), Vec<NodeId>)| {
        let (subject, verb) = if nodes.len() == 1 { ("Node", "keeps") } else { ("Nodes", "keep") };
        Warning {
            title: format!("{subject} {} {verb} {name}={value}, whose line is missing", names(nodes)),
            advice: format!("{}.", kept::advice(name)),
        }
    };
    nodes_by_value.into_iter().map(warning).collect()
}

fn guards(settings: &AllSettings) -> impl Iterator<Item = Warning> {
    let all: BTreeSet<&String> = settings.values().flat_map(|(it, _)| &it.declared.guards).collect();
    settings.iter().filter_map(move |(node, (own, _))| {
        let missing =
            Vec::from_iter(all.iter().filter(|it| !own.declared.guards.contains(**it)).map(|it| it.as_str()));
        (!missing.is_empty()).then(|| Warning {
            title: format!("Node {node} differs in its logins or rights"),
            advice: format!("It lacks: {}. Give all nodes the same settings.", missing.join(", ")),
        })
    })
}

fn crowded_voters(image: &ClusterImage) -> Option<Warning> {
    let voters: Vec<NodeId> =
        image.brokers().map(|broker| broker.node).filter(|it| image.is_voter(*it)).collect();
    let most = image.most_in_one_rack(&voters);
    // No choice survives the loss of either of two racks.
    (image.is_crowded(&voters) || (image.rack_count() > 2 && 2 * most >= voters.len())).then(|| Warning {
        title: format!("One rack has {most} of the {} voters of the metadata", voters.len()),
        advice: "Its loss may stop the cluster. Start or add nodes in other racks.".to_owned(),
    })
}

/// Setting the racks moves no replica, and a name may be mistyped.
fn outside_leader_racks(image: &ClusterImage) -> Option<Warning> {
    let topics = image.topics().map(|topic| (topic, LeaderRacks::of(&topic.configs)));
    let outside = topics.filter(|(_, racks)| !racks.is_empty()).map(|(topic, racks)| {
        let home = racks.home(image.staying_nodes().map(|node| image.rack_of(node)));
        let is_home = |node| home.is_some() && image.rack_of(node) == home;
        let away = topic.partitions.iter().filter(|one| !one.replicas.iter().any(|it| is_home(it.node)));
        (&topic.name, away.count())
    });
    let (first, count) = outside.filter(|it| it.1 > 0).reduce(|all, next| (all.0, all.1 + next.1))?;
    Some(Warning {
        title: format!("{count} partition(s) have no replica in their preferred leader rack, as in {first}"),
        advice: format!(
            "Check that {LEADER_RACKS} names racks with nodes, and run `helix-server node rebalance`. \
             Partitions that were placed by hand need `--release TOPIC`."
        ),
    })
}

fn crowded_partitions(image: &ClusterImage) -> Option<Warning> {
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let crowded = Vec::from_iter(partitions.filter(|partition| image.is_crowded(&partition.target_nodes())));
    let release = match crowded.iter().filter(|it| image.intents().by_hand.contains(&it.group)).count() {
        0 => String::new(),
        count => format!(" {count} of them were placed by hand, and need `--release TOPIC`."),
    };
    (!crowded.is_empty()).then(|| Warning {
        title: format!("{} partition(s) are not spread over the racks", crowded.len()),
        advice: format!("The loss of one rack may stop them. Once each rack has a running node with free space, run `helix-server node rebalance`.{release}"),
    })
}
