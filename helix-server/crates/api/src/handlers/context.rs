//! What handlers need besides the request: the client's session and the services of this node.

use std::sync::Arc;

use helix_broker::broker::Broker;
use helix_broker::coordinator::late_requests::Sender;
use helix_broker::coordinator::matcher::Matcher;
use helix_broker::coordinator::room::Room;
use helix_broker::coordinator::schema_registry::SchemaRegistry;
use helix_broker::coordinator::share::service::Shares;
use helix_broker::coordinator::{GroupCoordinators, TransactionCoordinators};
use helix_broker::recovery::RecoveryPlans;
use helix_broker::recovery::readings::Sources;
use helix_platform::budget::Permit;
use helix_platform::config::access::listeners::SecurityProtocol;
use helix_platform::env::turns::{ClientKey, Turns};
use helix_platform::ops::journal::{Event, Happening, Journal};
use helix_platform::security::login::stand_in::SaltSecret;
use helix_platform::security::login::users::UserDirectory;
use helix_platform::security::principal::Principal;
use helix_replication::controller::image::ClusterImage;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::fetch::reading_pace::ReadingPace;
use super::refused_connections::RefusedConnections;
use super::request::Outcome;
use super::response::budget::ResponseBudget;
use super::response::large::{LargeResponses, Reserved};

/// What this node does for clients.
pub struct Services {
    /// The cluster's metadata and the partitions.
    pub broker: Arc<Broker>,
    pub groups: Arc<GroupCoordinators>,
    pub transactions: Arc<TransactionCoordinators>,
    pub schemas: SchemaRegistry,
    pub shares: Arc<Shares>,
    pub matcher: Arc<Matcher>,
    /// The users of the users file.
    pub users: Arc<UserDirectory>,
    pub salt_secret: SaltSecret,
    /// The recent past, for the console.
    pub journal: Mutex<Journal>,
    pub recovery: RecoveryPlans,
    /// For all work that records must not wait for.
    pub turns: Turns,
    pub large_responses: LargeResponses,
    pub refused_connections: RefusedConnections,
    /// The commit that the program was built from. Only its own crate knows it, so that a commit rebuilds no
    /// other.
    pub commit: &'static str,
}

impl Services {
    pub fn readings(&self) -> Sources<'_> {
        Sources { broker: &self.broker, groups: &self.groups }
    }

    /// The limits on the state that clients create in coordinators, with their names in the metrics.
    pub fn rooms(&self) -> Vec<(&'static str, Room)> {
        let shares = [self.shares.room()];
        [self.groups.rooms(), self.transactions.rooms(), self.schemas.coordinators.rooms(), &shares].concat()
    }

    /// The connections of an application share its turns.
    pub(crate) fn client_key(&self, session: &Session) -> ClientKey {
        self.turns.key((&session.principal, &session.host, &session.client_id))
    }

    /// Adds an event of this node to its journal.
    pub(crate) fn note(&self, what: Happening) {
        let event = Event { at_ms: self.broker.env().unix_ms(), node: self.broker.node(), what };
        self.journal.lock().add_event(event);
    }
}

/// The client at the other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// The client id, as the client sends it.
    pub client_id: String,
    /// The client's address, as Kafka writes it: with a slash in front.
    pub host: String,
    /// The name of the listener that the client is connected to. Responses have the addresses of this
    /// listener on other nodes.
    pub(crate) listener: Arc<str>,
    /// Who the client has proved to be.
    pub principal: Principal,
    /// Later connections to this process have higher numbers.
    pub(crate) connection: u64,
}

impl Default for Session {
    /// A client in the same process.
    fn default() -> Self {
        Self {
            client_id: String::new(),
            host: String::new(),
            listener: SecurityProtocol::Plaintext.name().into(),
            principal: Principal::default(),
            connection: 0,
        }
    }
}

/// The context of one request.
pub(crate) struct Context {
    pub(super) services: Arc<Services>,
    pub(super) session: Arc<Session>,
    pub(super) version: i16,
    /// For responses that can be much larger than their requests.
    pub(super) response_budget: ResponseBudget,
    /// The memory in which a large response is built.
    reserved: Option<Reserved>,
    impatient_since: Option<Instant>,
    /// The metadata by which the topic ids of the request got their names.
    pinned_image: Option<Arc<ClusterImage>>,
    /// Permits for the memory of the request's bytes.
    request_permits: Vec<Permit>,
}

impl Context {
    pub(super) fn new(
        services: Arc<Services>,
        session: Arc<Session>,
        version: i16,
        request_permits: Vec<Permit>,
        pace: &ReadingPace,
    ) -> Self {
        let response_budget = ResponseBudget::of(&services.broker.budgets().answers);
        Self {
            services,
            session,
            version,
            response_budget,
            request_permits,
            reserved: None,
            pinned_image: None,
            impatient_since: pace.impatient_since(),
        }
    }

    pub(super) fn broker(&self) -> &Broker {
        &self.services.broker
    }

    /// The metadata in which the request's topics are looked up.
    pub(super) fn image(&self) -> Arc<ClusterImage> {
        self.pinned_image.clone().unwrap_or_else(|| self.broker().image())
    }

    /// Makes [`Self::image`] return the current metadata from now on.
    pub(super) fn pin_image(&mut self) -> Arc<ClusterImage> {
        Arc::clone(self.pinned_image.insert(self.services.broker.image()))
    }

    /// The sender of a request about a transaction. Only the clients of its first two versions may not retry.
    pub(super) fn sender(&self) -> Sender {
        Sender {
            connection: self.session.connection,
            impatient_since: self.impatient_since.filter(|_| self.version < 2),
        }
    }

    /// Whatever the authorizer does.
    pub(super) fn is_super_user(&self) -> bool {
        self.broker().config().super_users.contains(&self.session.principal)
    }

    /// Whether the client may save and restore the keys of users.
    pub(super) fn may_copy_keys(&self) -> bool {
        self.is_super_user() && self.session.principal != Principal::default()
    }

    pub(super) fn groups(&self) -> &GroupCoordinators {
        &self.services.groups
    }

    pub(super) fn transactions(&self) -> &TransactionCoordinators {
        &self.services.transactions
    }

    /// Releases the memory of the request, once its bytes are copied or no longer needed. A handler that
    /// waits for requests of other clients must call this first: otherwise there may be no memory left to
    /// read those requests.
    pub(super) fn release_request(&mut self) {
        self.request_permits.clear();
    }

    /// Waits until there is memory for a response that lists this many items. The handler must not wait for
    /// anything else afterwards, because it would hold up other large responses.
    pub(super) async fn reserve_for(&mut self, items: usize) {
        let client = self.services.client_key(&self.session);
        self.reserved = self.services.large_responses.reserve(client, items).await;
    }

    /// Passes the memory of the request and of the response's parts on to the encoded response.
    pub(super) fn finish(self, outcome: Outcome) -> Outcome {
        match (outcome, self.reserved) {
            (Outcome::Response(response), Some(reserved)) => {
                Outcome::Response(self.services.large_responses.hold(response, reserved))
            }
            (outcome, _) => outcome.holding(self.response_budget.into_permit()).charged(self.request_permits),
        }
    }
}
