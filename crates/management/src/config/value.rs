//! The types of settings, parsed from text and printed as TOML.
//!
//! A parse error says what was expected. It completes the line "`--flag value`: …".

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs},
    path::PathBuf,
    str::FromStr,
    time::Duration,
};

use serde::{Deserialize, Serialize};

/// A type that a setting can have.
pub trait Value: Sized {
    /// Reads a value; the error says what was expected.
    fn parse(text: &str) -> Result<Self, String>;
    /// The value as a TOML literal that [`Value::parse`] reads back; `None` if it is not set.
    fn print(&self) -> Option<String>;
}

/// A TOML basic string.
pub(super) fn quoted(text: impl AsRef<str>) -> String {
    toml::Value::String(text.as_ref().to_owned()).to_string()
}

/// A host name or IP address, and a port. Names are resolved on use, so a configuration can name
/// machines that do not exist yet.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Address {
    /// Host name or IP address, an IPv6 address without its brackets.
    pub host: String,
    /// TCP port; 0 lets the system choose one, where that makes sense.
    pub port: u16,
}

impl Address {
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            host: host.to_owned(),
            port,
        }
    }

    pub fn resolve(&self) -> std::io::Result<Vec<SocketAddr>> {
        Ok((self.host.as_str(), self.port).to_socket_addrs()?.collect())
    }

    /// Returns true for a loopback IP address or `localhost`. Other names are not resolved.
    pub fn is_loopback(&self) -> bool {
        self.ip()
            .map_or(self.host.eq_ignore_ascii_case("localhost"), |ip| {
                ip.is_loopback()
            })
    }

    /// Returns true for a wildcard such as `0.0.0.0`, which cannot be announced to others.
    pub fn is_wildcard(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.starts_with('/') {
            formatter.write_str(&self.host)
        } else if self.host.contains(':') {
            write!(formatter, "[{}]:{}", self.host, self.port)
        } else {
            write!(formatter, "{}:{}", self.host, self.port)
        }
    }
}

impl From<Address> for String {
    fn from(address: Address) -> String {
        address.to_string()
    }
}

impl TryFrom<String> for Address {
    type Error = String;

    fn try_from(text: String) -> Result<Address, String> {
        text.parse()
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = || "not an address: write HOST:PORT, such as 127.0.0.1:6379".to_owned();
        let (host, port) = text.rsplit_once(':').ok_or_else(expected)?;
        let port = port.parse().map_err(|_| expected())?;
        let host = match host.strip_prefix('[').map(|host| host.strip_suffix(']')) {
            Some(Some(host)) if host.parse::<Ipv6Addr>().is_ok() => host,
            Some(_) => return Err(expected()),
            None if host.contains(':') => {
                return Err(
                    "not an address: write an IPv6 address in brackets, such as [::1]:6379"
                        .to_owned(),
                );
            }
            None => host,
        };
        let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte);
        if host.is_empty() || !host.bytes().all(is_host) {
            return Err(expected());
        }
        // No top-level domain is a number (RFC 3696, section 2): this was meant as an IPv4 address.
        let last = host.rsplit('.').next().unwrap_or(host);
        if last.bytes().all(|byte| byte.is_ascii_digit()) && host.parse::<Ipv4Addr>().is_err() {
            return Err(format!("{host} is not an IPv4 address"));
        }
        Ok(Self::new(host, port))
    }
}

impl Value for Address {
    fn parse(text: &str) -> Result<Self, String> {
        text.trim().parse()
    }

    fn print(&self) -> Option<String> {
        Some(quoted(self.to_string()))
    }
}

impl<T: Value> Value for Vec<T> {
    fn parse(text: &str) -> Result<Self, String> {
        text.split(',').map(T::parse).collect()
    }

    fn print(&self) -> Option<String> {
        match Vec::from_iter(self.iter().filter_map(T::print)).as_slice() {
            [one] => Some(one.clone()),
            items => Some(format!("[{}]", items.join(", "))),
        }
    }
}

/// The first members of a cluster: ids with peer addresses. Empty if it was not set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members(BTreeMap<u64, Address>);

impl Members {
    pub fn get(&self, id: u64) -> Option<&Address> {
        self.0.get(&id)
    }

    /// The members in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&u64, &Address)> {
        self.0.iter()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromStr for Members {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text)
    }
}

impl Value for Members {
    fn parse(text: &str) -> Result<Self, String> {
        let mut members = BTreeMap::new();
        if text.trim().is_empty() {
            return Ok(Self(members));
        }
        for part in text.split(',') {
            let (id, address) = part.split_once('=').ok_or_else(|| {
                format!(
                    "{part:?} is not a member: write ID=HOST:PORT with the node's peer port, such as \
                     1=127.0.0.1:8001; only tools such as `quorate status` take client addresses here"
                )
            })?;
            let id = u64::parse(id).map_err(|expected| format!("{id:?} is {expected}"))?;
            let address =
                Address::parse(address).map_err(|expected| format!("{address:?} is {expected}"))?;
            if address.port == 0 || address.is_wildcard() {
                return Err(format!(
                    "{address} is not an address that other nodes can reach"
                ));
            }
            if let Some((other, _)) = members.iter().find(|(_, other)| **other == address) {
                return Err(format!(
                    "nodes {other} and {id} have the same address {address}"
                ));
            }
            if members.insert(id, address).is_some() {
                return Err(format!(
                    "node {id} is named twice; give every node its own id"
                ));
            }
        }
        Ok(Self(members))
    }

    fn print(&self) -> Option<String> {
        let members: Vec<_> = self
            .0
            .iter()
            .map(|(id, address)| quoted(format!("{id}={address}")))
            .collect();
        (!members.is_empty()).then(|| format!("[{}]", members.join(", ")))
    }
}

/// A number of bytes, written with a binary unit: `16MiB`. As in redis.conf, `16MB` means the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ByteSize(pub u64);

/// The units of [`ByteSize`], the largest first.
const SIZE_UNITS: [(&str, u64); 5] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
];

impl ByteSize {
    /// Returns the size with one decimal, such as `12.3MiB`, or `None` below 1 KiB. `gap` precedes the unit.
    pub fn rounded(self, gap: &str) -> Option<String> {
        let (name, unit) = SIZE_UNITS
            .iter()
            .find(|(_, unit)| self.0 >= (*unit).max(1024))?;
        Some(format!("{:.1}{gap}{name}", self.0 as f64 / *unit as f64))
    }

    pub fn bytes(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let exact = |unit: &&(&str, u64)| self.0 >= unit.1 && self.0.is_multiple_of(unit.1);
        let (name, bytes) = SIZE_UNITS.iter().find(exact).unwrap_or(&("B", 1));
        write!(formatter, "{}{name}", self.0 / bytes)
    }
}

impl Value for ByteSize {
    fn parse(text: &str) -> Result<Self, String> {
        refuse_exponent(text)?;
        let (number, unit) = split_unit(text);
        // MiB, Mi (Kubernetes) and MB (redis.conf) are one unit.
        let letters = unit.to_ascii_lowercase();
        if matches!(letters.as_str(), "k" | "m" | "g" | "t") {
            let unit = letters.to_ascii_uppercase();
            let power = "kmgt".find(&letters).map_or(0, |at| at as u32 + 1);
            let decimal = times(number, 1000_u64.pow(power))
                .map(|bytes| format!(" or {bytes}B"))
                .unwrap_or_default();
            return Err(format!(
                "not a clear size, because the unit may count by 1000 or 1024: write {number}{unit}iB{decimal}"
            ));
        }
        let is_meant = |name: &str| {
            let name = name.to_ascii_lowercase();
            let short = name.replace('i', "");
            letters == name || letters == short || letters.len() == 2 && name.starts_with(&letters)
        };
        let unit = if letters.is_empty() {
            Some(1)
        } else {
            let mut units = SIZE_UNITS.iter();
            units.find(|(name, _)| is_meant(name)).map(|unit| unit.1)
        };
        unit.and_then(|unit| times(number, unit))
            .map(ByteSize)
            .ok_or_else(|| {
                "not a size: write a number and B, KiB, MiB, GiB or TiB, such as 16MiB".into()
            })
    }

    fn print(&self) -> Option<String> {
        Some(quoted(self.to_string()))
    }
}

/// The units of durations in milliseconds, the largest first.
const DURATION_UNITS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1000),
    ("ms", 1),
];

/// A unit that is read but never printed, so that `7d` stays `7d`.
const WEEK: (&str, u64) = ("w", 7 * 86_400_000);

impl Value for Duration {
    fn parse(text: &str) -> Result<Self, String> {
        let millis = || {
            let mut rest = text.trim();
            let mut millis = 0_u64;
            while !rest.is_empty() {
                let (number, behind) = split_unit(rest);
                let is_letter = |letter: char| letter.is_ascii_alphabetic();
                let end = behind.find(|letter| !is_letter(letter));
                let (unit, next) = behind.split_at(end.unwrap_or(behind.len()));
                let mut units = DURATION_UNITS.into_iter().chain([WEEK]);
                let (_, unit_millis) = units.find(|(name, _)| *name == unit)?;
                millis = millis.checked_add(times(number, unit_millis)?)?;
                rest = next.trim_start();
            }
            (!text.trim().is_empty()).then_some(millis)
        };
        if !text.trim().is_empty() && text.trim().bytes().all(|byte| byte.is_ascii_digit()) {
            let number = text.trim();
            return Err(format!(
                "not a duration without a unit: write {number}ms or {number}s"
            ));
        }
        millis().map(Duration::from_millis).ok_or_else(|| {
            "not a duration: write a number and ms, s, m, h or d, such as 150ms or 1m30s".into()
        })
    }

    fn print(&self) -> Option<String> {
        Some(quoted(duration_text(*self)))
    }
}

/// A duration in its largest exact unit: `150ms`, `5s`, `1m`.
pub fn duration_text(duration: Duration) -> String {
    let total = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let exact = |unit: &&(&str, u64)| total >= unit.1 && total.is_multiple_of(unit.1);
    let (name, millis) = DURATION_UNITS.iter().find(exact).unwrap_or(&("ms", 1));
    format!("{}{name}", total / millis)
}

/// Helm writes 8388608 as 8.388608e+06.
fn refuse_exponent(text: &str) -> Result<(), String> {
    match text.contains("e+") && text.trim().parse::<f64>().is_ok() {
        true => Err("not a whole number: if it comes from YAML, put it in quotes there".into()),
        false => Ok(()),
    }
}

/// Splits a text into its leading number and its unit.
fn split_unit(text: &str) -> (&str, &str) {
    let text = text.trim();
    let end = text
        .find(|letter: char| !letter.is_ascii_digit() && letter != '.')
        .unwrap_or(text.len());
    (&text[..end], text[end..].trim_start())
}

/// Multiplies a number such as `12` or `0.5` by `unit`, rounding down.
fn times(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole = whole.parse::<u64>().ok()?.checked_mul(unit)?;
    if fraction.is_empty() {
        return (!number.ends_with('.')).then_some(whole);
    }
    let parts = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let part = fraction.parse::<u128>().ok()?.checked_mul(unit.into())? / parts;
    whole.checked_add(u64::try_from(part).ok()?)
}

/// Permissions of a file, in octal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileMode(pub u32);

impl Value for FileMode {
    fn parse(text: &str) -> Result<Self, String> {
        let mode = u32::from_str_radix(text.trim(), 8).ok();
        mode.filter(|mode| *mode <= 0o777)
            .map(Self)
            .ok_or_else(|| "not a file mode: write octal digits, such as 770".into())
    }

    fn print(&self) -> Option<String> {
        Some(quoted(format!("{:o}", self.0)))
    }
}

/// A text that is never printed, not even by `{:?}`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// Returns the secret text. Never log it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret(hidden)")
    }
}

impl Value for Secret {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self::new(text))
    }

    fn print(&self) -> Option<String> {
        None
    }
}

/// An empty text means "not set" in every source, so a flag can unset a value from the file.
impl<T: Value> Value for Option<T> {
    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            Ok(None)
        } else {
            T::parse(text).map(Some)
        }
    }

    fn print(&self) -> Option<String> {
        self.as_ref()?.print()
    }
}

impl Value for String {
    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() || text.chars().any(char::is_control) {
            return Err("not a name: write one or more printable characters".into());
        }
        Ok(text.to_owned())
    }

    fn print(&self) -> Option<String> {
        Some(quoted(self))
    }
}

impl Value for PathBuf {
    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            Err("not a path".into())
        } else {
            super::expand_home(text.as_ref())
        }
    }

    fn print(&self) -> Option<String> {
        Some(quoted(self.to_string_lossy()))
    }
}

/// The only `u64` settings are ids, so zero is invalid.
impl Value for u64 {
    fn parse(text: &str) -> Result<Self, String> {
        let id = text
            .trim()
            .parse()
            .ok()
            .filter(|id| (1..=i64::MAX as u64).contains(id));
        id.ok_or_else(|| "not a node id: write a whole number from 1 up".into())
    }

    fn print(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl Value for u32 {
    fn parse(text: &str) -> Result<Self, String> {
        refuse_exponent(text)?;
        text.trim()
            .parse()
            .map_err(|_| "not a count: write a whole number".into())
    }

    fn print(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl Value for bool {
    fn parse(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "yes" | "true" | "on" | "1" => Ok(true),
            "no" | "false" | "off" | "0" => Ok(false),
            _ => Err("neither yes nor no".into()),
        }
    }

    fn print(&self) -> Option<String> {
        Some(self.to_string())
    }
}

/// Defines an enum that is parsed from keywords.
macro_rules! words {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $word:literal),+ $(,)? }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name {
            $($(#[$doc])* $variant),+
        }

        impl $name {
            pub fn word(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }
        }

        impl Value for $name {
            fn parse(text: &str) -> Result<Self, String> {
                match text.trim().to_ascii_lowercase().as_str() {
                    $($word => Ok(Self::$variant),)+
                    _ => Err(format!("none of {}", [$($word),+].join(", "))),
                }
            }

            fn print(&self) -> Option<String> {
                Some(quoted(self.word()))
            }
        }
    };
}

pub(super) use words;

words! {
    /// The policy for client certificates.
    TlsClientAuth {
        /// No certificate is requested.
        No = "no",
        /// A certificate is verified if the client presents one.
        Optional = "optional",
        /// A valid certificate is required.
        Required = "required",
    }
}

words! {
    /// The action of a node without data whose archive has data of its cluster.
    EmptyStart {
        /// The node stops, and says how to restore.
        Stop = "stop",
        /// A cluster of one restores the latest state.
        Restore = "restore",
        /// The node founds an empty cluster.
        Allow = "allow",
    }
}

words! {
    /// Form of the node's own log.
    LogFormat {
        /// Human-readable lines.
        Text = "text",
        /// One JSON object per line.
        Json = "json",
    }
}

words! {
    /// The peers that are sent compressed batches.
    PeerCompression {
        /// Distant peers only.
        Auto = "auto",
        Yes = "yes",
        No = "no",
    }
}

words! {
    /// The minimum severity of logged lines.
    LogLevel {
        /// Problems that need an operator.
        Error = "error",
        /// Problems that may need an operator.
        Warn = "warn",
        /// Changes of roles, members and peer connections.
        Info = "info",
        Debug = "debug",
        Trace = "trace",
    }
}

words! {
    /// The file system that a node uses. Only durability tests choose anything but `Std`.
    TestVfs {
        Std = "std",
        /// Buffers writes in memory. Only a sync passes them to the real directory.
        Lossy = "lossy",
        /// Like `Lossy`, but skips syncs.
        LossyNosync = "lossy-nosync",
    }
}
