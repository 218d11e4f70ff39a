//! The listeners for clients, and what each asks of them.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::config::value::address::HostPort;
use crate::security::login::Mechanism;
use crate::security::tls::principal_rules::PrincipalRules;

/// How clients talk to a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityProtocol {
    /// Neither encrypted nor with a login.
    Plaintext,
    /// Encrypted. Clients may show certificates.
    Ssl,
    /// With a login, but not encrypted.
    SaslPlaintext,
    /// Encrypted, with a login.
    SaslSsl,
}

impl SecurityProtocol {
    const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Kafka's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// The protocol of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    /// Whether connections are encrypted.
    #[must_use]
    pub const fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients log in.
    #[must_use]
    pub const fn has_login(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// Whether clients show certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClientAuth {
    /// They are not asked.
    #[default]
    None,
    /// They may.
    Requested,
    /// They must.
    Required,
}

/// The files of a TLS listener, in PEM, JKS or PKCS#12.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    /// A file with the key and the certificates, or a folder with `tls.key` and `tls.crt`.
    pub(crate) key_store: PathBuf,
    /// A file with the authorities that sign clients' certificates, or a folder with `ca.crt`.
    pub(crate) trust_store: Option<PathBuf>,
    /// Whether clients show certificates.
    pub(crate) client_auth: ClientAuth,
    /// Whether TLS 1.2 is refused.
    pub(crate) only_tls13: bool,
    /// Whether TLS 1.3 is refused.
    pub(crate) only_tls12: bool,
    /// The cipher suites that may be used, by their standard names; all if it is empty.
    pub(crate) cipher_suites: Vec<String>,
    /// PEM that stands in the configuration itself. The path of its store then only names that place.
    pub(crate) inline: InlinePem,
}

/// Keys and certificates in place of their files.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct InlinePem {
    /// The key and its certificates.
    pub(crate) key_store: Option<String>,
    /// The authorities.
    pub(crate) trust_store: Option<String>,
}

impl fmt::Debug for InlinePem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InlinePem")
    }
}

impl TlsFiles {
    /// A certificate, without further restrictions.
    #[must_use]
    pub(crate) fn of(key_store: PathBuf) -> Self {
        Self {
            key_store,
            trust_store: None,
            client_auth: ClientAuth::None,
            only_tls13: false,
            only_tls12: false,
            cipher_suites: Vec::new(),
            inline: InlinePem::default(),
        }
    }
}

/// A listener for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// Its name. Clients of a listener are told the addresses of the same listener on other nodes.
    pub name: String,
    /// What it asks of clients.
    pub protocol: SecurityProtocol,
    /// The address to listen on.
    pub listen: HostPort,
    /// The address that clients are told. Port 0 stands for the port that the system has chosen.
    pub advertise: HostPort,
    /// Its files, if it uses TLS.
    pub(crate) tls: Option<TlsFiles>,
    /// How clients may log in, if they have to.
    pub mechanisms: Vec<Mechanism>,
    /// Clients without TLS are served too, for the time in which they are changed over.
    pub(crate) also_plain: bool,
    /// How certificates name users.
    pub(crate) principal_rules: PrincipalRules,
    /// Which tokens are accepted, if clients may log in with one.
    pub(crate) oauth: Option<OauthConfig>,
    /// A file with the bearer token that the identity provider asks for before it serves its keys.
    pub(crate) keys_token_file: Option<PathBuf>,
    /// The mechanisms with a `connections.max.reauth.ms` of their own.
    pub(crate) reauth_limits_ms: Vec<(Mechanism, i64)>,
}

/// Which tokens of an identity provider are accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OauthConfig {
    /// Where the provider publishes its keys: an address with `https`, `http` or `file`.
    pub keys_url: String,
    /// Tokens must be for one of these; empty if any will do.
    pub audiences: Vec<String>,
    /// Tokens must be from this issuer.
    pub issuer: Option<String>,
    /// The claim with the name of the user.
    pub user_claim: String,
    /// How much the clocks may differ.
    pub clock_skew_s: u64,
    /// How often the keys are fetched.
    pub refresh: Duration,
}

impl ListenerConfig {
    /// Whether clients can use it without proving who they are.
    #[must_use]
    pub fn is_open(&self) -> bool {
        let shows_certificate = |files: &TlsFiles| files.client_auth == ClientAuth::Required;
        let proves = self.protocol.has_login() || self.tls.as_ref().is_some_and(shows_certificate);
        !proves || self.also_plain
    }

    /// An open listener.
    #[must_use]
    pub(crate) fn plaintext(listen: HostPort, advertise: HostPort) -> Self {
        let protocol = SecurityProtocol::Plaintext;
        let name = protocol.name().to_owned();
        Self {
            name,
            protocol,
            listen,
            advertise,
            tls: None,
            mechanisms: Vec::new(),
            also_plain: false,
            principal_rules: PrincipalRules::default(),
            oauth: None,
            keys_token_file: None,
            reauth_limits_ms: Vec::new(),
        }
    }
}
