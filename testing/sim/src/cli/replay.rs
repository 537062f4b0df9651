//! `replay`: the run of a tape file.

use std::path::PathBuf;

use clap::Args;

use crate::cli::{self, Exit, UsageError, commit, commit_or_version, failing, files, totals};

/// Repeats the run of a tape file and shows what happens.
#[derive(Debug, Args)]
#[command(after_help = cli::EXIT_CODES)]
pub(crate) struct ReplayArguments {
    /// The tape file.
    file: PathBuf,
    /// Write the trace as an interactive HTML page.
    #[arg(long, value_name = "FILE.html")]
    trace: Option<PathBuf>,
    /// Write the clients' requests and replies as JSON lines.
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
}

pub(crate) fn run(arguments: &ReplayArguments) -> Result<Exit, UsageError> {
    for path in [&arguments.trace, &arguments.history].into_iter().flatten() {
        files::must_be_writable(path)?;
    }
    let tape = files::read_tape(&arguments.file)?;
    warn_of_other_code(tape.commit.as_deref());
    let options = tape.options();
    let report = failing::with_trace(&options);
    let (trace, history) = (arguments.trace.as_deref(), arguments.history.as_deref());
    files::write_artifacts(&options, &report, trace, history)?;
    let Some(failure) = &report.failure else {
        say!(
            "no property broke: {} events, {} s, {} operations answered",
            totals::count(report.events),
            report.simulated_us as f64 / 1e6,
            totals::count(report.answered)
        );
        return Ok(match report.inconclusive {
            0 => Exit::Fine,
            _ => Exit::Inconclusive,
        });
    };
    let commit = commit_or_version();
    let text = failing::describe(&options, failure, &report, &commit);
    say!("{text}\nFAILING: {}", failure.violation);
    Ok(Exit::Broke)
}

/// Warns if the tape comes from another commit, where the same choices may give another run.
pub(crate) fn warn_of_other_code(recorded: Option<&str>) {
    if let (Some(recorded), Some(current)) = (recorded, commit())
        && recorded != current
    {
        eprintln!(
            "quorate-sim: the tape is of commit {recorded}, this is {current}: the run may differ"
        );
    }
}
