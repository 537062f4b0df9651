//! Tells which slot or which keys an operation needs, or why a sharded cluster refuses it.
//!
//! An *operation* is a command, a script or a transaction. The rules depend only on its arguments, and
//! never on the present owners of slots. So an operation that works today still works after any move.
//!
//! A [`Need`] describes an operation within one slot, as the direct port demands it. Any other one *crosses*: it has
//! a [`Reach`], and the ordinary port gathers its keys in one shard.

use std::collections::BTreeSet;
use std::ops::Range;

use shards::loans::Access;
use smallvec::SmallVec;
use thiserror::Error;

use super::command::{CommandFlags, CommandSpec, Handler, ShardRule as Rule, actual_flags};
use crate::data::key_slot;
use crate::syntax::{KeyFlags, StreamRequest, parse_integer};
use crate::system::DATABASE_COUNT;

pub use super::loans::{Draws, Listing, Misses, key_prefix};

/// The data that an operation uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Need {
    /// It uses no key, so any shard serves it.
    #[default]
    Nothing,
    /// Keys of database 0, or shard channels, in this slot.
    Slot(u16),
    /// Databases 1 to 15.
    FirstShard,
    /// It concerns all of database 0. Each shard answers for its own slots.
    Keyspace,
    /// It empties database 0, or deletes the documents of an index there. Each shard does so in its own slots.
    Flush,
}

/// The reason why a sharded cluster refuses an operation. The texts are the replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Error)]
pub enum Refusal {
    #[error(
        "CROSSSLOT Keys in request don't hash to the same slot, nothing was read or written; give them \
         the same hash tag, as in {{user1}}:a and {{user1}}:b"
    )]
    CrossSlot,
    #[error(
        "CROSSSLOT the script used a key outside the slot of its declared keys, nothing that it did \
         took effect; pass its keys in KEYS, with the same hash tag"
    )]
    UndeclaredKey,
    #[error(
        "ERR a sharded cluster cannot use database 0 and another database in one command, script or \
         transaction, nothing was written; use separate commands, such as DUMP and RESTORE"
    )]
    TwoDatabases,
    #[error(
        "ERR a sharded cluster allows no command on all of database 0 in a script or transaction, \
         nothing was written; send that command alone to each shard"
    )]
    WholeKeyspace,
    #[error(
        "ERR in a sharded cluster, the BY and GET patterns of SORT need the sorted key's hash tag before \
         their *, nothing was read or written; write them as {{tag}}:weight:*"
    )]
    SortPattern,
    #[error(
        "ERR a sharded cluster cannot follow another server, nothing was changed; use \"quorate import\", \
         or follow with an unsharded cluster and add shards afterwards"
    )]
    Following,
}

/// Returns the need of a command that runs alone. The caller has checked the arity.
///
/// # Errors
/// Returns the reason if no shard may run it.
#[inline]
pub fn need(spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Result<Need, Refusal> {
    // Most commands have one key, and each is judged several times.
    if let (Rule::Keys, 0, [only]) = (spec.shard_rule, database, spec.key_specs)
        && let Some(key) = only.only_place().and_then(|place| args.get(place))
    {
        return Ok(Need::Slot(key_slot(key)));
    }
    need_by_rule(spec, database, args)
}

#[inline(never)]
fn need_by_rule(spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Result<Need, Refusal> {
    let is = |at: usize, word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
    let whole = |need| {
        Ok(if database == 0 {
            need
        } else {
            Need::FirstShard
        })
    };
    match spec.shard_rule {
        Rule::KeyCount | Rule::KeyList | Rule::KeyScan | Rule::RandomKey | Rule::Feeds => {
            whole(Need::Keyspace)
        }
        Rule::OwnSlots => Ok(Need::Keyspace),
        Rule::FlushDatabase => whole(Need::Flush),
        Rule::Query => whole(Need::Keyspace),
        Rule::IndexList => whole(Need::Nothing),
        Rule::IndexRemoval if deletes_documents(spec, args) => whole(Need::Flush),
        Rule::FlushAll => Ok(Need::Flush),
        Rule::SwapDatabases => match database_of(args[1]).zip(database_of(args[2])) {
            None | Some((0, 0)) => Ok(Need::Nothing),
            Some((0, _) | (_, 0)) => Err(Refusal::TwoDatabases),
            Some(_) => Ok(Need::FirstShard),
        },
        Rule::MoveToDatabase if crosses(database, args[2]) => Err(Refusal::TwoDatabases),
        Rule::CopyToDatabase if values_of(&args[3..], &["db"]).any(|it| crosses(database, it)) => {
            Err(Refusal::TwoDatabases)
        }
        Rule::ReplicaOf if !(is(1, "no") && is(2, "one")) => Err(Refusal::Following),
        Rule::Follow if !is(2, "abort") => Err(Refusal::Following),
        Rule::Local => Ok(Need::Nothing),
        _ if spec.key_specs.is_empty() => Ok(Need::Nothing),
        _ if database != 0 && !names_channels(spec) => Ok(Need::FirstShard),
        _ => slot_of_keys(spec, args),
    }
}

impl Need {
    /// Adds a queued command to the need of a transaction.
    ///
    /// # Errors
    /// Returns the reason if no shard may run that transaction.
    pub fn with(self, spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Result<Need, Refusal> {
        self.join(need_of_part(spec, database, args)?)
    }

    /// Adds a watched key to the need of a transaction.
    ///
    /// # Errors
    /// Returns the reason if no shard may run that transaction.
    pub fn with_key(self, database: u8, key: &[u8]) -> Result<Need, Refusal> {
        self.join(match database {
            0 => Need::Slot(key_slot(key)),
            _ => Need::FirstShard,
        })
    }

    /// Checks a command that a script calls. `self` is the need of the script's own request.
    ///
    /// # Errors
    /// Returns the reason if the script must be undone.
    pub fn check_call(
        self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), Refusal> {
        match need_of_part(spec, database, args) {
            Ok(need) if need == Need::Nothing || need == self => Ok(()),
            Ok(Need::Slot(_)) | Err(Refusal::CrossSlot) => Err(Refusal::UndeclaredKey),
            Ok(_) => Err(Refusal::TwoDatabases),
            Err(refusal) => Err(refusal),
        }
    }

    /// Returns the need of EVAL, FCALL or one of their other forms.
    pub(crate) fn of_script(database: u8, args: &[&[u8]]) -> Need {
        match args {
            _ if database != 0 => Need::FirstShard,
            [_, _, count, key, ..] if parse_integer(count) > Some(0) => Need::Slot(key_slot(key)),
            _ => Need::Nothing,
        }
    }

    fn join(self, other: Need) -> Result<Need, Refusal> {
        match (self, other) {
            (need, Need::Nothing) | (Need::Nothing, need) => Ok(need),
            _ if self == other => Ok(self),
            (Need::Slot(_), Need::Slot(_)) => Err(Refusal::CrossSlot),
            _ => Err(Refusal::TwoDatabases),
        }
    }
}

/// The data of an operation that may use any keys. It lacks those that a script or a pattern of SORT computes.
#[derive(Debug, Default)]
pub struct Reach<'a> {
    keys: SmallVec<&'a [u8], 4>,
    /// The access of each of those.
    accesses: SmallVec<Access, 4>,
    /// The keys that earlier commands delete. Those of the last command are still only a range of `keys`.
    deleted: (BTreeSet<&'a [u8]>, Range<usize>),
    /// True if a full store would refuse one of its commands.
    pub(super) needs_memory: bool,
    /// The same from [`levels::MOVES`], which leaves the moves between lists out.
    pub(super) adds_data: bool,
    /// True if it writes, watches, sorts or administers. The copy of a lent key serves only plain reads.
    pub(super) needs_originals: bool,
    /// The patterns of KEYS and SCAN in database 0.
    patterns: Vec<&'a [u8]>,
    /// True if DBSIZE or RANDOMKEY has added the pattern `*`.
    pub(super) counts_keys: bool,
    needs_first: bool,
}

impl<'a> Reach<'a> {
    /// Adds a command. The caller has checked the arity.
    ///
    /// # Errors
    /// Returns the reason if no loan lets it run.
    pub fn add(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&'a [u8]],
    ) -> Result<(), Refusal> {
        self.needs_memory |= spec.needs_memory(levels::CREDITS);
        self.adds_data |= spec.needs_memory(levels::MOVES);
        self.needs_originals |= !matches!(spec.handler, Handler::Read(_))
            || spec.shard_rule == Rule::Sort
            || spec.flags.contains(CommandFlags::ADMIN);
        match (need(spec, database, args), spec.shard_rule) {
            (Ok(Need::Nothing), _) => {}
            (Ok(Need::FirstShard), _) => self.needs_first = true,
            (Ok(Need::Keyspace), rule @ (Rule::KeyList | Rule::KeyScan)) => {
                self.patterns.push(pattern_of(rule, args));
                self.needs_first = true;
            }
            (Ok(Need::Keyspace), Rule::KeyCount | Rule::RandomKey) => {
                self.patterns.push(b"*");
                (self.needs_first, self.counts_keys) = (true, true);
            }
            (Ok(Need::Keyspace | Need::Flush), _) => return Err(Refusal::WholeKeyspace),
            (Ok(Need::Slot(_)) | Err(Refusal::CrossSlot | Refusal::SortPattern), _)
                if !names_channels(spec) =>
            {
                self.add_keys(spec, args);
            }
            (Err(Refusal::TwoDatabases), rule @ (Rule::MoveToDatabase | Rule::CopyToDatabase)) => {
                // The last option DB decides, so either key of COPY may be in database 0.
                self.keys.extend_from_slice_copy(
                    &args[1..2 + usize::from(rule == Rule::CopyToDatabase)],
                );
                self.accesses.resize(self.keys.len(), Access::WRITE);
                self.needs_first = true;
            }
            (Ok(Need::Slot(_)), _) => {}
            (Err(refusal), _) => return Err(refusal),
        }
        Ok(())
    }

    /// Adds a watched key.
    pub fn add_key(&mut self, database: u8, key: &'a [u8]) {
        self.needs_originals = true;
        match database {
            0 => self.keys.push(key),
            _ => self.needs_first = true,
        }
        self.accesses.resize(self.keys.len(), Access::default());
    }

    /// Returns those keys, each with one access of the operation.
    pub fn uses(&self) -> impl Iterator<Item = (&'a [u8], Access)> {
        self.keys.iter().copied().zip(self.accesses.iter().copied())
    }

    /// Returns the keys in database 0. They may repeat.
    pub fn keys(&self) -> &[&'a [u8]] {
        &self.keys
    }

    pub fn patterns(&self) -> &[&'a [u8]] {
        &self.patterns
    }

    /// Returns true if the operation uses databases 1 to 15, or a pattern.
    pub fn needs_first(&self) -> bool {
        self.needs_first
    }

    /// Returns true if the operation uses more than one slot, or a slot and another database.
    pub fn crosses(&self) -> bool {
        let mut slots = self.keys.iter().map(|key| key_slot(key));
        (slots.next()).is_some_and(|first| self.needs_first || slots.any(|slot| slot != first))
    }

    fn add_keys(&mut self, spec: &CommandSpec, args: &[&'a [u8]]) {
        let (first, (deleted, last)) = (self.keys.len(), &mut self.deleted);
        deleted.extend(&self.keys[std::mem::take(last)]);
        match spec.shard_rule {
            Rule::Sort | Rule::LastStore => {
                self.keys.extend(keys_of(spec, args));
                self.accesses.push(Access::READ);
                self.accesses.resize(self.keys.len(), Access::REPLACE);
            }
            Rule::GroupRead => {
                self.keys.extend(keys_of(spec, args));
                self.accesses.resize(self.keys.len(), Access::WRITE);
            }
            _ => {
                for (key, flags) in specified_keys(spec, args) {
                    self.keys.push(key);
                    self.accesses.push(access_of(spec, flags));
                }
            }
        }
        // A deleted key has no old value for the later commands of its transaction.
        for (key, access) in self.keys.iter().zip(&mut self.accesses).skip(first) {
            access.needs_value &= !deleted.contains(key);
        }
        if is_deletion(spec) {
            *last = first..self.keys.len();
        }
    }
}

/// Returns the access that a command needs to a key with these flags.
fn access_of(spec: &CommandSpec, flags: KeyFlags) -> Access {
    match () {
        () if !spec.is_write() && spec.shard_rule == Rule::SplitSum => Access::default(),
        () if !spec.is_write() || flags.contains(KeyFlags::RO) => Access::READ,
        // Other commands with the flag RM compare the value first.
        () if flags.contains(KeyFlags::OW) || is_deletion(spec) => Access::REPLACE,
        () => Access::WRITE,
    }
}

/// Returns true for DEL and UNLINK.
fn is_deletion(spec: &CommandSpec) -> bool {
    spec.shard_rule == Rule::SplitSum && spec.key_specs[0].flags.contains(KeyFlags::RM)
}

/// Returns true for FT.DROPINDEX with DD, and for FT.DROP without KEEPDOCS.
pub fn deletes_documents(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    spec.shard_rule == Rule::IndexRemoval && parse_index_removal(args) == Some(true)
}

/// Returns true if FT.DROPINDEX or FT.DROP deletes documents, or `None` if its option is unknown.
pub(crate) fn parse_index_removal(args: &[&[u8]]) -> Option<bool> {
    let is_old_name = args.first()?.eq_ignore_ascii_case(b"ft.drop");
    match args.get(2..)? {
        // Older releases of redis-py send an empty option.
        [] | [b""] => Some(is_old_name),
        [option] if !is_old_name && option.eq_ignore_ascii_case(b"dd") => Some(true),
        [option] if is_old_name && option.eq_ignore_ascii_case(b"keepdocs") => Some(false),
        _ => None,
    }
}

/// Returns true if the key specification of a command names shard channels.
pub fn names_channels(spec: &CommandSpec) -> bool {
    (spec.key_specs.first()).is_some_and(|it| it.flags.contains(KeyFlags::NOT_KEY))
}

/// Returns the need of a command within a script or transaction.
fn need_of_part(spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Result<Need, Refusal> {
    let is_select = spec.shard_rule == Rule::Select;
    match need(spec, database, args)? {
        Need::Keyspace | Need::Flush => Err(Refusal::WholeKeyspace),
        _ if is_select && crosses(database, args[1]) => Err(Refusal::TwoDatabases),
        need => Ok(need),
    }
}

/// Finds the one slot of a command's keys.
fn slot_of_keys(spec: &CommandSpec, args: &[&[u8]]) -> Result<Need, Refusal> {
    match spec.shard_rule {
        Rule::Sort => slot_of_sort(args),
        Rule::LastStore | Rule::GroupRead => one_slot(keys_of(spec, args).into_iter()),
        _ => one_slot(specified_keys(spec, args).map(|(key, _)| key)),
    }
}

/// Returns a command's keys. The key specifications of some commands miss keys, or take other arguments
/// for keys. A command with malformed arguments fails before it uses any key.
fn keys_of<'a>(spec: &CommandSpec, args: &[&'a [u8]]) -> SmallVec<&'a [u8], 4> {
    match spec.shard_rule {
        Rule::Sort => {
            let destinations = sort_options(args).filter(|(is_pattern, _)| !is_pattern);
            [args[1]]
                .into_iter()
                .chain(destinations.map(|it| it.1))
                .collect()
        }
        Rule::LastStore => {
            let options = &args[spec.arity.unsigned_abs() as usize..];
            let destination = values_of(options, &["store", "storedist"]).last();
            [args[1]].into_iter().chain(destination).collect()
        }
        Rule::GroupRead => {
            let keys = StreamRequest::parse_of_group(args).map_or(&[][..], |(it, _)| it.keys);
            // The request borrows the list, and the keys must outlive that.
            let first = args.len() - 2 * keys.len();
            SmallVec::from(&args[first..first + keys.len()])
        }
        _ => specified_keys(spec, args).map(|(key, _)| key).collect(),
    }
}

fn specified_keys<'a>(
    spec: &CommandSpec,
    args: &[&'a [u8]],
) -> impl Iterator<Item = (&'a [u8], KeyFlags)> {
    let skipped = usize::from(spec.shard_rule == Rule::Migrate && args[3].is_empty());
    spec.key_specs[skipped..].iter().flat_map(move |it| {
        let flags = actual_flags(spec, it.flags, args);
        let places = it.places(args).into_iter().flatten();
        places.map(move |place| (args[place], flags))
    })
}

/// Returns the pattern of KEYS or SCAN.
fn pattern_of<'a>(rule: Rule, args: &[&'a [u8]]) -> &'a [u8] {
    let is_match = |option: &&[&[u8]; 2]| option[0].eq_ignore_ascii_case(b"match");
    match rule {
        Rule::KeyList => args[1],
        _ => (args[2..].as_chunks::<2>().0.iter().rfind(is_match)).map_or(b"*", |option| option[1]),
    }
}

/// Returns the patterns and the destinations of SORT, each with true if it is a pattern.
pub(super) fn sort_options<'a>(args: &[&'a [u8]]) -> impl Iterator<Item = (bool, &'a [u8])> {
    let mut words = args[2..].iter().copied();
    std::iter::from_fn(move || {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        let option = words.find(|it| is(it, "by") || is(it, "get") || is(it, "store"))?;
        Some((!is(option, "store"), words.next()?))
    })
}

fn slot_of_sort(args: &[&[u8]]) -> Result<Need, Refusal> {
    let slot = key_slot(args[1]);
    for (is_pattern, value) in sort_options(args) {
        match is_pattern {
            true if !stays_in_slot(value, slot) => return Err(Refusal::SortPattern),
            false if key_slot(value) != slot => return Err(Refusal::CrossSlot),
            _ => {}
        }
    }
    Ok(Need::Slot(slot))
}

/// Returns true if a pattern of SORT names no key, or has a hash tag of `slot` before its `*`.
fn stays_in_slot(pattern: &[u8], slot: u16) -> bool {
    let find = |bytes: &[u8], wanted: u8| bytes.iter().position(|byte| *byte == wanted);
    let Some(star) = find(pattern, b'*') else {
        return true;
    };
    let prefix = &pattern[..star];
    let tag_length = find(prefix, b'{').and_then(|open| find(&prefix[open + 1..], b'}'));
    tag_length > Some(0) && key_slot(prefix) == slot
}

fn one_slot<'a>(mut keys: impl Iterator<Item = &'a [u8]>) -> Result<Need, Refusal> {
    keys.try_fold(Need::Nothing, |need, key| need.with_key(0, key))
}

/// Returns the argument after each of the options with these names.
fn values_of<'a>(options: &[&'a [u8]], names: &[&str]) -> impl Iterator<Item = &'a [u8]> {
    let mut words = options.iter().copied();
    std::iter::from_fn(move || {
        words.find(|word| (names.iter()).any(|name| word.eq_ignore_ascii_case(name.as_bytes())))?;
        words.next()
    })
}

/// Returns true if `other` names a database, and exactly one of the two is database 0.
fn crosses(database: u8, other: &[u8]) -> bool {
    database_of(other).is_some_and(|other| (other == 0) != (database == 0))
}

fn database_of(text: &[u8]) -> Option<u8> {
    let number = u8::try_from(parse_integer(text)?).ok()?;
    (number < DATABASE_COUNT).then_some(number)
}
