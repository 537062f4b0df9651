//! Errors. A store describes a [`Problem`], and the bucket adds the address and the action.

use std::{fmt, io};

use crate::Address;

/// A failed operation. It prints as one line with the address, the cause and advice.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{line}")]
pub struct Error {
    kind: ErrorKind,
    line: String,
}

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The object does not exist.
    NotFound,
    NoSuchBucket,
    /// The credentials are wrong, or lack a permission.
    Denied,
    NoCredentials,
    /// The store does not answer, or reports a passing fault of its own.
    Unreachable,
    Full,
    /// The object exceeds the caller's limit.
    TooLarge,
    /// A variable, the address or the machine's certificates need a change.
    Settings,
    /// The caller's source of bytes failed.
    Source,
    Other,
}

impl Error {
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        let kind = match error.kind {
            ErrorKind::NotFound => io::ErrorKind::NotFound,
            ErrorKind::Denied => io::ErrorKind::PermissionDenied,
            ErrorKind::Full => io::ErrorKind::StorageFull,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Open,
    Read,
    Write,
    List,
    Delete,
}

/// A cause and advice.
#[derive(Debug)]
pub(crate) struct Problem {
    kind: ErrorKind,
    text: String,
}

impl Problem {
    pub(crate) fn new(kind: ErrorKind, text: impl fmt::Display) -> Problem {
        let text = text.to_string();
        Problem { kind, text }
    }

    pub(crate) fn not_found() -> Problem {
        Problem::new(ErrorKind::NotFound, "it does not exist")
    }

    pub(crate) fn invalid_path() -> Problem {
        Problem::new(ErrorKind::Settings, "it is not a valid name for an object")
    }

    /// Adds a remark after the advice.
    pub(crate) fn and(self, remark: &str) -> Problem {
        Problem::new(self.kind, format!("{}; {remark}", self.text))
    }

    pub(crate) fn at(self, address: &Address, action: Action) -> Error {
        let verb = match action {
            Action::Open => "use",
            Action::Read => "read",
            Action::Write => "write",
            Action::List => "list",
            Action::Delete => "delete in",
        };
        let line = format!("cannot {verb} {address}: {}", self.text);
        Error {
            kind: self.kind,
            line: line.replace(char::is_control, " "),
        }
    }

    pub(crate) fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Problem {
        use io::ErrorKind as Io;
        let (kind, advice) = match error.kind() {
            Io::StorageFull | Io::QuotaExceeded => (ErrorKind::Full, "free some space there"),
            Io::PermissionDenied => (ErrorKind::Denied, "give this user access to the directory"),
            Io::ReadOnlyFilesystem => (
                ErrorKind::Denied,
                "mount it for writing; under systemd, add it to ReadWritePaths",
            ),
            Io::NotADirectory => (ErrorKind::Settings, "name a directory, not a file"),
            _ => (ErrorKind::Other, "check the directory and its disk"),
        };
        Problem::new(kind, format!("{error}; {advice}"))
    }
}
