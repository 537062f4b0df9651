//! Converts the directives that have one equal setting or parameter.

use std::collections::BTreeMap;

use server::config::ByteSize;

use super::{
    conversion::{
        Conversion,
        Reason::{Differs, Needless},
    },
    lines::{Line, Lines},
};

const IS_DEFAULT: &str = "This is Quorate's default too.";

/// Directives whose value needs no translation: the name, the setting, and the default of both.
const EQUAL: [(&str, &str, &str); 9] = [
    ("availability-zone", "zone", ""),
    ("maxclients", "max-clients", "10000"),
    ("maxmemory-policy", "maxmemory-policy", "noeviction"),
    ("lfu-log-factor", "lfu-log-factor", "10"),
    ("lfu-decay-time", "lfu-decay-time", "1"),
    ("stream-idmp-duration", "stream-idmp-duration", "100"),
    ("stream-idmp-maxsize", "stream-idmp-maxsize", "100"),
    ("notify-keyspace-events", "notify-keyspace-events", ""),
    ("unixsocketperm", "unixsocketperm", "0"),
];

/// The names of each directive that goes into the setting `parameters`, and its default.
const PARAMETERS: [(&[&str], &str); 13] = [
    (&["tcp-keepalive"], "300"),
    (&["timeout"], "0"),
    (&["maxmemory-clients"], "0"),
    (
        &[
            "slowlog-log-slower-than",
            "commandlog-execution-slower-than",
        ],
        "10000",
    ),
    (
        &["slowlog-max-len", "commandlog-slow-execution-max-len"],
        "128",
    ),
    (&["commandlog-request-larger-than"], "1048576"),
    (&["commandlog-large-request-max-len"], "128"),
    (&["commandlog-reply-larger-than"], "1048576"),
    (&["commandlog-large-reply-max-len"], "128"),
    (&["latency-monitor-threshold"], "0"),
    (&["busy-reply-threshold", "lua-time-limit"], "5000"),
    (&["acllog-max-len"], "128"),
    (&["tracking-table-max-keys"], "1000000"),
];

pub(super) fn convert(lines: &mut Lines, conversion: &mut Conversion) -> Result<(), String> {
    for (name, key, default) in EQUAL {
        let Some(line) = lines.take(&[name]) else {
            continue;
        };
        match line.value()? {
            value if value.eq_ignore_ascii_case(default) => {
                conversion.note(&line, Needless(IS_DEFAULT));
            }
            value => conversion.set(key, value.to_owned(), &[&line]),
        }
    }
    if let Some(line) = lines.take(&["maxmemory"]) {
        let size = kv::number::parse_size(line.value()?.as_bytes());
        let size = ByteSize(size.map_err(|reason| line.error(reason))? as u64);
        conversion.set("maxmemory", size.to_string(), &[&line]);
    }
    // Our default follows the cores, so even Redis's default of 1 is written.
    if let Some(line) = lines.take(&["io-threads"]) {
        conversion.set("io-threads", line.value()?.to_owned(), &[&line]);
    }
    if let Some(line) = lines.take(&["rdbcompression"]) {
        match line.is_yes()? {
            true => conversion.note(&line, Needless(IS_DEFAULT)),
            false => conversion.set("snapshot-compression", "no".to_owned(), &[&line]),
        }
    }
    if let Some(line) = lines.take(&["shutdown-timeout"]) {
        match line.value()? {
            "10" => conversion.note(&line, Needless(IS_DEFAULT)),
            seconds => conversion.set("shutdown-timeout", format!("{seconds}s"), &[&line]),
        }
    }
    convert_logging(lines, conversion)?;
    convert_parameters(lines, conversion)
}

/// Chooses what a node says it is. Clients of a single Redis expect a master at their one address.
/// Clients of a cluster or of Sentinels expect one master among its replicas.
pub(super) fn convert_mode(
    lines: &mut Lines,
    has_sentinel: bool,
    conversion: &mut Conversion,
) -> Result<(), String> {
    let line = lines.take(&["cluster-enabled"]);
    let is_cluster = line.as_ref().map_or(Ok(false), Line::is_yes)?;
    let mode = match is_cluster || has_sentinel {
        true => "cluster",
        false => "plain",
    };
    conversion.set("redis-mode", mode.to_owned(), &Vec::from_iter(&line));
    Ok(())
}

fn convert_logging(lines: &mut Lines, conversion: &mut Conversion) -> Result<(), String> {
    if let Some(line) = lines.take(&["loglevel"]) {
        let level = match line.value()?.to_ascii_lowercase().as_str() {
            // Quorate's `trace` is far more than Redis's `debug`.
            "debug" | "verbose" => "debug",
            "notice" => "info",
            "warning" => "warn",
            "nothing" => "error",
            _ => return Err(line.error("Redis has no such level")),
        };
        conversion.set("log-level", level.to_owned(), &[&line]);
    }
    if let Some(line) = lines.take(&["log-format"]) {
        match line.value()?.to_ascii_lowercase().as_str() {
            "json" => conversion.set("log-format", "json".to_owned(), &[&line]),
            "legacy" => conversion.set("log-format", "text".to_owned(), &[&line]),
            _ => conversion.note(&line, Differs("Set log-format to text or json.")),
        }
    }
    Ok(())
}

fn convert_parameters(lines: &mut Lines, conversion: &mut Conversion) -> Result<(), String> {
    let mut given: Vec<(&str, Line)> = Vec::new();
    for (names, default) in PARAMETERS {
        match lines.take(names) {
            Some(line) if line.value()? == default => conversion.note(&line, Needless(IS_DEFAULT)),
            line => given.extend(line.map(|line| (names[0], line))),
        }
    }
    let limits = "client-output-buffer-limit";
    for line in lines.take_all(limits) {
        let has_own_normal = given.iter().any(|(_, it)| it.text().contains("normal"));
        match line.text() == "normal 0 0 0" && !has_own_normal {
            true => conversion.note(
                &line,
                Needless("Quorate only disconnects a client that leaves 16 MiB unread and reads nothing for a minute."),
            ),
            false => given.push((limits, line)),
        }
    }
    let mut values: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let mut sources = Vec::new();
    for (name, line) in &given {
        match gateway::check_parameter(name, &line.text()) {
            Ok(()) => {
                values.entry(name).or_default().push(line.text());
                sources.push(line);
            }
            Err(reason) => conversion.note(line, Differs(&format!("It is left out: {reason}"))),
        }
    }
    if !values.is_empty() {
        let pairs = values
            .iter()
            .map(|(name, it)| format!("{name}={}", it.join(" ")));
        conversion.set("parameters", Vec::from_iter(pairs).join(", "), &sources);
    }
    Ok(())
}
