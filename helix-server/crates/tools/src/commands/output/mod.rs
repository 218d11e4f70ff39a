//! Writes what a command has found or done to standard output, as text or as JSON.

pub(super) mod progress;
pub(super) mod record_format;
pub(crate) mod table;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};

use serde_json::{Value, json};

use self::table::Table;

/// The output of a command.
pub struct Output {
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
    pub fn new(is_json: bool) -> Self {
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
    pub fn json(&mut self, value: &Value) -> io::Result<()> {
        let json = serde_json::to_string_pretty(value)?;
        writeln!(self.writer(Escapes::Json), "{json}")?;
        self.flush()
    }

    /// Writes text, which may have names that clients have chosen.
    pub fn text(&mut self, text: &str) -> io::Result<()> {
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

    /// The writer itself, for records. Only a terminal gets the escapes.
    pub(super) fn writer(&mut self, escapes: Escapes) -> impl Write {
        Escaping { out: &mut self.out, escapes: self.is_terminal.then_some(escapes) }
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// How characters that could control a terminal are written.
#[derive(Clone, Copy)]
pub(super) enum Escapes {
    /// As `\x1b`.
    Text,
    /// As `\u009b`; JSON allows some of them unescaped.
    Json,
}

/// Escapes what passes through it. A character that is split between two writes counts as invalid bytes.
struct Escaping<W> {
    out: W,
    escapes: Option<Escapes>,
}

impl<W: Write> Escaping<W> {
    fn write_hex(&mut self, bytes: &[u8]) -> io::Result<()> {
        bytes.iter().try_for_each(|byte| write!(self.out, "\\x{byte:02x}"))
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(escapes) = self.escapes else { return self.out.write(bytes) };
        for chunk in bytes.utf8_chunks() {
            for character in chunk.valid().chars() {
                match escapes {
                    _ if !is_harmful(character) => write!(self.out, "{character}")?,
                    Escapes::Text if character.is_control() => {
                        self.write_hex(character.encode_utf8(&mut [0; 4]).as_bytes())?;
                    }
                    _ => write!(self.out, "\\u{:04x}", u32::from(character))?,
                }
            }
            self.write_hex(chunk.invalid())?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Tells the user something on standard error, because a program may read the output.
pub(super) fn warn(text: &str) {
    // The command goes on without its terminal.
    let _ = writeln!(io::stderr(), "helix-server: warning: {}", masked(text));
}

/// Gives each warning once, and only a few in all.
#[derive(Default)]
pub(super) struct Warnings {
    given: BTreeSet<String>,
    is_muted: bool,
}

impl Warnings {
    const MAX: usize = 10;

    /// For the fuzzer.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn muted() -> Self {
        Self { is_muted: true, ..Self::default() }
    }

    pub(super) fn once(&mut self, about: &str, text: impl Display) {
        if !self.is_muted && self.given.len() < Self::MAX && self.given.insert(about.to_owned()) {
            warn(&text.to_string());
        }
    }
}

/// `1 record`, `2 records`.
pub(super) fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// Whether it controls a terminal, or the direction of the text that follows.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}')
}

fn is_harmful(character: char) -> bool {
    is_control(character) && !matches!(character, '\n' | '\t')
}

/// Text that can't control a terminal: such characters, and bytes that are not UTF-8, become `\x1b`.
pub(super) fn masked(bytes: &(impl AsRef<[u8]> + ?Sized)) -> String {
    let mut text = Escaping { out: Vec::new(), escapes: Some(Escapes::Text) };
    text.write_all(bytes.as_ref()).expect("memory can be written");
    String::from_utf8(text.out).expect("other bytes are escaped")
}
