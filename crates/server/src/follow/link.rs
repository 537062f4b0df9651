//! One connection to a source, from the handshake to its end.
//!
//! The link announces no port of its own. A Sentinel would otherwise remember the cluster as a
//! replica. After `REPLICAOF NO ONE` it would make the cluster follow again, and so erase it.

use std::convert::Infallible;
use std::path::PathBuf;

use kv::following::{Link, Phase, Source, StreamPosition};
use tracing::{error, info, warn};

use super::connection::{Connection, TLS_SETTINGS, not_redis};
use super::indexes::ModuleRules;
use super::steps::{End, Steps};
use super::{copy, stream};
use crate::config::Address;

/// The most characters of a failure that the log keeps.
const REASON_CHARS_MAX: usize = 400;

/// The newest Valkey whose files [`rdb`] reads. Valkey sends an older format to a replica that names
/// no version, and breaks off at a hash whose fields expire.
const VALKEY_VERSION: &[u8] = b"10.0.0";

const RESTORED: &str = "the cluster was restored from the data of another";

const VALKEY_FILTERS: &str =
    "the source has filters of valkey-bloom, which Quorate cannot follow, so no copy has begun";

/// The settings with which a link connects.
pub(super) struct Login {
    pub(super) user: Option<Vec<u8>>,
    pub(super) password: Option<Vec<u8>>,
    /// `None` without `tls-replication`.
    pub(super) tls: Option<TlsFiles>,
    pub(super) modules: ModuleRules,
}

/// This node's `tls-ca`, and its `tls-cert` with its `tls-key`. Without `tls-ca`, the link trusts the
/// system's authorities.
#[derive(Debug, Clone)]
pub(super) struct TlsFiles {
    pub(super) ca: Option<PathBuf>,
    pub(super) identity: Option<(PathBuf, PathBuf)>,
}

/// Follows a source until the connection ends, and writes the reason into the log.
pub(super) fn run(source: &Source, login: &Login, steps: &Steps) {
    let Err(end) = follow(source, login, steps);
    let link = match end {
        End::Replaced => return,
        End::Down(reason) => Link::Down(one_line(&reason)),
        End::Stopped(reason) => Link::Stopped(one_line(&reason)),
    };
    let (address, reason) = (source.address(), link.reason());
    if matches!(link, Link::Stopped(_)) {
        error!(
            source = address,
            "following has stopped: {reason}; remove the cause and repeat REPLICAOF, or end with REPLICAOF NO ONE"
        );
    } else if link != source.progress.link {
        warn!(source = address, "the link to the source is down: {reason}");
    }
    // If the report fails, the next link meets the same fault.
    let _ = steps.report(steps.phase(), link);
}

fn follow(source: &Source, login: &Login, steps: &Steps) -> Result<Infallible, End> {
    if steps.is_restored() {
        return Err(End::Stopped(RESTORED.to_owned()));
    }
    let mut connection = connect(source, login, steps)?;
    refuse_quorate(&mut connection)?;
    let modules = modules_info(&mut connection)?;
    steps
        .json_version
        .set(number_after(&modules, "module:name=ReJSON,ver="));
    let has_valkey_filters = number_after(&modules, "bf_bloom_num_objects:") > Some(0);
    // A server ignores or refuses what it does not know, and neither matters.
    connection.call(&[b"REPLCONF", b"version", VALKEY_VERSION])?;
    connection.call(&[b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"])?;
    let known = steps.phase().position();
    let reply = match known {
        Some(at) => {
            let next = at.offset.saturating_add(1).to_string();
            connection.call(&[b"PSYNC", &at.replication_id, next.as_bytes()])?
        }
        None => connection.call(&[b"PSYNC", b"?", b"-1"])?,
    };
    let id = |text: &str| <[u8; 40]>::try_from(text.as_bytes()).map_err(|_| not_redis());
    let words: Vec<&str> = reply.split(' ').collect();
    let position = match (&words[..], known) {
        (["+CONTINUE"], Some(known)) => known,
        // A replica that has become the master continues the stream under a new id.
        (["+CONTINUE", new_id], Some(known)) => StreamPosition {
            replication_id: id(new_id)?,
            ..known
        },
        // The copy would erase the cluster's keys, and then stop at the first filter.
        (["+FULLRESYNC", ..], _) if has_valkey_filters => {
            return Err(End::Stopped(VALKEY_FILTERS.to_owned()));
        }
        (["+FULLRESYNC", new_id, offset], _) => {
            let position = StreamPosition {
                replication_id: id(new_id)?,
                offset: offset.parse().map_err(|_| not_redis())?,
                database: 0,
            };
            info!(source = source.address(), "the source sends a full copy");
            steps.report(steps.phase(), Link::Connecting)?;
            copy::load(&mut connection, steps, position, login.modules)?
        }
        _ => return Err(refusal("PSYNC", &reply)),
    };
    steps.report(Phase::Streaming(position), Link::Up)?;
    info!(
        source = source.address(),
        offset = position.offset,
        "following the source"
    );
    stream::follow(
        &mut connection,
        steps,
        position,
        !source.slots.is_all(),
        login.modules,
    )
}

/// Connects and logs in.
fn connect<'a>(source: &Source, login: &Login, steps: &'a Steps) -> Result<Connection<'a>, End> {
    let tls = login.tls.as_ref().map(|files| {
        let identity = files.identity.as_ref();
        let identity = identity.map(|(cert, key)| (cert.as_path(), key.as_path()));
        TLS_SETTINGS.load(files.ca.as_deref(), identity)
    });
    let tls = tls.transpose().map_err(|it| End::Down(it.to_string()))?;
    let mut connection = Connection::open(&Address::new(&source.host, source.port), tls, steps)?;
    if let Some(password) = &login.password {
        let mut auth = vec![&b"AUTH"[..]];
        auth.extend(login.user.as_deref());
        auth.push(password);
        // The reply stays out of the log, because some servers repeat a command that they refuse.
        if connection.call(&auth)? != "+OK" {
            let reason = "the source refused the login; check masterauth and masteruser";
            return Err(End::Down(reason.to_owned()));
        }
    }
    Ok(connection)
}

/// A cluster that followed one of its own nodes would erase itself.
fn refuse_quorate(connection: &mut Connection<'_>) -> Result<(), End> {
    // Redis ignores a capability that it does not know, and a node of Quorate refuses this one.
    let reply = connection.call(&[b"REPLCONF", b"capa", b"quorate"])?;
    match reply.contains("Quorate") {
        true => Err(End::Stopped(
            "the source is a node of Quorate; copy a cluster with a backup".to_owned(),
        )),
        false => Ok(()),
    }
}

/// Returns the start of INFO modules, or an empty text if the source refuses it.
fn modules_info(connection: &mut Connection<'_>) -> Result<String, End> {
    const PART_BYTES: usize = 32 << 10;
    const KEPT_BYTES_MAX: usize = 1 << 20;
    let head = connection.call(&[b"INFO", b"modules"])?;
    let length = head
        .strip_prefix('$')
        .and_then(|it| it.parse::<usize>().ok());
    let length = length.unwrap_or(0);
    let mut info = Vec::new();
    for start in (0..length).step_by(PART_BYTES) {
        info.extend(connection.take((length - start).min(PART_BYTES))?);
        info.truncate(KEPT_BYTES_MAX);
    }
    Ok(String::from_utf8_lossy(&info).into_owned())
}

/// Returns the number in the line of INFO that begins with `start`.
fn number_after(info: &str, start: &str) -> Option<u32> {
    let rest = info.lines().find_map(|line| line.strip_prefix(start))?;
    rest.split(',').next()?.parse().ok()
}

fn refusal(command: &str, reply: &str) -> End {
    match reply.strip_prefix('-') {
        Some(error) if error.starts_with("NOAUTH") => {
            End::Down("the source wants a password; give it with CONFIG SET masterauth".to_owned())
        }
        Some(error) => End::Down(format!("the source refused {command}: {error}")),
        None => not_redis(),
    }
}

/// Shortens a reason, and makes it fit into a line of INFO.
fn one_line(reason: &str) -> String {
    let chars = reason.chars().take(REASON_CHARS_MAX);
    chars
        .map(|it| if it.is_control() { ' ' } else { it })
        .collect()
}
