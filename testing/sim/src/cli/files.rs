//! Reads and writes the files named on the command line.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use sim::history::History;
use sim::report::{RunOptions, RunReport};
use sim::tape_file::TapeFile;
use sim::trace::{html, text};

use crate::cli::{UsageError, commit_or_version, require_canaries};

/// Reads a tape file.
pub(crate) fn read_tape(path: &Path) -> Result<TapeFile, UsageError> {
    let text = fs::read_to_string(path).map_err(|error| wrong(path, &error))?;
    let tape = TapeFile::parse(&text).map_err(|error| wrong(path, &error))?;
    if tape.canary.is_some() {
        require_canaries()?;
    }
    Ok(tape)
}

/// Writes a text.
pub(crate) fn write_text(path: &Path, text: &str) -> Result<(), UsageError> {
    fs::write(path, text).map_err(|error| wrong(path, &error))
}

/// Writes the trace and the history of a run, if they were requested.
pub(crate) fn write_artifacts(
    options: &RunOptions,
    report: &RunReport,
    trace: Option<&Path>,
    history: Option<&Path>,
) -> Result<(), UsageError> {
    if let Some(path) = trace {
        let trace = match path.extension().is_some_and(|it| it == "txt") {
            true => text::render_tail(&report.trace, report.nodes, report.trace.len()),
            false => html::render(options, report, &commit_or_version()),
        };
        write_text(path, &trace)?;
        eprintln!("trace: {}", path.display());
    }
    if let Some(path) = history {
        write_history(path, report.history.as_ref()).map_err(|error| wrong(path, &error))?;
        eprintln!("history: {}", path.display());
    }
    Ok(())
}

fn write_history(path: &Path, history: Option<&History>) -> io::Result<()> {
    let mut out = BufWriter::new(File::create(path)?);
    if let Some(history) = history {
        history.write_json_lines(&mut out)?;
    }
    out.flush()
}

/// Checks that the file's directory exists, so that a long run does not fail at its end.
pub(crate) fn must_be_writable(path: &Path) -> Result<(), UsageError> {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() || parent.is_dir() => Ok(()),
        _ => Err(wrong(path, &"there is no such directory")),
    }
}

fn wrong(path: &Path, error: &dyn Display) -> UsageError {
    UsageError(format!("{}: {error}", path.display()))
}
