//! Subjects and contexts. `:.eu:orders-value` is in the context `.eu`, and `:.eu:` stands for that context.

pub const DEFAULT_CONTEXT: &str = ".";

/// The context, and the name within it.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

pub fn context_of(subject: &str) -> &str {
    split(subject).0
}

/// The stored spelling of a subject that is named within a context.
pub fn qualified(context: &str, subject: &str) -> String {
    match if subject.starts_with(":.") { split(subject) } else { (context, subject) } {
        (DEFAULT_CONTEXT, name) if !name.starts_with(":.") => name.to_owned(),
        (context, name) => format!(":{context}:{name}"),
    }
}

/// The topic whose ACLs apply; `None` for a whole context.
pub fn topic_of(subject: &str) -> Option<&str> {
    let name = Some(split(subject).1).filter(|it| !it.is_empty())?;
    Some(name.strip_suffix("-key").or(name.strip_suffix("-value")).unwrap_or(name))
}

/// Where the settings of a subject come from, nearest first. The empty name stands for the whole registry.
pub fn scopes(subject: &str) -> [String; 3] {
    [subject.to_owned(), qualified(context_of(subject), ""), String::new()]
}

/// A context in a path, however it is spelled.
pub fn context_named(name: &str) -> String {
    context_of(&format!(":.{}", name.trim_start_matches([':', '.']))).to_owned()
}
