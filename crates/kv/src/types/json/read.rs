//! The reads that describe each match of a path.

use resp::{Encoder, Protocol};

use super::job::{self, Document, EXPECTED_STRING, NO_KEY, NO_PATH, NOT_AN_ARRAY, Values, or_stop};
use super::reply::{Part, Reply};
use crate::data::values::json::{Format, Json, Stop};
use crate::runtime::ReadContext;
use crate::runtime::json_path::{Path, Search, clamp_index};
use crate::syntax::errors;
use crate::work::{Quantum, meter};

const NOT_AN_OBJECT: &str = "ERR Path does not exist or not an object";

/// A reply, or the text of an error.
type Fallback = Result<Part, &'static str>;

/// The replies of a command where it has nothing to describe.
struct Fallbacks {
    no_key: Fallback,
    legacy_no_key: Fallback,
    legacy_no_match: Fallback,
    /// The error for a match of a legacy path that has the wrong type. Other paths give null there.
    legacy_wrong_type: &'static str,
    /// RESP3 puts the whole reply into an array.
    is_wrapped: bool,
}

const USUAL: Fallbacks = Fallbacks {
    no_key: Err(NO_KEY),
    legacy_no_key: Ok(Part::NULL),
    legacy_no_match: Err(NO_PATH),
    legacy_wrong_type: NO_PATH,
    is_wrapped: false,
};

#[derive(Default)]
struct Read {
    document: Document,
    search: Search,
    is_replying: bool,
    reply: Reply,
}

impl Read {
    /// `describe` returns `None` for a value of the wrong type. It may pause.
    fn run(
        &mut self,
        (context, key): (&ReadContext<'_>, &[u8]),
        path: &Path,
        fallbacks: &Fallbacks,
        quantum: &Quantum,
        out: &mut Encoder<'_>,
        mut describe: impl FnMut(&Json) -> Result<Option<Part>, Stop>,
    ) -> Result<(), Stop> {
        let parts = &mut self.reply.parts;
        if !self.is_replying {
            match self.document.load(|| context.get(key))? {
                None if path.is_legacy => parts.push_back(fallbacks.legacy_no_key.clone()?),
                None => parts.push_back(fallbacks.no_key.clone()?),
                Some(root) if path.is_legacy => {
                    self.search.run(root, &path.segments, quantum)?;
                    parts.push_back(match self.search.found.first() {
                        Some(value) => describe(value)?.ok_or(fallbacks.legacy_wrong_type)?,
                        None => fallbacks.legacy_no_match.clone()?,
                    });
                }
                Some(root) => {
                    self.search.run(root, &path.segments, quantum)?;
                    while let Some(value) = self.search.found.get(parts.len()) {
                        Stop::check(quantum)?;
                        parts.push_back(describe(value)?.unwrap_or(Part::NULL));
                        meter::charge(1);
                    }
                    parts.push_front(Part::Array(parts.len()));
                }
            }
            if fallbacks.is_wrapped && out.protocol() == Protocol::Resp3 {
                out.array(1);
            }
            self.is_replying = true;
        }
        self.reply.run(Format::default(), quantum, out)
    }
}

/// Runs a command whose arguments are `key [path]`.
fn describe_each(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
    fallbacks: Fallbacks,
    describe: fn(&Json) -> Option<Part>,
) {
    let path = or_stop!(out, Path::parse_or_root(context.state(), args.get(1)));
    job::read(context, out, |read: &mut Read, quantum, out| {
        let describe = |value: &Json| Ok(describe(value));
        read.run(
            (context, args[0]),
            &path,
            &fallbacks,
            quantum,
            out,
            describe,
        )
    });
}

/// `JSON.TYPE key [path]`
pub(super) fn type_name(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fallbacks = Fallbacks {
        no_key: Ok(Part::NULL),
        legacy_no_match: Ok(Part::NULL),
        is_wrapped: true,
        ..USUAL
    };
    describe_each(context, &args[1..], out, fallbacks, |value| {
        Some(Part::string(value.type_name()))
    });
}

/// `JSON.STRLEN key [path]`. The length counts bytes.
pub(super) fn strlen(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fallbacks = Fallbacks {
        legacy_wrong_type: EXPECTED_STRING,
        ..USUAL
    };
    describe_each(context, &args[1..], out, fallbacks, |value| match value {
        Json::String(text) => Some(Part::length(text.len())),
        _ => None,
    });
}

/// `JSON.ARRLEN key [path]`
pub(super) fn arrlen(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fallbacks = Fallbacks {
        legacy_wrong_type: NOT_AN_ARRAY,
        ..USUAL
    };
    describe_each(context, &args[1..], out, fallbacks, |value| match value {
        Json::Array(array) => Some(Part::length(array.len())),
        _ => None,
    });
}

/// `JSON.OBJLEN key [path]`
pub(super) fn objlen(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fallbacks = Fallbacks {
        no_key: Err(NOT_AN_OBJECT),
        legacy_no_match: Ok(Part::NULL),
        legacy_wrong_type: "WRONGTYPE wrong type of path value - expected object",
        ..USUAL
    };
    describe_each(context, &args[1..], out, fallbacks, |value| match value {
        Json::Object(object) => Some(Part::length(object.len())),
        _ => None,
    });
}

/// `JSON.OBJKEYS key [path]`
pub(super) fn objkeys(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fallbacks = Fallbacks {
        legacy_no_match: Ok(Part::NULL),
        legacy_wrong_type: NOT_AN_OBJECT,
        ..USUAL
    };
    describe_each(context, &args[1..], out, fallbacks, |value| {
        matches!(value, Json::Object(_)).then(|| Part::Names(value.clone()))
    });
}

/// `JSON.RESP key [path]`
pub(super) fn resp(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fallbacks = Fallbacks {
        no_key: Ok(Part::NULL),
        ..USUAL
    };
    describe_each(context, &args[1..], out, fallbacks, |value| {
        Some(Part::Resp(value.clone()))
    });
}

/// `JSON.DEBUG MEMORY key [path]`
pub(super) fn debug_memory(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fallbacks = Fallbacks {
        no_key: Ok(Part::Array(0)),
        legacy_no_key: Ok(Part::length(0)),
        ..USUAL
    };
    describe_each(context, &args[2..], out, fallbacks, |value| {
        Some(Part::length(value.bytes()))
    });
}

/// `JSON.ARRINDEX key path value [start [stop]]`
pub(super) fn arrindex(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    const FALLBACKS: Fallbacks = Fallbacks {
        no_key: Err(NO_PATH),
        legacy_no_key: Err(NO_PATH),
        legacy_no_match: Err(NO_PATH),
        legacy_wrong_type: "WRONGTYPE wrong type of path value - expected array",
        is_wrapped: false,
    };
    if args.len() > 6 {
        return out.error(errors::wrong_number_of_arguments("json.arrindex"));
    }
    let path = or_stop!(out, Path::parse(context.state(), args[2]));
    let bound = |at: usize| args.get(at).map_or(Ok(0), |text| job::integer(text));
    let (start, stop) = (or_stop!(out, bound(4)), or_stop!(out, bound(5)));
    job::read(
        context,
        out,
        |state: &mut (Values, Read, usize), quantum, out| {
            let (values, read, compared_count) = state;
            let wanted = &values.run(&args[3..4], quantum)?[0];
            let describe = |value: &Json| {
                let Json::Array(array) = value else {
                    return Ok(None);
                };
                let start = clamp_index(start, array.len()).min(array.len().saturating_sub(1));
                let end = clamp_index(if stop == 0 { i64::MAX } else { stop }, array.len());
                let mut cursor = array.cursor(start + *compared_count);
                let mut found = Json::Integer(-1);
                for index in cursor.index()..end {
                    Stop::check(quantum)?;
                    *compared_count += 1;
                    if cursor.advance().is_some_and(|it| wanted.equals(it)) {
                        found = Json::of_length(index);
                        break;
                    }
                }
                *compared_count = 0;
                Ok(Some(Part::Native(found)))
            };
            read.run(
                (context, args[1]),
                &path,
                &FALLBACKS,
                quantum,
                out,
                describe,
            )
        },
    );
}
