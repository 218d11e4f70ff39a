//! `tier attach`.

use clap::Args;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeLogDirsRequest;

use super::catalog::{self, Chosen, Found};
use super::list::table;
use super::take_over::{claim, identify};
use crate::client::retry::Retry;
use crate::commands::connection::ConnectionArgs;
use crate::commands::failure::Failure;
use crate::commands::mirror::own_config;
use crate::commands::output::{Output, counted, warn};
use crate::commands::progress::StatusLine;
use crate::commands::time;
use crate::config::topic::MIRROR;
use crate::controller::attachments::Folder;
use crate::controller::forgotten_groups::ForgottenGroups;
use crate::ids::ClusterId;
use crate::mirror::lookups::{Bound, Lookup};
use crate::mirror::settings::Values;
use crate::mirror::site::Site;
use crate::mirror::{Side, topics};
use crate::ops::tier_report::{ATTACH_TAG, FORGOTTEN_TAG};
use crate::ordered::CollectOrdered;
use crate::store::Store;
use crate::tier::members::{Members, Owner};
use crate::versioned;

const NOTHING: &str = "describes no history of another cluster: see `helix-server tier list`. After lost disks of this one, run \
     `helix-server cluster recover`. For a topic that a recovery has lost, add --cluster with this cluster's id";
const SEVERAL: &str =
    "the store has the history of several clusters: see `helix-server tier list`, and add --cluster";
const EXPIRED: &str =
    "retention would delete all its records at once: add --config retention.ms=-1, or --allow-expiry";
const EXISTS: &str = "the cluster has a topic of this name. If you have just attached it, run this again in a minute. If a client \
     has created it, add --topic NAME --as NEW-NAME, or delete it with its records";

#[derive(Debug, PartialEq, Eq, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct AttachArgs {
    #[command(flatten)]
    chosen: Chosen,
    /// Create the topic under this name
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<String>,
    /// Override a saved configuration for all of these topics; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = own_config)]
    config: Vec<(String, String)>,
    /// The number of replicas [default: as before]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Change nothing; show what would be attached
    #[arg(long)]
    dry_run: bool,
    /// Let partitions without metadata in the object store start empty
    #[arg(long)]
    allow_missing: bool,
    /// Attach topics although their retention then deletes all their records
    #[arg(long)]
    allow_expiry: bool,
    /// Also let this cluster delete all tiered data of the original cluster. Use it only if that cluster is
    /// permanently gone
    #[arg(long)]
    take_over: bool,
}

impl AttachArgs {
    pub(super) async fn run(&self, connection: &ConnectionArgs, output: &mut Output) -> Result<(), Failure> {
        let (store, site) = (
            Store::open(&self.chosen.url)?.patient(warn),
            &mut Site::new(Side::Helix, connection.settings()?),
        );
        let (owner, listing) = (identify(site, &store).await?, site.listing().await?);
        let forgotten = forgotten_groups(site).await?;
        let found = self.find(&store, owner.cluster, &forgotten).await?;
        let is_in_use = |it: Folder| !forgotten.contains(it.group);
        let (own, mut line) = (catalog::read(&store, owner.cluster, is_in_use).await?, StatusLine::late());
        let (mut done, mut faults) = (Vec::new(), Vec::new());
        for it in &found {
            let name = &it.topic.name;
            line.show(&format!("creating {name}"));
            let outcome = match listing.topics.get(name) {
                Some(here) => compare(own.get(name).filter(|own| own.topic.id == here.id), it)
                    .map(|()| "attached before"),
                None => self
                    .create(site, it)
                    .await
                    .map(|()| if self.dry_run { "would be attached" } else { "attached" }),
            };
            match outcome {
                Ok(state) => done.push((it, state)),
                Err(fault) => faults.push(format!("topic {name}: {fault}")),
            }
        }
        drop(line);
        if !self.config.is_empty() && done.iter().any(|(it, _)| listing.topics.contains_key(&it.topic.name)) {
            warn("--config changes no topic that was attached before: use `helix-server configs set`");
        }
        if !self.dry_run {
            wait(site, &done).await?;
            self.own(&store, &owner, &done).await?;
        }
        output.table(&table(done))?;
        Failure::because("not everything can be attached", faults)
    }

    /// The topics to attach, all of one cluster. A cluster takes its own history back only for partitions that
    /// its metadata has lost.
    async fn find(
        &self,
        store: &Store,
        own: ClusterId,
        forgotten: &ForgottenGroups,
    ) -> Result<Vec<Found>, String> {
        let is_wanted = |cluster| cluster != own || self.chosen.cluster == Some(cluster);
        let is_offered = |it: Folder| it.cluster != own || forgotten.contains(it.group);
        let mut found = self.chosen.read(store, is_wanted, is_offered).await?;
        found.retain(|it| it.successor.is_none() || self.chosen.cluster.is_some());
        if found.first().ok_or(format!("{} {NOTHING}", store.url))?.cluster != found[found.len() - 1].cluster
        {
            return Err(SEVERAL.to_owned());
        }
        match (&self.new_name, &mut found[..]) {
            (None, _) => {}
            (Some(name), [only]) => only.topic.name.clone_from(name),
            (Some(_), _) => return Err("--as names one topic: give --topic once".to_owned()),
        }
        Ok(found)
    }

    async fn create(&self, site: &mut Site, found: &Found) -> Result<(), String> {
        let Found { topic, partitions, .. } = found;
        if let Some(successor) = found.successor {
            return Err(format!(
                "another cluster has continued it, and may have deleted records: use --cluster {successor}"
            ));
        }
        if let Some(number) =
            (0..topic.partitions).find(|it| !partitions.contains_key(it) && !self.allow_missing)
        {
            return Err(format!(
                "partition {number} has no description: with --allow-missing, such partitions start empty"
            ));
        }
        let history = Vec::from_iter(
            (0..topic.partitions)
                .map(|it| partitions.get(&it).map(|it| it.attachment.clone()).unwrap_or_default()),
        );
        let configs = topic.configs.clone().into_iter().chain(self.config.clone()).collect_map();
        if has_expired(found, &configs) && !self.allow_expiry {
            return Err(EXPIRED.to_owned());
        }
        let mut new = topics::creatable(&topic.name, String::new(), configs, history.len())
            .with_replication_factor(self.replication_factor.unwrap_or(topic.replication_factor))
            .with_unknown_tagged_field(ATTACH_TAG, versioned::encode(&history).into());
        new.configs.retain(|it| it.name.as_str() != MIRROR);
        let response = site.any(&topics::creation(self.dry_run).with_topics(vec![new]), 5..=7).await?;
        if response.topics.iter().any(|it| it.error_code == ResponseError::TopicAlreadyExists.code()) {
            return Err(EXISTS.to_owned());
        }
        let created = response
            .topics
            .iter()
            .try_for_each(|it| site.side.check(it.error_code, it.error_message.as_ref()));
        created.map_err(|error| format!("{error}; see --replication-factor and --config"))
    }

    async fn own(&self, store: &Store, owner: &Owner, done: &[(&Found, &str)]) -> Result<(), String> {
        let folders =
            done.iter().flat_map(|(it, _)| it.partitions.values()).flat_map(|it| it.attachment.folders());
        for cluster in folders.map(|it| (*it.cluster.as_bytes(), it.cluster)).collect_map().into_values() {
            // The chosen cluster can pass on only the rights that it has had.
            let current = Members::read(store, cluster).await?.owner.map_or(cluster, |it| it.cluster);
            if self.take_over && done.iter().any(|(it, _)| it.cluster == current) {
                claim(store, cluster, owner).await?;
            } else if current != owner.cluster {
                warn(&format!(
                    "this cluster deletes no object of cluster {cluster}. If its owner, {current}, is gone for good, \
                     run `helix-server tier take-over {} --cluster {cluster}`",
                    store.url
                ));
            }
        }
        Ok(())
    }
}

/// A node of an earlier release names none.
async fn forgotten_groups(site: &mut Site) -> Result<ForgottenGroups, String> {
    let request = DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(FORGOTTEN_TAG, Default::default());
    let response = site.any(&request, 3..=4).await?;
    let bytes = response.results.first().and_then(|it| it.unknown_tagged_fields.get(&FORGOTTEN_TAG));
    Ok(bytes.and_then(|it| versioned::decode(it).ok()).unwrap_or_default())
}

fn has_expired(found: &Found, configs: &Values) -> bool {
    let kept_ms = configs.get("retention.ms").and_then(|it| it.parse::<u64>().ok());
    let newest_ms = found.partitions.values().filter_map(|it| it.newest_ms).max();
    newest_ms
        .zip(kept_ms)
        .is_some_and(|(newest_ms, kept_ms)| newest_ms.saturating_add_unsigned(kept_ms) < time::now_ms())
}

/// Fails unless a topic of the cluster has all of this history.
fn compare(new: Option<&Found>, old: &Found) -> Result<(), String> {
    for (number, (folder, end)) in
        old.partitions.iter().filter_map(|(number, it)| Some((number, it.attachment.origins.last()?)))
    {
        let origins = &new.and_then(|it| it.partitions.get(number)).ok_or(EXISTS)?.attachment.origins;
        let (_, attached) = origins.iter().find(|it| it.0 == *folder).ok_or(EXISTS)?;
        if attached != end {
            return Err(format!(
                "partition {number} was attached up to offset {attached}, and its history now ends at {end}. To get the \
                 rest, delete the topic with its newer records, and run this again at once"
            ));
        }
    }
    Ok(())
}

/// A partition answers once it has its history.
async fn wait(site: &mut Site, done: &[(&Found, &str)]) -> Result<(), String> {
    let numbered = done
        .iter()
        .flat_map(|(it, _)| (0..it.topic.partitions as i32).map(|number| (it.topic.name.clone(), number)));
    let (mut left, mut retry, mut line) = (Vec::from_iter(numbered), Retry::new(), StatusLine::late());
    loop {
        let (listing, before) = (site.listing().await?, left.len());
        let ends = Bound::HighWatermark.at(site, &listing, &left).await;
        left.retain(|it| ends.of(it).is_err());
        let Some((topic, number)) = left.first() else { return Ok(()) };
        let count = counted(left.len(), "partition");
        if left.len() < before {
            retry = Retry::new();
        } else if retry.is_over() {
            return Err(format!(
                "the nodes are still attaching {count}, such as {topic}-{number}: see `helix-server cluster health`"
            ));
        }
        line.show(&format!("{count} left"));
        retry.pause().await;
    }
}
