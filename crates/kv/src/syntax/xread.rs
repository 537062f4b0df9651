//! The arguments of XREAD and XREADGROUP. The memory limit and the queues of waits read them too.

use super::errors;
use super::number::parse_integer;

const UNBALANCED: &str =
    "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";

const NO_GROUP_HERE: &str =
    "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.";

const NO_NOACK_HERE: &str =
    "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.";

/// The arguments of XREAD or XREADGROUP.
#[derive(Debug)]
pub(crate) struct StreamRequest<'a> {
    /// The greatest number of entries of each stream.
    pub(crate) count: usize,
    /// The time to wait if there is nothing to deliver; 0 means no limit.
    pub(crate) block_ms: Option<u64>,
    pub(crate) keys: &'a [&'a [u8]],
    /// One for each key.
    pub(crate) ids: &'a [&'a [u8]],
}

/// The consumer that calls XREADGROUP.
#[derive(Debug)]
pub(crate) struct Member<'a> {
    pub(crate) group: &'a [u8],
    pub(crate) consumer: &'a [u8],
    /// True if delivered entries stay pending until they are acknowledged.
    pub(crate) acknowledges: bool,
}

impl<'a> StreamRequest<'a> {
    /// Reads the arguments of XREAD.
    pub(crate) fn parse(args: &'a [&'a [u8]]) -> Result<Self, &'static str> {
        StreamRequest::parse_any(args, false).map(|(request, ..)| request)
    }

    /// Reads the arguments of XREADGROUP.
    pub(crate) fn parse_of_group(args: &'a [&'a [u8]]) -> Result<(Self, Member<'a>), &'static str> {
        let (request, member) = StreamRequest::parse_any(args, true)?;
        let member = member.ok_or("ERR Missing GROUP option for XREADGROUP")?;
        Ok((request, member))
    }

    fn parse_any(
        args: &'a [&'a [u8]],
        is_of_group: bool,
    ) -> Result<(Self, Option<Member<'a>>), &'static str> {
        let mut request = StreamRequest {
            count: usize::MAX,
            block_ms: None,
            keys: &[],
            ids: &[],
        };
        let (mut names, mut acknowledges) = (None, true);
        let mut at = 1;
        while let Some(option) = args.get(at) {
            at += 1;
            let rest = &args[at..];
            let is_named = |name: &[u8]| !rest.is_empty() && option.eq_ignore_ascii_case(name);
            if is_named(b"block") {
                request.block_ms = Some(parse_milliseconds(rest[0])?);
                at += 1;
            } else if is_named(b"count") {
                let count = parse_count(rest[0])?;
                request.count = if count == 0 { usize::MAX } else { count };
                at += 1;
            } else if is_named(b"streams") {
                if rest.len() % 2 == 1 {
                    return Err(UNBALANCED);
                }
                (request.keys, request.ids) = rest.split_at(rest.len() / 2);
                let member = names.map(|(group, consumer)| Member {
                    group,
                    consumer,
                    acknowledges,
                });
                return Ok((request, member));
            } else if is_named(b"group") && rest.len() >= 2 {
                if !is_of_group {
                    return Err(NO_GROUP_HERE);
                }
                names = Some((rest[0], rest[1]));
                at += 2;
            } else if option.eq_ignore_ascii_case(b"noack") {
                if !is_of_group {
                    return Err(NO_NOACK_HERE);
                }
                acknowledges = false;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Err(errors::SYNTAX)
    }
}

fn parse_milliseconds(text: &[u8]) -> Result<u64, &'static str> {
    let timeout = parse_integer(text).ok_or("ERR timeout is not an integer or out of range")?;
    u64::try_from(timeout).map_err(|_| "ERR timeout is negative")
}

/// Returns true if the request may wait for entries.
pub(crate) fn waits_for_entries(args: &[&[u8]]) -> bool {
    let is_of_group = args[0].eq_ignore_ascii_case(b"xreadgroup");
    StreamRequest::parse_any(args, is_of_group).is_ok_and(|(request, _)| request.block_ms.is_some())
}

/// Returns the consumer group of an XREADGROUP.
pub(crate) fn group_of<'a>(args: &'a [&'a [u8]]) -> Option<&'a [u8]> {
    Some(StreamRequest::parse_of_group(args).ok()?.1.group)
}

/// Reads a COUNT: a negative one is 0.
pub(crate) fn parse_count(number: &[u8]) -> Result<usize, &'static str> {
    let count = parse_integer(number).ok_or(errors::NOT_AN_INTEGER)?;
    Ok(usize::try_from(count).unwrap_or(0))
}
