//! The arguments of XREAD and XREADGROUP. The memory limit and the queues of waits read them too.

use super::errors;
use super::number::parse_integer;

const UNBALANCED: &str =
    "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";

const NO_GROUP_HERE: &str =
    "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.";

const NO_NOACK_HERE: &str =
    "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.";

const NO_CLAIM_HERE: &str =
    "ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.";

const IDLE_NO_INTEGER: &str = "ERR min-idle-time is not an integer or out of range";
const IDLE_NEGATIVE: &str = "ERR min-idle-time must be a positive integer";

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
    /// CLAIM: the consumer first takes over the pending entries that are idle for this long.
    pub(crate) idle_ms_min: Option<u64>,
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
        let (mut names, mut acknowledges, mut idle_ms_min) = (None, true, None);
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
            } else if is_named(b"claim") {
                if !is_of_group {
                    return Err(NO_CLAIM_HERE);
                }
                let idle_ms = parse_integer(rest[0]).ok_or(IDLE_NO_INTEGER)?;
                idle_ms_min = Some(u64::try_from(idle_ms).map_err(|_| IDLE_NEGATIVE)?);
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
                    idle_ms_min,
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

/// Returns the consumer of an XREADGROUP.
pub(crate) fn member_of<'a>(args: &'a [&'a [u8]]) -> Option<Member<'a>> {
    Some(StreamRequest::parse_of_group(args).ok()?.1)
}

/// Returns the feature level that a request needs. CLAIM and the id `+` came with level 5.
pub(crate) fn read_level(args: &[&[u8]]) -> u32 {
    let is_of_group = args[0].eq_ignore_ascii_case(b"xreadgroup");
    let is_new = match StreamRequest::parse_any(args, is_of_group) {
        Ok((request, member)) => {
            member.is_some_and(|it| it.idle_ms_min.is_some()) || request.ids.contains(&&b"+"[..])
        }
        Err(error) => [NO_CLAIM_HERE, IDLE_NO_INTEGER, IDLE_NEGATIVE].contains(&error),
    };
    if is_new { 5 } else { 1 }
}

/// Gives the error for a missing id its words of feature level 5. Other errors stay as they are.
pub(crate) fn unbalanced(error: &'static str, is_of_group: bool, level: u32) -> &'static str {
    match (error, is_of_group, level) {
        (UNBALANCED, true, 5..) => {
            "ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified."
        }
        (UNBALANCED, false, 5..) => {
            "ERR Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified."
        }
        _ => error,
    }
}

/// Reads a COUNT: a negative one is 0.
pub(crate) fn parse_count(number: &[u8]) -> Result<usize, &'static str> {
    let count = parse_integer(number).ok_or(errors::NOT_AN_INTEGER)?;
    Ok(usize::try_from(count).unwrap_or(0))
}
