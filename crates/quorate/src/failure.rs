//! The failure of a subcommand: a one-line message and an exit code.

use std::{fmt::Display, io, process::ExitCode};

#[derive(Debug)]
pub(crate) enum Failure {
    /// The request was invalid and changed nothing. Exit code 2.
    Usage(String),
    /// The operation failed while running. Exit code 1.
    Running(String),
    /// The node was removed from its cluster and should not be restarted. Exit code 3.
    Removed(String),
    /// The same start may succeed later. The exit code is the setting `retry-exit-code`.
    TooEarly(String, u8),
    /// Standard output was closed, as in `quorate wal dump | head`. Prints nothing.
    OutputClosed,
}

impl Failure {
    pub(crate) fn usage(line: impl Display) -> Self {
        Self::Usage(line.to_string())
    }

    pub(crate) fn running(line: impl Display) -> Self {
        Self::Running(line.to_string())
    }

    /// The failure of a node with this configuration.
    pub(crate) fn of_node(error: &server::ServeError, config: &server::Config) -> Self {
        let line = error.line(&config.data_dir);
        match error.exit_code() {
            2 if error.may_pass() => Self::TooEarly(line, config.retry_exit_code as u8),
            2 => Self::Usage(line),
            3 => Self::Removed(line),
            _ => Self::Running(line),
        }
    }

    /// Returns the message, to quote it in another one.
    pub(crate) fn into_line(self) -> String {
        match self {
            Self::Usage(line) | Self::Running(line) => line,
            Self::Removed(line) | Self::TooEarly(line, _) => line,
            Self::OutputClosed => "the output is closed".to_owned(),
        }
    }

    /// Prints the message and returns the exit code.
    pub(crate) fn report(self) -> ExitCode {
        let code = match &self {
            Self::Running(_) => 1,
            Self::Usage(_) => 2,
            Self::Removed(_) => 3,
            Self::TooEarly(_, code) => *code,
            Self::OutputClosed => return ExitCode::SUCCESS,
        };
        let text = format!("quorate: {}", without_logins(self.into_line()));
        eprintln!("{}", server::journal::as_error(&text));
        ExitCode::from(code)
    }
}

/// Hides the login and the options of each URL on the command line, because a message may repeat any argument.
fn without_logins(mut line: String) -> String {
    for word in std::env::args_os() {
        let word = word.to_string_lossy();
        let Some((_, rest)) = word.split_once("://") else {
            continue;
        };
        // An option may be a password, and an @ may stand before or within the options.
        if rest.contains('?') && rest.contains('=') {
            line = line.replace(&format!("://{rest}"), "://…");
        }
        if let Some((login, _)) = rest.rsplit_once('@') {
            line = line.replace(&format!("://{login}@"), "://…@");
        }
    }
    line
}

impl From<procedures::outcome::Failure> for Failure {
    fn from(failure: procedures::outcome::Failure) -> Self {
        match failure {
            procedures::outcome::Failure::Usage(line) => Self::Usage(line),
            procedures::outcome::Failure::Running(line) => Self::Running(line),
        }
    }
}

/// For standard output only. Other I/O errors need a message that names the file or socket.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::OutputClosed,
            _ => Self::Running(format!("cannot write the output: {error}")),
        }
    }
}
