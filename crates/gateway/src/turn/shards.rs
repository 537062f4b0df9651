//! Runs the node's agent, and carries out its work: see [`shards`].

use std::collections::BTreeMap;

use kv::{CommandId, SHARD_COMMON, SHARD_FEED, SHARD_LOAN, SHARD_STEP};
use shards::{Output, Overview, ShardView};

use crate::all_shards::{FOR_ALL_SHARDS, ForClients, MarkRequest};
use crate::node::{Gateway, Node};
use crate::relaying::{FOR_AGENT, FOR_RELAY, Relaying};

impl Gateway {
    /// Asks and answers the questions that concern all shards. Call it after the group has cut its snapshot.
    #[inline]
    pub fn ask_all_shards(&mut self, group: &group::Group) {
        if !self.all_shards.is_idle(self.now.mono_us) {
            self.exchange_with_all_shards(group);
        }
    }

    /// Returns the next change that [`Gateway::ask_all_shards`] has left for the group.
    #[inline]
    pub fn next_mark_request(&mut self) -> Option<MarkRequest> {
        self.all_shards.sources.requests.pop_front()
    }

    /// Takes the result of [`MarkRequest::Step`].
    pub fn mark_stepped(&mut self, id: u64, name: Option<raft::LogIndex>) {
        self.all_shards.sources.stepped(id, name);
    }

    /// Takes the result of [`MarkRequest::Take`].
    pub fn mark_taken(&mut self, id: u64, frozen: Option<kv::Frozen>) {
        self.all_shards.sources.taken(id, frozen);
    }

    /// Sends a text about this shard to nodes of other shards, for their status.
    pub fn send_bulletin(&mut self, group: &group::Group, addresses: &[String], text: &str) {
        (self.all_shards).send_bulletin(group, self.now, addresses, text);
    }

    /// Takes the newest bulletin of each shard that has sent one since the last call.
    pub fn take_bulletins(&mut self) -> BTreeMap<shards::ShardId, String> {
        std::mem::take(&mut self.all_shards.bulletins)
    }

    /// Takes a message of another shard.
    pub fn link_message(&mut self, mut bytes: Vec<u8>) {
        match bytes.pop() {
            Some(FOR_AGENT) => self.sharding.push_message(bytes),
            Some(FOR_ALL_SHARDS) => self.all_shards.receive(&bytes),
            Some(FOR_RELAY) => {
                let relaying = self
                    .relaying
                    .get_or_insert_with(|| Relaying::new(&self.config));
                relaying.inbox.extend(relay::Packet::decode(&bytes));
            }
            _ => {}
        }
    }

    /// Drops this turn's requests to other shards while this group may be a copy. They would outdate the original's.
    #[inline]
    pub fn mute_if_displaced(&mut self, group: &group::Group) {
        let relayed = self.relaying.as_mut().map(|it| &mut it.links);
        for links in relayed.into_iter().chain([&mut self.all_shards.links]) {
            if !links.is_empty() && crate::sharding::is_displaced(group) {
                links.clear();
            }
        }
    }

    /// Notes that bytes of an unfinished message have come from a peer address.
    pub fn link_sending(&mut self, address: &str) {
        if let Some(relaying) = &mut self.relaying {
            relaying.relay.link_sending(address, self.now.mono_us);
            relaying.endpoint.link_sending(address, self.now.mono_us);
        }
    }

    /// Returns the state of all shards, unless this shard's leader has been silent.
    pub fn shards_overview(&self) -> Option<&Overview> {
        self.sharding.agent.overview(self.now.mono_us)
    }

    /// Returns the peer addresses of the new shards that have told this node that they wait.
    pub fn shards_waiting(&self) -> impl Iterator<Item = &str> {
        self.sharding.agent.waiting(self.now.mono_us)
    }

    /// Tells the agent how the shell protects the client ports.
    pub fn set_protection(&mut self, protection: shards::Protection) {
        self.sharding.agent.terms_mut().protection = protection;
    }

    /// Returns the shards that promise less than another, each with the name of such a setting.
    pub fn weak_shards(&self) -> impl Iterator<Item = (shards::ShardId, &'static str)> {
        self.sharding.agent.weak_shards()
    }

    /// Returns the log time that lent or returned keys wait for, if any do.
    #[inline]
    pub fn awaited_time_ms(&self) -> Option<u64> {
        self.sharding.agent.awaited_time_ms()
    }

    /// Returns the borrowed keys for which reads of several streams wait, a few times in each lease.
    pub fn take_awaited_loans(&mut self, store: &kv::Store) -> Vec<Vec<u8>> {
        self.blocked.streams.take_report(store, self.now.mono_us)
    }

    /// Returns true if a move can go on without new input.
    #[inline]
    pub fn has_shard_work(&self) -> bool {
        self.sharding.agent.has_work()
    }

    /// Returns a shard that may still have a node of an older release, as far as this node knows.
    pub(crate) fn old_shard(&self) -> Option<&ShardView> {
        let mut views = self.shards_overview()?.shards.iter();
        views.find(|it| it.level < levels::CENSUS)
    }

    fn exchange_with_all_shards(&mut self, group: &group::Group) {
        let (now, can_pause) = (self.now, !self.holds_requests());
        let clients = (&self.sessions, &self.watchers.pubsub.reported);
        for message in self.all_shards.exchange(group, clients, now, can_pause) {
            let mut node = Node::new(self, group);
            match message {
                ForClients::Answer(from, answer) => node.take_inquiry_answer(from, &answer),
                ForClients::Inquiry(address, ask) => {
                    if let Some(answer) = node.answer_inquiry(&ask) {
                        self.all_shards.answer(group, now, &address, answer);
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
    /// Gives the agent its turn. Call it between two entries. Returns true if it has written to the open batch.
    #[inline]
    pub fn run_agent(&mut self) -> bool {
        !self
            .gateway
            .sharding
            .is_idle(self.group, self.gateway.now.mono_us)
            && self.poll_agent()
    }

    fn poll_agent(&mut self) -> bool {
        let (gateway, mut has_written) = (&mut *self.gateway, false);
        for entry in gateway.sharding.poll(self.group, gateway.now.mono_us) {
            gateway.push_step(SHARD_FEED.id, &entry);
            has_written = true;
        }
        for entry in gateway.sharding.poll_loans(self.group, gateway.now.mono_us) {
            gateway.push_step(SHARD_LOAN.id, &entry);
            has_written = true;
        }
        for output in gateway.sharding.agent.take_outputs() {
            match output {
                Output::Send { address, bytes } => gateway.sharding.links.push((address, bytes)),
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
                Output::Stop(reason) => gateway.sharding.fatal = Some(reason),
            }
        }
        has_written
    }
}
