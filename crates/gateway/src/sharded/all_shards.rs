//! Asks all shards for the answers that the relay cannot join: the counts of INFO, one RDB file, and clients.
//!
//! INFO and PUBLISH must answer although a shard is down. A copy needs the leader of each shard, and CLIENT LIST
//! every node. So they use their own messages. Links may lose those, and a [round](crate::round) repeats a question.
//! The same messages carry the *bulletins* in which a shard describes itself for the status of the others.
//!
//! | module | job |
//! |---|---|
//! | `census` | adds up the keys and scripts of all shards |
//! | `collector` | freezes all shards at one moment for a client, and then reads them in turn |
//! | `sources` | a leader's frozen states, which collectors read |
//! | `subscribers` | tells every node how many subscribers the other shards have |
//! | `wire` | the messages |

mod census;
mod collector;
mod sources;
mod subscribers;
mod wire;

use std::collections::BTreeMap;

use group::{AskSubscribers, Group, Now, Subscribers};
use raft::{NodeId, Random};
use shards::ShardId;

use crate::client::ClientId;
use crate::connection::Connections;
use crate::connection::blocked::Peer;
use crate::watch::reported::Reported;

pub(crate) use self::census::{Census, Counts};
use self::collector::Collector;
pub(crate) use self::collector::Cut;
pub use self::sources::MarkRequest;
use self::sources::{Request, Sources};
use self::subscribers::Announcer;
pub(crate) use self::subscribers::FarSubscribers;
pub(crate) use self::wire::{BLOCK_HEAD_BYTES, FOR_ALL_SHARDS, bytes_max, other_nodes};
use self::wire::{Body, Message, Post, Question};

/// A longer bulletin is dropped.
const BULLETIN_BYTES_MAX: usize = 64 << 10;

/// This node's open questions, and the states that it keeps for other nodes. None of it is replicated.
#[derive(Debug, Default)]
pub(crate) struct AllShards {
    inbox: Vec<Message>,
    /// The messages that leave in this turn, each with a peer address.
    pub(crate) links: Vec<(String, Vec<u8>)>,
    pub(crate) censuses: BTreeMap<ClientId, Census>,
    collectors: BTreeMap<ClientId, Collector>,
    pub(crate) sources: Sources,
    pub(crate) announcer: Announcer,
    pub(crate) subscribers: FarSubscribers,
    /// The newest bulletin of each shard, until the shell takes it.
    pub(crate) bulletins: BTreeMap<ShardId, String>,
    /// True if the last turn has left work for the group or the shell.
    needs_turn: bool,
}

/// A message of CLIENT LIST, KILL, PAUSE or UNPAUSE. The module of those commands takes it.
pub(crate) enum ForClients {
    /// Holds the asking node's peer address.
    Inquiry(String, AskSubscribers),
    Answer(Peer, Subscribers),
}

impl AllShards {
    /// Takes a message of another node. A malformed one is dropped.
    pub(crate) fn receive(&mut self, bytes: &[u8]) {
        self.inbox.extend(borsh::from_slice(bytes).ok());
    }

    pub(crate) fn send_bulletin(
        &mut self,
        group: &Group,
        now: Now,
        addresses: &[String],
        text: &str,
    ) {
        let mut post = Post::new(group, now);
        for address in addresses {
            post.send(address, 0, Body::Bulletin(text.to_owned()));
        }
        post.finish(&mut self.inbox, &mut self.links);
    }

    /// Returns the cut for a client's copy once there is one. The first call begins to look for it.
    pub(crate) fn cut_for(
        &mut self,
        client: ClientId,
        random: &mut Random,
        now_us: u64,
    ) -> Option<Result<Cut, String>> {
        let begin = || Collector::new(random.next_u64(), now_us);
        self.collectors.entry(client).or_insert_with(begin).cut()
    }

    /// Returns the next bytes of that cut, if they have arrived.
    pub(crate) fn take_piece(&mut self, client: ClientId) -> Option<Result<Vec<u8>, String>> {
        self.collectors.get_mut(&client)?.take_piece()
    }

    /// Ends that cut with the next exchange, although its client still reads.
    pub(crate) fn end_cut(&mut self, client: ClientId) {
        if let Some(collector) = self.collectors.get_mut(&client) {
            (collector.is_needed, self.needs_turn) = (false, true);
        }
    }

    /// Sends an inquiry to those of some nodes that belong to other shards.
    pub(crate) fn inquire(&mut self, group: &Group, now: Now, ask: &AskSubscribers, to: &[Peer]) {
        let mut post = Post::new(group, now);
        for (shard, member) in other_nodes(group.store().shards()) {
            if to.contains(&Peer::Far(shard, NodeId(member.id))) {
                let body = Body::Inquiry(ask.command.to_vec());
                post.send(&member.peer_address, ask.id, body);
            }
        }
        post.finish(&mut self.inbox, &mut self.links);
    }

    /// Sends the answer to the inquiry of the node at a peer address.
    pub(crate) fn answer(&mut self, group: &Group, now: Now, address: &str, answer: Subscribers) {
        let mut post = Post::new(group, now);
        let body = Body::InquiryAnswer(group.config().node.0, answer.counts.map(Vec::from));
        post.send(address, answer.id, body);
        post.finish(&mut self.inbox, &mut self.links);
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.needs_turn || !self.inbox.is_empty()
    }

    #[inline]
    pub(crate) fn is_idle(&self, now_us: u64) -> bool {
        let is_asking = !self.censuses.is_empty() || !self.collectors.is_empty();
        let is_due = self.announcer.is_due(now_us) || self.subscribers.is_due(now_us);
        !self.has_work() && !is_asking && !is_due && self.sources.is_empty()
    }

    /// Asks and answers the questions. `can_pause` is false while a long command holds requests.
    pub(crate) fn exchange(
        &mut self,
        group: &Group,
        (connections, reported): (&Connections, &Reported),
        now: Now,
        can_pause: bool,
    ) -> Vec<ForClients> {
        let (mut post, mut for_clients) = (Post::new(group, now), Vec::new());
        self.needs_turn = false;
        for message in std::mem::take(&mut self.inbox) {
            if post.is_of_cluster(message.cluster) {
                for_clients.extend(self.take(group, message, can_pause, &mut post));
            }
        }
        self.sources.poll(group, &mut post);
        self.needs_turn |= !self.sources.requests.is_empty();
        let is_open =
            |client: &ClientId| connections.find(*client).is_some_and(|it| !it.is_closing());
        let state = group.store().shards();
        self.censuses.retain(|client, _| is_open(client));
        for census in self.censuses.values_mut() {
            census.poll(state, &mut post);
        }
        self.collectors.retain(|client, collector| {
            let goes_on = collector.is_needed && is_open(client);
            match goes_on {
                true => collector.poll(state, &mut post),
                false => collector.end(&mut post),
            }
            goes_on
        });
        self.announcer.poll(state, reported, &mut post);
        self.subscribers.expire(now.mono_us);
        post.finish(&mut self.inbox, &mut self.links);
        for_clients
    }

    /// Passes a message to its module, or returns it.
    fn take(
        &mut self,
        group: &Group,
        message: Message,
        can_pause: bool,
        post: &mut Post,
    ) -> Option<ForClients> {
        let (id, shard, address) = (message.id, message.shard, message.address);
        match message.body {
            Body::Question(Question::Count) => census::answer(group, post, &address, id),
            Body::Question(question) => {
                let request = Request {
                    id,
                    address,
                    question,
                    can_pause,
                };
                self.sources.take(group, request, post);
            }
            Body::Counts(counts) => {
                let census = self.censuses.values_mut().find(|it| it.id == id)?;
                census.take(shard, *counts);
            }
            Body::Answer(answer) => {
                let collector = self.collectors.values_mut().find(|it| it.id == id)?;
                collector.take((shard, address), answer);
                self.needs_turn = true;
            }
            Body::Inquiry(command) => {
                let command = command.into();
                return Some(ForClients::Inquiry(address, AskSubscribers { id, command }));
            }
            Body::InquiryAnswer(node, answer) => {
                let (from, counts) = (Peer::Far(shard, NodeId(node)), answer.map(Into::into));
                return Some(ForClients::Answer(from, Subscribers { id, counts }));
            }
            Body::Announcement(news) => {
                let version = self.subscribers.take(&address, id, news, post.now_us);
                post.send(&address, id, Body::Announced(version));
            }
            Body::Bulletin(text) => {
                let is_listed = group.store().shards().roster().get(shard).is_some();
                if is_listed && text.len() <= BULLETIN_BYTES_MAX {
                    self.bulletins.insert(shard, text);
                }
            }
            Body::Announced(version) => {
                self.announcer.take(address, id, version);
                // Confirmations may have waited for it.
                self.needs_turn = true;
            }
        }
        None
    }
}
