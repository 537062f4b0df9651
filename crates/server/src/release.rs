//! Names the running program: its release and its commit.
//!
//! The program passes the commit at run time, so that a new commit does not rebuild this crate.

use std::sync::OnceLock;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Sets the commit that the nodes of this process report. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

pub(crate) fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}

/// Returns the release and the commit as one semantic version, such as `1.2.3+0a1b2c3`.
pub(crate) fn version_with_commit() -> String {
    format!("{}+{}", env!("CARGO_PKG_VERSION"), commit())
}
