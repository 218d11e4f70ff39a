//! Checks what makes a valid token the ID token of one attempt, and finds the user in its claims. Pure.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::config::BrokerConfig;

/// As for `sub` in OpenID Connect Core.
const MAX_NAME_BYTES: usize = 255;
/// Every node keeps the groups of each session.
const MAX_GROUPS_BYTES: usize = 16 << 10;

/// Who has signed in, as the provider names them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub user: String,
    /// Only those that can matter for admission or ACLs.
    pub groups: Vec<String>,
    /// Providers leave the claim out for a user without groups, but also if a scope is missing.
    pub has_groups_claim: bool,
    /// See [`BrokerConfig::sign_on_meaning`].
    pub meaning: [u8; 32],
}

/// One text or a list of them. `None` for anything else.
fn texts(value: &Value) -> Option<Vec<&str>> {
    match value {
        Value::Array(all) => all.iter().map(Value::as_str).collect(),
        one => one.as_str().map(|text| vec![text]),
    }
}

/// The checks of OpenID Connect Core, section 3.1.3.7, that a token for a Kafka listener doesn't get.
pub(super) fn check_id_token(claims: &Value, config: &BrokerConfig, nonce: &str) -> Result<(), String> {
    let is_trusted = |audience: &&str| {
        *audience == config.oidc_client_id || config.oidc_trusted_audiences.contains(audience)
    };
    let audiences = texts(&claims["aud"]).ok_or("the ID token has no audience")?;
    if let Some(other) = audiences.into_iter().find(|it| !is_trusted(it)) {
        let other = format!("{other:.200}");
        return Err(format!("the ID token is also for {other:?}: see helix.console.oidc.trusted.audiences"));
    }
    let problem = match claims.get("azp") {
        Some(party) if *party != *config.oidc_client_id => "the ID token was issued to another client",
        _ if claims["nonce"] != *nonce => "the ID token has the nonce of another sign-in",
        _ if !claims["iat"].is_number() => "the ID token doesn't say when it was issued",
        _ => return Ok(()),
    };
    Err(problem.to_owned())
}

/// A name with dots is a path, unless a claim has exactly that name.
fn find<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || name.split('.').try_fold(claims, |outer, part| outer.get(part));
    claims.get(name).or_else(nested).filter(|value| !value.is_null())
}

/// Whether the ID token leaves out claims that the provider's UserInfo endpoint may have.
pub(super) fn needs_user_info(claims: &Value, config: &BrokerConfig) -> bool {
    let user = find(claims, &config.oidc_user_claim).and_then(Value::as_str);
    user.is_none_or(|user| config.needs_groups_of(user) && find(claims, &config.oidc_groups_claim).is_none())
}

/// The claims of the ID token take precedence over the UserInfo.
pub(super) fn identity(
    token: &Value,
    info: Option<&Value>,
    config: &BrokerConfig,
) -> Result<Identity, String> {
    if info.is_some_and(|info| info["sub"] != token["sub"]) {
        return Err("the provider's UserInfo is about another user".to_owned());
    }
    let sources = Vec::from_iter([token].into_iter().chain(info));
    let user = user(&sources, &config.oidc_user_claim)?;
    let groups = if config.needs_groups_of(&user) { groups(&sources, config)? } else { Vec::new() };
    let has_groups_claim = sources.iter().any(|source| find(source, &config.oidc_groups_claim).is_some());
    Ok(Identity { user, groups, has_groups_claim, meaning: config.sign_on_meaning() })
}

fn user(sources: &[&Value], claim: &str) -> Result<String, String> {
    let found = sources.iter().find_map(|source| Some((source, find(source, claim)?.as_str()?)));
    let Some((source, name)) = found else {
        return Err(format!("the provider has sent no claim {claim}: see helix.console.oidc.scopes"));
    };
    // Many providers let people enter any address.
    let is_verified = source["email_verified"] == true || source["email_verified"] == "true";
    if claim == "email" && !is_verified {
        return Err("the provider has not verified this email address (email_verified)".to_owned());
    }
    if !is_plain(name) || name.len() > MAX_NAME_BYTES {
        return Err(format!("the claim {claim} is empty or too long, or has blanks or control characters"));
    }
    Ok(name.to_owned())
}

/// Names are compared exactly, so one that only looks like another is refused.
fn is_plain(name: &str) -> bool {
    !name.is_empty() && name.trim() == name && !name.contains(char::is_control)
}

/// A user whose groups are unknown is refused, because an ACL may deny something to one of them.
fn groups(sources: &[&Value], config: &BrokerConfig) -> Result<Vec<String>, String> {
    let claim = &config.oidc_groups_claim;
    let mut names = match sources.iter().find_map(|source| find(source, claim)) {
        Some(value) => texts(value).ok_or_else(|| format!("the claim {claim} is no list of names"))?,
        None if sources.iter().any(|source| source["_claim_names"].get(claim).is_some()) => {
            return Err("the provider has left out the groups: let it send only those for Helix".to_owned());
        }
        None => Vec::new(),
    };
    names.retain(|name| config.oidc_group_acls || config.oidc_allowed_groups.contains(name));
    if names.iter().any(|name| name.contains(char::is_control)) {
        return Err(format!("a name in the claim {claim} has control characters"));
    }
    if names.iter().map(|name| name.len() + 1).sum::<usize>() > MAX_GROUPS_BYTES {
        return Err("the user has too many groups: let the provider send only those for Helix".to_owned());
    }
    Ok(names.into_iter().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::access::sign_on::tests::configured;

    const GROUP_ACLS: &str = "authorizer.class.name=StandardAuthorizer ~group.acls=true";

    fn with(name: &str, value: Value) -> Value {
        let mut claims = json!({ "sub": "u1", "aud": "helix", "nonce": "n", "iat": 5 });
        claims[name] = value;
        claims
    }

    #[test]
    fn an_id_token_is_for_this_client_and_this_attempt_alone() {
        let config = configured("~allowed.users=u1 ~trusted.audiences=project").unwrap();
        let check = |name, value| check_id_token(&with(name, value), &config, "n");
        assert_eq!(
            [check("aud", json!(["project", "helix"])), check("azp", json!("helix"))],
            [Ok(()), Ok(())]
        );
        for (name, value) in [
            ("aud", json!(["helix", "other"])),
            ("azp", json!("project")),
            ("nonce", json!("m")),
            ("nonce", Value::Null),
            ("iat", json!("5")),
        ] {
            assert!(check(name, value.clone()).is_err(), "{name}={value}");
        }
    }

    #[test]
    fn a_name_must_be_plain_and_an_address_verified() {
        let config = configured("~allowed.users=a ~user.claim=email").unwrap();
        let token = with("email_verified", json!(true));
        assert!(needs_user_info(&token, &config));
        let user = |info: Value| identity(&token, Some(&info), &config).map(|it| it.user).ok();
        assert_eq!(user(json!({ "sub": "u1", "email": "a@b", "email_verified": true })).unwrap(), "a@b");
        assert_eq!(user(json!({ "sub": "u2", "email": "a@b", "email_verified": true })), None);
        assert_eq!(user(json!({ "sub": "u1", "email": "a@b" })), None);
        for odd in ["", " a@b", "a\0Group", &"a".repeat(256)] {
            assert_eq!(user(json!({ "sub": "u1", "email": odd, "email_verified": true })), None, "{odd:?}");
        }
    }

    #[test]
    fn groups_are_known_wholly_or_the_user_is_refused() {
        let groups = |more: &str, name, value| {
            identity(&with(name, value), None, &configured(more).unwrap()).map(|it| it.groups.join(" ")).ok()
        };
        assert_eq!(groups(GROUP_ACLS, "groups", json!(["a", "b"])).unwrap(), "a b");
        assert_eq!(groups("~allowed.groups=b", "groups", json!(["a", "b"])).unwrap(), "b");
        assert_eq!(groups("~allowed.groups=b ~groups.claim=x.y", "x", json!({ "y": "b" })).unwrap(), "b");
        assert_eq!(groups(GROUP_ACLS, "other", json!(1)).unwrap(), "");
        for (name, value) in [
            ("groups", json!(["a", 1])),
            ("groups", json!(["a\0b"])),
            ("groups", json!(vec!["a"; 10_000])),
            ("_claim_names", json!({ "groups": "elsewhere" })),
        ] {
            assert_eq!(groups(GROUP_ACLS, name, value), None, "{name}");
        }
    }
}
