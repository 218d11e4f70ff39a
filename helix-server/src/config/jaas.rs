//! Reads `sasl.jaas.config`, in which Kafka's brokers and Java clients have their logins.

/// `MODULE required name="value" ...;`
#[derive(Default)]
pub(crate) struct Jaas {
    /// The class of the login module, without its package.
    pub(crate) module: String,
    pub(crate) options: Vec<(String, String)>,
}

impl Jaas {
    pub(crate) fn parse(text: &str) -> Self {
        let class = text.split_whitespace().next().unwrap_or_default();
        let module = class.rsplit('.').next().unwrap_or_default().to_owned();
        let (mut options, mut rest) = (Vec::new(), text);
        while let Some((before, after)) = rest.split_once('=') {
            let name = before.rsplit(|c: char| c.is_whitespace() || c == ';').find(|word| !word.is_empty());
            let (value, after) = value(after.trim_start());
            options.extend(name.map(|name| (name.to_owned(), value)));
            rest = after;
        }
        Self { module, options }
    }

    pub(crate) fn option(&self, name: &str) -> Option<String> {
        self.options.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.clone())
    }
}

/// The value at the start of `text`, and what follows it.
fn value(text: &str) -> (String, &str) {
    let quote = text.chars().next().filter(|first| matches!(first, '"' | '\''));
    let Some(quote) = quote else {
        let end = text.find(|c: char| c.is_whitespace() || c == ';').unwrap_or(text.len());
        return (text[..end].to_owned(), &text[end..]);
    };
    let mut value = String::new();
    let mut letters = text[1..].char_indices();
    while let Some((at, letter)) = letters.next() {
        match letter {
            '\\' => value.extend(letters.next().map(|(_, escaped)| escaped)),
            _ if letter == quote => return (value, &text[1 + at + 1..]),
            _ => value.push(letter),
        }
    }
    (value, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> (Option<String>, Option<String>) {
        let jaas = Jaas::parse(text);
        (jaas.option("username"), jaas.option("password"))
    }

    #[test]
    fn user_and_password_are_found() {
        let pair = |user: &str, password: &str| (Some(user.to_owned()), Some(password.to_owned()));
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule required";
        assert_eq!(
            parsed(&format!("{module} username=\"alice\" password=\"a=b; c\";")),
            pair("alice", "a=b; c")
        );
        assert_eq!(parsed(&format!("{module}\n password='p' username = bob;")), pair("bob", "p"));
        assert_eq!(parsed(r#"M required username="a\"b" password="\\";"#), pair("a\"b", "\\"));
        assert_eq!(parsed("M required username=\"alice\";"), (Some("alice".to_owned()), None));
        assert_eq!(parsed("nothing"), (None, None));
    }
}
