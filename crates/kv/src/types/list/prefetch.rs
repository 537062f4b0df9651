//! Finds the bales that a command opens in a long list, for the [gate](crate::runtime::gate).

use std::ops::Range;

use super::commands::parse_pop_count;
use crate::data::values::list::End;
use crate::runtime::gate::Needs;
use crate::syntax::{index_range, parse_integer, parse_mpop};

pub(super) fn lpop(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    pop(needs, End::Left, parse_pop_count(args.get(2)?)?)
}

pub(super) fn rpop(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    pop(needs, End::Right, parse_pop_count(args.get(2)?)?)
}

pub(super) fn lmpop(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    let (_, end, count) = parse_mpop(&args[1..], End::parse).ok()?;
    pop(needs, end, count)
}

pub(super) fn blmpop(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    lmpop(needs, &args[1..])
}

/// LINDEX and LSET.
pub(super) fn element(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    let indexes = range(needs, args[2], args[2])?;
    needs.backlog.fetch(indexes, false, needs.fetch);
    Some(())
}

pub(super) fn lrange(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    let indexes = range(needs, args[2], args[3])?;
    needs.backlog.fetch(indexes, false, needs.fetch);
    Some(())
}

pub(super) fn ltrim(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    let (list, kept) = (needs.backlog, range(needs, args[2], args[3])?);
    list.fetch_at(kept.start.saturating_sub(1), needs.fetch);
    list.fetch_at(kept.end, needs.fetch);
    Some(())
}

fn pop(needs: &mut Needs<'_>, end: End, count: usize) -> Option<()> {
    let list = needs.backlog;
    let count = count.min(list.len());
    let (cut, popped) = match end {
        End::Left => (count.saturating_sub(1), 0..count),
        End::Right => (list.len() - count, list.len() - count..list.len()),
    };
    list.fetch_at(cut, needs.fetch);
    list.fetch_next(popped, end == End::Right, needs.fetch);
    Some(())
}

fn range(needs: &Needs<'_>, start: &[u8], stop: &[u8]) -> Option<Range<usize>> {
    let (start, stop) = (parse_integer(start)?, parse_integer(stop)?);
    Some(index_range(start, stop, needs.backlog.len()))
}
