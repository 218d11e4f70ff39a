//! Makes all clients read the same message from the indexes in a record.
//!
//! Each map defines a hidden message for its entries. Some clients count those, and others don't. So a stored
//! file has nested messages before maps, and an empty message for each entry that the producer counts.

use super::statements::Statement;

const SKIPS_ENTRIES: &str = "\n// Rearranged for producers whose indexes skip the entries of maps.\n";
const PLACEHOLDER: &str = "HelixPlaceholder";

/// The library that sends a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Client {
    Java,
    JavaScript,
    /// It prints fields first, so its text doesn't tell where the entries are that it counts.
    Go,
    Other,
}

impl Client {
    /// By the header `Confluent-Client-Version`, or else `User-Agent`.
    pub fn named(header: &str) -> Self {
        match header.split('/').next().unwrap_or_default().to_lowercase().as_str() {
            "java" | "apache-httpclient" => Self::Java,
            "javascript" | "axios" => Self::JavaScript,
            "go" | "go-http-client" => Self::Go,
            _ => Self::Other,
        }
    }
}

/// The hidden messages that a producer counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Counted {
    Nothing,
    Groups,
    All,
}

impl Counted {
    /// Unknown clients are taken to count as `protoc` does; with `normalize=true` and a text, as Java does.
    /// `None` if that can't be known.
    pub(super) fn by(client: Client, normalizes: bool, is_descriptor: bool, file: &Indexes) -> Option<Self> {
        Some(match client {
            Client::JavaScript if is_descriptor => Self::Groups,
            _ if is_descriptor => Self::All,
            _ if file.spells_entries && !normalizes => Self::All,
            // A client that prints a stored file again puts the fields first.
            _ if file.has_placeholders => Self::Nothing,
            Client::Java | Client::JavaScript => Self::Nothing,
            Client::Other if normalizes => Self::Nothing,
            Client::Other => Self::All,
            Client::Go => return None,
        })
    }
}

/// What a text tells about the indexes of its messages.
#[derive(Debug, Clone, Default)]
pub struct Indexes {
    /// The placeholders and spelled-out entries. Each pair has the number of real messages before it, and
    /// its index.
    pub skipped: Vec<(usize, usize)>,
    /// The first message whose index depends on the client.
    pub ambiguous: Option<String>,
    pub spells_entries: bool,
    /// Its indexes may differ from those of `protoc` for the original file.
    pub skips_entries: bool,
    has_placeholders: bool,
}

impl Indexes {
    pub(super) fn of(text: &str) -> Self {
        let file = Statement::of_file(text);
        let mut this = Self {
            spells_entries: file.has(is_entry),
            skips_entries: text.ends_with(SKIPS_ENTRIES),
            has_placeholders: file.has(is_placeholder),
            ..Self::default()
        };
        let (mut waiting, mut real) = (vec![&file], 0);
        while let Some(scope) = waiting.pop() {
            let front = up_to_last_message(scope);
            for (index, message) in front.iter().filter(|it| message_name(it).is_some()).enumerate() {
                if is_real(message) {
                    waiting.push(message);
                    real += 1;
                } else {
                    this.skipped.push((real, index));
                }
            }
            let shifted = front.iter().skip_while(|it| hidden(it, Counted::All) == 0).find(|it| is_real(it));
            this.ambiguous = this.ambiguous.or(shifted.and_then(message_name).map(str::to_owned));
        }
        this
    }
}

/// A file with the same messages, in which every client finds them where this producer does.
pub(super) fn arranged(text: &str, counted: Counted) -> String {
    let mut out = String::new();
    write(&Statement::of_file(text), counted, &mut out);
    if counted == Counted::All || out == text { out } else { out + SKIPS_ENTRIES }
}

fn write(scope: &Statement<'_>, counted: Counted, out: &mut String) {
    out.push_str(scope.head);
    let front = up_to_last_message(scope);
    let kept = front.iter().take_while(|it| hidden(it, Counted::All) == 0).count();
    let (mut index, mut later) = (0, Vec::new());
    for (at, statement) in front.iter().enumerate() {
        if at < kept || is_real(statement) {
            write(statement, counted, out);
            index += usize::from(message_name(statement).is_some());
            continue;
        }
        for _ in 0..hidden(statement, counted) + usize::from(is_placeholder(statement)) {
            let line = statement.head.trim_start_matches(['\r', '\n']);
            let indent = " ".repeat(line.bytes().take(64).take_while(|it| *it == b' ').count());
            out.extend([&indent, "message ", PLACEHOLDER, &index.to_string(), " {}\n"]);
            index += 1;
        }
        later.extend((!is_placeholder(statement)).then_some(statement));
    }
    out.extend(later.into_iter().chain(&scope.body[front.len()..]).map(ToString::to_string));
    out.push_str(scope.tail);
}

pub(super) fn is_placeholder_name(name: &str) -> bool {
    name.strip_prefix(PLACEHOLDER).is_some_and(|it| it.parse::<u32>().is_ok())
}

fn up_to_last_message<'a, 'b>(scope: &'a Statement<'b>) -> &'a [Statement<'b>] {
    &scope.body[..scope.body.iter().rposition(is_real).map_or(0, |at| at + 1)]
}

fn message_name<'a>(statement: &Statement<'a>) -> Option<&'a str> {
    if let ["message", name, "{"] = statement.words[..] { Some(name) } else { None }
}

fn is_entry(statement: &Statement<'_>) -> bool {
    statement.body.iter().any(|it| it.words == ["option", "map_entry", "=", "true", ";"])
}

fn is_placeholder(statement: &Statement<'_>) -> bool {
    statement.body.is_empty() && message_name(statement).is_some_and(is_placeholder_name)
}

fn is_real(statement: &Statement<'_>) -> bool {
    message_name(statement).is_some() && !is_entry(statement) && !is_placeholder(statement)
}

/// How many hidden messages it defines in the scope around it.
fn hidden(statement: &Statement<'_>, counted: Counted) -> usize {
    match statement.words[..] {
        ["oneof" | "extend", .., "{"] => statement.body.iter().map(|it| hidden(it, counted)).sum(),
        ["group", _, "=", .., "{"] | [_, "group", _, "=", .., "{"] => {
            usize::from(counted != Counted::Nothing)
        }
        ["map", "<", ..] => usize::from(counted == Counted::All),
        _ => usize::from(counted == Counted::All && is_entry(statement)),
    }
}
