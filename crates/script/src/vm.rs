//! The machine that runs compiled functions.
//!
//! # Pausing
//! A run can pause between any two steps, even inside `pcall`, `table.sort` or a callback of
//! `string.gsub`. So Lua never runs on the Rust stack: each call pushes a [`Frame`]. A native
//! function calls Lua by returning a [`Next`]. Library functions that call Lua repeatedly are
//! written in Lua (`prelude.lua`).
//!
//! # Steps
//! A step is a call or a loop iteration. Library functions charge extra steps for long work. A
//! program's length bounds the work between two steps. The count depends only on the program, so
//! every replica stops it at the same instruction.

mod call;
mod execute;
mod operators;

use std::sync::Arc;

use crate::code::{Constant, Op, Prototype};
use crate::heap::{Capture, CaptureId, Function, Heap, Table};
use crate::library::{JsonSettings, Registered};
use crate::value::{FunctionId, StringId, TableId, ThreadId, Value};
use crate::{Host, Rules};

/// The call depth limit, as in PUC Lua.
const CALLS_MAX: usize = 20_000;

/// Bytes of text read or written per step.
pub(crate) const BYTES_PER_STEP: usize = 16;

/// Values that are copied in one step.
pub(crate) const VALUES_PER_STEP: usize = 8;

/// The cost of raising an error.
const ERROR_STEPS: usize = 10;

/// The first collection happens when a run has allocated this fraction of its limit.
const FIRST_COLLECTION_DIVISOR: usize = 32;

/// Bytes of the heap that the collector visits in one step.
const COLLECTED_BYTES_PER_STEP: usize = 64;

pub(crate) struct Vm {
    pub(crate) heap: Heap,
    pub(crate) rules: Rules,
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
    /// The call to repeat first, if the host paused within a command.
    interrupted: Option<Call>,
    /// An error is being caught. That cannot be resumed, so the host must not pause.
    pub(crate) is_unwinding: bool,
    /// The end of a variable-length list of values on the stack.
    top: usize,
    /// Steps since the run began.
    pub(crate) steps: u64,
    /// The step count at which the run pauses.
    pause_at: u64,
    memory_max: usize,
    /// The run collects garbage when it has allocated more than this. Invariant: at most `memory_max`.
    collect_at: usize,
    /// The constants of code that this run has loaded: roots for the collector.
    loaded_constants: Vec<Value>,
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
    /// The functions that a library has registered so far, while it is loaded.
    pub(crate) registered: Option<Vec<Registered>>,
    idle: Arc<Loaded>,
}

/// A prototype whose constants are in the heap.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) prototype: Arc<Prototype>,
    pub(crate) constants: Vec<Value>,
    pub(crate) functions: Vec<Arc<Loaded>>,
}

/// A coroutine, or the program itself.
#[derive(Debug, Default)]
struct Thread {
    stack: Vec<Value>,
    /// The callers of the running function, innermost last.
    frames: Vec<Frame>,
    /// Captured variables that are still in registers, lowest first.
    open: Vec<(usize, CaptureId)>,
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
#[derive(Debug)]
struct LuaFrame {
    loaded: Arc<Loaded>,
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
    /// The host paused within a command. This leaves the interpreter loop without unwinding.
    Interrupt,
}

/// An error that ends the run.
enum Uncaught {
    Error(Value),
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

impl Raise {
    pub(crate) fn message(text: impl Into<String>) -> Raise {
        Raise::Message(text.into().into_bytes())
    }

    fn here(text: impl Into<String>) -> Raise {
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

/// Table keys that most runs use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Names {
    pub(crate) keys: Value,
    pub(crate) arguments: Value,
    pub(crate) ok: Value,
    pub(crate) error: Value,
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
        let mut name = |name: &str| heap.intern(name.as_bytes());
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
        let names = Names {
            keys: heap.string(b"KEYS"),
            arguments: heap.string(b"ARGV"),
            ok: heap.string(b"ok"),
            error: heap.string(b"err"),
        };
        let globals = heap.new_table(Table::default());
        let prototype = Prototype {
            code: vec![Op::Return { first: 0, count: 0 }],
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
        let idle = Arc::new(Loaded {
            prototype: Arc::new(prototype),
            constants: Vec::new(),
            functions: Vec::new(),
        });
        Vm {
            heap,
            rules: Rules::default(),
            globals,
            string_metatable: None,
            events,
            prelude: Vec::new(),
            next_index: Value::Nil,
            next_pair: Value::Nil,
            results: Vec::new(),
            thread: Thread::default(),
            current: ThreadId(0),
            threads: vec![None],
            paused: None,
            interrupted: None,
            is_unwinding: false,
            top: 0,
            steps: 0,
            pause_at: 0,
            memory_max: usize::MAX,
            collect_at: usize::MAX,
            loaded_constants: Vec::new(),
            buffer: Vec::new(),
            names,
            error_line: 0,
            random: 0,
            protocol: 2,
            json: JsonSettings::default(),
            registered: None,
            idle,
        }
    }

    /// Puts the constants of a prototype into the heap.
    pub(crate) fn load(&mut self, prototype: &Arc<Prototype>) -> Arc<Loaded> {
        let constants = prototype.constants.iter().map(|constant| match constant {
            Constant::Nil => Value::Nil,
            Constant::Boolean(boolean) => Value::Boolean(*boolean),
            Constant::Number(number) => Value::Number(*number),
            Constant::String(text) => self.heap.string(text),
        });
        let constants: Vec<Value> = constants.collect();
        self.loaded_constants.extend(&constants);
        let functions = prototype.functions.iter().map(|inner| self.load(inner));
        Arc::new(Loaded {
            constants,
            functions: functions.collect(),
            prototype: Arc::clone(prototype),
        })
    }

    /// The main function of a program.
    pub(crate) fn main_function(&mut self, loaded: &Arc<Loaded>) -> Value {
        Value::Function(self.heap.new_function(Function {
            loaded: Arc::clone(loaded),
            captures: Box::default(),
        }))
    }

    /// Forgets the last run: the next one begins with the state at [`Heap::set_mark`].
    pub(crate) fn reset(&mut self) {
        self.heap.reset();
        self.loaded_constants.clear();
        self.results.clear();
        self.thread.stack.clear();
        self.thread.frames.clear();
        self.thread.open.clear();
        self.thread.state = ThreadState::New;
        if self.current != ThreadId(0) {
            self.thread = Thread::default();
        }
        self.current = ThreadId(0);
        self.threads.truncate(1);
        self.threads[0] = None;
        self.paused = None;
        self.interrupted = None;
        self.buffer.clear();
        (self.steps, self.pause_at, self.random) = (0, 0, 0);
        self.protocol = 2;
        self.json = JsonSettings::default();
    }

    /// Prepares the call of a function. [`Vm::run`] executes it.
    pub(crate) fn start(&mut self, function: Value, arguments: &[Value]) {
        let Value::Function(id) = function else {
            return;
        };
        self.thread.stack.clear();
        self.thread.stack.push(function);
        self.thread.stack.extend_from_slice(arguments);
        self.thread.state = ThreadState::Running;
        let then = Then::Results { to: 0, wanted: 0 };
        self.paused = self.enter(id, 0, arguments.len(), then).ok();
    }

    /// Runs until the program ends or has taken `pause_at` steps in all.
    pub(crate) fn run(&mut self, host: &mut dyn Host, pause_at: u64) -> Exit {
        self.pause_at = pause_at;
        let Some(mut frame) = self.paused.take() else {
            return Exit::Done;
        };
        loop {
            let raise = match self.execute(host, &mut frame) {
                Ok(true) => return Exit::Done,
                Ok(false) | Err(Raise::Interrupt) => {
                    self.paused = Some(frame);
                    return Exit::Paused;
                }
                Err(Raise::Stop(stop)) => return Exit::Stopped(stop),
                Err(raise) => raise,
            };
            self.charge(ERROR_STEPS);
            self.is_unwinding = true;
            let flow = self.unwind(host, &mut frame, raise);
            self.is_unwinding = false;
            match flow {
                Ok(Flow::Same | Flow::Other) => {}
                Ok(Flow::Done) => return Exit::Done,
                Err(Uncaught::Stop(stop)) => return Exit::Stopped(stop),
                Err(Uncaught::Error(value)) => {
                    let line = self.error_line;
                    return Exit::Failed { value, line };
                }
            }
        }
    }

    /// Counts steps for long work in a function of the library.
    pub(crate) fn charge(&mut self, steps: usize) {
        self.steps += steps as u64;
    }

    /// Counts steps for reading a value, if it is a string.
    pub(crate) fn charge_text(&mut self, value: Value) {
        if let Value::String(text) = value {
            self.charge(self.heap.strings.length(text) / BYTES_PER_STEP);
        }
    }

    /// Pauses the run at its next step.
    pub(crate) fn pause(&mut self) {
        self.pause_at = 0;
    }

    /// Takes the empty buffer. [`Vm::keep_buffer`] returns it.
    pub(crate) fn take_buffer(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.buffer)
    }

    /// Keeps a partial reply for the repeated call's [`Vm::take_buffer`].
    pub(crate) fn interrupt(&mut self, reply: Vec<u8>) -> Raise {
        self.buffer = reply;
        Raise::Interrupt
    }

    pub(crate) fn keep_buffer(&mut self, mut buffer: Vec<u8>) {
        const KEPT_BYTES_MAX: usize = 16 << 10;
        if buffer.capacity() <= KEPT_BYTES_MAX {
            buffer.clear();
            self.buffer = buffer;
        }
    }

    /// Bounds the memory of the run. A library that is loading never collects: its heap becomes permanent.
    pub(crate) fn limit_memory(&mut self, bytes_max: usize) {
        self.memory_max = bytes_max;
        self.collect_at = match self.registered {
            Some(_) => bytes_max,
            None => bytes_max / FIRST_COLLECTION_DIVISOR,
        };
    }

    pub(crate) fn memory_max(&self) -> usize {
        self.memory_max
    }

    /// Collects garbage. Call it only between instructions, when all live values are on the stacks.
    #[cold]
    fn collect(&mut self) -> Result<(), Raise> {
        self.check_memory(0)?;
        self.charge(self.heap.allocated() / COLLECTED_BYTES_PER_STEP);
        let threads = self.threads.iter().flatten().chain([&self.thread]);
        let stacks = threads.flat_map(|thread| &thread.stack);
        self.heap
            .collect(stacks.chain(&self.loaded_constants).copied());
        let least = self.memory_max / FIRST_COLLECTION_DIVISOR;
        self.collect_at = (2 * self.heap.allocated()).clamp(least, self.memory_max);
        Ok(())
    }

    /// Fails if the run has allocated too much, or would with `bytes` more.
    pub(crate) fn check_memory(&self, bytes: usize) -> Result<(), Raise> {
        let allocated = self.heap.allocated().saturating_add(bytes);
        match allocated > self.memory_max {
            true => Err(Raise::Stop(Stop::Memory)),
            false => Ok(()),
        }
    }

    /// Closes the captured variables in register `from` and above.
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
    fn capture_register(&mut self, register: usize) -> CaptureId {
        let open = &self.thread.open;
        let place = open.partition_point(|(at, _)| *at < register);
        if let Some((at, capture)) = open.get(place)
            && *at == register
        {
            return *capture;
        }
        let capture = self.heap.new_capture(Capture::Open {
            thread: self.current,
            register: register as u32,
        });
        self.thread.open.insert(place, (register, capture));
        capture
    }

    fn get_capture(&self, capture: CaptureId) -> Value {
        match self.heap.capture(capture) {
            Capture::Closed(value) => value,
            Capture::Open { thread, register } => {
                let thread = match thread == self.current {
                    true => Some(&self.thread),
                    false => self.threads[thread.0 as usize].as_ref(),
                };
                thread.map_or(Value::Nil, |thread| thread.stack[register as usize])
            }
        }
    }

    fn set_capture(&mut self, capture: CaptureId, value: Value) {
        match self.heap.capture(capture) {
            Capture::Closed(_) => self.heap.set_capture(capture, Capture::Closed(value)),
            Capture::Open { thread, register } => {
                let thread = match thread == self.current {
                    true => Some(&mut self.thread),
                    false => self.threads[thread.0 as usize].as_mut(),
                };
                if let Some(thread) = thread {
                    thread.stack[register as usize] = value;
                }
            }
        }
    }
}

impl LuaFrame {
    /// Returns the line of the current instruction.
    fn line(&self) -> u32 {
        self.loaded.prototype.line(self.next.saturating_sub(1))
    }

    /// Returns the source location that prefixes errors. Library functions have none.
    fn place(&self) -> String {
        match &*self.loaded.prototype.source {
            "" => String::new(),
            source => format!("{source}:{}: ", self.line()),
        }
    }
}
