//! `quorate convert-config`: translates a redis.conf or a sentinel.conf into settings and users.
//!
//! Every line of the input becomes a setting, a user, or a note that says why it has none. A note
//! never quotes a value, because that may be a password.

pub(crate) mod advice;
mod conversion;
pub(crate) mod flags;
mod lines;
mod network;
mod reasons;
mod settings;
mod users;

use std::{
    fs::{self, OpenOptions},
    io::{ErrorKind, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Args;

use self::{conversion::Conversion, lines::Lines};
use crate::{failure::Failure, outcome::Format};

/// Arguments of `quorate convert-config`.
#[derive(Debug, Args)]
#[command(
    after_help = "The settings go to standard output, as a file for `quorate serve --config`. Comments in it say \
    why the other lines are not needed. Lines whose effect is lost also get a warning on standard error.\n\n\
    Example: quorate convert-config redis.conf sentinel.conf > quorate.toml\n\n\
    The exit code is 0 if the settings are valid, also with warnings. It is 1 if they need a correction, and 2 if \
    nothing was written."
)]
pub(crate) struct ConvertArguments {
    /// Configuration files of Redis, Valkey or Sentinel.
    #[arg(value_name = "FILE", required_unless_present = "flags")]
    files: Vec<PathBuf>,
    /// Read this file in place of the one that `aclfile` names: a copy, or the output of ACL LIST.
    #[arg(long, value_name = "FILE")]
    aclfile: Option<PathBuf>,
    /// File to create for the users, if there are any.
    #[arg(long, value_name = "FILE", default_value = "users.acl")]
    users_file: PathBuf,
    #[command(flatten)]
    format: Format,
    /// Flags of redis-server, such as --maxmemory 2gb.
    #[arg(last = true, value_name = "FLAGS")]
    flags: Vec<String>,
}

pub(crate) fn run(arguments: &ConvertArguments) -> Result<ExitCode, Failure> {
    let refuse = |reason| Failure::usage(format!("{reason}; nothing was written"));
    let (mut server, mut sentinel) = (Lines::default(), Lines::default());
    let mut conversion = Conversion::default();
    for file in &arguments.files {
        let lines = Lines::read(file).map_err(refuse)?;
        if lines.is_empty() {
            conversion.warn(format!("{} has no directive.", file.display()));
        }
        match lines.is_of_sentinel() {
            true => sentinel.append(lines),
            false => server.append(lines),
        }
    }
    server.add_flags(&arguments.flags).map_err(refuse)?;
    let aclfile = arguments.aclfile.as_deref();
    let users = convert(server, sentinel, aclfile, &mut conversion).map_err(refuse)?;
    if let Some(text) = users {
        let path = write_users(&arguments.users_file, &text).map_err(refuse)?;
        eprintln!(
            "note: the users are in {}: let the nodes read it",
            path.display()
        );
        conversion.set_derived("acl-file", path.to_string_lossy().into_owned());
    }
    _ = arguments
        .format
        .print(conversion.to_toml().trim_end(), conversion.to_json())?;
    for warning in conversion.warnings() {
        eprintln!("warning: {warning}");
    }
    match conversion.first_contradiction() {
        Some(error) => Err(Failure::running(format!(
            "the written settings need a correction: {error}"
        ))),
        None => Ok(ExitCode::SUCCESS),
    }
}

/// Accounts for every line. Returns the text of the users' file, if one is needed.
fn convert(
    mut server: Lines,
    mut sentinel: Lines,
    aclfile: Option<&Path>,
    conversion: &mut Conversion,
) -> Result<Option<Vec<u8>>, String> {
    let mut users = None;
    if !server.is_empty() || aclfile.is_some() {
        let access = users::convert(&mut server, aclfile, conversion)?;
        network::convert(&mut server, access.requires_login, conversion)?;
        settings::convert(&mut server, conversion)?;
        settings::convert_mode(&mut server, !sentinel.is_empty(), conversion)?;
        users = access.file;
    }
    if !sentinel.is_empty() {
        network::convert_sentinel(&mut sentinel, conversion)?;
    }
    for line in server.into_rest() {
        conversion.note(&line, reasons::of_server(&line));
    }
    for line in sentinel.into_rest() {
        conversion.note(&line, reasons::of_sentinel(&line));
    }
    Ok(users)
}

/// Creates a file that only its owner can read, and returns its absolute path. A file with other
/// contents is never replaced.
fn write_users(path: &Path, text: &[u8]) -> Result<PathBuf, String> {
    let shown = path.display();
    let mut options = OpenOptions::new();
    let written = match options.write(true).create_new(true).mode(0o600).open(path) {
        Ok(mut file) => file.write_all(text),
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        Err(_) if path.is_file() && fs::read(path).is_ok_and(|old| old == text) => Ok(()),
        Err(_) => {
            return Err(format!(
                "{shown} exists: name a new file for the users with --users-file"
            ));
        }
    };
    written
        .and_then(|()| std::path::absolute(path))
        .map_err(|error| format!("cannot write {shown}: {error}"))
}
