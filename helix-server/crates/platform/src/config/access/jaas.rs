//! Reads `sasl.jaas.config`, in which Kafka's brokers and Java clients have their logins. It accepts what
//! Kafka accepts. Any word of a broken line may be a part of a password, so errors quote none.

use std::iter::Peekable;
use std::str::Chars;

use crate::config::error::ConfigError;
use crate::config::sources::given::Given;

const FLAGS: [&str; 4] = ["REQUIRED", "REQUISITE", "SUFFICIENT", "OPTIONAL"];

/// `MODULE required name="value" ...;`
#[derive(Default)]
pub struct Jaas {
    /// The class of the login module, without its package.
    pub(crate) module: String,
    /// Each name once, with its last value.
    pub options: Vec<(String, String)>,
}

impl Jaas {
    /// Reads the value of a property.
    pub fn of(given: &Given) -> Result<Self, ConfigError> {
        Self::parse(&given.value)
            .map_err(|reason| ConfigError::Refused { place: given.place.clone(), reason })
    }

    /// Checks a line from which Helix reads nothing. Kafka's config providers may supply a whole line.
    pub(super) fn check_unused(given: &Given) -> Result<(), ConfigError> {
        let line = given.value.trim();
        if line.starts_with("${") && line.ends_with('}') { Ok(()) } else { Self::of(given).map(drop) }
    }

    /// Fails with what to correct.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut tokens = Tokens(text.chars().peekable());
        let class = match (tokens.next(), tokens.next()) {
            (Some(Token::Text(class)), Some(Token::Text(flag)))
                if !class.is_empty() && FLAGS.contains(&flag.to_uppercase().as_str()) =>
            {
                class
            }
            _ => return Err("it must begin with a login module and `required`".to_owned()),
        };
        let module = class.rsplit('.').next().unwrap_or_default().to_owned();
        let mut jaas = Self { module, options: Vec::new() };
        for number in 1_usize.. {
            let name = tokens.next().ok_or(
                "it doesn't end with `;`: add that, or check its quotes. Outside quotes, a `/` begins a comment, \
                 which includes all continued lines",
            )?;
            if name == Token::Sign(';') {
                break;
            }
            let (Some(Token::Sign('=')), Some(Token::Text(value))) = (tokens.next(), tokens.next()) else {
                return Err(not_an_option(number));
            };
            if let Token::Text(name) = name {
                jaas.options.retain(|(known, _)| *known != name);
                jaas.options.push((name, value));
            }
        }
        match tokens.next() {
            Some(_) => {
                Err("it continues after its `;`, but may have only one login module: keep `;` for the end"
                    .to_owned())
            }
            None => Ok(jaas),
        }
    }

    /// The names and passwords in the options `user_NAME`.
    pub(crate) fn users(&self) -> Vec<(String, String)> {
        let user = |(name, password): &(String, String)| {
            Some((name.strip_prefix("user_")?.to_owned(), password.clone()))
        };
        self.options.iter().filter_map(user).collect()
    }

    pub fn option(&self, name: &str) -> Option<String> {
        self.options.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone())
    }
}

/// Reads any text as a line, for the fuzzer.
pub fn read_jaas(text: &str) {
    drop(Jaas::parse(text));
}

fn not_an_option(number: usize) -> String {
    format!(
        "its option {number} is not NAME=\"VALUE\": check it and the one before. A comment is /* ... */, not `#`. \
         A quote in a value is \\\", or \\\\\" in a properties file"
    )
}

#[derive(PartialEq, Eq)]
enum Token {
    /// A word, or what is between quotes.
    Text(String),
    Sign(char),
}

/// Splits a line like Java's `StreamTokenizer` with Kafka's settings.
struct Tokens<'a>(Peekable<Chars<'a>>);

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        loop {
            match self.0.next()? {
                '\0'..=' ' => {}
                '/' => self.skip_comment(),
                quote @ ('"' | '\'') => return Some(Token::Text(self.quoted(quote))),
                first if is_of_words(first) => {
                    let rest = std::iter::from_fn(|| self.0.next_if(|it| is_of_words(*it)));
                    return Some(Token::Text(std::iter::once(first).chain(rest).collect()));
                }
                sign => return Some(Token::Sign(sign)),
            }
        }
    }
}

impl Tokens<'_> {
    /// One slash is enough to begin a comment that ends with the line. Java skips the character after it,
    /// even the end of a line.
    fn skip_comment(&mut self) {
        if self.0.next() != Some('*') {
            while self.0.next_if(|it| !is_line_end(*it)).is_some() {}
            return;
        }
        while let Some(letter) = self.0.next() {
            if letter == '*' && self.0.next_if_eq(&'/').is_some() {
                return;
            }
        }
    }

    /// The end of a line closes a quote too.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(letter) = self.0.next().filter(|it| *it != quote && !is_line_end(*it)) {
            text.extend(if letter == '\\' { self.escaped() } else { Some(letter) });
        }
        text
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match self.0.next()? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                // An octal number ends before it would exceed a byte.
                let more = std::iter::from_fn(|| self.0.next_if(|it| it.is_digit(8)));
                let digits = std::iter::once(first).chain(more).take(if first <= '3' { 3 } else { 2 });
                char::from(digits.fold(0_u8, |code, digit| code * 8 + (digit as u8 - b'0')))
            }
            other => other,
        })
    }
}

fn is_of_words(letter: char) -> bool {
    !matches!(letter, '\0'..=' ' | ';' | '=' | '/' | '"' | '\'' | '\u{81}'..='\u{9f}')
}

fn is_line_end(letter: char) -> bool {
    matches!(letter, '\n' | '\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_in_comments_do_not_count_and_the_last_password_does() {
        let text = "/* old */ a.M Required user_f=old user_a=\"1//\" /* user_b=\"2\" **/ \"user_c@d\"='3' \
                    // user_e=\"4\"\n#user_g=6 user_f=5; / the end";
        let jaas = Jaas::parse(text).unwrap();
        let expected = [("a", "1//"), ("c@d", "3"), ("f", "5")].map(|(a, b)| (a.to_owned(), b.to_owned()));
        assert_eq!((jaas.module.as_str(), jaas.users()), ("M", expected.to_vec()));
    }

    #[test]
    fn values_are_read_as_in_java() {
        for (written, value) in [
            (r#""a=b; c""#, "a=b; c"),
            (r#" /*x*/ 'a"b'"#, "a\"b"),
            (r#""a\"b\\""#, "a\"b\\"),
            (r#""\t\n\a\v\q""#, "\t\n\u{7}\u{b}q"),
            (r#""\1011\477\08\377""#, "A1'7\u{0}8ÿ"),
            ("12.5-ö#\\t", "12.5-ö#\\t"),
            ("a/b\n", "a"),
            ("\"open\n", "open"),
            ("\"\"", ""),
        ] {
            let jaas = Jaas::parse(&format!("M optional\n password ={written};")).unwrap();
            assert_eq!(jaas.option("password").as_deref(), Some(value), "{written}");
        }
    }

    #[test]
    fn what_kafka_refuses_is_refused_without_a_word_of_it() {
        for (text, reason) in [
            ("/* nothing */", "must begin"),
            ("M;", "must begin"),
            ("M hunter user_a=1;", "must begin"),
            ("M user_a=hunter;", "must begin"),
            ("M required user_a=hunter", "doesn't end"),
            ("M required user_a=\"hunter;", "doesn't end"),
            ("M required user_a=1 // user_b=hunter user_c=3;", "doesn't end"),
            ("M required user_a=1 /* user_b=hunter;", "doesn't end"),
            ("M required user_a=/hunter;", "option 1"),
            ("M required user_a=;", "option 1"),
            ("M required /\nuser_a=hunter;", "doesn't end"),
            ("M required user_a=1 # user_b=hunter;", "option 2"),
            ("M required user_a=\"s\"hunter\" user_b=\"2\";", "option 2"),
            ("M required user_a=hunter==;", "option 2"),
            ("M required user_a=1; user_b=hunter;", "continues"),
            ("M required;;", "continues"),
            ("M required; N required;", "continues"),
        ] {
            let error = Jaas::parse(text).err().unwrap();
            assert!(error.contains(reason) && !error.contains("hunter"), "{text}: {error}");
        }
    }
}
