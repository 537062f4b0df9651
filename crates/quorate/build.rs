//! Determines the commit that the program is built from.
//!
//! Only this crate learns the commit at compile time, so a new commit rebuilds no other crate.
//! Packagers can name it in `QUORATE_BUILD_COMMIT`. Uncommitted changes are not marked.

use std::{env, fs, path::Path, process::Command};

/// The length of the abbreviated commit.
const DIGITS: usize = 7;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=QUORATE_BUILD_COMMIT");
    let commit = from_environment()
        .or_else(from_package)
        .or_else(from_repository)
        .unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=BUILD_COMMIT={commit}");
}

fn from_environment() -> Option<String> {
    let commit = env::var("QUORATE_BUILD_COMMIT").ok()?;
    // The text goes into INFO, a metric's label and the packages without quoting.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-".contains(&byte);
    assert!(
        commit.len() <= 64 && commit.bytes().all(is_plain),
        "QUORATE_BUILD_COMMIT must be at most 64 letters, digits, dots and hyphens"
    );
    (!commit.is_empty()).then_some(commit)
}

/// Reads the commit that `cargo package` has recorded.
fn from_package() -> Option<String> {
    let json = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let mut strings = json.split('"').skip_while(|it| *it != "sha1");
    Some(strings.nth(2)?.get(..DIGITS)?.to_owned())
}

fn from_repository() -> Option<String> {
    // Sources that are unpacked inside another project's repository must not take its commit.
    if git(&["rev-parse", "--show-prefix"])? != "crates/quorate/" {
        return None;
    }
    let commit = git(&["rev-parse", "HEAD"])?;
    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD", "reftable", &branch] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo would treat a missing file as changed in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    Some(commit.get(..DIGITS)?.to_owned())
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
