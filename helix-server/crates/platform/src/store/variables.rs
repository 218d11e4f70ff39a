//! The environment variables that lead to a cloud. An empty one counts as unset, as templates leave many so.

use std::collections::BTreeMap;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

/// With the value `instance`, the cloud's services may be asked for credentials.
pub const CREDENTIALS_VARIABLE: &str = "HELIX_REMOTE_CREDENTIALS";

pub struct Variables(BTreeMap<String, String>);

impl Variables {
    pub fn of_process() -> Self {
        let all = std::env::vars_os();
        Self::new(all.filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())))
    }

    pub fn new<T: Into<String>>(pairs: impl IntoIterator<Item = (T, T)>) -> Self {
        let pairs = pairs.into_iter().map(|(name, value)| (name.into(), value.into()));
        let mut values: BTreeMap<String, String> = BTreeMap::from_iter(pairs);
        values.retain(|_, value| !value.trim().is_empty());
        Self(values)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn asks_cloud(&self) -> bool {
        self.get(CREDENTIALS_VARIABLE) == Some("instance")
    }

    /// Those that the library knows, by its keys. It panics at values that don't fit in a request, so these
    /// are refused. No error shows a value.
    pub(super) fn settings<K: FromStr>(
        &self,
        prefix: &str,
        form_of: impl Fn(&K) -> Form,
    ) -> Result<Vec<(K, &str)>, String> {
        let mut settings = Vec::new();
        for (name, value) in self.0.iter().filter(|(name, _)| name.starts_with(prefix)) {
            let Ok(key) = name.to_lowercase().parse() else { continue };
            let value =
                form_of(&key).read(value).map_err(|advice| format!("{name} is not valid: {advice}"))?;
            settings.push((key, value));
        }
        Ok(settings)
    }
}

/// What a value must look like.
pub(super) enum Form {
    Address,
    /// With the advice for another value.
    Name(&'static str),
    Base64,
    Line,
    Any,
}

impl Form {
    fn read(self, value: &str) -> Result<&str, &'static str> {
        match self {
            Self::Address if !is_address(value) => Err("write it as https://HOST:PORT"),
            Self::Address => Ok(value.trim_end_matches('/')),
            Self::Name(advice) if !is_name(value) => Err(advice),
            Self::Base64 if BASE64.decode(value).is_err() => {
                Err("copy the whole key, which is in Base64, without a line break")
            }
            Self::Line if value.chars().any(char::is_control) => Err("remove its line break"),
            _ => Ok(value),
        }
    }
}

pub fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
}

fn is_address(text: &str) -> bool {
    url::Url::parse(text).is_ok_and(|it| matches!(it.scheme(), "http" | "https"))
        && text.contains("://")
        && text.parse::<hyper::Uri>().is_ok()
        && !text.contains(['@', '?', '#'])
}
