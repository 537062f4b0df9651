//! The options of XADD and XTRIM, and the number of entries that they remove.
//!
//! `~` lets a stream keep more entries than it has to, so that it is not cut each time an entry is added. Redis removes
//! whole nodes of its radix tree then. Nodes differ between replicas here, so that entries are removed by *blocks*,
//! which follow from the entries alone: a hundred, or fewer if they are large. Streams have the same length as those of
//! Redis then, as long as no entry was removed from their middle.

use super::idempotence::Origin;
use super::references::References;
use crate::data::Stream;
use crate::data::values::stream::{REDIS_8_LEVEL, StreamId};
use crate::syntax::{errors, parse_integer};

/// Redis's default for the entries of a node, and for their bytes.
pub(super) const BLOCK_ENTRIES_MAX: usize = 100;
const BLOCK_BYTES_MAX: usize = 4_096;

/// The number of entries that `~` removes at most, without LIMIT.
const LIMIT_DEFAULT: usize = 100 * BLOCK_ENTRIES_MAX;

/// The most bytes of the names of IDMP that the estimate of an XADD covers. They are stored thrice.
const ORIGIN_BYTES_MAX: usize = 256;

/// The options of XADD or XTRIM.
#[derive(Debug, Default)]
pub(super) struct Options<'a> {
    pub(super) trim: Option<Trim>,
    references: Option<References>,
    pub(super) origin: Option<Origin<'a>>,
    /// True if an option needs [`REDIS_8_LEVEL`].
    is_new: bool,
    /// XADD creates no stream.
    pub(super) needs_stream: bool,
    /// The id of XADD, if there is one.
    pub(super) id: NewId,
    /// The number of arguments up to the id.
    pub(super) length: usize,
}

/// The id that XADD gives to an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum NewId {
    /// `*`: the time.
    #[default]
    Automatic,
    /// `ms-*`
    AutomaticSequence(u64),
    Given(StreamId),
}

#[derive(Debug)]
pub(super) struct Trim {
    pub(super) kept: Kept,
    /// `~`
    pub(super) is_approximate: bool,
    pub(super) limit: usize,
}

/// The entries that stay.
#[derive(Debug)]
pub(super) enum Kept {
    /// MAXLEN
    Last(usize),
    /// MINID
    From(StreamId),
}

/// Returns the feature level that an XADD or XTRIM needs.
pub(super) fn level(args: &[&[u8]]) -> u32 {
    if Options::peek(args).is_new {
        REDIS_8_LEVEL
    } else {
        1
    }
}

/// Returns true if the arguments bound the work of an XADD or XTRIM.
pub(super) fn is_bounded(args: &[&[u8]]) -> bool {
    let options = Options::peek(args);
    let bytes = |it: Origin<'_>| it.producer.len() + it.own_id.map_or(0, <[u8]>::len);
    options.visiting_trim().is_none() && options.origin.map_or(0, bytes) <= ORIGIN_BYTES_MAX
}

impl<'a> Options<'a> {
    /// Parses the arguments after the key, up to the id if `is_add`. `repeats_redis` admits the
    /// forms that Redis sends to its replicas.
    pub(super) fn parse(
        args: &[&'a [u8]],
        is_add: bool,
        repeats_redis: bool,
    ) -> Result<Self, &'static str> {
        let mut options = Options::default();
        let limit = options.read(args, is_add)?;
        if !repeats_redis && options.origin.is_some() && options.id != NewId::Automatic {
            return Err("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
        }
        // Redis makes an approximate trim exact for its replicas, and leaves its LIMIT in.
        options.check_limit(limit.filter(|_| !repeats_redis), is_add)?;
        Ok(options)
    }

    /// Returns the options of a whole request, up to its first error.
    fn peek(args: &[&'a [u8]]) -> Self {
        let mut options = Options::default();
        let is_add = args[0].eq_ignore_ascii_case(b"xadd");
        let _ = options.read(args.get(2..).unwrap_or_default(), is_add);
        options
    }

    /// Returns the trim if it has DELREF or ACKED, and so must visit each entry.
    pub(super) fn visiting_trim(&self) -> Option<(&Trim, References)> {
        let references = self.references.filter(|it| *it != References::Kept);
        self.trim.as_ref().zip(references)
    }

    /// Reads the options, and returns the LIMIT.
    fn read(&mut self, args: &[&'a [u8]], is_add: bool) -> Result<Option<usize>, &'static str> {
        let (mut limit, mut at) = (None, 0);
        while let Some(&option) = args.get(at) {
            at += 1;
            let rest = &args[at..];
            if is_add && option == b"*" {
                break;
            }
            let is_named = |name: &[u8]| !rest.is_empty() && option.eq_ignore_ascii_case(name);
            if is_named(b"maxlen") || is_named(b"minid") {
                if self.trim.is_some() {
                    return Err(
                        "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
                    );
                }
                let (trim, length) = Trim::parse(rest, is_named(b"maxlen"))?;
                self.trim = Some(trim);
                at += length;
            } else if is_named(b"limit") {
                let number = parse_integer(rest[0]).ok_or(errors::NOT_AN_INTEGER)?;
                let number = usize::try_from(number);
                limit = Some(number.map_err(|_| "ERR The LIMIT argument must be >= 0.")?);
                at += 1;
            } else if is_add && option.eq_ignore_ascii_case(b"nomkstream") {
                self.needs_stream = true;
            } else if let (None, Some(named)) = (self.references, References::named(option)) {
                (self.references, self.is_new) = (Some(named), true);
            } else if is_add && (is_named(b"idmpauto") || is_named(b"idmp") && rest.len() > 1) {
                self.is_new = true;
                if self.origin.is_some() {
                    return Err("ERR syntax error, IDMP/IDMPAUTO specified multiple times");
                }
                let own_id = is_named(b"idmp").then(|| rest[1]);
                self.origin = Some(Origin::new(rest[0], own_id)?);
                at += 1 + usize::from(own_id.is_some());
            } else if is_add {
                self.id = NewId::parse(option)?;
                break;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        self.length = at;
        Ok(limit)
    }

    fn check_limit(&mut self, limit: Option<usize>, is_add: bool) -> Result<(), &'static str> {
        match (&mut self.trim, limit) {
            (None, Some(1..)) => {
                Err("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
            }
            (None, _) if !is_add => {
                Err("ERR syntax error, XTRIM must be called with a trimming strategy")
            }
            (
                Some(Trim {
                    is_approximate: false,
                    ..
                })
                | None,
                Some(_),
            ) => Err("ERR syntax error, LIMIT cannot be used without the special ~ option"),
            (Some(trim), Some(limit)) => {
                trim.limit = if limit == 0 { usize::MAX } else { limit };
                Ok(())
            }
            (_, None) => Ok(()),
        }
    }
}

impl NewId {
    fn parse(text: &[u8]) -> Result<Self, &'static str> {
        match text {
            [time @ .., b'-', b'*'] if !time.contains(&b'-') => {
                let id = StreamId::parse(time, 0)?;
                Ok(NewId::AutomaticSequence(id.time_ms()))
            }
            _ => StreamId::parse(text, 0).map(NewId::Given),
        }
    }
}

impl Trim {
    /// Parses the arguments after MAXLEN or MINID, and returns how many it used.
    fn parse(args: &[&[u8]], is_length: bool) -> Result<(Trim, usize), &'static str> {
        let has_sign = args.len() >= 2 && matches!(args[0], b"~" | b"=");
        let limit = args[usize::from(has_sign)];
        let kept = if is_length {
            let length = parse_integer(limit).ok_or(errors::NOT_AN_INTEGER)?;
            let length = usize::try_from(length);
            Kept::Last(length.map_err(|_| "ERR The MAXLEN argument must be >= 0.")?)
        } else {
            Kept::From(StreamId::parse(limit, 0)?)
        };
        let trim = Trim {
            kept,
            is_approximate: has_sign && args[0] == b"~",
            limit: LIMIT_DEFAULT,
        };
        Ok((trim, 1 + usize::from(has_sign)))
    }

    /// Returns true if a trim that has removed `count` entries goes on to the entry with this id.
    pub(super) fn reaches(&self, stream: &Stream, id: StreamId, count: usize) -> bool {
        let is_excess = match self.kept {
            Kept::Last(length) => stream.len() > length,
            Kept::From(first) => id < first,
        };
        is_excess && !(self.is_approximate && count >= self.limit)
    }

    /// The number of entries to remove from the beginning of a stream.
    pub(super) fn count(&self, stream: &Stream) -> usize {
        let excess = match self.kept {
            Kept::Last(count) => stream.len().saturating_sub(count),
            Kept::From(id) => stream.places(id, StreamId::MAX).start,
        };
        match self.is_approximate {
            true => whole_blocks(stream, excess.min(self.limit)),
            false => excess,
        }
    }
}

/// The number of entries in the blocks that are whole within the first `count` entries.
fn whole_blocks(stream: &Stream, count: usize) -> usize {
    if count == stream.len() {
        return count;
    }
    // An exact trim may have removed a part of the first block.
    let removed = stream
        .counters()
        .entries_added
        .saturating_sub(stream.len() as u64);
    let offset = (removed % BLOCK_ENTRIES_MAX as u64) as usize;
    let mut whole = count.saturating_sub((offset + count) % BLOCK_ENTRIES_MAX);
    let mut bytes = 0;
    for (place, (_, fields)) in (whole..=count).zip(stream.range(whole..count + 1)) {
        let length = fields.packed.len();
        if place > whole && bytes + length >= BLOCK_BYTES_MAX {
            (whole, bytes) = (place, 0);
        }
        bytes += length;
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(count: u64, field_bytes: usize) -> Stream {
        let mut stream = Stream::default();
        for time_ms in 1..=count {
            let value = vec![0; field_bytes];
            stream.push(StreamId::new(time_ms, 0), &[b"field", &value]);
        }
        stream
    }

    fn count(options: &str, stream: &Stream) -> usize {
        let args: Vec<&[u8]> = options.split(' ').map(str::as_bytes).collect();
        let options = Options::parse(&args, false, false).expect("valid options");
        options.trim.map_or(0, |trim| trim.count(stream))
    }

    #[test]
    fn approximate_trimming_removes_whole_blocks() {
        let small = stream(1_000, 10);
        for (options, expected) in [
            ("maxlen 555", 445),
            ("maxlen = 555", 445),
            ("maxlen ~ 555", 400),
            ("maxlen ~ 555 limit 200", 200),
            ("maxlen ~ 555 limit 99", 0),
            ("maxlen ~ 0", 1_000),
            ("maxlen ~ 901", 0),
            ("maxlen ~ 900", 100),
            ("minid ~ 100", 0),
            ("minid ~ 101", 100),
            ("minid 101-1", 101),
            ("maxlen 2000", 0),
        ] {
            assert_eq!(count(options, &small), expected, "{options}");
        }
        let large = stream(12_000, 0);
        assert_eq!(count("maxlen ~ 0", &large), 10_000);
        assert_eq!(count("maxlen ~ 0 limit 0", &large), 12_000);
    }

    #[test]
    fn large_entries_make_smaller_blocks() {
        assert_eq!(count("maxlen ~ 5", &stream(10, 5_000)), 5);
        // Three of them are a block.
        assert_eq!(count("maxlen ~ 5", &stream(10, 1_100)), 3);
        assert_eq!(count("maxlen ~ 4", &stream(10, 1_100)), 6);
        assert_eq!(count("maxlen ~ 5", &stream(110, 1_100)), 103);
    }
}
