//! Followers: clients that create change feeds and read them, with XREAD or in a consumer group.
//!
//! Their requests are not operations of the history. They keep each reply to a read as a
//! [`Reading`], which the witness judges. They also write to two databases of their own, so they can
//! flush and swap without erasing the keys of operations.

use std::collections::VecDeque;

use resp::Value;

use crate::clients::commands::{Command, Limits, token, words};
use crate::clients::connection::{Expect, Requests};
use crate::clients::dice::Dice;
use crate::clients::script;
use crate::history::replies::command_outcome;
use crate::history::{Outcome, Position, Reply};

/// The databases that only followers use. The first holds the feeds.
pub(crate) const DATABASES: [u8; 2] = [5, 6];

/// The name of each feed begins with this, and no other word of a command does.
pub(crate) const PREFIX: &str = "feed";

/// The id of a feed's entry: its time and its number.
pub(crate) type Id = (u64, u64);

/// The feeds of a run.
#[derive(Debug, Default)]
pub(crate) struct Feeds {
    /// The options of each feed, as words of `QUORATE FEED CREATE`.
    options: Vec<String>,
    /// The number of followers.
    pub(crate) followers: usize,
}

impl Feeds {
    /// Draws one or two feeds. Under limits they stay small, so that other writes still fit.
    pub(super) fn draw(dice: &mut Dice, limits: Limits) -> Feeds {
        const FILTERS: [&str; 4] = [
            " MATCH r* MATCH t* MATCH m*",
            " MATCH ?0 MATCH q*",
            " EVENTS g$xe",
            " MATCH *1* EVENTS lshztd$",
        ];
        let is_tight = limits.steps || limits.bytes || limits.memory;
        let sizes: &[(u64, u64)] = match is_tight {
            true => &[(8, 100), (25, 40)],
            false => &[(8, 12_000), (30, 12_000), (100, 1_000), (300, 100)],
        };
        let count = if is_tight { 1 } else { dice.between(1, 2) };
        let options = (0..count).map(|number| {
            let (length, values) = dice.pick(sizes);
            let mut options = format!("MAXLEN {length}");
            if dice.percent(25) {
                options += &format!(" MAXAGE {}", dice.between(1, 3));
            }
            if dice.percent(85) {
                options += &format!(" VALUES {values}");
            }
            if number > 0 || dice.percent(15) {
                options += dice.pick(&FILTERS);
            }
            options
        });
        Feeds {
            options: options.collect(),
            followers: dice.between(2, 3) as usize,
        }
    }

    /// Returns the follower of this number. Every second one reads in a group of its own.
    pub(super) fn follower(&self, number: usize) -> Follower {
        let feed = number.div_ceil(2) % self.options.len();
        Follower {
            feed: format!("{PREFIX}{feed}"),
            options: self.options[feed].clone(),
            group: (number % 2 == 1).then(|| format!("mirror{number}")),
            ..Follower::default()
        }
    }
}

/// The way in which a follower reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// XREAD.
    Plain,
    /// XREAD with BLOCK.
    Blocking,
    /// XREADGROUP with `>`.
    New,
    /// XREADGROUP with an id: the entries that were delivered and not acknowledged.
    Pending,
}

/// An answered read of a feed.
#[derive(Clone, Debug)]
pub struct Reading {
    pub(crate) process: u32,
    pub(crate) feed: String,
    pub(crate) way: Way,
    /// The number of the last entry that the follower had processed.
    pub(crate) after: u64,
    /// The COUNT of the request.
    pub(crate) count: u64,
    pub(crate) position: Option<Position>,
    /// Each entry with its fields and values. A pending entry that was trimmed has none.
    pub(crate) entries: Vec<(Id, Vec<Vec<u8>>)>,
}

/// A request that waits for its reply.
#[derive(Clone, Copy, Debug)]
enum Asked {
    Create,
    CreateGroup,
    /// A read, with its COUNT.
    Read(Way, u64),
    Acknowledge,
    Write,
}

/// A follower's place in its feed. It survives the connections.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    feed: String,
    options: String,
    group: Option<String>,
    has_feed: bool,
    has_group: bool,
    /// The last entry that it has processed.
    cursor: Id,
    /// True if the group may have delivered entries whose reply was lost.
    has_pending: bool,
    unacknowledged: Vec<Id>,
    asked: VecDeque<Asked>,
}

impl Follower {
    /// Begins a new connection.
    pub(super) fn reconnect(&mut self) {
        self.asked.clear();
        self.has_pending = true;
    }

    /// Sends the requests of one act. At most one is a read, because a read needs the last reply.
    pub(super) fn act(&mut self, dice: &mut Dice, tokens: &mut u64, requests: &mut Requests<'_>) {
        let (feed, group) = (self.feed.clone(), self.group.clone());
        if dice.percent(30) {
            let write = write(dice, &token(requests.process, tokens));
            self.send(Asked::Write, &write, requests);
        }
        // An equal CREATE must change nothing.
        if !self.has_feed || dice.percent(3) {
            let line = format!("QUORATE FEED CREATE {feed} {}", self.options);
            return self.send(Asked::Create, &words(&line), requests);
        }
        if let Some(group) = &group {
            if !self.has_group {
                let line = format!("XGROUP CREATE {feed} {group} 0");
                return self.send(Asked::CreateGroup, &words(&line), requests);
            }
            if !self.unacknowledged.is_empty() {
                let ids: Vec<String> = self.unacknowledged.iter().map(id_text).collect();
                let line = format!("XACK {feed} {group} {}", ids.join(" "));
                self.send(Asked::Acknowledge, &words(&line), requests);
            }
        }
        let (count, cursor) = (dice.pick(&[1, 4, 15, 40, 40]), id_text(&self.cursor));
        let block = match dice.percent(50) {
            true => format!(" BLOCK {}", dice.between(1, 500)),
            false => String::new(),
        };
        let (way, block, from) = match (&group, self.has_pending) {
            (None, _) if block.is_empty() => (Way::Plain, "", &*cursor),
            (None, _) => (Way::Blocking, &*block, &*cursor),
            (Some(_), true) => (Way::Pending, "", &*cursor),
            (Some(_), false) => (Way::New, &*block, ">"),
        };
        let name = group.map_or("XREAD".to_owned(), |it| format!("XREADGROUP GROUP {it} c"));
        let line = format!("{name} COUNT {count}{block} STREAMS {feed} {from}");
        self.send(Asked::Read(way, count), &words(&line), requests);
    }

    /// Takes the reply to the oldest request. Returns a reading if that was a read.
    ///
    /// # Errors
    /// A description of the reply, if the request cannot have it.
    pub(super) fn hear(
        &mut self,
        value: Value,
        process: u32,
        position: Option<Position>,
    ) -> Result<Option<Reading>, String> {
        let asked = self.asked.pop_front().expect("each request was noted");
        let reply = match command_outcome(value) {
            Ok(Outcome::Done(mut replies)) => replies.remove(0),
            Ok(_) => return Ok(None),
            Err(Value::Error(text)) => Reply::Error(text.escape_ascii().to_string()),
            Err(value) => return Err(format!("{value:?} is no reply to {asked:?}")),
        };
        let misfit = || format!("{reply:?} is no reply to {asked:?}");
        match (asked, &reply) {
            (Asked::CreateGroup, Reply::Error(text)) if text.starts_with("BUSYGROUP") => {
                self.has_group = true;
            }
            (_, Reply::Error(_)) => return Err(misfit()),
            (Asked::Create, _) => self.has_feed = true,
            (Asked::CreateGroup, _) => self.has_group = true,
            (Asked::Acknowledge, _) => self.unacknowledged.clear(),
            (Asked::Write, _) => {}
            (Asked::Read(way, count), _) => {
                let reading = Reading {
                    process,
                    feed: self.feed.clone(),
                    way,
                    after: self.cursor.1,
                    count,
                    position,
                    entries: entries(&reply).ok_or_else(misfit)?,
                };
                self.advance(&reading);
                return Ok(Some(reading));
            }
        }
        Ok(None)
    }

    /// Processes the entries of a reading, unless a lost reply may hold earlier ones.
    fn advance(&mut self, reading: &Reading) {
        let ids = || reading.entries.iter().map(|(id, _)| *id);
        self.has_pending = match reading.way {
            Way::New => ids().next().is_some_and(|id| id.1 != self.cursor.1 + 1),
            Way::Pending => ids().len() as u64 == reading.count,
            Way::Plain | Way::Blocking => false,
        };
        if reading.way == Way::New && self.has_pending {
            return;
        }
        self.cursor = ids().next_back().unwrap_or(self.cursor);
        if self.group.is_some() {
            self.unacknowledged.extend(ids());
        }
    }

    fn send(&mut self, asked: Asked, command: &Command, requests: &mut Requests<'_>) {
        let command: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        requests.session(&command, Expect::Follower);
        self.asked.push_back(asked);
    }
}

/// Returns a write to the followers' databases. A script flushes or swaps between two changes, and
/// may be undone.
fn write(dice: &mut Dice, token: &[u8]) -> Command {
    let (token, [first, second]) = (token.escape_ascii(), DATABASES);
    let append = words(&format!("APPEND m{} {token},", dice.below(2)));
    let push = words(&format!("RPUSH m2 {token}"));
    let flush = match dice.percent(60) {
        true => words("FLUSHDB"),
        false => words(&format!("SWAPDB {first} {second}")),
    };
    match dice.below(10) {
        0..2 => append,
        2..4 => push,
        4..7 => words(&format!("SET m3 {token} PX {}", dice.between(1, 3_000))),
        7 => flush,
        _ => {
            let turns = dice.pick(&[0, script::LIMIT_MAX + script::FEW_TURNS_MAX]);
            script::encode(&[append, flush, push], turns)
        }
    }
}

/// Returns the entries in a reply to a read of one stream, in RESP2 or RESP3.
fn entries(reply: &Reply) -> Option<Vec<(Id, Vec<Vec<u8>>)>> {
    let entry = |entry: &Reply| match entry {
        Reply::List(parts) if parts.len() == 2 => {
            let fields = parts[1].texts().map(<[u8]>::to_vec).collect();
            Some((parse_id(parts[0].text()?)?, fields))
        }
        _ => None,
    };
    match reply {
        Reply::Null => Some(Vec::new()),
        Reply::List(parts) => match &parts[..] {
            [stream] => entries(stream),
            [Reply::Text(_), Reply::List(list)] => list.iter().map(entry).collect(),
            _ => None,
        },
        _ => None,
    }
}

/// Returns `None` if the text is not an id.
pub(crate) fn parse_id(text: &[u8]) -> Option<Id> {
    let (time, number) = std::str::from_utf8(text).ok()?.split_once('-')?;
    time.parse().ok().zip(number.parse().ok())
}

fn id_text((time, number): &Id) -> String {
    format!("{time}-{number}")
}
