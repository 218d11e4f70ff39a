//! Differences in the nodes, and in their settings.

use std::collections::BTreeMap;

use helix_platform::config::describe::ConfigSource::{Default, DynamicBroker, DynamicDefaultBroker};
use helix_platform::config::live::is_inert;
use helix_platform::levels::HELIX_VERSION;
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};

use super::difference::{Cure, Difference};
use crate::client::configs::Resource;
use crate::commands::output::counted;
use crate::mirror::site::{Site, Sites};
use crate::mirror::standby::cluster_settings::of_nodes;
use crate::mirror::standby::holdings::{self, PLACES, Treatment, has_word};
use crate::mirror::topics::listing::Listing;

pub(super) type Setting = DescribeConfigsResourceResult;
const RETENTION: &str = "log.retention.ms";

/// The settings of the first node that answers. One that is set for it alone comes from the next.
pub(super) async fn in_force(
    site: &mut Site,
    listing: &Listing,
) -> Result<BTreeMap<String, Setting>, String> {
    let (mut all, mut last_error) = (BTreeMap::new(), String::new());
    for (_, result) in of_nodes(site, listing).await {
        for (name, setting) in result.map(by_name).map_err(|error| last_error = error).into_iter().flatten() {
            if all.get(&name).is_none_or(|it: &Setting| it.config_source == DynamicBroker as i8) {
                all.insert(name, setting);
            }
        }
    }
    if all.is_empty() { Err(format!("can't read the settings of {last_error}")) } else { Ok(all) }
}

/// With the retention under one name.
fn by_name(result: DescribeConfigsResult) -> BTreeMap<String, Setting> {
    let mut all = result.configs.into_iter().map(|it| (it.name.to_string(), it)).collect_map();
    for (name, unit_ms) in [("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)] {
        if let Some(coarse) = all.remove(name)
            && let Some(Ok(count)) = coarse.value.map(|it| it.parse::<i64>())
            && let Some(fine) = all.get_mut(RETENTION).filter(|it| it.value.is_none())
        {
            (fine.value, fine.config_source) =
                (Some(count.saturating_mul(unit_ms).max(-1).to_string().into()), coarse.config_source);
        }
    }
    all
}

pub(super) async fn settings(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
) -> Result<Vec<Difference>, String> {
    let (here, there) =
        (in_force(&mut sites.helix, helix).await?, in_force(&mut sites.source, source).await?);
    let (mut found, mut places, mut lacking) = (Vec::new(), Vec::new(), Vec::new());
    let has_own_topics = helix.all_topics().any(|(_, it)| it.source.is_none());
    for (name, there) in &there {
        let is_set = |it: &Setting| it.config_source != Default as i8;
        match here.get(name).filter(|_| !is_inert(name) && !there.is_sensitive) {
            None => lacking.extend(is_set(there).then_some(name.as_str())),
            Some(here) if here.value == there.value || !(is_set(here) || is_set(there)) => {}
            Some(_) if has_word(name, PLACES) => places.push(name.as_str()),
            Some(here) => found.extend(setting(name, here, there, has_own_topics)),
        }
    }
    let lists = [("addresses, ids and paths", places), ("set in the source, but not compared", lacking)];
    found.extend(
        lists
            .into_iter()
            .filter(|(_, names)| !names.is_empty())
            .map(|(what, names)| Difference::new(what, names.join(", ")).expected(true)),
    );
    Ok(found)
}

fn setting(name: &str, here: &Setting, there: &Setting, has_own_topics: bool) -> Option<Difference> {
    let found = Difference::of_values(name, here.value.as_deref(), there.value.as_deref());
    let cure = |value: Option<&str>| Cure::Setting {
        of: Resource::AllBrokers,
        name: name.to_owned(),
        value: value.map(str::to_owned),
    };
    Some(match holdings::of_broker_setting(name) {
        Treatment::Own => return None,
        Treatment::Machines => found.expected(true),
        Treatment::Guard => {
            // The destination may have further super users, such as the copier.
            let has = |word| here.value.as_deref().unwrap_or_default().split(';').any(|it| it == word);
            found.expected(there.value.as_deref().unwrap_or_default().split_terminator(';').all(has))
        }
        Treatment::Copied if [here, there].iter().any(|it| it.config_source == DynamicBroker as i8) => {
            found.because("it is set for single nodes")
        }
        Treatment::Copied if has_own_topics && holdings::may_delete(name) => {
            found.because("it could delete data of the destination's own topics")
        }
        Treatment::Copied if is_removed(here, there) => found.cured_by(cure(None)),
        Treatment::Copied if !here.read_only && there.value.is_some() => {
            found.cured_by(cure(there.value.as_deref()))
        }
        Treatment::Copied if here.config_source == DynamicDefaultBroker as i8 => found.cured_by(cure(None)),
        Treatment::Copied => found.because("set it in the configuration of the nodes"),
    })
}

/// Whether only the destination overrides a value that both clusters would otherwise share.
fn is_removed(here: &Setting, there: &Setting) -> bool {
    let [own, rest @ ..] = &here.synonyms[..] else { return false };
    let is_default = rest.first().is_none_or(|it| it.source == Default as i8);
    own.name == here.name
        && own.source == DynamicDefaultBroker as i8
        && there.config_source != DynamicDefaultBroker as i8
        && ((is_default && there.config_source == Default as i8)
            || rest.first().is_some_and(|it| it.value == there.value))
}

pub(super) async fn machines(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
) -> Result<Vec<Difference>, String> {
    let (mut found, counts) = (Vec::new(), [helix, source].map(|it| Some(it.nodes.len())));
    found.extend((counts[0] != counts[1]).then(|| Difference::of_values("nodes", counts[0], counts[1])));
    let (here, there) =
        (sites.helix.feature(HELIX_VERSION).await?, sites.source.feature(HELIX_VERSION).await?);
    found.extend((there > here).then(|| Difference::of_values("feature level", here, there)));
    let mut factors = BTreeMap::new();
    for (name, there, here) in
        source.pairs(helix).filter(|(_, there, here)| there.replication_factor != here.replication_factor)
    {
        factors.entry((here.replication_factor, there.replication_factor)).or_insert((name, 0)).1 += 1;
    }
    for ((here, there), (name, count)) in factors {
        found.push(Difference::of_values(
            format!("replicas of {}, such as {name}", counted(count, "topic")),
            Some(here),
            Some(there),
        ));
    }
    for (node, result) in of_nodes(&mut sites.source, source).await {
        let own =
            result.into_iter().flat_map(|it| it.configs).filter(|it| it.config_source == DynamicBroker as i8);
        found.extend(
            own.map(|it| Difference::new(&*it.name, format!("the source sets it for node {node} alone"))),
        );
    }
    Ok(found.into_iter().map(|it| it.expected(true)).collect())
}
