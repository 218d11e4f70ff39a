//! The lines that narrow who gets into a node, or as whom, although the node is closed without them too.
//! Pure.

use super::lines::{
    self, ALLOWED_GROUPS, CLIENT_AUTH, HTTP_KEYSTORE, LISTENERS, Lines, MAPPING_RULES, TRUSTSTORE,
};
use crate::config::access::listeners::{ClientAuth, ListenerConfig};
use crate::config::settings::ServerConfig;
use crate::security::tls::principal_rules::PrincipalRules;

/// Among the registered values: the restrictions that the node had, each with its line.
pub(super) const RESTRICTED_BY: &str = "restricted by";

/// How a configuration stands with a restriction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Absent,
    /// It has one, but another line may mean a laxer one.
    Particular,
    /// It has the only one that there is.
    Whole,
}

/// A restriction that a configuration has, or could have.
pub(crate) struct Restriction<'a> {
    /// What a node does that has it.
    pub(super) what: String,
    standing: Standing,
    pub(super) lines: Lines<'a>,
    /// The value that ends it by name.
    pub(super) open_value: String,
}

pub(crate) fn all(config: &ServerConfig) -> Vec<Restriction<'_>> {
    let of_listeners = config.listeners.iter().flat_map(|listener| of_listener(config, listener));
    of_listeners.chain(of_encryption(config)).chain([of_http(config)]).chain(of_sign_on(config)).collect()
}

/// What the node registers of them.
pub(crate) fn registered(all: &[Restriction<'_>]) -> (String, String) {
    let present = all.iter().filter(|it| it.standing != Standing::Absent);
    (RESTRICTED_BY.to_owned(), present.map(|it| it.entry() + "\n").collect())
}

impl Restriction<'_> {
    /// Whether the node had it at the start that has `registered` this, but by another line than now. One
    /// line may be in force for one listener, and overridden for another.
    pub(super) fn has_lost_its_line(&self, registered: &str) -> bool {
        let start = format!("{} ", self.lines.name);
        self.standing != Standing::Whole
            && registered.lines().any(|it| it.starts_with(&start) && !self.is_same_as(it))
    }

    /// Any line that names the same truststore will do.
    fn is_same_as(&self, entry: &str) -> bool {
        let has_same_path = entry.ends_with(&format!("{TRUSTSTORE}={}", self.open_value.escape_debug()));
        has_same_path || entry == self.entry()
    }

    fn entry(&self) -> String {
        let standing = if self.standing == Standing::Absent { "absent" } else { "by" };
        format!(
            "{} {standing} {}",
            self.lines.name,
            self.lines.in_force().map(lines::text).unwrap_or_default()
        )
    }
}

fn of_listener<'a>(config: &'a ServerConfig, listener: &ListenerConfig) -> Vec<Restriction<'a>> {
    let Some(tls) = &listener.tls else { return Vec::new() };
    let restriction = |what: &str, standing, property, open_value: &str| Restriction {
        what: format!("{what} on the listener {}", listener.name),
        standing,
        lines: Lines::of_listener(config, listener, property),
        open_value: open_value.to_owned(),
    };
    let mut all = Vec::new();
    if listener.protocol.has_login() {
        let standing =
            if tls.client_auth == ClientAuth::Required { Standing::Whole } else { Standing::Absent };
        all.push(restriction("asked for a certificate besides the login", standing, CLIENT_AUTH, "none"));
    } else if tls.client_auth != ClientAuth::None {
        // A Deny ACL no longer matches a client that gets another name.
        let has_rules = listener.principal_rules != PrincipalRules::default();
        let standing = if has_rules { Standing::Particular } else { Standing::Absent };
        all.push(restriction("named clients by its own rules", standing, MAPPING_RULES, "DEFAULT"));
    }
    if tls.client_auth != ClientAuth::None {
        let path = tls.trust_store.as_ref().filter(|_| tls.inline.trust_store.is_none());
        let path = path.map_or_else(|| "FILE".to_owned(), |it| it.display().to_string());
        all.push(restriction("had another truststore", Standing::Particular, TRUSTSTORE, &path));
    }
    all
}

fn of_encryption(config: &ServerConfig) -> Option<Restriction<'_>> {
    let has_tls = config.listeners.iter().any(|it| it.tls.is_some());
    Some(Restriction {
        what: "had a listener with TLS".to_owned(),
        standing: if has_tls { Standing::Whole } else { Standing::Absent },
        lines: Lines::of(config, LISTENERS),
        open_value: format!("PLAINTEXT://{}", config.listeners.first()?.listen),
    })
}

/// Passwords and tokens reach the console and the schema registry over HTTP.
fn of_http(config: &ServerConfig) -> Restriction<'_> {
    Restriction {
        what: "served HTTP with TLS".to_owned(),
        standing: if config.broker.http_keystore.0.is_some() { Standing::Whole } else { Standing::Absent },
        lines: Lines::of(config, HTTP_KEYSTORE),
        open_value: String::new(),
    }
}

fn of_sign_on(config: &ServerConfig) -> Option<Restriction<'_>> {
    config.broker.has_sign_on().then(|| Restriction {
        what: "let only listed users or groups sign in".to_owned(),
        standing: if config.broker.has_sign_on_list() { Standing::Whole } else { Standing::Absent },
        lines: Lines::of(config, ALLOWED_GROUPS),
        open_value: String::new(),
    })
}
