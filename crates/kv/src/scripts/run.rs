//! A script from its first step to its reply, in as many turns as it takes.

use std::fmt;
use std::panic::resume_unwind;

use resp::Encoder;
use script::{Engine, Outcome, Stop};
use smallvec::SmallVec;

use super::cost::Cost;
use super::guard;
use super::host::{Applied, Commands, Held, Served, Target};
use super::kill::{Gate, KILLABLE_AFTER_STEPS, KillableScript, Verdict};
use super::{Digest, MEMORY_MAX, Scripts, WRITTEN_BYTES_MAX};
use crate::context::{ReadContext, WriteContext};
use crate::job::{Job, PausedCommand};
use crate::settings::SCRIPT_STEPS_MAX;
use crate::store::Store;

/// The engine of a run, and its place in the store between two runs.
pub(crate) enum Runner {
    Scripts(Scripts),
    /// The engine of a library of functions, with the library's name.
    Library(Vec<u8>, Box<Engine>),
}

impl Runner {
    fn engine(&mut self) -> &mut Engine {
        match self {
            Runner::Scripts(scripts) => scripts.engine.get_or_insert_default(),
            Runner::Library(_, engine) => engine,
        }
    }

    fn is_library(&self) -> bool {
        matches!(self, Runner::Library(..))
    }

    fn put_back(self, store: &Store) {
        match self {
            Runner::Scripts(scripts) => store.put_scripts(scripts),
            Runner::Library(name, engine) => store.functions().put_engine(name, engine),
        }
    }
}

/// A running script or function and its effects so far.
pub(crate) struct Run {
    runner: Runner,
    /// The name in errors: a script's digest, or a function's name.
    name: SmallVec<Digest>,
    /// The script may not write, although it is applied.
    is_read_only: bool,
    /// The database that SELECT has chosen, for this run alone.
    database: u8,
    /// Random choices so far.
    draws: u64,
    written_bytes: u64,
    held: Held,
    /// It has paused before.
    has_paused: bool,
    /// It only reads, at this node alone.
    is_served: bool,
    /// See [`KillableScript::id`].
    id: u64,
    gate: Gate,
    /// See [`Commands::unfinished`].
    unfinished: Option<Cost>,
    /// Comes from the log, or straight from SCRIPT KILL if the script is served.
    verdict: Option<Verdict>,
}

/// How a turn of a script ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    /// It has more to do.
    Paused,
    /// The script returned or failed. Its changes are kept.
    Completed,
    /// It has reached a limit.
    Stopped,
    /// The engine has failed: a fault of this program. It is not used again.
    Broken,
}

impl Run {
    pub(crate) fn new(runner: Runner, name: &[u8], is_read_only: bool, database: u8) -> Run {
        Run {
            runner,
            name: SmallVec::from_slice(name),
            is_read_only,
            database,
            draws: 0,
            written_bytes: 0,
            held: Held::default(),
            has_paused: false,
            is_served: false,
            id: 0,
            gate: Gate::Open,
            unfinished: None,
            verdict: None,
        }
    }

    /// Takes the script out that the store has paused.
    pub(crate) fn paused(store: &Store) -> Option<Run> {
        let Job::Script(run) = store.work().take()?;
        Some(*run)
    }

    /// Begins a script that is applied.
    pub(crate) fn begin(mut self, context: &mut WriteContext<'_>, out: &mut Encoder<'_>) {
        self.id = context.version();
        context.store_mut().begin_journal();
        self.apply(context, out);
    }

    /// Goes on with a script that is applied.
    pub(crate) fn apply(mut self, context: &mut WriteContext<'_>, out: &mut Encoder<'_>) {
        match self.verdict {
            Some(Verdict::Kill) => {
                context.store_mut().end_journal(false);
                return self.end_killed(context.store(), out);
            }
            None if self.gate == Gate::Reached => return self.pause(context.store()),
            _ => {}
        }
        let mut commands = Commands {
            target: Applied {
                context: &mut context.with_effects(&mut self.held),
                is_read_only: self.is_read_only,
                draws: self.draws,
            },
            database: self.database,
            written_bytes: self.written_bytes,
            gate: self.gate,
            unfinished: self.unfinished,
            is_executing: false,
            has_client: !out.is_discarding(),
        };
        let ended = go_on(&mut self.runner, &mut commands, &self.name, out);
        (self.database, self.draws) = (commands.database, commands.target.draws);
        self.written_bytes = commands.written_bytes;
        (self.gate, self.unfinished) = (commands.gate, commands.unfinished);
        let steps = self.runner.engine().steps();
        if ended == Ended::Stopped {
            context
                .store()
                .work()
                .undone_steps
                .update(|sum| sum.saturating_add(steps));
        }
        if ended == Ended::Paused {
            // Other replicas may not pause within this command, so such a pause decides nothing.
            let is_killable = self.unfinished.is_none()
                && self.written_bytes == 0
                && steps >= KILLABLE_AFTER_STEPS;
            if self.gate == Gate::Open && is_killable {
                self.gate = Gate::Closed;
            }
            return self.pause(context.store());
        }
        context.store_mut().end_journal(ended == Ended::Completed);
        if ended == Ended::Completed {
            self.held.send(context.effects());
        }
        if ended != Ended::Broken {
            self.runner.put_back(context.store());
        }
    }

    fn end_killed(mut self, store: &Store, out: &mut Encoder<'_>) {
        store.work().take_task();
        let engine = self.runner.engine();
        let (name, line, source) = (self.name.escape_ascii(), engine.line(), engine.source());
        out.error(format!(
            "ERR Script killed by user with SCRIPT KILL... script: {name}, on @{source}:{line}."
        ));
        self.runner.put_back(store);
    }

    /// Leaves the rest to the next turn.
    fn pause(mut self, store: &Store) {
        let is_first = !std::mem::replace(&mut self.has_paused, true);
        store.work().pause(Job::Script(Box::new(self)), is_first);
    }

    /// Begins or continues a read-only script.
    pub(crate) fn serve(mut self, context: &ReadContext<'_>, out: &mut Encoder<'_>) {
        if self.verdict == Some(Verdict::Kill) {
            return self.end_killed(context.store(), out);
        }
        let mut commands = Commands {
            target: Served(context),
            database: self.database,
            written_bytes: self.written_bytes,
            gate: self.gate,
            unfinished: self.unfinished,
            is_executing: false,
            has_client: !out.is_discarding(),
        };
        let ended = go_on(&mut self.runner, &mut commands, &self.name, out);
        (self.database, self.unfinished) = (commands.database, commands.unfinished);
        match ended {
            // A script that met a key due by the clock is repeated from its start.
            Ended::Paused if !context.is_due() => {
                self.is_served = true;
                self.pause(context.store());
            }
            Ended::Broken => {}
            _ => self.runner.put_back(context.store()),
        }
    }
}

/// The answer to SCRIPT KILL and FUNCTION KILL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kill {
    /// No script runs.
    NotBusy,
    /// It is a function that runs, and a script was to be killed, or the other way round.
    OtherKind,
    /// The script has written, so it cannot be killed.
    HasWritten,
    /// Every replica runs the script: killing it takes a [`Verdict`].
    Replicated,
    /// The script ends in the next turn.
    Killed,
}

impl Store {
    /// The command that is paused, if there is one.
    pub fn paused_command(&self) -> Option<PausedCommand> {
        let job = self.work().job();
        let Job::Script(run) = job.as_ref()?;
        Some(PausedCommand {
            number: self.work().paused_count(),
            is_function: run.runner.is_library(),
        })
    }

    /// Returns the digest or function name of the paused script, and true if it may still be killed.
    pub fn paused_script(&self) -> Option<(Vec<u8>, bool)> {
        let job = self.work().job();
        let Job::Script(run) = job.as_ref()?;
        let has_written = run.written_bytes > 0 || run.verdict == Some(Verdict::Proceed);
        Some((run.name.to_vec(), run.is_served || !has_written))
    }

    /// Returns the paused script if it is killable and has no verdict.
    pub fn killable_script(&self) -> Option<KillableScript> {
        match self.work().job().as_ref() {
            Some(Job::Script(run)) if run.gate != Gate::Open && run.verdict.is_none() => {
                Some(KillableScript {
                    id: run.id,
                    is_waiting: run.gate == Gate::Reached,
                })
            }
            _ => None,
        }
    }

    /// Gives [`Store::killable_script`] its verdict, which must be the same on every replica.
    pub fn decide_script(&self, verdict: Verdict) {
        if let Some(Job::Script(run)) = self.work().job().as_mut() {
            run.verdict = Some(verdict);
        }
    }

    /// The steps of scripts that reached a limit and were undone. A replay of the log would repeat them.
    pub fn undone_steps(&self) -> u64 {
        self.work().undone_steps.get()
    }

    /// Sets [`Store::undone_steps`] to zero.
    pub fn reset_undone_steps(&mut self) {
        self.work().undone_steps.set(0);
    }

    /// Ends the script or function that is paused, if that concerns this node alone.
    pub fn kill_script(&self, is_function: bool) -> Kill {
        let mut job = self.work().job();
        let Some(Job::Script(run)) = job.as_mut() else {
            return Kill::NotBusy;
        };
        if !run.is_served && (run.written_bytes > 0 || run.verdict == Some(Verdict::Proceed)) {
            return Kill::HasWritten;
        }
        if run.runner.is_library() != is_function {
            return Kill::OtherKind;
        }
        if !run.is_served && run.verdict.is_none() {
            return Kill::Replicated;
        }
        run.verdict = Some(Verdict::Kill);
        Kill::Killed
    }

    /// Gives up the command that is paused: it only reads, and its client is gone.
    pub fn give_up_read(&self) {
        self.work().take_task();
        if let Some(Job::Script(run)) = self.work().take() {
            run.runner.put_back(self);
        }
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Run")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Runs a script until it ends or the turn does. Replies if it ends.
fn go_on<T: Target>(
    runner: &mut Runner,
    commands: &mut Commands<T>,
    name: &[u8],
    out: &mut Encoder<'_>,
) -> Ended {
    let engine = runner.engine();
    let before = engine.steps();
    let store = commands.target.store();
    let steps_max = store.setting(&SCRIPT_STEPS_MAX);
    let pause_at = before.saturating_add(store.work().steps_left());
    let mut pause_at = pause_at.min(steps_max);
    if before < KILLABLE_AFTER_STEPS || commands.unfinished.is_some() {
        // Every replica pauses here, so the script becomes killable at the same instruction.
        pause_at = pause_at.min(KILLABLE_AFTER_STEPS);
    }
    let run = guard::catch(|| engine.run(commands, pause_at));
    let steps = engine.steps() - before;
    commands.target.store().work().spend(steps);
    let name = name.escape_ascii();
    let reason = match run {
        Ok(Outcome::Done) => {
            if !out.is_discarding() {
                engine.reply(out);
            }
            return Ended::Completed;
        }
        Ok(Outcome::Failed(error)) => {
            let place = format!(" script: {name}, on @{}:{}.", error.source, error.line);
            out.error([&error.message[..], place.as_bytes()].concat());
            return Ended::Completed;
        }
        Ok(Outcome::Paused) if engine.steps() < steps_max || commands.unfinished.is_some() => {
            return Ended::Paused;
        }
        Ok(Outcome::Paused) => format!("took more than {steps_max} steps (script-steps-max)"),
        Ok(Outcome::Stopped(Stop::Memory)) => format!("allocated more than {MEMORY_MAX} bytes"),
        Ok(Outcome::Stopped(Stop::Writes)) => format!("wrote more than {WRITTEN_BYTES_MAX} bytes"),
        Err(panic) if commands.is_executing => resume_unwind(panic),
        Err(_) => {
            out.error("ERR the script engine has failed: nothing that the script did took effect");
            return Ended::Broken;
        }
    };
    out.error(format!(
        "ERR the script {name} {reason} and was stopped: nothing that it did took effect"
    ));
    Ended::Stopped
}
