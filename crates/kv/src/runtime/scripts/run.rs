//! A script from its first step to its reply, in as many turns as it takes.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::resume_unwind;
use std::sync::Arc;

use resp::Encoder;
use script::{Engine, Outcome, Stop};
use smallvec::SmallVec;

use super::clock;
use super::host::{Applied, Commands, Progress, Served, Target};
use super::kill::{Gate, KILLABLE_AFTER_STEPS, KillableScript, Verdict};
use super::old_cost::WRITTEN_BYTES_MAX;
use super::stops::EndedCall;
use crate::runtime::budget::Limit;
use crate::runtime::loans::{self, Attempt};
use crate::runtime::routing::Need;
use crate::runtime::{Budget, ReadContext, Rejection, State, WriteContext};
use crate::system::scripts::guard;
use crate::system::{COMMAND_STEPS_MAX, Digest, SCRIPT_STEPS_MAX, Scripts};
use crate::work::{Resource, STORED_BYTES_PER_STEP};

/// The bytes of a source that are assumed to be compiled already. A longer one may not stay cached.
const CACHED_SOURCE_BYTES: usize = 64 << 10;

/// Bytes that a script may hold, counting garbage that is not collected yet.
const MEMORY_MAX: usize = 256 << 20;

/// The limits of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The setting that stops the run after [`Limits::steps_max`].
    pub(super) steps: Limit,
    /// The steps that are left for the engine and the commands.
    steps_max: u64,
    /// The steps of starting the run.
    start_steps: u64,
    pub(super) heap: Limit,
    /// The need of its request if the cluster is sharded, and true if a relay has sent that.
    pub(super) need: Option<(Need, bool)>,
}

impl Limits {
    /// Returns the limits for the request `args`, which runs a source of `source_bytes`.
    pub(crate) fn new(
        state: &State,
        budget: Option<&Budget>,
        (database, args): (u8, &[&[u8]]),
        source_bytes: usize,
    ) -> Limits {
        let own = state.setting(&SCRIPT_STEPS_MAX);
        let mut limits = Limits {
            steps: Limit::ScriptSteps(own),
            steps_max: own,
            start_steps: 0,
            heap: Limit::ScriptHeap(MEMORY_MAX as u64),
            need: (state.shards().is_sharded()).then(|| {
                (
                    Need::of_script(database, args),
                    state.loans.is_relayed.get(),
                )
            }),
        };
        let Some(budget) = budget else {
            return limits;
        };
        let is_inherited =
            own == state.setting(&COMMAND_STEPS_MAX) && own != COMMAND_STEPS_MAX.default;
        if budget.steps_left() < own || is_inherited {
            limits.steps = budget.limit(Resource::Steps);
        }
        let bytes = source_bytes + args.iter().map(|arg| arg.len()).sum::<usize>();
        let compiled_bytes = source_bytes.saturating_sub(CACHED_SOURCE_BYTES);
        limits.start_steps = (args.len() + bytes / STORED_BYTES_PER_STEP + compiled_bytes) as u64;
        limits.steps_max = own
            .min(budget.steps_left())
            .saturating_sub(limits.start_steps);
        let bytes = budget.limit(Resource::Bytes);
        if bytes.amount() < limits.heap.amount() {
            limits.heap = bytes;
        }
        limits
    }

    /// Returns the bytes that the engine may allocate.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.heap.amount() as usize
    }
}

/// The engine of a run. The variant says where the state keeps it between runs.
pub(crate) enum Runner {
    Scripts(Scripts),
    /// The engine of a library of functions, with the library's name.
    Library(Arc<[u8]>, Box<Engine>),
}

impl Runner {
    fn engine(&mut self) -> &mut Engine {
        match self {
            Runner::Scripts(scripts) => scripts.engine(),
            Runner::Library(_, engine) => engine,
        }
    }

    fn is_library(&self) -> bool {
        matches!(self, Runner::Library(..))
    }

    fn put_back(self, state: &State) {
        match self {
            Runner::Scripts(scripts) => state.put_scripts(scripts),
            Runner::Library(name, engine) => state.functions().put_engine(name, engine),
        }
    }
}

/// A running script or function and its effects so far.
pub(crate) struct Run {
    runner: Runner,
    /// The name in errors: a script's digest, or a function's name.
    name: SmallVec<u8, { size_of::<Digest>() }>,
    /// The script may not write, although it is applied.
    is_read_only: bool,
    /// Random choices so far.
    draws: u64,
    limits: Limits,
    progress: Progress,
    /// It has paused before.
    has_paused: bool,
    /// It only reads, at this node alone.
    is_served: bool,
    /// See [`KillableScript::id`].
    id: u64,
    /// Comes from the log, or straight from SCRIPT KILL if the script is served.
    verdict: Option<Verdict>,
    /// The engine's last result, while the script waits for a verdict to end.
    result: Option<EngineResult>,
}

/// The result of a turn of the engine, or `None` if the engine has panicked.
type EngineResult = Option<Outcome>;

/// The end of a script's turn.
#[derive(Debug)]
enum Ended {
    /// It has more to do.
    Paused,
    /// The script returned or failed. Its changes are kept.
    Completed,
    /// It has reached a limit.
    Exceeded(Limit),
    /// It has used keys that this shard cannot give it.
    Stopped(Rejection),
    /// The engine has panicked, and is not used again.
    Broken,
}

/// The reply to a script whose engine has failed.
const BROKEN: &str = "ERR the script engine has failed: nothing that the script did took effect";

impl Run {
    pub(crate) fn new(
        runner: Runner,
        name: &[u8],
        is_read_only: bool,
        database: u8,
        limits: Limits,
        attempt: Option<Box<Attempt>>,
    ) -> Run {
        Run {
            runner,
            name: SmallVec::from(name),
            is_read_only,
            draws: 0,
            limits,
            progress: Progress::new(database, attempt),
            has_paused: false,
            is_served: false,
            id: 0,
            verdict: None,
            result: None,
        }
    }

    /// Takes the paused script, so that its command can continue it.
    pub(crate) fn paused(state: &State) -> Option<Run> {
        state.paused_script.run.take().map(|run| *run)
    }

    /// Begins a script that is applied.
    pub(crate) fn begin(
        mut self,
        context: &mut WriteContext<'_>,
        args: &[&[u8]],
        out: &mut Encoder<'_>,
    ) {
        self.id = context.version();
        self.progress
            .keep_time(|| clock::reserve_time_us(context.state_mut()));
        context.state_mut().begin_script();
        self.apply(context, args, out);
    }

    /// Goes on with a script that is applied.
    pub(crate) fn apply(
        mut self,
        context: &mut WriteContext<'_>,
        args: &[&[u8]],
        out: &mut Encoder<'_>,
    ) {
        match self.verdict {
            Some(Verdict::Kill) => {
                // The script has changed nothing.
                context.end_script(false);
                return self.end_killed(context.state(), out);
            }
            None if self.progress.gate == Gate::Reached => return self.pause(context.state()),
            _ => {}
        }
        let target = Applied {
            context,
            is_read_only: self.is_read_only,
            draws: self.draws,
        };
        let (ended, target) = self.go_on(target, out);
        self.draws = target.draws;
        let steps = self.runner.engine().steps();
        if matches!(ended, Ended::Paused) {
            // Other replicas may not pause within this command, so such a pause decides nothing.
            let progress = &mut self.progress;
            let is_killable = progress.unfinished.is_none()
                && !progress.has_written
                && steps >= KILLABLE_AFTER_STEPS;
            if progress.gate == Gate::Open && is_killable {
                progress.gate = Gate::Closed;
            }
            return self.pause(context.state());
        }
        let is_completed = matches!(ended, Ended::Completed);
        if let Some(time_us) = self.progress.time_us
            && is_completed
        {
            clock::keep(context, time_us);
        }
        context.end_script(is_completed);
        if !self.progress.misses.is_empty() {
            loans::fence(context.state_mut());
        }
        let state = context.state();
        // A command that a limit has stopped reports no steps to the engine.
        let exceeded_steps = self.progress.exceeded.map(|_| self.limits.steps_max);
        state.work().count_applied(exceeded_steps.unwrap_or(steps));
        let (database, index) = (context.database_number(), Some(state.applied()));
        self.record(&ended, state, (database, args), (state.time_ms(), index));
        self.end(ended, state, state.budget(), out);
    }

    /// Tells this node's monitoring that the script has completed, or has reached a limit.
    fn record(
        &self,
        ended: &Ended,
        state: &State,
        (database, args): (u8, &[&[u8]]),
        (time_ms, index): (u64, Option<u64>),
    ) {
        let limit = match ended {
            Ended::Completed => None,
            Ended::Exceeded(limit) => Some(*limit),
            _ => return,
        };
        let call = EndedCall {
            name: &self.name,
            is_function: self.runner.is_library(),
            args,
            database,
            time_ms,
            index,
        };
        state.recorder.end_script(&call, limit);
    }

    fn may_be_killed(&self) -> bool {
        self.is_served || !(self.progress.has_written || self.verdict == Some(Verdict::Proceed))
    }

    /// Ends a run that was not killed.
    fn end(mut self, ended: Ended, state: &State, budget: Option<&Budget>, out: &mut Encoder<'_>) {
        let steps = self.limits.start_steps + self.runner.engine().steps();
        if !matches!(ended, Ended::Broken) {
            self.runner.put_back(state);
        }
        let rejection = match ended {
            Ended::Exceeded(limit) => {
                Rejection::Failed(limit.error(&format!("the script {}", self.name.escape_ascii())))
            }
            Ended::Stopped(rejection) => rejection,
            Ended::Broken => Rejection::Failed(BROKEN.to_owned()),
            _ => return budget.into_iter().for_each(|budget| budget.spend(steps)),
        };
        match budget {
            Some(budget) => {
                budget.spend(steps);
                state.stop(rejection);
            }
            None => rejection.write(out),
        }
    }

    /// Ends a run that was killed. Replicas learn of that at different steps, so it spends none.
    fn end_killed(mut self, state: &State, out: &mut Encoder<'_>) {
        state.work().take_task();
        let engine = self.runner.engine();
        let (name, line, source) = (self.name.escape_ascii(), engine.line(), engine.source());
        out.error(format!(
            "ERR Script killed by user with SCRIPT KILL... script: {name}, on @{source}:{line}."
        ));
        self.runner.put_back(state);
    }

    /// Leaves the rest to the next turn.
    fn pause(mut self, state: &State) {
        let is_first = !std::mem::replace(&mut self.has_paused, true);
        let paused = &state.paused_script;
        paused.count.update(|count| count + u64::from(is_first));
        paused.run.replace(Some(Box::new(self)));
    }

    /// Begins or continues a read-only script.
    pub(crate) fn serve(
        mut self,
        context: &ReadContext<'_>,
        args: &[&[u8]],
        out: &mut Encoder<'_>,
    ) {
        if self.verdict == Some(Verdict::Kill) {
            return self.end_killed(context.state(), out);
        }
        self.progress.keep_time(|| Some(Served(context).time_us()));
        match self.go_on(Served(context), out).0 {
            // A script that met a key due by the clock is repeated from its start.
            Ended::Paused if !context.is_due() => {
                self.is_served = true;
                self.pause(context.state());
            }
            ended => {
                if !context.is_due() {
                    let request = (context.database_number(), args);
                    self.record(&ended, context.state(), request, (context.now_ms(), None));
                }
                self.end(ended, context.state(), context.budget(), out);
            }
        }
    }

    /// Runs the script until it ends or the turn does. Replies if it returns or fails.
    fn go_on<T: Target>(&mut self, target: T, out: &mut Encoder<'_>) -> (Ended, T) {
        let (result, target) = match self.result.take() {
            Some(result) => (result, target),
            None => self.run_engine(target, !out.is_discarding()),
        };
        let has_budget = target.budget().is_some();
        let is_within_limit = self.progress.unfinished.is_some()
            || self.runner.engine().steps() < self.limits.steps_max;
        if result == Some(Outcome::Paused) && is_within_limit {
            return (Ended::Paused, target);
        }
        if has_budget && self.progress.gate != Gate::Open && self.verdict.is_none() {
            // The end spends or undoes the unit's budget. A replica that learns of a kill does neither.
            (self.progress.gate, self.result) = (Gate::Reached, Some(result));
            return (Ended::Paused, target);
        }
        let ended = match self.miss_error(target.state()).filter(|_| result.is_some()) {
            Some(rejection) => Ended::Stopped(rejection),
            None => self.conclude(result, has_budget, out),
        };
        (ended, target)
    }

    /// Returns the error of a script that has missed keys. Its own result rests on their absence, and means nothing.
    fn miss_error(&mut self, state: &State) -> Option<Rejection> {
        let (_, is_relayed) = self.limits.need?;
        let progress = &mut self.progress;
        if let Some(attempt) = progress.attempt.take_if(|_| !progress.misses.is_empty()) {
            attempt.report(progress.has_read_time, &mut progress.misses);
        }
        loans::miss_error(state, &progress.misses, is_relayed)
    }

    /// Runs the engine for one turn.
    fn run_engine<T: Target>(&mut self, target: T, has_client: bool) -> (EngineResult, T) {
        let (engine, limits) = (self.runner.engine(), self.limits);
        let before = engine.steps();
        let steps_max = limits.steps_max;
        let pause_at = before.saturating_add(target.state().work().steps_left());
        let mut pause_at = pause_at.min(steps_max);
        if before < KILLABLE_AFTER_STEPS || self.progress.unfinished.is_some() {
            // Every replica pauses here, so the script becomes killable at the same instruction.
            pause_at = pause_at.min(KILLABLE_AFTER_STEPS);
        }
        let mut commands = Commands {
            target,
            progress: &mut self.progress,
            limits,
            steps_left: steps_max.saturating_sub(before),
            reply_bytes_max: limits.heap_bytes(),
            is_executing: false,
            has_client,
        };
        let run = guard::catch(|| engine.run(&mut commands, pause_at));
        commands
            .target
            .state()
            .work()
            .spend(engine.steps() - before);
        match run {
            Err(panic) if commands.is_executing => resume_unwind(panic),
            run => (run.ok(), commands.target),
        }
    }

    /// Judges the engine's last result. Replies if the script has returned or failed.
    fn conclude(&mut self, result: EngineResult, has_budget: bool, out: &mut Encoder<'_>) -> Ended {
        let (engine, limits, name) = (self.runner.engine(), self.limits, self.name.escape_ascii());
        let Some(outcome) = result else {
            return Ended::Broken;
        };
        if let Some(refusal) = self.progress.refusal {
            return Ended::Stopped(Rejection::CallRefused(refusal));
        }
        match outcome {
            Outcome::Paused => Ended::Exceeded(limits.steps),
            Outcome::Stopped(Stop::Memory) => Ended::Exceeded(limits.heap),
            Outcome::Stopped(Stop::Writes) => Ended::Exceeded(
                self.progress
                    .exceeded
                    .unwrap_or(Limit::ScriptWrites(WRITTEN_BYTES_MAX)),
            ),
            // A node that notices the limit within a command must agree with one that does not.
            _ if has_budget && engine.steps() > limits.steps_max => Ended::Exceeded(limits.steps),
            Outcome::Done => {
                if !out.is_discarding() {
                    engine.reply(out);
                }
                Ended::Completed
            }
            Outcome::Failed(error) => {
                let place = format!(" script: {name}, on @{}:{}.", error.source, error.line);
                out.error([&error.message[..], place.as_bytes()].concat());
                Ended::Completed
            }
        }
    }
}

/// The answer to SCRIPT KILL and FUNCTION KILL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kill {
    /// No script runs.
    NotBusy,
    /// SCRIPT KILL has met a function, or FUNCTION KILL a script.
    OtherKind,
    /// The script has written, so it cannot be killed.
    HasWritten,
    /// Every replica runs the script: killing it takes a [`Verdict`].
    Replicated,
    /// The script ends in the next turn.
    Killed,
}

/// A command that is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PausedCommand {
    /// A number that no other command of this process has.
    pub number: u64,
    /// It runs a function of a library, not a script.
    pub is_function: bool,
}

/// The script that waits for its node's next turn, if there is one. The [`Store`](crate::Store)
/// methods that call these methods document them.
#[derive(Debug, Default)]
pub struct PausedScript {
    run: RefCell<Option<Box<Run>>>,
    /// The number of scripts that have ever paused.
    count: Cell<u64>,
}

impl PausedScript {
    #[inline]
    pub(crate) fn exists(&self) -> bool {
        self.run.borrow().is_some()
    }

    /// Returns the size of the engine that the paused run has taken.
    pub(crate) fn bytes(&self) -> usize {
        self.run
            .borrow()
            .as_ref()
            .map_or(0, |run| match &run.runner {
                Runner::Scripts(scripts) => scripts.bytes(),
                Runner::Library(_, engine) => engine.base_bytes() + engine.bytes(),
            })
    }

    pub(crate) fn command(&self) -> Option<PausedCommand> {
        Some(PausedCommand {
            number: self.count.get(),
            is_function: self.run.borrow().as_ref()?.runner.is_library(),
        })
    }

    /// Returns the digest or function name of the paused script, and true if it may still be killed.
    pub fn describe(&self) -> Option<(Vec<u8>, bool)> {
        let run = self.run.borrow();
        run.as_ref()
            .map(|run| (run.name.to_vec(), run.may_be_killed()))
    }

    /// Returns the paused script if it is killable and has no verdict.
    pub fn killable(&self) -> Option<KillableScript> {
        let run = self.run.borrow();
        let run = run.as_ref().filter(|run| run.verdict.is_none())?;
        (run.progress.gate != Gate::Open).then_some(KillableScript {
            id: run.id,
            is_waiting: run.progress.gate == Gate::Reached,
        })
    }

    /// Gives the [killable](Self::killable) script its verdict, which must be the same on every replica.
    pub fn decide(&self, verdict: Verdict) {
        if let Some(run) = self.run.borrow_mut().as_mut() {
            run.verdict = Some(verdict);
        }
    }

    /// Ends the paused script or function, if that concerns this node alone.
    pub fn kill(&self, is_function: bool) -> Kill {
        match self.run.borrow_mut().as_mut() {
            None => Kill::NotBusy,
            Some(run) if !run.may_be_killed() => Kill::HasWritten,
            Some(run) if run.runner.is_library() != is_function => Kill::OtherKind,
            Some(run) if !run.is_served && run.verdict.is_none() => Kill::Replicated,
            Some(run) => {
                run.verdict = Some(Verdict::Kill);
                Kill::Killed
            }
        }
    }

    /// Drops the script, and returns its engine to the state.
    pub(crate) fn give_up(&self, state: &State) {
        if let Some(run) = self.run.take() {
            run.runner.put_back(state);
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
