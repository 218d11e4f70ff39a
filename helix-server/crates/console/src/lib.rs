//! The web console at the HTTP address: a static page (`page/`), and the answers that it asks for with
//! `POST /console/api/CALL`. It does no background work.
//!
//! * `Console` is its state on one node, and `http` has its routes and limits.
//! * `login` finds the `Viewer` who asks. That user's Kafka requests pass the same handlers as those of a
//!   connection (`client`), so the rights are the same. Lists leave out what the user may not see.
//! * The other modules each answer for one subject, such as `groups`. `page/` has a file or folder of that
//!   name.
//!
//! It may use `helix-api` and the crates below that. Start reading at `http/routes.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "only the crates of helix-server use this one")]

mod access;
mod client;
mod cluster;
mod configs;
mod groups;
mod http;
mod login;
mod messages;
mod quotas;
mod subjects;
mod topics;
mod words;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use helix_api::handlers::Services;
use helix_platform::budget::Budget;
use helix_platform::config::ServerConfig;
use helix_platform::env::Env;
use helix_platform::log_limit::LogLimit;
use helix_platform::ops::http::origin_check::OriginCheck;
use helix_platform::ops::metrics::Metrics;
use helix_platform::ops::readiness::ReadinessCheck;
use helix_platform::security::listener::Security;
use helix_platform::security::quota::address_limits::AddressLimits;
use helix_schemas::Registry;

use self::http::turns::Turns;
pub use self::login::open_addresses::OpenAddresses;
use self::login::sessions::Sessions;
use self::login::sign_on::SignOn;
#[cfg(any(test, feature = "testing"))]
pub use self::login::simulated::SimulatedSessions;
use self::messages::Readers;
#[cfg(any(test, feature = "testing"))]
pub use self::messages::fuzzed::prepare_search;

/// Passwords that are checked at the same time. Each check takes milliseconds of processor time.
const MAX_PASSWORD_CHECKS: usize = 2;

/// The console of a node.
pub struct Console {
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
    pub fn new(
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
    pub fn security(&self) -> &Security {
        &self.security
    }

    /// Shows what this check says. There is one per node.
    pub fn watch(&self, readiness: &Arc<ReadinessCheck>) {
        let _set = self.readiness.set(Arc::clone(readiness));
    }

    /// Logs who can read what on the HTTP address.
    pub fn announce(&self) {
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
    pub fn caught_up(&self) {
        self.has_caught_up.store(true, Ordering::Release);
    }

    /// The node has joined its cluster. It does so only once.
    pub fn open(&self, services: &Arc<Services>) {
        let _set = self.services.set(Arc::downgrade(services));
    }
}
