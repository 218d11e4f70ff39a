//! Selects topics and groups by regular expressions.

use regex::Regex;

/// It matches whole names, as in Kafka.
#[derive(Debug, Clone)]
pub(crate) struct Selection(Regex);

impl PartialEq for Selection {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for Selection {}

impl Selection {
    /// As in MirrorMaker, commas separate expressions, except in brackets.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut depth = 0;
        let parts = text.split(|character| {
            depth += i32::from("[{".contains(character)) - i32::from("]}".contains(character));
            character == ',' && depth == 0
        });
        let any = Vec::from_iter(parts.map(str::trim)).join("|");
        let whole = Regex::new(&any).and_then(|_| Regex::new(&format!("^(?s:{any})$")));
        whole
            .map(Self)
            .map_err(|error| format!("write a regular expression, such as 'orders.*' or '.*'\n{error}"))
    }

    /// The regular expression itself.
    pub(crate) fn pattern(&self) -> String {
        self.0.as_str().to_owned()
    }

    pub(crate) fn of_pattern(pattern: &str) -> Option<Self> {
        Regex::new(pattern).ok().map(Self)
    }

    pub(crate) fn any(selections: &[Self], name: &str) -> bool {
        selections.iter().any(|selection| selection.0.is_match(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_matches_whole_names() {
        let list = [Selection::parse("a{1,2}, b.*").unwrap()];
        assert_eq!(
            ["aa", "aaa", "bc", "cb"].map(|name| Selection::any(&list, name)),
            [true, false, true, false]
        );
        assert!(Selection::parse("*").is_err() && Selection::parse("a)|(b").is_err());
    }
}
