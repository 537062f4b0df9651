//! LATENCY: commands that took longer than CONFIG's `latency-monitor-threshold`, and how long
//! commands take in general. Time is from arrival to reply.

use std::fmt::Write as _;

use crate::commands::prelude::*;
use crate::stats::LatencyEvent;

/// Begins the row of a subcommand of LATENCY.
const fn latency_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "latency", name, arity)
        .in_group(Group::Server, since)
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
}

pub(crate) static ROWS: &[CommandSpec] = &[command(433, "latency", -2)
    .in_group(Group::Server, "2.8.13")
    .docs("Inspects latency events.", "Depends on the subcommand", "")
    .subcommands(&[
        latency_row(434, "doctor", 2, "2.8.13")
            .tips(EACH_NODE_TIPS)
            .docs("Analyzes latency events.", "O(1)", "")
            .facts(&UNAUDITED)
            .session(&in_place(doctor)),
        latency_row(435, "graph", 3, "2.8.13")
            .tips(EACH_NODE_TIPS)
            .docs("Draws the latency of an event over time.", "O(1)", "event")
            .facts(&UNAUDITED)
            .session(&in_place(graph)),
        help_row(436, "latency", Group::Server, "2.8.13"),
        latency_row(437, "histogram", -2, "7.0.0")
            .tips(EACH_NODE_TIPS)
            .docs(
                "Returns how long commands took, as histograms.",
                "O(N), N being the number of commands asked for",
                "[command [command ...]]",
            )
            .facts(&UNAUDITED)
            .session(&in_place(histogram)),
        latency_row(438, "history", 3, "2.8.13")
            .tips(EACH_NODE_TIPS)
            .docs("Returns the latency samples of an event.", "O(1)", "event")
            .facts(&UNAUDITED)
            .session(&in_place(history)),
        latency_row(439, "latest", 2, "2.8.13")
            .tips(EACH_NODE_TIPS)
            .docs(
                "Returns the latest latency sample of each event.",
                "O(1)",
                "",
            )
            .facts(&UNAUDITED)
            .session(&in_place(latest)),
        latency_row(440, "reset", -2, "2.8.13")
            .tips(&["request_policy:all_nodes", "response_policy:agg_sum"])
            .docs("Removes latency samples.", "O(1)", "[event [event ...]]")
            .facts(&audited(AuditKind::Settings))
            .session(&in_place(reset)),
    ])];

/// The width of the longest bar in LATENCY GRAPH.
const BAR_WIDTH: u64 = 60;

/// `LATENCY LATEST`
fn latest(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let events = node.gateway.stats.latency.events();
    out.array(events.len());
    for (name, event) in events {
        let (seconds, duration_ms) = event.samples.back().copied().unwrap_or_default();
        out.array(4);
        out.bulk(name.as_bytes());
        out.integer(seconds as i64);
        out.integer(duration_ms as i64);
        out.integer(event.longest_ms as i64);
    }
}

/// `LATENCY HISTORY event`
fn history(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some((_, event)) = node.gateway.stats.latency.event(args[2]) else {
        return out.array(0);
    };
    out.array(event.samples.len());
    for &(seconds, duration_ms) in &event.samples {
        out.array(2);
        out.integer(seconds as i64);
        out.integer(duration_ms as i64);
    }
}

/// `LATENCY RESET [event …]`
fn reset(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let latency = &mut node.gateway.stats.latency;
    let count = match &args[2..] {
        [] => latency.clear(),
        names => names.iter().filter(|name| latency.forget(name)).count(),
    };
    out.integer(count as i64);
}

/// `LATENCY GRAPH event`: a bar per sample, the oldest first.
fn graph(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some((name, event)) = node.gateway.stats.latency.event(args[2]) else {
        return error_about(out, "ERR No samples available for event '", args[2], "'");
    };
    let durations = || event.samples.iter().map(|sample| sample.1);
    let longest_ms = durations().max().unwrap_or(0);
    let mut lines = format!(
        "{name} - high {longest_ms} ms, low {} ms (all time high {} ms)\n",
        durations().min().unwrap_or(0),
        event.longest_ms,
    );
    let now_seconds = node.gateway.now.wall_ms / 1_000;
    for &(seconds, duration_ms) in &event.samples {
        let width = (duration_ms * BAR_WIDTH).div_ceil(longest_ms.max(1)) as usize;
        let ago = now_seconds.saturating_sub(seconds);
        let _ = writeln!(lines, "{ago:>7}s {} {duration_ms} ms", "#".repeat(width));
    }
    text(out, lines.as_bytes());
}

/// `LATENCY DOCTOR`
fn doctor(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let threshold_ms = node.gateway.settings.latency_threshold_ms;
    if threshold_ms == 0 {
        return text(
            out,
            b"Latency monitoring is off. Switch it on by \"CONFIG SET latency-monitor-threshold \
              <milliseconds>\", and ask again when something was slow.\n",
        );
    }
    let events = node.gateway.stats.latency.events();
    if events.len() == 0 {
        let report = format!("No command has taken {threshold_ms} ms or more.\n");
        return text(out, report.as_bytes());
    }
    let mut report = format!("Commands have taken {threshold_ms} ms or more:\n\n");
    for (name, event) in events {
        let count = event.samples.len() as u64;
        let _ = writeln!(
            report,
            "{name}: {count} seconds with such a command, {} ms on average, {} ms at most.",
            average_ms(event),
            event.longest_ms,
        );
    }
    report.push_str(
        "\nThese times include waiting. `quorate status` splits them into queue, network, sync and \
         execution. SLOWLOG GET names the commands whose own execution was slow.\n",
    );
    text(out, report.as_bytes());
}

fn average_ms(event: &LatencyEvent) -> u64 {
    let sum: u64 = event.samples.iter().map(|sample| sample.1).sum();
    sum / (event.samples.len() as u64).max(1)
}

/// `LATENCY HISTOGRAM [command …]`: per command, how many calls took at most 1, 2, 4, … microseconds. A
/// container stands for all its subcommands.
fn histogram(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let wanted = &args[2..];
    let is_wanted = |name: &str, container: &str| {
        wanted.is_empty()
            || wanted.iter().any(|arg| {
                arg.eq_ignore_ascii_case(name.as_bytes())
                    || (!container.is_empty() && arg.eq_ignore_ascii_case(container.as_bytes()))
            })
    };
    let all = node.gateway.stats.commands(&COMMANDS);
    let shown =
        all.filter(|(spec, stats)| stats.calls > 0 && is_wanted(&spec.full_name(), spec.container));
    let shown = Vec::from_iter(shown);
    out.map(shown.len());
    for (spec, stats) in shown {
        out.bulk(spec.full_name().as_bytes());
        out.map(2);
        integer_field(out, "calls", stats.calls as i64);
        key(out, "histogram_usec");
        out.map(stats.durations.cumulative().count());
        for (bound_us, calls) in stats.durations.cumulative() {
            out.integer(bound_us as i64);
            out.integer(calls as i64);
        }
    }
}
