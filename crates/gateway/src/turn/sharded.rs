//! Runs the node's agent, and carries out its work: see [`shards`].

mod common;
mod relay;
mod sequels;

use kv::{CommandId, SHARD_COMMON, SHARD_FEED, SHARD_LOAN, SHARD_STEP};
use shards::Output;

use crate::node::{Gateway, Node};
use crate::sharded::all_shards::ForClients;

impl Gateway {
    /// Takes a message that a node of any shard has sent on a link.
    pub fn link_message(&mut self, bytes: Vec<u8>) {
        self.sharded.receive(&self.config, bytes);
    }

    /// Notes that a part of a message of `message_bytes` has come from a peer address. Without this call, a large
    /// message on a slow link looks like silence.
    pub fn link_sending(&mut self, address: &str, message_bytes: usize) {
        if message_bytes >= raft::Raft::LARGE_MESSAGE_BYTES {
            self.sharded.link_sending(address, self.now.mono_us);
        }
    }

    /// Asks and answers the questions that concern all shards. Call it after the group has cut its snapshot.
    #[inline]
    pub fn ask_all_shards(&mut self, group: &group::Group) {
        if !self.sharded.all_shards.is_idle(self.now.mono_us) {
            self.exchange_with_all_shards(group);
        }
    }

    /// Sends a text about this shard to nodes of other shards, for their status.
    pub fn send_bulletin(&mut self, group: &group::Group, addresses: &[String], text: &str) {
        (self.sharded.all_shards).send_bulletin(group, self.now, addresses, text);
    }

    /// Returns the peer addresses of the new shards that have told this node that they wait.
    pub fn shards_waiting(&self) -> impl Iterator<Item = &str> {
        self.sharded.agent.waiting(self.now.mono_us)
    }

    /// Returns the borrowed keys for which reads of several streams wait, a few times in each lease.
    pub fn take_awaited_loans(&mut self, store: &kv::Store) -> Vec<Vec<u8>> {
        self.blocked.streams.take_report(store, self.now.mono_us)
    }

    fn exchange_with_all_shards(&mut self, group: &group::Group) {
        let (now, can_pause) = (self.now, !self.holds_requests());
        let clients = (&self.connections, &self.watchers.pubsub.reported);
        for message in self
            .sharded
            .all_shards
            .exchange(group, clients, now, can_pause)
        {
            let mut node = Node::new(self, group);
            match message {
                ForClients::Answer(from, answer) => node.take_inquiry_answer(from, &answer),
                ForClients::Inquiry(address, ask) => {
                    if let Some(answer) = node.answer_inquiry(&ask) {
                        self.sharded.all_shards.answer(group, now, &address, answer);
                    }
                }
            }
        }
    }

    /// Adds a step to the open batch. The agent proposes it again if it is lost.
    pub(crate) fn push_step(&mut self, id: CommandId, step: &[u8]) {
        // A leader that refuses a large step must not refuse the clients' writes with it.
        let is_large = self.outbox.gathering().bytes() + step.len() > self.config.batch_bytes_max;
        if is_large {
            self.outbox.close_batch(self.now.mono_us, self.timeout_us());
        }
        self.outbox.push_own(id, [&[][..], step].into_iter());
    }
}

impl Node<'_> {
    /// Delivers the messages of other shards, and sends this shard's. No command may be paused.
    #[inline]
    pub fn run_broadcast(&mut self) {
        if self.group.store().shards().is_sharded() {
            let gateway = &mut *self.gateway;
            let clients = (&mut gateway.watchers, &mut gateway.connections);
            let wants_positions = gateway.sidecars.wants_positions(self.group);
            (gateway.sharded).run_broadcast(
                (self.group, wants_positions),
                clients,
                gateway.now.mono_us,
            );
        }
    }

    /// Gives the agent its turn. Call it between two entries. Returns true if it has written to the open batch.
    #[inline]
    pub fn run_agent(&mut self) -> bool {
        !self
            .gateway
            .sharded
            .is_idle(self.group, self.gateway.now.mono_us)
            && self.poll_agent()
    }

    fn poll_agent(&mut self) -> bool {
        let (gateway, mut has_written) = (&mut *self.gateway, false);
        for entry in gateway.sharded.poll(self.group, gateway.now.mono_us) {
            gateway.push_step(SHARD_FEED.id, &entry);
            has_written = true;
        }
        for entry in gateway.sharded.poll_loans(self.group, gateway.now.mono_us) {
            gateway.push_step(SHARD_LOAN.id, &entry);
            has_written = true;
        }
        for output in gateway.sharded.agent.take_outputs() {
            match output {
                Output::Send { address, bytes } => gateway.sharded.links.push((address, bytes)),
                Output::Step(step) => {
                    gateway.push_step(SHARD_STEP.id, &step);
                    has_written = true;
                }
                Output::Answer { token, result } => gateway.answer_shard_request(token, result),
                Output::Common(entry) => {
                    gateway.push_step(SHARD_COMMON.id, &entry);
                    has_written = true;
                }
                Output::Reply {
                    token,
                    reply,
                    has_effect,
                } => Node::new(gateway, self.group).answer_change(token, &reply, has_effect),
                Output::Stop(reason) => gateway.sharded.fatal = Some(reason),
            }
        }
        has_written
    }
}
