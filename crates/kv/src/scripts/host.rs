//! Commands that a script calls.

use std::alloc::{Layout, handle_alloc_error};

use resp::{Encoder, Protocol};
use script::{Host, Stop};

use super::cost::Cost;
use super::guard;
use super::kill::Gate;
use super::{MEMORY_MAX, WRITTEN_BYTES_MAX};
use crate::command::{CommandFlags, CommandSpec, Handler};
use crate::context::{Effects, ReadContext, ReadEnv, WriteContext};
use crate::events::KeyEvent;
use crate::keyspace::{Key, Position, SLOT_COUNT};
use crate::number::parse_integer;
use crate::store::{DATABASE_COUNT, Store};
use crate::{error_text, errors};

/// Where a script's commands are executed.
pub(super) trait Target {
    fn store(&self) -> &Store;

    /// The time that TIME replies.
    fn time_ms(&self) -> u64;

    /// Executes a write, if the script may.
    fn write(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        may_pause: bool,
        out: &mut Encoder<'_>,
    );

    fn read(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        may_pause: bool,
        out: &mut Encoder<'_>,
    );
}

/// Executes the commands of one run.
pub(super) struct Commands<T> {
    pub(super) target: T,
    /// The database that SELECT has chosen, for this run alone.
    pub(super) database: u8,
    /// The bytes that its commands have written, about.
    pub(super) written_bytes: u64,
    pub(super) gate: Gate,
    /// The cost of the command within which the script has paused.
    pub(super) unfinished: Option<Cost>,
    /// A command is being executed: if this program fails now, it is not the engine's fault.
    pub(super) is_executing: bool,
    /// True at the node that holds the client. Only that node writes the lines of `redis.log`.
    pub(super) has_client: bool,
}

/// The longest message of `redis.log`. The rest is cut off.
const LOG_BYTES_MAX: usize = 1024;

/// Commands whose replies depend on the node. A script that changes data must not see them.
const LOCAL: [&str; 4] = [
    "memory|usage",
    "object|idletime",
    "object|freq",
    "object|refcount",
];

impl<T: Target> Commands<T> {
    /// The command that a script asks for, or why it may not be called.
    fn find(&self, args: &[&[u8]]) -> Result<&'static CommandSpec, String> {
        let Some(spec) = self.target.store().commands().lookup_request(args) else {
            return Err("ERR Unknown Redis command called from script".into());
        };
        let is_refused = spec.flags.contains(CommandFlags::NOSCRIPT)
            || spec.refusal.is_some()
            || (!spec.container.is_empty() && LOCAL.contains(&&*spec.full_name()));
        if is_refused {
            return Err("ERR This Redis command is not allowed from script".into());
        }
        if !spec.accepts_argument_count(args.len()) {
            return Err("ERR Wrong number of args calling Redis command from script".into());
        }
        self.target.store().authorize_in_script(spec, args)?;
        if spec.waits(args) {
            let name = String::from_utf8_lossy(args[0]);
            return Err(format!(
                "ERR {name} command is not allowed with BLOCK option from scripts"
            ));
        }
        let level = self.target.store().feature_level();
        match spec.level_of(args) > level {
            true => Err(error_text::feature_level(spec, args, level)),
            false => Ok(spec),
        }
    }

    /// Executes the session commands that are allowed in scripts.
    fn session(&mut self, spec: &CommandSpec, args: &[&[u8]], out: &mut Encoder<'_>) {
        match spec.name {
            "time" => {
                let time_ms = self.target.time_ms();
                out.array(2);
                out.bulk_i64((time_ms / 1_000) as i64);
                out.bulk_i64((time_ms % 1_000 * 1_000) as i64);
            }
            "ping" if args.len() == 1 => out.simple("PONG"),
            "ping" if args.len() > 2 => out.error(error_text::wrong_number_of_arguments(spec)),
            "ping" | "echo" => out.bulk(args[1]),
            "select" => match parse_integer(args[1]).map(u8::try_from) {
                Some(Ok(number)) if number < DATABASE_COUNT => {
                    self.database = number;
                    out.ok();
                }
                Some(_) => out.error(errors::DATABASE_OUT_OF_RANGE),
                None => out.error("ERR invalid DB index"),
            },
            _ => out.error("ERR This Redis command is not allowed from script"),
        }
    }

    /// Begins or continues a command. Returns its steps, or `None` if it pauses.
    fn execute(
        &mut self,
        args: &[&[u8]],
        protocol: u8,
        may_pause: bool,
        reply: &mut Vec<u8>,
    ) -> Result<Option<u64>, Stop> {
        let protocol = match protocol {
            3 => Protocol::Resp3,
            _ => Protocol::Resp2,
        };
        // The engine stops a script whose reply is above its memory limit, without reading it.
        let out = &mut Encoder::limited(reply, protocol, MEMORY_MAX);
        let spec = match self.find(args) {
            Ok(spec) => spec,
            Err(error) => {
                out.error(error);
                return Ok(Some(0));
            }
        };
        let mut cost = self.unfinished.take().unwrap_or_else(|| {
            self.target.store().trace_call(self.database, args);
            Cost::of(self.target.store(), self.database, spec, args)
        });
        // Arguments may name one large string many times.
        if spec.is_write() && cost.written_bytes > WRITTEN_BYTES_MAX {
            return Err(Stop::Writes);
        }
        self.is_executing = true;
        guard::without_catch(|| match spec.handler {
            Handler::Write(_) => self.target.write(spec, self.database, args, may_pause, out),
            Handler::Read(_) => self.target.read(spec, self.database, args, may_pause, out),
            Handler::Session => self.session(spec, args, out),
        });
        self.is_executing = false;
        if out.is_cut() && reply.len() <= MEMORY_MAX {
            // This node lacks memory that the others may have, and it must not differ from them.
            handle_alloc_error(Layout::for_value(&reply[..]));
        }
        if self.target.store().work().has_task() {
            if spec.is_write() {
                // SCRIPT KILL must see that the script has begun to write.
                self.written_bytes += std::mem::take(&mut cost.written_bytes);
            }
            self.unfinished = Some(cost);
            return Ok(None);
        }
        cost.finish(self.target.store(), self.database, spec, args);
        if spec.is_write() {
            self.written_bytes += cost.written_bytes;
        }
        match self.written_bytes > WRITTEN_BYTES_MAX {
            true => Err(Stop::Writes),
            false => Ok(Some(cost.steps)),
        }
    }
}

impl<T: Target> Host for Commands<T> {
    fn call(&mut self, args: &[&[u8]], protocol: u8, reply: &mut Vec<u8>) -> Result<u64, Stop> {
        let steps = self.execute(args, protocol, false, reply)?;
        Ok(steps.expect("the command may not pause"))
    }

    fn call_pausable(
        &mut self,
        args: &[&[u8]],
        protocol: u8,
        reply: &mut Vec<u8>,
    ) -> Result<Option<u64>, Stop> {
        self.execute(args, protocol, true, reply)
    }

    fn postpones(&mut self, args: &[&[u8]]) -> bool {
        let is_first_write = self.gate == Gate::Closed
            && self
                .target
                .store()
                .commands()
                .lookup_request(args)
                .is_some_and(CommandSpec::is_write);
        if is_first_write {
            self.gate = Gate::Reached;
        }
        is_first_write
    }

    fn may_call(&mut self, args: &[&[u8]]) -> Option<bool> {
        let spec = self.target.store().commands().lookup_request(args)?;
        Some(self.target.store().check_acting(spec, args).is_ok())
    }

    fn log(&mut self, level: u8, message: &[u8]) {
        let line = String::from_utf8_lossy(&message[..message.len().min(LOG_BYTES_MAX)]);
        match level {
            _ if !self.has_client => {}
            0 | 1 => tracing::debug!("script: {line:?}"),
            2 => tracing::info!("script: {line:?}"),
            _ => tracing::warn!("script: {line:?}"),
        }
    }
}

/// A script that is applied.
pub(super) struct Applied<'a, 'b> {
    pub(super) context: &'a mut WriteContext<'b>,
    pub(super) is_read_only: bool,
    /// Random choices so far.
    pub(super) draws: u64,
}

impl Target for Applied<'_, '_> {
    fn store(&self) -> &Store {
        self.context.store()
    }

    fn time_ms(&self) -> u64 {
        self.context.now_ms()
    }

    fn write(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        may_pause: bool,
        out: &mut Encoder<'_>,
    ) {
        if self.is_read_only {
            return out.error("ERR Write commands are not allowed from read-only scripts.");
        }
        if self.store().refuses_script_write(spec, database, args) {
            return out.error(self.store().memory_error());
        }
        if let Handler::Write(handler) = spec.handler {
            handler(
                &mut self.context.in_database(database).pausable(may_pause),
                args,
                out,
            );
        }
    }

    fn read(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        may_pause: bool,
        out: &mut Encoder<'_>,
    ) {
        // A paused command keeps its seed.
        self.draws += u64::from(!self.context.work().has_task());
        let seed = self.context.seed(self.draws);
        if spec.name == "randomkey" {
            return random_key(self.context.store(), database, seed, out);
        }
        let env = ReadEnv {
            wall_ms: self.context.now_ms(),
            seed,
        };
        // No key is due by a clock that is the log's.
        if let Handler::Read(handler) = spec.handler {
            handler(
                &ReadContext::new(self.context.store(), database, env, may_pause),
                args,
                out,
            );
        }
    }
}

/// RANDOMKEY for a replicated script: the first key from a random slot on. The normal command
/// depends on the keyspace's layout, which differs between replicas.
fn random_key(store: &Store, database: u8, seed: u64, out: &mut Encoder<'_>) {
    let keys = store.database(database).keys();
    let slot = (seed % u64::from(SLOT_COUNT)) as u16;
    let behind = Position::of_slot(slot).into_iter();
    let mut found = behind
        .flat_map(|first| keys.entries_from(first).map(|(_, entry)| entry))
        .chain(keys.entries());
    match found.find(|entry| !entry.is_expired(store.time_ms())) {
        Some(entry) => out.bulk(&entry.key),
        None => out.null(),
    }
}

/// A script that only reads, at one node.
pub(super) struct Served<'a, 'b>(pub(super) &'a ReadContext<'b>);

impl Target for Served<'_, '_> {
    fn store(&self) -> &Store {
        self.0.store()
    }

    fn time_ms(&self) -> u64 {
        self.0.now_ms()
    }

    fn write(&mut self, _: &CommandSpec, _: u8, _: &[&[u8]], _: bool, out: &mut Encoder<'_>) {
        out.error("ERR Write commands are not allowed from read-only scripts.");
    }

    fn read(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        may_pause: bool,
        out: &mut Encoder<'_>,
    ) {
        if let Handler::Read(handler) = spec.handler {
            self.0
                .read_in(database, may_pause, |context| handler(context, args, out));
        }
    }
}

/// Holds messages and events back until the script has ended.
#[derive(Default)]
pub(super) struct Held {
    messages: Vec<(bool, Vec<u8>, Vec<u8>)>,
    events: Vec<(KeyEvent, u8, Key)>,
}

impl Held {
    pub(super) fn send(self, effects: &mut dyn Effects) {
        for (event, database, key) in &self.events {
            effects.key_event(*event, *database, key);
        }
        for (sharded, channel, message) in &self.messages {
            effects.publish(*sharded, channel, message);
        }
    }
}

impl Effects for Held {
    /// The number of receivers differs between nodes, so a script sees none.
    fn publish(&mut self, sharded: bool, channel: &[u8], message: &[u8]) -> i64 {
        self.messages
            .push((sharded, channel.into(), message.into()));
        0
    }

    fn key_event(&mut self, event: KeyEvent, database: u8, key: &[u8]) {
        self.events.push((event, database, Key::new(key)));
    }
}
