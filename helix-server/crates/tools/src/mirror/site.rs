//! One of the two clusters. If a node fails, requests to the other nodes still succeed.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};
use helix_kafka::wire::guard::responses::Guarded;
use helix_platform::config::HostPort;
use helix_platform::levels::{HELIX_VERSION, Level};
use helix_platform::ops::reports::losses::RECOVERIES_TAG;
use helix_platform::ops::reports::mirror_fields::tagged;
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::Operation;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiVersionsRequest, DescribeClusterRequest, MetadataRequest};
use tokio::time::timeout;

use super::link::{Link, Side};
use super::topics::listing::Listing;
use crate::client::cluster::{Cluster, topic_name};
use crate::client::connection::UNSUPPORTED;
use crate::client::connection::settings::Settings;
use crate::client::error::ClientError;
use crate::client::retry::Retry;

/// How long a node may be silent.
const PATIENCE: Duration = Duration::from_secs(15);

pub(crate) struct Site {
    pub(crate) side: Side,
    pub(crate) settings: Rc<Settings>,
    cluster: Option<Cluster>,
    /// To the nodes of the last listing.
    links: HashMap<i32, Link>,
}

/// Both clusters, and the topics that matter.
pub(crate) struct Sites {
    pub(crate) source: Site,
    pub(crate) helix: Site,
    pub(crate) selects: Rc<dyn Fn(&str) -> bool>,
}

/// Mirrors can be shown without their source.
pub(crate) struct Listings {
    pub(crate) source: Result<Listing, String>,
    pub(crate) helix: Listing,
}

impl Site {
    pub(crate) fn new(side: Side, settings: Settings) -> Self {
        Self { side, settings: Rc::new(settings), cluster: None, links: HashMap::new() }
    }

    /// The same with connections of its own.
    pub(crate) fn again(&self) -> Self {
        Self::new(self.side, (*self.settings).clone())
    }

    pub(super) fn link(&self, address: &HostPort) -> Link {
        Link::new(self.side, address.clone(), Rc::clone(&self.settings))
    }

    pub(crate) async fn cluster(&mut self) -> Result<&mut Cluster, String> {
        let cluster = match self.cluster.take() {
            Some(cluster) => cluster,
            None => {
                Cluster::connect((*self.settings).clone()).await.map_err(|error| self.side.says(error))?
            }
        };
        Ok(self.cluster.insert(cluster))
    }

    /// Sends a request that every node can answer, and that may be sent twice.
    pub(crate) async fn any<R: Guarded>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, String> {
        let side = self.side;
        self.cluster().await?.any(request, versions).await.map_err(|error| side.says(error))
    }

    /// The same; `None` if the cluster is too old for it.
    pub(crate) async fn any_if_served<R: Guarded>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<Option<R::Response>, String> {
        match self.cluster().await?.any(request, versions).await {
            Err(ClientError::Usage(reason)) if reason.contains(UNSUPPORTED) => Ok(None),
            outcome => outcome.map(Some).map_err(|error| self.side.says(error)),
        }
    }

    /// Whether this login may not know of such a topic.
    pub(crate) async fn hides(&mut self, topic: &str) -> Result<bool, String> {
        let metadata = self
            .cluster()
            .await?
            .metadata(Some(&[topic.to_owned()]))
            .await
            .map_err(|error| self.side.says(error))?;
        Ok(metadata.topics.iter().any(|it| it.error_code == ResponseError::TopicAuthorizationFailed.code()))
    }

    /// Whether this login has Describe on the cluster.
    pub(crate) async fn may_describe(&mut self) -> Result<bool, String> {
        let response = self
            .any(&DescribeClusterRequest::default().with_include_cluster_authorized_operations(true), 0..=1)
            .await?;
        Ok(response.error_code == 0
            && response.cluster_authorized_operations & (1 << Operation::Describe.code()) != 0)
    }

    /// The level in force.
    pub(crate) async fn feature(&mut self, name: &str) -> Result<Option<i16>, String> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name("helix".into())
            .with_client_software_version(env!("CARGO_PKG_VERSION").into());
        Ok(self
            .any(&request, 3..=3)
            .await?
            .finalized_features
            .iter()
            .find(|it| it.name.as_str() == name)
            .map(|it| it.max_version_level))
    }

    /// Whether the cluster's feature level keeps losses on record.
    pub(crate) async fn has_gaps(&mut self) -> Result<bool, String> {
        let level = self.feature(HELIX_VERSION).await?.unwrap_or(0);
        Ok(i32::from(level) >= i32::from(Level::RECOVERIES.0))
    }

    pub(crate) async fn listing(&mut self) -> Result<Listing, String> {
        self.listing_of(None).await
    }

    /// With one topic, or with all.
    pub(crate) async fn listing_of(&mut self, topic: Option<&str>) -> Result<Listing, String> {
        let topics =
            topic.map(|name| vec![MetadataRequestTopic::default().with_name(Some(topic_name(name)))]);
        let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
        let request = request
            .with_unknown_tagged_fields(tagged(&()))
            .with_unknown_tagged_field(RECOVERIES_TAG, Default::default());
        // The first attempt gives up a silent connection. The second has the time to try every node.
        let response = match timeout(PATIENCE, self.any(&request, 12..=12)).await {
            Ok(response) => response,
            Err(_) => self.any(&request, 12..=12).await,
        };
        let listing = Listing::of(&response?);
        if self.side == Side::Helix && !listing.has_mirrors {
            return Err("the cluster of --bootstrap has no mirrors: it must be Helix, with feature level 12 or higher".to_owned());
        }
        self.follow(&listing);
        Ok(listing)
    }

    /// Takes the nodes of a listing.
    pub(crate) fn follow(&mut self, listing: &Listing) {
        let mut old = std::mem::take(&mut self.links);
        for (node, address) in &listing.nodes {
            let link = old
                .remove(node)
                .filter(|link| link.address == *address)
                .unwrap_or_else(|| self.link(address));
            self.links.insert(*node, link);
            self.cluster.iter_mut().for_each(|cluster| cluster.add_node(*node, address.clone()));
        }
    }

    /// Requests to this node fail at once, until the next listing.
    pub(crate) fn give_up(&mut self, node: i32) {
        self.links.remove(&node);
    }

    /// Repeats what fails for as long as an election may take.
    pub(crate) async fn insist<T>(
        &mut self,
        mut attempt: impl AsyncFnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut retry = Retry::new();
        loop {
            match attempt(self).await {
                Err(_) if !retry.is_over() => retry.pause().await,
                outcome => return outcome,
            }
            // For the nodes alone.
            drop(self.listing_of(Some(GROUPS_TOPIC)).await);
        }
    }

    /// Sends these nodes a request each, all at once.
    pub(crate) async fn each<R: Guarded>(
        &mut self,
        requests: BTreeMap<i32, R>,
        versions: RangeInclusive<i16>,
    ) -> Vec<(i32, Result<R::Response, String>)> {
        let (side, mut links) = (self.side, self.links.iter_mut().collect::<HashMap<_, _>>());
        let calls = requests.iter().map(|(node, request)| {
            let (link, versions) = (links.remove(node), versions.clone());
            let call = async move {
                link.ok_or_else(|| side.says(format!("node {node} is down")))?.call(request, versions).await
            };
            patiently(side, call.boxed_local()).map(|response| (*node, response))
        });
        join_all(calls).await
    }
}

async fn patiently<T>(side: Side, call: LocalBoxFuture<'_, Result<T, String>>) -> Result<T, String> {
    let silent = |_| Err(side.says(format!("a node has not responded in {} seconds", PATIENCE.as_secs())));
    timeout(PATIENCE, call).await.unwrap_or_else(silent)
}

impl Sites {
    /// The same with connections of its own.
    pub(crate) fn again(&self) -> Self {
        Self { source: self.source.again(), helix: self.helix.again(), selects: Rc::clone(&self.selects) }
    }

    pub(crate) async fn listings(&mut self) -> Result<Listings, String> {
        // In this order, a new mirror finds its source.
        let helix = self.helix.listing().await?.only(&*self.selects);
        let source = self.source.listing().await.map(|listing| listing.only(&*self.selects));
        if source.as_ref().is_ok_and(|source| source.cluster_id == helix.cluster_id) {
            return Err("--source and --bootstrap name the same cluster".to_owned());
        }
        let Ok(source) = source else { return Ok(Listings { source, helix }) };
        let copies = source
            .user_topics()
            .filter(|(_, it)| helix.feeds(it))
            .map(|(name, _)| name.clone())
            .collect_set();
        // Two clusters may mirror different topics of each other.
        if let Some(name) = copies.first().filter(|_| !helix.all_topics().any(|(_, it)| source.feeds(it))) {
            return Err(format!(
                "the source's topic {name} is a mirror of the destination: swap --source and --bootstrap, or leave it out"
            ));
        }
        Ok(Listings { source: Ok(source.only(&|name| !copies.contains(name))), helix })
    }
}

impl Listings {
    pub(crate) fn source(&self) -> Result<&Listing, String> {
        self.source.as_ref().map_err(Clone::clone)
    }
}
