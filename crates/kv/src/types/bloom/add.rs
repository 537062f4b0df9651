//! BF.RESERVE, BF.ADD, BF.MADD and BF.INSERT.
//!
//! A replica that runs Redis gets the header of a new filter, and then the items that were new. So
//! neither its release nor its settings choose the sizes.

use rdb::bloom::Header;
use resp::Encoder;

use super::options::{self, DEFAULTS, Insertion};
use super::{NOT_FOUND, TOO_LARGE, hash};
use crate::data::values::bloom::{Added, Parameters, Unmade};
use crate::data::{BloomValue, DataType, Expiry, KeyEvent};
use crate::runtime::{ChangeWriter, WriteContext};
use crate::syntax::{or_reply, or_return};
use crate::work::steps;

/// `BF.RESERVE key error_rate capacity [EXPANSION expansion] [NONSCALING]`
pub(super) fn reserve(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let key = args[1];
    let parameters = or_reply!(out, options::of_reserve(&args[2..]));
    if or_return!(context.lookup::<BloomValue>(key, out)).is_some() {
        return out.error("ERR item exists");
    }
    let header = or_reply!(out, header_of(parameters));
    let event = KeyEvent::Module("bf.reserve");
    context.set(event, key, empty_filter(&header), Expiry::Clear);
    context.propagate(|changes| propagate_creation(changes, key, &header));
    out.ok();
}

/// `BF.ADD key item`
pub(super) fn add(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    add_items(context, args[1], &with_defaults(args), false, out);
}

/// `BF.MADD key item [item ...]`
pub(super) fn madd(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    add_items(context, args[1], &with_defaults(args), true, out);
}

/// `BF.INSERT key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING]
/// ITEMS item [item ...]`
pub(super) fn insert(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let insertion = or_reply!(out, Insertion::parse(&args[2..]));
    add_items(context, args[1], &insertion, true, out);
}

fn with_defaults<'a>(args: &'a [&'a [u8]]) -> Insertion<'a> {
    Insertion {
        parameters: Some(DEFAULTS),
        items: &args[2..],
    }
}

/// The progress of [`add_items`].
#[derive(Default)]
struct Adding {
    /// The header with which the command has created the filter.
    created: Option<Header>,
    /// The result for each item. They end at the first one that finds the filter full.
    results: Vec<Added>,
    is_changed: bool,
    has_refusal: bool,
    copied_bytes: usize,
}

impl Adding {
    fn add(&mut self, filter: &mut BloomValue, items: &[&[u8]]) {
        for item in items {
            if self.results.last() == Some(&Added::Full) {
                return;
            }
            let result = filter.add(hash(item), &mut self.copied_bytes);
            self.is_changed |= result == Added::New;
            self.has_refusal |= matches!(result, Added::Refused(_));
            self.results.push(result);
        }
    }
}

fn add_items(
    context: &mut WriteContext<'_>,
    key: &[u8],
    &Insertion { parameters, items }: &Insertion<'_>,
    has_array: bool,
    out: &mut Encoder<'_>,
) {
    let mut header = match or_return!(context.lookup::<BloomValue>(key, out)) {
        Some(_) => None,
        None => Some(or_reply!(
            out,
            parameters.ok_or(NOT_FOUND).and_then(header_of)
        )),
    };
    let (mut task, mut adding) = context.task::<Adding>();
    let add_part = |filter: &mut BloomValue, part| {
        if let Some(header) = header.take_if(|_| filter.is_absent()) {
            *filter = empty_filter(&header);
            adding.created = Some(header);
        }
        adding.add(filter, &items[part]);
        adding.is_changed
    };
    let event = KeyEvent::Module("bf.add");
    or_return!(context.update_in_parts(&mut task, key, 0..items.len(), event, out, add_part));
    // An error stops following. A source sends on an item that has found its filter full, but it has
    // added any item that is refused here.
    let is_of_source = context.state().following.repeats_redis();
    let results = &adding.results;
    task.once(|| match is_of_source {
        true if adding.has_refusal => out.error(TOO_LARGE),
        true => out.ok(),
        false if has_array => out.array(results.len()),
        false => {}
    });
    let reply_count = if is_of_source { 0 } else { results.len() };
    task.repeat(0..reply_count, steps::REPLY, |part| {
        results[part].iter().for_each(|it| reply(*it, out));
    });
    let Some(adding) = task.finish(context.work(), adding) else {
        return;
    };
    context.propagate(|changes| {
        if let Some(header) = &adding.created {
            propagate_creation(changes, key, header);
        }
        let results = items.iter().zip(&adding.results);
        let new = results.filter_map(|(item, it)| (*it == Added::New).then_some(item));
        changes.command_with(&[b"BF.MADD", key], new);
    });
}

fn reply(result: Added, out: &mut Encoder<'_>) {
    match result {
        Added::New | Added::Known => out.boolean(result == Added::New),
        Added::Full => out.error("ERR non scaling filter is full"),
        Added::Refused(Unmade::TooLarge) => out.error(TOO_LARGE),
        Added::Refused(Unmade::Invalid) => out.error("ERR problem inserting into filter"),
    }
}

fn header_of(parameters: Parameters) -> Result<Header, &'static str> {
    parameters.header().map_err(|reason| match reason {
        Unmade::TooLarge => TOO_LARGE,
        Unmade::Invalid => "ERR could not create filter",
    })
}

fn empty_filter(header: &Header) -> BloomValue {
    BloomValue::zeroed(header.clone()).expect("the parameters have made a filter that fits")
}

/// The replica may still have an expired key of this name.
fn propagate_creation(changes: &mut ChangeWriter<'_>, key: &[u8], header: &Header) {
    changes.command(&[b"DEL", key]);
    changes.command(&[b"BF.LOADCHUNK", key, b"1", &header.encode()]);
}
