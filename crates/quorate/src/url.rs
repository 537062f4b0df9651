//! Parses the URLs of Redis's client libraries: `redis://[[USER]:PASSWORD@]HOST[:PORT][/DB][?OPTIONS]`.
//!
//! Any part of a malformed URL may belong to a password. So no error or warning repeats a value.

mod options;

use std::{path::PathBuf, str::FromStr};

use server::config::Address;

/// Port of a Redis that names none.
const DEFAULT_PORT: u16 = 6379;

const EXPECTED: &str = "write redis://[[USER]:PASSWORD@]HOST[:PORT][/DB], or rediss:// for TLS, with an IPv6 address in brackets";

const NAMES_SENTINELS: &str =
    "the URL names Sentinels: write redis://HOST:PORT with the address of the server itself";

/// The address and credentials of a Redis.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RedisUrl {
    pub(crate) address: Address,
    /// More nodes of the same cluster, from the option `addr`.
    pub(crate) other_addresses: Vec<Address>,
    pub(crate) is_tls: bool,
    pub(crate) tls_files: TlsFiles,
    pub(crate) user: Option<Vec<u8>>,
    pub(crate) password: Option<Vec<u8>>,
    /// The only database that is read, if one is named.
    pub(crate) database: Option<u32>,
    has_user_option: bool,
    /// One line for each ignored option that may matter.
    warnings: Vec<String>,
}

/// The certificates that a URL's options name.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    pub(crate) ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl TlsFiles {
    /// Returns the client's certificate and its key. Without a key file, the certificate's file holds both.
    pub(crate) fn identity(&self) -> Option<(PathBuf, PathBuf)> {
        let cert = self.cert.clone()?;
        let key = self.key.clone().unwrap_or_else(|| cert.clone());
        Some((cert, key))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Plain,
    Tls,
    Socket,
}

impl RedisUrl {
    /// Returns the URL's password, or else `fallback`. A user in the options logs in even without either, as
    /// in redis-py, so that the tool does not become the default user.
    pub(crate) fn password_or(&self, fallback: Option<Vec<u8>>) -> Option<Vec<u8>> {
        let password = self.password.clone().or(fallback);
        password.or_else(|| self.has_user_option.then(Vec::new))
    }

    /// Prints a warning for each ignored option that may matter. `source` is the flag or variable with the URL.
    pub(crate) fn warn(&self, source: &str, uses_one_node: bool) {
        for warning in &self.warnings {
            eprintln!("quorate: warning: {source}: {warning}");
        }
        if uses_one_node && !self.other_addresses.is_empty() {
            let address = &self.address;
            eprintln!("quorate: warning: {source}: ignoring the option addr, and using {address}");
        }
    }

    /// Parses the part between the login and the options.
    fn of_place(transport: Transport, place: &str) -> Result<Self, String> {
        let (address, database) = match transport {
            Transport::Socket if place.starts_with('/') => {
                let path = String::from_utf8(decode(place)?).map_err(|_| EXPECTED)?;
                (Address::new(&path, 0), "")
            }
            Transport::Socket => return Err("write unix:///PATH, with an absolute path".to_owned()),
            Transport::Plain | Transport::Tls => {
                let (host, database) = place.split_once('/').unwrap_or((place, ""));
                (parse_host(host)?, database.trim_end_matches('/'))
            }
        };
        let database = (!database.is_empty()).then(|| database.parse());
        Ok(Self {
            address,
            other_addresses: Vec::new(),
            is_tls: transport == Transport::Tls,
            tls_files: TlsFiles::default(),
            user: None,
            password: None,
            database: database.transpose().map_err(|_| EXPECTED)?,
            has_user_option: false,
            warnings: Vec::new(),
        })
    }
}

/// Without the password.
impl std::fmt::Debug for RedisUrl {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let scheme = if self.is_tls { "rediss" } else { "redis" };
        write!(formatter, "{scheme}://{}", self.address)
    }
}

impl FromStr for RedisUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").ok_or(EXPECTED)?;
        let transport = parse_scheme(scheme)?;
        // The last @ ends the login, so a password may hold @, /, ? and # as they are.
        let (login, rest) = match rest.rsplit_once('@') {
            Some(_) if transport == Transport::Socket && rest.starts_with('/') => ("", rest),
            Some(parts) => parts,
            None => ("", rest),
        };
        if has_options(transport, login) {
            return Err("write an @ in an option as %40, and a ? in a password as %3F".to_owned());
        }
        let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (user, password) = match login.split_once(':') {
            Some(parts) => parts,
            None if options::has_password(query) => (login, ""),
            // As in `redis-cli`, text without a colon is the password.
            None => ("", login),
        };
        let decoded = |part: &str| (!part.is_empty()).then(|| decode(part)).transpose();
        let mut url = Self {
            user: decoded(user)?,
            password: decoded(password)?,
            ..Self::of_place(transport, place)?
        };
        options::apply(&mut url, query, fragment)?;
        Ok(url)
    }
}

fn parse_scheme(scheme: &str) -> Result<Transport, &'static str> {
    match scheme.to_ascii_lowercase().as_str() {
        "redis" | "valkey" => Ok(Transport::Plain),
        "rediss" | "valkeys" | "redis+ssl" | "redis+tls" => Ok(Transport::Tls),
        "unix" | "redis+unix" | "valkey+unix" | "redis+socket" | "redis-socket" => {
            Ok(Transport::Socket)
        }
        "s3" => Err("--from names a Redis: give an archive or a backup without it"),
        other if other.contains("sentinel") => Err(NAMES_SENTINELS),
        _ => Err(EXPECTED),
    }
}

/// Returns true if the text before the last @ ends with an address and known options. The @ is then part of
/// an option, and the text after it is no host that may get the password.
fn has_options(transport: Transport, login: &str) -> bool {
    login.match_indices('?').any(|(at, _)| {
        let place = login[..at].rsplit('@').next().unwrap_or_default();
        RedisUrl::of_place(transport, place).is_ok() && options::has_known(&login[at + 1..])
    })
}

/// Parses `HOST[:PORT]`.
fn parse_host(host: &str) -> Result<Address, &'static str> {
    let has_port = match host.rsplit_once(']') {
        Some((_, behind)) => behind.starts_with(':'),
        None => host.contains(':'),
    };
    let parsed = match has_port {
        true => host.parse(),
        false => format!("{host}:{DEFAULT_PORT}").parse(),
    };
    parsed.map_err(|_| EXPECTED)
}

/// Percent-encoding, with which a password may hold `@`, `/` and `%`.
fn decode(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let digits = [rest.next(), rest.next()].map(|digit| char::from(digit?).to_digit(16));
        let [Some(high), Some(low)] = digits else {
            return Err("write a % in the password as %25".to_owned());
        };
        bytes.push((high * 16 + low) as u8);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests;
