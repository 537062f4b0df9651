//! The parameters of CONFIG: Redis's names where tools read them, our own beside them.
//!
//! A parameter that can be set takes effect. Most others are decided when the node starts, or the same on
//! every node; setting one to the value that it has is accepted, since it asks for nothing.
//!
//! The rest are hints: Redis's thresholds for how collections are stored, which programs set for it. Here they
//! are constants, because all replicas must store alike. A hint is kept and shown, and nothing looks at it.

use std::borrow::Cow;

use kv::{SCRIPT_STEPS_MAX, Setting};

use crate::node::Node;
use crate::notifications::Notifications;
use crate::settings::{Settings, password};

use super::reply::{host_and_port, integer};

/// A parameter.
pub(super) struct Parameter {
    /// Its name, lower case.
    pub(super) name: &'static str,
    kind: Kind,
}

enum Kind {
    /// Changed by CONFIG SET, at once. The error is what Redis says behind the name.
    Settable {
        read: fn(&Node) -> Vec<u8>,
        set: fn(&mut Settings, &[u8]) -> Result<(), Cow<'static, str>>,
    },
    /// Not changed while the node runs.
    Fixed { read: fn(&Node) -> Vec<u8> },
    /// Kept and shown, without effect.
    Hint { default: i64, unit: Unit },
    /// A setting of the whole cluster, changed by an entry of the log.
    Shared(&'static Setting),
}

/// The form of a number.
#[derive(Clone, Copy)]
enum Unit {
    Count {
        least: i64,
        most: i64,
    },
    /// May end in `kb`, `mb` and so on.
    Bytes,
}

/// Any count.
const COUNT: Unit = Unit::Count {
    least: 0,
    most: i64::MAX,
};

const fn settable(
    name: &'static str,
    read: fn(&Node) -> Vec<u8>,
    set: fn(&mut Settings, &[u8]) -> Result<(), Cow<'static, str>>,
) -> Parameter {
    Parameter {
        name,
        kind: Kind::Settable { read, set },
    }
}

const fn fixed(name: &'static str, read: fn(&Node) -> Vec<u8>) -> Parameter {
    Parameter {
        name,
        kind: Kind::Fixed { read },
    }
}

const fn shared(setting: &'static Setting) -> Parameter {
    Parameter {
        name: setting.name,
        kind: Kind::Shared(setting),
    }
}

const fn hint(name: &'static str, default: i64, unit: Unit) -> Parameter {
    Parameter {
        name,
        kind: Kind::Hint { default, unit },
    }
}

impl Parameter {
    /// Its value as CONFIG GET shows it.
    pub(super) fn value(&self, node: &Node) -> Vec<u8> {
        match self.kind {
            Kind::Settable { read, .. } | Kind::Fixed { read } => read(node),
            Kind::Hint { default, .. } => number(
                node.gateway
                    .settings
                    .hints
                    .get(self.name)
                    .unwrap_or(&default),
            ),
            Kind::Shared(setting) => number(node.group.machine.store.setting(setting)),
        }
    }

    /// Returns false if nothing but its present value can be set.
    pub(super) fn is_settable(&self) -> bool {
        !matches!(self.kind, Kind::Fixed { .. })
    }

    /// Changes it in the settings. The error is what Redis says behind the name.
    pub(super) fn set(
        &self,
        settings: &mut Settings,
        text: &[u8],
    ) -> Result<(), Cow<'static, str>> {
        match self.kind {
            Kind::Settable { set, .. } => set(settings, text)?,
            Kind::Fixed { .. } => {}
            Kind::Hint { unit, .. } => {
                let value = match unit {
                    Unit::Count { least, most } => bounded(text, least, most)?,
                    Unit::Bytes => memory(text)?,
                };
                settings.hints.insert(self.name, value);
            }
            Kind::Shared(_) => {
                return Err(
                    "it belongs to the whole cluster, set it in a command of its own".into(),
                );
            }
        }
        Ok(())
    }
}

/// A number as text.
fn number(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}

/// An integer between two bounds, or what Redis says of it.
fn bounded(text: &[u8], least: i64, most: i64) -> Result<i64, Cow<'static, str>> {
    let Some(value) = integer(text) else {
        return Err("argument couldn't be parsed into an integer".into());
    };
    if !(least..=most).contains(&value) {
        return Err(format!("argument must be between {least} and {most} inclusive").into());
    }
    Ok(value)
}

/// A number of bytes as Redis writes them: `100`, `100b`, `2k` (of 1,000), `2kb` (of 1,024), up to `gb`. No
/// digits are 0, as there.
fn memory(text: &[u8]) -> Result<i64, Cow<'static, str>> {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (digits, unit) = text.split_at(digits);
    let factor = match &unit.to_ascii_lowercase()[..] {
        b"" | b"b" => Some(1),
        b"k" => Some(1_000),
        b"kb" => Some(1 << 10),
        b"m" => Some(1_000_000),
        b"mb" => Some(1 << 20),
        b"g" => Some(1_000_000_000),
        b"gb" => Some(1 << 30),
        _ => None,
    };
    let count = if digits.is_empty() {
        Some(0)
    } else {
        integer(digits)
    };
    let bytes = count.zip(factor);
    bytes
        .and_then(|(count, factor)| count.checked_mul(factor))
        .ok_or("argument must be a memory value".into())
}

/// All parameters by name.
pub(super) static PARAMETERS: &[Parameter] = &[
    fixed("aclfile", |_| Vec::new()),
    settable(
        "acllog-max-len",
        |node| number(node.gateway.settings.acl_log_entries_max),
        |settings, text| {
            settings.acl_log_entries_max = bounded(text, 0, i64::MAX)? as usize;
            Ok(())
        },
    ),
    fixed("activedefrag", |_| b"no".to_vec()),
    fixed("appendfsync", |_| b"always".to_vec()),
    fixed("appendonly", |_| b"yes".to_vec()),
    fixed("bind", |node| {
        let addresses = node.gateway.config.info.bind.split([',', ' ']);
        let hosts: Vec<&str> = addresses.map(|addr| host_and_port(addr).0).collect();
        hosts.join(" ").into_bytes()
    }),
    settable(
        "busy-reply-threshold",
        |node| number(node.gateway.settings.busy_reply_threshold_ms),
        |settings, text| {
            settings.busy_reply_threshold_ms = bounded(text, 0, i64::MAX)?.unsigned_abs();
            Ok(())
        },
    ),
    fixed("client-output-buffer-limit", |node| {
        let bytes = node.gateway.config.output_bytes_max;
        format!("normal {bytes} 0 0 slave {bytes} 0 0 pubsub {bytes} 0 0").into_bytes()
    }),
    fixed("cluster-announce-ip", |node| {
        host_and_port(&node.gateway.config.client_addr)
            .0
            .as_bytes()
            .to_vec()
    }),
    fixed("cluster-announce-port", |node| {
        number(host_and_port(&node.gateway.config.client_addr).1)
    }),
    fixed("cluster-enabled", |_| b"yes".to_vec()),
    fixed("cluster-name", |node| {
        node.gateway.config.info.cluster_name.clone().into_bytes()
    }),
    fixed("cluster-node-timeout", |node| {
        number(node.gateway.config.election_timeout_ms)
    }),
    fixed("cluster-require-full-coverage", |_| b"yes".to_vec()),
    fixed("daemonize", |_| b"no".to_vec()),
    fixed("databases", |_| number(kv::DATABASE_COUNT)),
    fixed("dbfilename", |_| Vec::new()),
    fixed("dir", |node| {
        node.gateway.config.info.data_dir.clone().into_bytes()
    }),
    fixed("election-timeout", |node| {
        number(node.gateway.config.election_timeout_ms)
    }),
    fixed("enable-debug-command", |_| b"yes".to_vec()),
    fixed("enable-module-command", |_| b"no".to_vec()),
    settable(
        "feature-level-max",
        |node| number(node.gateway.settings.feature_level_max),
        |settings, text| {
            settings.feature_level_max = bounded(text, 0, i64::from(u32::MAX))? as u32;
            Ok(())
        },
    ),
    hint("hash-max-listpack-entries", 512, COUNT),
    hint("hash-max-listpack-value", 64, Unit::Bytes),
    fixed("heartbeat", |node| number(node.gateway.config.heartbeat_ms)),
    hint("hll-sparse-max-bytes", 3_000, Unit::Bytes),
    fixed("io-threads", |_| number(1)),
    settable(
        "latency-monitor-threshold",
        |node| number(node.gateway.settings.latency_threshold_ms),
        |settings, text| {
            settings.latency_threshold_ms = bounded(text, 0, i64::MAX)?.unsigned_abs();
            Ok(())
        },
    ),
    fixed("latency-tracking", |_| b"yes".to_vec()),
    hint(
        "list-compress-depth",
        0,
        Unit::Count {
            least: 0,
            most: i32::MAX as i64,
        },
    ),
    hint(
        "list-max-listpack-size",
        -2,
        Unit::Count {
            least: i32::MIN as i64,
            most: i32::MAX as i64,
        },
    ),
    fixed("logfile", |_| Vec::new()),
    fixed("masterauth", |_| Vec::new()),
    settable(
        "maxclients",
        |node| number(node.gateway.settings.clients_max),
        |settings, text| {
            let (wanted, possible) = (
                bounded(text, 1, i64::from(u32::MAX))? as usize,
                settings.clients_possible,
            );
            if wanted > possible {
                let text =
                    "The operating system is not able to handle the specified number of clients";
                return Err(format!("{text}, try with {possible}").into());
            }
            settings.clients_max = wanted;
            Ok(())
        },
    ),
    fixed("max-entry-size", |node| {
        number(node.gateway.config.entry_bytes_max)
    }),
    fixed("maxmemory", |_| number(0)),
    fixed("maxmemory-clients", |_| number(0)),
    fixed("maxmemory-eviction-tenacity", |_| number(10)),
    fixed("maxmemory-policy", |_| b"noeviction".to_vec()),
    fixed("maxmemory-samples", |_| number(5)),
    fixed("min-replicas-to-write", |node| {
        number(node.group.ids(true).count() / 2)
    }),
    fixed("node-id", |node| number(node.gateway.config.node.0)),
    settable(
        "notify-keyspace-events",
        |node| number(node.gateway.settings.notifications),
        |settings, text| {
            settings.notifications = Notifications::parse(text)?;
            Ok(())
        },
    ),
    fixed("port", |node| number(node.gateway.config.info.tcp_port)),
    fixed("proto-max-bulk-len", |_| {
        number(resp::Limits::AUTHENTICATED.bulk_bytes_max)
    }),
    fixed("protected-mode", |_| b"yes".to_vec()),
    fixed("replica-announce-ip", |node| {
        let (host, _) = host_and_port(&node.gateway.config.client_addr);
        host.as_bytes().to_vec()
    }),
    fixed("replica-announce-port", |node| {
        number(host_and_port(&node.gateway.config.client_addr).1)
    }),
    fixed("replica-priority", |_| number(100)),
    fixed("replica-read-only", |_| b"no".to_vec()),
    fixed("replica-serve-stale-data", |_| b"no".to_vec()),
    fixed("replicaof", |_| Vec::new()),
    fixed("request-timeout", |node| {
        number(node.gateway.config.request_timeout_ms)
    }),
    settable(
        "requirepass",
        |node| node.clear_requirepass(),
        |settings, text| {
            settings.requirepass = password(text);
            Ok(())
        },
    ),
    fixed("save", |_| Vec::new()),
    hint("set-max-intset-entries", 512, COUNT),
    hint("set-max-listpack-entries", 128, COUNT),
    hint("set-max-listpack-value", 64, Unit::Bytes),
    settable(
        "slowlog-log-slower-than",
        |node| number(node.gateway.settings.slowlog_slower_than_us),
        |settings, text| {
            settings.slowlog_slower_than_us = bounded(text, -1, i64::MAX)?;
            Ok(())
        },
    ),
    settable(
        "slowlog-max-len",
        |node| number(node.gateway.settings.slowlog_entries_max),
        |settings, text| {
            settings.slowlog_entries_max = bounded(text, 0, i64::MAX)? as usize;
            Ok(())
        },
    ),
    hint("stream-node-max-bytes", 4_096, Unit::Bytes),
    hint("stream-node-max-entries", 100, COUNT),
    shared(&SCRIPT_STEPS_MAX),
    fixed("supervised", |_| b"no".to_vec()),
    settable(
        "timeout",
        |node| number(node.gateway.settings.idle_seconds_max),
        |settings, text| {
            settings.idle_seconds_max = bounded(text, 0, i64::from(i32::MAX))?.unsigned_abs();
            Ok(())
        },
    ),
    fixed("unixsocket", |_| Vec::new()),
    hint("zset-max-listpack-entries", 128, COUNT),
    hint("zset-max-listpack-value", 64, Unit::Bytes),
];

/// Second names of parameters: those of Redis 7.0, also where the parameter itself is not here.
static ALIASES: &[(&str, &str)] = &[
    ("cluster-slave-no-failover", "cluster-replica-no-failover"),
    (
        "cluster-slave-validity-factor",
        "cluster-replica-validity-factor",
    ),
    ("hash-max-ziplist-entries", "hash-max-listpack-entries"),
    ("hash-max-ziplist-value", "hash-max-listpack-value"),
    ("list-max-ziplist-size", "list-max-listpack-size"),
    ("lua-time-limit", "busy-reply-threshold"),
    ("min-slaves-max-lag", "min-replicas-max-lag"),
    ("min-slaves-to-write", "min-replicas-to-write"),
    ("repl-ping-slave-period", "repl-ping-replica-period"),
    ("slave-announce-ip", "replica-announce-ip"),
    ("slave-announce-port", "replica-announce-port"),
    ("slave-ignore-maxmemory", "replica-ignore-maxmemory"),
    ("slave-lazy-flush", "replica-lazy-flush"),
    ("slave-priority", "replica-priority"),
    ("slave-read-only", "replica-read-only"),
    ("slave-serve-stale-data", "replica-serve-stale-data"),
    ("slaveof", "replicaof"),
    ("zset-max-ziplist-entries", "zset-max-listpack-entries"),
    ("zset-max-ziplist-value", "zset-max-listpack-value"),
];

/// All parameters under all of their names.
pub(super) fn named() -> impl Iterator<Item = (&'static str, &'static Parameter)> {
    let of_name = |name| PARAMETERS.iter().find(|parameter| parameter.name == name);
    let aliases = ALIASES
        .iter()
        .filter_map(move |(alias, name)| Some((*alias, of_name(*name)?)));
    let names = PARAMETERS.iter();
    names
        .map(|parameter| (parameter.name, parameter))
        .chain(aliases)
}

/// The parameter of a name in any case, and that name.
pub(super) fn find(name: &[u8]) -> Option<(&'static str, &'static Parameter)> {
    named().find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_lower_case_and_unique() {
        for (place, parameter) in PARAMETERS.iter().enumerate() {
            assert_eq!(parameter.name, parameter.name.to_ascii_lowercase());
            let again = PARAMETERS[..place]
                .iter()
                .any(|other| other.name == parameter.name);
            assert!(!again, "{} stands twice", parameter.name);
        }
    }

    #[test]
    fn sizes_have_the_units_of_redis() {
        for (text, bytes) in [
            ("", 0),
            ("0", 0),
            ("64b", 64),
            ("2k", 2_000),
            ("2KB", 2_048),
            ("3gb", 3 << 30),
        ] {
            assert_eq!(memory(text.as_bytes()), Ok(bytes), "{text}");
        }
        for text in ["-1", "1.5mb", "1 kb", "9999999999gb"] {
            assert!(memory(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn numbers_out_of_bounds_are_refused_in_the_words_of_redis() {
        assert_eq!(bounded(b"7", 0, 7), Ok(7));
        assert_eq!(
            bounded(b"8", 0, 7).unwrap_err(),
            "argument must be between 0 and 7 inclusive"
        );
        assert_eq!(
            bounded(b"x", 0, 7).unwrap_err(),
            "argument couldn't be parsed into an integer"
        );
    }
}
