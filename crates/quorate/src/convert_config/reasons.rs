//! Says why a directive of Redis, Valkey or Sentinel has no setting.
//!
//! A line gets a warning unless a table here names its directive in full, and its value as harmless.
//! So a directive of a later release is never dropped in silence.

use super::{
    conversion::Reason::{self, Differs, Needless},
    lines::Line,
};

const UNKNOWN: Reason<'_> =
    Differs("This directive is unknown, so it is left out. Is it mistyped?");
const OVERRIDDEN: Reason<'_> = Needless("A later line overrides it.");
const EMPTY_INCLUDE: Reason<'_> =
    Differs("It matches no file here. If it does on the machine of Redis, copy those files.");
const HARMLESS: Reason<'_> = Needless("With this value, nothing is lost.");

const FIXED_TRIM: &str = "No setting changes how many entries a trim with ~ leaves.";
const FIXED_SLOWLOG: &str = "No setting changes the length of an entry of SLOWLOG.";
const OWN_TIMEOUT: &str =
    "Nodes replace a silent leader after election-timeout, which is 500ms unless you raise it.";
const OWN_HOST: &str =
    "A node tells clients the host in advertise-client: set it to a host that they can reach.";

/// Directives that other modules convert.
const CONVERTED: &str = "acl-pubsub-default aclfile acllog-max-len availability-zone bind \
    busy-reply-threshold \
    client-output-buffer-limit cluster-enabled commandlog-execution-slower-than \
    commandlog-large-reply-max-len commandlog-large-request-max-len commandlog-reply-larger-than \
    commandlog-request-larger-than commandlog-slow-execution-max-len include \
    latency-monitor-threshold lfu-decay-time lfu-log-factor log-format loglevel lua-time-limit \
    maxclients maxmemory maxmemory-clients maxmemory-policy notify-keyspace-events port \
    protected-mode rdbcompression rename-command requirepass shutdown-timeout \
    slowlog-log-slower-than slowlog-max-len stream-idmp-duration stream-idmp-maxsize timeout \
    tcp-keepalive tls-port tracking-table-max-keys unixsocket unixsocketperm user";

/// Directives that lose nothing with any value, and the reason.
const NEEDLESS: &[(&str, &str)] = &[
    (
        "dbfilename appenddirname appendfilename cluster-config-file cluster-config-save-behavior",
        "A node has files of its own, in data-dir. `quorate import` reads those of Redis.",
    ),
    (
        "appendonly appendfsync no-appendfsync-on-rewrite",
        "Every write is synced on a majority before it is acknowledged.",
    ),
    (
        "save auto-aof-rewrite-min-size auto-aof-rewrite-percentage aof-load-truncated \
         aof-load-corrupt-tail-max-size aof-rewrite-incremental-fsync aof-use-rdb-preamble \
         rdbchecksum rdb-save-incremental-fsync rdb-version-check sanitize-dump-payload \
         aof-disable-auto-gc shutdown-on-sigint shutdown-on-sigterm",
        "A node writes and checks its log and its snapshots by itself.",
    ),
    (
        "min-replicas-max-lag min-slaves-max-lag",
        "Every write waits for a majority of the nodes.",
    ),
    (
        "tls-dh-params-file tls-session-cache-size tls-session-cache-timeout \
         tls-auto-reload-interval",
        "Quorate offers TLS 1.2 and 1.3 with safe ciphers, and reloads changed certificates.",
    ),
    (
        "tls-cert-file tls-key-file tls-key-file-pass tls-ca-cert-file tls-ca-cert-dir \
         tls-auth-clients tls-auth-clients-user tls-protocols",
        "The server has no tls-port.",
    ),
    (
        "repl-backlog-size repl-backlog-ttl repl-disable-tcp-nodelay repl-diskless-load \
         repl-diskless-sync repl-diskless-sync-delay repl-diskless-sync-max-replicas \
         repl-ping-replica-period repl-ping-slave-period repl-rdb-channel repl-timeout \
         replica-full-sync-buffer-limit replica-ignore-disk-write-errors replica-lazy-flush \
         slave-lazy-flush replica-serve-stale-data slave-serve-stale-data \
         dual-channel-replication-enabled propagation-error-behavior lua-replicate-commands",
        "Nodes replicate through their log, and serve only current data.",
    ),
    (
        "cluster-allow-replica-migration cluster-blacklist-ttl cluster-link-sendbuf-limit \
         cluster-manual-failover-timeout cluster-migration-barrier cluster-replica-validity-factor \
         cluster-slave-validity-factor cluster-slot-migration-handoff-max-lag-bytes \
         cluster-slot-migration-log-max-len cluster-slot-migration-write-pause-timeout \
         slot-migration-max-failover-repl-bytes",
        "The nodes elect their leader, and shards move their slots, by themselves.",
    ),
    (
        "cluster-require-full-coverage",
        "A shard serves its slots while a majority of its nodes runs.",
    ),
    (
        "syslog-ident syslog-facility crash-log-enabled crash-memcheck-enabled",
        "A node logs to standard error.",
    ),
    (
        "always-show-logo set-proc-title proc-title-template ignore-warnings \
         extended-redis-compatibility",
        "It only changes how Redis presents itself.",
    ),
    (
        "hash-max-listpack-entries hash-max-listpack-value hash-max-ziplist-entries \
         hash-max-ziplist-value list-max-listpack-size list-max-ziplist-size \
         list-max-ziplist-entries list-max-ziplist-value set-max-intset-entries \
         set-max-listpack-entries set-max-listpack-value zset-max-listpack-entries \
         zset-max-listpack-value zset-max-ziplist-entries zset-max-ziplist-value \
         hll-sparse-max-bytes array-slice-size array-sparse-kmax array-sparse-kmin",
        "Quorate has encodings of its own.",
    ),
    (
        "lazyfree-lazy-eviction lazyfree-lazy-expire lazyfree-lazy-server-del \
         lazyfree-lazy-user-del lazyfree-lazy-user-flush activedefrag activerehashing \
         active-defrag-cycle-max active-defrag-cycle-min active-defrag-cycle-us \
         active-defrag-ignore-bytes active-defrag-max-scan-fields active-defrag-threshold-lower \
         active-defrag-threshold-upper active-expire-effort jemalloc-bg-thread hz dynamic-hz \
         maxmemory-samples maxmemory-eviction-tenacity",
        "Quorate expires, evicts and frees in small steps by itself.",
    ),
    (
        "io-threads-do-reads events-per-io-thread lookahead prefetch-batch-max-size \
         max-new-connections-per-cycle max-new-tls-connections-per-cycle oom-score-adj-values \
         disable-thp",
        "It tunes the process of Redis.",
    ),
    (
        "rdma-bind rdma-completion-vector rdma-rx-size",
        "It counts only with rdma-port.",
    ),
];

/// Directives with an effect that is lost: their patterns, the values without that effect, and the
/// warning. An empty value has none either.
const LOST: &[(&str, &[&str], &str)] = &[
    (
        "dir",
        &[".", "./"],
        "Set data-dir to a new directory on that disk. `quorate import` reads the files of Redis.",
    ),
    (
        "stop-writes-on-bgsave-error",
        &["yes"],
        "A cluster always refuses writes that its disks cannot hold.",
    ),
    (
        "rdb-del-sync-files",
        &["no"],
        "A node always keeps its data on disk.",
    ),
    (
        "aof-timestamp-enabled",
        &["no"],
        "To restore the state of any time, set archive.",
    ),
    (
        "replicaof slaveof masterauth masteruser primaryauth primaryuser",
        &["no one"],
        "Nodes find each other by `cluster`. To follow this master while you move, run `quorate import --follow`.",
    ),
    (
        "min-replicas-to-write min-slaves-to-write",
        &["0", "1"],
        "A write waits for a majority of the nodes. Clients can ask for more with WAIT.",
    ),
    (
        "replica-read-only slave-read-only replica-ignore-maxmemory slave-ignore-maxmemory",
        &["yes"],
        "All nodes hold the same data: a write or an eviction takes effect on all of them.",
    ),
    (
        "replica-priority slave-priority cluster-replica-no-failover cluster-slave-no-failover",
        &["100", "no"],
        "Every voter may become the leader. `quorate demote` keeps a node from that.",
    ),
    (
        "replica-announced",
        &["yes"],
        "Clients learn the address of every node.",
    ),
    (
        "import-mode",
        &["no"],
        "Keys expire and are evicted during an import too.",
    ),
    (
        "tls-replication tls-cluster tls-client-cert-file tls-client-key-file \
         tls-client-key-file-pass",
        &["no"],
        "Nodes encrypt their traffic only with peer-tls-cert, peer-tls-key and peer-tls-ca: see `quorate cert`.",
    ),
    (
        "tls-ciphers tls-ciphersuites tls-prefer-server-ciphers",
        &["no"],
        "A node offers a fixed set of safe ciphers.",
    ),
    (
        "tls-session-caching",
        &["yes"],
        "No setting controls the resumption of TLS sessions.",
    ),
    (
        "cluster-announce-hostname cluster-announce-ip cluster-announce-port \
         cluster-announce-tls-port cluster-announce-client-* replica-announce-ip \
         replica-announce-port slave-announce-ip slave-announce-port",
        &["0"],
        "A node tells clients only one address. If they need this one, put it into advertise-client.",
    ),
    ("cluster-preferred-endpoint-type", &["ip"], OWN_HOST),
    (
        "cluster-port cluster-announce-bus-port",
        &["0"],
        "Give the port between nodes in `cluster`, and if need be in peer-bind and advertise-peer.",
    ),
    (
        "cluster-announce-human-nodename",
        &[],
        "A node has an id and addresses, but no name.",
    ),
    ("cluster-node-timeout", &["15000"], OWN_TIMEOUT),
    (
        "cluster-allow-reads-when-down",
        &["no"],
        "A node serves no reads without a majority.",
    ),
    (
        "cluster-allow-pubsubshard-when-down",
        &["yes"],
        "No setting stops sharded channels while another shard is down.",
    ),
    (
        "cluster-compatibility-sample-ratio",
        &["0"],
        "`quorate shard-check` finds the commands that shards would refuse.",
    ),
    (
        "cluster-slot-stats-enabled key-memory-histograms",
        &["no"],
        "A node does not collect these statistics. See its /metrics.",
    ),
    (
        "daemonize pidfile",
        &["no"],
        "A node runs in the foreground and writes no pid file. Start it under systemd or in a container.",
    ),
    (
        "supervised",
        &["no", "auto", "systemd"],
        "A node notifies only systemd.",
    ),
    (
        "logfile syslog-enabled",
        &["no", "/dev/stdout", "/dev/stderr"],
        "A node logs only to standard error. Let its supervisor keep that.",
    ),
    (
        "log-timestamp-format",
        &["legacy", "iso8601"],
        "The log has times in ISO 8601.",
    ),
    (
        "hide-user-data-from-log",
        &["no"],
        "A node that dies again and again at one entry logs the writes in it.",
    ),
    ("hash-seed", &[], "No setting chooses the order of SCAN."),
    (
        "list-compress-depth",
        &["0"],
        "Lists are not compressed, so they may need more memory.",
    ),
    ("stream-node-max-bytes", &["4096", "4kb"], FIXED_TRIM),
    ("stream-node-max-entries", &["100"], FIXED_TRIM),
    (
        "*cpulist oom-score-adj",
        &["no"],
        "Set it in the supervisor, such as CPUAffinity or OOMScoreAdjust of systemd.",
    ),
    (
        "tcp-backlog",
        &["511", "4096"],
        "A node's backlog is always 4,096 connections.",
    ),
    (
        "bind-source-addr socket-mark-id mptcp repl-mptcp",
        &["0", "no"],
        "Quorate does not set this option of its sockets.",
    ),
    (
        "latency-tracking latency-tracking-info-percentiles",
        &["yes", "50 99 99.9"],
        "No setting changes the tracking of latencies. See /metrics.",
    ),
    ("slowlog-entry-max-argc", &["32"], FIXED_SLOWLOG),
    ("slowlog-entry-max-string-len", &["128"], FIXED_SLOWLOG),
    (
        "enable-protected-configs enable-module-command",
        &["no"],
        "No command changes a node's files or loads a module.",
    ),
    (
        "enable-debug-command",
        &["yes"],
        "Only rights decide who may run DEBUG. To refuse it, give users the rule -debug.",
    ),
    (
        "lua-enable-insecure-api lua-enable-deprecated-api",
        &["no"],
        "No setting adds functions to Lua.",
    ),
    (
        "client-query-buffer-limit",
        &["1gb", "1073741824"],
        "No setting limits the unread requests of a client. A write is limited to max-entry-size.",
    ),
    (
        "proto-max-bulk-len",
        &[],
        "A write is limited to max-entry-size, which is 160MiB unless you raise it.",
    ),
    (
        "databases cluster-databases",
        &[],
        "Quorate has exactly 16 databases.",
    ),
    ("locale-collate", &["C", "POSIX"], "SORT compares bytes."),
    (
        "unixsocketgroup",
        &[],
        "The socket belongs to the node's group.",
    ),
    ("rdma-port", &["0"], "Quorate has no RDMA."),
    (
        "search-timeout",
        &[],
        "Only CONFIG SET changes it: run `quorate cli config set search-timeout MILLISECONDS`.",
    ),
    (
        "loadmodule search-* search.* ts-* bf-* cf-* bf.* json.* vset-*",
        &[],
        "Quorate has no modules. JSON, search and Bloom filters are built in; the commands of other modules are missing.",
    ),
];

/// The options after `sentinel` that only steer or record the failovers of Sentinels.
const SENTINEL_NEEDLESS: &str = "auth-pass auth-user config-epoch current-epoch \
    deny-scripts-reconfig failover-timeout known-replica known-sentinel known-slave leader-epoch \
    master-reboot-down-after-period myid parallel-syncs primary-reboot-down-after-period \
    rename-command resolve-hostnames sentinel-pass sentinel-user";

/// Returns the reason for a line of a server that no module has converted.
pub(super) fn of_server(line: &Line) -> Reason<'static> {
    let value = line.text();
    match line.name.as_str() {
        _ if line.is_overridden => OVERRIDDEN,
        "databases" | "cluster-databases"
            if value
                .parse()
                .is_ok_and(|count: u8| count <= kv::DATABASE_COUNT) =>
        {
            Needless("Quorate has 16 databases.")
        }
        "include" => EMPTY_INCLUDE,
        "save" if value.is_empty() => {
            Differs("A node always keeps its data on disk, and takes snapshots by itself.")
        }
        name => of_directive(name, &value).unwrap_or(UNKNOWN),
    }
}

/// Returns the reason for a line of a Sentinel that no module has converted.
pub(super) fn of_sentinel(line: &Line) -> Reason<'static> {
    let value = line.text().to_ascii_lowercase();
    let option = line.name.strip_prefix("sentinel ").unwrap_or_default();
    match (line.name.as_str(), option) {
        _ if line.is_overridden => OVERRIDDEN,
        ("include", _) => EMPTY_INCLUDE,
        (_, "notification-script" | "client-reconfig-script") => {
            Differs("A node runs no scripts at a failover. Use the alerts on its metrics.")
        }
        (_, "announce-hostnames") if value == "no" => HARMLESS,
        (_, "announce-ip" | "announce-port" | "announce-hostnames") => Differs(OWN_HOST),
        (_, "down-after-milliseconds") if value.ends_with(" 30000") => HARMLESS,
        (_, "down-after-milliseconds") => Differs(OWN_TIMEOUT),
        _ if is_among(option, SENTINEL_NEEDLESS) => {
            Needless("The nodes elect their leader by themselves, and each answers as a Sentinel.")
        }
        ("user", _) if value.starts_with("default on nopass") => {
            Needless("The Sentinel's port needs no user.")
        }
        ("user" | "aclfile", _) => {
            Differs("The Sentinel's port has no users: set sentinel-password.")
        }
        ("rename-command" | "unixsocket" | "maxclients" | "timeout", _) => {
            Differs("The Sentinel's port has no such setting of its own.")
        }
        (name, _) if name.starts_with("tls-") && is_directive(name) => {
            Differs("The Sentinel's port uses the TLS settings of the client port.")
        }
        (name, _) if name != "sentinel" && is_directive(name) => {
            Needless("No separate Sentinel runs, so the settings of the node apply.")
        }
        _ => UNKNOWN,
    }
}

/// Returns true if Redis, Valkey or Sentinel has this directive.
pub(crate) fn is_directive(name: &str) -> bool {
    name == "sentinel" || is_among(name, CONVERTED) || of_directive(name, "").is_some()
}

/// Returns true if another module converts the directive.
pub(super) fn is_converted(name: &str) -> bool {
    is_among(name, CONVERTED)
}

fn of_directive(name: &str, value: &str) -> Option<Reason<'static>> {
    if let Some((_, reason)) = NEEDLESS.iter().find(|(names, _)| is_among(name, names)) {
        return Some(Needless(reason));
    }
    let (_, harmless, warning) = LOST.iter().find(|(names, ..)| is_among(name, names))?;
    let is_harmless = value.is_empty() || harmless.iter().any(|it| it.eq_ignore_ascii_case(value));
    Some(if is_harmless {
        HARMLESS
    } else {
        Differs(warning)
    })
}

fn is_among(name: &str, patterns: &str) -> bool {
    let mut patterns = patterns.split(' ');
    patterns.any(|pattern| kv::glob::matches(pattern.as_bytes(), name.as_bytes()))
}
