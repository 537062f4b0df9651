//! `quorate cert`: a certificate authority and certificates for nodes, in one command.

#[allow(dead_code, reason = "the tools that run at a member come next")]
pub(crate) mod authority;
mod folder;
pub(crate) mod issue;
#[allow(dead_code, reason = "the tools that run at a member come next")]
mod names;

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use server::config::Members;

use self::{
    issue::{AUTHORITY_DAYS, NODE_DAYS},
    names::NameChanges,
};
use crate::{failure::Failure, outcome::Format};

/// The arguments of `quorate cert`.
#[derive(Debug, Args)]
pub(crate) struct CertArguments {
    /// Output directory. An existing authority (ca.crt, ca.key) is reused.
    #[arg(
        long,
        visible_alias = "certs-dir",
        value_name = "DIR",
        default_value = "quorate-certs"
    )]
    dir: PathBuf,
    /// The nodes, as in the setting `cluster`: each gets node-ID.crt and node-ID.key. Without it, all nodes share
    /// node.crt and node.key.
    #[arg(long, value_name = "ID=HOST:PORT,...")]
    cluster: Option<Members>,
    #[command(flatten)]
    names: NameChanges,
    /// Lifetime of a node's certificate in days.
    #[arg(long, value_name = "COUNT", default_value_t = NODE_DAYS, value_parser = clap::value_parser!(u32).range(1..=i64::from(AUTHORITY_DAYS)))]
    days: u32,
    /// Replace the certificates and keys of the nodes, and keep their names. Without it, existing files are kept.
    #[arg(long)]
    renew: bool,
    /// Also write a random password to the file `password`, unless that file exists.
    #[arg(long)]
    with_password: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn run(arguments: &CertArguments) -> Result<ExitCode, Failure> {
    folder::run(arguments)
}
