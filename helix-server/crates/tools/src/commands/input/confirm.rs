//! Asks before a command destroys something.

use std::io::{self, IsTerminal, Write};

use clap::Args;

use crate::commands::failure::Failure;
use crate::commands::output::masked;

/// The flag of commands that ask first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Args)]
pub(crate) struct Confirmation {
    /// Don't ask for confirmation. Without a terminal, the command never asks
    #[arg(long, short)]
    yes: bool,
}

impl Confirmation {
    /// Whether [`Self::ask`] will ask. Only then is a preview worth its requests.
    pub(crate) fn is_needed(self) -> bool {
        !self.yes && io::stdin().is_terminal() && io::stderr().is_terminal()
    }

    pub(crate) const fn is_given(self) -> bool {
        self.yes
    }

    /// Like [`Self::ask`], but a missing terminal means no.
    pub(crate) fn demand(self, preview: &str) -> Result<(), Failure> {
        if self.yes || self.is_needed() {
            return self.ask(preview);
        }
        Err(Failure::new(format!("{preview} To accept that, add --yes; nothing was changed")))
    }

    /// Shows what will change, and fails unless the user agrees.
    pub(crate) fn ask(self, preview: &str) -> Result<(), Failure> {
        if !self.is_needed() {
            return Ok(());
        }
        let mut answer = String::new();
        write!(io::stderr(), "{}\nContinue? [y/N] ", masked(preview.trim_end()))
            .and_then(|()| io::stdin().read_line(&mut answer))
            .map_err(|error| Failure::new(format!("can't ask on the terminal: {error}; add --yes")))?;
        match answer.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Failure::new("cancelled; nothing was changed")),
        }
    }
}
