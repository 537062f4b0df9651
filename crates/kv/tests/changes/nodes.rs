//! A store that records its changes, and a store that stands for its replica.

use kv::{
    CommandFlags, CommandSpec, Effects, ReadEnv, ReadOutcome, Store, Verdict, WaitId, WaitNote,
    WriteOutcome,
};
use kv_testing::generator::{Command, Unit};
use kv_testing::picture::{Details, Picture, picture};
use resp::{Encoder, Protocol, ReplyParser, Value};

use crate::support::{Recorder, Replica, commands_in, spec_of};

/// The node of all waiting clients.
const GATEWAY: u64 = 1;

/// A store, with all that its callers see of it.
pub(super) struct Source {
    pub(super) store: Store,
    effects: Recorder,
    pub(super) steps_per_turn: u64,
    /// The replies and the outcomes of all turns.
    pub(super) transcript: Vec<(Vec<u8>, WriteOutcome)>,
    /// The changes that were taken, after each turn.
    changes: Vec<u8>,
}

impl Source {
    pub(super) fn new(is_recording: bool) -> Source {
        let mut store = Replica::new().store;
        store.set_gateway(GATEWAY);
        store.state_mut().changes.set_recording(is_recording);
        store.begin_entry(1, 1_000_000);
        Source {
            store,
            effects: Recorder::default(),
            steps_per_turn: u64::MAX,
            transcript: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Begins an entry that is `time_ms` later than the last one.
    pub(super) fn advance(&mut self, time_ms: u64) {
        let store = &mut self.store;
        store.begin_entry(store.applied() + 1, store.time_ms() + time_ms);
        self.effects = Recorder::default();
        store.end_due_waits(&mut self.effects);
    }

    /// Applies a unit within the current entry.
    pub(super) fn apply(&mut self, unit: &Unit) {
        let database = unit.database.parse().expect("a number");
        let is_transaction = unit.commands.len() > 1;
        if is_transaction {
            let mut estimate = kv::Estimate::default();
            for args in unit.commands.iter().map(args_of) {
                estimate.add(write_of(&args), &args);
            }
            self.store.begin_transaction_of(&estimate);
        }
        for args in unit.commands.iter().map(args_of) {
            let spec = write_of(&args);
            let outcome = self
                .in_turns(|store, effects, out| store.write(spec, database, &args, effects, out));
            if outcome.is_stopped() {
                return;
            }
        }
        if is_transaction {
            self.in_turns(|store, effects, _| store.end_transaction(effects));
        }
    }

    pub(super) fn note(&mut self, note: WaitNote) {
        let out = &mut Encoder::discard(Protocol::Resp2);
        self.store.apply_note(note, &mut self.effects, out);
    }

    /// Returns the waits for which elements are set aside.
    pub(super) fn parcels(&self) -> Vec<WaitId> {
        let waits = self.store.waits_of(GATEWAY);
        waits
            .filter_map(|(wait, has)| has.then_some(wait))
            .collect()
    }

    /// Returns the commands that were recorded since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<Command> {
        let mut bytes = std::mem::take(&mut self.changes);
        bytes.extend(self.store.take_changes().expect("the changes fit"));
        commands_in(&bytes)
    }

    fn in_turns(
        &mut self,
        step: impl Fn(&mut Store, &mut dyn Effects, &mut Encoder<'_>) -> WriteOutcome,
    ) -> WriteOutcome {
        loop {
            let mut reply = Vec::new();
            self.store.begin_turn(self.steps_per_turn);
            let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
            let outcome = step(&mut self.store, &mut self.effects, out);
            self.transcript.push((reply, outcome.clone()));
            if outcome != WriteOutcome::Paused {
                return outcome;
            }
            let taken = self.store.take_changes();
            self.changes.extend(taken.expect("the changes fit"));
            if self.store.state().paused_script.killable().is_some() {
                self.store.state().paused_script.decide(Verdict::Proceed);
            }
        }
    }
}

/// Finds a write. The step of a followed server has no name.
fn write_of(args: &[&[u8]]) -> &'static CommandSpec {
    match args[0] {
        b"" => &kv::following::STEP,
        _ => spec_of(args),
    }
}

/// A store with another secret, whose time stands still. Like a replica of Redis, it removes no key
/// by itself.
pub(crate) struct Mirror {
    pub(crate) replica: Replica,
    has_field_times: bool,
}

impl Mirror {
    pub(crate) fn new(has_field_times: bool) -> Mirror {
        let mut replica = Replica::with_secret(*b"another secret!!");
        replica.time_ms = 0;
        Mirror {
            replica,
            has_field_times,
        }
    }

    /// Executes recorded commands. Redis 7.0 or its modules must know each, and none may fail.
    pub(crate) fn replay(&mut self, commands: &[Command]) {
        let mut is_in_transaction = false;
        for args in commands.iter().map(args_of) {
            match args[0] {
                b"SELECT" => self.replica.database = show(&args[1..]).parse().expect("a number"),
                b"MULTI" => assert!(!std::mem::replace(&mut is_in_transaction, true)),
                b"EXEC" => assert!(std::mem::take(&mut is_in_transaction)),
                _ => self.execute(&args),
            }
        }
        assert!(!is_in_transaction, "a transaction has no end");
    }

    fn execute(&mut self, args: &[&[u8]]) {
        let spec = spec_of(args);
        let is_known = spec.since <= "7.0.0"
            || matches!(spec.group, kv::Group::Json | kv::Group::Bloom)
            || (self.has_field_times && spec.since == "7.4.0");
        let is_plain = !spec.flags.contains(CommandFlags::BLOCKING)
            && !matches!(spec.bound, kv::Bound::Script)
            && spec.container != "quorate";
        assert!(is_known && is_plain, "a replica gets {}", show(args));
        let reply = self.replica.run_args(args);
        assert!(!reply.starts_with('-'), "{}: {reply}", show(args));
    }
}

/// Takes a picture of a store. The time of a [`Mirror`] stands before all deliveries.
pub(super) fn picture_of(store: &mut Store, has_field_times: bool) -> Picture {
    let details = Details {
        has_field_times,
        has_delivery_times: false,
        has_entries_read: true,
    };
    picture(details, |database, args| {
        read(store, database.parse().expect("a number"), args)
    })
}

pub(crate) fn read(store: &mut Store, database: u8, args: &[&[u8]]) -> Value {
    let (wall_ms, seed, mut reply) = (0, 1, Vec::new());
    store.begin_turn(u64::MAX);
    let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
    let outcome = store.read(
        spec_of(args),
        database,
        args,
        &ReadEnv { wall_ms, seed },
        out,
    );
    assert_eq!(outcome, ReadOutcome::Done, "{}", show(args));
    let parsed = ReplyParser::new().parse(&reply).expect("valid RESP");
    parsed.expect("a whole value").0
}

pub(super) fn args_of(command: &Command) -> Vec<&[u8]> {
    command.iter().map(Vec::as_slice).collect()
}

pub(super) fn show(args: &[&[u8]]) -> String {
    let words = args.iter().map(|word| word.escape_ascii().to_string());
    Vec::from_iter(words).join(" ")
}
