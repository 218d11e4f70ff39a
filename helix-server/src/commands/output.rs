//! Writes what a command has found or done to standard output, as text or as JSON.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};

use serde_json::{Value, json};

use super::table::Table;

/// The output of a command.
pub(super) struct Output {
    is_json: bool,
    is_terminal: bool,
    out: BufWriter<Stdout>,
}

/// A change that a command has made.
pub(super) struct Change {
    /// What was changed.
    pub(super) name: String,
    /// What happened to it, in the past tense.
    pub(super) text: String,
}

impl Output {
    pub(super) fn new(is_json: bool) -> Self {
        Self { is_json, is_terminal: io::stdout().is_terminal(), out: BufWriter::new(io::stdout()) }
    }

    /// Whether the user wants JSON.
    pub(super) fn is_json(&self) -> bool {
        self.is_json
    }

    /// Writes a table.
    pub(super) fn table(&mut self, table: &Table) -> io::Result<()> {
        if self.is_json { self.json(&table.to_json()) } else { self.text(&table.to_string()) }
    }

    /// Writes a value as JSON on lines of its own.
    pub(super) fn json(&mut self, value: &Value) -> io::Result<()> {
        self.json_line(&serde_json::to_string_pretty(value)?)?;
        self.out.flush()
    }

    /// Writes JSON and a line end. A terminal also gets escapes for the control characters that JSON allows.
    pub(super) fn json_line(&mut self, json: &str) -> io::Result<()> {
        if !self.is_terminal {
            return writeln!(self.out, "{json}");
        }
        for character in json.chars() {
            match is_harmful(character) {
                true => write!(self.out, "\\u{:04x}", u32::from(character))?,
                false => write!(self.out, "{character}")?,
            }
        }
        writeln!(self.out)
    }

    /// Writes text, which may have names that clients have chosen.
    pub(super) fn text(&mut self, text: &str) -> io::Result<()> {
        self.out.write_all(masked(text).as_bytes())?;
        self.out.flush()
    }

    /// Writes a sentence for each change.
    pub(super) fn changes(&mut self, changes: &[Change]) -> io::Result<()> {
        if self.is_json {
            let object = |change: &Change| json!({ "name": change.name, "result": change.text });
            return self.json(&changes.iter().map(object).collect());
        }
        let lines: String =
            changes.iter().map(|change| format!("{}: {}\n", change.name, change.text)).collect();
        self.text(&lines)
    }

    /// The writer itself, for records.
    pub(super) fn writer(&mut self) -> &mut impl Write {
        &mut self.out
    }
}

/// Tells the user something on standard error, because a program may read the output.
pub(super) fn warn(text: &str) {
    // The command goes on without its terminal.
    let _ = writeln!(io::stderr(), "helix-server: warning: {}", masked(text));
}

/// `1 record`, `2 records`.
pub(super) fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

fn is_harmful(character: char) -> bool {
    character.is_control() && !matches!(character, '\n' | '\t')
}

/// Text that can't control a terminal: such characters, and bytes that are not UTF-8, become `\x1b`.
pub(super) fn masked(bytes: &(impl AsRef<[u8]> + ?Sized)) -> String {
    let escaped = |bytes: &[u8]| bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    let mut text = String::new();
    for chunk in bytes.as_ref().utf8_chunks() {
        for character in chunk.valid().chars() {
            match is_harmful(character) {
                true => text += &escaped(character.to_string().as_bytes()),
                false => text.push(character),
            }
        }
        text += &escaped(chunk.invalid());
    }
    text
}
