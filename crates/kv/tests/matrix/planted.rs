//! A command table with one mistake for each check.

use std::hint::black_box;

use kv::row::data_row;
use kv::{CommandSpec, CommandTable, Handler, Propagation, ReadContext, WriteContext};
use kv_testing::plan::Plan;
use resp::Encoder;

static TABLE: CommandTable = kv::DATA_COMMANDS.extended(&[&[
    data_row("", "lpush").writes(lpush_with_free_memory),
    data_row("", "llen").reads(llen_with_free_work),
    // A replica chooses other members.
    data_row("", "spop").propagates(Propagation::Request),
]]);

/// Returns the plan for one of the faulty commands.
pub(super) fn plan(name: &str) -> Plan {
    Plan {
        commands: vec![real(name.as_bytes())],
        table: Some(&TABLE),
        seed_count: 1,
        has_modules: false,
        ..Plan::new(80, 1)
    }
}

fn lpush_with_free_memory(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    black_box(vec![1_u8; 256 << 10]);
    match real(args[0]).handler {
        Handler::Write(handler) => handler(context, args, out),
        _ => panic!("no write"),
    }
}

fn llen_with_free_work(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    black_box((0..200_000_u64).map(black_box).sum::<u64>());
    match real(args[0]).handler {
        Handler::Read(handler) => handler(context, args, out),
        _ => panic!("no read"),
    }
}

fn real(name: &[u8]) -> &'static CommandSpec {
    kv::lookup(name).expect("a command")
}
