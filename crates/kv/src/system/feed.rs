//! The definition of a change feed: the options of `QUORATE FEED CREATE`, and their record.

use shards::feeds::{FeedId, Place};

use super::DATABASE_COUNT;
use super::fields::{Fields, push_bytes};
use super::notifications::Notifications;
use super::table::TableValue;
use crate::data::{KeyEvent, NewValue, StringValue, key_slot};
use crate::syntax::{glob, parse_integer, parse_size};
use crate::work::meter;

/// The limits on the number of a feed's patterns, and on their bytes together.
const PATTERNS_MAX: usize = 16;
const PATTERN_BYTES_MAX: usize = 1 << 10;

/// The longest key for a pattern that may backtrack. No budget stops an expiry, so this bounds it.
const MATCHED_BYTES_MAX: usize = 16 << 10;

/// The largest size that VALUES takes.
const VALUE_BYTES_MAX: u64 = 1 << 20;

/// The letters of `notify-keyspace-events` that name changes.
const EVENT_LETTERS: &[u8] = b"Ag$lshzxetd";

/// The flag for [`FeedDefinition::is_tagged`], in the byte of the database.
const TAGGED: u8 = 0x80;

/// The place of [`FeedDefinition::databases`] in the stored events. Earlier releases ignore these bits.
const DATABASES_SHIFT: u32 = 48;

/// The letters `Aa`, which stand for all events beside those bits. EVENTS never gives them.
const ALL_EVENTS: u64 = 0x1_03ff;

const SYNTAX: &str = "ERR syntax error, no feed was changed; QUORATE FEED HELP lists the options";
const PATTERNS: &str =
    "ERR a feed has at most 16 patterns, of 1024 bytes together; no feed was changed";
const EVENTS: &str = "ERR EVENTS takes letters of notify-keyspace-events, out of Ag$lshzxetd; \
    no feed was changed";
const BOUND: &str = "ERR MAXLEN, MAXAGE and MAXBYTES take a number from 1 on; no feed was changed";
const VALUES: &str = "ERR VALUES takes a size from 1 to 1mb; no feed was changed";

/// The options of a feed. A number is 0 if its option is absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FeedDefinition {
    /// The database of the feed's stream.
    pub(crate) database: u8,
    /// One bit for each database that the feed shows, always with database 0. A feed from below feature level 7
    /// has `None`, and shows all.
    pub(crate) databases: Option<u16>,
    /// True if the stream's key is the feed's name with a hash tag for its shard.
    pub(crate) is_tagged: bool,
    /// Sorted and distinct. Without patterns, the feed covers all keys.
    patterns: Vec<Vec<u8>>,
    /// `None` selects all events.
    events: Option<Notifications>,
    pub(crate) length_max: u64,
    pub(crate) age_seconds_max: u64,
    pub(crate) bytes_max: u64,
    pub(crate) value_bytes_max: u64,
}

impl FeedDefinition {
    /// Parses the options after the stream's name. Also returns true if they include REPLACE.
    pub(crate) fn parse(database: u8, mut options: &[&[u8]]) -> Result<(Self, bool), &'static str> {
        let positive = |number: Option<i64>| number.filter(|it| *it > 0).map(i64::cast_unsigned);
        let count = |text| positive(parse_integer(text)).ok_or(BOUND);
        let size = |text| positive(parse_size(text).ok());
        let (mut feed, mut replaces) = (FeedDefinition::default(), false);
        while let [option, rest @ ..] = options {
            let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
            if is("replace") {
                (replaces, options) = (true, rest);
                continue;
            }
            let (&value, rest) = rest.split_first().ok_or(SYNTAX)?;
            match () {
                () if is("match") => feed.add_pattern(value)?,
                () if is("events") => feed.events = parse_events(value)?,
                () if is("maxlen") => feed.length_max = count(value)?,
                () if is("maxage") => feed.age_seconds_max = count(value)?,
                () if is("maxbytes") => feed.bytes_max = size(value).ok_or(BOUND)?,
                () if is("values") => {
                    let bytes = size(value).filter(|bytes| *bytes <= VALUE_BYTES_MAX);
                    feed.value_bytes_max = bytes.ok_or(VALUES)?;
                }
                () => return Err(SYNTAX),
            }
            options = rest;
        }
        Ok((FeedDefinition { database, ..feed }, replaces))
    }

    /// Returns options from which [`FeedDefinition::parse`] makes this definition.
    pub(crate) fn options(&self) -> Vec<Vec<u8>> {
        let patterns = self.patterns.iter().map(|it| ("MATCH", it.clone()));
        let events = self.events.map(|events| match events.to_string() {
            // `parse` keeps `A` apart from the list of all its letters.
            all if all.contains('A') => ("EVENTS", EVENT_LETTERS[1..].to_vec()),
            letters => ("EVENTS", letters.into_bytes()),
        });
        let numbers = [
            ("MAXLEN", self.length_max),
            ("MAXAGE", self.age_seconds_max),
            ("MAXBYTES", self.bytes_max),
            ("VALUES", self.value_bytes_max),
        ];
        let numbers = numbers.into_iter().filter(|(_, number)| *number > 0);
        let numbers = numbers.map(|(name, number)| (name, number.to_string().into_bytes()));
        let options = patterns.chain(events).chain(numbers);
        options
            .flat_map(|(name, value)| [name.into(), value])
            .collect()
    }

    /// Returns the name of the feed whose stream has this key.
    pub(crate) fn name_of<'a>(&self, stream: &'a [u8]) -> &'a [u8] {
        let name = match stream {
            _ if !self.is_tagged => None,
            [b'{', ..] => stream.splitn(2, |byte| *byte == b'}').nth(1),
            _ => stream.split(|byte| *byte == b'{').next(),
        };
        name.unwrap_or(stream)
    }

    /// Returns the patterns. Without any, that is `*`.
    pub(crate) fn patterns(&self) -> impl Iterator<Item = &[u8]> {
        let all = self.patterns.is_empty().then_some(&b"*"[..]);
        self.patterns.iter().map(Vec::as_slice).chain(all)
    }

    /// Returns the letters of the selected events.
    pub(crate) fn event_letters(&self) -> String {
        self.events.map_or("A".into(), |events| events.to_string())
    }

    #[inline]
    pub(crate) fn shows(&self, database: u8) -> bool {
        let hidden = self.databases.map_or(0, |shown| !shown);
        hidden.unbounded_shr(database.into()) & 1 == 0
    }

    /// Returns true if this change of a key belongs in the feed.
    #[inline]
    pub(crate) fn selects(&self, event: KeyEvent, key: &[u8]) -> bool {
        self.events.is_none_or(|events| events.has_class_of(event))
            && (self.patterns.is_empty() || self.patterns.iter().any(|it| matches(it, key)))
    }

    /// Returns at least the steps that [`FeedDefinition::selects`] charges for each byte of a key.
    pub(crate) fn matching_steps(&self) -> u64 {
        let steps = self.patterns.iter().map(|pattern| 2 + pattern.len() / 4);
        steps.sum::<usize>() as u64
    }

    fn add_pattern(&mut self, pattern: &[u8]) -> Result<(), &'static str> {
        let Err(place) = self.patterns.binary_search_by(|it| it[..].cmp(pattern)) else {
            return Ok(());
        };
        let bytes = pattern.len() + self.patterns.iter().map(Vec::len).sum::<usize>();
        if self.patterns.len() == PATTERNS_MAX || bytes > PATTERN_BYTES_MAX {
            return Err(PATTERNS);
        }
        self.patterns.insert(place, pattern.into());
        Ok(())
    }

    fn encode_fields(&self) -> Vec<u8> {
        let events = self.events.map(|events| events.bits);
        let numbers = [
            match self.databases {
                Some(shown) => (u64::from(shown) << DATABASES_SHIFT) | events.unwrap_or(ALL_EVENTS),
                None => events.unwrap_or(0),
            },
            self.length_max,
            self.age_seconds_max,
            self.bytes_max,
            self.value_bytes_max,
        ];
        let mut bytes = vec![self.database | (u8::from(self.is_tagged) * TAGGED)];
        bytes.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
        for pattern in &self.patterns {
            push_bytes(&mut bytes, pattern);
        }
        bytes
    }

    fn decode_fields(mut fields: Fields<'_>) -> Option<Self> {
        let (place, events) = (fields.u8()?, fields.u64()?);
        let bits = events & ((1 << DATABASES_SHIFT) - 1);
        let mut feed = FeedDefinition {
            database: Some(place & !TAGGED).filter(|number| *number < DATABASE_COUNT)?,
            is_tagged: place & TAGGED != 0,
            patterns: Vec::new(),
            databases: Some((events >> DATABASES_SHIFT) as u16).filter(|shown| *shown != 0),
            events: (bits != 0 && bits != ALL_EVENTS).then_some(Notifications { bits }),
            length_max: fields.u64()?,
            age_seconds_max: fields.u64()?,
            bytes_max: fields.u64()?,
            value_bytes_max: fields.u64()?,
        };
        while !fields.0.is_empty() {
            feed.add_pattern(fields.bytes()?).ok()?;
        }
        Some(feed)
    }
}

/// `u8 database and flag | u64 events and databases | u64 length | u64 age | u64 bytes | u64 value bytes | patterns`
impl TableValue for FeedDefinition {
    type Owned = FeedDefinition;

    fn decode(stored: &StringValue) -> Option<Self> {
        stored.with_bytes(|bytes| FeedDefinition::decode_fields(Fields(bytes)))
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(self.encode_fields()[..].into());
    }
}

/// Returns the key for a feed's stream in a slot. The hash tag follows the name if it can, so that access
/// rules for a prefix cover the key.
pub(crate) fn tagged_stream(name: &[u8], slot: u16) -> Vec<u8> {
    let mut digits = itoa::Buffer::new();
    // Every slot has a number of at most six digits.
    let number = (0..u32::MAX).find(|it| key_slot(digits.format(*it).as_bytes()) == slot);
    let tag = format!("{{{}}}", number.unwrap_or(0));
    match name.contains(&b'{') {
        true => [tag.as_bytes(), name].concat(),
        false => [name, tag.as_bytes()].concat(),
    }
}

/// A feed whose one stream has the changes of all shards.
#[derive(Debug)]
pub(crate) struct MergedFeed {
    pub(crate) id: FeedId,
    pub(crate) place: Place,
    pub(crate) definition: FeedDefinition,
}

impl MergedFeed {
    pub(crate) fn new(id: FeedId, name: &[u8], definition: FeedDefinition) -> Self {
        let place = Place {
            database: definition.database,
            name: name.to_vec(),
            slot: key_slot(name),
        };
        MergedFeed {
            id,
            place,
            definition,
        }
    }

    /// `u64 id | name | definition`, for each feed
    pub(crate) fn encode_all(feeds: &[MergedFeed]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for feed in feeds {
            bytes.extend(feed.id.to_le_bytes());
            push_bytes(&mut bytes, &feed.place.name);
            push_bytes(&mut bytes, &feed.definition.encode_fields());
        }
        bytes
    }

    /// Decodes a series of feeds, up to the first malformed one.
    pub(crate) fn decode_all(bytes: &[u8]) -> Vec<MergedFeed> {
        let mut fields = Fields(bytes);
        let next = || {
            let (id, name) = (fields.u64()?, fields.bytes()?);
            let definition = FeedDefinition::decode_fields(Fields(fields.bytes()?))?;
            Some(MergedFeed::new(id, name, definition))
        };
        std::iter::from_fn(next).collect()
    }
}

/// A feed of the shard that a range comes from.
#[derive(Debug)]
pub(crate) struct SourceFeed {
    pub(crate) stream: Vec<u8>,
    /// The stream's last id, as text. No later entry concerns the range.
    pub(crate) last_id: Vec<u8>,
    pub(crate) definition: FeedDefinition,
}

impl SourceFeed {
    pub(crate) fn name(&self) -> &[u8] {
        self.definition.name_of(&self.stream)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for field in [
            &self.stream,
            &self.last_id,
            &self.definition.encode_fields(),
        ] {
            push_bytes(out, field);
        }
    }

    /// Ends a series of feeds with the [handover](shards::feeds::handover) of the merged ones. That is a
    /// single field, so [`SourceFeed::decode_all`] of any release ignores it.
    pub(crate) fn encode_handover(handover: &[u8], out: &mut Vec<u8>) {
        if !handover.is_empty() {
            push_bytes(out, handover);
        }
    }

    pub(crate) fn handover_in(bytes: &[u8]) -> &[u8] {
        let mut fields = Fields(bytes);
        while let Some(first) = fields.bytes() {
            if fields.bytes().and(fields.bytes()).is_none() {
                return first;
            }
        }
        &[]
    }

    /// Decodes a series of feeds, up to the first malformed one.
    pub(crate) fn decode_all(bytes: &[u8]) -> Vec<SourceFeed> {
        let mut fields = Fields(bytes);
        let next = || {
            Some(SourceFeed {
                stream: fields.bytes()?.to_vec(),
                last_id: fields.bytes()?.to_vec(),
                definition: FeedDefinition::decode_fields(Fields(fields.bytes()?))?,
            })
        };
        std::iter::from_fn(next).collect()
    }
}

fn parse_events(letters: &[u8]) -> Result<Option<Notifications>, &'static str> {
    if letters.is_empty() || !letters.iter().all(|it| EVENT_LETTERS.contains(it)) {
        return Err(EVENTS);
    }
    match letters.contains(&b'A') {
        true => Ok(None),
        false => Notifications::parse(letters).map(Some),
    }
}

fn matches(pattern: &[u8], key: &[u8]) -> bool {
    meter::charge(1 + pattern.len() / 16);
    match glob::as_prefix(pattern) {
        Some(prefix) => key.starts_with(prefix),
        None => key.len() <= MATCHED_BYTES_MAX && glob::matches(pattern, key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_of_a_definition_give_the_same_one() {
        for line in [
            "",
            "MATCH * EVENTS g$lshzxetd",
            "MATCH b MATCH a EVENTS ex MAXLEN 1 MAXAGE 2 MAXBYTES 3mb VALUES 1kb",
        ] {
            let given = Vec::from_iter(line.split_whitespace().map(str::as_bytes));
            let (feed, _) = FeedDefinition::parse(3, &given).expect("valid options");
            let options = feed.options();
            let options = Vec::from_iter(options.iter().map(Vec::as_slice));
            assert_eq!(FeedDefinition::parse(3, &options), Ok((feed, false)));
        }
    }

    #[test]
    fn an_earlier_release_reads_the_same_events_beside_the_databases() {
        for letters in ["A", "xe", "g$lshzxetd"] {
            let parsed = FeedDefinition::parse(0, &[b"EVENTS", letters.as_bytes()]);
            let (mut feed, _) = parsed.expect("valid options");
            feed.databases = Some(0x8001);
            let bytes = feed.encode_fields();
            let bits = Fields(&bytes[1..]).u64().expect("the events");
            assert_eq!(Notifications { bits }.to_string(), feed.event_letters());
            assert_eq!(FeedDefinition::decode_fields(Fields(&bytes)), Some(feed));
        }
    }
}
