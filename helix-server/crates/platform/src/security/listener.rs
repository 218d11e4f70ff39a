//! What the listeners of a node ask of their clients, and the files that this depends on.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thiserror::Error;
use tracing::{info, warn};

use super::login::Mechanism;
use super::login::jwks::TokenLogins;
use super::login::users::{UserDirectory, UsersError};
use super::tls::peer_tls::PeerTls;
use super::tls::principal_rules::PrincipalRules;
use super::tls::{TlsError, TlsIdentity};
use crate::config::ServerConfig;
use crate::config::access::listeners::TlsFiles;

/// How often the files are read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// A warning names this many certificates of a truststore.
const MAX_NAMED_CERTIFICATES: usize = 10;

/// The port for other nodes, in messages and metrics.
const PEERS: &str = "PEERS";
/// The HTTP address.
const HTTP: &str = "HTTP";

/// A file can't be used, so the node must not start.
#[derive(Debug, Error)]
pub enum SecurityError {
    /// A certificate, or an authority.
    #[error("listener {listener}: {source}")]
    Tls {
        /// The listener.
        listener: String,
        /// What is wrong.
        source: TlsError,
    },
    /// The users file.
    #[error(transparent)]
    Users(#[from] UsersError),
}

/// The certificate that a listener shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInUse {
    /// The name of the listener.
    pub listener: Arc<str>,
    /// When it expires, in seconds since 1970.
    pub expires_s: u64,
}

/// What one listener asks of its clients.
#[derive(Debug)]
pub struct ListenerSecurity {
    /// The name of the listener.
    pub name: Arc<str>,
    /// Its certificate, if it uses TLS.
    pub tls: Option<TlsIdentity>,
    /// Clients without TLS are served too, and need no login.
    pub also_plain: bool,
    /// How certificates name users.
    pub principal_rules: PrincipalRules,
    /// How clients may log in; empty if they need not.
    pub mechanisms: Vec<Mechanism>,
    /// The users who may log in.
    pub users: Arc<UserDirectory>,
    /// The identity provider whose tokens count, if there is one.
    pub tokens: Option<TokenLogins>,
    /// The mechanisms with a `connections.max.reauth.ms` of their own.
    pub reauth_limits_ms: Vec<(Mechanism, i64)>,
}

/// All listeners, in the order of the configuration.
#[derive(Debug)]
pub struct Security {
    listeners: Vec<Arc<ListenerSecurity>>,
    users: Arc<UserDirectory>,
    peers: Option<Arc<PeerTls>>,
    http: Option<Arc<TlsIdentity>>,
}

impl Security {
    /// Reads all files.
    ///
    /// # Errors
    /// If one can't be read or used.
    pub fn open(config: &ServerConfig, now_s: u64) -> Result<Self, SecurityError> {
        let credentials = &config.credentials;
        let users = UserDirectory::open(config.broker.users_file.as_deref())?;
        let users = Arc::new(users.with_plain_names(credentials.jaas_users.names()));
        let listeners = config.listeners.iter().map(|listener| {
            let passwords = credentials.of_listeners.get(&listener.name).cloned().unwrap_or_default();
            let tls =
                listener.tls.clone().map(|files| TlsIdentity::open(files, passwords, now_s)).transpose();
            let tls = tls.map_err(|source| SecurityError::Tls { listener: listener.name.clone(), source })?;
            Ok(Arc::new(ListenerSecurity {
                name: listener.name.as_str().into(),
                tls,
                also_plain: listener.also_plain,
                principal_rules: listener.principal_rules.clone(),
                mechanisms: listener.mechanisms.clone(),
                users: Arc::new(users.with_plain_users(credentials.jaas_users.of(&listener.name))),
                tokens: listener
                    .oauth
                    .clone()
                    .map(|oauth| TokenLogins::new(oauth).with_token_file(listener.keys_token_file.clone())),
                reauth_limits_ms: listener.reauth_limits_ms.clone(),
            }))
        });
        let listeners = listeners.collect::<Result<_, SecurityError>>()?;
        let has_others = config.peers.iter().any(|peer| peer.node != config.node_id);
        let own = config.peer_advertise.as_ref().filter(|own| has_others && !own.is_unspecified());
        let host = own.map(|own| own.host.as_str());
        let peers = PeerTls::open(config, host, now_s);
        let peers = peers.map_err(|source| SecurityError::Tls { listener: PEERS.to_owned(), source })?;
        let http = config
            .broker
            .http_keystore
            .0
            .clone()
            .map(|store| TlsIdentity::open(TlsFiles::of(store), credentials.of_http.clone(), now_s));
        let http = http.transpose();
        let http = http.map_err(|source| SecurityError::Tls { listener: HTTP.to_owned(), source })?;
        Ok(Self { listeners, users, peers: peers.map(Arc::new), http: http.map(Arc::new) })
    }

    /// Names the listed certificates that 0.4.0 took for authorities. Only the operator knows whether they
    /// have signed those of clients.
    pub fn warnings(&self) -> Vec<String> {
        let warning = |listener: &Arc<ListenerSecurity>| {
            let mut subjects = Some(listener.tls.as_ref()?.non_authorities()).filter(|it| !it.is_empty())?;
            let more = if subjects.len() > MAX_NAMED_CERTIFICATES { "; ..." } else { "" };
            subjects.truncate(MAX_NAMED_CERTIFICATES);
            Some(format!(
                "listener {}: the truststore lists certificates that are no authorities, so each logs in as itself \
                 alone: {}{more}. If one has signed the certificates of clients, those are refused: reissue it with \
                 the same key and subject, basicConstraints=CA:TRUE and keyUsage=keyCertSign",
                listener.name,
                subjects.join("; ")
            ))
        };
        self.listeners.iter().filter_map(warning).collect()
    }

    /// A disk that has joined an existing cluster can't know whether that has ignored the users of
    /// `sasl.jaas.config`. So they need the opt-in there.
    pub fn drop_dormant_users(&self, config: &ServerConfig) {
        let mut users = config.credentials.jaas_users.clone();
        users.drop_dormant().iter().for_each(|note| warn!("{}", note.text));
        for listener in self.listeners.iter().filter(|it| !users.is_opted_in(&it.name)) {
            listener.users.drop_plain_users();
        }
        if users.names().is_empty() {
            self.users.drop_plain_users();
        }
    }

    /// The users of the users file.
    #[must_use]
    pub fn users(&self) -> &Arc<UserDirectory> {
        &self.users
    }

    /// The certificate of the HTTP address, if it uses TLS.
    #[must_use]
    pub fn http(&self) -> Option<&Arc<TlsIdentity>> {
        self.http.as_ref()
    }

    /// How this node encrypts connections to others; `None` if it doesn't.
    #[must_use]
    pub fn peers(&self) -> Option<&Arc<PeerTls>> {
        self.peers.as_ref()
    }

    /// The listeners, in the order of the configuration.
    #[must_use]
    pub fn listeners(&self) -> &[Arc<ListenerSecurity>] {
        &self.listeners
    }

    /// The certificates in use.
    #[must_use]
    pub fn certificates(&self) -> Vec<CertificateInUse> {
        let listeners = self.listeners.iter().filter_map(|listener| {
            let expires_s = listener.tls.as_ref()?.expires_s();
            Some(CertificateInUse { listener: Arc::clone(&listener.name), expires_s })
        });
        let peers = self
            .peers
            .iter()
            .map(|peers| CertificateInUse { listener: PEERS.into(), expires_s: peers.expires_s() });
        let http = self
            .http
            .iter()
            .map(|http| CertificateInUse { listener: HTTP.into(), expires_s: http.expires_s() });
        listeners.chain(peers).chain(http).collect()
    }

    /// Reads all files again. What can't be used leaves the earlier contents in force; `said` holds the
    /// errors of the last time, which are not logged again.
    fn reload(&self, now_s: u64, said: &mut Vec<String>) {
        let mut errors = Vec::new();
        match self.users.reload() {
            Ok(true) => info!(users = self.users.users().in_file(), "read the changed users file"),
            Ok(false) => {}
            Err(error) => errors.push(error.to_string()),
        }
        for listener in &self.listeners {
            match listener.tls.as_ref().map(|tls| tls.reload(now_s)) {
                Some(Ok(true)) => info!(listener = %listener.name, "using the changed certificates"),
                Some(Err(error)) => errors.push(format!("listener {}: {error}", listener.name)),
                _ => {}
            }
        }
        match self.peers.as_ref().map(|peers| peers.reload(now_s)) {
            Some(Ok(true)) => info!("using the changed certificates between nodes"),
            Some(Err(error)) => errors.push(format!("listener {PEERS}: {error}")),
            _ => {}
        }
        match self.http.as_ref().map(|http| http.reload(now_s)) {
            Some(Ok(true)) => info!("using the changed certificate for HTTP"),
            Some(Err(error)) => errors.push(format!("listener {HTTP}: {error}")),
            _ => {}
        }
        for error in errors.iter().filter(|error| !said.contains(error)) {
            warn!("{error}; the earlier contents stay in force");
        }
        *said = errors;
    }

    /// Reads changed files and fetches the keys of identity providers, until the task is aborted. `now_s`
    /// tells the time in seconds since 1970.
    pub async fn follow(self: Arc<Self>, now_s: impl Fn() -> u64) {
        tokio::join!(self.follow_files(now_s), self.follow_providers());
    }

    async fn follow_providers(&self) {
        let providers: Vec<_> =
            self.listeners.iter().filter_map(|listener| listener.tokens.as_ref()).collect();
        while !providers.is_empty() {
            join_all(providers.iter().map(|provider| provider.follow())).await;
            tokio::time::sleep(RELOAD_INTERVAL).await;
        }
    }

    async fn follow_files(&self, now_s: impl Fn() -> u64) {
        let has_tls = self.peers.is_some()
            || self.http.is_some()
            || self.listeners.iter().any(|listener| listener.tls.is_some());
        if self.users.is_empty_for_good() && !has_tls {
            return;
        }
        let mut said = Vec::new();
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            // A few small files, read from memory.
            self.reload(now_s(), &mut said);
        }
    }
}
