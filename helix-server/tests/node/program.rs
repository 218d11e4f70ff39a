//! Runs the program.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use serde_json::Value;

use crate::support::node::Node;
use crate::support::process::program;

/// What a command has written, and whether it succeeded.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) succeeded: bool,
    pub(crate) out: String,
    pub(crate) errors: String,
}

impl Ran {
    /// The output of a command that must succeed.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        assert!(self.succeeded, "{self:?}");
        self.out
    }

    /// The same as JSON.
    #[track_caller]
    pub(crate) fn json(self) -> Value {
        serde_json::from_str(&self.ok()).unwrap()
    }

    /// The message of a command that must fail.
    #[track_caller]
    pub(crate) fn error(self) -> String {
        assert!(!self.succeeded && self.errors.starts_with("helix-server: "), "{self:?}");
        self.errors
    }

    /// The same for a command that may show its progress first.
    #[track_caller]
    pub(crate) fn failure(self) -> String {
        assert!(!self.succeeded && self.errors.contains("helix-server: "), "{self:?}");
        self.errors
    }
}

/// Runs a command with this standard input.
pub(crate) fn run(command: &mut Command, input: &str) -> Ran {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A command that fails may not read its input.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let Output { status, stdout, stderr } = child.wait_with_output().unwrap();
    Ran {
        succeeded: status.success(),
        out: String::from_utf8(stdout).unwrap(),
        errors: String::from_utf8(stderr).unwrap(),
    }
}

/// A node, and commands for it.
pub(crate) struct Cluster {
    pub(crate) node: Node,
}

impl Cluster {
    pub(crate) async fn start(settings: &[&str]) -> Self {
        let node = Node::alone(settings);
        node.connect().await;
        Self { node }
    }

    /// Runs a command, which is given as one line.
    pub(crate) fn run(&self, line: &str) -> Ran {
        self.run_with(line, "")
    }

    /// Runs a command with this standard input.
    pub(crate) fn run_with(&self, line: &str, input: &str) -> Ran {
        let arguments: Vec<&str> = line.split_whitespace().chain(["--bootstrap", &self.node.kafka]).collect();
        run(&mut program(&arguments), input)
    }
}

#[track_caller]
pub(crate) fn assert_has(text: impl AsRef<str>, part: &str) {
    assert!(text.as_ref().contains(part), "no {part:?} in {}", text.as_ref());
}

/// The URL of an empty store: this folder, or a prefix in the bucket of `scripts/with-s3`.
pub(crate) fn store() -> (String, tempfile::TempDir) {
    let (root, folder) =
        (std::env::var("TEST_BUCKET").unwrap_or("file://".to_owned()), tempfile::tempdir().unwrap());
    (format!("{root}{}", folder.path().display()), folder)
}
