//! A user who looks at the console, with the rights that they have over Kafka.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use helix_api::handlers::Services;
use helix_api::net::direct::DirectClient;
use helix_broker::broker::Broker;
use helix_broker::coordinator::schema_registry::Sender;
use helix_platform::config::BrokerConfig;
use helix_platform::ids::NodeId;
use helix_platform::security::acl::authorizer::{self, Decision};
use helix_platform::security::acl::{AccessRequest, CLUSTER, Operation, ResourceKind};
use helix_platform::security::principal::Principal;
use helix_platform::security::quota::QuotaKey;
use helix_replication::controller::image::internal_topics::{self, GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_schemas::rest::{RestRequest, RestResponse};
use tokio::time::Instant;

use crate::groups::members::Allowance;
use crate::http::refusal::Refusal;

/// The client id of the console's requests.
const CLIENT_ID: &str = "helix-console";
/// The longest delay for a user who has used up `request_percentage`. The page waits 12 seconds.
const MAX_THROTTLE: Duration = Duration::from_secs(5);

/// Tells work on another thread whether its result is still awaited.
pub(crate) struct Awaited(pub(crate) Weak<()>);

impl Awaited {
    pub(crate) fn is_abandoned(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// One question's user, and the cluster as it was when they asked.
pub(crate) struct Viewer {
    pub(crate) services: Arc<Services>,
    pub(crate) client: DirectClient,
    pub(crate) image: Arc<ClusterImage>,
    pub(crate) members: Allowance,
    config: Arc<BrokerConfig>,
}

impl Viewer {
    pub(crate) fn new(services: Arc<Services>, user: Principal, from: SocketAddr) -> Self {
        let host = format!("/{}", from.ip().to_canonical());
        let client = DirectClient::of_user(Arc::clone(&services), user, host, CLIENT_ID.to_owned());
        let (image, config) = (services.broker.image(), services.broker.config());
        Self { services, client, image, members: Allowance::default(), config }
    }

    pub(crate) fn broker(&self) -> &Arc<Broker> {
        &self.services.broker
    }

    pub(crate) fn as_sender(&self) -> Sender {
        Sender::user(&self.client.session().principal, &self.client.session().host)
    }

    pub(crate) async fn ask_registry(&self, request: RestRequest) -> RestResponse {
        self.services.schemas.ask(self.as_sender(), request).await
    }

    /// This node.
    pub(crate) fn node(&self) -> NodeId {
        self.broker().node()
    }

    /// Tells users apart. Without a login, each address counts as one.
    pub(crate) fn name(&self) -> &str {
        let session = self.client.session();
        if session.principal == Principal::default() { &session.host } else { session.principal.name() }
    }

    fn decide(&self, request: &AccessRequest<'_>) -> Decision {
        authorizer::decide(&self.config, &self.image.access().acls, request)
    }

    fn request<'a>(&'a self, operation: Operation, kind: ResourceKind, name: &'a str) -> AccessRequest<'a> {
        let session = self.client.session();
        let host = session.host.trim_start_matches('/');
        self.image.needed(AccessRequest { principal: &session.principal, host, operation, kind, name })
    }

    /// Whether the user may do this, for lists that leave out the rest.
    pub(crate) fn sees(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.decide(&self.request(operation, kind, name)) != Decision::Denied
    }

    /// Whether the user may do this. If not, metrics and log say so, as for clients.
    pub(super) fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let request = self.request(operation, kind, name);
        let decision = self.decide(&request);
        if decision != Decision::Allowed {
            self.broker().metrics().access_denied();
            self.broker().parts.denials.note(&request, decision);
        }
        decision != Decision::Denied
    }

    /// Whether the user may see the state of the nodes.
    pub(crate) fn sees_cluster(&self) -> bool {
        self.sees(Operation::Describe, ResourceKind::Cluster, CLUSTER)
    }

    /// Refuses what the user may not do.
    pub(crate) fn check(&self, operation: Operation, kind: ResourceKind, name: &str) -> Result<(), Refusal> {
        if self.may(operation, kind, name) {
            return Ok(());
        }
        let what =
            if kind == ResourceKind::Cluster { "the cluster".to_owned() } else { format!("topic {name}") };
        Err(Refusal::denied(format!(
            "you don't have permission: ask an administrator for the ACL {operation:?} on {what}"
        )))
    }

    /// Refuses a user who may not see the state of the nodes.
    pub(crate) fn check_cluster(&self) -> Result<(), Refusal> {
        self.check(Operation::Describe, ResourceKind::Cluster, CLUSTER)
    }

    /// Runs work that takes long on a thread where it holds up no request. It counts for the user's quota.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Awaited) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let (broker, user) = (Arc::clone(self.broker()), self.client.session().principal.clone());
        let waiting = Arc::new(());
        let awaited = Awaited(Arc::downgrade(&waiting));
        let done = self.broker().env().spawn_blocking(move || {
            let began = Instant::now();
            let result = work(&awaited);
            broker.charge(QuotaKey::RequestTime, &user, CLIENT_ID, 100.0 * began.elapsed().as_secs_f64());
            result
        });
        done.await.map_err(|error| Refusal::unavailable(error.to_string()))
    }

    /// Holds back a user who has used up `request_percentage`, like a connection.
    pub(crate) async fn wait_for_quota(&self) {
        let debt = self.client.charge(QuotaKey::RequestTime, 0.0);
        if !debt.is_zero() {
            self.broker().metrics().client_throttled();
            tokio::time::sleep(debt.min(MAX_THROTTLE)).await;
        }
    }

    /// Whether the user may know of a topic with this name.
    pub(crate) fn sees_topic(&self, name: &str) -> bool {
        self.sees(Operation::Describe, ResourceKind::Topic, name)
    }

    /// The topics that the user may see.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.image.topics().filter(|topic| self.sees_topic(&topic.name))
    }

    /// A topic that the user has named.
    pub(crate) fn topic(&self, operation: Operation, name: &str) -> Result<Arc<TopicImage>, Refusal> {
        // The right is checked first, so that no answer tells which topics exist.
        self.check(operation, ResourceKind::Topic, name)?;
        let known = self.image.topic_named(name).cloned();
        known.ok_or_else(|| Refusal::unknown(format!("there is no topic {name}")))
    }

    /// Refuses changes unless the configuration allows them.
    pub(crate) fn check_changes(&self) -> Result<(), Refusal> {
        if self.config.console_changes {
            return Ok(());
        }
        Err(Refusal::denied(
            "the console is read-only: set helix.console.changes=true on this node and restart it",
        ))
    }

    /// Also refuses visitors who may have no access over Kafka: they could gain it, or lock others out.
    pub(crate) fn check_administration(&self, what: &str, command: &str) -> Result<(), Refusal> {
        self.check_changes()?;
        if self.config.console_open {
            return Err(Refusal::denied(format!(
                "with helix.console.open, the console doesn't change {what}: use helix-server {command}"
            )));
        }
        Ok(())
    }

    /// Also refuses to change an internal topic, on which all groups or all transactions depend.
    pub(crate) fn check_changes_of(&self, topic: &str) -> Result<(), Refusal> {
        self.check_changes()?;
        let is_internal = match self.sees_topic(topic) {
            true => self.image.topic_named(topic).is_some_and(|topic| internal_topics::is_coordinated(topic)),
            false => [GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic),
        };
        if is_internal {
            return Err(Refusal::denied(format!(
                "{topic} is an internal topic, which the console doesn't change: use helix-server topics \
                 if you must"
            )));
        }
        Ok(())
    }
}
