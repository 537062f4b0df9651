//! `quorate cert`: a certificate authority and certificates for nodes, in one command.

pub(crate) mod issue;

use std::{
    fmt::Display,
    fs,
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
    time::SystemTime,
};

use clap::Args;
use rcgen::{Issuer, KeyPair};
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
    sign::CertifiedKey,
};
use serde_json::json;
use server::config::Members;

use self::issue::{AUTHORITY_DAYS, DAY, NODE_DAYS, Pem};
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
    /// Another name or IP address for every certificate, such as a load balancer or *.example.com.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = host)]
    host: Vec<String>,
    /// Lifetime of a node's certificate in days.
    #[arg(long, value_name = "COUNT", default_value_t = NODE_DAYS, value_parser = clap::value_parser!(u32).range(1..=i64::from(AUTHORITY_DAYS)))]
    days: u32,
    /// Replace the certificates and keys of the nodes. Without it, existing files are kept.
    #[arg(long)]
    renew: bool,
    /// Also write a random password to the file `password`, unless that file exists.
    #[arg(long)]
    with_password: bool,
    #[command(flatten)]
    format: Format,
}

/// The paths of a certificate and its key.
struct Pair {
    cert: PathBuf,
    key: PathBuf,
}

/// Writes the files that are missing.
pub(crate) fn run(arguments: &CertArguments) -> Result<ExitCode, Failure> {
    let dir = &arguments.dir;
    fs::create_dir_all(dir).map_err(unusable(dir))?;
    let authority = Pair::named(dir, "ca");
    if !authority.cert.exists() && !authority.key.exists() {
        authority.write(&issue::authority()?.0)?;
    }
    let password = dir.join("password");
    if arguments.with_password && !password.exists() {
        replace(&password, &issue::password()?, 0o600).map_err(unusable(&password))?;
        eprintln!("wrote {}", password.display());
    }
    let members = arguments.cluster.iter().flat_map(Members::iter);
    let mut nodes: Vec<_> = members
        .map(|(id, address)| (format!("node-{id}"), Some(address.host.as_str())))
        .collect();
    if nodes.is_empty() {
        if arguments.renew && !dir.join("node.crt").exists() && has_numbered_nodes(dir) {
            return Err(Failure::usage(format!(
                "{} has a certificate for each node: list those nodes with --cluster; nothing was renewed",
                dir.display()
            )));
        }
        nodes.push(("node".to_owned(), None));
    }
    let mut files = Vec::new();
    for (name, own_host) in nodes {
        let pair = Pair::named(dir, &name);
        let is_kept = pair.cert.exists() && !arguments.renew;
        let (cert, key) = (pair.cert.to_string_lossy(), pair.key.to_string_lossy());
        files.push(json!({"cert": cert, "key": key, "kept": is_kept}));
        if is_kept {
            eprintln!("kept {}; --renew replaces it", pair.cert.display());
            if let Some(host) = own_host.filter(|host| !names_host(&pair.cert, host)) {
                eprintln!(
                    "warning: {cert} does not name {host}; for another shard, copy ca.crt and ca.key into a new directory"
                );
            }
            continue;
        }
        let hosts = arguments.host.iter().map(String::as_str).chain(own_host);
        let issuer = read_authority(&authority)?;
        pair.write(&issue::node(&issuer, &name, hosts, arguments.days)?)?;
        warn_of_early_end(&pair, &authority, arguments.days);
    }
    eprintln!(
        "give each node ca.crt and its own two files, and name their directory in certs-dir; \
         no node needs ca.key"
    );
    if arguments.format.json {
        let json = json!({"ca": authority.cert.to_string_lossy(), "nodes": files});
        writeln!(std::io::stdout(), "{json}")?;
    }
    Ok(ExitCode::SUCCESS)
}

fn has_numbered_nodes(dir: &Path) -> bool {
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|it| it.file_name().to_string_lossy().starts_with("node-"))
}

fn names_host(cert: &Path, host: &str) -> bool {
    let check = || {
        let cert = server::pem_item::<CertificateDer<'_>>(cert).ok()?;
        let parsed = rustls::server::ParsedCertificate::try_from(&cert).ok()?;
        rustls::client::verify_server_name(&parsed, &ServerName::try_from(host).ok()?).ok()
    };
    check().is_some()
}

/// Warns if the authority ends more than a day before a certificate that was just made.
fn warn_of_early_end(pair: &Pair, authority: &Pair, days: u32) {
    let Some((end, _)) = server::chain_end(&pair.cert, &[&authority.cert]) else {
        return;
    };
    let left = end.duration_since(SystemTime::now()).unwrap_or_default();
    if left + DAY < DAY * days {
        eprintln!(
            "warning: {} is good for only {} days, because {} ends first; choose another --dir to make a new authority",
            pair.cert.display(),
            left.as_secs() / DAY.as_secs(),
            authority.cert.display()
        );
    }
}

fn read_authority(pair: &Pair) -> Result<Issuer<'static, KeyPair>, Failure> {
    let cert = server::pem_item::<CertificateDer<'_>>(&pair.cert).map_err(unusable(&pair.cert))?;
    let key = server::pem_item::<PrivateKeyDer<'_>>(&pair.key).map_err(unusable(&pair.key))?;
    let signer = KeyPair::try_from(&key).map_err(unusable(&pair.key))?;
    let provider = rustls::crypto::ring::default_provider();
    // Refuses a key that belongs to another certificate.
    CertifiedKey::from_der(vec![cert.clone()], key, &provider)
        .map_err(|error| server::tls_error_in_words(&error))
        .map_err(unusable(&pair.key))?;
    Issuer::from_ca_cert_der(&cert, signer).map_err(unusable(&pair.cert))
}

impl Pair {
    fn named(dir: &Path, name: &str) -> Pair {
        Pair {
            cert: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
        }
    }

    /// Writes the certificate last, because its presence says that the pair is complete.
    fn write(&self, pem: &Pem) -> Result<(), Failure> {
        replace(&self.key, &pem.key, 0o600).map_err(unusable(&self.key))?;
        replace(&self.cert, &pem.cert, 0o644).map_err(unusable(&self.cert))?;
        eprintln!("wrote {} and {}", self.cert.display(), self.key.display());
        Ok(())
    }
}

/// Replaces a file in one step, so that a running node never reads half of it.
fn replace(path: &Path, text: &str, mode: u32) -> std::io::Result<()> {
    let new = path.with_extension("new");
    if new.exists() {
        fs::remove_file(&new)?;
    }
    let mut file = fs::File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)
}

fn host(text: &str) -> Result<String, &'static str> {
    match ServerName::try_from(text.strip_prefix("*.").unwrap_or(text)) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("write a host name or an IP address, without a port"),
    }
}

fn unusable<E: Display>(path: &Path) -> impl FnOnce(E) -> Failure {
    move |error| {
        Failure::running(format!(
            "{}: {error}; fix it, or choose another --dir",
            path.display()
        ))
    }
}
