//! Turns the subject of a certificate into the name of a user, by Kafka's `ssl.principal.mapping.rules`.

use regex::Regex;

use super::subject::Subject;
use crate::security::principal::Principal;

/// A rule.
#[derive(Clone, Debug)]
enum Rule {
    /// The subject as it is.
    Default,
    Replace {
        pattern: Regex,
        /// As Java reads it.
        replacement: String,
        /// As earlier releases read it, which kept backslashes.
        alias_replacement: String,
        case: Option<Case>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    Lower,
    Upper,
}

/// Rules, of which the first that fits counts.
#[derive(Clone, Debug)]
pub struct PrincipalRules(Vec<Rule>);

impl Default for PrincipalRules {
    fn default() -> Self {
        Self(vec![Rule::Default])
    }
}

impl PartialEq for PrincipalRules {
    fn eq(&self, other: &Self) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

impl Eq for PrincipalRules {}

impl PrincipalRules {
    /// Reads rules such as `RULE:^CN=(.*?),.*$/$1/L,DEFAULT`.
    ///
    /// # Errors
    /// Tells what is wrong.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let (rule, after) = match rest.strip_prefix("DEFAULT") {
                Some(after) => (Rule::Default, after),
                None => replacing(rest)?,
            };
            rules.push(rule);
            rest = match after.trim_start() {
                "" => "",
                after => after.strip_prefix(',').ok_or("a comma is missing between two rules")?.trim_start(),
            };
        }
        if rules.is_empty() { Ok(Self::default()) } else { Ok(Self(rules)) }
    }

    /// The name of the user, if a rule fits.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(subject, false))
    }

    /// The user of a certificate. The first rule that fits either spelling decides: otherwise the other
    /// spelling could reach a later, more generous rule.
    #[must_use]
    pub fn principal(&self, subject: &Subject) -> Option<Principal> {
        self.0.iter().find_map(|rule| {
            match (rule.apply(&subject.name, false), rule.apply(&subject.alias, true)) {
                (None, None) => None,
                (None, Some(alias)) => Some(Principal::user(&alias)),
                (Some(name), Some(alias)) => Some(Principal::user(&name).with_alias(&alias)),
                // Where earlier releases fell through to DEFAULT, ACLs name the whole subject.
                (Some(name), None) => {
                    match self.0.iter().find(|rule| rule.apply(&subject.alias, true).is_some()) {
                        Some(Rule::Default) => Some(Principal::user(&name).with_alias(&subject.alias)),
                        _ => Some(Principal::user(&name)),
                    }
                }
            }
        })
    }
}

impl Rule {
    fn apply(&self, subject: &str, is_alias: bool) -> Option<String> {
        let Self::Replace { pattern, replacement, alias_replacement, case } = self else {
            return Some(subject.to_owned());
        };
        let replacement = if is_alias { alias_replacement } else { replacement };
        let name = pattern.is_match(subject).then(|| pattern.replace(subject, replacement.as_str()))?;
        Some(match case {
            None => name.into_owned(),
            Some(Case::Lower) => name.to_lowercase(),
            Some(Case::Upper) => name.to_uppercase(),
        })
    }
}

/// A rule `RULE:PATTERN/REPLACEMENT/CASE`, and what follows it.
fn replacing(text: &str) -> Result<(Rule, &str), String> {
    let malformed =
        || "write RULE:PATTERN/REPLACEMENT/, with L or U after it for lower or upper case, or DEFAULT";
    let body = text.strip_prefix("RULE:").ok_or_else(malformed)?;
    let (pattern, body) = until_slash(body).ok_or_else(malformed)?;
    let (replacement, after) = until_slash(body).ok_or_else(malformed)?;
    let (case, after) = match after.chars().next() {
        Some('L') => (Some(Case::Lower), &after[1..]),
        Some('U') => (Some(Case::Upper), &after[1..]),
        _ => (None, after),
    };
    // As in Kafka, the pattern has to fit the whole subject.
    let pattern = Regex::new(&format!("^(?:{pattern})$")).map_err(|error| error.to_string())?;
    let alias_replacement = with_braces(replacement);
    let replacement = as_in_java(replacement, pattern.captures_len() - 1);
    Ok((Rule::Replace { pattern, replacement, alias_replacement, case }, after))
}

/// Splits at the first slash without a backslash before it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    for (at, character) in text.char_indices() {
        match character {
            '/' if !is_escaped => return Some((&text[..at], &text[at + 1..])),
            _ => is_escaped = character == '\\' && !is_escaped,
        }
    }
    None
}

/// `$1` refers to a group whatever follows it. The regular expressions here need braces for that.
fn with_braces(replacement: &str) -> String {
    let mut out = String::new();
    let mut characters = replacement.chars().peekable();
    while let Some(character) = characters.next() {
        out.push(character);
        if character == '$' {
            let mut number = String::new();
            while let Some(digit) = characters.next_if(char::is_ascii_digit) {
                number.push(digit);
            }
            out += &format!("{{{number}}}");
        }
    }
    out
}

/// The same by Kafka's rules: a backslash escapes, and a number names a group only as far as there is one.
fn as_in_java(replacement: &str, groups: usize) -> String {
    let mut out = String::new();
    let mut rest = replacement;
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        let is_group = |digits: &usize| {
            rest.get(..*digits)
                .and_then(|number| number.parse().ok())
                .is_some_and(|number: usize| number <= groups)
        };
        let (written, used) = match (character, rest.chars().next()) {
            ('\\', Some(escaped)) => (escaped.to_string().replace('$', "$$"), escaped.len_utf8()),
            ('$', Some('{')) => ("$".to_owned(), 0),
            ('$', _) => match (1..).take_while(is_group).last() {
                Some(digits) => (format!("${{{}}}", &rest[..digits]), digits),
                None => ("$$".to_owned(), 0),
            },
            _ => (character.to_string(), 0),
        };
        out += &written;
        rest = &rest[used..];
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUBJECT: &str = "CN=Alice,OU=Shop,O=Example";

    fn name(rules: &str) -> Option<String> {
        PrincipalRules::parse(rules).unwrap().name(SUBJECT)
    }

    #[test]
    fn the_first_rule_that_fits_names_the_user() {
        assert_eq!(name("").as_deref(), Some(SUBJECT));
        assert_eq!(name("DEFAULT").as_deref(), Some(SUBJECT));
        assert_eq!(name("RULE:^CN=(.*?),.*$/$1/").as_deref(), Some("Alice"));
        assert_eq!(name("RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2x/L , DEFAULT").as_deref(), Some("alice@shopx"));
        assert_eq!(name("RULE:^CN=Bob.*$/bob/,RULE:^CN=(\\w+),.*$/$1/U,DEFAULT").as_deref(), Some("ALICE"));
        assert_eq!(name("RULE:CN=(.*?)/$1/"), Some(SUBJECT.strip_prefix("CN=").unwrap().to_owned()));
        assert_eq!(name("RULE:^CN=Bob$/bob/"), None);
    }

    #[test]
    fn malformed_rules_are_refused() {
        for rules in ["CN=(.*)", "RULE:^CN=(.*)$", "RULE:(/x/", "DEFAULT DEFAULT", "RULE:a/b/X"] {
            assert!(PrincipalRules::parse(rules).is_err(), "{rules}");
        }
    }

    #[test]
    fn replacements_are_read_as_in_java() {
        let replaced = |replacement: &str| name(&format!(r"RULE:^CN=(?<cn>\w+),.*$/{replacement}/")).unwrap();
        assert_eq!(
            [r"shop\/$1", "$12", "$1@$4", r"\$1", "${cn}"].map(replaced),
            ["shop/Alice", "Alice2", "Alice@$4", "$1", "Alice"]
        );
    }

    #[test]
    fn the_first_rule_that_fits_either_spelling_decides() {
        let (name, alias) = ("1.2.840.113549.1.9.1=#1603614062,CN=carol", "EMAIL=a@b,CN=carol");
        let subject = Subject { name: name.to_owned(), alias: alias.to_owned() };
        let names = |rules: &str| -> Vec<String> {
            let principal = PrincipalRules::parse(rules).unwrap().principal(&subject);
            principal.iter().flat_map(Principal::names).map(str::to_owned).collect()
        };
        assert_eq!(names("DEFAULT"), [name, alias]);
        assert_eq!(names("RULE:^.*CN=(.*)$/$1/"), ["carol"]);
        assert_eq!(names("RULE:^EMAIL=(.*?),.*$/$1/,RULE:^.*$/admin/"), ["a@b"]);
        assert_eq!(names("RULE:^1.2.840.*$/guest/,RULE:^.*$/admin/"), ["guest"]);
        assert_eq!(names("RULE:^1.2.840.*$/guest/,DEFAULT"), ["guest", alias]);
        assert!(names("RULE:^CN=bob$/bob/").is_empty());
    }
}
