//! The errors of definitions, documents and queries.

use std::borrow::Cow;

/// A reason why a request has no answer, or a document is not indexed. The text is the reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request or the document is malformed. Clients match these texts, so they are RediSearch's.
    #[error("{0}")]
    Invalid(Cow<'static, str>),
    /// The request uses a part of RediSearch that is left out.
    #[error("ERR Quorate's search does not support {0}, nothing was read or changed")]
    Unsupported(Cow<'static, str>),
    #[error(
        "ERR the search needed more than {0} steps (command-steps-max) and was stopped; narrow it, or raise that setting"
    )]
    Steps(u64),
    #[error(
        "ERR the search needed more than {0} bytes (command-bytes-max, or the free memory) and was stopped; ask for less, or raise that setting"
    )]
    Bytes(u64),
    /// Clients look for the first words, which are RediSearch's.
    #[error(
        "ERR Timeout limit was reached: the search ran for more than {0} ms and was stopped; narrow it, or raise its TIMEOUT"
    )]
    Timeout(u64),
    #[error("ERR the search was stopped, because its client has left")]
    Abandoned,
}

impl Error {
    pub fn invalid(text: impl Into<Cow<'static, str>>) -> Error {
        Error::Invalid(text.into())
    }
}
