//! Asks all shards for the answers that the relay cannot join: the counts of INFO, and one RDB file.
//!
//! INFO must answer although a shard is down, and a copy needs the leader of each shard. So both use their
//! own messages. Links may lose those, and the asking node repeats a question until it has the answer.
//!
//! | module | job |
//! |---|---|
//! | `census` | adds up the keys and scripts of all shards |
//! | `collector` | freezes all shards at one moment for a client, and then reads them in turn |
//! | `sources` | a leader's frozen states, which collectors read |
//! | `wire` | the messages |

mod census;
mod collector;
mod sources;
mod wire;

use std::collections::BTreeMap;

use group::{Group, Now};
use raft::Random;

use crate::client::ClientId;
use crate::session::Sessions;

pub(crate) use self::census::{Census, Counts, LEVEL};
use self::collector::Collector;
pub(crate) use self::collector::Cut;
use self::sources::Sources;
pub(crate) use self::wire::{BLOCK_HEAD_BYTES, FOR_ALL_SHARDS};
use self::wire::{Body, Message, Post, Question};

/// This node's open questions, and the states that it keeps for other nodes. None of it is replicated.
#[derive(Debug, Default)]
pub(crate) struct AllShards {
    inbox: Vec<Message>,
    /// The messages that leave in this turn, each with a peer address.
    pub(crate) links: Vec<(String, Vec<u8>)>,
    pub(crate) censuses: BTreeMap<ClientId, Census>,
    collectors: BTreeMap<ClientId, Collector>,
    sources: Sources,
    /// True if the last turn has left work for the group or the shell.
    needs_turn: bool,
}

impl AllShards {
    /// Takes a message of another node. A malformed one is dropped.
    pub(crate) fn receive(&mut self, bytes: &[u8]) {
        self.inbox.extend(borsh::from_slice(bytes).ok());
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

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.needs_turn || !self.inbox.is_empty()
    }

    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        let is_asking = !self.censuses.is_empty() || !self.collectors.is_empty();
        !self.has_work() && !is_asking && self.sources.is_empty()
    }

    /// Asks and answers the questions. `can_pause` is false while a long command holds requests.
    pub(crate) fn exchange(
        &mut self,
        group: &mut Group,
        sessions: &Sessions,
        now: Now,
        can_pause: bool,
    ) {
        let (now_us, mut post) = (now.mono_us, Post::new(group, now));
        self.needs_turn = false;
        for message in std::mem::take(&mut self.inbox) {
            let (id, from) = (message.id, (message.shard, message.address));
            match message.body {
                _ if !post.is_of_cluster(message.cluster) => {}
                Body::Question(Question::Count) => census::answer(group, &mut post, &from.1, id),
                Body::Question(question) => {
                    let asker = (id, from.1);
                    self.needs_turn |= self
                        .sources
                        .take(group, asker, question, can_pause, &mut post);
                }
                Body::Counts(counts) => {
                    if let Some(census) = self.censuses.values_mut().find(|it| it.id() == id) {
                        census.take(from.0, *counts);
                    }
                }
                Body::Answer(answer) => {
                    if let Some(collector) = self.collectors.values_mut().find(|it| it.id() == id) {
                        collector.take(from, answer, now_us);
                        self.needs_turn = true;
                    }
                }
            }
        }
        self.sources.poll(group, &mut post);
        let is_open = |client: &ClientId| sessions.find(*client).is_some_and(|it| !it.is_closing());
        let state = group.store().shards();
        self.censuses.retain(|client, _| is_open(client));
        for census in self.censuses.values_mut() {
            census.poll(state, &mut post);
        }
        self.collectors.retain(|client, collector| {
            match is_open(client) {
                true => collector.poll(state, &mut post),
                false => collector.end(&mut post),
            }
            is_open(client)
        });
        post.finish(&mut self.inbox, &mut self.links);
    }
}
