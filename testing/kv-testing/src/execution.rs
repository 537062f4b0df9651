//! Executes a request, and reports its charges.

use kv::{CommandFlags, Read, ReadEnv, ReadOutcome, Sequel, Verdict, WriteOutcome};
use resp::Encoder;

use crate::requests::Request;
use crate::support::{Replica, spec_of};

/// A script that calls its arguments.
const CALLER: &[u8] = b"return redis.pcall(unpack(ARGV))";

/// The unit in which a request runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Alone,
    InTransaction,
    InScript,
}

impl Mode {
    /// Returns the modes in which a request can run.
    pub fn all_of(request: &Request) -> Vec<Mode> {
        let spec = spec_of(&request.args());
        let mut modes = vec![Mode::Alone];
        modes.extend(spec.is_write().then_some(Mode::InTransaction));
        modes.extend((!spec.flags.contains(CommandFlags::NOSCRIPT)).then_some(Mode::InScript));
        modes
    }
}

#[derive(Debug, Default)]
pub struct Execution {
    pub reply: Vec<u8>,
    /// The error, if a limit has stopped the request.
    pub stop: Option<String>,
    pub steps: u64,
    pub bytes: u64,
}

pub fn execute(replica: &mut Replica, request: &Request, mode: Mode) -> Execution {
    execute_with(replica, request, mode, true, &mut |turn| turn())
}

/// Executes a request. `around` must call its argument, which runs one turn.
pub fn execute_with(
    replica: &mut Replica,
    request: &Request,
    mode: Mode,
    has_client: bool,
    around: &mut dyn FnMut(&mut dyn FnMut()),
) -> Execution {
    let mut args = request.args();
    if mode == Mode::InScript {
        args.splice(..0, [b"EVAL", CALLER, b"0"]);
    }
    let spec = replica.store.commands().lookup_request(&args);
    let spec = spec.expect("a command");
    if spec.is_write() {
        replica.begin_entry();
    }
    let store = &mut replica.store;
    let (steps_before, bytes_before) =
        (store.applied_steps(), store.state().work().charged_bytes());
    if mode == Mode::InTransaction {
        store.begin_transaction();
    }
    let env = ReadEnv {
        wall_ms: 0,
        seed: 1,
    };
    let mut execution = Execution::default();
    let (mut outcome, mut is_ending) = (WriteOutcome::Paused, false);
    while outcome == WriteOutcome::Paused {
        store.begin_turn(replica.steps_per_turn);
        let out = &mut match has_client || !spec.is_write() {
            true => Encoder::new(&mut execution.reply, replica.protocol),
            false => Encoder::discard(replica.protocol),
        };
        let (effects, steps) = (&mut NoEffects, &mut execution.steps);
        around(&mut || {
            outcome = if is_ending {
                store.end_transaction(effects)
            } else if spec.is_write() {
                store.write(spec, 0, &args, effects, out)
            } else {
                let result = store.answer(&Read::new(spec, 0, &args, env), steps, out);
                match (result.outcome, result.sequel.map(|it| *it)) {
                    (ReadOutcome::Paused, _) => WriteOutcome::Paused,
                    (_, Some(Sequel::Error(rejection))) => WriteOutcome::Stopped(rejection),
                    _ => WriteOutcome::Done,
                }
            };
        });
        if store.state().paused_script.killable().is_some() {
            store.state().paused_script.decide(Verdict::Proceed);
        }
        if !outcome.is_paused()
            && !outcome.is_stopped()
            && mode == Mode::InTransaction
            && !is_ending
        {
            (outcome, is_ending) = (WriteOutcome::Paused, true);
        }
    }
    if let WriteOutcome::Stopped(rejection) = outcome {
        execution.stop = Some(rejection.to_string());
    }
    execution.steps += store.applied_steps() - steps_before;
    execution.bytes = store.state().work().charged_bytes() - bytes_before;
    execution
}

struct NoEffects;

impl kv::Effects for NoEffects {
    fn publish(&mut self, _: bool, _: &[u8], _: &[u8]) -> i64 {
        0
    }

    fn key_event(&mut self, _: kv::KeyEvent, _: u8, _: &[u8]) {}
}
