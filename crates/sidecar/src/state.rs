//! The state that a node holds for a connection, as its answered requests have left it.

use std::collections::{BTreeMap, BTreeSet};

use gateway::resumption::{Position, StreamPosition};
use kv::Topic;
use resp::Protocol;

use crate::buffer::Buffer;
use crate::frames;
use crate::request::{Effect, arguments, encoded};

pub(crate) const TOPICS: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::ShardChannel];

/// The size of a subscription or a watched key, without its name.
const NAME_BYTES: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct State {
    /// The `AUTH` that logs in; empty without one.
    pub(crate) login: Vec<u8>,
    /// True once a reply has shown that the client has logged in, or needs no login.
    pub(crate) is_admitted: bool,
    pub(crate) protocol: Protocol,
    pub(crate) database: u8,
    /// The last request of each kind.
    pub(crate) settings: BTreeMap<&'static str, Vec<u8>>,
    /// The arguments of each `CLIENT TRACKING ON` that is in force.
    pub(crate) tracking: Vec<Vec<Vec<u8>>>,
    /// A `CLIENT CACHING` whose request has not been answered.
    pub(crate) caching: Option<Vec<u8>>,
    pub(crate) watches: Vec<Watch>,
    /// True if a watch has ended with its link, so that `EXEC` must fail.
    pub(crate) has_lost_watch: bool,
    pub(crate) transaction: Option<Transaction>,
    subscriptions: [BTreeSet<Vec<u8>>; 3],
    /// The position of the next messages, and the number that the client has got there.
    pub(crate) position: Option<(Position, u64)>,
    /// The same for each stream of another shard.
    pub(crate) streams: Vec<StreamPosition>,
    /// The times since which it has subscriptions to channels or patterns, and to shard channels.
    pub(crate) subscribed_us: [u64; 2],
    /// True once a write was answered.
    pub(crate) has_written: bool,
    watch_bytes: usize,
    subscription_bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Watch {
    pub(crate) database: u8,
    pub(crate) request: Vec<u8>,
    /// `None` if its link had no session.
    pub(crate) versions: Option<Vec<u64>>,
}

#[derive(Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) requests: Buffer,
    pub(crate) count: usize,
    /// True if the node has refused a command, so that `EXEC` must fail.
    pub(crate) is_aborted: bool,
    /// The database of the last queued `SELECT`.
    database: Option<u8>,
}

impl State {
    /// Follows an answered request. `versions` are those that the node has named for a `WATCH`.
    #[inline]
    pub(crate) fn apply(
        &mut self,
        (effect, request): (Effect, &[u8]),
        reply: &[u8],
        versions: Option<Vec<u64>>,
    ) {
        let code = frames::error_code(reply);
        if self.transaction.is_some() {
            return self.apply_in_transaction((effect, request), reply);
        }
        if effect != Effect::Multi {
            self.caching = None;
        }
        match effect {
            Effect::None => {}
            // A node ends the watches even if it refuses EXEC, unless no transaction is open.
            Effect::Exec if code == Some(b"EXECABORT") => self.unwatch(),
            _ if code.is_some() => {}
            Effect::Login | Effect::Hello => self.greet(&arguments(request)),
            Effect::Select => self.database = database_of(request).unwrap_or(self.database),
            Effect::Setting(kind) => _ = self.settings.insert(kind, request.to_vec()),
            Effect::Tracking => self.track(arguments(request)),
            Effect::Caching => self.caching = Some(request.to_vec()),
            Effect::Multi => self.transaction = Some(Transaction::default()),
            Effect::Watch => {
                self.watch_bytes += request.len() + NAME_BYTES;
                self.watches.push(Watch {
                    database: self.database,
                    request: request.to_vec(),
                    versions,
                });
            }
            Effect::Unwatch => self.unwatch(),
            Effect::Reset => self.reset(),
            _ => {}
        }
    }

    /// Follows a confirmation that a subscription has begun or ended.
    pub(crate) fn confirm(
        &mut self,
        topic: Topic,
        name: &[u8],
        is_subscribed: bool,
        arrived_us: u64,
    ) {
        let is_sharded = topic == Topic::ShardChannel;
        let mut alike = TOPICS
            .into_iter()
            .filter(|it| (*it == Topic::ShardChannel) == is_sharded);
        if alike.all(|it| self.names(it).is_empty()) {
            self.subscribed_us[usize::from(is_sharded)] = arrived_us;
        }
        let names = &mut self.subscriptions[place(topic)];
        if is_subscribed && names.insert(name.to_vec()) {
            self.subscription_bytes += name.len() + NAME_BYTES;
        } else if !is_subscribed && names.remove(name) {
            self.subscription_bytes -= name.len() + NAME_BYTES;
        }
    }

    /// Counts a message that the client has got.
    #[inline]
    pub(crate) fn note_message(&mut self, position: Position) {
        match &mut self.position {
            Some((last, count)) if *last == position => *count += 1,
            last => *last = Some((position, 1)),
        }
    }

    /// Counts a message of another shard.
    pub(crate) fn note_far_message(&mut self, stream: u64, position: Position) {
        let new = StreamPosition {
            stream,
            position,
            skipped: 1,
        };
        match self.streams.iter_mut().find(|it| it.stream == stream) {
            Some(known) if known.position == position => known.skipped += 1,
            Some(known) => *known = new,
            None => self.streams.push(new),
        }
    }

    pub(crate) fn note_position(&mut self, position: Position) {
        if self.position.is_none_or(|(last, _)| last < position) {
            self.position = Some((position, 0));
        }
    }

    /// Gives the watches up, because no node can restore them.
    pub(crate) fn lose_watches(&mut self) {
        let has_lost_watch = self.has_lost_watch || !self.watches.is_empty();
        self.unwatch();
        self.has_lost_watch = has_lost_watch;
    }

    pub(crate) fn names(&self, topic: Topic) -> &BTreeSet<Vec<u8>> {
        &self.subscriptions[place(topic)]
    }

    #[inline]
    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscription_bytes > 0
    }

    pub(crate) fn knows_watched_versions(&self) -> bool {
        self.watches.iter().all(|it| it.versions.is_some())
    }

    /// Returns the id of the client that gets this one's invalidations.
    pub(crate) fn redirect(&self) -> Option<u64> {
        redirect_of(self.tracking.last()?).map(|it| it.1)
    }

    /// Returns the bytes of its watches and subscriptions.
    #[inline]
    pub(crate) fn lasting_bytes(&self) -> usize {
        self.watch_bytes + self.subscription_bytes
    }

    /// Returns the bytes of its open transaction.
    #[inline]
    pub(crate) fn queued_bytes(&self) -> usize {
        (self.transaction.as_ref()).map_or(0, |it| it.requests.memory())
    }

    fn apply_in_transaction(&mut self, (effect, request): (Effect, &[u8]), reply: &[u8]) {
        let Some(transaction) = &mut self.transaction else {
            return;
        };
        match (effect, frames::error_code(reply)) {
            (Effect::Exec, _) | (Effect::Discard, None) => {
                let has_run = reply.starts_with(b"*") && !reply.starts_with(b"*-");
                let database = transaction.database.filter(|_| has_run);
                self.database = database.unwrap_or(self.database);
                (self.transaction, self.caching) = (None, None);
                self.unwatch();
            }
            (Effect::Reset, None) => self.reset(),
            (Effect::Multi | Effect::Watch, Some(b"ERR")) => {}
            (_, Some(_)) => {
                *transaction = Transaction::default();
                transaction.is_aborted = true;
            }
            (_, None) if transaction.is_aborted => {}
            (_, None) => {
                transaction.requests.push(request);
                transaction.count += 1;
                if effect == Effect::Select {
                    transaction.database = database_of(request).or(transaction.database);
                }
            }
        }
    }

    /// Follows `AUTH` or `HELLO`.
    fn greet(&mut self, args: &[Vec<u8>]) {
        if args[0].eq_ignore_ascii_case(b"auth") {
            return self.login = encoded(&[&[b"AUTH".to_vec()], &args[1..]].concat());
        }
        match args.get(1).map(Vec::as_slice) {
            Some(b"3") => self.protocol = Protocol::Resp3,
            Some(_) => self.protocol = Protocol::Resp2,
            None => return,
        }
        let mut options = &args[2..];
        loop {
            options = match options {
                [word, user, password, rest @ ..] if word.eq_ignore_ascii_case(b"auth") => {
                    self.login = encoded(&[&b"AUTH"[..], user, password]);
                    rest
                }
                [_, name, rest @ ..] => {
                    let request = encoded(&[&b"CLIENT"[..], b"SETNAME", name]);
                    self.settings.insert("setname", request);
                    rest
                }
                _ => return,
            };
        }
    }

    fn track(&mut self, args: Vec<Vec<u8>>) {
        // Only prefixes add up.
        let has_prefix = |it: &Vec<Vec<u8>>| it.iter().any(|it| it.eq_ignore_ascii_case(b"prefix"));
        let is_on = args[2].eq_ignore_ascii_case(b"on");
        let is_broadcast = args.iter().any(|it| it.eq_ignore_ascii_case(b"bcast"));
        (self.tracking).retain(|it| is_on && is_broadcast && (has_prefix(it) || has_prefix(&args)));
        self.tracking.extend(is_on.then_some(args));
    }

    fn unwatch(&mut self) {
        (self.watches, self.watch_bytes, self.has_lost_watch) = (Vec::new(), 0, false);
    }

    fn reset(&mut self) {
        let mut settings = std::mem::take(&mut self.settings);
        settings.retain(|kind, _| matches!(*kind, "setinfo" | "lib-ver"));
        *self = State {
            settings,
            has_written: self.has_written,
            ..State::default()
        };
    }
}

/// Returns the place and the value of the id after `REDIRECT` in a `CLIENT TRACKING`.
pub(crate) fn redirect_of(args: &[Vec<u8>]) -> Option<(usize, u64)> {
    let mut at = 3;
    while !args.get(at)?.eq_ignore_ascii_case(b"redirect") {
        at += 1 + usize::from(args[at].eq_ignore_ascii_case(b"prefix"));
    }
    let id = resp::parse_i64(args.get(at + 1)?)?;
    Some((at + 1, id.try_into().ok()?))
}

/// Returns the words that confirm the start and the end of a subscription. They are the names of
/// the commands too.
pub(crate) fn words_of(topic: Topic) -> (&'static [u8], &'static [u8]) {
    match topic {
        Topic::Channel => (b"subscribe", b"unsubscribe"),
        Topic::Pattern => (b"psubscribe", b"punsubscribe"),
        Topic::ShardChannel => (b"ssubscribe", b"sunsubscribe"),
    }
}

fn place(topic: Topic) -> usize {
    match topic {
        Topic::Channel => 0,
        Topic::Pattern => 1,
        Topic::ShardChannel => 2,
    }
}

fn database_of(select: &[u8]) -> Option<u8> {
    let index = resp::parse_i64(arguments(select).get(1)?)?;
    u8::try_from(index)
        .ok()
        .filter(|it| *it < kv::DATABASE_COUNT)
}
