//! `quorate health`: a probe for containers, which have no curl.

use std::{
    io::{self, Read, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use clap::Args;
use rustls::ClientConfig;
use server::{BlockingStream, config::Address};

use crate::{failure::Failure, local, sidecar};

const TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: u64 = 4096;

/// The flags of `quorate health`.
#[derive(Debug, Args)]
#[command(
    after_help = "The exit code is 0 if the node is ready, 1 if not, and 2 if no admin port is known."
)]
pub(crate) struct HealthArguments {
    /// The node's admin port [default: admin-bind of its settings]
    #[arg(long, value_name = "HOST:PORT")]
    admin: Option<Address>,
    /// The node's settings [default: QUORATE_CONFIG, else /etc/quorate/quorate.toml]
    #[arg(long, value_name = "FILE", conflicts_with = "admin")]
    config: Option<PathBuf>,
    /// Check the local sidecar, whose settings --config then names. A variable QUORATE_SIDECAR_ADMIN_BIND or
    /// QUORATE_SIDECAR_CONFIG implies it.
    #[arg(long)]
    sidecar: bool,
    /// Check only that the process runs (/healthz), not that it can serve (/readyz).
    #[arg(long)]
    live: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Asks the admin port, and prints its answer.
pub(crate) fn run(arguments: &HealthArguments) -> Result<ExitCode, Failure> {
    let file = arguments.config.as_deref();
    let is_sidecar = arguments.sidecar || (file.is_none() && sidecar::is_in_environment());
    let address = match &arguments.admin {
        Some(address) => Some(address.clone()),
        None if is_sidecar => sidecar::admin_address(file)?,
        None => local::config(file)?.admin_bind,
    };
    let address = address.ok_or_else(|| {
        Failure::usage("the settings name no admin port: set admin-bind, or give --admin HOST:PORT")
    })?;
    let path = if arguments.live {
        "/healthz"
    } else {
        "/readyz"
    };
    let answer = match is_sidecar {
        true => request(&address, path, None),
        false => get(&address, path, file),
    };
    let (is_good, reason) = answer.unwrap_or_else(|error| {
        (
            false,
            format!("no answer from the admin port {address}: {error}"),
        )
    });
    let line = match arguments.json {
        true => serde_json::json!({"healthy": is_good, "reason": reason}).to_string(),
        false => reason,
    };
    // The exit code is the answer, also if nobody reads the output.
    let _ = writeln!(io::stdout(), "{line}");
    Ok(ExitCode::from(u8::from(!is_good)))
}

/// Returns true for status 200, and the first line of the body. It uses TLS if the local node's settings do.
pub(crate) fn get(
    address: &Address,
    path: &str,
    settings: Option<&Path>,
) -> io::Result<(bool, String)> {
    let config = local::config(settings).ok().filter(|it| it.admin_tls);
    let tls = config
        .and_then(|it| it.tls_cert)
        .map(|it| server::probe_client(&it))
        .transpose()
        .map_err(io::Error::other)?;
    request(address, path, tls.as_ref())
}

fn request(
    address: &Address,
    path: &str,
    tls: Option<&Arc<ClientConfig>>,
) -> io::Result<(bool, String)> {
    // Linux connects a wildcard address to the loopback interface.
    let mut stream = BlockingStream::dial(&address.resolve()?, tls, &address.host, TIMEOUT)?;
    stream.send(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let response = io::read_to_string(stream.take(RESPONSE_BYTES_MAX))?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or_else(|| {
        io::Error::other("it does not speak HTTP; with admin-tls, give --config FILE")
    })?;
    let reason = body.lines().next().unwrap_or_default();
    Ok((head.split(' ').nth(1) == Some("200"), reason.to_owned()))
}
