//! Calls, returns, errors and coroutines.

use std::mem;
use std::sync::Arc;

use super::{
    Arguments, BYTES_PER_STEP, CALLS_MAX, Call, Flow, Frame, LuaFrame, Next, Raise, Then, Thread,
    ThreadState, Uncaught, VALUES_PER_STEP, Vm,
};
use crate::Host;
use crate::code::OPEN;
use crate::library::NATIVES;
use crate::value::{FunctionId, ThreadId, Value};

/// The longest chain of library functions that call each other, as in PUC Lua.
const DELEGATIONS_MAX: usize = 200;

impl Vm {
    /// Calls the value at `at` from the running function. The `count` values after it are the
    /// arguments.
    pub(super) fn call(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        at: usize,
        count: usize,
        then: Then,
    ) -> Result<Flow, Raise> {
        self.call_from(host, frame, Call::new(at, count, then, true))
    }

    pub(super) fn call_from(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        call: Call,
    ) -> Result<Flow, Raise> {
        let Call {
            mut at,
            mut count,
            mut then,
            mut is_direct,
            mut delegations,
        } = call;
        loop {
            let function = self.thread.stack[at];
            let native = match function {
                Value::Function(function) => {
                    let entered = self.enter(function, at, count, then)?;
                    let caller = mem::replace(frame, entered);
                    if is_direct {
                        self.thread.frames.push(Frame::Lua(caller));
                    }
                    return Ok(Flow::Other);
                }
                Value::Native(native) => native,
                other => {
                    let handler = self.metamethod(other, self.events.call);
                    if !matches!(handler, Value::Function(_) | Value::Native(_)) {
                        return Err(self.call_error(frame, at, is_direct));
                    }
                    let end = at + count + 2;
                    if self.thread.stack.len() < end {
                        self.thread.stack.resize(end, Value::Nil);
                    }
                    self.thread.stack.copy_within(at..end - 1, at + 1);
                    self.thread.stack[at] = handler;
                    count += 1;
                    continue;
                }
            };
            self.results.clear();
            let native = &NATIVES[usize::from(native.0)];
            let next = (native.function)(self, host, Arguments { at, count });
            if matches!(next, Err(Raise::Interrupt)) {
                self.interrupted = Some(Call {
                    at,
                    count,
                    then,
                    is_direct,
                    delegations,
                });
                return Err(Raise::Interrupt);
            }
            self.charge(self.results.len() / VALUES_PER_STEP);
            if next.is_err() {
                // A failing function may have read its arguments without charging steps.
                (1..=count).for_each(|index| self.charge_text(self.thread.stack[at + index]));
            }
            let next = next.map_err(|raise| match is_direct {
                true => named(raise, frame, at),
                false => plain(raise),
            })?;
            match next {
                Next::Return => {
                    return match is_direct {
                        true => self.deliver(host, frame, then),
                        false => self.return_to(host, frame, then),
                    };
                }
                Next::Call => {
                    // `tostring` as its own metamethod would loop here without taking a step.
                    delegations += 1;
                    if delegations > DELEGATIONS_MAX {
                        return Err(Raise::Plain(b"C stack overflow".into()));
                    }
                    self.charge(1);
                    count = self.results.len() - 1;
                    self.put_results(at);
                    continue;
                }
                Next::Protect | Next::ProtectWith => {
                    let handler = match next {
                        // Nil stands for `pcall`, which has no handler.
                        Next::ProtectWith => match self.thread.stack[at + 2] {
                            Value::Nil => Value::Boolean(false),
                            handler => handler,
                        },
                        _ => Value::Nil,
                    };
                    self.suspend(frame, &mut is_direct);
                    let protected = Frame::Protected { at, handler, then };
                    self.thread.frames.push(protected);
                    if self.thread.frames.len() > CALLS_MAX {
                        return Err(Raise::Plain(b"stack overflow".into()));
                    }
                    count = match next {
                        Next::ProtectWith => 0,
                        _ => count - 1,
                    };
                    at += 1;
                    then = Then::Results {
                        to: at,
                        wanted: OPEN,
                    };
                }
                Next::Resume { thread, wraps } => {
                    let state = self.thread_state(thread);
                    if !matches!(state, ThreadState::New | ThreadState::Yielded) {
                        let what = match state {
                            ThreadState::Dead => "dead",
                            _ => "non-suspended",
                        };
                        let message = format!("cannot resume {what} coroutine");
                        if wraps {
                            return Err(Raise::message(message));
                        }
                        let message = self.heap.string(message.as_bytes());
                        self.results.clear();
                        self.results.extend([Value::Boolean(false), message]);
                        return match is_direct {
                            true => self.deliver(host, frame, then),
                            false => self.return_to(host, frame, then),
                        };
                    }
                    self.suspend(frame, &mut is_direct);
                    let resumer = self.current;
                    self.switch(thread, ThreadState::Waiting);
                    let resuming = Frame::Resuming {
                        resumer,
                        wraps,
                        then,
                    };
                    if state == ThreadState::New {
                        // The function is at the bottom of its stack.
                        self.thread.frames.push(resuming);
                        count = self.results.len();
                        self.put_results(1);
                        at = 0;
                        then = Then::Results {
                            to: 0,
                            wanted: OPEN,
                        };
                        continue;
                    }
                    let Some(Frame::Yielding { then }) = self.thread.frames.pop() else {
                        unreachable!("a thread that has yielded waits for values");
                    };
                    self.thread.frames.insert(0, resuming);
                    return self.return_to(host, frame, then);
                }
                Next::Yield => {
                    let Some(Frame::Resuming { .. }) = self.thread.frames.first() else {
                        let message = "attempt to yield across metamethod/C-call boundary";
                        return Err(Raise::Plain(message.into()));
                    };
                    self.suspend(frame, &mut is_direct);
                    self.thread.frames.push(Frame::Yielding { then });
                    let resuming = self.thread.frames.remove(0);
                    return self.back_to_resumer(host, frame, resuming, ThreadState::Yielded);
                }
            }
        }
    }

    /// Pushes the running function onto the call stack, unless it is already there.
    fn suspend(&mut self, frame: &mut LuaFrame, is_direct: &mut bool) {
        if mem::take(is_direct) {
            let idle = self.idle_frame();
            let caller = mem::replace(frame, idle);
            self.thread.frames.push(Frame::Lua(caller));
        }
    }

    /// Returns a placeholder frame for when no function runs.
    fn idle_frame(&self) -> LuaFrame {
        LuaFrame {
            loaded: Arc::clone(&self.idle),
            function: FunctionId(0),
            bottom: 0,
            base: 0,
            varargs: 0,
            next: 0,
            then: Then::Results { to: 0, wanted: 0 },
        }
    }

    /// Copies `results` to the stack from `at` on.
    fn put_results(&mut self, at: usize) {
        let end = at + self.results.len();
        if self.thread.stack.len() < end {
            self.thread.stack.resize(end, Value::Nil);
        }
        self.thread.stack[at..end].copy_from_slice(&self.results);
    }

    /// Creates a function's frame. Its arguments follow it on the stack.
    pub(super) fn enter(
        &mut self,
        function: FunctionId,
        at: usize,
        count: usize,
        then: Then,
    ) -> Result<LuaFrame, Raise> {
        if self.thread.frames.len() >= CALLS_MAX {
            return Err(Raise::here("stack overflow"));
        }
        let loaded = Arc::clone(&self.heap.function(function).loaded);
        let prototype = &loaded.prototype;
        let parameters = usize::from(prototype.parameters);
        let (base, varargs) = match prototype.is_vararg {
            // The registers begin after the varargs, which stay in place.
            true if count > parameters => (at + 1 + count, count - parameters),
            _ => (at + 1, 0),
        };
        let end = base + usize::from(prototype.registers) + 1;
        let stack = &mut self.thread.stack;
        if stack.len() < end {
            self.heap
                .count((end - at) * size_of::<Value>() + size_of::<Frame>());
            stack.resize(end, Value::Nil);
        }
        if varargs > 0 {
            stack.copy_within(at + 1..at + 1 + parameters, base);
        } else if count < parameters {
            stack[base + count..base + parameters].fill(Value::Nil);
        }
        Ok(LuaFrame {
            loaded,
            function,
            bottom: at,
            base,
            varargs,
            next: 0,
            then,
        })
    }

    /// Passes `results` to the running function.
    pub(super) fn deliver(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        then: Then,
    ) -> Result<Flow, Raise> {
        match then {
            Then::Results { to, wanted } => {
                if wanted == OPEN {
                    self.put_results(to);
                    self.top = to + self.results.len();
                } else {
                    for at in 0..usize::from(wanted) {
                        let value = self.results.get(at).copied().unwrap_or(Value::Nil);
                        self.thread.stack[to + at] = value;
                    }
                }
                Ok(Flow::Same)
            }
            Then::Condition { expected } => {
                let first = self.results.first().copied().unwrap_or(Value::Nil);
                if first.is_truthy() != expected {
                    frame.next += 1;
                }
                Ok(Flow::Same)
            }
            Then::Concatenate { to, first, last } => {
                self.thread.stack[last] = self.results.first().copied().unwrap_or(Value::Nil);
                self.concatenate(host, frame, to, first, last)
            }
        }
    }

    /// Passes `results` to the waiting caller.
    pub(super) fn return_to(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        mut then: Then,
    ) -> Result<Flow, Raise> {
        loop {
            match self.thread.frames.pop() {
                Some(Frame::Lua(caller)) => {
                    *frame = caller;
                    self.deliver(host, frame, then)?;
                    return Ok(Flow::Other);
                }
                Some(Frame::Protected { then: outer, .. }) => {
                    self.results.insert(0, Value::Boolean(true));
                    then = outer;
                }
                Some(Frame::Handling { then: outer }) => {
                    self.results.insert(0, Value::Boolean(false));
                    then = outer;
                }
                Some(resuming @ Frame::Resuming { .. }) => {
                    return self.back_to_resumer(host, frame, resuming, ThreadState::Dead);
                }
                Some(Frame::Yielding { .. }) => unreachable!("a thread that has yielded runs"),
                None => return Ok(Flow::Done),
            }
        }
    }

    /// Puts this thread into `state`, and passes `results` to the thread that resumed it.
    fn back_to_resumer(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        resuming: Frame,
        state: ThreadState,
    ) -> Result<Flow, Raise> {
        let Frame::Resuming {
            resumer,
            wraps,
            then,
        } = resuming
        else {
            unreachable!("{resuming:?} names no thread");
        };
        self.switch(resumer, state);
        if !wraps {
            self.results.insert(0, Value::Boolean(true));
        }
        self.return_to(host, frame, then)
    }

    /// Switches to another thread, and puts this one into `state`.
    fn switch(&mut self, to: ThreadId, state: ThreadState) {
        let thread = self.threads[to.0 as usize].take().unwrap_or_default();
        let mut left = mem::replace(&mut self.thread, thread);
        if state == ThreadState::Dead {
            left = Thread::default();
        }
        left.state = state;
        self.threads[self.current.0 as usize] = Some(left);
        self.thread.state = ThreadState::Running;
        self.current = to;
    }

    /// Makes a thread that runs `function` when it is resumed.
    pub(crate) fn new_thread(&mut self, function: Value) -> ThreadId {
        self.heap.count(size_of::<Thread>() + 1_024);
        self.threads.push(Some(Thread {
            stack: vec![function],
            ..Thread::default()
        }));
        ThreadId(self.threads.len() as u32 - 1)
    }

    pub(crate) fn thread_state(&self, thread: ThreadId) -> ThreadState {
        match &self.threads[thread.0 as usize] {
            Some(thread) => thread.state,
            None => ThreadState::Running,
        }
    }

    /// The argument at `index`, counted from 1: nil if there is none.
    pub(crate) fn argument(&self, arguments: Arguments, index: usize) -> Value {
        match index <= arguments.count {
            true => self.thread.stack[arguments.at + index],
            false => Value::Nil,
        }
    }

    /// Replaces an argument that exists.
    pub(crate) fn set_argument(&mut self, arguments: Arguments, index: usize, value: Value) {
        self.thread.stack[arguments.at + index] = value;
    }

    pub(crate) fn current_thread(&self) -> ThreadId {
        self.current
    }

    /// Unwinds to the frame that catches an error.
    ///
    /// # Errors
    /// Returns the error if no frame catches it.
    pub(super) fn unwind(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        raise: Raise,
    ) -> Result<Flow, Uncaught> {
        let mut value = self.error_value(frame, raise)?;
        loop {
            match self.thread.frames.pop() {
                Some(Frame::Protected { at, handler, then }) => {
                    self.close(at);
                    self.results.clear();
                    if handler.is_nil() {
                        self.results.push(Value::Boolean(false));
                        self.push_caught(value);
                        match self.return_to(host, frame, then) {
                            Ok(flow) => return Ok(flow),
                            Err(raise) => value = self.error_value(frame, raise)?,
                        }
                        continue;
                    }
                    if !matches!(handler, Value::Function(_) | Value::Native(_)) {
                        let message = self.heap.string(b"error in error handling");
                        self.results.extend([Value::Boolean(false), message]);
                        match self.return_to(host, frame, then) {
                            Ok(flow) => return Ok(flow),
                            Err(raise) => value = self.error_value(frame, raise)?,
                        }
                        continue;
                    }
                    self.thread.frames.push(Frame::Handling { then });
                    self.results.extend([handler, value]);
                    self.put_results(at);
                    let open = Then::Results {
                        to: at,
                        wanted: OPEN,
                    };
                    match self.call_from(host, frame, Call::new(at, 1, open, false)) {
                        Ok(flow) => return Ok(flow),
                        Err(raise) => value = self.error_value(frame, raise)?,
                    }
                }
                Some(Frame::Handling { then }) => {
                    // The error handler itself failed.
                    self.results.clear();
                    self.results.extend([Value::Boolean(false), value]);
                    match self.return_to(host, frame, then) {
                        Ok(flow) => return Ok(flow),
                        Err(raise) => value = self.error_value(frame, raise)?,
                    }
                }
                Some(Frame::Resuming {
                    resumer,
                    wraps,
                    then,
                }) => {
                    self.close(0);
                    self.switch(resumer, ThreadState::Dead);
                    if wraps {
                        value = self.with_place(value);
                        continue;
                    }
                    self.results.clear();
                    self.results.extend([Value::Boolean(false), value]);
                    match self.return_to(host, frame, then) {
                        Ok(flow) => return Ok(flow),
                        Err(raise) => value = self.error_value(frame, raise)?,
                    }
                }
                Some(Frame::Lua(_) | Frame::Yielding { .. }) => {}
                None => return Err(Uncaught::Error(value)),
            }
        }
    }

    /// Converts an error to a value with its source location, and records the line.
    fn error_value(&mut self, frame: &LuaFrame, raise: Raise) -> Result<Value, Uncaught> {
        let callers = self
            .thread
            .frames
            .iter()
            .rev()
            .map_while(|frame| match frame {
                Frame::Lua(caller) => Some(caller),
                _ => None,
            });
        let mut frames = std::iter::once(frame).chain(callers);
        let in_source = frames.find(|frame| !frame.loaded.prototype.source.is_empty());
        let place = in_source.map_or_else(String::new, LuaFrame::place);
        self.error_line = in_source.map_or(0, LuaFrame::line);
        let text = match raise {
            Raise::Message(text) => [place.into_bytes(), text].concat(),
            Raise::Here(text) => [frame.place().into_bytes(), text].concat(),
            Raise::Plain(text) => text,
            Raise::Argument(..) => unreachable!("a wrong argument was given its function's name"),
            Raise::Value(value, level) => match value {
                Value::String(text) if level > 0 => {
                    let place = match level {
                        1 => place,
                        _ => self.place_of_caller(level - 2),
                    };
                    [place.as_bytes(), self.heap.bytes(text)].concat()
                }
                other => return Ok(other),
            },
            Raise::Interrupt => unreachable!("the host does not pause during unwinding"),
            Raise::Stop(stop) => return Err(Uncaught::Stop(stop)),
        };
        self.charge(text.len() / BYTES_PER_STEP);
        Ok(self.heap.string(&text))
    }

    /// Prefixes a thread's string error with the location where the thread was resumed.
    fn with_place(&mut self, value: Value) -> Value {
        let Value::String(text) = value else {
            return value;
        };
        let place = self
            .thread
            .frames
            .iter()
            .rev()
            .find_map(|frame| match frame {
                Frame::Lua(caller) => Some(caller.place()).filter(|place| !place.is_empty()),
                _ => None,
            });
        let place = place.unwrap_or_default();
        let text = [place.as_bytes(), self.heap.bytes(text)].concat();
        self.heap.string(&text)
    }

    /// The line of the source at which the machine is paused; 0 if it is not known.
    pub(crate) fn paused_line(&self) -> u32 {
        let callers = self.thread.frames.iter().rev();
        let callers = callers.filter_map(|frame| match frame {
            Frame::Lua(caller) => Some(caller),
            _ => None,
        });
        let mut frames = self.paused.iter().chain(callers);
        let in_source = frames.find(|frame| !frame.loaded.prototype.source.is_empty());
        in_source.map_or(0, LuaFrame::line)
    }

    /// Returns the source location of the caller `level` frames up.
    fn place_of_caller(&self, level: usize) -> String {
        match self.thread.frames.iter().rev().nth(level) {
            Some(Frame::Lua(caller)) => caller.place(),
            _ => String::new(),
        }
    }

    /// Appends an error to the results as Redis's `pcall` does. A table is replaced by the message
    /// in its `err` field. If that field holds no message, both the table and the field are
    /// appended.
    fn push_caught(&mut self, value: Value) {
        let Value::Table(table) = value else {
            return self.results.push(value);
        };
        match self.heap.get_field(table, "err") {
            message @ (Value::String(_) | Value::Number(_)) => self.results.push(message),
            other => self.results.extend([value, other]),
        }
    }

    /// Returns true for a function of the prelude.
    pub(crate) fn is_of_library(&self, function: FunctionId) -> bool {
        let function = self.heap.function(function);
        function.loaded.prototype.source.is_empty()
    }

    fn call_error(&self, frame: &LuaFrame, at: usize, is_direct: bool) -> Raise {
        let value = self.thread.stack[at];
        match is_direct && at >= frame.base {
            true => self.type_error(frame, "call", Some(at - frame.base), value),
            false => Raise::Plain(format!("attempt to call a {} value", value.type_name()).into()),
        }
    }
}

/// Adds the called function's name to an argument error.
fn named(raise: Raise, frame: &LuaFrame, at: usize) -> Raise {
    let (mut index, message) = match raise {
        Raise::Argument(index, message) => (index, message),
        Raise::Here(text) => return Raise::Plain(text),
        other => return other,
    };
    let register = at.wrapping_sub(frame.base) as u8;
    let name = frame.loaded.prototype.name_of(frame.next - 1, register);
    let text = name.and_then(|name| name.name.as_deref());
    let text = String::from_utf8_lossy(text.unwrap_or(b"?"));
    if name.is_some_and(|name| name.kind == crate::code::NameKind::Method) {
        index -= 1;
        if index == 0 {
            return Raise::message(format!("calling '{text}' on bad self ({message})"));
        }
    }
    Raise::message(format!("bad argument #{index} to '{text}' ({message})"))
}

/// Removes the source location from an error whose function was not called from Lua.
fn plain(raise: Raise) -> Raise {
    match raise {
        Raise::Message(text) | Raise::Here(text) => Raise::Plain(text),
        Raise::Argument(index, message) => {
            Raise::Plain(format!("bad argument #{index} to '?' ({message})").into())
        }
        Raise::Value(value, 1) => Raise::Value(value, 0),
        other => other,
    }
}
