//! BF.EXISTS, BF.MEXISTS, BF.CARD, BF.INFO and BF.DEBUG.

use resp::{Encoder, Protocol};

use super::{NOT_FOUND, hash};
use crate::data::{BloomValue, DataType, Variant};
use crate::runtime::ReadContext;
use crate::syntax::{or_reply, or_return};
use crate::work::meter;

/// `BF.EXISTS key item`. As in RedisBloom, a key of another type has no items.
pub(super) fn exists(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let filter = context.get(args[1]).and_then(BloomValue::of);
    out.boolean(filter.is_some_and(|it| it.contains(hash(args[2]))));
}

/// `BF.MEXISTS key item [item ...]`
pub(super) fn mexists(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let filter = context.get(args[1]).and_then(BloomValue::of);
    context.reply_each(&args[2..], out, |item, out| {
        out.boolean(filter.is_some_and(|it| it.contains(hash(item))));
    });
}

/// `BF.CARD key`
pub(super) fn card(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let header = or_return!(context.lookup::<BloomValue>(args[1], out)).map(BloomValue::header);
    meter::charge(header.map_or(0, |it| it.layers.len()));
    out.integer(header.map_or(0, |it| it.item_count()) as i64);
}

/// `BF.INFO key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]`
pub(super) fn info(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return out.error("ERR wrong number of arguments for 'bf.info' command");
    }
    let filter = or_return!(context.lookup::<BloomValue>(args[1], out));
    let filter = or_reply!(out, filter.ok_or(NOT_FOUND));
    let (header, layer_count) = (filter.header(), filter.header().layers.len());
    meter::charge(layer_count);
    let expansion = header.is_scaling.then_some(header.expansion.into());
    let fields = [
        ("capacity", "Capacity", Some(header.capacity())),
        ("size", "Size", Some(filter.data_bytes() as u64)),
        ("filters", "Number of filters", Some(layer_count as u64)),
        (
            "items",
            "Number of items inserted",
            Some(header.item_count()),
        ),
        ("expansion", "Expansion rate", expansion),
    ];
    let mut chosen = &fields[..];
    if let Some(option) = args.get(2) {
        let found = (fields.iter()).find(|it| option.eq_ignore_ascii_case(it.0.as_bytes()));
        chosen = std::slice::from_ref(or_reply!(out, found.ok_or("Invalid information value")));
    }
    let has_names = chosen.len() > 1 || out.protocol() == Protocol::Resp3;
    match has_names {
        true => out.map(chosen.len()),
        false => out.array(1),
    }
    for (_, name, value) in chosen {
        if has_names {
            out.simple(name);
        }
        match value {
            Some(value) => out.integer(*value as i64),
            None => out.null(),
        }
    }
}

/// `BF.DEBUG key`
pub(super) fn debug(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    const LINE_STEPS: usize = 60;
    let filter = or_return!(context.lookup::<BloomValue>(args[1], out));
    let header = or_reply!(out, filter.ok_or(NOT_FOUND)).header();
    meter::charge(LINE_STEPS * header.layers.len());
    out.array(1 + header.layers.len());
    out.bulk(format!("size:{}", header.item_count()).as_bytes());
    for layer in &header.layers {
        let line = format!(
            "bytes:{} bits:{} hashes:{} hashwidth:64 capacity:{} size:{} ratio:{}",
            layer.bytes,
            layer.bit_count(),
            layer.hash_count,
            layer.capacity,
            layer.item_count,
            short_text(layer.error_rate),
        );
        out.bulk(line.as_bytes());
    }
}

/// Prints a number between 0 and 1 as C's `%g` does.
fn short_text(rate: f64) -> String {
    let trim = |digits: &str| {
        digits
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned()
    };
    let scientific = format!("{rate:.5e}");
    let (digits, exponent) = scientific.split_once('e').expect("an exponent");
    match exponent.trim_start_matches('-').parse::<usize>() {
        Ok(zeros @ 5..) => format!("{}e-{zeros:02}", trim(digits)),
        zeros => trim(&format!("{rate:.*}", 5 + zeros.unwrap_or(0))),
    }
}
