//! Keeps the [nodes whose certificates are accepted](KnownNodes) up to date.
//!
//! A node that was down may not know the present leader, and a new shard knows only one node of the first. So after a
//! refusal, a thread asks the known nodes for their members. The refused node dials again by itself.
//!
//! A node accepts the address that a question names. So the node that adds a shard introduces that shard to the others
//! with a question in its name. Otherwise they would refuse the new shard's own questions.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use raft::NodeId;
use tracing::warn;

use super::Peers;
use super::handshake::{Hello, Purpose};
use super::question::Connection;
use crate::net::known_nodes::KnownNodes;

/// The least time between two rounds of questions.
const INTERVAL_US: u64 = 1_000_000;

/// The last round of questions, with the time of its start.
pub(super) type Questions = Option<(JoinHandle<()>, u64)>;

impl Peers {
    /// Accepts the certificates of the nodes at these peer addresses.
    pub(crate) fn know(&self, addresses: impl IntoIterator<Item = impl AsRef<str>>) {
        if let Some(known) = self.known_nodes() {
            known.add(addresses);
        }
    }

    /// Accepts a node that this one dials, because the answer comes on a connection of that node.
    pub(super) fn introduce(&mut self, address: &str) {
        if self.known_nodes().is_some_and(|it| it.add([address])) {
            self.newcomer = Some(address.to_owned());
        }
    }

    pub(super) fn ask_about_strangers(&mut self, now_us: u64) {
        let is_busy =
            |it: &(JoinHandle<()>, u64)| !it.0.is_finished() || now_us < it.1 + INTERVAL_US;
        if self.questions.as_ref().is_some_and(is_busy) {
            return;
        }
        let is_due = |it: &&Arc<KnownNodes>| self.newcomer.is_some() || it.take_refusal();
        let Some(known) = self.known_nodes().filter(is_due).cloned() else {
            return;
        };
        let own = self.context.hello.peer_addr.clone();
        let client = self.context.tls.as_ref().and_then(|it| it.client.clone());
        let question = Hello {
            purpose: Purpose::Question,
            target: NodeId(0),
            incarnation: 0,
            peer_addr: self.newcomer.take().unwrap_or_else(|| own.clone()),
            ..self.context.hello.clone()
        };
        let ask_all = move || {
            let addresses = known.addresses();
            let is_other = |it: &&String| **it != own && **it != question.peer_addr;
            for address in addresses.iter().filter(is_other) {
                let answer = Connection::dial(address, client.as_ref())
                    .and_then(|mut it| it.ask(question.clone()));
                if let Some(cluster) = answer.ok().and_then(|it| it.cluster) {
                    known.add(cluster.members.values().map(|it| &it.peer_addr));
                }
            }
        };
        match thread::Builder::new().name("members".into()).spawn(ask_all) {
            Ok(thread) => self.questions = Some((thread, now_us)),
            Err(error) => warn!(%error, "cannot ask the other nodes for their members"),
        }
    }

    pub(super) fn known_nodes(&self) -> Option<&Arc<KnownNodes>> {
        self.context.tls.as_ref().map(|it| &it.known)
    }
}
