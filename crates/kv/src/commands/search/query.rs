//! The commands that read an index. A query only joins its index's queue here, and a thread answers it.

use std::cell::RefCell;
use std::sync::Arc;

use resp::Encoder;
use search::{Definition, Figures};

use super::{check_rights, find};
use crate::runtime::indexes::{
    Extent, IndexName, Portion, Query, UNLOADED, Workers, write_figures,
};
use crate::runtime::{ReadContext, Rejection, Remainder};
use crate::syntax::or_reply;
use crate::system::SEARCH_TIMEOUT;
use crate::work::{meter, steps};

/// The reply that stays if no gateway takes the query.
const UNANSWERED: &str = "ERR this node could not begin the search, nothing was read; try again";

/// `FT._LIST`
pub(super) fn list(context: &ReadContext<'_>, _: &[&[u8]], out: &mut Encoder<'_>) {
    let all = context.state().indexes.catalogue.definitions();
    let own = all.filter(|(name, _)| name.database() == context.database_number());
    let names = Vec::from_iter(own.map(|(name, _)| name.name()));
    out.set(names.len());
    for name in names {
        meter::charge_read(name.len());
        out.bulk(name);
    }
}

/// `FT.SEARCH index query [options]` and `FT.AGGREGATE index query [steps]`
pub(super) fn search(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let unknown = || [args[1], b": no such index"].concat();
    let (name, definition) = or_reply!(out, open(context, args, 1, unknown));
    let portion = or_reply!(out, wanted_extent(context)).map(|wanted| {
        let (state, number) = (context.state(), name.database());
        let index = (&*definition, state.indexes.catalogue.record(&name));
        Portion::of_query(state, number, &wanted, index)
    });
    match portion {
        Some(portion) if portion.is_empty() => out.raw(&portion.reply(&())),
        portion => ask(context, (name, portion), args, out),
    }
}

/// `FT.INFO index`
pub(super) fn info(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    // Clients look for each of these three texts.
    let unknown = || {
        [
            b"Unknown index name: ",
            args[1],
            b" not found, no such index",
        ]
        .concat()
    };
    let (name, definition) = or_reply!(out, open(context, args, 1, unknown));
    let state = context.state();
    let record = state.indexes.catalogue.record(&name);
    let portion = or_reply!(out, wanted_extent(context))
        .map(|wanted| Portion::of_figures(state, name.database(), &wanted, record));
    let workers = or_reply!(out, workers(context));
    workers.borrow_mut().align(state);
    let status = workers.borrow().status(&name);
    // A build that has just begun may end within its first job.
    match status {
        None => write_figures(
            &definition,
            portion.as_ref(),
            (&Figures::default(), Some(0.0)),
            out,
        ),
        Some(it) if it.built > Some(0.0) && !context.work().has_task() => {
            write_figures(&definition, portion.as_ref(), (&it.figures, it.built), out);
        }
        Some(_) => ask(context, (name, portion), &[], out),
    }
}

/// `FT.CURSOR READ | DEL index cursor [COUNT count]`
pub(super) fn cursor(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let unknown = || [args[2], b": no such index"].concat();
    let (name, _) = or_reply!(out, open(context, args, 2, unknown));
    let workers = or_reply!(out, workers(context));
    let cursors = &mut workers.borrow_mut().cursors;
    cursors.answer(args, name.as_bytes(), context.now_ms(), out);
}

/// Finds the index that the argument at `place` names, if the user may read it. The error is the reply.
fn open(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    place: usize,
    unknown: impl FnOnce() -> Vec<u8>,
) -> Result<(IndexName, Arc<Definition>), Vec<u8>> {
    let found =
        find(context.state(), context.database_number(), args[place]).ok_or_else(unknown)?;
    if !context.work().has_task() {
        check_rights(context.state(), args, &found.1, false)?;
    }
    Ok(found)
}

/// Returns this node's indexes. A script has none, and the rows keep it from these commands.
fn workers<'a>(context: &ReadContext<'a>) -> Result<&'a RefCell<Workers>, &'static str> {
    context.local.map(|it| &it.workers).ok_or(UNANSWERED)
}

/// Returns the keys of which a relay wants a share. Without a relay, no shard may answer for database 0.
fn wanted_extent(context: &ReadContext<'_>) -> Result<Option<Arc<Extent>>, String> {
    let state = context.state();
    match context.wanted_share.cloned() {
        None if state.shards().is_sharded() && context.database_number() == 0 => {
            context.leave(Remainder::Rejected(Rejection::OneShardOnly));
            Err(Rejection::OneShardOnly.to_string())
        }
        wanted => Ok(wanted),
    }
}

/// Moves the changed keys into the queues, and leaves a query for the gateway to add behind them.
fn ask(
    context: &ReadContext<'_>,
    (name, portion): (IndexName, Option<Portion>),
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    let (state, workers) = (context.state(), or_reply!(out, workers(context)));
    if context.meets_any_due_key() {
        return;
    }
    workers.borrow_mut().align(state);
    if workers.borrow().status(&name).is_none() && !context.work().has_task() {
        return out.error(UNLOADED);
    }
    let (mut task, mut noted_count) = context.task::<usize>();
    task.once(|| noted_count = context.database().noted().len());
    task.repeat(0..noted_count, steps::LOOKUP, |part| {
        meter::free(|| {
            workers
                .borrow_mut()
                .take_noted(state, name.database(), part.len())
        });
    });
    if task.finish(context.work(), noted_count).is_none() {
        return;
    }
    let portion_bytes = portion.as_ref().map_or(0, Portion::bytes);
    let charge = or_reply!(out, workers.borrow().admit(args, portion_bytes));
    let query = Query {
        args: args.iter().map(|it| it.to_vec()).collect(),
        database: name.database(),
        protocol: out.protocol(),
        budget: workers.borrow().budget(state),
        timeout_ms: state.setting(&SEARCH_TIMEOUT),
        seed: context.seed(),
        portion: portion.map(Box::new),
        _charge: charge,
    };
    context.leave(Remainder::Query((name, query)));
    out.error(UNANSWERED);
}
