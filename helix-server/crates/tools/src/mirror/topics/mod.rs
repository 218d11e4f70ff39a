//! Creates mirrors, and gives them the partitions and settings of their sources.

pub(crate) mod expiry;
pub(crate) mod facts;
pub(crate) mod gaps;
pub(crate) mod listing;
pub(crate) mod pins;
pub(crate) mod settings;
pub(crate) mod sizes;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use helix_platform::config::describe::ConfigSource;
use helix_platform::config::topic::{MIRROR, MIRROR_OWN_CONFIGS, OF_MIRRORS};
use helix_platform::ops::reports::losses::{GAPS_TAG, Gaps};
use helix_platform::ops::reports::mirror_fields::tagged;
use helix_platform::ordered::CollectOrdered;
use helix_platform::versioned;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use self::listing::{Listed, Listing};
use self::pins::Pins;
use self::settings::{COPIED, Rules, Values};
use super::link::Side;
use super::shared::{Shared, now_ms};
use super::site::{Site, Sites};
use super::standby::guard::Guard;
use super::survey::{Loss, Survey};
use crate::client::cluster::{text, topic_name};
use crate::client::two_replicas;

/// Kafka's type of the resource.
const TOPIC: i8 = 2;
pub(crate) const TOPICS_PER_REQUEST: usize = 200;
const PARTITIONS_PER_REQUEST: usize = 2000;
const TIMEOUT_MS: i32 = 30_000;
const SETTINGS_INTERVAL_MS: i64 = 30_000;

/// What the operator has chosen.
#[derive(Default)]
pub(crate) struct Choices {
    pub(crate) configs: Values,
    pub(crate) replication_factor: Option<i16>,
    pub(crate) accepts_gaps: bool,
    pub(crate) is_standby: bool,
}

impl Choices {
    fn skips_gaps(&self, topic: &str) -> bool {
        self.accepts_gaps || settings::is_purged(topic)
    }
}

/// Which settings of a topic are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// Those that mirrors copy, wherever they are set.
    Copied,
    /// The same, with the word for `helix.mirror.own.configs` that tells which are not inherited.
    CopiedWithOrigin,
    /// Those that are set for the topic itself.
    Own,
}

pub(super) fn resource(name: &str, keys: Option<Vec<StrBytes>>) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(name))
        .with_configuration_keys(keys)
}

/// The settings of each topic, in the same order.
pub(crate) async fn configs(
    site: &mut Site,
    names: &[&String],
    wanted: Wanted,
) -> Result<Vec<Result<Values, String>>, String> {
    let keys = (wanted != Wanted::Own).then(|| Vec::from_iter(COPIED.iter().map(|key| text(key))));
    let resources = names.iter().map(|name| resource(name, keys.clone()));
    let response =
        site.any(&DescribeConfigsRequest::default().with_resources(resources.collect()), 1..=4).await?;
    let results = response
        .results
        .iter()
        .map(|result| (result.resource_name.as_str(), result))
        .collect::<HashMap<_, _>>();
    let read = |name: &&String| {
        let result = results.get(name.as_str()).ok_or_else(|| site.side.says("its settings are missing"))?;
        site.side
            .check(result.error_code, result.error_message.as_ref())
            .map_err(|error| format!("can't read its settings in {error}"))?;
        Ok(values(&result.configs, wanted))
    };
    Ok(names.iter().map(read).collect())
}

fn values(configs: &[DescribeConfigsResourceResult], wanted: Wanted) -> Values {
    let is_own = |it: &&DescribeConfigsResourceResult| it.config_source == ConfigSource::DynamicTopic as i8;
    let origin = (wanted == Wanted::CopiedWithOrigin).then(|| {
        let own = configs.iter().filter(is_own).map(|it| it.name.as_str()).collect_set();
        (MIRROR_OWN_CONFIGS.to_owned(), pins::source_sets(&Vec::from_iter(own)))
    });
    let configs = configs.iter().filter(|it| wanted != Wanted::Own || is_own(it));
    configs
        .filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())))
        .chain(origin)
        .collect_map()
}

/// Creates the missing mirrors, or only checks whether that would work. Returns the outcome for each, with
/// advice if it needs both of two replicas.
pub(crate) async fn create(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
    choices: &Choices,
    is_dry_run: bool,
) -> Result<BTreeMap<String, Result<Option<String>, String>>, String> {
    let missing = source.user_topics().filter(|(name, _)| !helix.topics.contains_key(*name));
    let (mut missing, mut outcomes) = (missing.peekable(), BTreeMap::new());
    while let Some((first, topic)) = missing.next() {
        let mut partitions = topic.leaders.len();
        let fitting = std::iter::from_fn(|| {
            missing.next_if(|(_, topic)| {
                partitions += topic.leaders.len();
                partitions <= PARTITIONS_PER_REQUEST
            })
        });
        let names =
            Vec::from_iter([first].into_iter().chain(fitting.map(|(name, _)| name)).take(TOPICS_PER_REQUEST));
        let mut request = creation(is_dry_run);
        for (name, values) in
            names.iter().zip(configs(&mut sites.source, &names, Wanted::CopiedWithOrigin).await?)
        {
            match values.and_then(|values| new_mirror(source, name, &values, choices)) {
                Ok(topic) => request.topics.push(topic),
                Err(error) => drop(outcomes.insert((*name).clone(), Err(error))),
            }
        }
        // Another copier may have been faster.
        let results = sites.helix.any(&request, 5..=7).await?.topics.into_iter().map(|it| {
            let code =
                if it.error_code == ResponseError::TopicAlreadyExists.code() { 0 } else { it.error_code };
            let outcome = Side::Helix.check(code, it.error_message.as_ref());
            (it.name.to_string(), outcome.map(|()| two_replicas::advice(&it)))
        });
        outcomes.extend(results);
    }
    Ok(outcomes)
}

fn new_mirror(
    source: &Listing,
    name: &str,
    values: &Values,
    choices: &Choices,
) -> Result<CreatableTopic, String> {
    let original = &source.topics[name];
    if original.id.is_nil() {
        return Err(
            "it has no topic id: set inter.broker.protocol.version of the source to 3.1 or later".to_owned()
        );
    }
    let wanted = settings::wanted(values, &Values::new(), &choices.configs)?;
    Ok(creatable(name, source.pin(original), wanted, original.leaders.len())
        .with_replication_factor(choices.replication_factor.unwrap_or(-1)))
}

pub(crate) fn creation(is_dry_run: bool) -> CreateTopicsRequest {
    CreateTopicsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(is_dry_run)
        .with_unknown_tagged_fields(tagged(&()))
}

pub(crate) fn creatable(name: &str, pin: String, mut configs: Values, partitions: usize) -> CreatableTopic {
    configs.insert(MIRROR.to_owned(), pin);
    let configs = configs.iter().map(|(name, value)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    });
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions as i32)
        .with_configs(configs.collect())
}

/// Gives new mirrors the rules that their lanes need, and changes nothing. Records don't wait for settings,
/// but compaction does.
pub(crate) async fn learn_rules(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
    choices: &Choices,
    shared: &Shared,
) -> Result<(), String> {
    let ids = BTreeSet::from_iter(helix.topics.values().map(|topic| topic.id));
    shared.rules.borrow_mut().retain(|id, _| ids.contains(id));
    let new = source.pairs(helix).filter(|(_, _, mirror)| !shared.rules.borrow().contains_key(&mirror.id));
    for pairs in Vec::from_iter(new).chunks(TOPICS_PER_REQUEST) {
        for ((name, _, mirror), both) in pairs.iter().zip(read_both(sites, pairs).await?) {
            if let Ok((there, here)) = both {
                shared
                    .rules
                    .borrow_mut()
                    .insert(mirror.id, Rules::new(&there, &here, choices.skips_gaps(name), 0));
                shared.outdated.notify_one();
            }
        }
    }
    Ok(())
}

/// For each pair, the copied settings of the source, and the mirror's own.
async fn read_both(
    sites: &mut Sites,
    pairs: &[(&String, &Listed, &Listed)],
) -> Result<Vec<Result<(Values, Values), String>>, String> {
    let names = Vec::from_iter(pairs.iter().map(|(name, ..)| *name));
    // In this order, a slow copier rarely undoes the work of a fast one. The next round corrects it.
    let here = configs(&mut sites.helix, &names, Wanted::Own).await?;
    let there = configs(&mut sites.source, &names, Wanted::CopiedWithOrigin).await?;
    Ok(there.into_iter().zip(here).map(|(there, here)| Ok((there?, here?))).collect())
}

/// Adds partitions, and copies the settings that are due. Reports the errors of single topics to `shared`.
pub(crate) async fn follow(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
    (guard, survey): (&mut Guard, &Survey),
    choices: &Choices,
    shared: &Shared,
) -> Result<(), String> {
    // An older retention of the source would delete the records that only the mirror has.
    let truncated = survey.iter().filter(|(_, it)| it.loss == Some(Loss::Certain)).map(|((name, _), _)| name);
    let (truncated, read_ms) = (truncated.collect_set(), now_ms());
    let is_recent = |id| {
        shared
            .rules
            .borrow()
            .get(id)
            .is_some_and(|it| (0..SETTINGS_INTERVAL_MS).contains(&(read_ms - it.read_ms)))
    };
    let due = source.pairs(helix).filter(|(name, original, mirror)| {
        !truncated.contains(name) && (!is_recent(&mirror.id) || original.leaders.len() > mirror.leaders.len())
    });
    for pairs in Vec::from_iter(due).chunks(TOPICS_PER_REQUEST) {
        let mut is_permitted = false;
        for ((name, original, mirror), both) in pairs.iter().zip(read_both(sites, pairs).await?) {
            let followed = async {
                let (there, mut here) = both?;
                let changes = settings::wanted(&there, &here, &choices.configs).map(|mut all| {
                    all.retain(|name, value| {
                        here.insert(name.clone(), value.clone()).as_ref() != Some(value)
                    });
                    all
                });
                let grows = original.leaders.len() > mirror.leaders.len();
                if !is_permitted && (grows || changes.as_ref().is_ok_and(|it| !it.is_empty())) {
                    guard.permit(sites, [source, helix]).await?;
                    is_permitted = true;
                }
                grow(&mut sites.helix, name, mirror, original.leaders.len()).await?;
                let changes = changes?;
                let changes = changes.iter().map(|(name, value)| (&**name, Some(&**value))).collect();
                alter(&mut sites.helix, name, mirror.id, changes).await?;
                let rules = Rules::new(&there, &here, choices.skips_gaps(name), read_ms);
                shared.rules.borrow_mut().insert(mirror.id, rules);
                Ok::<_, String>(())
            };
            followed.await.unwrap_or_else(|error| shared.report(format!("topic {name}: {error}")));
        }
        shared.outdated.notify_one();
    }
    Ok(())
}

async fn grow(helix: &mut Site, name: &str, mirror: &Listed, count: usize) -> Result<(), String> {
    if count <= mirror.leaders.len() {
        return Ok(());
    }
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(count as i32)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(TIMEOUT_MS)
        .with_unknown_tagged_fields(tagged(&()));
    helix
        .any(&request, 2..=3)
        .await?
        .results
        .iter()
        .try_for_each(|it| Side::Helix.check(it.error_code, it.error_message.as_ref()))
}

fn promotion(pins: &Pins) -> Vec<(&str, Option<&str>)> {
    OF_MIRRORS.iter().chain(&pins.needless).map(|name| (*name, None)).collect()
}

/// Makes mirrors writable, for good. Those that may lack records have `gaps`. A dry run only finds out
/// whether the cluster would refuse any.
pub(crate) async fn promote(
    helix: &mut Site,
    mirrors: &[(&String, Uuid)],
    pins: &BTreeMap<String, Pins>,
    gaps: &BTreeMap<String, Gaps>,
    is_dry_run: bool,
) -> Result<(), String> {
    for some in mirrors.chunks(PARTITIONS_PER_REQUEST) {
        let resources = some.iter().map(|(name, id)| {
            let mut resource = alteration(name, *id, promotion(&pins[*name]));
            resource
                .unknown_tagged_fields
                .extend(gaps.get(*name).map(|it| (GAPS_TAG, versioned::encode(it).into())));
            resource
        });
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(resources.collect())
            .with_validate_only(is_dry_run);
        for it in helix.any(&request, 1..=1).await?.responses {
            Side::Helix
                .check(it.error_code, it.error_message.as_ref())
                .map_err(|error| format!("topic {}: {error}", &*it.resource_name))?;
        }
    }
    Ok(())
}

/// Sets configurations, and deletes those without a value.
pub(crate) async fn alter(
    helix: &mut Site,
    name: &str,
    mirror_id: Uuid,
    changes: Vec<(&str, Option<&str>)>,
) -> Result<(), String> {
    if changes.is_empty() {
        return Ok(());
    }
    send(helix, alteration(name, mirror_id, changes)).await
}

pub(super) async fn send(helix: &mut Site, resource: AlterConfigsResource) -> Result<(), String> {
    let response =
        helix.any(&IncrementalAlterConfigsRequest::default().with_resources(vec![resource]), 1..=1).await?;
    response.responses.iter().try_for_each(|it| Side::Helix.check(it.error_code, it.error_message.as_ref()))
}

pub(super) fn alteration(
    name: &str,
    mirror_id: Uuid,
    changes: Vec<(&str, Option<&str>)>,
) -> AlterConfigsResource {
    let configs = changes.into_iter().map(|(name, value)| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(value.is_none().into())
            .with_value(value.map(text))
    });
    AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(name))
        .with_configs(configs.collect())
        .with_unknown_tagged_fields(tagged(&mirror_id))
}
