//! Checks that settings are consistent, before the node changes anything.

use std::{fmt::Display, time::Duration};

use super::derive::OLD_ENTRY_SIZE;
use super::{Address, ByteSize, Config, ConfigError, Problem, TlsClientAuth, value::duration_text};

/// An election needs several heartbeats to go missing (Raft paper, section 5.6: the broadcast time
/// must be well below the election timeout).
const HEARTBEATS_PER_ELECTION_MIN: u32 = 3;

/// A generous bound on the bytes that a log record adds to its entry.
const RECORD_OVERHEAD: u64 = 64 << 10;

pub(super) const ENTRY_SIZE_MAX: ByteSize = ByteSize(512 << 20);

/// Returns the ways in which a configuration contradicts itself.
pub(super) fn check(config: &Config) -> Vec<ConfigError> {
    let mut errors = check_ranges(config);
    if errors.is_empty() {
        errors = check_order(config);
    }
    let checks = [
        check_cluster(config),
        check_join(config),
        check_addresses(config),
        check_tls(config),
        super::placement::check(config),
        super::shards::check(config),
        super::archive::check_directory(config),
        super::restore::check(config),
        check_client_protection(config),
        check_peer_protection(config),
    ];
    errors.extend(checks.into_iter().filter_map(Result::err));
    errors
}

/// Returns the values that are out of range. No other setting matters for that.
pub(super) fn check_ranges(config: &Config) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    let millis = Duration::from_millis;
    let hour = Duration::from_secs(3600);
    for (key, value, minimum, maximum) in [
        ("tick", config.tick, millis(1), millis(1000)),
        (
            "heartbeat-interval",
            config.heartbeat_interval,
            millis(1),
            millis(60_000),
        ),
        (
            "election-timeout",
            config.election_timeout,
            millis(10),
            millis(600_000),
        ),
        ("request-timeout", config.request_timeout, millis(10), hour),
        ("shutdown-timeout", config.shutdown_timeout, millis(0), hour),
        (
            "drain-time",
            config.drain_time.unwrap_or_default(),
            millis(0),
            config.shutdown_timeout / 2,
        ),
        (
            "unready-client-timeout",
            config.unready_client_timeout,
            match config.unready_client_timeout.is_zero() {
                true => millis(0),
                false => millis(1_000),
            },
            hour,
        ),
        ("archive-lag", config.archive_lag, millis(10), hour),
        (
            "client-output-soft-time",
            config.client_output_soft_time,
            millis(0),
            hour,
        ),
    ] {
        let text = |value: &Duration| duration_text(*value);
        errors.extend(within(config, key, value, minimum, maximum, text).err());
    }
    let kib = |count: u64| ByteSize(count << 10);
    let mib = |count: u64| ByteSize(count << 20);
    for (key, value, minimum, maximum) in [
        // The maximum keeps an entry and its envelope well below the peer frame limit.
        (
            "max-entry-size",
            config.max_entry_size,
            kib(16),
            ENTRY_SIZE_MAX,
        ),
        ("max-batch-size", config.max_batch_size, kib(1), mib(32)),
        (
            "wal-segment-size",
            config.wal_segment_size,
            kib(128),
            mib(2048),
        ),
        (
            "scrub-bytes-per-second",
            config.scrub_bytes_per_second,
            kib(0),
            mib(1 << 20),
        ),
        (
            "client-output-limit",
            config.client_output_limit,
            kib(64),
            mib(1 << 20),
        ),
        (
            "snapshot-log-size-min",
            config.snapshot_log_size_min,
            kib(64),
            mib(1 << 20),
        ),
        (
            "snapshot-log-size-max",
            config.snapshot_log_size_max,
            kib(64),
            mib(1 << 24),
        ),
        ("log-tail-size", config.log_tail_size, kib(0), mib(1 << 20)),
        (
            "archive-log-max",
            config.archive_log_max,
            kib(0),
            mib(1 << 24),
        ),
        (
            "snapshot-bytes-per-second",
            config.snapshot_bytes_per_second,
            mib(1),
            mib(1 << 20),
        ),
        (
            "snapshot-send-bytes-per-second",
            config.snapshot_send_bytes_per_second,
            mib(1),
            mib(1 << 20),
        ),
        (
            "client-output-soft-limit",
            config.client_output_soft_limit,
            kib(64),
            mib(1 << 20),
        ),
    ] {
        errors.extend(within(config, key, value, minimum, maximum, ByteSize::to_string).err());
    }
    for (key, value, maximum) in [
        ("snapshot-log-percent", config.snapshot_log_percent, 10_000),
        ("max-clients", config.max_clients, 1_000_000),
        ("io-threads", config.io_threads.unwrap_or(1), 128),
        ("retry-exit-code", config.retry_exit_code, 125),
    ] {
        errors.extend(within(config, key, value, 1, maximum, u32::to_string).err());
    }
    errors
}

fn within<T: PartialOrd>(
    config: &Config,
    key: &'static str,
    value: T,
    minimum: T,
    maximum: T,
    text: impl Fn(&T) -> String,
) -> Result<(), ConfigError> {
    if minimum <= value && value <= maximum {
        return Ok(());
    }
    Err(Problem::OutOfRange {
        key,
        value: text(&value),
        origin: config.origin(key).clone(),
        minimum: text(&minimum),
        maximum: text(&maximum),
    }
    .into())
}

fn check_order(config: &Config) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    let elections = config.heartbeat_interval * HEARTBEATS_PER_ELECTION_MIN;
    for (key, value, other, other_value, least) in [
        (
            "heartbeat-interval",
            config.heartbeat_interval,
            "tick",
            config.tick,
            config.tick,
        ),
        (
            "election-timeout",
            config.election_timeout,
            "heartbeat-interval",
            config.heartbeat_interval,
            elections,
        ),
        (
            "request-timeout",
            config.request_timeout,
            "election-timeout",
            config.election_timeout,
            config.election_timeout,
        ),
    ] {
        if value < least {
            let [value, other_value, least] = [value, other_value, least].map(duration_text);
            errors.push(too_small(config, key, value, other, other_value, least));
        }
    }
    // A large write gets a segment of its own, and has its disk space checked first.
    let record = ByteSize(config.max_entry_size.min(OLD_ENTRY_SIZE).0 + RECORD_OVERHEAD);
    for (key, value, other, other_value, least) in [
        (
            "max-entry-size",
            config.usual_entry_size(),
            "max-batch-size",
            config.max_batch_size,
            config.max_batch_size,
        ),
        (
            "wal-segment-size",
            config.wal_segment_size,
            "max-entry-size",
            config.usual_entry_size(),
            record,
        ),
        (
            "snapshot-log-size-max",
            config.snapshot_log_size_max,
            "snapshot-log-size-min",
            config.snapshot_log_size_min,
            config.snapshot_log_size_min,
        ),
        (
            "client-output-limit",
            config.client_output_limit,
            "client-output-soft-limit",
            config.client_output_soft_limit,
            config.client_output_soft_limit,
        ),
    ] {
        if value < least {
            errors.push(too_small(config, key, value, other, other_value, least));
        }
    }
    errors
}

fn too_small<T: Display>(
    config: &Config,
    key: &'static str,
    value: T,
    other: &'static str,
    other_value: T,
    least: T,
) -> ConfigError {
    Problem::TooSmallBeside {
        key,
        value: value.to_string(),
        origin: config.origin(key).clone(),
        other,
        other_value: other_value.to_string(),
        other_origin: config.origin(other).clone(),
        least: least.to_string(),
    }
    .into()
}

/// Refuses a founder that is not in the list of founders.
pub(super) fn check_founder(config: &Config) -> Result<(), ConfigError> {
    if config.cluster.is_empty() || config.cluster.get(config.node_id).is_some() {
        return Ok(());
    }
    let ids = config.cluster.iter().map(|(id, _)| id.to_string());
    Err(Problem::NotAMember {
        node: config.node_id,
        node_origin: config.origin("node-id").clone(),
        cluster_origin: config.origin("cluster").clone(),
        members: ids.collect::<Vec<_>>().join(", "),
    }
    .into())
}

/// Refuses a peer address that differs from this node's address in the list of founders.
fn check_cluster(config: &Config) -> Result<(), ConfigError> {
    let cluster_origin = config.origin("cluster").clone();
    let Some(listed) = config.cluster.get(config.node_id) else {
        return Ok(());
    };
    let (key, address) = match (&config.advertise_peer, &config.peer_bind) {
        (Some(address), _) => ("advertise-peer", address),
        (None, Some(address)) => ("peer-bind", address),
        (None, None) => return Ok(()),
    };
    if address == listed || (key == "peer-bind" && leads_to(address, listed)) {
        return Ok(());
    }
    Err(Problem::PeerAddressDiffers {
        key,
        address: address.clone(),
        origin: config.origin(key).clone(),
        cluster_origin,
        node: config.node_id,
        listed: listed.clone(),
    }
    .into())
}

fn check_join(config: &Config) -> Result<(), ConfigError> {
    match (config.replace, &config.join) {
        (Some(_), None) => Err(Problem::Incomplete {
            key: "replace",
            origin: config.origin("replace").clone(),
            missing: "join",
        }
        .into()),
        _ => Ok(()),
    }
}

/// Returns true if `listed` may refer to a node bound to `bound`. The ports must match. The hosts
/// must match too, unless one is a name or a wildcard.
fn leads_to(bound: &Address, listed: &Address) -> bool {
    let is_ip = |address: &Address| address.host.parse::<std::net::IpAddr>().is_ok();
    bound.port == listed.port && (bound.is_wildcard() || !is_ip(bound) || !is_ip(listed))
}

fn check_addresses(config: &Config) -> Result<(), ConfigError> {
    let peer = config.peer_address();
    let mut used: Vec<(&'static str, &Address)> = Vec::new();
    let clients = config.bind.iter().map(|address| ("bind", address));
    let peers = config.serves_peers().then_some(("peer-bind", &peer));
    let admin = config
        .admin_bind
        .iter()
        .map(|address| ("admin-bind", address));
    let sentinel = config.sentinel_bind.iter().map(|it| ("sentinel-bind", it));
    let direct = config.direct_bind.iter().map(|it| ("direct-bind", it));
    for (second, address) in clients
        .chain(peers)
        .chain(admin)
        .chain(sentinel)
        .chain(direct)
    {
        let same = used
            .iter()
            .find(|(_, other)| *other == address && address.port != 0);
        if let Some((first, _)) = same {
            return Err(Problem::SameAddress {
                first,
                first_origin: config.origin(first).clone(),
                second,
                second_origin: config.origin(second).clone(),
                address: address.clone(),
            }
            .into());
        }
        used.push((second, address));
    }
    Ok(())
}

fn check_tls(config: &Config) -> Result<(), ConfigError> {
    let asks = config.tls_client_auth != TlsClientAuth::No;
    let needs = [
        (
            "tls-cert",
            config.tls_cert.is_some(),
            "tls-key",
            config.tls_key.is_some(),
        ),
        (
            "tls-key",
            config.tls_key.is_some(),
            "tls-cert",
            config.tls_cert.is_some(),
        ),
        (
            "tls-ca",
            config.tls_ca.is_some(),
            "tls-cert",
            config.tls_cert.is_some(),
        ),
        (
            "tls-client-auth",
            asks,
            "tls-cert",
            config.tls_cert.is_some(),
        ),
        ("tls-client-auth", asks, "tls-ca", config.tls_ca.is_some()),
        (
            "tls-auth-clients-user",
            config.tls_auth_clients_user != super::UserField::Off,
            "tls-client-auth",
            asks,
        ),
        (
            "admin-tls",
            config.admin_tls,
            "tls-cert",
            config.has_client_tls(),
        ),
        (
            "peer-tls-allowed-names",
            config.peer_tls_allowed_names.is_some(),
            "peer-tls-cert",
            config.has_peer_tls(),
        ),
        (
            "peer-tls-cert",
            config.peer_tls_cert.is_some(),
            "peer-tls-key",
            config.peer_tls_key.is_some(),
        ),
        (
            "peer-tls-cert",
            config.peer_tls_cert.is_some(),
            "peer-tls-ca",
            config.peer_tls_ca.is_some(),
        ),
        (
            "peer-tls-key",
            config.peer_tls_key.is_some(),
            "peer-tls-cert",
            config.peer_tls_cert.is_some(),
        ),
        (
            "peer-tls-ca",
            config.peer_tls_ca.is_some(),
            "peer-tls-cert",
            config.peer_tls_cert.is_some(),
        ),
    ];
    match needs
        .into_iter()
        .find(|(_, is_set, _, is_there)| *is_set && !*is_there)
    {
        None => Ok(()),
        Some((key, _, missing, _)) => Err(Problem::Incomplete {
            key,
            origin: config.origin(key).clone(),
            missing,
        }
        .into()),
    }
}

fn check_client_protection(config: &Config) -> Result<(), ConfigError> {
    let users = config
        .acl_file
        .as_deref()
        .map(crate::config::user_files::read_users);
    let users = users.transpose().map_err(|reason| Problem::UsersFile {
        origin: config.origin("acl-file").clone(),
        reason,
    })?;
    if !config.protected_mode {
        return Ok(());
    }
    let is_guarded = config.requirepass.is_some()
        || users.is_some_and(|users| users.requires_login())
        || (config.tls_client_auth == TlsClientAuth::Required
            && config.tls_mode == super::TlsMode::Require);
    let ordinary = config.bind.iter().map(|it| ("bind", it));
    let direct = config.direct_bind.iter().map(|it| ("direct-bind", it));
    let open = ordinary.chain(direct).find(|(_, it)| !it.is_loopback());
    if let (Some((key, address)), false) = (open, is_guarded) {
        return Err(Problem::UnprotectedClients {
            key,
            address: address.clone(),
            origin: config.origin(key).clone(),
        }
        .into());
    }
    Ok(())
}

fn check_peer_protection(config: &Config) -> Result<(), ConfigError> {
    let peer = config.peer_address();
    if config.protected_mode
        && config.serves_peers()
        && !peer.is_loopback()
        && !(config.has_peer_tls() && config.peer_tls_mode == super::PeerTlsMode::Require)
    {
        let key = if config.peer_bind.is_some() {
            "peer-bind"
        } else {
            "cluster"
        };
        return Err(Problem::UnprotectedPeers {
            address: peer,
            origin: config.origin(key).clone(),
        }
        .into());
    }
    Ok(())
}
