//! Prints the result of a subcommand, as a sentence or as JSON.

use std::{fmt::Display, io::Write, process::ExitCode};

use clap::Args;
use procedures::outcome::Outcome;
use serde_json::Value;

use crate::failure::Failure;

// The flag that selects the format. A doc comment here would become part of the help.
#[derive(Debug, Default, Clone, Copy, Args)]
pub(crate) struct Format {
    /// Print the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

impl Format {
    pub(crate) fn print_outcome(self, outcome: Outcome) -> Result<ExitCode, Failure> {
        self.print(outcome.text, outcome.json)
    }

    /// Prints a result on standard output, and returns the exit code for success.
    pub(crate) fn print(self, text: impl Display, json: Value) -> Result<ExitCode, Failure> {
        match self.json {
            true => writeln!(std::io::stdout(), "{json}")?,
            false => writeln!(std::io::stdout(), "{text}")?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Formats a cluster id as text, because JSON numbers lose precision above 53 bits.
pub(crate) fn cluster_id(id: u64) -> String {
    format!("{id:016x}")
}
