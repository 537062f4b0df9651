//! `check`: judges a history.

use std::io;
use std::path::PathBuf;

use clap::{Args, value_parser};
use sim::check::{self, Checked};
use sim::judges::linearizable::Limits;

use crate::cli::{self, Exit, UsageError};

/// Checks a client history from the simulator or from real processes. The file has JSON lines,
/// as described in `testing/checkers/src/history`.
#[derive(Debug, Args)]
#[command(after_help = cli::EXIT_CODES)]
pub(crate) struct CheckArguments {
    /// The history.
    file: PathBuf,
    /// The maximum number of search steps per key; 10 million take about a second.
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    steps: Option<u64>,
    /// Allow the operations of one process to take effect out of order.
    #[arg(long)]
    any_order: bool,
}

pub(crate) fn run(arguments: &CheckArguments) -> Result<Exit, UsageError> {
    let usual = Limits::default();
    let limits = Limits {
        steps_max: arguments.steps.unwrap_or(usual.steps_max),
        program_order: !arguments.any_order,
        ..usual
    };
    let checked = check::check_file(&arguments.file, limits, &mut io::stdout().lock());
    match checked {
        Ok(Checked::Passed) => Ok(Exit::Fine),
        Ok(Checked::Violation) => Ok(Exit::Broke),
        Ok(Checked::Unreadable) => Ok(Exit::UsageError),
        Ok(Checked::Inconclusive) => Ok(Exit::Inconclusive),
        Err(error) => Err(UsageError(format!("cannot write the result: {error}"))),
    }
}
