//! The supported DEBUG subcommands. Those that read keys are in `kv`.

use crate::commands::prelude::*;
use crate::connection::blocked::Awaited;

pub(crate) static ROWS: &[CommandSpec] = &[data_row("", "debug").subcommands(&[
    data_row("debug", "digest"),
    data_row("debug", "digest-value"),
    help_row(450, "debug", Group::Server, "5.0.0"),
    data_row("debug", "object"),
    subcommand(452, "debug", "set-active-expire", 3)
        .in_group(Group::Server, "3.0.0")
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
        .docs(
            "Turns the removal of expired keys in the background off and on.",
            "O(1)",
            "<0 | 1>",
        )
        .facts(&audited(AuditKind::Settings))
        .session(&in_place(set_active_expire)),
    subcommand(453, "debug", "sleep", 3)
        .in_group(Group::Server, "2.4.0")
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
        .docs("Makes the node stand still for a while.", "O(1)", "seconds")
        .facts(&UNAUDITED)
        .session(&alone(sleep_in_transaction).deferring(sleep)),
])];

/// The longest DEBUG SLEEP, in seconds: an hour.
const SLEEP_SECONDS_MAX: f64 = 3_600.0;
const TOO_LONG: &str = "ERR DEBUG SLEEP takes at most 3600 seconds";

/// Parses the duration of DEBUG SLEEP, or returns `None` if it is too long. As in Redis, a
/// malformed number counts as 0.
fn sleep_us(args: &[&[u8]]) -> Option<u64> {
    let seconds: f64 = std::str::from_utf8(args[2])
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(0.0);
    (seconds.is_finite() && seconds <= SLEEP_SECONDS_MAX).then(|| (seconds.max(0.0) * 1e6) as u64)
}

/// `DEBUG SLEEP seconds`. Only this connection sleeps: a sleeping node would cause an election.
fn sleep(node: &mut Node, deferred: Deferred) {
    let gateway = &mut *node.gateway;
    match sleep_us(&deferred.args()) {
        None => gateway.answer(deferred, |out| out.error(TOO_LONG)),
        Some(0) => gateway.answer(deferred, |out| out.ok()),
        sleep_us => gateway.wait_for(deferred, Awaited::Deadline, sleep_us),
    }
}

/// A transaction cannot sleep, so the request after it waits instead.
fn sleep_in_transaction(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(sleep_us) = sleep_us(args) else {
        return out.error(TOO_LONG);
    };
    let until_us = node.gateway.now.mono_us + sleep_us;
    node.connection(client).sleep_until(until_us);
    out.ok();
}

/// `DEBUG SET-ACTIVE-EXPIRE <0 | 1>`
fn set_active_expire(_node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match args[2] {
        b"0" => out.error(
            "ERR DEBUG SET-ACTIVE-EXPIRE 0 is not supported: keys expire by the time in the log, \
             on all replicas alike",
        ),
        _ => out.ok(),
    }
}
