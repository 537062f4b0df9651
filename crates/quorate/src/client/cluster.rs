//! A client connection that fails over between nodes.
//!
//! Any node serves any command, so the client only needs a live one. It starts with the node used
//! last, then cycles through the given addresses and those that a node has named. Of a sharded
//! cluster it learns only the shard that it has reached, because another shard would answer differently.

use std::{
    sync::mpsc::{Receiver, channel},
    time::{Duration, Instant},
};

use procedures::console::CONNECT_TIMEOUT;
use resp::Value;
use server::{config::Address, status::NodeInfo};

use crate::{
    client::{ClientError, Connection, text, topology},
    login::Login,
};

/// The time that a node has for its answer before the others are tried beside it.
const HEAD_START: Duration = Duration::from_millis(200);
/// The time for which a node that has answered may leave requests unread, as it does during an election.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before all addresses are tried again.
const ROUND_PAUSE: Duration = Duration::from_millis(100);

/// The nodes of a cluster and the connection to one of them.
pub(crate) struct Cluster {
    /// Addresses to try, those that were given first. Invariant: not empty, no address twice.
    addresses: Vec<Address>,
    /// Position in `addresses` of the node used last.
    last: usize,
    login: Login,
    connection: Option<Connection>,
    connect_timeout: Duration,
    /// A node has answered before. Until then there is no failover to wait for.
    was_reached: bool,
    /// True if the last connection went to the direct port of one of several shards.
    is_direct: bool,
    /// True if the ordinary port of a shard must not fail over to a direct port, which serves only that shard.
    keeps_port: bool,
}

/// A connection to a node that answers, and what that node has said.
type Greeting = Result<(Connection, Neighbours), ClientError>;

struct Neighbours {
    /// The nodes of the same shard.
    addresses: Vec<Address>,
    is_direct: bool,
}

impl Cluster {
    /// A cluster of which these addresses are known. `addresses` is not empty.
    pub(crate) fn new(addresses: Vec<Address>, login: Login) -> Self {
        assert!(!addresses.is_empty(), "a cluster has at least one address");
        Self {
            addresses,
            last: 0,
            login,
            connection: None,
            connect_timeout: CONNECT_TIMEOUT,
            was_reached: false,
            is_direct: false,
            keeps_port: false,
        }
    }

    /// Returns the shard of another node, with the same login.
    pub(crate) fn at(&self, address: Address) -> Self {
        Self {
            connect_timeout: self.connect_timeout,
            keeps_port: self.keeps_port,
            ..Self::new(vec![address], self.login.clone())
        }
    }

    /// Sets the time for one try of all addresses.
    pub(crate) fn set_connect_timeout(&mut self, timeout: Duration) {
        self.connect_timeout = timeout;
    }

    /// Makes a connection to an ordinary port learn only of ordinary ports.
    pub(crate) fn keep_port(&mut self) {
        self.keeps_port = true;
    }

    /// Returns the connection, opening one if needed. Tries all addresses at least once, and until
    /// `patience` has passed. No request of the caller is sent.
    pub(crate) fn connect(&mut self, patience: Duration) -> Result<&mut Connection, ClientError> {
        if self.connection.as_ref().is_some_and(Connection::is_closed) {
            self.connection = None;
        }
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.find_node(patience)?,
        };
        Ok(self.connection.insert(connection))
    }

    /// Leaves a node that refuses requests, and adds it to `left`. Returns false, and keeps the
    /// connection, if no node outside of `left` answers.
    pub(crate) fn switch(&mut self, left: &mut Vec<Address>) -> bool {
        left.push(self.address().clone());
        if self.addresses.iter().all(|address| left.contains(address)) {
            return false;
        }
        let Ok((connection, neighbours)) = self.try_all(left) else {
            return false;
        };
        self.learn(neighbours);
        self.connection = Some(connection);
        true
    }

    /// Forgets all nodes and the connection. The next one goes to `address`.
    pub(crate) fn start_over_at(&mut self, address: Address) {
        (self.addresses, self.last) = (vec![address], 0);
        (self.connection, self.was_reached, self.is_direct) = (None, false, false);
    }

    /// The connection, if there is one.
    pub(crate) fn connection(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut()
    }

    /// Gives up the connection, if there is one.
    pub(crate) fn into_connection(self) -> Option<Connection> {
        self.connection
    }

    /// Drops the connection. The next attempt starts with another node.
    pub(crate) fn abandon(&mut self) {
        self.connection = None;
        self.last = (self.last + 1) % self.addresses.len();
    }

    /// Closes the connection; the next one is tried at the same node first.
    pub(crate) fn close(&mut self) {
        self.connection = None;
    }

    /// The node in use, or used last.
    pub(crate) fn address(&self) -> &Address {
        &self.addresses[self.last]
    }

    /// All addresses that are known.
    pub(crate) fn addresses(&self) -> &[Address] {
        &self.addresses
    }

    /// Returns true if the node answers `MOVED` for the keys of other shards.
    pub(crate) fn is_direct(&self) -> bool {
        self.is_direct
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    pub(crate) fn login_mut(&mut self) -> &mut Login {
        &mut self.login
    }

    pub(crate) fn login(&self) -> &Login {
        &self.login
    }

    fn find_node(&mut self, patience: Duration) -> Result<Connection, ClientError> {
        let started = Instant::now();
        let patience = match self.was_reached {
            true => patience,
            false => patience.min(self.connect_timeout),
        };
        loop {
            match self.try_all(&[]) {
                Ok((connection, neighbours)) => {
                    self.was_reached = true;
                    self.learn(neighbours);
                    return Ok(connection);
                }
                // A wrong password fails on every node, so do not retry.
                Err(error) if error.is_of_the_login() => return Err(error),
                Err(error) if started.elapsed() + ROUND_PAUSE >= patience => return Err(error),
                Err(_) => std::thread::sleep(ROUND_PAUSE),
            }
        }
    }

    /// Returns the first node in order that answers, or the first failure. Silent nodes share one deadline.
    fn try_all(&mut self, skipped: &[Address]) -> Greeting {
        let (started, within) = (Instant::now(), self.connect_timeout);
        let order: Vec<usize> = (self.last..self.addresses.len())
            .chain(0..self.last)
            .filter(|position| !skipped.contains(&self.addresses[*position]))
            .collect();
        let (mut attempts, mut first_failure) = (Vec::new(), None);
        for (step, &position) in order.iter().enumerate() {
            if attempts.len() == step {
                attempts.push(self.greet(position));
            }
            let left = || within.saturating_sub(started.elapsed());
            let answer = attempts[step].recv_timeout(HEAD_START.min(left() / 2));
            let answer = answer.or_else(|_| {
                let others = order[attempts.len()..].iter();
                attempts.extend(others.map(|&other| self.greet(other)));
                attempts[step].recv_timeout(left())
            });
            let address = self.addresses[position].clone();
            match answer.unwrap_or(Err(ClientError::TimedOut { address, within })) {
                Err(error) if !error.is_of_the_login() => {
                    first_failure = first_failure.or(Some(error))
                }
                Err(error) => return Err(error),
                Ok(greeting) => {
                    self.last = position;
                    return Ok(greeting);
                }
            }
        }
        Err(first_failure.expect("at least one address was tried"))
    }

    /// Connects to a node in a thread, and asks it for the addresses of the others. That shows that it answers: a
    /// stopped process takes connections too. A server without CLUSTER names nobody.
    fn greet(&self, position: usize) -> Receiver<Greeting> {
        let (address, login) = (self.addresses[position].clone(), self.login.clone());
        let (timeout, keeps_port) = (self.connect_timeout, self.keeps_port);
        let (sender, receiver) = channel();
        std::thread::spawn(move || {
            let greeting =
                Connection::open(&address, &login, timeout).and_then(|mut connection| {
                    let neighbours = ask_for_neighbours(&mut connection, keeps_port, timeout)?;
                    connection.set_send_timeout(SEND_TIMEOUT)?;
                    Ok((connection, neighbours))
                });
            // Nobody listens if another node was chosen.
            let _ = sender.send(greeting);
        });
        receiver
    }

    fn learn(&mut self, neighbours: Neighbours) {
        self.is_direct = neighbours.is_direct;
        self.add_addresses(neighbours.addresses);
    }

    pub(crate) fn add_addresses(&mut self, named: Vec<Address>) {
        for address in named {
            if !self.addresses.contains(&address) {
                self.addresses.push(address);
            }
        }
    }
}

/// With shards, CLUSTER NODES lists direct ports, and a plain node refuses it. Only INFO then has the ordinary ports.
fn ask_for_neighbours(
    connection: &mut Connection,
    keeps_port: bool,
    timeout: Duration,
) -> Result<Neighbours, ClientError> {
    let nodes = connection.call(&["CLUSTER", "NODES"], timeout)?;
    let is_plain =
        matches!(&nodes, Value::Error(text) if text.ends_with(b"cluster support disabled"));
    let mut nodes = topology::parse(&text(&nodes));
    let has_others = topology::keep_own_shard(&mut nodes);
    let mut addresses = topology::addresses(&nodes);
    let own = nodes.into_iter().find(|it| it.is_myself);
    let own_port = own.and_then(|it| Some(it.address?.port));
    let is_direct = has_others && own_port == Some(connection.address().port);
    if is_plain || (has_others && !is_direct && keeps_port) {
        let info = connection.call(&["INFO", "raft", "status"], timeout)?;
        let info = NodeInfo::parse(&text(&info));
        let members = info.into_iter().flat_map(|it| it.members.into_values());
        addresses = members.filter_map(|it| it.address).collect();
    }
    Ok(Neighbours {
        addresses,
        is_direct,
    })
}
