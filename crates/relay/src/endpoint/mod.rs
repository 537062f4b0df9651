//! The far ends of channels. An inner connection ends in an ordinary session of this node, which the endpoint feeds
//! and reads. `lanes` gives the connection of each lane an `intake`.

mod intake;
mod lanes;

use std::collections::BTreeMap;

use group::entry::batch::Watch;
use resp::{Encoder, Protocol};
use shards::{SLOT_COUNT, SlotRange, SlotSet, Standing, State};

use crate::channel::{self, CREDIT_BYTES, Channel, Context, Control, Frame, Packet, Place};
use crate::gateways::DOUBT_US;
use crate::replies;
use crate::table::{Row, RowSet, Table};
use crate::tracking::{Changes, Tracking};
use crate::wire::Offer;

use self::intake::Intake;

pub use self::intake::{Log, ReplyRoom, Verdict};

/// The time for which a session that the node has closed may still answer its running requests.
const CLOSING_US: u64 = 1_000_000;

/// The progress of a session's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// All requests are answered.
    Idle,
    /// The unanswered requests have had no effect: they have not started, or wait for a key.
    Waiting,
    Running,
}

/// The node's sessions, as a shell uses them.
pub trait Sessions {
    type Id: Copy + Ord;

    fn open(&mut self, context: &Context) -> Self::Id;

    /// Returns false if this node does not know the user yet, or its shard has no users yet.
    fn set_context(&mut self, session: Self::Id, context: &Context) -> bool;

    /// Makes a session trust the [marks of scripts](kv::users::supplied), and write [`SCRIPT_ERROR`](crate::SCRIPT_ERROR).
    fn use_marks(&mut self, _session: Self::Id) {}

    /// Turns client-side caching on for a session.
    fn track(&mut self, _session: Self::Id, _tracking: &Tracking) {}

    /// Takes the invalidations of such a session.
    fn take_changes(&mut self, _session: Self::Id) -> Changes {
        Changes::default()
    }

    /// Ends a session's watches, and returns them.
    fn take_watches(&mut self, _session: Self::Id) -> Vec<Watch> {
        Vec::new()
    }

    /// Makes a session stamp the state that its next request reads.
    fn stamp_read(&mut self, _session: Self::Id) {}

    /// Makes a session answer its next query with a [`kv::Share`].
    fn want_share(&mut self, _session: Self::Id, _wanted: kv::Extent) {}

    /// Makes a session answer its next count or list of keys for an extent, and keep a note on that.
    fn want_cover(&mut self, _session: Self::Id, _wanted: kv::Extent) {}

    /// Takes that note, or the error that replaces it. Returns `None` if the relay has wanted none.
    fn take_cover(&mut self, _session: Self::Id) -> Option<Result<kv::CoverNote, String>> {
        None
    }

    /// Keeps an idle session running until the node has applied a new read index.
    fn begin_confirmation(&mut self, _session: Self::Id) {}

    /// Follows that. Returns true if the keys with these hashes are as they were at the session's stamp.
    ///
    /// # Errors
    /// Returns the reply to a read if the read index has failed.
    fn confirm(&mut self, _session: Self::Id, _hashes: &mut [u32]) -> Result<bool, String> {
        Ok(false)
    }

    /// Makes WAIT count the copies of the entry with this index.
    fn set_written(&mut self, _session: Self::Id, _index: u64) {}

    /// Returns the request of a session that waits for streams. It names an id for each `$`.
    fn waiting_read(&self, _session: Self::Id) -> Option<&[Vec<u8>]> {
        None
    }

    fn receive(&mut self, session: Self::Id, bytes: &[u8]);

    fn output(&self, session: Self::Id) -> &[u8];

    fn written(&mut self, session: Self::Id, count: usize);

    /// Returns true if the output has popped elements. They go back if the session ends first.
    fn has_pops(&self, session: Self::Id) -> bool;

    /// Counts those elements as delivered.
    fn release_pops(&mut self, session: Self::Id);

    fn activity(&self, session: Self::Id) -> Activity;

    /// Returns true if the node wants to end the session, or has ended it.
    fn is_closing(&self, session: Self::Id) -> bool;

    fn close(&mut self, session: Self::Id);

    /// Counts the keys of some slots in database 0. Returns `None` if the node has freed them for a snapshot.
    fn count_keys(&self, slots: &SlotSet) -> Option<u64>;

    /// Returns a number that rises with each change of the shard's loans.
    fn loan_stamp(&self) -> u64 {
        0
    }

    /// Returns the first of some slots that has lacked a lent key since that number was `stamp`.
    fn first_lent_slot(&self, _slots: &SlotSet, _stamp: u64) -> Option<u16> {
        None
    }

    /// Asks for the lent keys of some slots.
    fn recall(&mut self, _slots: SlotSet) {}

    /// Returns true if the node knows a leader, and is not behind.
    fn is_fit(&self) -> bool;

    fn is_stopping(&self) -> bool;
}

/// A channel from a relay.
#[derive(Debug)]
struct Inbound<S> {
    channel: Channel,
    address: String,
    token: u64,
    /// The guest of each connection.
    guests: BTreeMap<u64, Row>,
    /// The intake of each connection of a lane.
    intakes: BTreeMap<u64, Intake<S>>,
    /// The last offer that was sent.
    offer: Option<Offer>,
    /// The last limit on a batch that was sent.
    batch_bytes_max: u64,
    /// The time of the next [`Control::Clock`].
    clock_due_us: u64,
    has_said_bye: bool,
}

/// The far end of one inner connection.
#[derive(Debug)]
struct Guest {
    channel: u64,
    connection: u64,
    credit: u64,
    note: Option<Note>,
    /// True once the running request has made output.
    is_answered: bool,
    /// True once the relay knows the arguments of the read that waits.
    is_resolved: bool,
    has_asked: bool,
    closing_since_us: Option<u64>,
}

/// The note that must follow the reply to the running request.
#[derive(Debug)]
enum Note {
    Cover {
        wanted: SlotSet,
        /// The [`stamp`] before the request, and that of the loans.
        before: ((u64, u16), u64),
    },
    Watches,
    /// It is the only reply. It holds the hashes of the keys.
    Confirm(Vec<u32>),
}

/// Serves the relays of all nodes, this one included. `S` names a session.
#[derive(Debug)]
pub struct Endpoint<S> {
    channels: BTreeMap<u64, Inbound<S>>,
    guests: Table<S, Guest>,
    /// The sessions that may have something to send.
    touched: RowSet,
    last_token: u64,
    packets: Vec<(String, Packet)>,
}

impl<S: Copy + Ord> Endpoint<S> {
    /// `random` must differ between processes.
    pub fn new(random: u64) -> Self {
        Endpoint {
            channels: BTreeMap::new(),
            guests: Table::new(),
            touched: RowSet::default(),
            last_token: random >> 1,
            packets: Vec::new(),
        }
    }

    /// Returns true if a stopping node may exit. All relays know then which of their requests have run.
    pub fn is_drained(&self) -> bool {
        let mut channels = self.channels.values();
        channels.all(|it| it.has_said_bye && it.channel.is_flushed())
    }

    /// Returns the bytes in the channels' buffers. The sessions have their own.
    pub fn held_bytes(&self) -> usize {
        let intakes = self.channels.values().flat_map(|it| it.intakes.values());
        let channels = self.channels.values().map(|it| it.channel.held_bytes());
        channels.chain(intakes.map(Intake::held_bytes)).sum()
    }

    /// Notes that a session has output, or is closing.
    pub fn touch(&mut self, session: S) {
        self.touched.extend(self.guests.row(session));
    }

    /// Takes a relay's packet.
    pub fn receive(&mut self, place: &Place<'_>, packet: Packet, node: &mut impl Sessions<Id = S>) {
        let (id, token) = (packet.id, packet.token);
        let is_welcome = packet.cluster == place.state.cluster()
            && matches!(place.state.standing(), Standing::Open | Standing::Retired)
            && !node.is_stopping();
        if token == 0 && is_welcome && packet.segment.is_some() {
            self.last_token += 1;
            let inbound = self.channels.entry(id).or_insert_with(|| Inbound {
                channel: Channel::new(place.now_us),
                address: packet.address,
                token: self.last_token,
                guests: BTreeMap::new(),
                intakes: BTreeMap::new(),
                offer: None,
                batch_bytes_max: u64::MAX,
                clock_due_us: 0,
                has_said_bye: false,
            });
            return inbound.channel.hurry();
        }
        let known = self.channels.get_mut(&id).filter(|it| it.token == token);
        match (known, packet.segment) {
            (Some(inbound), Some(segment)) => {
                let frames = inbound.channel.take(segment, place.now_us);
                for (connection, frame) in channel::frames(&frames) {
                    self.take_frame(place, (id, connection), frame, node);
                }
            }
            (Some(_), None) => self.end_channel(id, node),
            (None, Some(_)) => {
                let reset = Packet::reset(place, false, id, token);
                self.packets.push((packet.address, reset));
            }
            (None, None) => {}
        }
    }

    fn take_frame(
        &mut self,
        place: &Place<'_>,
        (id, connection): (u64, u64),
        frame: Frame<'_>,
        node: &mut impl Sessions<Id = S>,
    ) {
        let Some(inbound) = self.channels.get_mut(&id).filter(|it| !it.has_said_bye) else {
            return;
        };
        let Some(frame) = inbound.take_lane_frame(connection, frame, node) else {
            return;
        };
        let row = inbound.guests.get(&connection).copied();
        let known = row.and_then(|row| Some((row, self.guests.at(row)?)));
        if let Frame::Control(Control::Open(context)) = &frame {
            let session = known.map_or_else(|| node.open(context), |(_, (session, _))| session);
            let (row, _) = self.guests.find_or_insert(session, |_| Guest {
                channel: id,
                connection,
                credit: CREDIT_BYTES,
                note: None,
                is_answered: false,
                is_resolved: false,
                has_asked: false,
                closing_since_us: None,
            });
            inbound.guests.insert(connection, row);
            if !node.set_context(session, context) {
                self.end_session(session, Some(true), node);
            }
            return;
        }
        let Some((row, (session, guest))) = known else {
            return;
        };
        match frame {
            Frame::Data(bytes) => {
                guest.is_resolved = false;
                return node.receive(session, bytes);
            }
            Frame::Control(Control::Written(index)) => return node.set_written(session, index),
            Frame::Control(Control::Track(tracking, is_everything)) => {
                node.track(session, &tracking);
                if is_everything {
                    let keys = Vec::new();
                    let changed = Control::Changed(Changes {
                        keys,
                        is_everything,
                    });
                    inbound.channel.push(connection, &changed);
                }
                return;
            }
            Frame::Control(Control::Watches) => {
                (guest.note, guest.is_answered) = (Some(Note::Watches), false);
                return;
            }
            Frame::Control(Control::Stamp) => return node.stamp_read(session),
            Frame::Control(Control::Confirm(hashes)) => {
                (guest.note, guest.is_answered) = (Some(Note::Confirm(hashes)), true);
                node.begin_confirmation(session);
            }
            Frame::Control(Control::Share(wanted)) => return node.want_share(session, wanted),
            Frame::Control(Control::Follow(wanted)) => return node.want_cover(session, wanted),
            Frame::Control(Control::UseMarks) => return node.use_marks(session),
            Frame::Control(Control::Close) => return self.end_session(session, None, node),
            Frame::Control(Control::Cover(wanted)) => {
                let before = (stamp(place.state), node.loan_stamp());
                (guest.note, guest.is_answered) = (Some(Note::Cover { wanted, before }), false);
                return;
            }
            Frame::Control(Control::Credit(bytes)) => {
                guest.credit = guest.credit.saturating_add(bytes)
            }
            Frame::Control(Control::Here) => {
                guest.has_asked = false;
                node.release_pops(session);
            }
            Frame::Control(_) => {}
        }
        self.touched.insert(row);
    }

    /// Notes that bytes of an unfinished message have come from a peer address.
    pub fn link_sending(&mut self, address: &str, now_us: u64) {
        for inbound in self.channels.values_mut() {
            if inbound.address == address {
                inbound.channel.note_contact(now_us);
            }
        }
    }

    /// Ends the channels of a node whose process is gone. Their waits then take no more elements.
    pub fn node_gone(&mut self, address: &str, node: &mut impl Sessions<Id = S>) {
        self.end_channels(node, |inbound| inbound.address == address);
    }

    /// Ends the channels of all other nodes. Their packets that are still on the way then start nothing.
    pub fn end_foreign_channels(&mut self, place: &Place<'_>, node: &mut impl Sessions<Id = S>) {
        self.end_channels(node, |inbound| inbound.address != place.address);
    }

    /// Sends replies, and ends the sessions that are over. Returns the packets, each with a peer address.
    pub fn poll(
        &mut self,
        place: &Place<'_>,
        node: &mut impl Sessions<Id = S>,
    ) -> Vec<(String, Packet)> {
        // A link may fail in one direction only. The relay then learns of it from these packets alone.
        let is_silent = |it: &Inbound<S>| it.channel.silent_us(place.now_us) > place.timeout_us;
        for (id, inbound) in self.channels.iter().filter(|(_, it)| is_silent(it)) {
            let reset = Packet::reset(place, false, *id, inbound.token);
            self.packets.push((inbound.address.clone(), reset));
        }
        self.end_channels(node, is_silent);
        let is_stopping = node.is_stopping();
        if is_stopping {
            self.touched.extend(self.guests.rows());
        }
        for row in self.touched.take() {
            self.serve(place, row, node);
        }
        let is_fit = node.is_fit() && !is_stopping;
        for (id, inbound) in &mut self.channels {
            let is_idle =
                inbound.guests.is_empty() && inbound.intakes.values().all(Intake::is_idle);
            if is_stopping && is_idle && !inbound.has_said_bye {
                inbound.channel.push(0, &Control::Bye);
                inbound.has_said_bye = true;
            }
            let is_fit = is_fit && inbound.channel.silent_us(place.now_us) <= DOUBT_US;
            while let Some(segment) = inbound.channel.next_segment(place.now_us) {
                let mut packet = Packet::reset(place, false, *id, inbound.token);
                (packet.is_fit, packet.segment) = (is_fit, Some(segment));
                self.packets.push((inbound.address.clone(), packet));
            }
        }
        std::mem::take(&mut self.packets)
    }

    fn serve(&mut self, place: &Place<'_>, row: Row, node: &mut impl Sessions<Id = S>) {
        let Some((session, guest)) = self.guests.at(row) else {
            return;
        };
        let Some(inbound) = self.channels.get_mut(&guest.channel) else {
            return;
        };
        let channel = &mut inbound.channel;
        let changes = node.take_changes(session);
        if !changes.is_empty() {
            channel.push(guest.connection, &Control::Changed(changes));
        }
        if let Some(args) = node.waiting_read(session)
            && !std::mem::replace(&mut guest.is_resolved, true)
        {
            channel.push(guest.connection, &Control::Resolved(args.to_vec()));
        }
        if node.has_pops(session) {
            // The relay may have died without a trace, and the elements would be lost with it.
            if !std::mem::replace(&mut guest.has_asked, true) {
                channel.push(guest.connection, &Control::Ask);
            }
            return;
        }
        let output = node.output(session);
        let count = output.len().min(guest.credit as usize);
        if count > 0 {
            guest.is_answered = true;
            channel.push_data(guest.connection, &output[..count]);
            guest.credit -= count as u64;
            node.written(session, count);
        }
        if !node.output(session).is_empty() {
            return;
        }
        let activity = node.activity(session);
        let is_done = guest.is_answered && activity == Activity::Idle;
        if let Some(note) = guest.note.take_if(|_| is_done) {
            let note = match note {
                Note::Cover { wanted, before } => match node.take_cover(session) {
                    Some(note) => note.map_or_else(replies::error, |it| encoded_note(&it)),
                    None => covered(place.state, &wanted, before, node),
                },
                Note::Watches => watched(&node.take_watches(session)),
                Note::Confirm(mut hashes) => confirmed(node.confirm(session, &mut hashes)),
            };
            channel.push_data(guest.connection, &note);
            guest.credit = guest.credit.saturating_sub(note.len() as u64);
        } else if guest.note.is_some() && guest.is_answered {
            // A run can end after its last output, and nothing announces that.
            self.touched.insert(row);
        }
        let is_closing = node.is_closing(session);
        if !is_closing && !node.is_stopping() {
            return;
        }
        let since_us = *guest.closing_since_us.get_or_insert(place.now_us);
        match activity {
            Activity::Idle | Activity::Waiting => self.end_session(session, Some(true), node),
            Activity::Running if is_closing && place.now_us >= since_us + CLOSING_US => {
                self.end_session(session, Some(false), node);
            }
            Activity::Running => self.touched.insert(row),
        }
    }

    /// Ends a session. Unless its relay has asked for that, tells it whether the end `is_clean`.
    fn end_session(
        &mut self,
        session: S,
        is_clean: Option<bool>,
        node: &mut impl Sessions<Id = S>,
    ) {
        node.close(session);
        if let Some(guest) = self.guests.remove(session)
            && let Some(inbound) = self.channels.get_mut(&guest.channel)
        {
            inbound.guests.remove(&guest.connection);
            if let Some(is_clean) = is_clean {
                inbound
                    .channel
                    .push(guest.connection, &Control::Closed { is_clean });
            }
        }
    }

    fn end_channels(
        &mut self,
        node: &mut impl Sessions<Id = S>,
        selects: impl Fn(&Inbound<S>) -> bool,
    ) {
        let selected = self.channels.iter().filter(|(_, it)| selects(it));
        for id in selected.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end_channel(id, node);
        }
    }

    fn end_channel(&mut self, id: u64, node: &mut impl Sessions<Id = S>) {
        let Some(inbound) = self.channels.remove(&id) else {
            return;
        };
        let intakes = inbound.intakes.into_values().map(|it| it.session);
        let guests = (inbound.guests.into_values()).filter_map(|row| Some(self.guests.at(row)?.0));
        for session in Vec::from_iter(guests.chain(intakes)) {
            self.end_session(session, None, node);
        }
    }
}

/// Returns a value that changes whenever the shard's slots do. Each arrival raises the epoch.
fn stamp(state: &State) -> (u64, u16) {
    (state.epoch(), state.slots().count())
}

/// Encodes the reply that [`Control::Cover`] asks for alone. A request that has met a move has covered nothing.
/// The cover ends before a slot with a lent key. If that leaves nothing, the keys are recalled for the next request.
fn covered(
    state: &State,
    wanted: &SlotSet,
    (before, loan_stamp): ((u64, u16), u64),
    node: &mut impl Sessions,
) -> Vec<u8> {
    let mut slots = match stamp(state) == before && state.standing() == Standing::Open {
        true => wanted.within(state.slots()),
        false => SlotSet::default(),
    };
    if let Some(lent) = node.first_lent_slot(&slots, loan_stamp) {
        if slots.slots().next() == Some(lent) {
            node.recall(slots.clone());
        }
        slots.remove(SlotRange::new(lent, SLOT_COUNT - 1));
    }
    match node.count_keys(&slots) {
        Some(count) => cover_note(&slots, count),
        None => cover_note(&SlotSet::default(), 0),
    }
}

/// Encodes the slots that a request has covered, and the number of their keys.
pub fn cover_note(slots: &SlotSet, key_count: u64) -> Vec<u8> {
    encoded_note(&(slots, key_count))
}

/// Encodes the note behind the reply to a KEYS in the log.
pub fn listing_note(listing: &kv::routing::Listing) -> Vec<u8> {
    encoded_note(listing)
}

/// Encodes the reply that [`Control::Watches`] asks for.
fn watched(watches: &[Watch]) -> Vec<u8> {
    let watches = watches.iter().map(|it| (it.db, &it.key[..], it.version));
    encoded_note(&Vec::from_iter(watches))
}

/// Encodes the reply to a [`Control::Confirm`].
fn confirmed(verdict: Result<bool, String>) -> Vec<u8> {
    match verdict {
        Ok(true) => replies::CONFIRMED.to_vec(),
        Ok(false) => replies::CHANGED.to_vec(),
        Err(error) => replies::error(error),
    }
}

fn encoded_note(note: &impl borsh::BorshSerialize) -> Vec<u8> {
    let note = borsh::to_vec(note).expect("a vector takes all bytes");
    let mut reply = Vec::new();
    Encoder::new(&mut reply, Protocol::Resp2).bulk(&note);
    reply
}
