//! Tests that need more than a fresh clone has, such as root or Redis.
//!
//! A test runner shows no output of a test that passes. So each skip becomes a line of the file
//! that `QUORATE_TEST_SKIPS` names, and `tests/run` counts those lines.

use std::{
    env,
    fs::File,
    io::{self, Write},
    thread,
};

use crate::machine;

/// A need of a test. [`Redis`](crate::Redis), [`S3`](crate::S3) and
/// [`SmallDisk`](crate::SmallDisk) probe their own.
#[derive(Debug, Clone, Copy)]
pub enum Need<'a> {
    Root,
    /// A [`Machine`](crate::Machine), and so each plan [on the bed](crate::Plan::on_bed).
    Bed,
    /// A program in the PATH.
    Program(&'a str),
}

/// Returns true, and records a [`skip`], if this machine cannot meet the need.
#[must_use]
#[track_caller]
pub fn lacks(need: Need) -> bool {
    let reason = match need {
        Need::Root => (!rustix::process::geteuid().is_root()).then(|| "not run as root".into()),
        Need::Bed => machine::LAUNCHER.as_ref().err().cloned(),
        Need::Program(name) => {
            let path = env::var_os("PATH").unwrap_or_default();
            let is_installed = env::split_paths(&path).any(|folder| folder.join(name).is_file());
            (!is_installed).then(|| format!("{name} is not installed"))
        }
    };
    let Some(reason) = reason else { return false };
    skip(&reason);
    true
}

/// Records that the calling test, or a part of it, cannot run here. Call it on the test's own
/// thread, which has the test's name. The reason is one line, and equal for all tests that share it.
///
/// # Panics
/// If `QUORATE_TEST_NO_SKIP` is set. CI sets it, so that a missing tool cannot hide a test.
#[track_caller]
pub fn skip(reason: &str) {
    let is_allowed = env::var_os("QUORATE_TEST_NO_SKIP").is_none();
    assert!(is_allowed, "QUORATE_TEST_NO_SKIP is set, but {reason}");
    let package = env::var("CARGO_PKG_NAME").unwrap_or_default();
    let thread = thread::current();
    let test = thread.name().unwrap_or("a test");
    // Each line is one write, because tests run side by side.
    let written = match env::var_os("QUORATE_TEST_SKIPS") {
        Some(path) => File::options()
            .append(true)
            .open(path)
            .and_then(|mut file| {
                file.write_all(format!("{reason}\t{package} {test}\n").as_bytes())
            }),
        // `cargo test` captures only the macros that print.
        None => io::stderr().write_all(format!("skipped {test}: {reason}\n").as_bytes()),
    };
    written.expect("the skip can be recorded");
}
