//! The limits on the connections of clients, other than their total.

use std::ops::RangeInclusive;

use crate::config::value::Value;
use crate::config::value::kind::ConfigKind;
use crate::security::acl::host;

pub(crate) const PER_IP: &str = "max.connections.per.ip";
pub(super) const OVERRIDES: &str = "max.connections.per.ip.overrides";
pub(super) const RATE: &str = "max.connection.creation.rate";
/// The settings that can keep an administrator from connecting.
pub const LOCKING: [&str; 4] = ["max.connections", PER_IP, OVERRIDES, RATE];
pub(super) const LOGIN_DELAY: &str = "connection.failed.authentication.delay.ms";
pub(crate) const NAMES: [&str; 4] = [PER_IP, OVERRIDES, RATE, LOGIN_DELAY];
pub(crate) const UNLIMITED: usize = i32::MAX as usize;

/// The limits of single hosts, by address or name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostLimits(pub(crate) Vec<(String, usize)>);

impl Value for HostLimits {
    const TYPE: &'static str = String::TYPE;
    const KIND: ConfigKind = String::KIND;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        read_overrides(text).map(Self)
    }

    fn show(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(host, count)| format!("{host}:{count}"))).join(",")
    }
}

pub fn read_overrides(text: &str) -> Result<Vec<(String, usize)>, String> {
    let entry = |text: &str| {
        let (name, count) = text.rsplit_once(':')?;
        let name = name.trim().trim_matches(['[', ']']);
        let is_name =
            !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
        (is_name || host::address(name).is_some()).then_some((name.to_owned(), count.trim().parse().ok()?))
    };
    text.split(',')
        .filter(|it| !it.trim().is_empty())
        .map(entry)
        .collect::<Option<_>>()
        .ok_or_else(|| "write hosts with their limits, such as gateway:100,192.0.2.7:200".to_owned())
}
