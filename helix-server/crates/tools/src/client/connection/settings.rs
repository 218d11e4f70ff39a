//! How to reach a cluster: addresses, TLS and login, in the properties of Kafka's clients.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use helix_platform::config::access::jaas::Jaas;
use helix_platform::config::{Given, HostPort, read_properties};
use helix_platform::ordered::CollectOrdered;
use helix_platform::secrets;
use helix_platform::security::login::Mechanism;
use helix_platform::security::login::scram::{ScramCredential, ScramHash};
use helix_platform::store::variables::Variables;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;

use super::msk::{self, Signer};
use super::tls;
use super::token::TokenSource;
use crate::client::error::ClientError;

/// Where a cluster is looked for by default.
const DEFAULT_ADDRESS: &str = "127.0.0.1:9092";
/// The variable with the password of the login, if the file has none.
pub(crate) const PASSWORD_VARIABLE: &str = "HELIX_PASSWORD";

/// Properties about access that need no support: they restate defaults, tune Java's own TLS, or are
/// a broker's and mean nothing to a client.
const IMPLIED: &[&str] = &[
    "sasl.client.callback.handler.class",
    "sasl.enabled.mechanisms",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "security.inter.broker.protocol",
    "security.providers",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.principal.mapping.rules",
    "ssl.enabled.protocols",
    "ssl.keymanager.algorithm",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "ssl.truststore.type",
];

/// How to reach a cluster.
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) bootstrap: Vec<HostPort>,
    /// The configuration of encrypted connections, if the cluster wants them.
    pub(crate) tls: Option<Arc<ClientConfig>>,
    pub(crate) login: Option<Login>,
}

/// How a user logs in.
#[derive(Clone)]
pub(crate) enum Login {
    /// With SCRAM, or with PLAIN if there is no hash.
    Password { hash: Option<ScramHash>, user: String, password: String },
    /// With OAUTHBEARER. The extensions are `NAME=VALUE`.
    Token { source: TokenSource, extensions: Vec<String> },
}

impl Login {
    pub(super) fn mechanism(&self) -> Mechanism {
        match self {
            Self::Password { hash, .. } => hash.map_or(Mechanism::Plain, Mechanism::Scram),
            Self::Token { .. } => Mechanism::OauthBearer,
        }
    }
}

/// Secrets from the environment.
#[derive(Default)]
pub(crate) struct Secrets {
    /// Completes a login without a password.
    pub(crate) password: Option<String>,
    pub(crate) token: Option<String>,
}

/// The properties of a client. Those that are still there in the end are not supported.
pub(super) struct Properties {
    values: BTreeMap<String, Given>,
}

impl Properties {
    fn read(file: Option<&Path>) -> Result<Self, ClientError> {
        let Some(file) = file else { return Ok(Self { values: BTreeMap::new() }) };
        let given = read_properties(file).map_err(|error| ClientError::Usage(error.to_string()))?;
        Ok(Self { values: given.into_iter().map(|given| (given.name.clone(), given)).collect_map() })
    }

    /// The value of a property, unless it is empty.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.take_set(name).filter(|value| !value.is_empty())
    }

    /// The value of the first of these synonyms that has one. Takes all of them.
    pub(super) fn take_any<const N: usize>(&mut self, names: [&str; N]) -> Option<String> {
        names.map(|name| self.take(name)).into_iter().flatten().next()
    }

    /// The value of a property, which may be empty.
    pub(super) fn take_set(&mut self, name: &str) -> Option<String> {
        self.values.remove(name).map(|given| given.value)
    }

    /// As in Kafka, only a login needs a valid line.
    fn take_jaas(&mut self, is_needed: bool) -> Result<Jaas, ClientError> {
        let given =
            self.values.remove("sasl.jaas.config").filter(|given| is_needed && !given.value.is_empty());
        let jaas = given.as_ref().map(Jaas::of).transpose();
        jaas.map(Option::unwrap_or_default).map_err(|error| ClientError::Usage(error.to_string()))
    }

    /// Fails at a property about access that would be ignored. Other properties tune clients in Java.
    fn check_rest(&self) -> Result<(), ClientError> {
        let is_about_access = |name: &str| {
            ["security.", "ssl.", "sasl."].iter().any(|prefix| name.starts_with(prefix))
                && !["sasl.login.", "sasl.kerberos.", "sasl.oauthbearer."]
                    .iter()
                    .any(|java| name.starts_with(java))
                && !IMPLIED.contains(&name)
        };
        match self.values.iter().find(|(name, given)| is_about_access(name) && !given.value.is_empty()) {
            Some((name, _)) => {
                Err(ClientError::Usage(format!("{name}: unknown or not supported; remove it")))
            }
            None => Ok(()),
        }
    }
}

impl Settings {
    /// Whether the login would work if its user had these credentials.
    pub(crate) fn works_with(&self, credentials: &[ScramCredential]) -> bool {
        let Some(Login::Password { hash, password, .. }) = &self.login else { return true };
        let mut used = credentials.iter().filter(|it| hash.is_none_or(|hash| it.hash == hash)).peekable();
        used.peek().is_some() && used.all(|it| it.is_of(password))
    }

    /// Reads the properties in `file`. `bootstrap` overrides theirs.
    pub(crate) fn read(
        bootstrap: &[String],
        file: Option<&Path>,
        secrets: Secrets,
    ) -> Result<Self, ClientError> {
        let mut properties = Properties::read(file)?;
        let from_file = properties.take("bootstrap.servers");
        let addresses = if bootstrap.is_empty() {
            from_file.unwrap_or_else(|| DEFAULT_ADDRESS.to_owned())
        } else {
            bootstrap.join(",")
        };
        let protocol = properties.take("security.protocol").unwrap_or_else(|| "PLAINTEXT".to_owned());
        let (has_tls, has_login) = match protocol.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                let reason = "it must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
                return Err(ClientError::Usage(format!("security.protocol: {reason}")));
            }
        };
        let (tls, authorities) = tls::client_config(&mut properties, has_tls)?.unzip();
        let bootstrap = parse_addresses(&addresses)?;
        let signer = |jaas: &Jaas| Signer::new(&bootstrap, has_tls, jaas, &Variables::of_process());
        let login = login(&mut properties, secrets, has_login, authorities.unwrap_or_default(), signer)?;
        properties.check_rest()?;
        Ok(Self { bootstrap, tls: tls.map(Arc::new), login })
    }
}

fn parse_addresses(text: &str) -> Result<Vec<HostPort>, ClientError> {
    let addresses = text.split(',').map(str::trim).filter(|address| !address.is_empty());
    let parsed = addresses.map(|address| {
        // Kafka's clients also accept an address with its protocol.
        let plain = address.split_once("://").map_or(address, |(_, plain)| plain);
        plain.parse().map_err(|error| {
            let message = secrets::without_user_info_of(text, &format!("--bootstrap: {error}"));
            ClientError::Usage(secrets::hidden_in(&message))
        })
    });
    let parsed: Vec<HostPort> = parsed.collect::<Result<_, _>>()?;
    if parsed.is_empty() {
        return Err(ClientError::Usage("--bootstrap: give HOST:PORT of a broker".to_owned()));
    }
    Ok(parsed)
}

fn login(
    properties: &mut Properties,
    secrets: Secrets,
    is_needed: bool,
    authorities: Vec<CertificateDer<'static>>,
    signer: impl FnOnce(&Jaas) -> Result<Signer, String>,
) -> Result<Option<Login>, ClientError> {
    let mechanism = properties.take_any(["sasl.mechanism", "sasl.mechanisms"]);
    let names_iam = mechanism.as_deref() == Some(msk::MECHANISM);
    let handlers = ["sasl.login.callback.handler.class", "sasl.client.callback.handler.class"];
    let uses_iam = names_iam
        || handlers.iter().filter_map(|it| properties.take(it)).any(|it| it.ends_with(msk::HANDLER));
    let jaas = properties.take_jaas(is_needed)?;
    // The names of librdkafka.
    let user = jaas.option("username").or(properties.take("sasl.username"));
    let password = jaas.option("password").or(properties.take("sasl.password")).or(secrets.password);
    if !is_needed {
        return Ok(None);
    }
    let usage = |text: &str| ClientError::Usage(text.to_owned());
    let hash = match mechanism
        .as_deref()
        .and_then(Mechanism::named)
        .or(names_iam.then_some(Mechanism::OauthBearer))
    {
        None => {
            return Err(usage(
                "sasl.mechanism: it must be SCRAM-SHA-512, SCRAM-SHA-256, PLAIN, OAUTHBEARER or AWS_MSK_IAM",
            ));
        }
        Some(Mechanism::Plain) => None,
        Some(Mechanism::Scram(hash)) => Some(hash),
        Some(Mechanism::OauthBearer) => {
            let extension = |(name, value): &(String, String)| {
                Some(format!("{}={value}", name.strip_prefix("extension_")?))
            };
            let mut extensions: Vec<String> = jaas.options.iter().filter_map(extension).collect();
            let listed = properties.take("sasl.oauthbearer.extensions").unwrap_or_default();
            extensions
                .extend(listed.split(',').map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned));
            let signer = || uses_iam.then(|| signer(&jaas));
            let source = TokenSource::read(properties, &jaas, secrets.token, authorities, signer)?;
            return Ok(Some(Login::Token { source, extensions }));
        }
    };
    let user = user.ok_or_else(|| {
        usage("the login has no user: set sasl.jaas.config=... required username=\"NAME\" password=\"...\";")
    })?;
    let password = password.ok_or_else(|| {
        ClientError::Usage(format!(
            "the login has no password: add password=\"...\" to sasl.jaas.config, or set {PASSWORD_VARIABLE}"
        ))
    })?;
    Ok(Some(Login::Password { hash, user, password }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, password: Option<&str>) -> Result<Settings, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        Settings::read(&[], Some(file.path()), Secrets { password: password.map(str::to_owned), token: None })
            .map_err(|error| error.to_string())
    }

    #[test]
    fn addresses_come_from_the_flag_then_the_file() {
        let shown =
            |settings: Settings| settings.bootstrap.iter().map(HostPort::to_string).collect::<Vec<_>>();
        assert_eq!(shown(Settings::read(&[], None, Secrets::default()).unwrap()), [DEFAULT_ADDRESS]);
        assert_eq!(shown(read("bootstrap.servers=a:1, SSL://b:2", None).unwrap()), ["a:1", "b:2"]);
        let given = ["c:3,d:4".to_owned(), "[::1]:5".to_owned()];
        assert_eq!(
            shown(Settings::read(&given, None, Secrets::default()).unwrap()),
            ["c:3", "d:4", "[::1]:5"]
        );
        assert!(Settings::read(&["c".to_owned()], None, Secrets::default()).is_err());
    }

    #[test]
    fn logins_are_read_in_the_ways_of_kafkas_clients() {
        let protocol = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n";
        let login = |more: &str, password| {
            read(&format!("{protocol}{more}"), password).map(|read| match read.login {
                Some(Login::Password { hash, user, password }) => Some((hash, user, password)),
                _ => None,
            })
        };
        let expected =
            |password: &str| Some((Some(ScramHash::Sha256), "alice".to_owned(), password.to_owned()));
        let jaas = "sasl.jaas.config=M required username=\"alice\"";
        assert!(login(&format!("{jaas} password=\"p\";"), Some("other")) == Ok(expected("p")));
        assert!(login(&format!("{jaas};"), Some("q")) == Ok(expected("q")));
        assert!(login("sasl.username=alice\nsasl.password=r", None) == Ok(expected("r")));
        let missing = login(&format!("{jaas};"), None).err().unwrap();
        assert!(missing.contains(PASSWORD_VARIABLE), "{missing}");
        assert!(login("", None).err().unwrap().contains("no user"));
        let broken = login(&format!("{jaas} password=\"s\"ecret\";"), None).err().unwrap();
        assert!(
            broken.contains(":3: sasl.jaas.config: its option 3") && !broken.contains("ecret"),
            "{broken}"
        );
    }

    #[test]
    fn properties_about_access_are_never_ignored() {
        assert!(read("request.timeout.ms=5\nretries=3\nssl.truststore.type=PEM", None).is_ok());
        for refused in ["security.protcol=SSL", "security.protocol=TLS", "ssl.engine.factory.class=a.B"] {
            assert!(read(refused, None).is_err(), "{refused}");
        }
        let gssapi = read("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI", None);
        assert!(gssapi.err().unwrap().contains("SCRAM-SHA-512"));
    }
}
