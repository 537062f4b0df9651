//! `quorate archive`: inspects an archive without changing it, and without a cluster.

mod find;
mod list;
mod ranges;
mod users;
mod verify;

use std::{path::PathBuf, process::ExitCode};

use bucket::Address;
use clap::{Args, Subcommand};

use crate::{archived::Archive, failure::Failure, local, outcome::Format, point, search::Filter};

/// Subcommands of `quorate archive`.
#[derive(Debug, Subcommand)]
pub(crate) enum ArchiveCommand {
    /// Show the times and positions that can be restored, the gaps, and the backups.
    ///
    /// This reads only the names of objects. The exit code is 1 if there are none.
    List {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        format: Format,
    },
    /// Read every object, replay the log, and compare it with the archived hashes and snapshots.
    ///
    /// This needs as much memory as a node. The exit code is 1 if an object is damaged or missing.
    Verify {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        format: Format,
    },
    /// Find writes by command, key, user or time, and show how to restore the state before them.
    ///
    /// With --since and --until, it reads only that part of the log. The exit code is 1 if no write
    /// matches. Long arguments are cut short, except with --json.
    #[command(after_help = point::HELP)]
    Find {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        format: Format,
    },
}

// A doc comment here would become part of the help.
#[derive(Debug, Args)]
pub(crate) struct Place {
    /// The archive: s3://BUCKET/PREFIX, or a directory [default: that of the node's settings]
    address: Option<Address>,
    /// Take the archive and its credentials from a node's settings [default: QUORATE_CONFIG, else
    /// /etc/quorate/quorate.toml]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl Place {
    fn address(&self) -> Result<Address, Failure> {
        local::use_settings(self.config.as_deref());
        self.address.clone().map_or_else(local::archive, Ok)
    }
}

pub(crate) fn run(command: &ArchiveCommand) -> Result<ExitCode, Failure> {
    match command {
        ArchiveCommand::List { place, format } => {
            list::run(&Archive::open(&place.address()?)?, *format)
        }
        ArchiveCommand::Verify { place, format } => {
            verify::run(&open_filled(&place.address()?)?, *format)
        }
        ArchiveCommand::Find {
            place,
            filter,
            format,
        } => find::run(&open_filled(&place.address()?)?, filter, *format),
    }
}

/// Refuses an empty archive, because a mistyped address would look like an answer.
fn open_filled(address: &Address) -> Result<Archive, Failure> {
    let archive = Archive::open(address)?;
    if archive.catalog().timelines().next().is_none() {
        return Err(Failure::running(format!(
            "{address} holds no archive; give the address of the setting `archive`"
        )));
    }
    Ok(archive)
}
