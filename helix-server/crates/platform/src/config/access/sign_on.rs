//! The values in the settings of the console's single sign-on with OpenID Connect.

use std::ops::RangeInclusive;

use url::Url;

use crate::config::value::Value;
use crate::config::value::kind::ConfigKind;
use crate::security::http_client;

/// An address that nobody on the network can read or change: it has TLS, or it is on this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SafeUrl {
    /// As it was written, because an issuer is compared exactly.
    pub(crate) text: String,
    pub(crate) url: Url,
}

impl SafeUrl {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let url = Url::parse(text).ok().filter(|url| ["https", "http"].contains(&url.scheme()));
        let url = url.ok_or("write an address such as https://login.example")?;
        if !url.username().is_empty() || url.password().is_some() || url.fragment().is_some() {
            return Err("the address must have no user, password or fragment");
        }
        if url.as_str().parse::<hyper::Uri>().is_err() || http_client::is_exposed(url.as_str()) {
            return Err("others could read the sign-on: the address must begin with https://");
        }
        Ok(Self { text: text.to_owned(), url })
    }

    pub fn has_tls(&self) -> bool {
        self.url.scheme() == "https"
    }
}

impl Value for SafeUrl {
    const TYPE: &'static str = "a URL";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        match Self::parse(text.trim())? {
            address if address.url.query().is_some() => Err("the address must have no query".to_owned()),
            address => Ok(address),
        }
    }

    fn show(&self) -> String {
        self.text.clone()
    }
}

/// Unlike the other addresses, it may have a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogoutUrl(pub(crate) SafeUrl);

impl Value for LogoutUrl {
    const TYPE: &'static str = SafeUrl::TYPE;
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        Ok(Self(SafeUrl::parse(text.trim())?))
    }

    fn show(&self) -> String {
        self.0.show()
    }
}

/// Names as the identity provider spells them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Names(Vec<String>);

impl Names {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|listed| listed == name)
    }
}

impl Value for Names {
    const TYPE: &'static str = "names separated by commas, or by semicolons if they contain commas";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        let separator = if text.contains(';') { ';' } else { ',' };
        let names = text.split(separator).map(str::trim).filter(|name| !name.is_empty());
        Ok(Self(names.map(str::to_owned).collect()))
    }

    fn show(&self) -> String {
        if self.0.iter().any(|name| name.contains(',')) { self.0.join(";") + ";" } else { self.0.join(",") }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::config::{BrokerConfig, Given, resolve};

    /// The settings for `https://login.example`, with further lines. `~` stands for the common prefix.
    pub(crate) fn configured(more: &str) -> Result<BrokerConfig, String> {
        let lines = format!(
            "~issuer=https://login.example ~client.id=helix ~console.url=https://kafka.example {more}"
        )
        .replace('~', "helix.console.oidc.");
        let given = lines.split(' ').filter_map(|line| line.split_once('='));
        let config = resolve(given.map(|(name, value)| Given::by_set(name, value)).collect());
        config.map(|it| it.broker).map_err(|error| error.to_string())
    }

    #[test]
    fn a_sign_on_that_admits_strangers_or_can_be_overheard_is_refused() {
        const ACLS: &str = "authorizer.class.name=StandardAuthorizer";
        for valid in [ACLS, "~allowed.users=a", "~allowed.groups=a ~issuer=http://127.0.0.1:1/realm/"] {
            assert!(configured(valid).unwrap().has_sign_on(), "{valid}");
        }
        for (more, reason) in [
            ("", "everyone with an account"),
            ("~allowed.users=,", "everyone with an account"),
            (&format!("{ACLS} allow.everyone.if.no.acl.found=true"), "everyone with an account"),
            ("~allowed.users=a helix.console.open=true", "set only one"),
            ("~allowed.users=a ~group.acls=true", "authorizer.class.name"),
            (&format!("{ACLS} ~issuer=http://login.example"), "https://"),
            (&format!("{ACLS} ~console.url=http://kafka.example"), "https://"),
            (&format!("{ACLS} ~console.url=https://kafka.example/helix"), "below a path"),
            (&format!("{ACLS} ~client.secret.file=/nonexistent"), "can't read"),
            (&format!("{ACLS} ~alowed.users=a"), "allowed.users"),
        ] {
            let error = configured(more).unwrap_err();
            assert!(error.contains(reason), "{more}: {error}");
        }
    }

    #[test]
    fn a_property_of_the_sign_on_needs_the_issuer() {
        let with = |name, value| resolve(vec![Given::by_set(name, value)]).map_err(|error| error.to_string());
        assert!(with("helix.console.oidc.scopes", "openid").is_ok(), "the default changes nothing");
        assert!(with("helix.console.oidc.allowed.users", "a").unwrap_err().contains("has no effect without"));
    }

    #[test]
    fn a_name_with_commas_stays_whole() {
        for (text, names) in [(" a, b,", &["a", "b"][..]), ("CN=ops,DC=example;", &["CN=ops,DC=example"])] {
            let read = Names::read(text, None).unwrap();
            assert_eq!(read.0, names);
            assert_eq!(Names::read(&read.show(), None), Ok(read));
        }
    }
}
