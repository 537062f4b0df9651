//! A node and clients for command tests, without a log or I/O.

use std::collections::BTreeMap;

use group::{Config, Consensus, Group, Member, NodeInfo, Now};
use raft::{ClusterId, LogIndex, NodeId, Role, Term};
use resp::{Encoder, Protocol};

use crate::client::{ClientId, ClientInfo};
use crate::commands::COMMANDS;
use crate::connection::Connection;
use crate::node::{Gateway, Node};

const STARTED: Now = Now {
    wall_ms: 1_700_000_000_000,
    mono_us: 1_000_000,
};

/// Owns the two parts that a [`Node`] borrows.
pub(crate) struct TestNode {
    pub(crate) gateway: Gateway,
    pub(crate) group: Group,
}

impl TestNode {
    /// Node 1 of one, leading.
    pub(crate) fn alone() -> Self {
        TestNode::of(1)
    }

    /// Node 1, leading, of a cluster of nodes 1 to `count` at 10.0.0.x:7000, all connected.
    pub(crate) fn of(count: u64) -> Self {
        // The log of the first release gives the node `redis-mode cluster`.
        let log = group::storage::RecoveredLog {
            feature_level: 1,
            ..Default::default()
        };
        let member = |id: u64| Member {
            peer_addr: format!("10.0.0.{id}:8000"),

            client_addr: format!("10.0.0.{id}:7000"),
            version: "0.1.0".to_owned(),
            feature_level: 1,
            connected: true,

            votes: true,

            is_alive: true,
            matched: 7,
            ..Member::default()
        };
        let mut group = Group::new(
            config(count),
            &COMMANDS,
            log,
            None,
            kv::Spill::in_memory(),
            STARTED,
        )
        .expect("a valid configuration");
        let members = (1..=count).map(|id| (NodeId(id), member(id))).collect();
        let consensus = Consensus {
            role: Role::Leader,
            term: Term(3),
            leader: Some(NodeId(1)),
            commit: LogIndex(9),
            applied: LogIndex(9),
            first: LogIndex(1),
            last: LogIndex(9),
            durable: LogIndex(9),
            leader_changes: 0,
            disk_full: false,
            is_changing: false,
        };
        group.pretend(members, consensus);
        TestNode {
            gateway: Gateway::new(&group, STARTED, None),
            group,
        }
    }

    pub(crate) fn view(&mut self) -> Node<'_> {
        Node::new(&mut self.gateway, &self.group)
    }

    pub(crate) fn connection(&mut self, client: ClientId) -> &mut Connection {
        self.gateway.connection(client)
    }

    pub(crate) fn edit_member(&mut self, id: u64, edit: impl FnOnce(&mut Member)) {
        let mut members = self.group.members().clone();
        edit(members.get_mut(&NodeId(id)).expect("a member"));
        self.group.pretend(members, *self.group.consensus());
    }

    /// Makes another node, or nobody, the leader.
    pub(crate) fn follow(&mut self, leader: Option<u64>) {
        self.group
            .pretend_to_follow(leader.map(NodeId), self.gateway.now.mono_us);
    }

    /// A client that has just connected.
    pub(crate) fn connect(&mut self) -> ClientId {
        let info = ClientInfo {
            peer_addr: format!("127.0.0.1:{}", 50_000 + self.gateway.connections.total()),
            local_addr: "10.0.0.1:7000".to_owned(),
            ..ClientInfo::default()
        };
        let client = self
            .gateway
            .connections
            .insert(info, self.gateway.now.mono_us, false);
        self.view().reset_login(client);
        client
    }

    /// A client that speaks RESP3.
    pub(crate) fn connect_resp3(&mut self) -> ClientId {
        let client = self.connect();
        self.connection(client).protocol = Protocol::Resp3;
        client
    }

    /// Runs a request, including the dispatcher's checks, and returns the escaped reply.
    pub(crate) fn reply(&mut self, client: ClientId, request: &str) -> String {
        let words = resp::split_args(request.as_bytes()).expect("a request");
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        escape(&self.reply_bytes(client, &args))
    }

    fn reply_bytes(&mut self, client: ClientId, args: &[&[u8]]) -> Vec<u8> {
        let mut reply = Vec::new();
        let connection = self.connection(client);
        let mut out = Encoder::new(&mut reply, connection.protocol);
        let spec = match crate::dispatch::find_command(args) {
            Ok(spec) => spec,
            Err(text) => {
                out.error(text);
                return reply;
            }
        };
        if !connection.is_authenticated() && !super::allowed_without_authentication(spec) {
            out.error(super::NOAUTH);
            return reply;
        }
        if connection.in_subscriber_mode() && !super::allowed_in_subscriber_mode(spec) {
            out.error(super::subscriber_mode_error(spec));
            return reply;
        }
        if let kv::Handler::Read(_) = spec.handler {
            let env = kv::ReadEnv {
                wall_ms: 0,
                seed: 0,
            };
            let outcome = self.group.store().read(spec, 0, args, &env, &mut out);
            assert_eq!(outcome, kv::ReadOutcome::Done);
            return reply;
        }
        let super::Kind::Session(command) = super::kind(spec.id) else {
            panic!("{} is no session command", spec.name)
        };
        (command.handler)(&mut self.view(), client, args, &mut out);
        reply
    }
}

/// Bytes as text: printable ASCII as it is, the rest escaped.
pub(crate) fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    for &byte in bytes {
        match byte {
            b'\r' => text.push_str("\\r"),
            b'\n' => text.push_str("\\n"),
            b'\\' => text.push_str("\\\\"),
            b' '..=b'~' => text.push(byte as char),
            _ => text.push_str(&format!("\\x{byte:02x}")),
        }
    }
    text
}

fn config(count: u64) -> Config {
    let members = (1..=count)
        .map(|id| (NodeId(id), format!("10.0.0.{id}:8000")))
        .collect::<BTreeMap<_, _>>();
    Config {
        seed: 1,
        client_addr: "10.0.0.1:7000".to_owned(),
        info: NodeInfo {
            process_id: 4_242,
            tcp_port: 7_000,
            run_id: "0".repeat(40),
            version: "0.1.0".to_owned(),
            commit: "0a1b2c3".to_owned(),
            os: "Linux test".to_owned(),
            executable: "/usr/bin/quorate".to_owned(),
            config_file: String::new(),
            data_dir: "/var/lib/quorate".to_owned(),
            started_wall_ms: STARTED.wall_ms,
            bind: "10.0.0.1:7000".to_owned(),
            lacks_client_host: false,
            cluster_name: "quorate".to_owned(),
            parameters: BTreeMap::new(),
        },
        ..Config::new(ClusterId(42), NodeId(1), members, [7; 16])
    }
}
