//! Differences in the settings of topics and groups.

use std::collections::BTreeMap;

use helix_platform::config::topic::tier::STORE;
use helix_platform::config::topic::{self, MIRROR_OWN_CONFIGS};
use uuid::Uuid;

use super::brokers;
use super::difference::{Cure, Difference, unequal};
use crate::client::configs::Resource;
use crate::mirror::site::Sites;
use crate::mirror::standby::holdings::{self, Treatment, needs_store};
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::settings::{COPIED, Values, wanted};
use crate::mirror::topics::{TOPICS_PER_REQUEST, Wanted, configs};

pub(super) fn of_groups(
    here: &BTreeMap<String, Values>,
    there: &BTreeMap<String, Values>,
) -> Vec<Difference> {
    let (mut found, none) = (Vec::new(), Values::new());
    for (id, here, there) in unequal(here, there) {
        for (name, here, there) in unequal(here.unwrap_or(&none), there.unwrap_or(&none)) {
            let cure =
                Cure::Setting { of: Resource::Group(id.clone()), name: name.clone(), value: there.cloned() };
            found.push(Difference::of_values(format!("{name} of {id}"), here, there).cured_by(cure));
        }
    }
    found
}

pub(super) async fn of_topics(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
    is_copier: bool,
) -> Result<Vec<Difference>, String> {
    let has_store = brokers::in_force(&mut sites.helix, helix)
        .await
        .is_ok_and(|all| all.get(STORE).is_some_and(|it| it.value.is_some()));
    let mut found = Vec::new();
    for pairs in Vec::from_iter(source.pairs(helix)).chunks(TOPICS_PER_REQUEST) {
        let names = Vec::from_iter(pairs.iter().map(|(name, ..)| *name));
        let (here, there) = (
            configs(&mut sites.helix, &names, Wanted::Own).await?,
            configs(&mut sites.source, &names, Wanted::Own).await?,
        );
        let mut in_force =
            if is_copier { Vec::new() } else { configs(&mut sites.source, &names, Wanted::Copied).await? }
                .into_iter();
        for ((name, _, mirror), (here, there)) in pairs.iter().zip(here.into_iter().zip(there)) {
            let in_force =
                in_force.next().map_or(Ok(Values::new()), |it| wanted(&it?, &Values::new(), &Values::new()));
            let compared = in_force
                .and_then(|in_force| Ok(of_topic((name, mirror.id), here?, there?, in_force, has_store)));
            found.extend(
                compared.unwrap_or_else(|error| vec![Difference::unknown(&format!("topic {name}: {error}"))]),
            );
        }
    }
    Ok(found)
}

/// Of the settings that all mirrors follow, only those of `in_force` are compared.
fn of_topic(
    (topic, id): (&String, Uuid),
    mut here: Values,
    mut there: Values,
    in_force: Values,
    has_store: bool,
) -> Vec<Difference> {
    let (chosen, is_registry) =
        (here.remove(MIRROR_OWN_CONFIGS).unwrap_or_default(), there.contains_key(topic::REGISTRY));
    for values in [&mut here, &mut there] {
        values.retain(|name, _| {
            holdings::of_topic_setting(name) != Treatment::Own
                && (in_force.contains_key(name) || !COPIED.contains(&name.as_str()))
        });
    }
    there.extend(in_force);
    let one = |(name, here, there): (&String, Option<&String>, Option<&String>)| {
        let found = Difference::of_values(format!("{name} of {topic}"), here, there);
        match holdings::of_topic_setting(name) {
            _ if here.is_some() && chosen.split(',').any(|it| it == name) => {
                found.because("--config has set it").expected(true)
            }
            _ if topic::find(name).is_none() => found.because("Helix lacks this setting").expected(true),
            Treatment::Copied if !needs_store(name) || has_store || there.is_none() => {
                found.expected(is_registry).cured_by(Cure::TopicSetting {
                    topic: topic.clone(),
                    id,
                    name: name.clone(),
                    value: there.cloned(),
                })
            }
            _ => found.expected(true),
        }
    };
    unequal(&here, &there).map(one).collect()
}
