//! The values of properties that list log directories.

use std::ops::RangeInclusive;

use crate::config::value::Value;
use crate::config::value::kind::ConfigKind;

/// Paths with commas, as they were written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DirPaths(pub(super) String);

impl Value for DirPaths {
    const TYPE: &'static str = "a list of paths";
    const KIND: ConfigKind = ConfigKind::List;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        Ok(Self(text.to_owned()))
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}

/// The ids of log directories.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DirIds(pub Vec<u32>);

impl Value for DirIds {
    const TYPE: &'static str = "a list of ids";
    const KIND: ConfigKind = ConfigKind::List;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        let ids = text.split([',', ' ']).filter(|it| !it.is_empty()).map(|it| u32::from_str_radix(it, 16));
        let expected = |_| "ids of log directories as `cluster health` shows them, such as 9f3c07b2";
        Ok(Self(ids.collect::<Result<_, _>>().map_err(expected)?))
    }

    fn show(&self) -> String {
        Vec::from_iter(self.0.iter().map(|id| format!("{id:08x}"))).join(",")
    }
}
