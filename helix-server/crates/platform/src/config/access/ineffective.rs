//! Kafka's settings that restrict access and have no effect: those that Helix lacks, and those that no listener
//! uses. An operator who sets one must not get a node that is open to everyone, so the node refuses to start.
//! The same holds for those that would protect records.

/// The values with which a setting restricts nothing.
#[derive(Clone, Copy)]
enum Harmless {
    /// Only an empty value.
    Empty,
    /// An empty value, or one of these words.
    Words(&'static [&'static str]),
    /// Any value without a limit of zero.
    NoZero,
}

use Harmless::{Empty, NoZero, Words};

pub(crate) const UNUSED: &str = "it would protect nothing, because no listener uses it or Helix lacks it (listeners are set when a node starts)";
const NO_POLICIES: &str = "Helix does not run policies, so every client may create and alter topics";
const WHOLE_NODE: &str = "Helix has this setting only for the whole node, without the prefix of a listener";

const RULES: &[(&str, Harmless, &str)] = &[
    ("alter.config.policy.class.name", Empty, NO_POLICIES),
    ("create.topic.policy.class.name", Empty, NO_POLICIES),
    ("delegation.token.master.key", Empty, UNUSED),
    ("delegation.token.secret.key", Empty, UNUSED),
    (
        "principal.builder.class",
        Words(&["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"]),
        UNUSED,
    ),
    ("security.inter.broker.protocol", Words(&["PLAINTEXT"]), UNUSED),
    ("security.providers", Empty, "Helix loads no providers of Java, and always uses its own cryptography"),
    (
        "rsm.config.encryption.enabled",
        Words(&["false"]),
        "Helix doesn't encrypt the records that it uploads: let the bucket encrypt them",
    ),
    (
        "log.cleaner.threads",
        NoZero,
        "Helix would still compact records: set log.cleaner.enable=false to keep them",
    ),
    // Kafka's defaults, which generated files contain.
    ("sasl.enabled.mechanisms", Words(&["GSSAPI"]), UNUSED),
    ("sasl.mechanism.controller.protocol", Words(&["GSSAPI"]), UNUSED),
    ("sasl.mechanism.inter.broker.protocol", Words(&["GSSAPI"]), UNUSED),
    ("ssl.client.auth", Words(&["none"]), UNUSED),
    ("ssl.enabled.protocols", Words(&["TLSv1.2,TLSv1.3", "TLSv1.2", "TLSv1.3"]), UNUSED),
    ("ssl.endpoint.identification.algorithm", Words(&["https"]), UNUSED),
    ("ssl.keymanager.algorithm", Words(&["SunX509"]), UNUSED),
    ("ssl.keystore.type", Words(&["JKS", "PKCS12", "PEM"]), UNUSED),
    ("ssl.principal.mapping.rules", Words(&["DEFAULT"]), UNUSED),
    ("ssl.protocol", Words(&["TLSv1.3", "TLSv1.2"]), UNUSED),
    ("ssl.trustmanager.algorithm", Words(&["PKIX"]), UNUSED),
    ("ssl.truststore.type", Words(&["JKS", "PKCS12", "PEM"]), UNUSED),
];

/// Settings that have no effect on their own, with Kafka's defaults.
const DEFAULTS: &[(&str, &str)] = &[
    ("sasl.kerberos.kinit.cmd", "/usr/bin/kinit"),
    ("sasl.kerberos.min.time.before.relogin", "60000"),
    ("sasl.kerberos.principal.to.local.rules", "DEFAULT"),
    ("sasl.kerberos.ticket.renew.jitter", "0.05"),
    ("sasl.kerberos.ticket.renew.window.factor", "0.8"),
    ("sasl.login.refresh.buffer.seconds", "300"),
    ("sasl.login.refresh.min.period.seconds", "60"),
    ("sasl.login.refresh.window.factor", "0.8"),
    ("sasl.login.refresh.window.jitter", "0.05"),
    ("sasl.login.retry.backoff.max.ms", "10000"),
    ("sasl.login.retry.backoff.ms", "100"),
    ("sasl.oauthbearer.allow.unverified.audience", "false"),
    ("sasl.oauthbearer.allow.unverified.issuer", "false"),
    ("sasl.oauthbearer.assertion.algorithm", "RS256"),
    ("sasl.oauthbearer.assertion.claim.exp.seconds", "300"),
    ("sasl.oauthbearer.assertion.claim.jti.include", "false"),
    ("sasl.oauthbearer.assertion.claim.nbf.seconds", "60"),
    ("sasl.oauthbearer.clock.skew.seconds", "30"),
    ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000"),
    ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000"),
    ("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "100"),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    ),
    ("sasl.oauthbearer.scope.claim.name", "scope"),
    ("sasl.oauthbearer.sub.claim.name", "sub"),
    ("sasl.server.max.receive.size", "524288"),
    ("ssl.allow.dn.changes", "false"),
    ("ssl.allow.san.changes", "false"),
];

/// The effect of one of Kafka's settings on access.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// The setting restricts no client.
    Open,
    /// The setting restricts clients, which Helix cannot do, for this reason.
    Restricted(&'static str),
}

/// Classifies a setting. `None` if its name has nothing to do with access.
pub(crate) fn of(name: &str, value: &str) -> Option<Access> {
    let of_listener = without_listener(name).and_then(|name| of_listener(name, value));
    let name = without_listener(name).unwrap_or(name);
    let rule = RULES.iter().find(|(known, ..)| *known == name).map(|(_, harmless, why)| (*harmless, *why));
    let rule = rule.or(of_listener);
    let of_security =
        ["ssl.", "sasl."].iter().any(|start| name.starts_with(start)) || name.contains(".sasl.");
    let (harmless, why) = rule.or_else(|| of_security.then_some((Empty, UNUSED)))?;
    let value = value.trim();
    let is_open = value.is_empty()
        || DEFAULTS.contains(&(name, value))
        || match harmless {
            Empty => false,
            Words(words) => words.iter().any(|word| word.eq_ignore_ascii_case(value)),
            NoZero => value.split(',').all(|one| one.rsplit(':').next().map(str::trim) != Some("0")),
        };
    Some(if is_open { Access::Open } else { Access::Restricted(why) })
}

/// Whether an unknown name seems to be about access.
pub(crate) fn is_about(name: &str) -> bool {
    const WORDS: [&str; 10] =
        ["acl", "acls", "auth", "authorizer", "mtls", "oidc", "sasl", "security", "ssl", "tls"];
    name.split('.').any(|word| WORDS.contains(&word))
}

/// Removes the prefix of a single listener: `listener.name.internal.ssl.client.auth` becomes
/// `ssl.client.auth`. `None` if there is no such prefix.
fn without_listener(name: &str) -> Option<&str> {
    name.strip_prefix("listener.name.")?.split_once('.').map(|(_, name)| name)
}

/// The rule for a property that works for the whole node, but has the prefix of a listener.
fn of_listener(name: &str, value: &str) -> Option<(Harmless, &'static str)> {
    match name {
        _ if name.ends_with("connections.max.reauth.ms") => Some((Words(&["0"]), UNUSED)),
        "max.connections.per.ip" | "max.connections.per.ip.overrides" => Some((NoZero, WHOLE_NODE)),
        "max.connections" if value.trim() == "0" => Some((Empty, WHOLE_NODE)),
        "authorizer.class.name"
        | "allow.everyone.if.no.acl.found"
        | "helix.authorizer.mode"
        | "helix.users.file" => Some((Empty, WHOLE_NODE)),
        _ => None,
    }
}

/// Whether a property only tunes what Kafka's brokers do in Java, or as each other's clients. It restricts no
/// client of a listener that has TLS or logins.
pub(crate) fn is_of_java_brokers(name: &str) -> bool {
    const NAMES: &[&str] = &[
        "sasl.client.callback.handler.class",
        "sasl.kerberos.",
        "sasl.login.",
        "sasl.mechanism.controller.protocol",
        "sasl.mechanism.inter.broker.protocol",
        "sasl.oauthbearer.client.",
        "sasl.oauthbearer.jwks.endpoint.retry.",
        "sasl.oauthbearer.scope",
        "sasl.oauthbearer.scope.claim.name",
        "sasl.oauthbearer.token.endpoint.url",
        "ssl.allow.",
        "ssl.endpoint.identification.algorithm",
        "ssl.key.password",
        "ssl.keymanager.algorithm",
        "ssl.keystore.password",
        "ssl.protocol",
        "ssl.provider",
        "ssl.secure.random.implementation",
        "ssl.trustmanager.algorithm",
        "ssl.truststore.password",
    ];
    let name = without_listener(name).unwrap_or(name);
    // Without the prefix of a mechanism.
    let name = name.find(".sasl.").map_or(name, |at| &name[at + 1..]);
    NAMES.iter().any(|known| name == *known || known.ends_with('.') && name.starts_with(known))
}

/// The setting of a listener that a mistyped name may mean.
pub(crate) fn meant_by(name: &str) -> Option<&'static str> {
    const OF_LISTENERS: [&str; 16] = [
        "sasl.jaas.config",
        "sasl.oauthbearer.expected.audience",
        "sasl.oauthbearer.expected.issuer",
        "sasl.oauthbearer.jwks.endpoint.url",
        "sasl.oauthbearer.sub.claim.name",
        "ssl.cipher.suites",
        "ssl.key.password",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.keystore.location",
        "ssl.keystore.password",
        "ssl.provider",
        "ssl.truststore.certificates",
        "ssl.truststore.location",
        "ssl.truststore.password",
        "connections.max.reauth.ms",
    ];
    let name = without_listener(name).unwrap_or(name);
    let known = || names().chain(OF_LISTENERS).chain(DEFAULTS.iter().map(|(name, _)| *name));
    // A known name may have the prefix of a mechanism.
    let is_known = known().any(|known| name.ends_with(known));
    if is_known { None } else { crate::config::sources::suggest::nearest(name, known()) }
}

/// The names with a rule of their own.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    RULES.iter().map(|(name, ..)| *name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_restrict_access_are_never_ignored() {
        for (name, value) in [
            ("security.inter.broker.protocol", "SASL_SSL"),
            ("security.providers", "com.example.FipsProviderCreator"),
            ("rsm.config.encryption.enabled", "true"),
            ("log.cleaner.threads", "0"),
            ("ssl.client.auth", "required"),
            ("ssl.keystore.location", "/etc/kafka/keystore.jks"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            ("listener.name.external.ssl.client.auth", "required"),
            ("listener.name.external.scram-sha-512.sasl.jaas.config", "..."),
            ("listener.name.external.max.connections.per.ip", "0"),
            ("listener.name.external.max.connections.per.ip.overrides", "10.0.0.1:5,10.0.0.2:0"),
            ("create.topic.policy.class.name", "com.example.Policy"),
        ] {
            assert!(matches!(of(name, value), Some(Access::Restricted(_))), "{name}={value}");
            assert_eq!(of(name, " "), Some(Access::Open), "{name} without a value");
        }
    }

    #[test]
    fn settings_that_restrict_no_client_are_accepted() {
        for (name, value) in [
            ("security.inter.broker.protocol", "PLAINTEXT"),
            ("ssl.client.auth", "none"),
            ("listener.name.external.max.connections.per.ip", "100"),
        ] {
            assert_eq!(of(name, value), Some(Access::Open), "{name}={value}");
        }
        assert_eq!(of("num.partitions", "3"), None);
        assert_eq!(of("listener.name.external.max.connections", "3"), None);
    }
}
