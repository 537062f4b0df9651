//! Plans and validates a development cluster before any node starts.

use std::{
    io::Write,
    net::TcpListener,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use clap::{Args, FromArgMatches};
use server::config::{Address, Config};
use vfs::StdVfs;

use super::{
    DEV_DATA_DIRECTORY, DevArguments,
    ports::{HOST, Ports},
};
use crate::{failure::Failure, login::Login, serve::ServeArguments, status::aligned};

const DEFAULT_DIRECTORY: &str = "quorate-dev";
/// Per-node settings, which the shared flags must not contain.
const OWN_SETTINGS: &[&str] = &[
    "node-id",
    "cluster",
    "bind",
    "peer-bind",
    "admin-bind",
    "sentinel-bind",
    "advertise-client",
    "advertise-peer",
    "data-dir",
];

pub(super) struct Plan {
    pub(super) nodes: Vec<NodePlan>,
    /// The parent of all node directories.
    pub(super) directory: PathBuf,
    pub(super) login: Login,
    /// The cluster id.
    cluster: u64,
    pub(super) shutdown_timeout: Duration,
    /// If true, the directory is removed at the end, so it must start empty.
    is_ephemeral: bool,
}

#[derive(Debug, Clone)]
pub(super) struct NodePlan {
    pub(super) id: u64,
    pub(super) client: Address,
    pub(super) peer: Address,
    pub(super) admin: Address,
    /// Holds the node's log file and data directory.
    pub(super) directory: PathBuf,
    pub(super) arguments: ServeArguments,
}

impl Plan {
    /// Builds and validates the plan without changing any file.
    pub(super) fn make(arguments: &DevArguments) -> Result<Self, Failure> {
        let common = parse_serve_flags(&arguments.serve_flags)?;
        let last = u32::from(arguments.port) + u32::from(arguments.nodes) - 1;
        if arguments.port == 0 || last > u32::from(u16::MAX) {
            return Err(Failure::usage(format!(
                "--port {}: this needs ports up to {last}, and the largest is {}: choose a base from 1 to {}",
                arguments.port,
                u16::MAX,
                u16::MAX - (arguments.nodes - 1)
            )));
        }
        let directory = match (&arguments.data_dir, arguments.ephemeral) {
            (Some(path), _) => path.clone(),
            (None, true) => {
                std::env::temp_dir().join(format!("quorate-dev-{}", std::process::id()))
            }
            (None, false) => PathBuf::from(DEFAULT_DIRECTORY),
        };
        let nodes = plan_nodes(arguments, &common, &directory)?;
        let config = check_configurations(&nodes)?;
        if config.has_client_tls() {
            return Err(Failure::usage(
                "after `--`: dev does not support TLS: remove tls-cert",
            ));
        }
        let password = config
            .requirepass
            .as_ref()
            .map(|secret| secret.expose().as_bytes().to_vec());
        Ok(Self {
            nodes,
            directory,
            login: Login {
                password,
                ..Login::default()
            },
            cluster: config.cluster_id(),
            shutdown_timeout: config.shutdown_timeout,
            is_ephemeral: arguments.ephemeral,
        })
    }

    /// Fails if a required port is in use.
    pub(super) fn check_ports(&self) -> Result<(), Failure> {
        let is_single = self.nodes.len() == 1;
        for node in &self.nodes {
            for (what, address) in [
                ("clients", &node.client),
                ("peers", &node.peer),
                ("metrics", &node.admin),
            ] {
                if is_single && what == "peers" {
                    continue;
                }
                if let Err(error) = TcpListener::bind((address.host.as_str(), address.port)) {
                    let reason = match error.kind() {
                        std::io::ErrorKind::AddrInUse => "is in use".to_owned(),
                        _ => format!("cannot be used ({error})"),
                    };
                    let advice = match what {
                        "peers" => "start another cluster with another --data-dir",
                        _ => "choose other ports with --port BASE",
                    };
                    return Err(Failure::usage(format!(
                        "port {} ({what} of node {}) {reason}: free the port, or {advice}",
                        address.port, node.id
                    )));
                }
            }
        }
        Ok(())
    }

    /// Fails if the directory holds another cluster's data. A node would refuse it too, but its
    /// message would mention flags that the user never typed.
    pub(super) fn check_data(&self) -> Result<(), Failure> {
        let vfs = StdVfs::new();
        for node in &self.nodes {
            let data = node.directory.join(DEV_DATA_DIRECTORY);
            if let Ok(Some(identity)) = wal::data_dir::read_identity(&vfs, &data)
                && (identity.cluster, identity.node) != (self.cluster, node.id)
            {
                return Err(Failure::usage(format!(
                    "{} was made with other --nodes, --port or --cluster-name: use the same, or choose \
                     another --data-dir, or remove it",
                    self.directory.display()
                )));
            }
        }
        Ok(())
    }

    pub(super) fn create_directory(&self) -> Result<(), Failure> {
        if self.is_ephemeral
            && std::fs::read_dir(&self.directory).is_ok_and(|mut entries| entries.next().is_some())
        {
            return Err(Failure::usage(format!(
                "{}: --ephemeral would remove the files that are already there: name an empty directory, or omit --data-dir",
                self.directory.display()
            )));
        }
        for node in &self.nodes {
            std::fs::create_dir_all(&node.directory).map_err(|error| {
                Failure::usage(format!(
                    "{}: cannot create it: {error}",
                    node.directory.display()
                ))
            })?;
        }
        Ok(())
    }

    /// Founds the cluster if no node has data. The nodes need not ask each other then.
    pub(super) fn found(&self) -> Result<(), Failure> {
        let load = |node: &NodePlan| node.arguments.load(|_| None).map_err(Failure::usage);
        let configs: Vec<Config> = self.nodes.iter().map(load).collect::<Result<_, _>>()?;
        for config in &configs {
            if server::has_data(config).map_err(Failure::usage)? {
                return Ok(());
            }
        }
        for config in &configs {
            server::found(config).map_err(Failure::running)?;
        }
        Ok(())
    }

    pub(super) fn remove_directory(&self) {
        if let Err(error) = std::fs::remove_dir_all(&self.directory) {
            eprintln!(
                "quorate: {}: cannot remove it: {error}",
                self.directory.display()
            );
        }
    }

    /// Prints the settings of each node.
    pub(super) fn print_configurations(&self) -> Result<ExitCode, Failure> {
        for node in &self.nodes {
            let config = node.arguments.load(|_| None).map_err(Failure::usage)?;
            writeln!(
                std::io::stdout(),
                "# Node {}\n{}",
                node.id,
                config.to_toml()
            )?;
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Prints the nodes and suggests next steps.
    pub(super) fn print_table(&self, processes: &[u32], leader: u64) -> Result<(), Failure> {
        let header = ["NODE", "CLIENTS", "PEERS", "METRICS", "PID", "ROLE"];
        let mut lines = vec![header.map(str::to_owned).to_vec()];
        for (plan, process) in self.nodes.iter().zip(processes) {
            let peer = if self.nodes.len() == 1 {
                "-".into()
            } else {
                plan.peer.to_string()
            };
            lines.push(vec![
                plan.id.to_string(),
                plan.client.to_string(),
                peer,
                format!("http://{}/metrics", plan.admin),
                process.to_string(),
                if plan.id == leader {
                    "leader".into()
                } else {
                    "follower".into()
                },
            ]);
        }
        let addresses: Vec<String> = self
            .nodes
            .iter()
            .map(|node| node.client.to_string())
            .collect();
        let list = addresses.join(",");
        let port = self.nodes[0].client.port;
        let login = if self.login.password.is_some() {
            " -a PASSWORD"
        } else {
            ""
        };
        let leader_process = (1..)
            .zip(processes)
            .find(|(id, _)| *id == leader)
            .map_or(0, |(_, process)| *process);
        let text = format!(
            "\n{}\nlogs: {}/node-*/log\n\n  redis-cli -p {port}{login}\n  quorate cli --cluster {list}{login}\n  \
             quorate status --cluster {list}{login}\n  kill -9 {leader_process}   # the leader\n\n\
             Ctrl-C stops all nodes.\n",
            aligned(&lines),
            self.directory.display()
        );
        let mut output = std::io::stdout();
        output.write_all(text.as_bytes())?;
        output.flush()?;
        Ok(())
    }
}

/// Chooses the ports, the directory and the flags of each node.
fn plan_nodes(
    arguments: &DevArguments,
    common: &ServeArguments,
    directory: &Path,
) -> Result<Vec<NodePlan>, Failure> {
    let clients = arguments.port..=arguments.port + (arguments.nodes - 1);
    let directory_of = |id: u64| directory.join(format!("node-{id}"));
    let data_of = |id| directory_of(id).join(DEV_DATA_DIRECTORY);
    let data_dirs: Vec<_> = (1..=arguments.nodes.into()).map(data_of).collect();
    let mut ports = Ports::beside(clients.clone());
    let mut peers = Vec::new();
    for (id, client) in (1..).zip(clients.clone()) {
        peers.push((id, Address::new(HOST, ports.peer(id, client, &data_dirs)?)));
    }
    let members: Vec<_> = peers
        .iter()
        .map(|(id, peer)| format!("{id}={peer}"))
        .collect();
    let mut nodes = Vec::new();
    for ((id, peer), client) in peers.into_iter().zip(clients) {
        let admin = Address::new(HOST, ports.metrics(client)?);
        let client = Address::new(HOST, client);
        let mut flags = vec![
            ("node-id", id.to_string()),
            ("bind", client.to_string()),
            ("admin-bind", admin.to_string()),
            ("data-dir", data_of(id).to_string_lossy().into_owned()),
        ];
        if arguments.nodes > 1 {
            flags.push(("cluster", members.join(",")));
            flags.push(("peer-bind", peer.to_string()));
        }
        nodes.push(NodePlan {
            id,
            client,
            peer,
            admin,
            directory: directory_of(id),
            arguments: common.with_flags(flags),
        });
    }
    Ok(nodes)
}

/// Reads flags of `serve` that were given to all nodes.
fn parse_serve_flags(flags: &[String]) -> Result<ServeArguments, Failure> {
    let command = ServeArguments::augment_args(clap::Command::new("serve")).no_binary_name(true);
    let refuse = |error: clap::Error| {
        let text = error.to_string();
        let line = text.lines().next().unwrap_or_default();
        Failure::usage(format!(
            "after `--`: {}",
            line.trim_start_matches("error: ")
        ))
    };
    let matches = command.try_get_matches_from(flags).map_err(refuse)?;
    for setting in OWN_SETTINGS {
        if matches.contains_id(setting) {
            return Err(Failure::usage(format!(
                "after `--`: dev sets --{setting} itself, for each node: leave it out"
            )));
        }
    }
    ServeArguments::from_arg_matches(&matches).map_err(refuse)
}

/// Validates every node's configuration and returns the first.
fn check_configurations(nodes: &[NodePlan]) -> Result<Config, Failure> {
    let mut first = None;
    for node in nodes {
        // The children get no settings from the environment either.
        let config = node.arguments.load(|_| None).map_err(Failure::usage)?;
        first = first.or(Some(config));
    }
    Ok(first.expect("there is at least one node"))
}
