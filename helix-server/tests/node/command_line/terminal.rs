//! What people see who type passwords into a terminal.

use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::process::{Child, Stdio};

use rustix::fs::{Mode, OFlags, open};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, tcgetattr};

use crate::support::process::program;

/// The program on a terminal of its own.
pub(crate) struct Terminal {
    /// What a person types and sees. Reading fails once the program has ended.
    person: File,
    child: Child,
}

impl Terminal {
    /// Standard output is a pipe.
    pub(crate) fn run(arguments: &[&str]) -> Self {
        Self::start(arguments, false)
    }

    /// Standard output is the terminal too.
    pub(crate) fn showing(arguments: &[&str]) -> Self {
        Self::start(arguments, true)
    }

    fn start(arguments: &[&str], shows_output: bool) -> Self {
        let person = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&person).unwrap();
        unlockpt(&person).unwrap();
        let name = ptsname(&person, Vec::new()).unwrap();
        let line = open(name, OFlags::RDWR | OFlags::NOCTTY, Mode::empty()).unwrap();
        let child = program(arguments)
            .stdin(line.try_clone().unwrap())
            .stdout(if shows_output { line.try_clone().unwrap().into() } else { Stdio::piped() })
            .stderr(line)
            .spawn()
            .unwrap();
        Self { person: person.into(), child }
    }

    /// Reads until the terminal has shown this, and returns all of it.
    pub(crate) fn see(&mut self, expected: &str) -> String {
        let mut seen = Vec::new();
        for byte in BufReader::with_capacity(1, &self.person).bytes() {
            seen.push(byte.unwrap());
            if seen.ends_with(expected.as_bytes()) {
                break;
            }
        }
        String::from_utf8(seen).unwrap()
    }

    pub(crate) fn type_keys(&mut self, keys: &str) {
        self.person.write_all(keys.as_bytes()).unwrap();
    }

    /// Waits for the program. Returns whether it succeeded, and what it has written to standard output.
    pub(crate) fn end(&mut self) -> (bool, String) {
        let mut out = String::new();
        self.child.stdout.take().unwrap().read_to_string(&mut out).unwrap();
        let succeeded = self.child.wait().unwrap().success();
        let modes = tcgetattr(&self.person).unwrap().local_modes;
        assert!(modes.contains(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG), "{modes:?}");
        (succeeded, out)
    }
}

#[test]
fn passwords_are_typed_twice_and_never_shown() {
    let mut terminal = Terminal::run(&["user", "alice"]);
    terminal.see("Password of alice: ");
    terminal.type_keys("wrong\u{15}secreü\u{7F}t\n");
    assert_eq!(terminal.see("again: "), "\r\nThe same again: ");
    terminal.type_keys("secret\n");
    let (succeeded, line) = terminal.end();
    assert!(succeeded && line.starts_with("alice:"), "{line}");
}

#[test]
fn different_passwords_are_refused() {
    let mut terminal = Terminal::run(&["users", "set", "alice"]);
    terminal.see("Password of alice: ");
    terminal.type_keys("secret\n");
    terminal.see("again: ");
    terminal.type_keys("secert\n");
    assert!(terminal.see("differ").contains("can't read the password"));
    assert!(!terminal.end().0);
}

#[test]
fn ctrl_c_ends_the_question_and_leaves_a_usable_terminal() {
    let mut terminal = Terminal::run(&["users", "set", "alice"]);
    terminal.see("Password of alice: ");
    terminal.type_keys("secr\u{3}");
    terminal.see("interrupted");
    assert!(!terminal.end().0);
}
