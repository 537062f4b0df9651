//! The settings of a node.
//!
//! Each setting is one row of the `settings!` table below. The row generates its [`Config`] field,
//! TOML key (`election-timeout`), environment variable (`QUORATE_ELECTION_TIMEOUT`), flag, help
//! text and default. A flag overrides the environment, which overrides the file.
//!
//! All sources provide text, so each type needs only one parser ([`value`]). An invalid value, an
//! unknown name or a contradiction is a [`ConfigError`], which names the source and the remedy.
//! Nothing is created before the whole configuration is valid.
//!
//! Settings that all nodes must agree on are stored in the log, where the leader writes its
//! configured values. Unknown `QUORATE_…` variables are ignored, because Kubernetes defines some,
//! such as `QUORATE_PORT`, for a service of that name.

mod check;
mod cluster;
mod derive;
mod error;
mod print;
mod source;
mod table;
pub mod value;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use replica::FeatureLevels;

use self::table::settings;
pub use self::{
    cluster::{Confirmation, EventClasses, EvictionPolicy, MemoryLimit, RedisMode},
    error::{ConfigError, Problem},
    source::Origin,
    table::Setting,
    value::{
        Address, ByteSize, FileMode, LogFormat, LogLevel, Members, PeerCompression, Secret,
        TestVfs, TlsClientAuth,
    },
};

settings! {
    /// Id of this node, 1 or more. It is one of the ids in `cluster`, and never given to another node.
    /// `hostname`: the number that ends the host name, plus one (quorate-0 is node 1).
    "node-id" node_id: u64, "ID", "1";

    /// Name of the cluster. Together with the list of first members it makes the cluster's id, which
    /// keeps nodes of different clusters apart, on the network and on disk.
    "cluster-name" cluster_name: String, "NAME", "quorate";

    /// The first members with their peer addresses, the same on every node. Not set: a cluster of one.
    "cluster" cluster: Members, "ID=HOST:PORT,...", "";

    /// Addresses to serve clients on.
    "bind" bind: Vec<Address>, "HOST:PORT,...", "127.0.0.1:6379";

    /// Path of a unix socket to serve clients of this machine on as well. Not set: none.
    "unixsocket" unixsocket: Option<PathBuf>, "PATH", "";

    /// Who may use `unixsocket`: permissions in octal digits, such as 770. Not set: as the process's umask says.
    "unixsocketperm" unixsocketperm: Option<FileMode>, "MODE", "";

    /// Address to serve other nodes on. Not set: this node's address in `cluster`. A cluster of one has
    /// none, and needs one before other nodes can be added to it.
    "peer-bind" peer_bind: Option<Address>, "HOST:PORT", "";

    /// Address to serve the status page, /metrics, /healthz and /readyz on. Not set: none.
    "admin-bind" admin_bind: Option<Address>, "HOST:PORT", "";

    /// Address at which clients reach this node, told to them by CLUSTER and INFO. Not set: the first
    /// of `bind`; for 0.0.0.0, the host of this node's peer address, or the address that the client dialled.
    "advertise-client" advertise_client: Option<Address>, "HOST:PORT", "";

    /// Address at which other nodes reach this node, if it is not `peer-bind` (behind a proxy or NAT).
    /// It must be this node's address in `cluster`.
    "advertise-peer" advertise_peer: Option<Address>, "HOST:PORT", "";

    /// Directory of this node's data, created at the first start.
    "data-dir" data_dir: PathBuf, "DIR", "quorate-data";

    /// Password that clients must give (AUTH). A flag can be seen by others on the machine: prefer
    /// the file or the environment.
    "requirepass" requirepass: Option<Secret>, "PASSWORD", "";

    /// File whose first line is the password that clients must give.
    "requirepass-file" requirepass_file: Option<PathBuf>, "FILE", "";

    /// File of users, in the format of Redis; a change of it is applied to the whole cluster.
    "acl-file" acl_file: Option<PathBuf>, "FILE", "";

    /// Refuse addresses that other machines can reach, unless clients need a password or a
    /// certificate, and peers a certificate.
    "protected-mode" protected_mode: bool, "yes|no", "yes";

    /// Certificate chain (PEM) shown to clients; with it, `bind` speaks TLS.
    "tls-cert" tls_cert: Option<PathBuf>, "FILE", "";

    /// Private key (PEM) of `tls-cert`.
    "tls-key" tls_key: Option<PathBuf>, "FILE", "";

    /// Authorities (PEM) whose certificates clients may show.
    "tls-ca" tls_ca: Option<PathBuf>, "FILE", "";

    /// Whether clients must show a certificate.
    "tls-client-auth" tls_client_auth: TlsClientAuth, "no|optional|required", "no";

    /// Certificate chain (PEM) shown to other nodes; with it, nodes speak TLS and check each other.
    "peer-tls-cert" peer_tls_cert: Option<PathBuf>, "FILE", "";

    /// Private key (PEM) of `peer-tls-cert`.
    "peer-tls-key" peer_tls_key: Option<PathBuf>, "FILE", "";

    /// Authorities (PEM) whose certificates other nodes must show.
    "peer-tls-ca" peer_tls_ca: Option<PathBuf>, "FILE", "";

    /// Shortest time without word from a leader before a node stands for election; the time of each
    /// election is drawn between once and twice this.
    "election-timeout" election_timeout: Duration, "DURATION", "500ms";

    /// Time between a leader's signs of life.
    "heartbeat-interval" heartbeat_interval: Duration, "DURATION", "50ms";

    /// Resolution of the timers of elections and heartbeats.
    "tick" tick: Duration, "DURATION", "10ms";

    /// Time after which a command that found no quorum is answered with NOQUORUM or UNCERTAIN.
    "request-timeout" request_timeout: Duration, "DURATION", "5s";

    /// Time a stopping node takes to hand its leadership over and to finish what is in flight.
    "shutdown-timeout" shutdown_timeout: Duration, "DURATION", "10s";

    /// Exit code of a start that may succeed later, because an address or a certificate is not there
    /// yet. With 75 a supervisor can tell it from a mistake, which has code 2.
    "retry-exit-code" retry_exit_code: u32, "CODE", "2";

    /// Largest entry of the log, and so the largest command that writes: up to 512MiB, the same on
    /// all nodes. Above 32MiB the defaults of `election-timeout`, `request-timeout` and
    /// `wal-segment-size` grow with it.
    "max-entry-size" max_entry_size: ByteSize, "SIZE", "16MiB";

    /// Size at which a batch of commands is closed.
    "max-batch-size" max_batch_size: ByteSize, "SIZE", "1MiB";

    /// Limit for the data of the cluster; 0 for none. Use about 40 % of a node's memory. Like the next
    /// four settings, it takes effect when it has changed and this node leads.
    "maxmemory" maxmemory: Option<MemoryLimit>, "SIZE", "";

    /// Keys to evict above `maxmemory`: noeviction, volatile-ttl, volatile-random or allkeys-random.
    "maxmemory-policy" maxmemory_policy: Option<EvictionPolicy>, "POLICY", "";

    /// Keyspace events that the cluster publishes, in Redis's letters, such as Ex.
    "notify-keyspace-events" notify_keyspace_events: Option<EventClasses>, "CLASSES", "";

    /// Kind of Redis server that INFO and HELLO report.
    "redis-mode" redis_mode: Option<RedisMode>, "cluster|standalone", "";

    /// Keeps an element until its waiting client is known to be connected (yes unless set).
    /// With no, a dead node's waiting clients lose jobs.
    "confirm-blocking-pops" confirm_blocking_pops: Option<Confirmation>, "yes|no", "";

    /// Client connections at a time.
    "max-clients" max_clients: u32, "COUNT", "10000";

    /// Messages waiting for one subscriber at which it is disconnected. Of replies, eight times as
    /// much may wait for any client before no more of its requests are started.
    "client-output-limit" client_output_limit: ByteSize, "SIZE", "64MiB";

    /// Output waiting for one client that it may not exceed for longer than
    /// `client-output-soft-time` without reading any of it (a subscriber: even if it does).
    "client-output-soft-limit" client_output_soft_limit: ByteSize, "SIZE", "16MiB";

    /// How long a client may stay above `client-output-soft-limit`.
    "client-output-soft-time" client_output_soft_time: Duration, "DURATION", "60s";

    /// Size of a file of the log on disk.
    "wal-segment-size" wal_segment_size: ByteSize, "SIZE", "64MiB";

    /// Least size of the log since the last snapshot at which the next one is taken.
    "snapshot-log-size-min" snapshot_log_size_min: ByteSize, "SIZE", "64MiB";

    /// Size of the log since the last snapshot at which the next one is always taken.
    "snapshot-log-size-max" snapshot_log_size_max: ByteSize, "SIZE", "16GiB";

    /// Size of the log since the last snapshot, in percent of the state's size, at which the next one
    /// is taken, within the two limits above. More: fewer snapshots, more disk, longer starts.
    "snapshot-log-percent" snapshot_log_percent: u32, "PERCENT", "100";

    /// Part of the log that is kept behind a snapshot, so that a node that was away for a moment
    /// catches up from the log.
    "log-tail-size" log_tail_size: ByteSize, "SIZE", "32MiB";

    /// How many entries of the log lie between two comparisons of the nodes' data; 0 for none. A node
    /// that differs from the majority stops.
    "state-check-entries" state_check_entries: u32, "COUNT", "1024";

    /// Highest feature level to which this node raises the cluster while it leads; 0: the highest that
    /// all nodes know. Set it on all nodes before an upgrade that is to be undone if need be.
    "feature-level-max" feature_level_max: u32, "LEVEL", "0";

    /// Most bytes of a snapshot written per second. While the log is written to, it may be fewer: the
    /// disk is left to the log for nine tenths of the time. Neither binds while the disk runs short of space.
    "snapshot-bytes-per-second" snapshot_bytes_per_second: ByteSize, "SIZE", "64MiB";

    /// Bytes of a snapshot sent to each node that needs one, per second.
    "snapshot-send-bytes-per-second" snapshot_send_bytes_per_second: ByteSize, "SIZE", "64MiB";

    /// Compress snapshots, and so backups and transfers. Takes effect from feature level 3 on.
    "snapshot-compression" snapshot_compression: bool, "yes|no", "yes";

    /// Compress batches sent to other nodes. `auto`: only to a node on another machine whose shortest
    /// round trip takes 0.5 ms or more.
    "peer-compression" peer_compression: PeerCompression, "auto|yes|no", "auto";

    /// Bytes of the log, and of the snapshot, that are read again per second in spare time, to find damage
    /// while other nodes, or the memory, still have what was damaged. 0: never.
    "scrub-bytes-per-second" scrub_bytes_per_second: ByteSize, "SIZE", "1MiB";

    /// Form of the node's own log, on standard error.
    "log-format" log_format: LogFormat, "text|json", "text";

    /// Least severity of lines in the node's own log.
    "log-level" log_level: LogLevel, "error|warn|info|debug|trace", "info";

    /// For tests only: the disk as it is, one that forgets at a kill what was not synced, or one that
    /// moreover is never synced.
    hidden "test-vfs" test_vfs: TestVfs, "std|lossy|lossy-nosync", "std";

    /// For tests only: the highest feature level that this program says it knows; 0: the one that it
    /// does know.
    hidden "test-feature-level" test_feature_level: u32, "LEVEL", "0";
}

/// The id of a cluster of this name and these first members: see [`Config::cluster_id`].
pub(crate) fn cluster_id(
    name: &str,
    founders: impl IntoIterator<Item = (impl std::fmt::Display, impl std::fmt::Display)>,
) -> u64 {
    let mut token = name.to_owned();
    for (id, address) in founders {
        token.push_str(&format!("\n{id}={address}"));
    }
    token
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        })
}

impl Config {
    /// Like [`Config::load_any`], but a list of first members must include this node.
    ///
    /// # Errors
    /// As `load_any`, or if the list omits this node.
    pub fn load(
        file: Option<&Path>,
        environment: impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
    ) -> Result<Config, ConfigError> {
        let config = Config::load_any(file, environment, flags)?;
        check::check_founder(&config)?;
        Ok(config)
    }

    /// Reads and validates the configuration. The list of first members may omit this node, which
    /// then gets its id from its data directory or by joining.
    ///
    /// `file` comes from `--config` or `QUORATE_CONFIG`. `environment` looks up a variable. `flags`
    /// holds setting names and their command-line values.
    ///
    /// # Errors
    /// If a value is invalid or settings contradict each other.
    pub fn load_any(
        file: Option<&Path>,
        environment: impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
    ) -> Result<Config, ConfigError> {
        Config::load_all(file, environment, flags).map_err(|mut errors| errors.swap_remove(0))
    }

    /// Does what [`Config::load_any`] does, but goes on after a mistake.
    ///
    /// # Errors
    /// Every value that cannot be read. If all can be read, the contradictions between them.
    pub fn load_all(
        file: Option<&Path>,
        environment: impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
    ) -> Result<Config, Vec<ConfigError>> {
        let mut config = Config::default();
        let mut errors = Vec::new();
        if let Some(path) = file {
            for entry in source::read_file(path).map_err(|error| vec![error])? {
                let set = entry.and_then(|(setting, value, line)| {
                    let path = path.to_owned();
                    config.set(setting, &value, Origin::File { path, line })
                });
                errors.extend(set.err());
            }
        }
        for setting in Config::settings() {
            let variable = setting.variable();
            // A compose file writes `X: ${X:-}`, which makes an empty variable of one that is not set.
            if let Some(value) = environment(&variable).filter(|value| !value.is_empty()) {
                let set = config.set(setting, &value, Origin::Environment { variable });
                errors.extend(set.err());
            }
        }
        for (key, value) in flags {
            let setting = Setting::by_key(key).expect("flags are made from the table of settings");
            let set = config.set(setting, value, Origin::Flag { key: setting.key });
            errors.extend(set.err());
        }
        errors.extend(config.read_password_file().err());
        if errors.is_empty() {
            derive::fit_large_entries(&mut config);
            errors = check::check(&config);
        }
        if errors.is_empty() {
            Ok(config)
        } else {
            Err(errors)
        }
    }

    /// Returns the names of the settings whose values differ from those of `other`.
    pub(crate) fn differences(&self, other: &Config) -> Vec<&'static str> {
        let differs = |setting: &&Setting| match setting.is_secret() {
            true => self.requirepass_file.is_none() && self.requirepass != other.requirepass,
            false => (setting.read)(self) != (setting.read)(other),
        };
        let settings = Config::settings().iter().filter(differs);
        settings.map(|setting| setting.key).collect()
    }

    /// Prints the configuration as TOML, with the source of each value. Reading it back gives the
    /// same configuration, except that a literal password is omitted.
    pub fn to_toml(&self) -> String {
        print::to_toml(self)
    }

    /// Where the value of a setting came from.
    pub fn origin(&self, key: &str) -> &Origin {
        self.origins.get(key).unwrap_or(&Origin::Default)
    }

    /// The members of the cluster. A node without `cluster` is the only member of its own.
    pub fn members(&self) -> BTreeMap<u64, Address> {
        if self.cluster.is_empty() {
            BTreeMap::from([(self.node_id, self.reached_at())])
        } else {
            self.cluster
                .iter()
                .map(|(id, address)| (*id, address.clone()))
                .collect()
        }
    }

    /// Returns true if the node has a peer port: it has other first members, or may grow later.
    pub fn serves_peers(&self) -> bool {
        self.cluster.len() > 1 || self.peer_bind.is_some()
    }

    /// The address at which other nodes reach this one.
    pub fn reached_at(&self) -> Address {
        let listed = self.cluster.get(self.node_id);
        if let Some(address) = self.advertise_peer.as_ref().or(listed) {
            return address.clone();
        }
        let bound = self.peer_address();
        match bound.is_wildcard() {
            true => Address::new(&self.client_address().host, bound.port),
            false => bound,
        }
    }

    /// Returns the cluster id, a hash of `cluster-name` and the list of first members. A cluster of
    /// one has no list, so its node may move.
    ///
    /// The id is stored on disk, so this function must never change. FNV-1a suffices, because the
    /// id guards against mistakes and not against attackers.
    pub fn cluster_id(&self) -> u64 {
        cluster_id(&self.cluster_name, self.cluster.iter())
    }

    /// The feature levels that this program knows.
    pub fn feature_levels(&self) -> FeatureLevels {
        let levels = FeatureLevels::OF_THIS_RELEASE;
        match self.test_feature_level {
            0 => levels,
            newest => FeatureLevels { newest, ..levels },
        }
    }

    /// The address to listen on for peers.
    pub fn peer_address(&self) -> Address {
        if let Some(address) = &self.peer_bind {
            return address.clone();
        }
        if let Some(address) = self.cluster.get(self.node_id) {
            return address.clone();
        }
        let client = &self.bind[0];
        Address::new(
            &client.host,
            client
                .port
                .checked_add(1000)
                .unwrap_or_else(|| client.port - 1000),
        )
    }

    /// The address that clients are told, by CLUSTER SLOTS and INFO.
    pub fn client_address(&self) -> Address {
        if let Some(address) = &self.advertise_client {
            return address.clone();
        }
        let first = &self.bind[0];
        if !first.is_wildcard() {
            return first.clone();
        }
        let peers = [
            self.cluster.get(self.node_id),
            self.advertise_peer.as_ref(),
            self.peer_bind.as_ref(),
        ];
        let peer = peers.into_iter().flatten().find(|peer| !peer.is_wildcard());
        Address::new(peer.map_or("127.0.0.1", |peer| &peer.host), first.port)
    }

    /// Returns true if other machines reach the client port, but no setting says by which address.
    pub(crate) fn lacks_client_host(&self) -> bool {
        self.advertise_client.is_none()
            && self.bind[0].is_wildcard()
            && self.client_address().is_loopback()
    }

    pub fn has_client_tls(&self) -> bool {
        self.tls_cert.is_some()
    }

    pub fn has_peer_tls(&self) -> bool {
        self.peer_tls_cert.is_some()
    }

    fn set(&mut self, setting: &Setting, text: &str, origin: Origin) -> Result<(), ConfigError> {
        let written = match (setting.key, text.trim()) {
            ("node-id", derive::FROM_HOST_NAME) => {
                derive::node_id_of_host().map(|id| self.node_id = id)
            }
            _ => (setting.write)(self, text),
        };
        written.map_err(|expected| Problem::BadValue {
            key: setting.key,
            value: if setting.is_secret() {
                "(hidden)".into()
            } else {
                text.into()
            },
            origin: origin.clone(),
            expected,
        })?;
        self.origins.insert(setting.key, origin);
        Ok(())
    }

    /// Puts the first line of `requirepass-file` into `requirepass`.
    fn read_password_file(&mut self) -> Result<(), ConfigError> {
        let Some(path) = &self.requirepass_file else {
            return Ok(());
        };
        let origin = self.origin("requirepass-file").clone();
        if self.requirepass.is_some() {
            let other = self.origin("requirepass").clone();
            return Err(Problem::PasswordTwice {
                file: origin,
                direct: other,
            }
            .into());
        }
        let text = std::fs::read_to_string(path).map_err(|error| Problem::PasswordFile {
            origin: origin.clone(),
            path: path.clone(),
            reason: error.to_string(),
        })?;
        let password = text.lines().next().unwrap_or_default();
        if password.is_empty() {
            return Err(Problem::PasswordFile {
                origin,
                path: path.clone(),
                reason: "its first line is empty".into(),
            }
            .into());
        }
        self.requirepass = Some(Secret::new(password));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
