//! The options of a URL, as Lettuce, Jedis, go-redis, rueidis, redis-py, ioredis and redis-rs name them.
//!
//! Options for the database, the login and TLS take effect. Options that tune a library are ignored. Any other
//! gets a warning or an error, and none turns off the check of a certificate.

use std::{ffi::OsString, os::unix::ffi::OsStringExt, path::PathBuf};

use super::{NAMES_SENTINELS, RedisUrl, TlsFiles, decode, parse_host};

/// Parts of the names of options that concern security.
const SECURITY_WORDS: &str = "auth cert cred pass secret secur ssl tls token verif";

/// Parts of the names of options that only tune a library. Libraries add such options in most releases.
const TUNING_WORDS: &str = "backoff buffer clientcache clientname conn decoderesponses dial encoding family \
    healthcheck identity idle keepalive libname library libversion nodelay offlinequeue pipelin pool protocol \
    readonly readycheck redirects resend resubscribe retries retry route timeout";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Meaning {
    Database,
    User,
    Password,
    OtherAddress,
    Tls,
    CaFile,
    CertFile,
    KeyFile,
    /// A true value asks for the check of the server's certificate.
    Verify,
    /// A true value turns that check off.
    SkipVerify,
    Sentinel,
    /// It concerns the target or security, and the tools cannot follow it.
    Unsupported,
    Tuning,
    Unknown,
}

impl Meaning {
    /// Libraries spell the same name as `client_name`, `client-name` or `clientName`.
    fn of(name: &str) -> Self {
        let name = name.to_ascii_lowercase().replace(['_', '-', '.'], "");
        let has_any = |words: &str| words.split(' ').any(|word| name.contains(word));
        match name.as_str() {
            "db" | "database" => Self::Database,
            "user" | "username" => Self::User,
            "pass" | "password" => Self::Password,
            "addr" => Self::OtherAddress,
            "ssl" | "tls" => Self::Tls,
            "sslcacerts" | "tlscacertfile" => Self::CaFile,
            "sslcertfile" | "tlscertfile" => Self::CertFile,
            "sslkeyfile" | "tlskeyfile" => Self::KeyFile,
            "sslcertreqs" | "sslcheckhostname" | "verifypeer" | "rejectunauthorized" => {
                Self::Verify
            }
            "skipverify" | "insecure" | "insecureskipverify" => Self::SkipVerify,
            "host" | "port" | "path" => Self::Unsupported,
            _ if has_any("sentinel master") => Self::Sentinel,
            _ if has_any(SECURITY_WORDS) => Self::Unsupported,
            _ if has_any(TUNING_WORDS) => Self::Tuning,
            _ => Self::Unknown,
        }
    }
}

/// Applies the text after `?`, and the text after `#`.
pub(super) fn apply(url: &mut RedisUrl, query: &str, fragment: &str) -> Result<(), String> {
    let mut is_after_password = false;
    for (name, value) in pairs(query) {
        let meaning = Meaning::of(name);
        // A password with a bare & continues in the next name.
        let title = match is_after_password {
            true => "an option after the password".to_owned(),
            false => format!("the option {}", name.escape_debug()),
        };
        apply_one(url, meaning, &title, value)?;
        is_after_password |= meaning == Meaning::Password;
    }
    match fragment {
        "" => {}
        "insecure" => apply_one(url, Meaning::SkipVerify, "#insecure", "true")?,
        _ => return Err("write a # in the URL as %23".to_owned()),
    }
    if url.tls_files != TlsFiles::default() && !url.is_tls {
        return Err("the options name certificates, so write rediss://".to_owned());
    }
    if url.tls_files.key.is_some() && url.tls_files.cert.is_none() {
        return Err("the options name a key without its certificate: add ssl_certfile".to_owned());
    }
    Ok(())
}

fn apply_one(url: &mut RedisUrl, meaning: Meaning, title: &str, value: &str) -> Result<(), String> {
    let bytes = || decode(&value.replace('+', " "));
    let text = || bytes().map(|it| String::from_utf8_lossy(&it).into_owned());
    let path = || bytes().map(|it| PathBuf::from(OsString::from_vec(it)));
    match meaning {
        Meaning::Tuning => {}
        Meaning::Unknown => url
            .warnings
            .push(format!("ignoring {title}, which is unknown")),
        Meaning::Sentinel => return Err(NAMES_SENTINELS.to_owned()),
        Meaning::Unsupported => {
            return Err(format!(
                "{title} concerns the address or security, and is not supported: remove it"
            ));
        }
        Meaning::Verify if switch(value) == Some(true) => {}
        Meaning::SkipVerify if switch(value) == Some(false) => {}
        Meaning::Verify | Meaning::SkipVerify => url.warnings.push(format!(
            "ignoring {title}, because the tools always verify the server's certificate"
        )),
        Meaning::Tls => match switch(value) {
            Some(true) => url.is_tls = true,
            Some(false) if url.is_tls => return Err(contradiction(title)),
            Some(false) => {}
            None => return Err(format!("{title} takes true or false")),
        },
        // Templates leave the values of unused options empty.
        _ if value.is_empty() => {}
        Meaning::Database => {
            let number = value
                .parse()
                .map_err(|_| format!("{title} takes a number"))?;
            set_once(&mut url.database, number, title)?;
        }
        Meaning::User => {
            url.has_user_option = true;
            set_once(&mut url.user, bytes()?, title)?;
        }
        Meaning::Password => set_once(&mut url.password, bytes()?, title)?,
        Meaning::OtherAddress => {
            let address = parse_host(&text()?).map_err(|_| format!("{title} takes HOST:PORT"))?;
            url.other_addresses.push(address);
        }
        Meaning::CaFile => set_once(&mut url.tls_files.ca, path()?, title)?,
        Meaning::CertFile => set_once(&mut url.tls_files.cert, path()?, title)?,
        Meaning::KeyFile => set_once(&mut url.tls_files.key, path()?, title)?,
    }
    Ok(())
}

/// Refuses a second, different value, because libraries disagree on which one wins.
fn set_once<T: PartialEq>(field: &mut Option<T>, value: T, title: &str) -> Result<(), String> {
    if field.as_ref().is_some_and(|old| *old != value) {
        return Err(contradiction(title));
    }
    *field = Some(value);
    Ok(())
}

fn contradiction(title: &str) -> String {
    format!("{title} contradicts another part of the URL: remove one of them")
}

/// Parses a boolean, or the strictest and the weakest mode of verification.
fn switch(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "1" | "yes" | "full" | "required" | "cert_required" => Some(true),
        "false" | "0" | "no" | "none" | "cert_none" => Some(false),
        _ => None,
    }
}

pub(super) fn has_password(query: &str) -> bool {
    pairs(query).any(|(name, value)| Meaning::of(name) == Meaning::Password && !value.is_empty())
}

/// Returns true if a known option has a value.
pub(super) fn has_known(query: &str) -> bool {
    pairs(query).any(|(name, value)| Meaning::of(name) != Meaning::Unknown && !value.is_empty())
}

fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> {
    let options = query.split('&').filter(|option| !option.is_empty());
    options.map(|option| option.split_once('=').unwrap_or((option, "")))
}
