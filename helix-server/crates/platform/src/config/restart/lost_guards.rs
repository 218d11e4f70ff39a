//! Finds what closed a node at its last start, and would end only because a line is missing. Pure.

use super::lines::{
    self, ALLOW_EVERYONE, AUTHORIZER, AUTHORIZER_MODE, CLIENT_AUTH, CONSOLE, LISTENERS, Lines, OF_ADDRESSES,
    PEER_SECURITY, PER_ADDRESS, PROTOCOL_MAP, SIGN_ON_CLIENT,
};
use super::restricting::{self, RESTRICTED_BY, Restriction};
use crate::config::access::authorizer::AuthorizerMode;
use crate::config::access::classes::HAS_BANS;
use crate::config::access::listeners::ListenerConfig;
use crate::config::agreement::{Declared, login_guard};
use crate::config::settings::ServerConfig;

/// A guard that the node no longer has.
struct Lost<'a> {
    /// What the node did at its last start.
    what: String,
    lines: Lines<'a>,
    /// The value that ends the guard by name.
    open_value: String,
}

/// The reasons why the node must not start. `has_enforced` tells whether its authorizer denied anything.
pub fn refusals(config: &ServerConfig, earlier: &Declared, has_enforced: bool) -> Vec<String> {
    let mut lost = of_node(config, earlier, has_enforced);
    lost.extend(of_addresses(config, earlier));
    lost.extend(of_listeners(config, earlier));
    // A listener that has lost its logins says the most, so it stands for its lost TLS too.
    let restrictions = of_restrictions(config, earlier)
        .filter(|it| lost.iter().all(|known| known.lines.name != it.lines.name));
    let restrictions: Vec<Lost<'_>> = restrictions.collect();
    let unnamed = lost.into_iter().chain(restrictions).filter(|it| !it.lines.names_value(&earlier.compared));
    unnamed.map(|it| it.refusal()).collect()
}

fn of_node<'a>(config: &'a ServerConfig, earlier: &Declared, has_enforced: bool) -> Vec<Lost<'a>> {
    let (broker, had) = (&config.broker, |guard: &str| earlier.guards.contains(guard));
    let (has_authorizer, opened) =
        (broker.authorizer.is_on(), |name| lines::has_opened(config, name, &earlier.compared));
    let only_reports = has_authorizer && broker.authorizer_mode == AuthorizerMode::Report;
    let allows_everyone = has_authorizer && broker.allow_everyone_if_no_acl_found;
    let has_open_listener = config.listeners.iter().any(ListenerConfig::is_open);
    let has_open_console = broker.console_enable && has_open_listener && !broker.has_sign_on();
    let guards = [
        (has_enforced && !has_authorizer, "enforced ACLs", AUTHORIZER, ""),
        (had("helix.authorizer.mode=enforce") && only_reports, "enforced ACLs", AUTHORIZER_MODE, "report"),
        (
            had("allow.everyone.if.no.acl.found=false") && allows_everyone,
            "closed the resources that have no ACL",
            ALLOW_EVERYONE,
            "true",
        ),
        (
            opened(PEER_SECURITY) && !config.peers.is_empty(),
            "asked other nodes for a certificate",
            PEER_SECURITY,
            "plain",
        ),
        (opened(CONSOLE), "served no console", CONSOLE, "true"),
        (
            had("helix.console.oidc.issuer") && has_open_console,
            "asked for a sign-in to the console",
            SIGN_ON_CLIENT,
            "",
        ),
    ];
    let lost = |(_, what, name, value): (bool, &str, &str, &str)| Lost {
        what: what.to_owned(),
        lines: Lines::of(config, name),
        open_value: value.to_owned(),
    };
    guards.into_iter().filter(|(is_lost, ..)| *is_lost).map(lost).collect()
}

fn of_addresses<'a>(config: &'a ServerConfig, earlier: &Declared) -> Option<Lost<'a>> {
    let (broker, earlier) = (&config.broker, &earlier.compared);
    let has_lost_bans = earlier.contains_key(HAS_BANS) && !broker.bans_addresses();
    // 0.4.0 registers only that a node had bans. Each form of them needs the line with the addresses.
    let may_have_had_list =
        has_lost_bans && !lines::knows_closing(earlier) && !broker.max_connections_overrides.0.is_empty();
    let (name, open_value) = if may_have_had_list || lines::has_opened(config, PER_ADDRESS, earlier) {
        (PER_ADDRESS, "2147483647")
    } else {
        has_lost_bans.then_some((OF_ADDRESSES, ""))?
    };
    let what = "refused some addresses".to_owned();
    Some(Lost { what, lines: Lines::of(config, name), open_value: open_value.to_owned() })
}

fn of_restrictions<'a>(config: &'a ServerConfig, earlier: &Declared) -> impl Iterator<Item = Lost<'a>> {
    let mut all = restricting::all(config);
    all.retain(|it| earlier.compared.get(RESTRICTED_BY).is_some_and(|before| it.has_lost_its_line(before)));
    all.into_iter().map(|Restriction { what, lines, open_value, .. }| Lost { what, lines, open_value })
}

fn of_listeners<'a>(config: &'a ServerConfig, earlier: &Declared) -> Vec<Lost<'a>> {
    // `helix.also.accept` opens a listener by name.
    let open = Vec::from_iter(config.listeners.iter().filter(|it| it.is_open() && !it.also_plain));
    let had_logins = earlier.guards.iter().any(|guard| guard.starts_with(&login_guard("")));
    let lines = Lines::of(config, LISTENERS);
    if let Some(first) = open.first().filter(|_| had_logins && !lines.names_value(&earlier.compared)) {
        let what = "asked clients for a login or a certificate".to_owned();
        return vec![Lost { what, lines, open_value: format!("PLAINTEXT://{}", first.listen) }];
    }
    let opened = open.into_iter().filter(|it| earlier.guards.contains(&login_guard(&it.name)));
    opened.map(|listener| of_listener(config, listener)).collect()
}

fn of_listener<'a>(config: &'a ServerConfig, listener: &ListenerConfig) -> Lost<'a> {
    let what = format!("asked the clients of the listener {} for a login or a certificate", listener.name);
    if listener.protocol.has_tls() {
        return Lost {
            what,
            lines: Lines::of_listener(config, listener, CLIENT_AUTH),
            open_value: "none".to_owned(),
        };
    }
    let map = config.listeners.iter().map(|it| format!("{}:{}", it.name, it.protocol.name()));
    Lost { what, lines: Lines::of(config, PROTOCOL_MAP), open_value: Vec::from_iter(map).join(",") }
}

impl Lost<'_> {
    fn refusal(&self) -> String {
        let (Self { what, lines, open_value }, name) = (self, &self.lines.name);
        let uncovered = lines
            .in_force()
            .map(|line| format!(" ({} may have been overridden then, so it doesn't count)", line.place));
        format!(
            "this node {what} at its last start, but the line for {name} is missing{}. Restore it: check --config, \
             the flags and the variables. To open the node on purpose, start it once with `--set {name}={open_value}`",
            uncovered.unwrap_or_default()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::sources::given::Source;
    use crate::config::{Given, parse_assignment, resolve};

    const LOGINS: &str = "sasl.enabled.mechanisms=SCRAM-SHA-512";
    const SIGN_ON: &str = "helix.console.oidc.issuer=https://login.example helix.console.oidc.client.id=c \
                           helix.console.oidc.console.url=https://console.example";
    const TLS: &str = "listeners=SSL://a:1 ssl.keystore.location=k ssl.truststore.location=t";

    /// A line that begins with `file:` stands in a file, and any other is a flag.
    fn config(lines: &str) -> ServerConfig {
        let given = |line: &str| match line.strip_prefix("file:") {
            Some(line) => Given { source: Source::File, ..parse_assignment(line).unwrap() },
            None => parse_assignment(line).unwrap(),
        };
        resolve(lines.split_whitespace().map(given).collect()).unwrap()
    }

    fn refused(before: &str, now: &str) -> Vec<String> {
        let before = config(before);
        refusals(&config(now), &Declared::of(&before), before.broker.authorizer.is_on())
    }

    #[test]
    fn a_guard_ends_only_with_the_line_that_the_refusal_names() {
        let sasl = format!("listeners=SASL_PLAINTEXT://a:1 {LOGINS}");
        let mapped = format!("listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT {LOGINS}");
        let acls = "authorizer.class.name=StandardAuthorizer";
        let peer_tls =
            "helix.peer.security=tls helix.peer.ssl.keystore.location=k helix.peer.ssl.truststore.location=t";
        for (stays, lost, cure) in [
            ("", acls, "authorizer.class.name="),
            ("file:authorizer.class.name=", acls, "authorizer.class.name="),
            (
                &*format!("{acls} file:helix.authorizer.mode=report"),
                "helix.authorizer.mode=enforce",
                "helix.authorizer.mode=report",
            ),
            ("", &*sasl, "listeners=PLAINTEXT://127.0.0.1:9092"),
            ("file:listeners=PLAINTEXT://a:2", &*sasl, "listeners=PLAINTEXT://a:2"),
            ("listeners=PLAINTEXT://a:1", &*mapped, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT"),
            (TLS, "ssl.client.auth=required", "listener.name.ssl.ssl.client.auth=none"),
            (
                &*format!("{TLS} ssl.client.auth=none"),
                "listener.name.ssl.ssl.client.auth=required",
                "listener.name.ssl.ssl.client.auth=none",
            ),
            (
                &*format!("{} {LOGINS}", TLS.replace("=SSL", "=SASL_SSL")),
                "listener.name.sasl_ssl.ssl.client.auth=required",
                "listener.name.sasl_ssl.ssl.client.auth=none",
            ),
            (
                &*format!("{TLS} ssl.client.auth=required"),
                "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
                "listener.name.ssl.ssl.principal.mapping.rules=DEFAULT",
            ),
            (
                &*format!("{TLS} ssl.client.auth=required"),
                "listener.name.ssl.ssl.truststore.location=narrow",
                "listener.name.ssl.ssl.truststore.location=t",
            ),
            ("", "helix.console.enable=false", "helix.console.enable=true"),
            (acls, SIGN_ON, "helix.console.oidc.client.id="),
            ("", TLS, "listeners=PLAINTEXT://127.0.0.1:9092"),
            (
                &*format!("{acls} {SIGN_ON}"),
                "helix.console.oidc.allowed.users=alice",
                "helix.console.oidc.allowed.groups=",
            ),
            ("peers=1@a:1,2@b:1", peer_tls, "helix.peer.security=plain"),
            (
                "max.connections.per.ip.overrides=127.0.0.1:9",
                "max.connections.per.ip=0",
                "max.connections.per.ip=2147483647",
            ),
            ("", "max.connections.per.ip.overrides=192.0.2.7:0", "max.connections.per.ip.overrides="),
            ("", "helix.http.ssl.keystore.location=k", "helix.http.ssl.keystore.location="),
        ] {
            let before = format!("{stays} {lost}");
            assert_eq!(refused(&before, &before), [""; 0]);
            let refusals = refused(&before, stays);
            assert!(
                matches!(&refusals[..], [one] if one.ends_with(&format!("`--set {cure}`"))),
                "{refusals:?}"
            );
            assert_eq!(refused(&before, &format!("{stays} {cure}")), [""; 0]);
        }
    }

    #[test]
    fn a_listener_keeps_its_truststore_in_any_form() {
        let general = format!("{TLS} ssl.client.auth=required");
        let inline = format!("{general} listener.name.ssl.ssl.truststore.certificates=own");
        let cured = format!("{general} listener.name.ssl.ssl.truststore.location=t");
        assert_eq!(refused(&inline, &general).len(), 1);
        let renewed = inline.replace("=own", "=renewed");
        for (before, now) in [(&inline, &inline), (&inline, &renewed), (&inline, &cured), (&cured, &general)]
        {
            assert_eq!(refused(before, now), [""; 0], "{now}");
        }
    }

    #[test]
    fn a_line_that_another_listener_overrides_stays_named() {
        let both = "listeners=A://a:1,B://a:2 listener.security.protocol.map=A:SSL,B:SSL ssl.keystore.location=k \
                    ssl.client.auth=required ssl.truststore.location=t listener.name.a.ssl.truststore.location=own";
        assert_eq!(refused(both, both), [""; 0]);
        assert_eq!(refused(both, &both.replace("=own", "=renewed")), [""; 0]);
    }

    #[test]
    fn the_bans_that_the_last_release_has_registered_are_guarded() {
        let compared = [(HAS_BANS.to_owned(), true.to_string())].into();
        let earlier = Declared { compared, ..Declared::default() };
        let refused = |now: &str| refusals(&config(now), &earlier, false).concat();
        let list = "max.connections.per.ip.overrides=127.0.0.1:9";
        assert!(refused("").ends_with("`--set max.connections.per.ip.overrides=`"));
        assert!(refused(list).ends_with("`--set max.connections.per.ip=2147483647`"));
        for limit in [0, i32::MAX] {
            assert_eq!(refused(&format!("{list} max.connections.per.ip={limit}")), "");
        }
        assert_eq!(refused("max.connections.per.ip.overrides="), "");
    }

    #[test]
    fn a_changed_line_opens_a_node() {
        let required = format!("{TLS} ssl.client.auth=required");
        assert_eq!(refused(&required, &format!("{TLS} ssl.client.auth=requested")), [""; 0]);
        assert_eq!(refused(&required, &format!("{required} helix.also.accept=PLAINTEXT")), [""; 0]);
        assert_eq!(refused(&required, "listeners=PLAINTEXT://a:1"), [""; 0]);
        assert_eq!(refused(&required, "listen=a:1").len(), 1, "an address says nothing of logins");
    }
}
