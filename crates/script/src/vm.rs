//! The machine that runs compiled functions.
//!
//! # Pausing
//! A run can pause between any two steps, even inside `pcall`, `table.sort` or a callback of
//! `string.gsub`. So Lua never runs on the Rust stack: each call pushes a [`Frame`]. A native
//! function calls Lua by returning a [`Next`]. Library functions that call Lua repeatedly are
//! written in Lua (`prelude.lua`).
//!
//! # Steps
//! Each instruction and all other work is charged to the [meter](crate::meter), which converts it to
//! steps. The count depends only on the program, so every replica stops it at the same place. See
//! [`pause`] for those places.

mod call;
pub(crate) mod coarse;
mod execute;
mod instructions;
mod operators;
mod pause;
mod text;

use std::sync::Arc;

use crate::code::{Constant, OPEN, Op, Prototype};
use crate::heap::{Arena, Capture, CaptureId, Function, Heap, Source};
use crate::library::{JsonSettings, Registry};
use crate::value::{FunctionId, StringId, TableId, ThreadId, Value};
use crate::{Host, cost};
use coarse::ERROR_STEPS;
pub(crate) use pause::Piece;
use pause::Pieces;
pub(crate) use text::Text;

/// The call depth limit, as in PUC Lua.
const CALLS_MAX: usize = 20_000;

/// Between runs, the machine's vectors keep room for at most this many elements.
const KEPT_ELEMENTS_MAX: usize = 1_024;

pub(crate) struct Vm {
    pub(crate) heap: Heap,
    pub(crate) globals: TableId,
    pub(crate) string_metatable: Option<TableId>,
    pub(crate) events: Events,
    /// Functions of the library that are written in Lua.
    pub(crate) prelude: Vec<Value>,
    /// The iterators that `ipairs` and `pairs` return.
    pub(crate) next_index: Value,
    pub(crate) next_pair: Value,
    /// The values that a function of the library returns, or the function and arguments that it calls next.
    pub(crate) results: Vec<Value>,
    /// The thread that runs. The others are in `threads`.
    thread: Thread,
    current: ThreadId,
    threads: Vec<Option<Thread>>,
    /// The Lua function that runs next, while the machine is paused.
    paused: Option<LuaFrame>,
    /// The call to repeat first, if the run has paused within it.
    interrupted: Option<Call>,
    /// An error is being caught. The host must not pause then, because the coarse rules would count
    /// an error of the repeated call differently.
    pub(crate) is_unwinding: bool,
    /// The end of a variable-length list of values on the stack.
    top: usize,
    /// The rest of the interrupted call, if a library function has paused.
    pieces: Option<Pieces>,
    /// The count at which the run pauses, in steps and as work of the meter.
    pause_at_steps: u64,
    pause_at_work: u64,
    /// The running library function fails when the meter's work exceeds this.
    deadline: u64,
    /// The steps under the [`coarse`] rules.
    coarse_step_count: u64,
    /// The limit that the run has reached before its first instruction.
    early_stop: Option<Stop>,
    /// All compiled functions. Frames name them by index, so a call counts no references.
    codes: Arena<Code>,
    /// The number of codes that outlive runs. The constants of the others are roots for the collector.
    permanent_codes: usize,
    /// A buffer for replies of commands and for concatenations, kept between uses.
    buffer: Vec<u8>,
    pub(crate) names: Names,
    /// The line of the last error.
    error_line: u32,
    /// The state of `math.random`.
    pub(crate) random: u64,
    /// The protocol in which the program sees replies: 2 or 3.
    pub(crate) protocol: u8,
    pub(crate) json: JsonSettings,
    /// Exists once the engine has the newer names.
    pub(crate) array_mark: Option<crate::library::newer::ArrayMark>,
    /// The functions that a library has registered so far, while it is loaded.
    pub(crate) registered: Option<Registry>,
}

/// A prototype whose constants are in the heap.
#[derive(Debug)]
struct Code {
    prototype: Arc<Prototype>,
    /// The prototype's code. Every call and return finds it here with one load less.
    instructions: Arc<[Op]>,
    constants: Box<[Value]>,
    functions: Box<[CodeId]>,
}

/// An index into [`Vm::codes`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct CodeId(u32);

/// A coroutine, or the program itself.
#[derive(Debug, Default)]
struct Thread {
    stack: Vec<Value>,
    /// The callers of the running function, innermost last.
    frames: Vec<Frame>,
    /// Captured variables that are still in registers, lowest first.
    open: Vec<(usize, CaptureId)>,
    /// The most frames that the thread has had.
    depth_max: usize,
    state: ThreadState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ThreadState {
    #[default]
    New,
    Running,
    /// It has resumed another one.
    Waiting,
    Yielded,
    Dead,
}

/// A Lua function that runs, or waits for another.
#[derive(Clone, Copy, Debug)]
struct LuaFrame {
    code: CodeId,
    function: FunctionId,
    /// The stack index of the function itself.
    bottom: usize,
    /// The stack index of its first register.
    base: usize,
    /// The number of varargs. They are stored just below the registers.
    varargs: usize,
    /// The next instruction.
    next: usize,
    then: Then,
}

/// A caller that waits for a function to return.
#[derive(Debug)]
enum Frame {
    Lua(LuaFrame),
    /// `pcall` and `xpcall`.
    Protected {
        at: usize,
        handler: Value,
        then: Then,
    },
    /// The error handler of `xpcall` runs.
    Handling {
        then: Then,
    },
    /// The thread has resumed another one. `wraps` is true if it used `coroutine.wrap`.
    Resuming {
        resumer: ThreadId,
        wraps: bool,
        then: Then,
    },
    /// The thread has yielded.
    Yielding {
        then: Then,
    },
}

/// The destination of a function's results.
#[derive(Clone, Copy, Debug)]
enum Then {
    /// The stack. The results are truncated or padded to `wanted`.
    Results { to: usize, wanted: u16 },
    /// The first result decides a comparison: see [`Op::Equal`].
    Condition { expected: bool },
    /// The first result replaces the last two operands of [`Op::Concatenate`], which then
    /// continues.
    Concatenate {
        to: usize,
        first: usize,
        last: usize,
    },
}

impl Then {
    fn all_results(to: usize) -> Then {
        Then::Results { to, wanted: OPEN }
    }
}

/// The machine's next step after a function of the library.
pub(crate) enum Next {
    /// Returns `results` to its caller.
    Return,
    /// Calls the first of `results` with the others, in place of this function.
    Call,
    /// Calls the first argument with the others, and catches errors.
    Protect,
    /// Calls the first argument, and catches errors with the second.
    ProtectWith,
    /// Resumes a thread with `results`.
    Resume { thread: ThreadId, wraps: bool },
    /// Gives `results` to the thread that resumed this one.
    Yield,
}

/// An error that is propagating.
#[derive(Debug)]
pub(crate) enum Raise {
    /// An error of a library function. It is prefixed with the call's source location.
    Message(Vec<u8>),
    /// An error of an instruction. Outside the prelude, it is prefixed with the source location.
    Here(Vec<u8>),
    /// A message without a source location.
    Plain(Vec<u8>),
    /// A wrong argument, counted from 1.
    Argument(usize, String),
    /// A value raised by the program. A string is prefixed with the location of the caller at this
    /// level.
    Value(Value, usize),
    /// Ends the run and cannot be caught.
    Stop(Stop),
    /// The run pauses within a call. This leaves the interpreter loop without unwinding.
    Interrupt,
}

/// The reason why unwinding has ended without a catch.
enum Uncaught {
    Error(Value),
    /// The run pauses within an error handler.
    Interrupt,
    Stop(Stop),
}

/// The limit that stopped a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The script has allocated too much.
    Memory,
    /// The script's commands have written too much.
    Writes,
}

/// A call of the stack value at `at`, with the `count` values after it as arguments.
#[derive(Clone, Copy, Debug)]
struct Call {
    at: usize,
    count: usize,
    then: Then,
    /// The running frame is the caller. Otherwise the caller is the last frame pushed.
    is_direct: bool,
    /// The number of library functions that have passed this call on.
    delegations: usize,
}

impl Call {
    fn new(at: usize, count: usize, then: Then, is_direct: bool) -> Call {
        Call {
            at,
            count,
            then,
            is_direct,
            delegations: 0,
        }
    }
}

impl From<Stop> for Raise {
    fn from(stop: Stop) -> Raise {
        Raise::Stop(stop)
    }
}

impl From<Stop> for Uncaught {
    fn from(stop: Stop) -> Uncaught {
        Uncaught::Stop(stop)
    }
}

impl Raise {
    pub(crate) fn message(text: impl Into<String>) -> Raise {
        Raise::Message(text.into().into_bytes())
    }

    #[cold]
    pub(crate) fn here(text: impl Into<String>) -> Raise {
        Raise::Here(text.into().into_bytes())
    }
}

/// The arguments of a function of the library.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arguments {
    at: usize,
    pub(crate) count: usize,
}

/// The result of one slice of a run.
#[derive(Debug)]
pub(crate) enum Exit {
    /// The program has returned `results`.
    Done,
    Paused,
    Failed {
        value: Value,
        line: u32,
    },
    Stopped(Stop),
}

/// The machine's next step after an instruction.
enum Flow {
    /// The same function continues.
    Same,
    /// Another function runs now.
    Other,
    /// The program has ended.
    Done,
}

/// Table keys that most runs or their replies use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Names {
    pub(crate) keys: Value,
    pub(crate) arguments: Value,
    pub(crate) ok: Value,
    pub(crate) error: Value,
    pub(crate) double: Value,
    pub(crate) map: Value,
    pub(crate) set: Value,
    pub(crate) big_number: Value,
    pub(crate) verbatim_string: Value,
    pub(crate) string: Value,
    pub(crate) format: Value,
}

/// The names of metamethods.
#[derive(Clone, Debug)]
pub(crate) struct Events {
    pub(crate) index: StringId,
    pub(crate) new_index: StringId,
    pub(crate) call: StringId,
    pub(crate) arithmetic: [StringId; 6],
    pub(crate) negate: StringId,
    pub(crate) concatenate: StringId,
    pub(crate) equal: StringId,
    pub(crate) less: StringId,
    pub(crate) less_or_equal: StringId,
    pub(crate) to_string: StringId,
    pub(crate) metatable: StringId,
}

impl Events {
    fn new(heap: &mut Heap) -> Events {
        let mut name = |name: &str| unlimited(heap.intern(Source::Bytes(name.as_bytes())));
        Events {
            index: name("__index"),
            new_index: name("__newindex"),
            call: name("__call"),
            arithmetic: ["__add", "__sub", "__mul", "__div", "__mod", "__pow"].map(&mut name),
            negate: name("__unm"),
            concatenate: name("__concat"),
            equal: name("__eq"),
            less: name("__lt"),
            less_or_equal: name("__le"),
            to_string: name("__tostring"),
            metatable: name("__metatable"),
        }
    }
}

impl Vm {
    /// A machine without a library.
    pub(crate) fn new() -> Vm {
        let mut heap = Heap::new();
        let events = Events::new(&mut heap);
        let mut name = |name: &str| unlimited(heap.string(name.as_bytes()));
        let names = Names {
            keys: name("KEYS"),
            arguments: name("ARGV"),
            ok: name("ok"),
            error: name("err"),
            double: name("double"),
            map: name("map"),
            set: name("set"),
            big_number: name("big_number"),
            verbatim_string: name("verbatim_string"),
            string: name("string"),
            format: name("format"),
        };
        let globals = unlimited(heap.new_table(0, 0));
        let prototype = Prototype {
            code: [Op::Return { first: 0, count: 0 }].into(),
            lines: Vec::new(),
            constants: Vec::new(),
            functions: Vec::new(),
            captures: Vec::new(),
            parameters: 0,
            is_vararg: false,
            registers: 2,
            source: "".into(),
            names: Vec::new(),
        };
        // The first code is that of `LuaFrame::IDLE`.
        let mut codes = Arena::new();
        codes.push(Code {
            instructions: Arc::clone(&prototype.code),
            prototype: Arc::new(prototype),
            constants: Box::default(),
            functions: Box::default(),
        });
        Vm {
            heap,
            globals,
            string_metatable: None,
            events,
            prelude: Vec::new(),
            next_index: Value::Nil,
            next_pair: Value::Nil,
            results: Vec::new(),
            thread: Thread::default(),
            current: ThreadId::MAIN,
            threads: vec![None],
            paused: None,
            interrupted: None,
            is_unwinding: false,
            top: 0,
            pieces: None,
            pause_at_steps: 0,
            pause_at_work: 0,
            deadline: u64::MAX,
            coarse_step_count: 0,
            early_stop: None,
            permanent_codes: codes.len(),
            codes,
            buffer: Vec::new(),
            names,
            error_line: 0,
            random: 0,
            protocol: 2,
            json: JsonSettings::default(),
            array_mark: None,
            registered: None,
        }
    }

    /// Puts the constants of a prototype into the heap.
    pub(crate) fn load(&mut self, prototype: &Arc<Prototype>) -> Result<CodeId, Stop> {
        let mut constants = Vec::with_capacity(prototype.constants.len());
        for constant in &prototype.constants {
            constants.push(match constant {
                Constant::Nil => Value::Nil,
                Constant::Boolean(boolean) => Value::boolean(*boolean),
                Constant::Number(number) => Value::Number(*number),
                Constant::String(text) => self.heap.string(text)?,
            });
        }
        let functions = prototype.functions.iter().map(|inner| self.load(inner));
        let code = Code {
            constants: constants.into(),
            functions: functions.collect::<Result<_, _>>()?,
            instructions: Arc::clone(&prototype.code),
            prototype: Arc::clone(prototype),
        };
        Ok(CodeId(self.codes.push(code)))
    }

    /// The main function of a program.
    pub(crate) fn main_function(&mut self, code: CodeId) -> Result<Value, Stop> {
        let function = self.heap.new_function(Function {
            code,
            captures: Box::default(),
        });
        function.map(Value::Function)
    }

    /// Makes the current heap and code the starting state of every run.
    pub(crate) fn set_mark(&mut self) {
        self.heap.set_mark();
        self.permanent_codes = self.codes.len();
    }

    /// Forgets the last run: the next one begins with the state at [`Vm::set_mark`].
    pub(crate) fn reset(&mut self) {
        self.heap.reset();
        self.codes.truncate(self.permanent_codes);
        empty(&mut self.results);
        empty(&mut self.thread.stack);
        empty(&mut self.thread.frames);
        empty(&mut self.thread.open);
        self.thread.depth_max = 0;
        self.thread.state = ThreadState::New;
        if self.current != ThreadId::MAIN {
            self.thread = Thread::default();
        }
        self.current = ThreadId::MAIN;
        empty(&mut self.threads);
        self.threads.push(None);
        self.paused = None;
        (self.interrupted, self.pieces, self.early_stop) = (None, None, None);
        let buffer = self.take_buffer();
        self.keep_buffer(buffer);
        (self.coarse_step_count, self.random, self.deadline) = (0, 0, u64::MAX);
        self.protocol = 2;
        self.json = JsonSettings::default();
    }

    /// Prepares the call of a function, or else the stop that building its values has met.
    /// [`Vm::run`] executes it.
    pub(crate) fn start<const N: usize>(&mut self, call: Result<(Value, [Value; N]), Stop>) {
        let (id, arguments) = match call {
            Ok((Value::Function(id), arguments)) => (id, arguments),
            Ok(_) => return,
            Err(stop) => return self.early_stop = Some(stop),
        };
        self.thread.stack.clear();
        self.thread.stack.push(Value::Function(id));
        self.thread.stack.extend(arguments);
        self.thread.state = ThreadState::Running;
        let then = Then::Results { to: 0, wanted: 0 };
        match self.enter(id, 0, N, then) {
            Ok(frame) => self.paused = Some(frame),
            Err(_) => self.early_stop = Some(Stop::Memory),
        }
    }

    /// Runs until the program ends or has taken `pause_at` steps in all.
    pub(crate) fn run(&mut self, host: &mut dyn Host, pause_at: u64) -> Exit {
        self.pause_at(pause_at);
        let Some(mut frame) = self.paused.take() else {
            return self.early_stop.map_or(Exit::Done, Exit::Stopped);
        };
        loop {
            let executed = match self.heap.meter.is_coarse() {
                true => self.execute::<true>(host, &mut frame),
                false => self.execute::<false>(host, &mut frame),
            };
            let raise = match executed {
                Ok(true) => return Exit::Done,
                Ok(false) | Err(Raise::Interrupt) => break,
                Err(Raise::Stop(stop)) => return Exit::Stopped(stop),
                Err(raise) => raise,
            };
            self.coarse_steps(ERROR_STEPS);
            self.is_unwinding = true;
            let flow = self.unwind(host, &mut frame, raise);
            self.is_unwinding = false;
            match flow {
                Ok(Flow::Same | Flow::Other) => {}
                Ok(Flow::Done) => return Exit::Done,
                Err(Uncaught::Interrupt) => break,
                Err(Uncaught::Stop(stop)) => return Exit::Stopped(stop),
                Err(Uncaught::Error(value)) => {
                    let line = self.error_line;
                    return Exit::Failed { value, line };
                }
            }
        }
        self.paused = Some(frame);
        Exit::Paused
    }

    /// Counts work, in the unit of [`cost`].
    #[inline]
    pub(crate) fn charge(&self, work: u64) {
        self.heap.meter.charge(work);
    }

    /// Returns the steps since the run began.
    pub(crate) fn steps(&self) -> u64 {
        match self.heap.meter.is_coarse() {
            true => self.coarse_step_count,
            false => self.heap.meter.work.get() / cost::STEP,
        }
    }

    /// Closes the captured variables in register `from` and above.
    #[inline]
    fn close(&mut self, from: usize) {
        while let Some(&(register, capture)) = self.thread.open.last()
            && register >= from
        {
            let value = self.thread.stack[register];
            self.heap.set_capture(capture, Capture::Closed(value));
            self.thread.open.pop();
        }
    }

    /// Returns the capture of a register's variable. All closures over that variable share it.
    fn capture_register(&mut self, register: usize) -> Result<CaptureId, Stop> {
        let open = &self.thread.open;
        let place = open.partition_point(|(at, _)| *at < register);
        if let Some((at, capture)) = open.get(place)
            && *at == register
        {
            return Ok(*capture);
        }
        let capture = self.heap.new_capture(Capture::Open {
            thread: self.current,
            register: register as u32,
        })?;
        let moved = self.thread.open.len() - place;
        self.heap.meter.charge_each(moved, cost::VALUE);
        self.thread.open.insert(place, (register, capture));
        Ok(capture)
    }

    #[inline(always)]
    fn get_capture(&self, capture: CaptureId) -> Value {
        match self.heap.capture(capture) {
            Capture::Closed(value) => value,
            Capture::Open { thread, register } => {
                let thread = match thread == self.current {
                    true => Some(&self.thread),
                    false => self.threads[thread.index() as usize].as_ref(),
                };
                thread.map_or(Value::Nil, |thread| thread.stack[register as usize])
            }
        }
    }

    #[inline]
    fn set_capture(&mut self, capture: CaptureId, value: Value) {
        match self.heap.capture(capture) {
            Capture::Closed(_) => self.heap.set_capture(capture, Capture::Closed(value)),
            Capture::Open { thread, register } => {
                let thread = match thread == self.current {
                    true => Some(&mut self.thread),
                    false => self.threads[thread.index() as usize].as_mut(),
                };
                if let Some(thread) = thread {
                    thread.stack[register as usize] = value;
                }
            }
        }
    }
}

/// Unwraps the result of work that no memory limit applies to, such as creating an engine.
pub(crate) fn unlimited<T>(result: Result<T, Stop>) -> T {
    result.expect("no limit is set")
}

fn empty<T>(elements: &mut Vec<T>) {
    elements.clear();
    elements.shrink_to(KEPT_ELEMENTS_MAX);
}

impl LuaFrame {
    /// A placeholder for when no function runs.
    const IDLE: LuaFrame = LuaFrame {
        code: CodeId(0),
        function: FunctionId::new(0),
        bottom: 0,
        base: 0,
        varargs: 0,
        next: 0,
        then: Then::Results { to: 0, wanted: 0 },
    };

    #[inline]
    fn prototype<'a>(&self, vm: &'a Vm) -> &'a Prototype {
        &vm.codes[self.code.0].prototype
    }

    /// Returns the line of the current instruction.
    fn line(&self, vm: &Vm) -> u32 {
        self.prototype(vm).line(self.next.saturating_sub(1))
    }

    /// Returns the source location that prefixes errors. Library functions have none.
    fn place(&self, vm: &Vm) -> String {
        match &*self.prototype(vm).source {
            "" => String::new(),
            source => format!("{source}:{}: ", self.line(vm)),
        }
    }
}
