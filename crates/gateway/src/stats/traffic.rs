//! Counts and latencies of commands, summed up for monitoring.

use kv::{CommandFlags, CommandSpec, CommandTable};

/// The commands that this node has answered since its start, or since CONFIG RESETSTAT.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// Latencies of reads.
    pub reads: Latencies,
    /// Latencies of writes, scripts and transactions.
    pub writes: Latencies,
    /// Latencies of other commands. These include blocking commands, which wait by design.
    pub others: Latencies,
    /// Name, number of calls and total microseconds of each command that has run.
    pub commands: Vec<(String, u64, u64)>,
    /// Error replies by code. Scripts can invent codes.
    pub errors: Vec<(String, u64)>,
}

/// A histogram of the time from a command's arrival to its reply.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latencies {
    /// Bucket `n` counts durations above 2^(n-1) microseconds and up to 2^n.
    pub counts: [u64; 32],
    /// The sum of all durations.
    pub total_us: u64,
}

impl super::Stats {
    /// Returns the counts and latencies of this node's commands.
    pub(crate) fn traffic(&self, table: &'static CommandTable) -> Traffic {
        let mut traffic = Traffic::default();
        for (spec, command) in self.commands(table).filter(|(_, it)| it.calls > 0) {
            let latencies = traffic.latencies_of(spec);
            latencies.total_us += command.total_us;
            for (sum, count) in latencies.counts.iter_mut().zip(command.durations.counts) {
                *sum += count;
            }
            let name = spec.full_name().into_owned();
            traffic
                .commands
                .push((name, command.calls, command.total_us));
        }
        let errors = self.errors().map(|(code, count)| (code.to_owned(), count));
        traffic.errors = errors.collect();
        traffic
    }

    /// Returns the latencies of each command that has run, unless it waits by design.
    pub(crate) fn latencies(&self, table: &'static CommandTable) -> Vec<(String, Latencies)> {
        let waits = |spec: &CommandSpec| {
            spec.flags.contains(CommandFlags::BLOCKING) || matches!(spec.name, "wait" | "waitaof")
        };
        let commands = self.commands(table);
        let commands = commands.filter(|(spec, it)| it.calls > 0 && !waits(spec));
        Vec::from_iter(commands.map(|(spec, it)| {
            let (counts, total_us) = (it.durations.counts, it.total_us);
            (
                spec.full_name().into_owned(),
                Latencies { counts, total_us },
            )
        }))
    }
}

impl Traffic {
    fn latencies_of(&mut self, spec: &CommandSpec) -> &mut Latencies {
        if spec.flags.contains(CommandFlags::BLOCKING) {
            &mut self.others
        } else if spec.flags.contains(CommandFlags::READONLY) {
            &mut self.reads
        } else if spec.is_write() || spec.name == "exec" {
            &mut self.writes
        } else {
            &mut self.others
        }
    }
}
