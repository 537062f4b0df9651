//! Starts a node, in an order that changes nothing if the start fails.
//!
//! 1. Read the certificates and the archive's variables, and bind every port.
//! 2. Lock and check the data directory, then raise its incarnation. Refuse a directory that is
//!    foreign, in use, too new or damaged.
//! 3. Load the newest valid snapshot and recover the log, both at once. Then build the replica.
//! 4. Start the threads and the reactor. It first applies the committed entries, while clients may
//!    already connect and wait.

mod check;
mod recover;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::{Interest, Poll, Waker};
use raft::{ClusterId, ConfState, NodeId};
use replica::founding::{LISTEN_US, must_listen};
use replica::{ClientPort, NodeInfo, OutputLimits, Replica};
use tracing::{error, info, warn};
use vfs::Vfs;
use wal::{DataDir, KnownPeers};

use crate::admin::Admin;
use crate::admin::metrics;
use crate::archive::{Archive, open_bucket};
use crate::config::reload::{Loader, Reload};
use crate::config::user_files::UserFiles;
use crate::config::{Address, Config, Origin};
use crate::data_dir::crash_marker::CrashMarker;
use crate::data_dir::identity::Identity;
use crate::data_dir::ownership;
use crate::data_dir::receipt::Receipts;
use crate::disk::{Disk, DiskMetrics, GuardedVfs, OnFailure};
use crate::error::ServeError;
use crate::follow::Links;
use crate::migrate::Migrations;
use crate::net::tokens::Source;
use crate::net::transport::PeerTls;
use crate::os::clock::{Clock, wall_ms};
use crate::os::signals::{ExitOnStop, Signals};
use crate::os::supervisor::{self, Loading};
use crate::os::{descriptors, host};
use crate::peer::codec::Scope;
use crate::peer::handshake::{
    Hello, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Purpose, RefusalReason,
};
use crate::peer::{PeerSettings, Peers};
use crate::ports::listener::{self, Listener, LocalListener};
use crate::ports::tls::{CertificateMetrics, NodeTls, Renewal};
use crate::reactor::{Clients, Copies, Parts, Reactor, Stopper};
use crate::snapshots::{SnapshotSettings, Snapshots};
use crate::status::progress;
use crate::status::{Observer, Published};
use crate::{GROUP, VERSION};

pub use self::check::{check, check_certificate_files, is_running};
use self::recover::{Storage, choose_vfs, open_storage};

/// The minimum idle timeout of a peer connection.
const PEER_IDLE_MIN: Duration = Duration::from_secs(2);

/// The idle timeout in election timeouts, if that is longer.
const PEER_IDLE_ELECTIONS: u32 = 10;

/// Log segments allowed beyond the needed data: the oldest, the active one, a prepared one, and one
/// for unused segment ends.
const SPARE_SEGMENTS: u64 = 4;

/// The limit on unapplied batches, as a multiple of the maximum entry size.
const UNAPPLIED_ENTRIES: usize = 4;

/// Caps that limit at one entry plus this many bytes when entries may be very large.
const UNAPPLIED_EXTRA_BYTES: usize = 96 << 20;

/// Options for a process that embeds a node. [`serve`](crate::serve) uses the defaults.
pub struct Options {
    /// Overrides the configured file system. Tests use one in memory.
    pub vfs: Option<Arc<dyn Vfs>>,
    /// If true, SIGTERM and SIGINT stop the node. Only one node per process can set this.
    pub has_signals: bool,
    pub on_failure: OnFailure,
    /// Bound sockets to serve clients on, instead of binding `bind`.
    pub client_listeners: Option<Vec<TcpListener>>,
    /// Bound sockets to use instead of binding `peer-bind`. They let a test know all ports before
    /// it starts a node.
    pub peer_listeners: Option<Vec<TcpListener>>,
    /// Reads the configuration again on SIGHUP.
    pub loader: Option<Loader>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            vfs: None,
            has_signals: true,
            on_failure: OnFailure::Exit,
            client_listeners: None,
            peer_listeners: None,
            loader: None,
        }
    }
}

impl std::fmt::Debug for Options {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Options")
            .field("has_vfs", &self.vfs.is_some())
            .field("has_signals", &self.has_signals)
            .field("on_failure", &self.on_failure)
            .finish_non_exhaustive()
    }
}

/// A node that is ready to run.
#[derive(Debug)]
pub struct Server {
    reactor: Reactor,
    stopper: Stopper,
    client_addrs: Vec<SocketAddr>,
    direct_addrs: Vec<SocketAddr>,
    admin_addrs: Vec<SocketAddr>,
    _crash_marker: Option<CrashMarker>,
    /// Locked until the node has stopped.
    data_dir: DataDir,
    _admin: Option<Admin>,
}

/// The sockets that were bound before anything else was done.
struct Bound {
    clients: Vec<TcpListener>,
    local: Option<LocalListener>,
    sentinel: Vec<TcpListener>,
    direct: Vec<TcpListener>,
    peers: Vec<TcpListener>,
    admin: Vec<TcpListener>,
    tls: NodeTls,
}

/// Random values drawn at startup.
struct Drawn {
    seed: u64,
    process: u64,
    directory: u64,
    cluster_secret: [u8; 16],
    run_id: [u8; 20],
}

impl Server {
    /// Does everything up to the first turn of the reactor.
    ///
    /// # Errors
    /// For every reason not to start; see [`ServeError`].
    pub fn start(config: &Config, mut options: Options) -> Result<Server, ServeError> {
        let started = Instant::now();
        let loading = Loading::begin();
        let exit_on_stop = options.has_signals.then(ExitOnStop::install).transpose();
        let exit_on_stop = exit_on_stop.map_err(ServeError::system("handle signals"))?;
        descriptors::raise_limit();
        let bucket = open_bucket(config)?;
        let bound = Bound::new(config, &mut options)?;
        // Start the admin port first, so liveness probes succeed while a long log is read.
        let disk_metrics = DiskMetrics::new();
        let published = Published::new("the log is being read");
        let certificate_metrics = CertificateMetrics::default();
        let admin = start_admin(
            &bound.admin,
            &published,
            &disk_metrics,
            &certificate_metrics,
        )?;
        let client_addrs = addresses(&bound.clients)?;
        let sentinel = config.sentinel(&addresses(&bound.sentinel)?);
        let direct_addrs = addresses(&bound.direct)?;
        let admin_addrs = addresses(&bound.admin)?;
        let has_real_files = options.vfs.is_none();
        let vfs = options
            .vfs
            .take()
            .unwrap_or_else(|| choose_vfs(config.test_vfs));
        let report_wait = progress::space_reporter(&published, &config.data_dir);
        let vfs = GuardedVfs::new(vfs, &config.data_dir, report_wait);
        let identity = Identity::of(config, &vfs)?;
        let cluster = ClusterId(identity.cluster);
        let mut data_dir = DataDir::open(
            Arc::new(vfs.clone()),
            &config.data_dir,
            cluster.0,
            identity.node,
        )?;
        let drawn = Drawn::new()?;
        let directory = data_dir.directory_id(drawn.directory)?;
        let known = data_dir
            .take_known_peers()
            .expect("the directory was opened here, and its memory is taken once");
        let Storage {
            snapshots,
            log,
            recovered,
            places,
            addresses,
            feature_level,
            founders,
            is_new,
            is_healed,
        } = open_storage(config, cluster, &vfs, &mut data_dir, &published)?;
        if is_healed {
            disk_metrics.count_damage();
        }

        identity.prove(config, founders)?;
        if identity.is_unwritten {
            identity.charter().write(&vfs, &config.data_dir)?;
        }
        if has_real_files {
            ownership::make_private(&config.data_dir);
        }
        let conf = conf_found(&identity, &recovered, &snapshots);
        check_peer_port(config, &identity, &conf)?;
        if is_new && !identity.is_joined {
            info!(
                "new, empty cluster founded in {}",
                config.data_dir.display()
            );
        }
        let listens = !is_new && must_listen(&conf, NodeId(identity.node), config.serves_peers());

        let clock = Clock::new();
        let replica_config = replica_config(config, &identity, &data_dir, &drawn, &client_addrs);
        let replica_config = replica::Config {
            addresses,
            feature_level_found: feature_level,
            sentinel,
            direct_addr: config.direct_address(&direct_addrs),
            shard_of: config.shard_of.as_ref().map(Address::to_string),
            ..replica_config
        };
        let hello = hello(
            config,
            &identity,
            &data_dir,
            &drawn,
            &replica_config,
            directory,
        );
        let loaded = snapshots.choice.state.as_ref();
        let loaded = loaded.map(|state| (state.meta.last, state.bytes));
        let mut replica = Replica::new(
            replica_config,
            recovered,
            snapshots.choice.state,
            clock.now(),
        )?;
        replica.configure_cluster(config.cluster_settings());
        replica.configure_node(output_limits(config), config.parameters.checked());
        replica.log_recovered(&places);
        let receipts = match has_real_files {
            true => Receipts::open(&config.data_dir, directory, &mut replica),
            false => Receipts::default(),
        };
        let crash_marker = has_real_files.then(|| {
            let (position, applied) = (replica.apply_position(), replica.metrics().applied_index);
            CrashMarker::start(&config.data_dir, position, applied, options.has_signals)
        });

        let poll = Poll::new().map_err(ServeError::system("create an event queue"))?;
        let waker = Waker::new(poll.registry(), Source::Waker.token())
            .map_err(ServeError::system("create an event queue"))?;
        let waker = Arc::new(waker);
        let disk = Disk::start(log, Arc::clone(&waker), options.on_failure, disk_metrics)
            .map_err(ServeError::system("start the disk thread"))?;
        let snapshots = Snapshots::start(
            snapshot_settings(config, cluster),
            snapshots.directory,
            loaded,
            disk.syncs(),
            Arc::clone(&waker),
        )
        .map_err(ServeError::system("start the thread for snapshots"))?;
        let stopper = Stopper::new(Arc::clone(&waker));
        let copies = Copies::new(Arc::clone(&waker));
        let migrations = Migrations::new(Arc::clone(&waker));
        let archive = bucket.map(|bucket| Archive::new(bucket, Arc::clone(&waker)));
        let signals = match options.has_signals {
            true => Some(install_signals(&poll)?),
            false => None,
        };
        drop(exit_on_stop);
        let registry = poll
            .registry()
            .try_clone()
            .map_err(ServeError::system("share the event queue"))?;
        let links = Links::new(config, Arc::clone(&waker), drawn.process);
        let peers = Peers::new(
            peer_settings(
                config,
                &identity,
                hello,
                bound.tls.peers.clone(),
                drawn.seed,
                known,
            ),
            registry,
            waker,
        );
        info!(
            version = VERSION, commit = crate::release::commit(),
            node = identity.node, cluster = %identity.cluster_name,
            cluster_id = %format_args!("{:016x}", cluster.0), members = identity.members.len(),
            clients = ?client_addrs, admin = ?admin_addrs, incarnation = data_dir.incarnation(),
            data_dir = %config.data_dir.display(), process = std::process::id(),
            took_ms = started.elapsed().as_millis() as u64, "started"
        );
        let mut serves_clients_from_us = 0;
        if listens {
            info!(
                "this node is the only voter: it listens for other members before it serves clients"
            );
            serves_clients_from_us = clock.now().mono_us + LISTEN_US;
        }
        let mut client_listeners = register(&poll, bound.clients, Source::ClientListener)?;
        if let Some(local) = bound.local {
            let source = Source::ClientListener(client_listeners.len());
            let listener = Listener::register_local(local, poll.registry(), source)
                .map_err(ServeError::system("watch a listening socket"))?;
            client_listeners.push(listener);
        }
        for (sockets, port) in [
            (bound.sentinel, ClientPort::Sentinel),
            (bound.direct, ClientPort::Direct),
        ] {
            let first = client_listeners.len();
            let listeners = register(&poll, sockets, |it| Source::ClientListener(first + it))?;
            client_listeners.extend(listeners.into_iter().map(|it| it.for_port(port)));
        }
        let reactor = Reactor::new(Parts {
            user_files: UserFiles::start(config, &mut replica)
                .map_err(ServeError::system("start the thread for users"))?,
            observer: Observer::new(config, &admin_addrs, &certificate_metrics),
            clock,
            serves_clients_from_us,
            replica,
            clients: Clients::new(bound.tls.clients.clone(), receipts),
            client_listeners,
            peers,
            peer_listeners: register(&poll, bound.peers, |_| Source::PeerListener)?,
            links,
            disk,
            snapshots,
            archive,
            copies,
            renewal: Renewal::start(config, certificate_metrics)
                .map_err(ServeError::system("start the thread for certificates"))?,
            reload: options
                .loader
                .map(|loader| Reload::start(config.clone(), loader))
                .transpose()
                .map_err(ServeError::system("start the thread for settings"))?,
            migrations,
            signals,
            stopper: stopper.clone(),
            published,
            on_failure: options.on_failure,
            tick: config.tick,
            shutdown_timeout: config.shutdown_timeout,
            memory_reserve_bytes: config.memory_reserve.map(|size| size.0),
            poll,
        });
        drop(loading);
        supervisor::ready("serving");
        Ok(Server {
            reactor,
            stopper,
            client_addrs,
            direct_addrs,
            admin_addrs,
            _crash_marker: crash_marker.flatten(),
            data_dir,
            _admin: admin,
        })
    }

    /// Runs the node on this thread until it is asked to stop.
    ///
    /// # Errors
    /// If the node cannot continue. With [`OnFailure::Exit`], a disk that fails ends the process instead.
    pub fn run(mut self) -> Result<(), ServeError> {
        let result = self.reactor.run();
        if let Err(ServeError::Outdated(refused)) = &result
            && refused.reason == RefusalReason::DataLost
        {
            error!("this node stops, and its data directory is not used again");
            self.data_dir.set_outdated()?;
        }
        if let Err(ServeError::Removed(_)) = &result {
            self.data_dir.set_removed()?;
        }
        result
    }

    /// Stops the node from another thread.
    pub fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    pub fn client_addrs(&self) -> &[SocketAddr] {
        &self.client_addrs
    }

    pub fn direct_addrs(&self) -> &[SocketAddr] {
        &self.direct_addrs
    }

    pub fn admin_addrs(&self) -> &[SocketAddr] {
        &self.admin_addrs
    }
}

impl Bound {
    fn new(config: &Config, options: &mut Options) -> Result<Bound, ServeError> {
        Bound::with_tls(config, options, NodeTls::load(config)?)
    }

    fn with_tls(config: &Config, options: &mut Options, tls: NodeTls) -> Result<Bound, ServeError> {
        let clients = match options.client_listeners.take() {
            Some(listeners) => nonblocking(listeners)?,
            None => bind_all("bind", &config.bind)?,
        };
        let peers = match options.peer_listeners.take() {
            Some(listeners) => nonblocking(listeners)?,
            None if !config.serves_peers() => Vec::new(),
            None => listener::bind("peer-bind", &config.peer_address())?,
        };
        let sentinel = bind_all("sentinel-bind", config.sentinel_bind.as_slice())?;
        let direct = bind_all("direct-bind", config.direct_bind.as_slice())?;
        let local = config.unixsocket.as_ref();
        let local = local.map(|path| LocalListener::bind(path, config.unixsocketperm));
        Ok(Bound {
            clients,
            local: local.transpose()?,
            sentinel,
            direct,
            peers,
            admin: bind_admin(config)?,
            tls,
        })
    }
}

pub(crate) fn bind_admin(config: &Config) -> Result<Vec<TcpListener>, ServeError> {
    let address = config.admin_bind.as_ref();
    address.map_or_else(
        || Ok(Vec::new()),
        |address| listener::bind("admin-bind", address),
    )
}

/// Serves the admin port, if there is one.
pub(crate) fn start_admin(
    listeners: &[TcpListener],
    published: &Arc<Published>,
    disk_metrics: &DiskMetrics,
    certificate_metrics: &CertificateMetrics,
) -> Result<Option<Admin>, ServeError> {
    if listeners.is_empty() {
        return Ok(None);
    }
    let registry = metrics::registry(published, disk_metrics, certificate_metrics);
    let listeners = listeners.iter().map(TcpListener::try_clone);
    let admin = listeners
        .collect::<Result<Vec<_>, _>>()
        .and_then(|listeners| Admin::start(listeners, registry, Arc::clone(published)));
    admin
        .map(Some)
        .map_err(ServeError::system("serve the admin port"))
}

impl Drawn {
    fn new() -> Result<Drawn, ServeError> {
        let mut bytes = [0; 60];
        getrandom::fill(&mut bytes).map_err(|error| ServeError::System {
            what: "draw random numbers",
            source: std::io::Error::other(error.to_string()),
        })?;
        let (seed, rest) = take(&bytes);
        let (process, rest) = take(rest);
        let (directory, rest) = take(rest);
        let (cluster_secret, rest) = take(rest);
        let (run_id, _) = take(rest);
        Ok(Drawn {
            seed: u64::from_le_bytes(seed),
            process: u64::from_le_bytes(process),
            directory: u64::from_le_bytes(directory),
            cluster_secret,
            run_id,
        })
    }
}

/// The first `N` of the bytes, and the rest.
fn take<const N: usize>(bytes: &[u8]) -> ([u8; N], &[u8]) {
    let (first, rest) = bytes
        .split_first_chunk()
        .expect("as many bytes were drawn as are taken");
    (*first, rest)
}

fn bind_all(setting: &'static str, addresses: &[Address]) -> Result<Vec<TcpListener>, ServeError> {
    let mut listeners = Vec::new();
    for address in addresses {
        listeners.extend(listener::bind(setting, address)?);
    }
    // Leave one slot for the unix socket.
    listeners.truncate(Source::CLIENT_LISTENERS_MAX / 2);
    Ok(listeners)
}

fn nonblocking(listeners: Vec<TcpListener>) -> Result<Vec<TcpListener>, ServeError> {
    for listener in &listeners {
        listener
            .set_nonblocking(true)
            .map_err(ServeError::system("make a socket non-blocking"))?;
    }
    Ok(listeners)
}

fn addresses(listeners: &[TcpListener]) -> Result<Vec<SocketAddr>, ServeError> {
    let addresses = listeners.iter().map(TcpListener::local_addr);
    addresses
        .collect::<Result<_, _>>()
        .map_err(ServeError::system("read a socket's address"))
}

fn register(
    poll: &Poll,
    sockets: Vec<TcpListener>,
    source: impl Fn(usize) -> Source,
) -> Result<Vec<Listener>, ServeError> {
    let listeners = sockets
        .into_iter()
        .enumerate()
        .map(|(index, socket)| Listener::register(socket, poll.registry(), source(index)));
    listeners
        .collect::<Result<_, _>>()
        .map_err(ServeError::system("watch a listening socket"))
}

fn install_signals(poll: &Poll) -> Result<Signals, ServeError> {
    let install = || {
        let mut signals = Signals::install()?;
        let token = Source::Signals.token();
        poll.registry()
            .register(signals.source(), token, Interest::READABLE)?;
        Ok(signals)
    };
    install().map_err(ServeError::system("handle signals"))
}

fn replica_config(
    config: &Config,
    identity: &Identity,
    data_dir: &DataDir,
    drawn: &Drawn,
    client_addrs: &[SocketAddr],
) -> replica::Config {
    let announced = announced_address(config, client_addrs);
    let entry_bytes = config.max_entry_size.bytes();
    let clients_max = config.max_clients as usize;
    let clients_possible = descriptors::clients_possible().min(clients_max);
    if clients_possible < clients_max {
        warn!(
            clients = clients_possible,
            wanted = clients_max,
            "the limit of open files allows fewer clients than max-clients"
        );
    }
    let members = identity.members.clone();
    replica::Config {
        group: GROUP,
        incarnation: data_dir.incarnation(),
        feature_levels: config.feature_levels(),
        feature_level_max: config.feature_level_max,
        is_joined: identity.is_joined,
        serves_peers: config.serves_peers(),
        tick_ms: millis(config.tick),
        election_timeout_ms: millis(config.election_timeout),
        heartbeat_ms: millis(config.heartbeat_interval),
        notice_delay_us: 1_000,
        seed: drawn.seed,
        request_timeout_ms: millis(config.request_timeout),
        entry_bytes_max: entry_bytes,
        batch_bytes_max: config.max_batch_size.bytes(),
        unapplied_bytes_max: (entry_bytes * UNAPPLIED_ENTRIES)
            .min(entry_bytes + UNAPPLIED_EXTRA_BYTES),
        snapshot_log_bytes_min: config.snapshot_log_size_min.0,
        snapshot_log_bytes_max: config.snapshot_log_size_max.0,
        snapshot_state_percent: config.snapshot_log_percent.into(),
        state_check_entries: config.state_check_entries.into(),
        log_tail_bytes: config.log_tail_size.0,
        archive: config.uploader(),
        clients_max: clients_possible,
        output_bytes_max: config.client_output_limit.bytes(),
        requirepass: config
            .requirepass
            .as_ref()
            .map(|password| password.expose().to_owned()),
        client_addr: announced.to_string(),
        info: node_info(config, identity, drawn, announced.port),
        ..replica::Config::new(
            ClusterId(identity.cluster),
            NodeId(identity.node),
            members,
            drawn.cluster_secret,
        )
    }
}

fn node_info(config: &Config, identity: &Identity, drawn: &Drawn, tcp_port: u16) -> NodeInfo {
    let path_text = |path: std::io::Result<PathBuf>| {
        path.map(|path| path.display().to_string())
            .unwrap_or_default()
    };
    NodeInfo {
        process_id: std::process::id(),
        tcp_port,
        run_id: drawn
            .run_id
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect(),
        version: VERSION.into(),
        commit: crate::release::commit().into(),
        os: host::os_name(),
        executable: path_text(std::env::current_exe()),
        config_file: config_file(config),
        data_dir: path_text(std::path::absolute(&config.data_dir)),
        started_wall_ms: wall_ms(),
        bind: join(&config.bind),
        lacks_client_host: config.lacks_client_host(),
        cluster_name: identity.cluster_name.clone(),
        parameters: config.redis_parameters(),
    }
}

/// The file that settings came from, if any did.
fn config_file(config: &Config) -> String {
    let origins = Config::settings()
        .iter()
        .map(|setting| config.origin(setting.key));
    let mut files = origins.filter_map(|origin| match origin {
        Origin::File { path, .. } => Some(path.display().to_string()),
        _ => None,
    });
    files.next().unwrap_or_default()
}

fn join(addresses: &[Address]) -> String {
    let texts: Vec<String> = addresses.iter().map(Address::to_string).collect();
    texts.join(" ")
}

/// Returns the address to announce to clients, with the actual port if the system chose it.
fn announced_address(config: &Config, client_addrs: &[SocketAddr]) -> Address {
    let mut announced = config.client_address();
    if announced.port == 0
        && let Some(bound) = client_addrs.first()
    {
        announced.port = bound.port();
    }
    announced
}

fn hello(
    config: &Config,
    identity: &Identity,
    data_dir: &DataDir,
    drawn: &Drawn,
    replica_config: &replica::Config,
    directory: u64,
) -> Hello {
    Hello {
        protocol_version: PROTOCOL_VERSION,
        protocol_version_min: PROTOCOL_VERSION_MIN,
        cluster: ClusterId(identity.cluster),
        cluster_name: identity.cluster_name.clone(),
        node: NodeId(identity.node),
        target: NodeId(0),
        purpose: Purpose::Messages,
        incarnation: data_dir.incarnation(),
        process: drawn.process,
        directory,
        client_addr: replica_config.client_addr.clone(),
        sentinel_port: replica_config.sentinel.port,
        direct_addr: replica_config.direct_addr.clone(),
        peer_addr: match config.serves_peers() {
            true => identity.peer_addr(),
            false => String::new(),
        },
        version: crate::release::version_with_commit(),
        levels: config.feature_levels(),
        history: 0,
        remembered: None,
    }
}

fn peer_settings(
    config: &Config,
    identity: &Identity,
    hello: Hello,
    tls: Option<PeerTls>,
    seed: u64,
    known: KnownPeers,
) -> PeerSettings {
    let idle = (config.election_timeout * PEER_IDLE_ELECTIONS).max(PEER_IDLE_MIN);
    PeerSettings {
        scope: Scope {
            cluster: hello.cluster,
            group: GROUP,
        },
        hello,
        members: identity.members.clone(),
        hints: config
            .cluster
            .iter()
            .map(|(id, address)| (NodeId(*id), address.to_string()))
            .collect(),
        tls,
        compression: config.peer_compression,
        idle_timeout_us: micros(idle),
        entry_bytes_max: config.max_entry_size.bytes(),
        seed,
        known,
    }
}

fn snapshot_settings(config: &Config, cluster: ClusterId) -> SnapshotSettings {
    SnapshotSettings {
        scope: Scope {
            cluster,
            group: GROUP,
        },
        compresses: config.snapshot_compression,
        bytes_per_second: config.snapshot_bytes_per_second.0,
        log_percent: config.snapshot_log_percent.into(),
        log_bytes_min: config.snapshot_log_size_min.0,
        log_bytes_max: config.snapshot_log_size_max.0,
        log_bytes_spare: config.log_tail_size.0 + SPARE_SEGMENTS * config.wal_segment_size.0,
        send_bytes_per_second: config.snapshot_send_bytes_per_second.0,
        scrub_bytes_per_second: config.scrub_bytes_per_second.0,
    }
}

/// Finds the membership in the log, the snapshot or the list of founders, in that order. It is
/// empty for a node that has joined and has no log yet.
fn conf_found(
    identity: &Identity,
    recovered: &raft::Recovered,
    snapshots: &crate::snapshots::Start,
) -> ConfState {
    let of_log = recovered.confs.last().map(|(_, conf)| conf);
    let loaded = snapshots.choice.state.as_ref();
    match of_log.or(loaded.map(|loaded| &loaded.meta.conf)) {
        Some(conf) => conf.clone(),
        None if identity.is_joined => ConfState::default(),
        None => ConfState::of_voters(identity.members.keys().copied()),
    }
}

/// Binds and releases the node's ports, to report a conflict before anything is changed.
pub(crate) fn check_ports(config: &Config) -> Result<(), ServeError> {
    Bound::new(config, &mut Options::default()).map(drop)
}

/// Refuses a node that has peers but no peer port.
fn check_peer_port(
    config: &Config,
    identity: &Identity,
    conf: &ConfState,
) -> Result<(), ServeError> {
    let node = NodeId(identity.node);
    let has_peers = conf.members().iter().any(|id| *id != node);
    if has_peers && !config.serves_peers() {
        return Err(ServeError::NoPeerPort {
            node: identity.node,
        });
    }
    Ok(())
}

fn output_limits(config: &Config) -> OutputLimits {
    OutputLimits::new(config.client_output_limit.bytes()).with_soft_limit(
        config.client_output_soft_limit.bytes(),
        micros(config.client_output_soft_time),
    )
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
