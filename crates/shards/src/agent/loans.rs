//! A leader's duties for [loans](crate::loans): it carries pieces both ways, and sends idle keys home.

use std::collections::{BTreeMap, VecDeque};

use crate::loans::{BEHIND_MS_MAX, Directive, Entry, Note, Reach, Receipt, Shipment, Stored};
use crate::message::{Body, Sender};
use crate::roster::ShardId;
use crate::state::Standing;

use super::credit::{Rating, RoomNotes};
use super::host::Host;
use super::lasting::Lasting;
use super::peers::Peers;
use super::resend::Resend;
use super::window::Window;
use super::{Agent, Turn};

/// The time without progress after which shipments and entries of the log count as lost.
const REPEAT_US: u64 = 200_000;

/// The least interval between two entries that drop confirmed pieces, two searches for idle keys, or two ratings.
const REST_US: u64 = 20_000;

/// The passes through a log between two uses of a key that still count as no pause. The first use must be applied, the
/// next operation may gather other keys, and its own entry is seen only once it is applied.
const DELAYS_PER_USE: u64 = 5;

/// The most unconfirmed shipments.
const WINDOW: usize = 256;

/// The bytes that a piece takes beside its contents.
const PIECE_HEAD_BYTES: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Loans {
    /// The notes since the last poll.
    pub(super) inbox: Vec<(Sender, Note)>,
    /// The term to which the other fields belong.
    term: Option<u64>,
    exchanges: BTreeMap<ShardId, Exchange>,
    room_notes: RoomNotes,
    ratings: Resend,
    search: Resend,
    beginning: Resend,
    /// Its subject is the count of returns before the proposed one.
    returning: Resend<u64>,
}

/// The traffic with one life of another shard.
#[derive(Debug, Default)]
struct Exchange {
    life: u64,
    rating: Rating,
    window: Window,
    lasting: Lasting,
    /// The log time of its last receipt.
    confirmed_ms: u64,
    /// Its subject is the confirmed number.
    trim: Resend<u64>,
    /// Its shipments that wait for the log's time, or for room.
    arrived: VecDeque<Shipment>,
    /// The last number that it was told of. `None` if it has sent something again.
    told: Option<u64>,
}

/// The means of a leader's poll.
struct Duty<'a, 'b, H> {
    turn: &'a mut Turn<'b, H>,
    peers: &'a Peers,
    stored: &'a dyn Stored,
    shipment_bytes: usize,
    entries: Vec<Vec<u8>>,
}

impl<C: Default> Agent<C> {
    /// Returns encoded [`Entry`]s, [`Directive`]s and credits for the log. Call it after each [`Agent::poll`], and
    /// when the loans have changed.
    pub fn poll_loans<H: Host<Copy = C>>(
        &mut self,
        host: &H,
        stored: &dyn Stored,
        now_us: u64,
    ) -> Vec<Vec<u8>> {
        let (loans, peers) = (&mut self.loans, stored.peers());
        let is_unused = peers.is_empty() && loans.inbox.is_empty() && loans.exchanges.is_empty();
        if is_unused && self.leader.is_none() {
            return Vec::new();
        }
        let turn = &mut Turn::new(host, now_us, &mut self.outbox);
        if let Some(leader) = &mut self.leader {
            leader.losses.poll(turn, &leader.peers, stored);
        }
        let is_open = turn.state.standing() == Standing::Open;
        let leader = self.leader.as_ref().filter(|_| is_open);
        let (term, inbox) = (leader.map(|it| it.term), std::mem::take(&mut loans.inbox));
        if loans.term != term {
            *loans = Loans {
                term,
                ..Loans::default()
            };
        }
        let Some(leader) = leader else {
            return Vec::new();
        };
        let mut duty = Duty {
            turn,
            peers: &leader.peers,
            stored,
            shipment_bytes: self.limits.piece_bytes,
            entries: Vec::new(),
        };
        loans.lead(&mut duty, peers, inbox);
        duty.entries
    }

    /// On a leader, returns the last index whose writes on lent keys survive a failover once the standbys have it.
    pub fn lasting_index(&self, stored: &dyn Stored, term: u64) -> u64 {
        let index_of = |peer| {
            let exchange = self.loans.exchanges.get(&peer);
            let exchange = exchange.filter(|_| self.loans.term == Some(term));
            exchange.map_or(0, |it| it.lasting.index(stored, peer))
        };
        let indexes = stored.peers().into_iter().map(index_of);
        indexes.min().unwrap_or(u64::MAX)
    }

    /// Returns the log time that the next shipment waits for, if one does.
    pub fn awaited_time_ms(&self) -> Option<u64> {
        let exchanges = self.loans.exchanges.values();
        let firsts = exchanges.filter_map(|it| it.arrived.front()?.pieces.last());
        firsts.map(|piece| piece.time_ms).min()
    }
}

impl Loans {
    fn lead(
        &mut self,
        duty: &mut Duty<'_, '_, impl Host>,
        peers: Vec<ShardId>,
        inbox: Vec<(Sender, Note)>,
    ) {
        let roster = duty.turn.state.roster();
        self.exchanges
            .retain(|peer, it| roster.is_current(*peer, it.life));
        let senders = inbox.iter().map(|(sender, _)| sender.number);
        let (own, now_us) = (duty.turn.state.number(), duty.turn.now_us);
        let rates = self.ratings.take_due((), REST_US, now_us);
        let borrowers = roster.shards().take_while(|_| rates).map(|(it, _)| it);
        for peer in
            (peers.into_iter().chain(senders).chain(borrowers)).filter(|it| Some(*it) != own)
        {
            if let Some(life) = roster.get(peer).map(|it| it.life) {
                self.exchanges.entry(peer).or_insert_with(|| Exchange {
                    life,
                    ..Exchange::default()
                });
            }
        }
        for (sender, note) in inbox {
            if let Some(exchange) = self.exchanges.get_mut(&sender.number) {
                exchange.hear(duty, (sender, note));
            }
        }
        let peer_count = self.exchanges.len();
        for (peer, exchange) in &mut self.exchanges {
            exchange.take(duty, *peer);
            (exchange.lasting).poll(duty.turn, (duty.peers, *peer), duty.stored);
            exchange.trim(duty, *peer, peer_count);
            exchange.send(duty, *peer);
            if rates {
                let logged = duty.stored.credit(*peer);
                let credit = exchange.rating.poll(duty.turn, duty.peers, logged);
                duty.entries.extend(credit.map(|it| it.encode()));
            }
        }
        self.return_idle_keys(duty);
        if rates {
            self.room_notes.poll(duty.turn, duty.peers, duty.stored);
        }
        if let Some(entry) = missing_beginning(duty.stored)
            && self.beginning.take_due((), REPEAT_US, now_us)
        {
            duty.entries.push(entry);
        }
    }

    fn return_idle_keys(&mut self, duty: &mut Duty<'_, '_, impl Host>) {
        let (now_us, count) = (duty.turn.now_us, duty.stored.return_count());
        if !self.returning.is_due(count, REPEAT_US, now_us)
            || !self.search.take_due((), REST_US, now_us)
        {
            return;
        }
        let unseen_ms = DELAYS_PER_USE * duty.turn.host.log_delay_ms();
        let time_ms = duty.turn.local.figures.time_ms.saturating_sub(unseen_ms);
        // A key stays here, and in service, while its home could not take it.
        let mut homes = duty.stored.peers();
        homes.retain(|home| {
            let heard = duty.peers.get(duty.turn.state, *home);
            heard.is_some_and(|it| it.is_recent(now_us) && it.clock_off_ms >= -BEHIND_MS_MAX)
                && !duty.stored.is_congested(*home)
        });
        let keys = duty.stored.idle_keys(&homes, time_ms, duty.shipment_bytes);
        if !keys.is_empty() {
            self.returning.restart(count, now_us);
            duty.entries.push(Entry::Return(keys).encode());
        }
    }
}

/// Returns the next of the two entries for which this shard's relays wait.
fn missing_beginning(stored: &dyn Stored) -> Option<Vec<u8>> {
    match (stored.has_begun(), stored.may_any_borrow()) {
        (false, _) => Some(Entry::Begin.encode()),
        (_, false) => Some(Directive::Begin.encode()),
        _ => None,
    }
}

impl Exchange {
    fn hear(&mut self, duty: &mut Duty<'_, '_, impl Host>, (sender, note): (Sender, Note)) {
        match note {
            _ if sender.life != self.life => {}
            Note::Room(bytes) => self.rating.room_bytes = Some(bytes),
            Note::Lost(..) | Note::Recovered(_) => {}
            Note::AskLasting => {
                let reach = Reach::of(duty.stored, sender.number);
                let answer = Body::Loan(self.lasting.answer(duty.turn.host, reach));
                duty.peers.send(duty.turn, sender.number, answer);
            }
            Note::Lasting(reach, settled) => self.lasting.hear(reach, settled, duty.turn.now_us),
            Note::Receipt(receipt) => {
                if self.window.confirm(receipt.number, duty.turn.now_us) {
                    self.confirmed_ms = receipt.time_ms;
                }
            }
            Note::Shipment(shipment)
                if (shipment.from, shipment.life) != (sender.number, self.life) => {}
            Note::Shipment(shipment) => {
                let taken = duty
                    .stored
                    .pair(sender.number)
                    .map_or(0, |it| it.taken.number);
                let first = shipment.pieces.first().map_or(0, |it| it.number);
                let last = shipment.pieces.last().map_or(0, |it| it.number);
                if first <= taken {
                    self.told = None;
                }
                // The sender has started again, and repeats all later shipments too.
                let is_earlier =
                    |it: &Shipment| it.pieces.last().is_some_and(|it| it.number < first);
                if last > taken {
                    self.arrived.retain(is_earlier);
                    self.arrived.push_back(shipment);
                    self.arrived.truncate(WINDOW);
                }
            }
        }
    }

    /// Logs the shipments whose time has come, and confirms those that the log has taken.
    fn take(&mut self, duty: &mut Duty<'_, '_, impl Host>, peer: ShardId) {
        let time_ms = duty.turn.local.figures.time_ms;
        let is_reconciling = !self.arrived.is_empty() && duty.stored.is_reconciling(peer);
        // The higher shard always takes, so the two sides never wait for each other. A shard that reconciles takes too,
        // because it can drop its own pieces only at the time of their receipt.
        let has_room = duty.turn.state.number() > Some(peer)
            || is_reconciling
            || !duty.stored.is_congested(peer);
        let is_due = |it: &&Shipment| {
            has_room && (it.pieces.iter()).all(|it| it.is_due(time_ms, is_reconciling))
        };
        let due_count = self.arrived.iter().take_while(is_due).count();
        let due = self.arrived.drain(..due_count);
        duty.entries.extend(due.map(|it| Entry::Take(it).encode()));
        let taken = duty.stored.pair(peer).map(|it| it.taken);
        if let Some(taken) = taken.filter(|it| it.number > 0 && self.told != Some(it.number)) {
            self.told = Some(taken.number);
            let note = Body::Loan(Note::Receipt(taken));
            duty.peers.send(duty.turn, peer, note);
        }
    }

    fn trim(&mut self, duty: &mut Duty<'_, '_, impl Host>, peer: ShardId, peer_count: usize) {
        let (now_us, time_ms) = (duty.turn.now_us, self.confirmed_ms);
        if duty.stored.oldest(peer).is_none() {
            return;
        }
        let (confirmed, share) = (self.window.confirmed(), (duty.shipment_bytes, peer_count));
        let (number, directive) =
            (self.lasting).trim(duty.turn, (duty.stored, peer), confirmed, share);
        let is_in_time = duty.turn.local.figures.time_ms >= time_ms;
        (duty.entries).extend(directive.filter(|_| is_in_time).map(|it| it.encode()));
        if duty.stored.kept(peer).oldest.is_some_and(|it| it <= number)
            && is_in_time
            && now_us >= self.trim.since_us() + REST_US
            && self.trim.take_due(number, REPEAT_US, now_us)
        {
            let entry = Entry::Confirm(peer, Receipt { number, time_ms });
            duty.entries.push(entry.encode());
        }
    }

    fn send(&mut self, duty: &mut Duty<'_, '_, impl Host>, peer: ShardId) {
        let (state, now_us) = (duty.turn.state, duty.turn.now_us);
        let (Some(mut oldest), Some(from)) = (duty.stored.oldest(peer), state.number()) else {
            return;
        };
        let heard = duty.peers.get(state, peer);
        self.window.take_lost(heard, REPEAT_US, now_us);
        while self.window.has_room(WINDOW, duty.shipment_bytes) {
            let (mut pieces, mut bytes) = (Vec::new(), 0);
            for piece in duty.stored.pieces(peer, self.window.sent()) {
                let piece_bytes = PIECE_HEAD_BYTES + piece.bytes.len();
                if bytes > 0 && bytes + piece_bytes > duty.shipment_bytes {
                    break;
                }
                bytes += piece_bytes;
                pieces.push(piece);
            }
            let Some(last) = pieces.last() else { return };
            self.window.push(last.number, bytes, now_us);
            if duty.stored.kept(peer).aside != 0 {
                let unconfirmed = duty.stored.pieces(peer, self.window.confirmed()).next();
                oldest = unconfirmed.map_or(oldest, |it| it.number);
            }
            let shipment = Shipment {
                from,
                life: state.life(),
                oldest,
                pieces,
            };
            let note = Body::Loan(Note::Shipment(shipment));
            duty.peers.send(duty.turn, peer, note);
        }
    }
}
