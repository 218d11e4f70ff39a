//! The web console, served at the HTTP address: a page, and the answers that it asks for.
//!
//! The page is static. Everything that it shows comes from `POST /console/api/CALL` with a question in JSON.
//! A [`viewer::Viewer`] stands for the user who asks. It sends Kafka requests through the same handlers as a
//! client connection (`client`), so users have the same rights here. Lists come from the node's own view of
//! the cluster and leave out what the user may not see.
//!
//! The console does no background work. The past comes from the node's journal, which `monitor` fills.

mod access;
mod alarms;
mod answer;
mod archived;
mod assets;
mod changes;
mod client;
mod configs;
mod connection_limits;
mod cookies;
mod described_groups;
mod events;
mod group_survey;
mod groups;
mod health;
mod held;
mod history;
mod lag;
mod log_dirs;
mod login;
mod members;
mod messages;
mod offsets;
mod open_addresses;
mod overview;
mod pages;
mod question;
mod quotas;
mod recovery;
mod refusal;
mod registry_port;
mod resets;
mod routes;
mod sessions;
mod shared_sessions;
mod sign_on;
mod simulated;
mod stuck;
mod subject_changes;
mod subjects;
mod topics;
mod transactions;
mod turns;
mod usage;
mod viewer;
mod words;
mod writing;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use crate::api::Services;
use crate::budget::Budget;
use crate::config::ServerConfig;
use crate::env::Env;
use crate::log_limit::LogLimit;
use crate::ops::metrics::Metrics;
use crate::ops::origin_check::OriginCheck;
use crate::ops::readiness::ReadinessCheck;
use crate::schemas::Registry;
use crate::security::address_limits::AddressLimits;
use crate::security::listener::Security;
use messages::Readers;
pub use messages::fuzzed::{prepare_search, search_record};
pub(crate) use open_addresses::OpenAddresses;
use sessions::Sessions;
use sign_on::SignOn;
pub use simulated::SimulatedSessions;
use turns::Turns;

/// Passwords that are checked at the same time. Each check takes milliseconds of processor time.
const MAX_PASSWORD_CHECKS: usize = 2;

/// The console of a node.
pub(crate) struct Console {
    env: Env,
    config: Arc<ServerConfig>,
    security: Arc<Security>,
    metrics: Arc<Metrics>,
    readiness: OnceLock<Arc<ReadinessCheck>>,
    /// Empty until the node has joined its cluster, and gone when it stops.
    services: OnceLock<Weak<Services>>,
    /// The node has caught up with the metadata. Until then its users and ACLs may be old, or missing.
    has_caught_up: AtomicBool,
    open_addresses: OpenAddresses,
    origin_check: OriginCheck,
    /// The logins with a password.
    sessions: Sessions,
    sign_on: Option<SignOn>,
    readers: Readers,
    long_questions: Turns,
    group_surveys: Turns,
    stall_checks: Turns,
    schema_pages: Turns,
    password_checks: Budget,
    refused_logins: LogLimit,
    address_limits: tokio::sync::Mutex<AddressLimits>,
}

impl Console {
    pub(crate) fn new(
        env: &Env,
        config: &Arc<ServerConfig>,
        security: &Arc<Security>,
        metrics: &Arc<Metrics>,
        open_addresses: OpenAddresses,
    ) -> Arc<Self> {
        Arc::new(Self {
            env: env.clone(),
            config: Arc::clone(config),
            security: Arc::clone(security),
            metrics: Arc::clone(metrics),
            readiness: OnceLock::new(),
            services: OnceLock::new(),
            has_caught_up: AtomicBool::new(false),
            open_addresses,
            origin_check: OriginCheck::of(config),
            sessions: Sessions::new(config.shortest_password_login_ms()),
            sign_on: SignOn::of(&config.broker),
            readers: Readers::new(
                Registry::for_console(&config.broker).with_env(env),
                config.broker.memory_bytes,
            ),
            long_questions: Turns::new(config.broker.memory_bytes),
            group_surveys: Turns::new(config.broker.memory_bytes),
            schema_pages: Turns::new(config.broker.memory_bytes),
            stall_checks: Turns::new(config.broker.memory_bytes),
            password_checks: Budget::new(MAX_PASSWORD_CHECKS),
            refused_logins: LogLimit::default(),
            address_limits: tokio::sync::Mutex::default(),
        })
    }

    /// The certificates and users of the node.
    pub(crate) fn security(&self) -> &Security {
        &self.security
    }

    /// Shows what this check says. There is one per node.
    pub(crate) fn watch(&self, readiness: &Arc<ReadinessCheck>) {
        let _set = self.readiness.set(Arc::clone(readiness));
    }

    /// Logs who can read what on the HTTP address.
    pub(crate) fn announce(&self) {
        let records = match self.config.broker.console_enable {
            true => self.open_addresses.describe(),
            false => "no one, because the console is off".to_owned(),
        };
        let metrics = if self.config.has_http_login() { "users who log in" } else { "everyone" };
        let address = &self.config.http_listen;
        tracing::info!(
            "HTTP on {address}: health for everyone; metrics for {metrics}; records in the console for {records}"
        );
    }

    /// The node has registered, so it knows the users and ACLs in force.
    pub(crate) fn caught_up(&self) {
        self.has_caught_up.store(true, Ordering::Release);
    }

    /// The node has joined its cluster. It does so only once.
    pub(crate) fn open(&self, services: &Arc<Services>) {
        let _set = self.services.set(Arc::downgrade(services));
    }
}
