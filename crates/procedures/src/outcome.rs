//! The ends of a procedure.

use std::fmt::Display;

/// The result of a procedure, for people and for programs.
#[derive(Debug)]
pub struct Outcome {
    pub text: String,
    pub json: serde_json::Value,
}

impl Outcome {
    pub(crate) fn new(text: String, json: serde_json::Value) -> Outcome {
        Outcome { text, json }
    }
}

/// The reason why a procedure has not reached its end, in one line.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The request was invalid, and changed nothing.
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Running(String),
}

impl Failure {
    pub(crate) fn usage(line: impl Display) -> Failure {
        Failure::Usage(line.to_string())
    }

    pub(crate) fn running(line: impl Display) -> Failure {
        Failure::Running(line.to_string())
    }
}
