//! What handlers need besides the request: the client's session and the services of this node.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::reading_pace::ReadingPace;
use super::request::Outcome;
use super::response_budget::ResponseBudget;
use crate::broker::Broker;
use crate::budget::Permit;
use crate::config::listeners::SecurityProtocol;
use crate::controller::image::ClusterImage;
use crate::coordinator::connections::Sender;
use crate::coordinator::matcher::Matcher;
use crate::coordinator::schema_registry::SchemaRegistry;
use crate::coordinator::share::service::Shares;
use crate::coordinator::{GroupCoordinators, TransactionCoordinators};
use crate::ops::journal::{Event, Happening, Journal};
use crate::recovery::RecoveryPlans;
use crate::recovery::readings::Sources;
use crate::security::principal::Principal;
use crate::security::stand_in::SaltSecret;
use crate::security::users::UserDirectory;

/// What this node does for clients.
pub struct Services {
    /// The cluster's metadata and the partitions.
    pub broker: Arc<Broker>,
    pub(crate) groups: Arc<GroupCoordinators>,
    pub(crate) transactions: Arc<TransactionCoordinators>,
    pub(crate) schemas: SchemaRegistry,
    pub(crate) shares: Arc<Shares>,
    pub(crate) matcher: Arc<Matcher>,
    /// The users of the users file.
    pub(crate) users: Arc<UserDirectory>,
    pub(crate) salt_secret: SaltSecret,
    /// The recent past, for the console.
    pub(crate) journal: Mutex<Journal>,
    pub(crate) recovery: RecoveryPlans,
    /// The commit that the program was built from. Only its own crate knows it, so that a commit rebuilds no other.
    pub(crate) commit: &'static str,
}

impl Services {
    pub(crate) fn readings(&self) -> Sources<'_> {
        Sources { broker: &self.broker, groups: &self.groups }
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
    pub listener: Arc<str>,
    /// Who the client has proved to be.
    pub principal: Principal,
    /// Later connections to this process have higher numbers.
    pub connection: u64,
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
pub(super) struct Context {
    pub(super) services: Arc<Services>,
    pub(super) session: Arc<Session>,
    pub(super) version: i16,
    /// For responses that can be much larger than their requests.
    pub(super) response_budget: ResponseBudget,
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

    /// Passes the memory of the request and of the response's parts on to the encoded response.
    pub(super) fn finish(self, outcome: Outcome) -> Outcome {
        outcome.holding(self.response_budget.into_permit()).charged(self.request_permits)
    }
}
