//! The messages by which groups meet. Any node takes them, also from a group that it does not list.

use crate::message::{Body, Message, Removal};

use super::host::Host;
use super::{
    Agent, Turn, WAITING_MAX, farewell, introduction, is_recent, level, relocation, search,
};

impl<C> Agent<C> {
    /// Handles such a message, and returns any other.
    pub(super) fn meet(
        &mut self,
        host: &impl Host,
        message: Message,
        now_us: u64,
    ) -> Option<Message> {
        let turn = &mut Turn::new(host, now_us, &mut self.outbox);
        let (state, sender) = (turn.state, message.sender);
        let is_enrolled =
            || state.is_member() && state.roster().number_of(sender.identity).is_some();
        if let Some(level) = level::named_by(&message.body) {
            self.named_level = self.named_level.max(level);
            return None;
        }
        let reply = match message.body {
            Body::Ask { token } => {
                if token == relocation::TOKEN {
                    let peers = self.leader.as_ref().map(|it| &it.peers);
                    relocation::testify(turn, peers, sender, &message.address);
                }
                let about = introduction(turn, self.shard_of.is_some());
                Some(Body::Introduction { token, about })
            }
            // The group has missed its enrolment, perhaps because it has moved.
            Body::Introduction { token: 0, .. } if is_enrolled() => {
                Some(Body::Catalog(state.catalog()))
            }
            Body::Introduction { token: 0, .. } => {
                self.waiting.retain(|_, at_us| is_recent(*at_us, now_us));
                if self.waiting.len() < WAITING_MAX {
                    self.waiting.insert(message.address.clone(), now_us);
                }
                None
            }
            Body::Introduction { token, about } => {
                for vetting in self.requests.vettings() {
                    vetting.hear_introduction(token, sender, &message.address);
                }
                self.requests.introduce(token, sender, about);
                None
            }
            Body::AskTerms { token } => Some(Body::Terms {
                token,
                terms: self.terms,
                shard_of: self.shard_of.clone(),
            }),
            Body::Terms {
                token,
                terms,
                shard_of,
            } => {
                for vetting in self.requests.vettings() {
                    vetting.hear_terms(token, terms, shard_of.as_deref());
                }
                None
            }
            Body::Search(search) if state.is_member() && sender.cluster == state.cluster() => {
                farewell::confirm(turn, sender, &search);
                search::has_news(state, &search).then(|| Body::Catalog(state.catalog()))
            }
            Body::Search(_) => None,
            Body::Removal(Removal::Farewell) => turn.local.leads_in.map(|_| search::for_all(state)),
            _ => return Some(message),
        };
        turn.send([message.address.as_str()], reply?);
        None
    }

    /// Takes a message while this group may be a copy. It then only meets others.
    pub(super) fn receive_displaced(
        &mut self,
        host: &impl Host,
        message: Message,
        bytes: &[u8],
        now_us: u64,
    ) {
        self.polled_version = None;
        let turn = &mut Turn::new(host, now_us, &mut self.outbox);
        self.relocation.hear(turn, &message, bytes);
        self.meet(host, message, now_us);
    }
}

/// Tells the node of `shard-of` that this group waits for its enrolment. A new group also asks for the feature level.
pub(super) fn apply(turn: &mut Turn<'_, impl Host>, address: &str) {
    let is_closed = turn.state.is_sharded();
    if turn.state.number().is_none() && (is_closed || turn.local.figures.key_count == 0) {
        let token = level::TOKEN;
        turn.send([address], Body::Ask { token });
    }
    if is_closed {
        let (token, about) = (0, introduction(turn, true));
        turn.send([address], Body::Introduction { token, about });
    }
}
