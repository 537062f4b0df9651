//! The clients of shards: those of the workload, the applications, and the operator's tools.
//!
//! Each has one connection at a time. Those with even numbers are cluster clients: they use the direct port, remember
//! the owners of slots, and follow `MOVED`. The others are *plain*, and use the relay.
//!
//! An *errand* is a pipeline for one slot, whose requests may use others too if the client is plain.
//! A redirected request has failed, and is sent again as a new operation.
//! An errand has no timeout unless it is given one, so a request of the workload that hangs is still open at the end.

use std::collections::{BTreeMap, VecDeque};

use raft::NodeId;
use resp::{ReplyBuffer, Value, encode_request};

use crate::clients::dice::Dice;
use crate::clients::{Action, PROPERTY};
use crate::history::{Delivery, History, Operation, Outcome, Reply};
use crate::judges::Violation;
use crate::report::TraceKind;
use crate::world::shards::group::Place;
use crate::world::shards::pauses::check_crossing;
use crate::world::shards::requests::{Command, Form, Request};
use crate::world::shards::{Cluster, Event};
use crate::world::watch::operation_text;

/// The redirections after which a client gives an errand up.
const HOPS_MAX: u32 = 4;

/// Each further strand of a connection is a process of the history. Their numbers are this far apart.
const STRAND_STEP: u32 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Worker,
    /// Watches a key, and sends its transaction much later.
    Watcher,
    /// Waits for an element, however long it takes.
    Consumer,
    /// Asks for an element, and leaves at about the time of the reply.
    Leaver,
    /// Waits at the slot that moves, for an element that comes at the last moment.
    Catcher,
    /// Uses several slots in all its requests. It often asks for a key that another client has just used.
    Borrower,
    Subscriber,
    /// Changes a password, and tries the old one. It also sets `maxmemory`.
    Administrator,
    /// Carries the requests of the operator's tools.
    Operator,
    /// Writes documents, and queries a search index.
    Searcher,
    /// Carries the pipelines of an application, which judges the replies itself.
    Application,
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) role: Role,
    pub(super) connection: Option<Connection>,
    /// The node that it takes for the owner of each tag.
    pub(super) owners: Vec<Place>,
    /// The tag of its last errand.
    pub(super) tag: Option<usize>,
    /// True if a request of that errand got no result.
    pub(super) has_failed: bool,
    hops: u32,
    /// The requests that wait for a connection, or for the replies behind them.
    unsent: Vec<Request>,
    /// Rises with each errand and each redirection, so that a timeout ends only its own attempt.
    attempt: u64,
    answer: Answer,
}

/// The end of a [`Form::Pipeline`].
#[derive(Debug, Default)]
pub(super) enum Answer {
    /// No connection was made.
    #[default]
    Unsent,
    /// The pipeline has left, but replies are missing.
    Lost,
    Replies(Vec<Value>),
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) place: Place,
    /// The number of the connection in the history.
    pub(super) process: u32,
    /// Its watched keys with the values that it has read, as a history shows them, and the time of that.
    pub(super) watched: Option<(Vec<Command>, u64)>,
    /// The life of the node's process.
    life: u32,
    is_up: bool,
    buffer: ReplyBuffer,
    /// Each unanswered request, with its operation if the history has it, and its number of replies.
    open: VecDeque<(Request, Option<usize>, usize)>,
    /// The replies to the first of them so far.
    replies: Vec<Value>,
}

/// All that the clients have seen.
#[derive(Debug, Default)]
pub(super) struct Records {
    /// The operations that must be linearizable, and all others.
    pub(super) modelled: History,
    pub(super) others: History,
    /// The transactions with a watch, each with the time of the reply to `WATCH`.
    pub(super) watches: Vec<(usize, u64)>,
    /// The pops whose clients left, each with its node and the life of that node's process.
    pub(super) abandoned: Vec<(usize, Place, u32)>,
    /// The elements in replies that nobody read.
    pub(super) unread: Vec<Vec<u8>>,
    /// The connections of plain clients. Each is true if its node was sharded from the start, and so always relayed.
    pub(super) plain: BTreeMap<u32, bool>,
    pub(super) token_count: u64,
    process_count: u32,
}

impl Records {
    pub(super) fn note_unread(&mut self, bytes: &[u8]) {
        let lines = bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        self.unread
            .extend(lines.filter(|it| it.starts_with(b"ev")).map(Vec::from));
    }

    fn of(&mut self, request: &Request) -> &mut History {
        match request.is_modelled {
            true => &mut self.modelled,
            false => &mut self.others,
        }
    }
}

/// The indexes of the one [`Role::Administrator`] and the one [`Role::Borrower`].
pub(super) const ADMINISTRATOR: usize = 12;
pub(super) const BORROWER: usize = 15;

pub(super) fn is_plain(client: usize) -> bool {
    !client.is_multiple_of(2)
}

impl Client {
    fn new(role: Role, tag_count: usize) -> Client {
        Client {
            role,
            connection: None,
            owners: vec![Place { group: 0, node: 0 }; tag_count],
            tag: None,
            has_failed: false,
            hops: 0,
            unsent: Vec::new(),
            attempt: 0,
            answer: Answer::Unsent,
        }
    }

    pub(super) fn all(tag_count: usize, has_searchers: bool) -> Vec<Client> {
        use Role::*;
        let roles = [
            Worker,
            Worker,
            Worker,
            Worker,
            Watcher,
            Watcher,
            Consumer,
            Consumer,
            Leaver,
            Leaver,
            Subscriber,
            Subscriber,
            Administrator,
            Operator,
            Catcher,
            Borrower,
        ];
        let client = |role| Client::new(role, tag_count);
        let searchers = std::iter::repeat_n(Searcher, if has_searchers { 2 } else { 0 });
        roles.into_iter().chain(searchers).map(client).collect()
    }

    /// Returns the end of its pipeline. Call it once the client is idle.
    pub(super) fn take_answer(&mut self) -> Answer {
        std::mem::take(&mut self.answer)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.unsent.is_empty() && self.connection.as_ref().is_none_or(|it| it.open.is_empty())
    }

    /// Returns the keys for whose elements it waits.
    pub(super) fn awaited_queues(&self) -> &[Vec<u8>] {
        let open = self.connection.as_ref().and_then(|it| it.open.front());
        match open.map(|it| &it.0.commands[0][..]) {
            Some([name, keys @ .., _]) if name == b"BLPOP" => keys,
            Some([name, keys @ ..]) if name == b"BLMOVE" => &keys[..1],
            _ => &[],
        }
    }

    /// Describes the request that it waits for.
    pub(super) fn awaited(&self) -> Option<String> {
        let connection = self.connection.as_ref()?;
        let request = connection
            .open
            .front()
            .map(|it| &it.0)
            .or(self.unsent.first())?;
        let words = request.commands[0].join(&b' ');
        Some(format!(
            "{} at {}",
            words.escape_ascii(),
            connection.place.lane()
        ))
    }
}

impl Cluster {
    /// Adds a plain client, and returns its number. The numbers that it skips belong to clients that stay idle.
    pub(super) fn add_client(&mut self, role: Role) -> usize {
        let (client, tag_count) = (self.clients.len() | 1, self.plan.tags.len());
        (self.clients).resize_with(client + 1, || Client::new(role, tag_count));
        client
    }

    /// Chooses the node for a client's next errand. That is mostly the `known` one, but any after a failure.
    pub(super) fn route(
        &self,
        client: usize,
        known: Option<Place>,
        places: &[Place],
        dice: &mut Dice,
    ) -> Place {
        let is_kept = |it: &Place| !self.clients[client].has_failed && places.contains(it);
        if let Some(place) = known.filter(|it| is_kept(it) && dice.percent(90)) {
            return place;
        }
        // A shard with one node gets as many requests as one with three.
        let groups = Vec::from_iter(places.chunk_by(|one, other| one.group == other.group));
        let group = dice.pick(&groups);
        dice.pick(group)
    }

    /// Begins an errand that stays out of the history, and ends with an [`Answer`]. Spaces part the words of a command.
    pub(super) fn begin_pipeline(
        &mut self,
        client: usize,
        place: Place,
        commands: &[String],
        timeout_us: u64,
    ) {
        self.begin_errand(client, place, None, vec![Request::pipeline(commands)]);
        self.set_timeout(client, timeout_us);
    }

    /// Begins an errand of an idle client.
    pub(super) fn begin_errand(
        &mut self,
        client: usize,
        place: Place,
        tag: Option<usize>,
        requests: Vec<Request>,
    ) {
        if let Some(tag) = tag.filter(|_| client != BORROWER) {
            self.plan_borrower(place.group, tag, &requests);
        }
        let of = &mut self.clients[client];
        (of.tag, of.has_failed, of.hops, of.unsent) = (tag, false, 0, requests);
        self.go_to(client, place);
    }

    fn go_to(&mut self, client: usize, place: Place) {
        self.clients[client].attempt += 1;
        let connection = self.clients[client].connection.as_ref();
        if connection.is_some_and(|it| it.place == place && it.is_up) {
            return self.send_requests(client);
        }
        self.close(client);
        self.records.process_count += 1;
        self.clients[client].connection = Some(Connection {
            place,
            process: self.records.process_count,
            watched: None,
            life: 0,
            is_up: false,
            buffer: ReplyBuffer::new(),
            open: VecDeque::new(),
            replies: Vec::new(),
        });
        let node = NodeId(place.node as u64 + 1);
        self.carry_out(place, Action::Connect { client, node });
    }

    pub(super) fn carry_out(&mut self, place: Place, action: Action) {
        let world = &mut self.groups[place.group].world;
        world.now_us = self.now_us;
        world.carry_out_action(action);
    }

    pub(super) fn connected(&mut self, client: usize) {
        if let Some(connection) = &mut self.clients[client].connection {
            let Place { group, node } = connection.place;
            (connection.is_up, connection.life) = (true, self.groups[group].world.nodes[node].life);
            if is_plain(client) {
                let process = self.groups[group].world.nodes[node].process.as_ref();
                let is_sharded = process.is_some_and(|it| it.replica.store().shards().is_sharded());
                self.records
                    .plain
                    .insert(connection.process, is_sharded || group > 0);
            }
            self.send_requests(client);
        }
    }

    fn send_requests(&mut self, client: usize) {
        let Client {
            connection,
            unsent,
            role,
            answer,
            ..
        } = &mut self.clients[client];
        let connection = connection.as_mut().expect("it is connected");
        let (place, process, role) = (connection.place, connection.process, *role);
        let mut bytes = Vec::new();
        for request in unsent.drain(..) {
            let wire = request.wire();
            wire.iter()
                .for_each(|command| encode_request(&mut bytes, command));
            if request.form == Form::Pipeline {
                *answer = Answer::Lost;
                connection.open.push_back((request, None, wire.len()));
                continue;
            }
            let history = self.records.of(&request);
            let op = history.invoke(
                self.now_us,
                process + request.strand * STRAND_STEP,
                place.lane().0,
                request.commands.clone(),
            );
            if let Form::Watched { at_us } = request.form {
                self.records.watches.push((op, at_us));
            }
            connection.open.push_back((request, Some(op), wire.len()));
        }
        self.carry_out(place, Action::Send { client, bytes });
        if role == Role::Leaver {
            self.leave_soon(client);
        }
    }

    pub(super) fn received(&mut self, client: usize, bytes: &[u8]) {
        let Some(connection) = &mut self.clients[client].connection else {
            return;
        };
        connection.buffer.feed(bytes);
        while let Some(connection) = &mut self.clients[client].connection {
            match connection.buffer.next_value() {
                Ok(Some(value)) => self.take_value(client, value),
                Ok(None) => return,
                Err(error) => return self.misanswered(client, &error.to_string()),
            }
        }
    }

    fn take_value(&mut self, client: usize, value: Value) {
        let of = &mut self.clients[client];
        let connection = of.connection.as_mut().expect("it is connected");
        let Some(&(_, _, count)) = connection.open.front() else {
            let words = value.as_slice().filter(|_| of.role == Role::Subscriber);
            let Some([_, Value::Bulk(channel), Value::Bulk(message)]) = words else {
                return self.misanswered(client, &format!("{value:?} unasked"));
            };
            return self.records.others.deliveries.push(Delivery {
                time_us: self.now_us,
                process: connection.process,
                node: connection.place.lane().0,
                session: 1,
                channel: channel.clone(),
                message: message.clone(),
            });
        };
        connection.replies.push(value);
        if connection.replies.len() < count {
            return;
        }
        let (request, op, _) = connection.open.pop_front().expect("it was the first");
        let replies = std::mem::take(&mut connection.replies);
        let Some(op) = op else {
            of.answer = Answer::Replies(replies);
            return;
        };
        match request.outcome(replies) {
            Ok(outcome) => self.answered(client, request, op, outcome),
            Err(value) => self.misanswered(client, &format!("{value:?} for {:?}", request.form)),
        }
    }

    fn answered(&mut self, client: usize, request: Request, op: usize, outcome: Outcome) {
        self.complete(client, &request, op, outcome.clone());
        let of = &mut self.clients[client];
        let connection = of.connection.as_mut().expect("it is connected");
        let (is_last, place) = (connection.open.is_empty(), connection.place);
        let is_relayed = self.records.plain.get(&connection.process) == Some(&true);
        self.report.shards.relayed += u64::from(is_relayed && of.tag.is_some());
        let is_done = matches!(outcome, Outcome::Done(_));
        self.report.shards.crossings += u64::from(is_relayed && request.crosses && is_done);
        let is_refused = matches!(&outcome, Outcome::Failed(it) if it.contains(kv::OUT_OF_MEMORY));
        self.report.shards.refused += u64::from(is_refused);
        let operation = self.records.of(&request).operations[op].clone();
        let checked = match is_relayed {
            true => self.check_pause(place.group, &operation),
            false => Ok(()),
        };
        if let Err(violation) = checked.and_then(|()| check_crossing(&operation)) {
            return self.fail(violation);
        }
        let is_unguarded =
            request.form == Form::Watch && has_racing_write(self.records.of(&request), &operation);
        let of = &mut self.clients[client];
        let connection = of.connection.as_mut().expect("it is connected");
        if of.role == Role::Administrator && is_done {
            return self.administer(client, place, &request.commands[0][0]);
        }
        match (&outcome, of.tag) {
            _ if is_unguarded => of.has_failed = true,
            (Outcome::Done(replies), _) if request.form == Form::Watch => {
                connection.watched =
                    Some((watches(&request.commands[0], &replies[0]), self.now_us));
            }
            (Outcome::Done(_), _) => {}
            (Outcome::Failed(text), _) if is_plain(client) && text.starts_with("MOVED ") => {
                return self.misanswered(client, text);
            }
            (Outcome::Failed(text), Some(tag))
                if text.starts_with("MOVED ") && !request.crosses =>
            {
                let address = text.strip_prefix(&format!("MOVED {} ", self.plan.tags[tag].1));
                let Some(owner) = address.and_then(Place::of) else {
                    return self.misanswered(client, text);
                };
                self.report.shards.redirects += 1;
                of.owners[tag] = owner;
                match of.hops < HOPS_MAX && !matches!(request.form, Form::Watched { .. }) {
                    true => of.unsent.push(request),
                    false => of.has_failed = true,
                }
            }
            _ => of.has_failed = true,
        }
        // A failure can leave a watch behind, and a write of unknown outcome can be overtaken.
        if is_last && (of.has_failed || !of.unsent.is_empty()) {
            self.close(client);
        }
        let of = &mut self.clients[client];
        if let Some(tag) = of.tag.filter(|_| is_last && !of.unsent.is_empty()) {
            of.hops += 1;
            let owner = of.owners[tag];
            self.go_to(client, owner);
        }
    }

    fn complete(&mut self, client: usize, request: &Request, op: usize, outcome: Outcome) {
        self.report.answered += u64::from(matches!(outcome, Outcome::Done(_)));
        let history = self.records.of(request);
        history.complete(self.now_us, op, outcome, None);
        if self.options.trace {
            let operation = &history.operations[op];
            let (node, text) = (NodeId(operation.node), operation_text(operation));
            self.show(|| TraceKind::Client { client, node, text });
        }
    }

    /// Limits the time for a client's present attempt.
    pub(super) fn set_timeout(&mut self, client: usize, timeout_us: u64) {
        let attempt = self.clients[client].attempt;
        (self.queue).push(self.now_us + timeout_us, Event::Timeout { client, attempt });
    }

    /// Ends an attempt that has no replies yet. A [`Role::Leaver`] leaves even if it has just read them.
    pub(super) fn time_out(&mut self, client: usize, attempt: u64) {
        let of = &self.clients[client];
        if of.attempt == attempt && (of.role == Role::Leaver || !of.is_idle()) {
            self.leave(client);
        }
    }

    /// Closes a client's connection without waiting for its replies.
    pub(super) fn leave(&mut self, client: usize) {
        if let Some(connection) = &self.clients[client].connection {
            let open = connection.open.iter().filter_map(|it| it.1);
            let abandoned = open.map(|op| (op, connection.place, connection.life));
            self.records.abandoned.extend(abandoned);
        }
        self.disconnected(client);
    }

    /// Ends a client's errand, because its connection was refused or has broken.
    pub(super) fn disconnected(&mut self, client: usize) {
        let of = &mut self.clients[client];
        of.has_failed |= !of.is_idle();
        of.unsent.clear();
        self.close(client);
    }

    pub(super) fn close(&mut self, client: usize) {
        let Some(connection) = self.clients[client].connection.take() else {
            return;
        };
        self.carry_out(connection.place, Action::Disconnect { client });
        for (request, op, _) in connection.open {
            if let Some(op) = op {
                let outcome = Outcome::Unknown("the connection has ended".to_owned());
                self.complete(client, &request, op, outcome);
            }
        }
    }

    fn misanswered(&mut self, client: usize, what: &str) {
        self.fail(Violation {
            property: PROPERTY,
            detail: format!("client {client} got {what}"),
        });
    }
}

/// Returns true if the `MGET` behind a `WATCH` has read a value that may be newer than the watch. The watch may then
/// have seen an absent key, and a deletion makes that key count as unchanged, with or without shards.
fn has_racing_write(history: &History, read: &Operation) -> bool {
    let Outcome::Done(replies) = &read.outcome else {
        return false;
    };
    let values = Vec::from_iter(replies[0].texts());
    let operations = history.operations.iter();
    let mut racing = operations.filter(|it| {
        matches!(it.outcome, Outcome::Unknown(_))
            || it.completed_us.is_none_or(|at| at >= read.invoked_us)
    });
    racing.any(|it| {
        let writes = it.commands.iter().filter(|command| command[0] != b"WATCH");
        writes.flatten().any(|word| values.contains(&&word[..]))
    })
}

/// Returns a `WATCH` with the value of each key of an `MGET`.
fn watches(read: &Command, reply: &Reply) -> Vec<Command> {
    let Reply::List(values) = reply else {
        panic!("MGET got {reply:?}");
    };
    let watch = |(key, value): (&Vec<u8>, &Reply)| {
        let words = [&b"WATCH"[..], key].into_iter().chain(value.text());
        words.map(Vec::from).collect()
    };
    read[1..].iter().zip(values).map(watch).collect()
}
