//! Says why a directive of Redis, Valkey or Sentinel has no setting.

use super::{
    conversion::Reason::{self, Differs, Needless},
    lines::Line,
};

const UNKNOWN: Reason<'_> =
    Differs("This directive is unknown, so it is left out. Is it mistyped?");
const OVERRIDDEN: Reason<'_> = Needless("A later line overrides it.");

/// Directives that other modules convert.
const CONVERTED: &str = "acl-pubsub-default aclfile acllog-max-len bind busy-reply-threshold \
    client-output-buffer-limit include latency-monitor-threshold lfu-decay-time lfu-log-factor \
    log-format loglevel lua-time-limit maxclients maxmemory maxmemory-clients maxmemory-policy \
    notify-keyspace-events port protected-mode rename-command requirepass \
    slowlog-log-slower-than slowlog-max-len stream-idmp-duration stream-idmp-maxsize timeout \
    tracking-table-max-keys unixsocket unixsocketperm user";

/// Patterns of directives, and their reason. The first match counts.
const REASONS: &[(&str, Reason<'_>)] = &[
    (
        "dir dbfilename appenddirname appendfilename",
        Needless(
            "A node has files of its own, in data-dir. `quorate import` reads those of Redis.",
        ),
    ),
    (
        "appendonly appendfsync no-appendfsync-on-rewrite",
        Needless("Every write is synced on a majority before it is acknowledged."),
    ),
    (
        "save auto-aof-* aof-* rdb* stop-writes-on-bgsave-error sanitize-dump-payload \
         shutdown-on-sig*",
        Needless("A node writes and checks its log and its snapshots by itself."),
    ),
    (
        "replicaof slaveof masterauth masteruser primaryauth primaryuser",
        Differs(
            "Nodes find each other by `cluster`. To follow this master while you move, run `quorate import --follow`.",
        ),
    ),
    (
        "min-replicas-* min-slaves-*",
        Needless("Every write waits for a majority of the nodes."),
    ),
    (
        "tls-replication tls-cluster tls-client-*",
        Needless("Nodes have certificates of their own: see `quorate cert` and peer-tls-cert."),
    ),
    (
        "tls-protocols tls-cipher* tls-prefer-* tls-session-* tls-dh-* tls-auto-reload-*",
        Needless(
            "Quorate offers TLS 1.2 and 1.3 with safe ciphers, and reloads changed certificates.",
        ),
    ),
    ("tls-*", Needless("The server has no tls-port.")),
    (
        "cluster-announce-* replica-announce-* slave-announce-*",
        Needless("A node tells clients one address: see advertise-client."),
    ),
    (
        "repl-* replica-* slave-* dual-channel-* propagation-error-behavior import-mode",
        Needless(
            "Nodes replicate through their log, and every node serves current reads and writes.",
        ),
    ),
    (
        "cluster-* slot-migration-* availability-zone",
        Needless("Every node holds all slots, and the nodes elect their leader."),
    ),
    (
        "daemonize supervised pidfile",
        Needless("A node runs in the foreground, under systemd or in a container."),
    ),
    (
        "logfile syslog-* log-timestamp-format crash-* hide-user-data-from-log",
        Needless("A node logs to standard error."),
    ),
    (
        "always-show-logo set-proc-title proc-title-template ignore-warnings \
         extended-redis-compatibility",
        Needless("It only changes how Redis presents itself."),
    ),
    (
        "*-max-listpack-* *-max-ziplist-* set-max-intset-entries list-compress-depth \
         hll-sparse-max-bytes stream-node-* array-* hash-seed",
        Needless("Quorate has encodings of its own."),
    ),
    (
        "lazyfree-* active* jemalloc-* hz dynamic-hz maxmemory-samples maxmemory-eviction-*",
        Needless("Quorate expires, evicts and frees in small steps by itself."),
    ),
    (
        "io-threads* *cpulist lookahead prefetch-* max-new-* oom-score-* disable-thp",
        Needless("It tunes the process of Redis."),
    ),
    (
        "tcp-backlog tcp-keepalive bind-source-addr socket-mark-id mptcp",
        Needless("Quorate chooses the options of its sockets, with keepalive."),
    ),
    (
        "latency-tracking* commandlog-* slowlog-entry-* key-memory-histograms",
        Needless("Quorate has SLOWLOG, LATENCY and /metrics, which need no tuning."),
    ),
    (
        "enable-protected-configs enable-module-command",
        Needless("No command changes a node's files or loads a module."),
    ),
    (
        "enable-debug-command",
        Needless("Rights decide who may run DEBUG: see the rule -debug."),
    ),
    (
        "shutdown-timeout",
        Needless("A node hands over its leadership when it stops: see shutdown-timeout."),
    ),
    (
        "client-query-buffer-limit",
        Needless("Quorate limits the requests of each client: see max-entry-size."),
    ),
    (
        "proto-max-bulk-len",
        Differs("A write is limited to max-entry-size, which is 16MiB unless you raise it."),
    ),
    ("databases", Differs("Quorate has exactly 16 databases.")),
    ("locale-collate", Differs("SORT compares bytes.")),
    (
        "unixsocketgroup",
        Differs("The socket belongs to the node's group."),
    ),
    ("rdma-*", Differs("Quorate has no RDMA.")),
    (
        "loadmodule search-* search.* ts-* bf-* cf-* bf.* json.* vset-*",
        Differs(
            "Quorate has no modules. JSON is built in; the commands of other modules are missing.",
        ),
    ),
];

/// Returns the reason for a line of a server that no module has converted.
pub(super) fn of_server(line: &Line) -> Reason<'static> {
    let value = line.text();
    match line.name.as_str() {
        _ if line.is_overridden => OVERRIDDEN,
        "databases"
            if value
                .parse()
                .is_ok_and(|count: u8| count <= kv::DATABASE_COUNT) =>
        {
            Needless("Quorate has 16 databases.")
        }
        "locale-collate" if value == "C" => Needless("SORT compares bytes."),
        name if value.is_empty() && matches!(of_name(name), Some(Differs(_))) => {
            Needless("It is empty.")
        }
        name => of_name(name).unwrap_or(UNKNOWN),
    }
}

/// Returns the reason for a line of a Sentinel that no module has converted.
pub(super) fn of_sentinel(line: &Line) -> Reason<'static> {
    match line.name.as_str() {
        _ if line.is_overridden => OVERRIDDEN,
        "sentinel notification-script" | "sentinel client-reconfig-script" => {
            Differs("A node runs no scripts at a failover. Use the alerts on its metrics.")
        }
        "sentinel announce-ip" | "sentinel announce-port" => {
            Needless("A node tells clients one address: see advertise-client.")
        }
        "user" if line.text().starts_with("default on nopass") => {
            Needless("The Sentinel's port needs no user.")
        }
        "user" | "aclfile" => Differs("The Sentinel's port has no users: set sentinel-password."),
        name if name.starts_with("sentinel") => {
            Needless("The nodes elect their leader by themselves, and each answers as a Sentinel.")
        }
        name if is_directive(name) => {
            Needless("No separate Sentinel runs, so the settings of the node apply.")
        }
        _ => UNKNOWN,
    }
}

/// Returns the reason for a directive that has no setting, whatever its value.
pub(super) fn of_name(name: &str) -> Option<Reason<'static>> {
    let matches = |pattern: &str| kv::glob::matches(pattern.as_bytes(), name.as_bytes());
    let mut rows = REASONS.iter();
    let row = rows.find(|(patterns, _)| patterns.split(' ').any(matches));
    row.map(|(_, reason)| *reason)
}

/// Returns true if Redis, Valkey or Sentinel has this directive.
pub(super) fn is_directive(name: &str) -> bool {
    name == "sentinel" || CONVERTED.split(' ').any(|it| it == name) || of_name(name).is_some()
}
