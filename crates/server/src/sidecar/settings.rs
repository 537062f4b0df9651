//! The sidecar's settings. A flag overrides a variable, which overrides the file.
//!
//! No name is shared with a node's variables or files, so the sidecar never picks up the
//! administrator's password or a node's certificate.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use thiserror::Error;
use toml::de::{DeTable, DeValue};

use super::dialler::reaches;
use crate::config::value::Value;
use crate::config::{Address, ByteSize, FileMode, LogFormat, LogLevel, Secret, Zone, text_file};

/// The least `maxmemory`. A smaller one would disconnect clients that only pipeline.
const MEMORY_MIN: ByteSize = ByteSize(1 << 20);

/// A setting's name in the file and as a flag, with its help.
#[derive(Debug)]
pub struct Key {
    pub name: &'static str,
    pub value_name: &'static str,
    pub help: &'static str,
}

macro_rules! keys {
    ($($(#[doc = $help:literal])+ $name:literal $value_name:literal,)*) => {
        &[$(Key { name: $name, value_name: $value_name, help: concat!($($help),+).trim_ascii() }),*]
    };
}

pub const KEYS: &[Key] = keys! {
    /// Client addresses of some nodes. The sidecar finds the other members by itself.
    "cluster" "HOST:PORT,...",
    /// Address or Unix socket on which clients connect. Repeat it for several [default: 127.0.0.1:6379]
    "bind" "ADDRESS|PATH",
    /// Permissions of the Unix sockets [default: 660]
    "unixsocketperm" "MODE",
    /// Listen only on loopback addresses and Unix sockets. Clients speak no TLS to the sidecar, and
    /// reach through it also nodes that have no password [default: yes]
    "protected-mode" "yes|no",
    /// Prefer a node in this zone to the leader. Sidecars in different zones then use different nodes.
    "zone" "NAME",
    /// Address of the HTTP port with /healthz, /readyz and /metrics.
    "admin-bind" "HOST:PORT",
    /// Limit on the memory of connections, requests and replies. Clients wait while it is short
    /// [default: 1GiB, or half of the memory limit if that is less]
    "maxmemory" "SIZE",
    /// Limit on the number of clients [default: 65000, or as many as the limit of open files allows]
    "maxclients" "N",
    /// Time for which a stop waits for requests in flight [default: 5s]
    "shutdown-timeout" "TIME",
    /// Connect to the nodes with TLS. Each of cacert, cert and sni implies it.
    "tls" "yes|no",
    /// CA certificates (PEM) for verifying the nodes. A changed file needs no restart [default: the system's]
    "cacert" "FILE",
    /// Name that the nodes' certificates must have, if it is not their host.
    "sni" "NAME",
    /// Client certificate (PEM). It may log every client in, so the sidecar then listens only on Unix sockets.
    "cert" "FILE",
    /// Private key (PEM) of the certificate.
    "key" "FILE",
    /// User with which the sidecar learns the members before its first client. Clients log in by themselves.
    "user" "NAME",
    /// Password of that user. Other users of this machine can see flags, so prefer pass-file.
    "pass" "PASSWORD",
    /// File whose first line is that password.
    "pass-file" "FILE",
    /// Least severity of logged lines: error, warn, info, debug or trace [default: info]
    "log-level" "LEVEL",
    /// Form of the log [default: text]
    "log-format" "text|json",
};

impl Key {
    /// Returns the name of its environment variable.
    pub fn variable(&self) -> String {
        let name = self.name.replace('-', "_").to_ascii_uppercase();
        format!("QUORATE_SIDECAR_{name}")
    }
}

/// A mistake in the settings, as one line that names its place.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct SettingsError(String);

#[derive(Debug, Clone)]
pub struct Settings {
    pub cluster: Vec<Address>,
    pub bind: Vec<Bind>,
    pub(super) admin_bind: Option<Address>,
    pub(super) socket_mode: FileMode,
    pub(super) zone: Option<String>,
    pub(super) memory_max: Option<ByteSize>,
    pub(super) clients_max: Option<usize>,
    pub(super) shutdown_timeout: Duration,
    pub(super) has_tls: bool,
    pub(super) authority: Option<PathBuf>,
    pub(super) tls_name: Option<String>,
    /// The client certificate and its key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
    pub(super) user: Option<String>,
    pub(super) password: Option<Secret>,
    pub(super) log_level: LogLevel,
    pub(super) log_format: LogFormat,
}

/// A place at which clients connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bind {
    Tcp(Address),
    Unix(PathBuf),
}

impl fmt::Display for Bind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Bind::Tcp(address) => address.fmt(formatter),
            Bind::Unix(path) => path.display().fmt(formatter),
        }
    }
}

impl Settings {
    /// Reads and checks the settings. `environment` looks up a variable, and `flags` has names of [`KEYS`].
    ///
    /// # Errors
    /// If a value is invalid, or settings contradict each other.
    pub fn load(
        file: Option<&Path>,
        environment: impl Fn(&str) -> Option<String>,
        flags: &[(&'static str, String)],
    ) -> Result<Settings, SettingsError> {
        let given = Sources::read(file, environment, flags)?;
        let identity = match (given.path("cert")?, given.path("key")?) {
            (Some(_), None) => return Err(given.refuse("cert", "needs its key: set key too")),
            (None, Some(_)) => return Err(given.refuse("key", "needs its certificate: set cert")),
            (cert, key) => cert.zip(key),
        };
        let implying = ["cacert", "cert", "sni"].into_iter();
        let implying = implying.filter(|it| given.0.contains_key(it)).min();
        let has_tls = match (given.value("tls")?, implying) {
            (Some(false), Some(name)) => {
                return Err(given.refuse(name, "needs TLS, but tls is off"));
            }
            (has_tls, _) => has_tls.unwrap_or(implying.is_some()),
        };
        given.value::<Zone>("zone")?;
        let settings = Settings {
            cluster: given.cluster()?,
            bind: given.binds()?,
            admin_bind: given.value("admin-bind")?,
            socket_mode: given.value("unixsocketperm")?.unwrap_or(FileMode(0o660)),
            zone: given.value("zone")?,
            memory_max: given.value("maxmemory")?,
            clients_max: given.value::<u32>("maxclients")?.map(|it| it as usize),
            shutdown_timeout: (given.value("shutdown-timeout")?).unwrap_or(Duration::from_secs(5)),
            has_tls,
            authority: given.path("cacert")?,
            tls_name: given.value("sni")?,
            identity,
            user: given.value("user")?,
            password: given.password()?,
            log_level: given.value("log-level")?.unwrap_or(LogLevel::Info),
            log_format: given.value("log-format")?.unwrap_or(LogFormat::Text),
        };
        settings.check_values(&given)?;
        settings.check_binds(&given)?;
        Ok(settings)
    }

    /// Returns only `admin-bind`, for a probe that does not see the sidecar's flags.
    ///
    /// # Errors
    /// If the file or that value is invalid.
    pub fn admin_address(
        file: Option<&Path>,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Address>, SettingsError> {
        Sources::read(file, environment, &[])?.value("admin-bind")
    }

    /// Returns a warning if the password has invisible characters.
    pub fn password_warning(&self) -> Option<String> {
        text_file::password_warning(self.password.as_ref()?.expose())
    }

    fn check_values(&self, given: &Sources) -> Result<(), SettingsError> {
        let is_bad_name = |it: &String| crate::net::transport::server_name(it).is_err();
        let (name, reason) = if self.memory_max.is_some_and(|it| it < MEMORY_MIN) {
            ("maxmemory", format!("too small: give {MEMORY_MIN} or more"))
        } else if self.clients_max == Some(0) {
            ("maxclients", "too small: give 1 or more".into())
        } else if self.user.is_some() && self.password.is_none() {
            ("user", "needs its password: set pass-file too".into())
        } else if self.tls_name.as_ref().is_some_and(is_bad_name) {
            ("sni", "not a host name".into())
        } else {
            return Ok(());
        };
        Err(given.refuse(name, &reason))
    }

    fn check_binds(&self, given: &Sources) -> Result<(), SettingsError> {
        let is_protected = given.value("protected-mode")?.unwrap_or(true);
        for bind in &self.bind {
            let Bind::Tcp(address) = bind else { continue };
            if self.identity.is_some() {
                let reason = format!(
                    "this certificate may log in everybody who connects to {address}: set bind to \
                     the path of a Unix socket"
                );
                return Err(given.refuse("cert", &reason));
            }
            if is_protected && !address.is_loopback() {
                let reason = format!(
                    "other machines could reach the cluster through {address}, without TLS and past \
                     the nodes' protected mode: bind to 127.0.0.1 or a Unix socket \
                     (--protected-mode no turns this check off)"
                );
                return Err(given.refuse("bind", &reason));
            }
            let listeners = literals(address);
            let is_own = |node: &&Address| {
                *node == address || literals(node).iter().any(|it| reaches(*it, &listeners))
            };
            if let Some(node) = self.cluster.iter().find(is_own) {
                let reason = format!(
                    "{node} is the sidecar's own address: name the nodes, or bind the sidecar to \
                     another port"
                );
                return Err(given.refuse("cluster", &reason));
            }
        }
        Ok(())
    }
}

/// Returns the socket addresses that are known without a lookup.
fn literals(address: &Address) -> Vec<SocketAddr> {
    let ips: Vec<IpAddr> = match address.host.parse() {
        Ok(ip) => vec![ip],
        Err(_) if address.is_loopback() => {
            vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
        }
        Err(_) => Vec::new(),
    };
    Vec::from_iter(ips.into_iter().map(|it| (it, address.port).into()))
}

/// The value of each setting from its strongest source.
struct Sources(BTreeMap<&'static str, Given>);

struct Given {
    text: String,
    /// The flag, the variable, or the file's line with the key.
    place: String,
    /// The directory to which a relative path belongs.
    base: PathBuf,
}

impl Sources {
    fn read(
        file: Option<&Path>,
        environment: impl Fn(&str) -> Option<String>,
        flags: &[(&'static str, String)],
    ) -> Result<Sources, SettingsError> {
        let given = |text, place| Given {
            text,
            place,
            base: PathBuf::new(),
        };
        let variables = KEYS.iter().filter_map(|key| {
            let text = environment(&key.variable()).filter(|it| !it.is_empty())?;
            Some((key.name, given(text, key.variable())))
        });
        let flags =
            (flags.iter()).map(|(name, it)| (*name, given(it.clone(), format!("--{name}"))));
        let of_file = file.map(read_file).transpose()?.unwrap_or_default();
        let mut values = BTreeMap::new();
        for source in [of_file, variables.collect(), flags.collect()] {
            // These two are forms of one setting.
            if source.iter().any(|it| it.0.starts_with("pass")) {
                values.retain(|name: &&str, _| !name.starts_with("pass"));
            }
            values.extend(source);
        }
        // An empty flag unsets a value from the file.
        values.retain(|_, it| !it.text.is_empty());
        Ok(Sources(values))
    }

    fn value<T: Value>(&self, name: &str) -> Result<Option<T>, SettingsError> {
        let parsed = self.0.get(name).map(|it| T::parse(&it.text)).transpose();
        parsed.map_err(|expected| self.refuse(name, &expected))
    }

    fn path(&self, name: &str) -> Result<Option<PathBuf>, SettingsError> {
        let path = self.value::<PathBuf>(name)?;
        Ok(path.map(|it| self.0[name].base.join(it)))
    }

    fn cluster(&self) -> Result<Vec<Address>, SettingsError> {
        let Some(given) = self.0.get("cluster") else {
            return Err(SettingsError(
                "the sidecar needs the nodes' addresses: give --cluster HOST:PORT,... or --config FILE"
                    .into(),
            ));
        };
        let refuse = |reason| Err(self.refuse("cluster", reason));
        if given.text.contains("://") || given.text.contains('@') {
            return refuse("write each node as HOST:PORT, not as a URL; --tls turns TLS on");
        }
        if given.text.contains('=') {
            return refuse("give the nodes' client addresses (their `bind`) without ids");
        }
        let mut nodes = Vec::new();
        for node in self.value::<Vec<Address>>("cluster")?.unwrap_or_default() {
            if node.port == 0 || node.is_wildcard() {
                let reason = format!("{node} is not an address at which a node can be reached");
                return Err(self.refuse("cluster", &reason));
            }
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        Ok(nodes)
    }

    fn binds(&self) -> Result<Vec<Bind>, SettingsError> {
        let Some(given) = self.0.get("bind") else {
            return Ok(vec![Bind::Tcp(Address::new("127.0.0.1", 6379))]);
        };
        let parse = |text: &str| match text.trim() {
            url if url.contains("://") => Err("write HOST:PORT or a path, not a URL".to_owned()),
            path if path.contains('/') => Ok(Bind::Unix(given.base.join(PathBuf::parse(path)?))),
            address => (address.parse().map(Bind::Tcp))
                .map_err(|expected| format!("{expected}; the path of a socket needs a slash")),
        };
        let binds: Result<_, String> = given.text.split(',').map(parse).collect();
        binds.map_err(|expected| self.refuse("bind", &expected))
    }

    fn password(&self) -> Result<Option<Secret>, SettingsError> {
        let Some(path) = self.path("pass-file")? else {
            return self.value("pass");
        };
        if self.0.contains_key("pass") {
            return Err(self.refuse("pass-file", "pass is set too: keep one"));
        }
        let line = std::fs::read(&path).and_then(|bytes| {
            let text = bytes.strip_prefix(text_file::MARK.as_bytes());
            text_file::first_line(text.unwrap_or(&bytes)).map(Secret::new)
        });
        (line.map(Some)).map_err(|error| self.refuse("pass-file", &error.to_string()))
    }

    /// Returns the error about a value. It repeats no value that may hold a password.
    fn refuse(&self, name: &str, reason: &str) -> SettingsError {
        SettingsError(match self.0.get(name) {
            Some(it) if name != "pass" && !it.text.contains(['@', '?']) => {
                format!("{} {:?}: {reason}", it.place, it.text)
            }
            Some(it) => format!("{}: {reason}", it.place),
            None => format!("{name}: {reason}"),
        })
    }
}

fn read_file(path: &Path) -> Result<Vec<(&'static str, Given)>, SettingsError> {
    let text = text_file::read(path)
        .map_err(|error| SettingsError(format!("cannot read {}: {error}", path.display())))?;
    let place = |offset: usize| {
        let before = text.bytes().take(offset).filter(|it| *it == b'\n');
        format!("{}:{}", path.display(), before.count() + 1)
    };
    let table = DeTable::parse(&text).map_err(|error| {
        let place = place(error.span().map_or(0, |it| it.start));
        let reason = error.message().replace('\n', "; ");
        SettingsError(format!("{place}: not TOML: {reason}"))
    })?;
    let entries = table.get_ref().iter().map(|(key, value)| {
        let (place, name) = (place(key.span().start), key.get_ref());
        let Some(key) = KEYS.iter().find(|it| it.name == name) else {
            return Err(SettingsError(format!(
                "{place}: the sidecar has no setting {name:?}; its file has the names of the flags \
                 in `quorate sidecar --help`, and is not a node's"
            )));
        };
        let text = as_text(value.get_ref()).ok_or_else(|| {
            let form = key.value_name;
            SettingsError(format!("{place}: not a value: write {name} = \"{form}\""))
        })?;
        let given = Given {
            text,
            place: format!("{place}: {name}"),
            base: path.parent().unwrap_or(path).to_owned(),
        };
        Ok((key.name, given))
    });
    entries.collect()
}

/// Converts a TOML value to the text of a flag.
fn as_text(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => Some(number.to_string()),
        DeValue::Boolean(flag) => Some(flag.to_string()),
        DeValue::Array(items) => {
            let items: Option<Vec<_>> = items.iter().map(|it| as_text(it.get_ref())).collect();
            Some(items?.join(","))
        }
        DeValue::Table(_) | DeValue::Float(_) | DeValue::Datetime(_) => None,
    }
}
