//! A node's part in a sharded cluster.
//!
//! | module | job |
//! |---|---|
//! | `requests` | adds and removes shards for the operator |
//! | `strangers`, `vetting` | answer groups that are not listed, and check a new one |
//! | `level` | keeps a shard at the feature level of its cluster |
//! | `relocation` | tells a shard that has moved from a copy of it |
//! | `removal`, `late` | check that a shard may leave or stay, and carry its notices once it is removed |
//! | `farewell` | tells a removed shard of its removal, and of later changes |
//! | `common/` | passes changes of users, functions and settings on, and copies their state |
//! | `feeds/` | sends and collects the entries of merged feeds |
//! | `loans`, `credit` | carry lent keys to a borrower and back, and decide if it may have them |
//! | `lasting` | keeps the confirmed writes on lent keys through a failover |
//! | `losses` | finds the changes of lent keys that a lost shard has taken with it |
//! | `leader` | the duties of any shard's leader |
//! | `first` | the further duties of the first shard's leader |
//! | `source`, `range` | copy a range to another shard, and choose it |
//! | `search`, `comparison` | find shards at new addresses, and compare their settings |
//! | `peers` | exchanges reports |
//! | `window`, `resend` | the acknowledged queue to another shard, and the timer of all repetitions |
//! | `outbox`, `host` | the work for the node, and the view of it |

mod common;
mod comparison;
mod credit;
mod farewell;
mod feeds;
mod first;
mod host;
mod lasting;
mod late;
mod leader;
mod level;
mod loans;
mod losses;
mod outbox;
mod peers;
mod range;
mod relocation;
mod removal;
mod requests;
mod resend;
mod search;
mod source;
mod strangers;
mod vetting;
mod window;

use std::collections::BTreeMap;

use crate::broadcast::Broadcast;
use crate::common::Change;
use crate::loans::Note;
use crate::message::{Addressee, Body, Introduction, Message, Removal};
use crate::overview::{Overview, ShardView};
use crate::roster::{Contact, ShardId, Status};
use crate::state::{Standing, State, Step};
use crate::terms::Terms;

use self::common::Common;
use self::farewell::Inquiries;
use self::late::LateNotices;
use self::leader::Leader;
use self::outbox::Outbox;
use self::relocation::Relocation;
use self::requests::Requests;

pub use self::host::{Chunk, Host, Limits, Local, SlotSize};
pub use self::outbox::Output;
pub use self::requests::Request;

/// The longest interval between two looks at an unchanged state.
const POLL_US: u64 = 10_000;

/// The interval at which a leader checks its contact, and tells its followers about the other shards.
const SURVEY_US: u64 = 250_000;

/// The most new shards that a node lists as waiting.
const WAITING_MAX: usize = 64;

/// The facts of one call, and the place for its results.
struct Turn<'a, H> {
    host: &'a H,
    state: &'a State,
    local: Local,
    now_us: u64,
    outbox: &'a mut Outbox,
}

impl<'a, H: Host> Turn<'a, H> {
    fn new(host: &'a H, now_us: u64, outbox: &'a mut Outbox) -> Self {
        Turn {
            host,
            state: host.state(),
            local: host.local(),
            now_us,
            outbox,
        }
    }

    fn propose(&mut self, step: &Step) {
        self.outbox.propose(step, self.now_us);
    }

    fn send<'b>(&mut self, addresses: impl IntoIterator<Item = &'b str>, body: Body) {
        self.outbox.send(self.host, addresses, body);
    }

    /// Returns the group's contact as it should be. A member that is down keeps its recorded addresses.
    fn contact(&self) -> Contact {
        let (mut contact, known) = (self.host.contact(), self.state.contact());
        for member in &mut contact.members {
            let old = known.members.iter().find(|it| it.id == member.id);
            if let Some(old) = old
                && member.client_address.is_empty()
                && contact.history == known.history
                && self.state.identity() != 0
            {
                member.client_address.clone_from(&old.client_address);
                member.direct_address.clone_from(&old.direct_address);
            }
        }
        contact.version = known.version;
        contact.version += u64::from(contact != *known);
        contact
    }
}

/// The part of a node that deals with other shards. `C` is [`Host::Copy`].
///
/// Call its methods only between two entries, and carry out [`Agent::take_outputs`] afterwards.
#[derive(Debug)]
pub struct Agent<C> {
    /// The identity that this node proposes for its shard.
    identity: u64,
    shard_of: Option<String>,
    terms: Terms,
    limits: Limits,
    outbox: Outbox,
    requests: Requests,
    common: Common,
    feeds: feeds::Feeds,
    loans: loans::Loans,
    broadcast: Broadcast,
    shard_broadcast: Broadcast,
    leader: Option<Leader<C>>,
    late_notices: LateNotices,
    inquiries: Inquiries,
    relocation: Relocation,
    named_level: u32,
    /// The last overview of this shard's leader, and the time at which it came.
    overview: Option<(Overview, u64)>,
    /// The peer addresses of new shards that wait to be added, each with the time of its last message.
    waiting: BTreeMap<String, u64>,
    /// The version of the state at the last poll. `None` if there has been input since.
    polled_version: Option<u64>,
    /// The standing and the hash of the roster that the node's log has named last.
    logged: (Standing, u64),
    poll_us: u64,
    survey_us: u64,
    search_us: u64,
}

impl<C: Default> Agent<C> {
    /// `random` must differ between processes. `shard_of` is a peer address of the cluster that this node's
    /// group should become a shard of.
    pub fn new(random: u64, shard_of: Option<String>, limits: Limits) -> Self {
        Agent {
            identity: random.max(1),
            shard_of,
            terms: Terms::default(),
            limits,
            outbox: Outbox::default(),
            requests: Requests::default(),
            common: Common::new(random),
            feeds: feeds::Feeds::default(),
            loans: loans::Loans::default(),
            broadcast: Broadcast::default(),
            shard_broadcast: Broadcast::default(),
            leader: None,
            late_notices: LateNotices::default(),
            inquiries: Inquiries::default(),
            relocation: Relocation::default(),
            named_level: 0,
            overview: None,
            waiting: BTreeMap::new(),
            polled_version: None,
            logged: (Standing::Unsharded, 0),
            poll_us: 0,
            survey_us: 0,
            search_us: 0,
        }
    }

    /// Returns this node's terms. Set them before the first poll.
    pub fn terms_mut(&mut self) -> &mut Terms {
        &mut self.terms
    }

    /// Returns true if [`Agent::poll`] would do nothing, as on most nodes of an unsharded cluster.
    #[inline]
    pub fn is_idle(&self, state: &State, now_us: u64) -> bool {
        let is_unused = !state.is_sharded() && self.shard_of.is_none() && self.requests.is_empty();
        let is_unchanged = self.polled_version == Some(state.version());
        is_unused || (is_unchanged && now_us < self.poll_us && !self.has_work())
    }

    /// Returns true if the agent needs another poll, even without new input.
    pub fn has_work(&self) -> bool {
        self.leader.as_ref().is_some_and(Leader::has_work)
    }

    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outbox.outputs)
    }

    /// Returns the node's exchange of published messages. [`Agent::poll`] does not run it.
    pub fn broadcast(&mut self) -> &mut Broadcast {
        &mut self.broadcast
    }

    /// Returns the same for the messages of SPUBLISH.
    pub fn shard_broadcast(&mut self) -> &mut Broadcast {
        &mut self.shard_broadcast
    }

    /// Returns the bytes of the published messages that are kept for other shards.
    pub fn broadcast_bytes(&self) -> usize {
        self.broadcast.backlog_bytes() + self.shard_broadcast.backlog_bytes()
    }

    /// Returns the exchanges of PUBLISH and of SPUBLISH.
    pub fn broadcasts(&self) -> [&Broadcast; 2] {
        [&self.broadcast, &self.shard_broadcast]
    }

    /// Takes the messages that each [`Broadcast`] sends, each with its peer address.
    pub fn take_broadcast(&mut self, host: &impl Host) -> impl Iterator<Item = (String, Vec<u8>)> {
        let plain = self.broadcast.take_packets().into_iter();
        let sharded = self.shard_broadcast.take_packets().into_iter();
        let bodies = (plain.map(|(address, it)| (address, Body::Broadcast(it))))
            .chain(sharded.map(|(address, it)| (address, Body::ShardBroadcast(it))));
        let bodies = bodies.filter(|(to, body)| !to.is_empty() && outbox::may_send(host, body));
        bodies.map(|(address, body)| (address, outbox::encode(host, body)))
    }

    /// Returns the state of all shards, unless this shard's leader has been silent.
    pub fn overview(&self, now_us: u64) -> Option<&Overview> {
        let (overview, at_us) = self.overview.as_ref()?;
        is_recent(*at_us, now_us).then_some(overview)
    }

    /// Returns the peer addresses of the new shards that name this node in `shard-of`.
    pub fn waiting(&self, now_us: u64) -> impl Iterator<Item = &str> {
        let waiting = self.waiting.iter();
        let waiting = waiting.filter(move |(_, at_us)| is_recent(**at_us, now_us));
        waiting.map(|(address, _)| address.as_str())
    }

    /// Returns the shards that promise less than another, each with the name of such a setting. Only a
    /// leader knows them.
    pub fn weak_shards(&self) -> impl Iterator<Item = (ShardId, &'static str)> {
        self.leader
            .iter()
            .flat_map(|it| it.comparison.weak_shards())
    }

    /// Begins a request. An [`Output::Answer`] with the same token follows within ten seconds. The token is not 0.
    pub fn request(&mut self, token: u64, request: Request, now_us: u64) {
        self.requests.add(token, request, self.terms, false, now_us);
        self.polled_version = None;
    }

    /// Like [`Agent::request`], for a client whose rights nobody can check. It can only enrol a shard's own standbys.
    pub fn request_anonymously(&mut self, token: u64, request: Request, now_us: u64) {
        self.requests.add(token, request, self.terms, true, now_us);
        self.polled_version = None;
    }

    /// Begins a client's change of the common state, on an open shard. An [`Output::Reply`] with the same token
    /// follows within `timeout_us`.
    pub fn change(&mut self, token: u64, change: Change, now_us: u64, timeout_us: u64) {
        self.common.add(token, change, now_us, timeout_us);
        self.polled_version = None;
    }

    /// Takes the bytes of another node's [`Output::Send`]. Malformed messages are dropped.
    pub fn receive<H: Host<Copy = C>>(&mut self, host: &H, bytes: &[u8], now_us: u64) {
        let Some(message) = Message::decode(bytes, host.state().identity()) else {
            return tracing::debug!("dropped a malformed or misdirected message of another shard");
        };
        if host.is_displaced() {
            return self.receive_displaced(host, message, bytes, now_us);
        }
        let broadcast = match message.body {
            Body::ShardBroadcast(_) => &mut self.shard_broadcast,
            _ => &mut self.broadcast,
        };
        if let Body::Broadcast(packet) | Body::ShardBroadcast(packet) = message.body {
            let (state, sender) = (host.state(), message.sender);
            if sender.cluster != 0 && sender.cluster == state.cluster() {
                let from = (sender.identity, message.address);
                broadcast.receive(state, from, packet, now_us);
            }
            return;
        }
        if let Body::Loan(note) = message.body {
            let (state, sender) = (host.state(), message.sender);
            let listed = state.roster().get(sender.number);
            if sender.cluster == state.cluster()
                && listed.is_some_and(|it| it.identity == sender.identity)
            {
                match (note, &mut self.leader) {
                    (Note::Lost(hash, slots), Some(leader)) => {
                        leader.losses.hear(sender.number, hash, slots)
                    }
                    (Note::Recovered(reach), Some(leader)) => {
                        leader.losses.hear_replacement(sender, reach)
                    }
                    (note, _) => self.loans.inbox.push((sender, note)),
                }
            }
            return;
        }
        self.polled_version = None;
        let Some(message) = self.meet(host, message, now_us) else {
            return;
        };
        let turn = &mut Turn::new(host, now_us, &mut self.outbox);
        follow_term(&mut self.leader, turn, self.terms);
        let (state, sender) = (turn.state, message.sender);
        let is_same_cluster = sender.cluster != 0 && sender.cluster == state.cluster();
        let listed = state.roster().get(sender.number);
        let listed = listed.filter(|_| is_same_cluster);
        let is_listed = listed.is_some_and(|it| it.identity == sender.identity);
        let is_current = is_listed && state.roster().is_current(sender.number, sender.life);
        let is_over = !is_current && listed.is_some_and(|it| it.life >= sender.life);
        let is_heeded = is_same_cluster && !is_over;
        match message.body {
            Body::Overview(overview) if is_same_cluster && sender.identity == state.identity() => {
                self.overview = Some((overview, now_us));
            }
            Body::Report(_, addressee) if !state.is_sharded() && self.shard_of.is_none() => {
                stop_if_refounded(turn, &addressee, sender.number);
            }
            Body::Common(note) if is_current => {
                let peers = self.leader.as_ref().map(|it| &it.peers);
                let from = (sender, message.address.as_str());
                self.common.receive(turn, peers, from, note, &self.limits);
            }
            Body::Feed(note) if is_current => {
                self.feeds.inbox.push((sender, message.address, note))
            }
            Body::Removal(Removal::Space { token, space }) if is_current => {
                self.requests.hear_space(token, sender.number, space);
            }
            Body::Removal(Removal::Answer(answer)) if listed.is_some() => {
                late::settle(turn, sender.number, answer);
            }
            Body::Notice(posting) if is_listed && is_over && posting.from == sender.number => {
                late::take(turn, posting, &message.address);
            }
            Body::Catalog(catalog) if is_heeded && farewell::is_following(turn) => {
                farewell::follow(turn, catalog);
            }
            // The news of this shard's removal can be lost with the first shard.
            Body::Report(..) if is_heeded && state.is_removed() => {
                turn.send([message.address.as_str()], Body::Catalog(state.catalog()));
            }
            _ if self.leader.is_none() => {}
            Body::Removal(Removal::Ask { token }) if is_current => {
                let space = host.space();
                let answer = Body::Removal(Removal::Space { token, space });
                turn.send([message.address.as_str()], answer);
            }
            // A removed or replaced shard learns from the roster that it must retire.
            Body::Report(..) if is_over => {
                turn.send([message.address.as_str()], Body::Catalog(state.catalog()));
            }
            Body::Catalog(catalog) if !is_over && state.gains_from(&catalog) => {
                turn.propose(&Step::Merge(catalog));
            }
            Body::Catalog(catalog) if is_current => search::learn(turn, &catalog),
            _ => {
                if let Some(leader) = self.leader.as_mut()
                    && is_current
                {
                    leader.receive(turn, message, &self.limits);
                }
            }
        }
    }

    /// Does the work that the state, the last inputs or the time call for. Call it after each turn.
    pub fn poll<H: Host<Copy = C>>(&mut self, host: &H, now_us: u64) {
        if self.is_idle(host.state(), now_us) {
            return;
        }
        self.polled_version = Some(host.state().version());
        self.poll_us = now_us + POLL_US;
        self.log_changes(host.state());
        let turn = &mut Turn::new(host, now_us, &mut self.outbox);
        if follow_term(&mut self.leader, turn, self.terms) {
            self.survey_us = now_us;
        }
        let overview = self.overview.as_ref();
        let overview = overview.filter(|(_, at_us)| is_recent(*at_us, now_us));
        self.requests
            .poll(turn, overview.map(|(it, _)| it), self.identity);
        let peers = self.leader.as_mut().map(|it| &mut it.peers);
        self.common.poll(turn, peers, overview.map(|(it, _)| it));
        self.late_notices.poll(turn);
        self.inquiries.poll(turn, self.shard_of.as_deref());
        let Some(leader) = &mut self.leader else {
            return;
        };
        let is_enrolled = turn.state.cluster() != 0;
        if is_enrolled {
            leader.poll(turn, &self.limits);
        }
        // A shard that has just been enrolled must not look as if it had no leader.
        let lacks_overview = is_enrolled && overview.is_none() && !host.is_displaced();
        if now_us < self.survey_us && !lacks_overview {
            return;
        }
        self.survey_us = now_us + SURVEY_US;
        if host.is_displaced() {
            return self.relocation.poll(turn, self.shard_of.as_deref());
        }
        record_contact(turn, self.identity, self.shard_of.is_some());
        if is_enrolled {
            let overview = leader.overview(turn);
            let members = turn.state.contact().members.iter();
            let addresses = members.map(|it| it.peer_address.as_str());
            let followers = addresses.filter(|it| *it != host.address());
            turn.send(followers, Body::Overview(overview.clone()));
            self.overview = Some((overview, now_us));
            leader.comparison.poll(turn, &leader.peers);
            leader.farewells.poll(turn);
            if now_us >= self.search_us {
                self.search_us = now_us + search::SEARCH_US;
                search::ask(turn, &leader.peers, self.shard_of.as_deref());
            }
        } else if let Some(address) = self.shard_of.as_deref() {
            strangers::apply(turn, address);
        }
    }

    fn log_changes(&mut self, state: &State) {
        let current = (state.standing(), state.roster_hash());
        let is_new = std::mem::replace(&mut self.logged, current) != current;
        let Some(own) = state.number().filter(|_| is_new) else {
            return;
        };
        let shards = || state.roster().shards();
        let changing = shards().filter(|(_, it)| it.status != Status::Active);
        let changing =
            changing.map(|(number, it)| format!(", shard {number} is {}", it.status.name()));
        tracing::info!(
            "this shard has number {own} and is {}; shards in the cluster: {}{}",
            state.standing().name(),
            shards().count(),
            String::from_iter(changing)
        );
    }
}

fn is_recent(at_us: u64, now_us: u64) -> bool {
    now_us <= at_us + ShardView::SILENT_MS_MAX * 1_000
}

/// Begins or ends the duties of a leader. Returns true if they have begun.
fn follow_term<C: Default>(
    leader: &mut Option<Leader<C>>,
    turn: &Turn<'_, impl Host>,
    terms: Terms,
) -> bool {
    let is_able = turn.local.figures.time_ms != 0 && turn.state.standing() != Standing::Retired;
    let term = turn.local.leads_in.filter(|_| is_able);
    let is_new = leader.as_ref().map(|it| it.term) != term;
    if is_new {
        *leader = term.map(|term| Leader::new(term, terms));
    }
    is_new && term.is_some()
}

/// Keeps the shard's identity and its list of nodes in the log.
fn record_contact(turn: &mut Turn<'_, impl Host>, identity: u64, is_meant_as_shard: bool) {
    let (state, contact) = (turn.state, turn.contact());
    let is_new = is_meant_as_shard && turn.local.figures.key_count == 0;
    if state.identity() == 0 && (state.is_sharded() || is_new) {
        // A failover begins a life in a running process, which may have named an earlier one.
        let term = state.number().and(turn.local.leads_in).unwrap_or(0);
        let identity = identity.wrapping_add(term).max(1);
        turn.propose(&Step::Identify { identity, contact });
    } else if state.identity() != 0 && contact != *state.contact() {
        turn.propose(&Step::Contact(contact));
    }
}

fn introduction(turn: &Turn<'_, impl Host>, is_meant_as_shard: bool) -> Introduction {
    let (state, contact) = (turn.state, turn.host.contact());
    // A shard that is enrolled under old addresses would never hear of its enrolment.
    let recorded = state.contact().members.iter().map(|it| &it.peer_address);
    let is_recorded = recorded.eq(contact.members.iter().map(|it| &it.peer_address));
    Introduction {
        is_current: turn.local.is_current && (is_recorded || state.identity() == 0),
        standing: state.standing(),
        is_meant_as_shard,
        origin: state.origin(),
        number: state.number(),
        contact: state.contact().clone(),
        level: turn.local.figures.level,
    }
}

/// Stops a group that was founded again, on empty disks, in the place of a shard. It would serve all slots.
fn stop_if_refounded(turn: &mut Turn<'_, impl Host>, addressee: &Addressee, witness: ShardId) {
    let (own, (name, history)) = (turn.host.contact(), addressee.group);
    if own.name == name && own.history != 0 && own.history != history {
        let number = addressee.number;
        turn.outbox.outputs.push(Output::Stop(format!(
            "shard {witness} knows this node's cluster as shard {number}, so its data is lost: restore it, or \
             start it on empty disks with --shard-of, and run `quorate add-shard --replace {number}`"
        )));
    }
}
