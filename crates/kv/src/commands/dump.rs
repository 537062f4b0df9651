//! DUMP and RESTORE.

mod bloom;
mod json;

use rdb::payload::{self, Payload};
use rdb::{Completeness, Decoder, Element, Malformed, Writer, crc64, newer};
use resp::Encoder;

use crate::data::values::stream::REDIS_8_LEVEL;
use crate::data::{Expiry, KeyEvent, Skew, Value};
use crate::runtime::{
    ChangeWriter, FEATURE_LEVEL, Propagation, ReadContext, StatedUse, WriteContext,
};
use crate::syntax::{errors, or_reply, parse_integer};
use crate::types::stream::changes::entries_from;
use crate::types::string::STRING_BYTES_MAX;
use crate::work::{meter, steps};

const BUSY_KEY: &str = "BUSYKEY Target key name already exists.";
const INVALID_IDLE_TIME: &str = "ERR Invalid IDLETIME value, must be >= 0";
const INVALID_FREQUENCY: &str = "ERR Invalid FREQ value, must be >= 0 and <= 255";
const INVALID_TTL: &str = "ERR Invalid TTL value, must be >= 0";
const WRONG_FOOTER: &str = "ERR DUMP payload version or checksum are wrong";
/// The size limit of a restored value, as [`byte_count`] measures it.
const VALUE_BYTES_MAX: u64 = STRING_BYTES_MAX + 16;
const BAD_FORMAT: &str = "ERR Bad data format";

/// The search for the name of a restored group or consumer.
const NAME_STEPS: usize = 32;

/// The cost of a checksum, as a multiple of copying the bytes.
const CHECKSUM_PASSES: u64 = 2;

/// `DUMP key`
pub(crate) fn dump(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(value) = context.get(args[1]) else {
        return out.null();
    };
    let (mut task, (mut writer, mut payload, mut sum)) = context.task::<(Writer, Vec<u8>, u64)>();
    task.once(|| meter::charge_bytes(value.data_bytes()));
    value.dump(&mut task, context.state().skew(), &mut writer);
    task.once(|| {
        payload = std::mem::take(&mut writer).finish_without_sum();
        out.begin_bulk(payload.len() + size_of_val(&sum));
    });
    task.repeat_bytes(0..payload.len(), 1 + CHECKSUM_PASSES, |part| {
        sum = crc64(sum, &payload[part.clone()]);
        out.raw(&payload[part]);
        false
    });
    if task
        .finish(context.work(), (writer, payload, sum))
        .is_some()
    {
        out.raw(&sum.to_le_bytes());
        out.end_bulk();
    }
}

/// `RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]`.
pub(crate) fn restore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, payload) = (args[1], args[3]);
    let options = or_reply!(out, Options::parse(&args[4..]));
    if !options.replace && context.exists(key) {
        return out.error(BUSY_KEY);
    }
    let ttl = or_reply!(out, parse_integer(args[2]).ok_or(errors::NOT_AN_INTEGER));
    if ttl < 0 {
        return out.error(INVALID_TTL);
    }
    let value = match restore_value(context, payload) {
        Ok(Some(value)) => value,
        Ok(None) => return,
        Err(BAD_FORMAT) => return refuse_format(key, payload, out),
        Err(error) => return out.error(error),
    };
    let now_ms = context.now_ms();
    let expiry = match ttl {
        0 => Expiry::Clear,
        // An overflowing sum is negative and counts as expired, as in Redis.
        _ if !options.is_absolute => Expiry::At(now_ms.saturating_add(ttl as u64)),
        _ => Expiry::At(context.state().skew().to_log(ttl as u64)),
    };
    match expiry {
        Expiry::At(time) if time <= context.expired_by_ms() || time > i64::MAX as u64 => {
            context.discard(value.into_garbage());
            context.remove(KeyEvent::DEL, key);
        }
        _ => {
            context.set(KeyEvent::Generic("restore"), key, value, expiry);
            if let Some(stated) = options.stated_use {
                let database = context.database_number();
                context.state().note_stated_use(database, key, stated);
            }
        }
    }
    out.ok();
}

/// Refuses a payload with a valid footer, and names its type if a newer server has added it.
fn refuse_format(key: &[u8], payload: &[u8], out: &mut Encoder<'_>) {
    match newer::unknown_type(payload) {
        Some(unknown) => out.error(format!("{BAD_FORMAT}: {}", unknown.explain(key))),
        None => out.error(BAD_FORMAT),
    }
}

/// Checks the footer of a payload whose computed checksum is `sum`.
pub(super) fn open_payload(
    bytes: &[u8],
    sum: u64,
    level: u32,
) -> Result<Payload<'_>, &'static str> {
    let payload = match level >= levels::NEWER_PAYLOADS {
        true => newer::open_with_sum(bytes, sum),
        false => payload::open_with_sum(bytes, sum),
    };
    payload.ok_or(WRONG_FOOTER)
}

/// `QUORATE UPLOAD key count serialized-value`: adds elements to a key that has exactly `count`,
/// and returns the new count. So a piece that arrives twice changes nothing. `quorate import`
/// builds large values this way under a temporary key, which expires a day after the last piece.
pub(crate) fn upload(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    const KEPT_MS: u64 = 24 * 60 * 60 * 1_000;
    let (key, payload) = (args[2], args[4]);
    let count = or_reply!(out, parse_integer(args[3]).ok_or(errors::NOT_AN_INTEGER));
    let expiry = Expiry::At(context.now_ms().saturating_add(KEPT_MS));
    if json::is_piece(context, payload) {
        return json::upload(context, (key, count, payload), expiry, out);
    } else if bloom::is_filter(context, payload) {
        return bloom::upload(context, (key, count, payload), expiry, out);
    }
    meter::charge(payload.len() / 16);
    let payload = or_reply!(out, payload::open(payload).ok_or(WRONG_FOOTER));
    // Elements may repeat, because a scan of a changing set returns some twice.
    let (mut piece, level) = (None, context.feature_level());
    let skew = context.state().skew();
    if !add_elements(payload, &mut piece, level, skew) {
        return out.error(BAD_FORMAT);
    }
    let before = context.get(key);
    let type_name = piece.as_ref().map(Value::type_name);
    if before.is_some_and(|before| Some(before.type_name()) != type_name) {
        return out.error(errors::WRONG_TYPE);
    }
    if before.map_or(0, Value::element_count) as i64 != count {
        return out.integer(before.map_or(0, Value::element_count) as i64);
    }
    // The next XADD would put its entry out of order. Logs of earlier levels may hold such a piece.
    if let (Some(Value::Stream(before)), Some(Value::Stream(piece))) = (before, &piece)
        && piece.counters().last_id < before.counters().last_id
        && context.feature_level() >= levels::ORDERED_PIECES
    {
        return out.error("ERR the piece ends before the stream's last id, and was not added");
    }
    let event = KeyEvent::Generic("restore");
    let mut value = context.take(event, key).map(|entry| entry.value);
    match &mut value {
        // The payload was validated above.
        Some(_) => drop(add_elements(payload, &mut value, level, skew)),
        None => value = piece,
    }
    if let Some(value) = value {
        out.integer(value.element_count() as i64);
        context.set(event, key, value, expiry);
    }
    context.propagate(|changes| propagate_piece(changes, key, payload, count as usize));
}

/// Adds the elements of a payload to a key, and creates the key if necessary. A full copy of a
/// source builds large values this way.
pub(super) fn extend(
    context: &mut WriteContext<'_>,
    key: &[u8],
    payload: &[u8],
    out: &mut Encoder<'_>,
) {
    let is_json = json::is_piece(context, payload);
    if is_json || bloom::is_filter(context, payload) {
        let add_piece = if is_json {
            json::add_piece
        } else {
            bloom::add_piece
        };
        context.state_mut().begin_changes(Propagation::Stated);
        if or_reply!(out, add_piece(context, key, payload, Expiry::Clear)).is_some() {
            out.ok();
        }
        return;
    }
    meter::charge(payload.len() / 16);
    let payload = or_reply!(out, payload::open(payload).ok_or(WRONG_FOOTER));
    context.state_mut().begin_changes(Propagation::Stated);
    let mut value = context.take(KeyEvent::Hidden, key).map(|entry| entry.value);
    let count = value.as_ref().map_or(0, Value::element_count);
    let (level, skew) = (context.feature_level(), context.state().skew());
    let is_added = add_elements(payload, &mut value, level, skew);
    match value.filter(|_| is_added) {
        Some(value) => context.set(KeyEvent::Generic("restore"), key, value, Expiry::Clear),
        // The error undoes the step.
        None => return out.error(BAD_FORMAT),
    }
    context.propagate(|changes| propagate_piece(changes, key, payload, count));
    out.ok();
}

/// Sends replicas a piece that was added to `count` elements, and the key's new expiry. The whole
/// value after each piece would take quadratic time.
fn propagate_piece(changes: &mut ChangeWriter<'_>, key: &[u8], payload: Payload<'_>, count: usize) {
    let mut piece = None;
    if count > 0 {
        add_elements(payload, &mut piece, FEATURE_LEVEL, changes.skew);
    }
    let Some(piece) = &piece else {
        return changes.value(key);
    };
    match piece {
        Value::List(list) => changes.command_with(&[b"RPUSH", key], list.range(0..list.len())),
        Value::Set(set) => changes.command_with(&[b"SADD", key], set.iter()),
        Value::SortedSet(zset) => {
            changes.scores(key, zset.range(0..zset.len()).map(|(member, _)| member));
        }
        Value::Hash(hash) => {
            let fields = hash.at(0).iter().map(|(field, _)| field);
            changes.field_values(key, &Vec::from_iter(fields));
        }
        // No command can make a deleted entry pending, so a piece with groups sends the whole value.
        Value::Stream(stream) if stream.groups().len() == 0 => entries_from(changes, key, count),
        Value::Stream(_) | Value::String(_) | Value::Json(_) | Value::Bloom(_) => {
            return changes.value(key);
        }
    }
    changes.expiry(key);
}

/// Builds the value of a payload. Returns `None` if the command pauses.
fn restore_value(
    context: &mut WriteContext<'_>,
    bytes: &[u8],
) -> Result<Option<Value>, &'static str> {
    if json::is_document(context, bytes) {
        return json::build(context, None, bytes);
    } else if bloom::is_filter(context, bytes) {
        return bloom::build(context, bytes);
    }
    let (mut task, (mut sum, mut reader, mut value)) =
        context.task::<(u64, Reader, Option<Value>)>();
    task.repeat_bytes(0..payload::summed(bytes).len(), CHECKSUM_PASSES, |part| {
        sum = crc64(sum, &bytes[part]);
        false
    });
    let mut is_done = Ok(false);
    (reader.level, reader.skew) = (context.feature_level(), context.state().skew());
    task.repeat_until(0..usize::MAX, steps::VISIT, |part| {
        is_done = open_payload(bytes, sum, reader.level).and_then(|payload| {
            let is_whole =
                reader.read(payload, part.len() as u64, &mut value, Duplicates::Refused)?;
            let rest = &payload.contents[1 + reader.offset..];
            match is_whole && newer::has_unread_part(bytes, rest) {
                true => Err(BAD_FORMAT),
                false => Ok(is_whole),
            }
        });
        is_done != Ok(false)
    });
    let Some((_, _, value)) = task.finish(context.work(), (sum, reader, value)) else {
        return Ok(None);
    };
    match value {
        Some(value) if is_done.is_ok() && !value.is_absent() => Ok(Some(value)),
        partial => {
            context.discard(partial.map(Value::into_garbage).unwrap_or_default());
            Err(is_done.err().unwrap_or(BAD_FORMAT))
        }
    }
}

/// The treatment of elements that a value already contains.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Duplicates {
    Refused,
    Merged,
}

/// Merges a whole payload into a value. Returns false if it is damaged or has another type.
fn add_elements(payload: Payload<'_>, value: &mut Option<Value>, level: u32, skew: Skew) -> bool {
    let mut reader = Reader {
        level,
        skew,
        ..Reader::default()
    };
    reader.read(payload, u64::MAX, value, Duplicates::Merged) == Ok(true)
}

/// A position within a payload.
#[derive(Default)]
struct Reader {
    /// The cluster's feature level.
    level: u32,
    skew: Skew,
    decoder: Option<Decoder>,
    offset: usize,
    /// The sum of [`byte_count`] over the elements so far.
    unpacked_bytes: u64,
}

impl Reader {
    /// Adds the elements in about `bytes_max` more bytes to a value, creating it if necessary.
    /// Returns true at the end of the payload.
    fn read(
        &mut self,
        payload: Payload<'_>,
        bytes_max: u64,
        value: &mut Option<Value>,
        duplicates: Duplicates,
    ) -> Result<bool, &'static str> {
        let (&number, contents) = payload.contents.split_first().ok_or(BAD_FORMAT)?;
        let decoder = self
            .decoder
            .get_or_insert_with(|| Decoder::new(payload.dialect));
        decoder.set_old_streams(self.level < REDIS_8_LEVEL);
        let type_name = decoder.kind(number).ok_or(BAD_FORMAT)?.name();
        if value.is_none() {
            *value = Value::empty(type_name);
        }
        let value = value
            .as_mut()
            .filter(|it| it.type_name() == type_name)
            .ok_or(BAD_FORMAT)?;
        let mut rest = &contents[self.offset..];
        let read = decoder.value_part(number, &mut rest, bytes_max, &mut |element| {
            let bytes = byte_count(element);
            self.unpacked_bytes += bytes;
            // Trees charge for storing their elements.
            match element {
                Element::String(_) => meter::charge_stored(bytes as usize),
                _ => meter::charge(8 + bytes as usize / meter::READ_BYTES_PER_STEP),
            }
            if matches!(element, Element::Group { .. } | Element::Consumer { .. })
                && self.level >= levels::MORE_CHARGES
            {
                meter::charge(NAME_STEPS);
            }
            if self.unpacked_bytes > VALUE_BYTES_MAX {
                return Err(Malformed::Elements("the value is too large"));
            }
            let element = self.skew.element_to_log(element);
            match value.restore(element) || duplicates == Duplicates::Merged {
                true => Ok(()),
                false => Err(Malformed::Elements("an element occurs twice")),
            }
        });
        self.offset = contents.len() - rest.len();
        match read {
            Ok(None) => Ok(false),
            Ok(Some(Completeness::Whole)) => Ok(true),
            _ => Err(BAD_FORMAT),
        }
    }
}

/// Estimates an element's size. A small payload may unpack to a huge value, so the total is
/// limited.
fn byte_count(element: Element<'_>) -> u64 {
    const OVERHEAD: usize = 16;
    let bytes = match element {
        Element::String(text)
        | Element::Item(text)
        | Element::Member(text)
        | Element::Scored(text, _) => text.len(),
        Element::Field { name, value, .. } => name.len() + value.len(),
        Element::Entry { fields, .. } => fields.iter().map(|text| text.len()).sum(),
        Element::Receipt {
            producer, own_id, ..
        } => producer.len() + own_id.len(),
        _ => 0,
    };
    (bytes + OVERHEAD) as u64
}

#[derive(Default)]
struct Options {
    replace: bool,
    /// The time to live is a point in time.
    is_absolute: bool,
    stated_use: Option<StatedUse>,
}

impl Options {
    fn parse(args: &[&[u8]]) -> Result<Self, &'static str> {
        let mut options = Options::default();
        let (mut has_idle_time, mut has_frequency) = (false, false);
        let mut args = args.iter();
        while let Some(option) = args.next() {
            let has_value = args.len() > 0;
            let mut number = |range: std::ops::RangeInclusive<i64>, error| {
                let number = args.next().and_then(|text| parse_integer(text));
                let number = number.ok_or(errors::NOT_AN_INTEGER)?;
                range.contains(&number).then_some(number).ok_or(error)
            };
            if option.eq_ignore_ascii_case(b"replace") {
                options.replace = true;
            } else if option.eq_ignore_ascii_case(b"absttl") {
                options.is_absolute = true;
            } else if option.eq_ignore_ascii_case(b"idletime") && has_value && !has_frequency {
                let seconds = number(0..=i64::MAX, INVALID_IDLE_TIME)?;
                options.stated_use = Some(StatedUse::IdleSeconds(seconds as u64));
                has_idle_time = true;
            } else if option.eq_ignore_ascii_case(b"freq") && has_value && !has_idle_time {
                let counter = number(0..=255, INVALID_FREQUENCY)?;
                options.stated_use = Some(StatedUse::Frequency(counter as u8));
                has_frequency = true;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(options)
    }
}
