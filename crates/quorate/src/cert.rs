//! `quorate cert`: a certificate authority and certificates for nodes, in one command.

use std::{
    collections::BTreeSet,
    fmt::Display,
    fs,
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, SystemTime},
};

use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
    sign::CertifiedKey,
};
use serde_json::json;
use server::config::Members;

use crate::{failure::Failure, outcome::Format};

const DAY: Duration = Duration::from_secs(24 * 3_600);

const AUTHORITY_DAYS: u32 = 3_650;

/// Names in every node's certificate, for tools on the node's own machine.
const LOCAL_HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];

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
    #[arg(long, value_name = "COUNT", default_value_t = 825, value_parser = clap::value_parser!(u32).range(1..=i64::from(AUTHORITY_DAYS)))]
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
        create_authority(&authority)?;
    }
    let password = dir.join("password");
    if arguments.with_password && !password.exists() {
        create_password(&password)?;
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
        let hosts = arguments.host.iter().map(String::as_str);
        let hosts: BTreeSet<_> = hosts.chain(own_host).chain(LOCAL_HOSTS).collect();
        let hosts = hosts.into_iter().map(str::to_owned).collect();
        let mut params = parameters(&format!("Quorate {name}"), hosts, arguments.days)?;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate().map_err(not_made)?;
        let cert = params.signed_by(&key, &read_authority(&authority)?);
        pair.write(&cert.map_err(not_made)?.pem(), &key)?;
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

fn create_password(path: &Path) -> Result<(), Failure> {
    let mut bytes = [0; 16];
    let random = rustls::crypto::ring::default_provider().secure_random;
    random
        .fill(&mut bytes)
        .map_err(|_| Failure::running("cannot get random bytes for a password"))?;
    let password = format!("{:032x}", u128::from_le_bytes(bytes));
    replace(path, &password, 0o600).map_err(unusable(path))?;
    eprintln!("wrote {}", path.display());
    Ok(())
}

fn create_authority(pair: &Pair) -> Result<(), Failure> {
    // During a rotation two authorities are trusted, and some clients tell them apart by name alone.
    let name = format!("Quorate authority {}", since_1970().as_millis());
    let mut params = parameters(&name, Vec::new(), AUTHORITY_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = KeyPair::generate().map_err(not_made)?;
    pair.write(&params.self_signed(&key).map_err(not_made)?.pem(), &key)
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

fn parameters(name: &str, hosts: Vec<String>, days: u32) -> Result<CertificateParams, Failure> {
    let mut params = CertificateParams::new(hosts).map_err(not_made)?;
    params.distinguished_name.push(DnType::CommonName, name);
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970();
    // A machine whose clock lags must accept it, too.
    params.not_before = now - DAY / 24;
    params.not_after = params.not_before + DAY * days;
    Ok(params)
}

impl Pair {
    fn named(dir: &Path, name: &str) -> Pair {
        Pair {
            cert: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
        }
    }

    /// Writes the certificate last, because its presence says that the pair is complete.
    fn write(&self, cert: &str, key: &KeyPair) -> Result<(), Failure> {
        replace(&self.key, &key.serialize_pem(), 0o600).map_err(unusable(&self.key))?;
        replace(&self.cert, cert, 0o644).map_err(unusable(&self.cert))?;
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

fn since_1970() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

fn unusable<E: Display>(path: &Path) -> impl FnOnce(E) -> Failure {
    move |error| {
        Failure::running(format!(
            "{}: {error}; fix it, or choose another --dir",
            path.display()
        ))
    }
}

fn not_made(error: rcgen::Error) -> Failure {
    Failure::running(format!("cannot make a certificate: {error}"))
}
