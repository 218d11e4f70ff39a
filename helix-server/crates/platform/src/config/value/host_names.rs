//! The type of properties that list host names.

use std::ops::RangeInclusive;

use super::Value;
use super::kind::ConfigKind;

/// Host names, in lower case.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostNames(Vec<String>);

impl HostNames {
    /// All of them.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }
}

impl Value for HostNames {
    const TYPE: &'static str = "names separated by commas";
    const KIND: ConfigKind = ConfigKind::List;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        let checked = |name: &str| {
            let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            match name.chars().all(is_legal) {
                true => Ok(name.to_ascii_lowercase()),
                false => Err(format!("{name:?} is not a host name: leave out https:// and the port")),
            }
        };
        names.map(checked).collect::<Result<_, _>>().map(Self)
    }

    fn show(&self) -> String {
        self.0.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_holds_names_without_ports() {
        let names = HostNames::read(" Logs.example, node-1 ,", None).unwrap();
        assert_eq!(names.show(), "logs.example,node-1");
        assert_eq!(HostNames::read("", None), Ok(HostNames::default()));
        for wrong in ["https://logs.example", "logs.example:9644", "a b"] {
            assert!(HostNames::read(wrong, None).unwrap_err().contains("not a host name"), "{wrong}");
        }
    }
}
