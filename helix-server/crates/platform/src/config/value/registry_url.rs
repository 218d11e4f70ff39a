//! The address of a schema registry.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use hyper::Uri;

use super::Value;
use super::kind::ConfigKind;

/// An `http` or `https` address, without a slash at its end. It has no password, so it can be shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryUrl(String);

impl FromStr for RegistryUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim().trim_end_matches('/');
        if text.contains('@') {
            return Err("leave the user and password out of the address: they have a setting of their own");
        }
        let is_web = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https"));
        match text.parse().is_ok_and(is_web) && !text.contains(['?', '#', ',']) {
            true => Ok(Self(text.to_owned())),
            false => Err("write one address, such as https://registry.example:8081"),
        }
    }
}

impl fmt::Display for RegistryUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Value for RegistryUrl {
    const TYPE: &'static str = "a URL";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        text.parse().map_err(str::to_owned)
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_web_addresses_are_valid() {
        assert_eq!(
            "https://a.example/apis/v7/".parse::<RegistryUrl>().unwrap().0,
            "https://a.example/apis/v7"
        );
        for wrong in ["", "a.example:8081", "ftp://a.example", "http://u:p@a.example", "http://a,http://b"] {
            assert!(wrong.parse::<RegistryUrl>().is_err(), "{wrong}");
        }
    }
}
