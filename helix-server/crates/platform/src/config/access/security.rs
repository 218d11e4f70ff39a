//! Reads what a listener asks of clients: Kafka's `ssl.*` and `sasl.*` properties, for one listener
//! (`listener.name.NAME.*`) or for all.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use super::jaas::Jaas;
use super::listeners::{ClientAuth, InlinePem, OauthConfig, TlsFiles};
use crate::config::error::ConfigError;
use crate::config::note::Note;
use crate::config::sources::given::Given;
use crate::config::value::read_word;
use crate::config::value::units::Quantity;
use crate::security::login::Mechanism;
use crate::security::tls::principal_rules::PrincipalRules;
use crate::security::{http_client, tls};

/// The contents of a file tell which of these it has.
const STORE_TYPES: [&str; 3] = ["JKS", "PKCS12", "PEM"];
const CONVERT: &str = "Helix reads JKS, PKCS12 and PEM. Convert the store with `keytool -importkeystore -srckeystore FILE \
     -destkeystore NEW.p12 -deststoretype PKCS12`; then set its location, and PKCS12 as its type";

/// The properties of one listener.
pub(crate) struct ListenerProperties<'a> {
    given: &'a [Given],
    listener: &'a str,
    /// The names that have been read, which therefore have an effect.
    used: &'a mut BTreeSet<String>,
}

impl<'a> ListenerProperties<'a> {
    pub(crate) fn new(given: &'a [Given], listener: &'a str, used: &'a mut BTreeSet<String>) -> Self {
        Self { given, listener, used }
    }

    /// The value for this listener, or else the one for all.
    pub(super) fn find(&mut self, name: &str) -> Option<&'a Given> {
        let (own, common) = (self.find_own(name), self.find_named(name));
        own.or(common)
    }

    /// The value for this listener alone.
    pub(super) fn find_own(&mut self, name: &str) -> Option<&'a Given> {
        self.find_named(&format!("listener.name.{}.{name}", self.listener))
    }

    /// The value in force, unless it is empty. The names of listeners and mechanisms have no fixed case.
    pub(super) fn find_named(&mut self, name: &str) -> Option<&'a Given> {
        let all: Vec<&Given> =
            self.given.iter().filter(|given| given.name.eq_ignore_ascii_case(name)).collect();
        self.used.extend(all.iter().map(|given| given.name.clone()));
        all.last().copied().filter(|given| !given.value.trim().is_empty())
    }

    fn word<T: Copy + Default>(&mut self, name: &str, words: &[(&'static str, T)]) -> Result<T, ConfigError> {
        let Some(given) = self.find(name) else { return Ok(T::default()) };
        read_word(given.value.trim(), words).map_err(|expected| bad_value(given, expected))
    }

    /// A keystore or truststore: its path, or else the place and the text of the property `inline`.
    fn store(&mut self, kind: &str, inline: &str) -> Result<Option<(PathBuf, Option<String>)>, ConfigError> {
        let format = self.find(&format!("ssl.{kind}.type"));
        let location = format!("ssl.{kind}.location");
        let own = (self.find_own(&location), self.find_own(inline));
        let common = (self.find_named(&location), self.find_named(inline));
        let location = match if own == (None, None) { common } else { own } {
            (None, None) => return Ok(None),
            (None, Some(inline)) => {
                return Ok(Some((inline.place.clone().into(), Some(inline.value.clone()))));
            }
            (Some(location), Some(_)) => {
                return Err(refused(location, &format!("set either this or {inline}")));
            }
            (Some(location), None) => location,
        };
        let is_known =
            |format: &Given| STORE_TYPES.iter().any(|it| format.value.trim().eq_ignore_ascii_case(it));
        if let Some(format) = format.filter(|format| !is_known(format)) {
            return Err(refused(format, CONVERT));
        }
        Ok(Some((location.value.trim().into(), None)))
    }

    fn key_store(&mut self, place: &Given) -> Result<(PathBuf, Option<String>), ConfigError> {
        let chain = self.find("ssl.keystore.certificate.chain");
        let missing = match (self.store("keystore", "ssl.keystore.key")?, chain) {
            (Some((path, None)), _) => return Ok((path, None)),
            (Some((place, Some(key))), Some(chain)) => return Ok((place, Some(key + "\n" + &chain.value))),
            (Some(_), None) => "the certificates of ssl.keystore.key: set ssl.keystore.certificate.chain",
            (None, Some(_)) => "the key of ssl.keystore.certificate.chain: set ssl.keystore.key",
            (None, None) => {
                "a certificate: set ssl.keystore.location to a keystore, a PEM file with the key and its \
                 certificates, or a folder with tls.key and tls.crt"
            }
        };
        Err(refused(place, &format!("the listener {} needs {missing}", self.listener)))
    }

    pub(crate) fn tls(&mut self, place: &Given) -> Result<TlsFiles, ConfigError> {
        let words = [
            ("none", ClientAuth::None),
            ("requested", ClientAuth::Requested),
            ("required", ClientAuth::Required),
        ];
        let client_auth = self.word("ssl.client.auth", &words)?;
        let (key_store, inline_key) = self.key_store(place)?;
        let (trust_store, inline_trust) = self.store("truststore", "ssl.truststore.certificates")?.unzip();
        if let (None, Some(asks)) = (&trust_store, self.find("ssl.client.auth"))
            && client_auth != ClientAuth::None
        {
            let missing = "clients' certificates can only be checked with the authorities that sign them: set ssl.truststore.location";
            return Err(refused(asks, missing));
        }
        let [has_tls12, has_tls13] = self.find("ssl.enabled.protocols").map_or(Ok([true; 2]), versions)?;
        Ok(TlsFiles {
            key_store,
            trust_store,
            client_auth,
            only_tls13: !has_tls12,
            only_tls12: !has_tls13,
            cipher_suites: self.find("ssl.cipher.suites").map_or(Ok(Vec::new()), cipher_suites)?,
            inline: InlinePem { key_store: inline_key, trust_store: inline_trust.flatten() },
        })
    }

    /// Warns if a listener with logins asks for certificates only because all listeners do.
    pub(crate) fn inherited_client_auth(&mut self) -> Option<Note> {
        let common = self
            .find_named("ssl.client.auth")
            .filter(|given| given.value.trim().eq_ignore_ascii_case("required"))?;
        self.find_own("ssl.client.auth").is_none().then(|| {
            Note::warning(format!(
                "{}: unlike in Kafka, clients of the listener {} need a certificate besides their login; set \
                 listener.name.{}.ssl.client.auth to none, or to required if you want that",
                common.place,
                self.listener,
                self.listener.to_ascii_lowercase()
            ))
        })
    }

    /// The mechanisms for which this listener has its own `connections.max.reauth.ms`.
    pub(crate) fn reauth_limits_ms(
        &mut self,
        mechanisms: &[Mechanism],
    ) -> Result<Vec<(Mechanism, i64)>, ConfigError> {
        const NAME: &str = "connections.max.reauth.ms";
        let mut limits = Vec::new();
        for mechanism in mechanisms {
            let of_listener = self.find_own(NAME);
            let Some(given) = self.find_own(&format!("{}.{NAME}", mechanism.name())).or(of_listener) else {
                continue;
            };
            let plain =
                Quantity::Time(1).plain(given.value.trim()).map_err(|expected| bad_value(given, expected))?;
            let limit_ms = plain.parse().ok().filter(|limit_ms| *limit_ms >= 0);
            limits.push((
                *mechanism,
                limit_ms.ok_or_else(|| bad_value(given, "a time of 0 or more".to_owned()))?,
            ));
        }
        Ok(limits)
    }

    /// Whether clients may come without TLS too.
    pub(crate) fn also_plain(&mut self) -> Result<bool, ConfigError> {
        let Some(given) = self.find("helix.also.accept") else { return Ok(false) };
        read_word(given.value.trim(), &[("PLAINTEXT", true)]).map_err(|expected| bad_value(given, expected))
    }

    pub(crate) fn principal_rules(&mut self) -> Result<PrincipalRules, ConfigError> {
        let Some(given) = self.find("ssl.principal.mapping.rules") else {
            return Ok(PrincipalRules::default());
        };
        PrincipalRules::parse(&given.value).map_err(|expected| bad_value(given, expected))
    }

    pub(crate) fn mechanisms(&mut self, place: &Given, has_tls: bool) -> Result<Vec<Mechanism>, ConfigError> {
        let names = Mechanism::ALL.map(Mechanism::name).join(", ");
        let Some(given) = self.find("sasl.enabled.mechanisms") else {
            let missing = format!(
                "the listener {} has logins: set sasl.enabled.mechanisms to some of {names}",
                self.listener
            );
            return Err(refused(place, &missing));
        };
        let read = |name: &str| match Mechanism::named(name) {
            Some(Mechanism::Plain) if !has_tls => Err(refused(
                given,
                "PLAIN sends passwords as they are, so it needs TLS: use a listener with SASL_SSL, or another mechanism",
            )),
            Some(Mechanism::OauthBearer) if !has_tls => Err(refused(
                given,
                "whoever reads a token can log in with it, so OAUTHBEARER needs TLS: use a listener with SASL_SSL",
            )),
            Some(mechanism) => Ok(mechanism),
            None => Err(bad_value(given, format!("Helix has {names}"))),
        };
        given.value.split(',').map(str::trim).map(read).collect()
    }
}

/// The classes with which Kafka checks tokens, by the rules that Helix has too.
const VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];

impl<'a> ListenerProperties<'a> {
    /// Like [`Self::find`], but Kafka also lets each mechanism have properties of its own.
    fn find_oauth(&mut self, name: &str) -> Option<&'a Given> {
        let (own, common) = (self.find(&format!("oauthbearer.{name}")), self.find(name));
        own.or(common)
    }

    /// The file with the bearer token for the keys of the identity provider.
    pub(crate) fn keys_token_file(&mut self, oauth: &OauthConfig) -> Result<Option<PathBuf>, ConfigError> {
        let Some(given) = self.find_oauth("helix.sasl.oauthbearer.jwks.endpoint.token.file") else {
            return Ok(None);
        };
        if http_client::is_exposed(&oauth.keys_url) {
            return Err(refused(
                given,
                "others could read the token: sasl.oauthbearer.jwks.endpoint.url must begin with https://",
            ));
        }
        Ok(Some(given.value.trim().into()))
    }

    fn number_or(&mut self, name: &str, default: u64) -> Result<u64, ConfigError> {
        let Some(given) = self.find_oauth(name) else { return Ok(default) };
        given.value.trim().parse().map_err(|_| bad_value(given, "a whole number".to_owned()))
    }

    fn oauth_flag(&mut self, name: &str) -> Result<bool, ConfigError> {
        let Some(given) = self.find_oauth(name) else { return Ok(false) };
        read_word(given.value.trim(), &[("true", true), ("false", false)])
            .map_err(|expected| bad_value(given, expected))
    }

    /// An issuer that is named is checked, whatever else is set.
    fn issuer(&mut self, place: &Given) -> Result<Option<String>, ConfigError> {
        let is_optional = self.oauth_flag("sasl.oauthbearer.allow.unverified.issuer")?;
        let issuer = self.find_oauth("sasl.oauthbearer.expected.issuer");
        if issuer.is_none() && !is_optional {
            let missing = "tokens of every issuer with the same keys would be accepted, such as other tenants: set \
                 sasl.oauthbearer.expected.issuer to the claim `iss` of your tokens, or, to accept them all, \
                 sasl.oauthbearer.allow.unverified.issuer=true";
            return Err(refused(place, missing));
        }
        Ok(issuer.map(|given| given.value.trim().to_owned()))
    }

    /// Which tokens are accepted.
    pub(crate) fn oauth(&mut self, place: &Given) -> Result<OauthConfig, ConfigError> {
        if let Some(given) = self.find_oauth("sasl.server.callback.handler.class")
            && !VALIDATORS.contains(&given.value.trim())
        {
            return Err(refused(
                given,
                "Helix checks tokens by the rules of OAuthBearerValidatorCallbackHandler alone",
            ));
        }
        self.find("oauthbearer.sasl.jaas.config").map_or(Ok(()), Jaas::check_unused)?;
        let text = |given: &Given| given.value.trim().to_owned();
        let Some(keys_url) = self.find_oauth("sasl.oauthbearer.jwks.endpoint.url") else {
            let missing = "OAUTHBEARER needs the keys of your identity provider: set sasl.oauthbearer.jwks.endpoint.url";
            return Err(refused(place, missing));
        };
        if !["https://", "http://", "file:"].iter().any(|start| keys_url.value.trim().starts_with(start)) {
            return Err(bad_value(
                keys_url,
                "an address that begins with https://, http:// or file:".to_owned(),
            ));
        }
        let keys_url = text(keys_url);
        let any_audience = self.oauth_flag("helix.sasl.oauthbearer.any.audience")?;
        let audiences = self.find_oauth("sasl.oauthbearer.expected.audience").map(text).unwrap_or_default();
        let audiences: Vec<String> =
            audiences.split(',').map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned).collect();
        if audiences.is_empty() && !any_audience {
            let missing = "tokens for other applications would be accepted too: set sasl.oauthbearer.expected.audience, or, if \
                 your identity provider serves nothing but this cluster, helix.sasl.oauthbearer.any.audience=true";
            return Err(refused(place, missing));
        }
        let issuer = self.issuer(place)?;
        let user_claim = self.find_oauth("sasl.oauthbearer.sub.claim.name").map(text);
        Ok(OauthConfig {
            keys_url,
            audiences,
            issuer,
            user_claim: user_claim.unwrap_or_else(|| "sub".to_owned()),
            clock_skew_s: self.number_or("sasl.oauthbearer.clock.skew.seconds", 30)?,
            refresh: Duration::from_millis(
                self.number_or("sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000)?,
            ),
        })
    }
}

/// Whether TLS 1.2 and 1.3 are allowed. Helix has no older version, so naming one opens nothing.
fn versions(given: &Given) -> Result<[bool; 2], ConfigError> {
    const OWN: [&str; 2] = ["TLSv1.2", "TLSv1.3"];
    let named: Vec<&str> = given.value.split(',').map(str::trim).collect();
    let is_known = |version: &&str| OWN.contains(version) || ["TLSv1", "TLSv1.1"].contains(version);
    match OWN.map(|version| named.contains(&version)) {
        allowed if allowed != [false; 2] && named.iter().all(is_known) => Ok(allowed),
        _ => Err(bad_value(given, "Helix has TLSv1.2 and TLSv1.3".to_owned())),
    }
}

fn cipher_suites(given: &Given) -> Result<Vec<String>, ConfigError> {
    let named: Vec<String> = given.value.split(',').map(|name| name.trim().to_owned()).collect();
    if tls::provider(&named).cipher_suites.is_empty() {
        let expected = "Helix has none of these; it has the suites of TLS 1.3, and those of TLS 1.2 with ECDHE and GCM or ChaCha20";
        return Err(bad_value(given, expected.to_owned()));
    }
    Ok(named)
}

fn refused(given: &Given, reason: &str) -> ConfigError {
    ConfigError::Refused { place: given.place.clone(), reason: reason.to_owned() }
}

pub(super) fn bad_value(given: &Given, expected: String) -> ConfigError {
    ConfigError::BadValue { place: given.place.clone(), value: given.value.clone(), expected }
}
