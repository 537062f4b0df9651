//! Calls, returns, errors and coroutines.

use std::mem;

use super::coarse::{BYTES_PER_STEP, VALUES_PER_STEP};
use super::{
    Arguments, CALLS_MAX, Call, Flow, Frame, LuaFrame, Next, Raise, Stop, Then, Thread,
    ThreadState, Uncaught, Vm,
};
use crate::code::{OPEN, Prototype};
use crate::heap::Source;
use crate::library::NATIVES;
use crate::value::{FunctionId, NativeId, StringId, ThreadId, Value};
use crate::{Host, cost, rarely};

/// The longest chain of library functions that call each other, as in PUC Lua.
const DELEGATIONS_MAX: usize = 200;

/// Bytes counted for a slot of a stack. They cover the vector's doubling and a copy in `results`.
const SLOT_BYTES: usize = 48;

/// Bytes counted for a frame or an empty thread, which vectors hold that double.
const FRAME_BYTES: usize = 160;
const THREAD_BYTES: usize = 512;

/// The result of one attempt to call a value.
enum Called {
    Flow(Flow),
    /// A library function or a metamethod has passed the call on.
    Passed(Call),
}

impl Vm {
    /// Calls the value at `at` from the running function. The `count` values after it are the
    /// arguments.
    #[inline(always)]
    pub(super) fn call(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        at: usize,
        count: usize,
        then: Then,
    ) -> Result<Flow, Raise> {
        match self.attempt(host, frame, Call::new(at, count, then, true))? {
            Called::Flow(flow) => Ok(flow),
            Called::Passed(call) => self.call_from(host, frame, call),
        }
    }

    /// Calls the value at `at`. A Lua function replaces the running one.
    #[inline(never)]
    pub(super) fn tail_call(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        at: usize,
        count: usize,
    ) -> Result<Flow, Raise> {
        let Value::Function(function) = self.thread.stack[at] else {
            // The next instruction returns the results.
            let call = Call::new(at, count, Then::all_results(at), true);
            return self.call_from(host, frame, call);
        };
        self.close(frame.base);
        self.thread.stack.copy_within(at..=at + count, frame.bottom);
        *frame = self.enter(function, frame.bottom, count, frame.then)?;
        Ok(Flow::Other)
    }

    pub(super) fn call_from(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        mut call: Call,
    ) -> Result<Flow, Raise> {
        loop {
            match self.attempt(host, frame, call)? {
                Called::Flow(flow) => return Ok(flow),
                Called::Passed(next) => call = next,
            }
        }
    }

    #[inline(always)]
    fn attempt(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        call: Call,
    ) -> Result<Called, Raise> {
        let Call {
            at, count, then, ..
        } = call;
        let native = match self.thread.stack[at] {
            Value::Function(function) => {
                let entered = self.enter(function, at, count, then)?;
                let caller = mem::replace(frame, entered);
                if call.is_direct {
                    self.push_frame(Frame::Lua(caller))?;
                }
                return Ok(Called::Flow(Flow::Other));
            }
            Value::Native(native) => native,
            _ => return self.pass_to_metamethod(frame, call).map(Called::Passed),
        };
        match self.call_native(host, native, Arguments { at, count }) {
            Ok(Next::Return) => self.finish_native(host, frame, call).map(Called::Flow),
            Ok(next) => self.divert(host, frame, call, next),
            Err(raise) => Err(self.native_error(frame, call, raise)),
        }
    }

    /// Passes the call of a value that is no function to its `__call`.
    #[cold]
    fn pass_to_metamethod(&mut self, frame: &LuaFrame, mut call: Call) -> Result<Call, Raise> {
        let Call { at, count, .. } = call;
        let handler = self.metamethod(self.thread.stack[at], self.events.call);
        if !matches!(handler, Value::Function(_) | Value::Native(_)) {
            return Err(self.call_error(frame, at, call.is_direct));
        }
        let end = at + count + 2;
        self.grow_stack(end)?;
        self.charge(cost::OPERATOR + count as u64 * cost::VALUE);
        self.thread.stack.copy_within(at..end - 1, at + 1);
        self.thread.stack[at] = handler;
        call.count += 1;
        Ok(call)
    }

    /// Passes the results of a library function to its caller.
    #[inline(always)]
    fn finish_native(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        call: Call,
    ) -> Result<Flow, Raise> {
        match call.is_direct {
            true => self.deliver(host, frame, call.then),
            false => self.return_to(host, frame, call.then),
        }
    }

    /// Completes the error of a library function, or keeps its call if the run pauses within it.
    #[cold]
    fn native_error(&mut self, frame: &LuaFrame, call: Call, raise: Raise) -> Raise {
        if let Raise::Interrupt = raise {
            self.interrupted = Some(call);
            return raise;
        }
        // A failing function may have read its arguments without charging steps.
        (1..=call.count).for_each(|index| self.coarse_text(self.thread.stack[call.at + index]));
        match call.is_direct {
            true => named(raise, frame, frame.prototype(self), call.at),
            false => plain(raise),
        }
    }

    /// Does what a library function has asked for.
    fn divert(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        mut call: Call,
        next: Next,
    ) -> Result<Called, Raise> {
        match next {
            Next::Return => return self.finish_native(host, frame, call).map(Called::Flow),
            Next::Call => {
                // `tostring` as its own metamethod would loop here without taking a step.
                call.delegations += 1;
                if call.delegations > DELEGATIONS_MAX {
                    return Err(Raise::Plain(b"C stack overflow".into()));
                }
                self.coarse_steps(1);
                call.count = self.results.len() - 1;
                self.put_results(call.at)?;
            }
            Next::Protect | Next::ProtectWith => {
                let Call { at, then, .. } = call;
                let (handler, count) = match next {
                    // Nil stands for `pcall`, which has no handler.
                    Next::ProtectWith => match self.thread.stack[at + 2] {
                        Value::Nil => (Value::False, 0),
                        handler => (handler, 0),
                    },
                    _ => (Value::Nil, call.count - 1),
                };
                self.suspend(frame, &mut call.is_direct)?;
                self.push_frame(Frame::Protected { at, handler, then })?;
                if self.thread.frames.len() > CALLS_MAX {
                    return Err(Raise::Plain(b"stack overflow".into()));
                }
                (call.at, call.count, call.then) = (at + 1, count, Then::all_results(at + 1));
            }
            Next::Resume { thread, wraps } => return self.resume(host, frame, call, thread, wraps),
            Next::Yield => {
                let Some(Frame::Resuming { .. }) = self.thread.frames.first() else {
                    let message = "attempt to yield across metamethod/C-call boundary";
                    return Err(Raise::Plain(message.into()));
                };
                self.suspend(frame, &mut call.is_direct)?;
                self.push_frame(Frame::Yielding { then: call.then })?;
                let resuming = self.thread.frames.remove(0);
                let flow = self.back_to_resumer(host, frame, resuming, ThreadState::Yielded);
                return flow.map(Called::Flow);
            }
        }
        Ok(Called::Passed(call))
    }

    /// Resumes a thread with `results`.
    fn resume(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        mut call: Call,
        thread: ThreadId,
        wraps: bool,
    ) -> Result<Called, Raise> {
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
            let message = self.heap.string(message.as_bytes())?;
            self.results.clear();
            self.results.extend([Value::False, message]);
            return self.finish_native(host, frame, call).map(Called::Flow);
        }
        self.suspend(frame, &mut call.is_direct)?;
        let resumer = self.current;
        self.switch(thread, ThreadState::Waiting);
        let resuming = Frame::Resuming {
            resumer,
            wraps,
            then: call.then,
        };
        if state == ThreadState::New {
            // The function is at the bottom of its stack.
            self.push_frame(resuming)?;
            self.put_results(1)?;
            (call.at, call.count, call.then) = (0, self.results.len(), Then::all_results(0));
            return Ok(Called::Passed(call));
        }
        let Some(Frame::Yielding { then }) = self.thread.frames.pop() else {
            unreachable!("a thread that has yielded waits for values");
        };
        self.thread.frames.insert(0, resuming);
        self.return_to(host, frame, then).map(Called::Flow)
    }

    /// Begins or continues a library function.
    #[inline(always)]
    fn call_native(
        &mut self,
        host: &mut dyn Host,
        native: NativeId,
        arguments: Arguments,
    ) -> Result<Next, Raise> {
        let next = match self.pieces {
            Some(_) => self.resume_pieces(),
            None => {
                self.results.clear();
                self.deadline = self.call_deadline();
                (NATIVES[native.index() as usize].function)(self, host, arguments)
            }
        };
        if !matches!(next, Err(Raise::Interrupt)) {
            self.deadline = u64::MAX;
            self.heap.meter.release_all();
            // `pcall` leaves its arguments in place.
            let values = match next {
                Ok(Next::Protect) => 0,
                _ => arguments.count + self.results.len(),
            };
            self.charge(cost::NATIVE + values as u64 * cost::ARGUMENT);
            self.coarse_steps(self.results.len() / VALUES_PER_STEP);
        }
        next
    }

    /// Appends one of a library function's results. Use it if the data decides their number.
    pub(crate) fn push_result(&mut self, value: Value) -> Result<(), Stop> {
        self.heap.meter.hold(SLOT_BYTES)?;
        self.results.push(value);
        Ok(())
    }

    /// Makes the stack at least `end` slots long.
    #[inline]
    pub(super) fn grow_stack(&mut self, end: usize) -> Result<(), Stop> {
        match end > self.thread.stack.len() {
            true => self.lengthen_stack(end),
            false => Ok(()),
        }
    }

    #[cold]
    fn lengthen_stack(&mut self, end: usize) -> Result<(), Stop> {
        let missing = end - self.thread.stack.len();
        if !self.heap.meter.is_coarse() {
            self.heap.meter.allocate(missing * SLOT_BYTES)?;
        }
        self.charge(cost::OBJECT + missing as u64 * cost::ARGUMENT);
        self.thread.stack.resize(end, Value::Nil);
        Ok(())
    }

    #[inline(always)]
    fn push_frame(&mut self, frame: Frame) -> Result<(), Stop> {
        if self.thread.frames.len() >= self.thread.depth_max && !self.heap.meter.is_coarse() {
            rarely();
            self.heap.meter.allocate(FRAME_BYTES)?;
            self.charge(cost::OBJECT);
            self.thread.depth_max += 1;
        }
        self.thread.frames.push(frame);
        Ok(())
    }

    /// Pushes the running function onto the call stack, unless it is already there.
    fn suspend(&mut self, frame: &mut LuaFrame, is_direct: &mut bool) -> Result<(), Stop> {
        self.charge(cost::CALL);
        if mem::take(is_direct) {
            let caller = mem::replace(frame, LuaFrame::IDLE);
            self.push_frame(Frame::Lua(caller))?;
        }
        Ok(())
    }

    /// Copies `results` to the stack from `at` on.
    fn put_results(&mut self, at: usize) -> Result<(), Stop> {
        let end = at + self.results.len();
        self.grow_stack(end)?;
        self.thread.stack[at..end].copy_from_slice(&self.results);
        Ok(())
    }

    /// Creates a function's frame. Its arguments follow it on the stack.
    #[inline(always)]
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
        let code = self.heap.function(function).code;
        let prototype = &self.codes[code.0].prototype;
        let parameters = usize::from(prototype.parameters);
        let (base, varargs) = match prototype.is_vararg {
            // The registers begin after the varargs, which stay in place.
            true if count > parameters => (at + 1 + count, count - parameters),
            _ => (at + 1, 0),
        };
        let end = base + usize::from(prototype.registers) + 1;
        if self.thread.stack.len() < end && self.heap.meter.is_coarse() {
            rarely();
            self.heap.meter.allocate((end - at) * 16 + 80)?;
        }
        self.grow_stack(end)?;
        self.charge(cost::CALL + count.max(parameters) as u64 * cost::VALUE);
        let stack = &mut self.thread.stack;
        if varargs > 0 {
            stack.copy_within(at + 1..at + 1 + parameters, base);
        } else if count < parameters {
            stack[base + count..base + parameters].fill(Value::Nil);
        }
        Ok(LuaFrame {
            code,
            function,
            bottom: at,
            base,
            varargs,
            next: 0,
            then,
        })
    }

    /// Passes `results` to the running function.
    #[inline(always)]
    fn deliver(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        then: Then,
    ) -> Result<Flow, Raise> {
        match then {
            Then::Results { to, wanted } => {
                if wanted == OPEN {
                    self.put_results(to)?;
                    self.top = to + self.results.len();
                } else {
                    self.charge(u64::from(wanted) * cost::VALUE);
                    let (stack, results) = (&mut self.thread.stack[..], &self.results[..]);
                    for at in 0..usize::from(wanted) {
                        stack[to + at] = results.get(at).copied().unwrap_or(Value::Nil);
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

    /// Returns the `count` stack values from `first` on to the caller of the running function.
    #[inline(always)]
    pub(super) fn return_values(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        first: usize,
        count: usize,
    ) -> Result<Flow, Raise> {
        self.coarse_steps(count / VALUES_PER_STEP);
        self.heap.meter.charge_each(count, 2 * cost::VALUE);
        self.close(frame.base);
        // The values always pass through `results`: a coroutine that fails later pays for their number.
        self.results.clear();
        for value in &self.thread.stack[first..first + count] {
            self.results.push(*value);
        }
        let then = frame.then;
        let Some(Frame::Lua(caller)) = self.thread.frames.last() else {
            return self.return_to(host, frame, then);
        };
        *frame = *caller;
        self.thread.frames.pop();
        self.deliver(host, frame, then)?;
        Ok(Flow::Other)
    }

    /// Passes `results` to the waiting caller.
    fn return_to(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        mut then: Then,
    ) -> Result<Flow, Raise> {
        // Each protected call puts its status in front. The values are shifted once for all of them.
        let count = self.results.len();
        let caller = loop {
            match self.thread.frames.pop() {
                Some(Frame::Protected { then: outer, .. }) => {
                    self.results.push(Value::True);
                    then = outer;
                }
                Some(Frame::Handling { then: outer }) => {
                    self.results.push(Value::False);
                    then = outer;
                }
                caller => break caller,
            }
        };
        let statuses = self.results.len() - count;
        if statuses > 0 {
            self.heap.meter.charge_each(count, cost::VALUE);
            self.results[count..].reverse();
            self.results.rotate_right(statuses);
        }
        match caller {
            Some(Frame::Lua(caller)) => {
                *frame = caller;
                self.deliver(host, frame, then)?;
                Ok(Flow::Other)
            }
            Some(resuming) => self.back_to_resumer(host, frame, resuming, ThreadState::Dead),
            None => Ok(Flow::Done),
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
            self.results.insert(0, Value::True);
        }
        self.return_to(host, frame, then)
    }

    /// Switches to another thread, and puts this one into `state`.
    fn switch(&mut self, to: ThreadId, state: ThreadState) {
        let thread = self.threads[to.index() as usize].take().unwrap_or_default();
        // Resuming and yielding shift all frames and values by one.
        let frames = thread.frames.len() + self.thread.frames.len();
        self.charge(cost::SWITCH + (2 * frames + self.results.len()) as u64 * cost::VALUE);
        let mut left = mem::replace(&mut self.thread, thread);
        if state == ThreadState::Dead {
            left = Thread::default();
        }
        left.state = state;
        self.threads[self.current.index() as usize] = Some(left);
        self.thread.state = ThreadState::Running;
        self.current = to;
    }

    /// Makes a thread that runs `function` when it is resumed.
    pub(crate) fn new_thread(&mut self, function: Value) -> Result<ThreadId, Stop> {
        let meter = &mut self.heap.meter;
        meter.allocate(if meter.is_coarse() {
            1_104
        } else {
            THREAD_BYTES
        })?;
        meter.charge(2 * cost::OBJECT);
        self.threads.push(Some(Thread {
            stack: vec![function],
            ..Thread::default()
        }));
        Ok(ThreadId::new(self.threads.len() as u32 - 1))
    }

    pub(crate) fn thread_state(&self, thread: ThreadId) -> ThreadState {
        match &self.threads[thread.index() as usize] {
            Some(thread) => thread.state,
            None => ThreadState::Running,
        }
    }

    /// The argument at `index`, counted from 1: nil if there is none.
    #[inline]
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
            let resumed = match self.thread.frames.pop() {
                Some(Frame::Protected { at, handler, then }) => {
                    self.close(at);
                    self.results.clear();
                    if handler.is_nil() {
                        self.results.push(Value::False);
                        self.push_caught(value)?;
                        self.return_to(host, frame, then)
                    } else if !matches!(handler, Value::Function(_) | Value::Native(_)) {
                        let message = self.heap.string(b"error in error handling")?;
                        self.results.extend([Value::False, message]);
                        self.return_to(host, frame, then)
                    } else {
                        self.thread.frames.push(Frame::Handling { then });
                        self.results.extend([handler, value]);
                        self.put_results(at)?;
                        let call = Call::new(at, 1, Then::all_results(at), false);
                        self.call_from(host, frame, call)
                    }
                }
                Some(Frame::Handling { then }) => {
                    // The error handler itself failed.
                    self.results.clear();
                    self.results.extend([Value::False, value]);
                    self.return_to(host, frame, then)
                }
                Some(Frame::Resuming {
                    resumer,
                    wraps,
                    then,
                }) => {
                    self.close(0);
                    self.switch(resumer, ThreadState::Dead);
                    if wraps {
                        value = self.with_place(value)?;
                        continue;
                    }
                    self.results.clear();
                    self.results.extend([Value::False, value]);
                    self.return_to(host, frame, then)
                }
                Some(Frame::Lua(_) | Frame::Yielding { .. }) => continue,
                None => return Err(Uncaught::Error(value)),
            };
            match resumed {
                Ok(flow) => return Ok(flow),
                Err(raise) => value = self.error_value(frame, raise)?,
            }
        }
    }

    /// Converts an error to a value with its source location, and records the line.
    fn error_value(&mut self, frame: &LuaFrame, raise: Raise) -> Result<Value, Uncaught> {
        if let Raise::Interrupt = raise {
            return Err(Uncaught::Interrupt);
        }
        self.charge(cost::ERROR);
        let callers = self
            .thread
            .frames
            .iter()
            .rev()
            .map_while(|frame| match frame {
                Frame::Lua(caller) => Some(caller),
                _ => None,
            });
        let frames = std::iter::once(frame).chain(callers);
        let mut frames = frames.inspect(|_| self.charge(cost::VALUE));
        let in_source = frames.find(|frame| !frame.prototype(self).source.is_empty());
        let place = in_source.map_or_else(String::new, |frame| frame.place(self));
        self.error_line = in_source.map_or(0, |frame| frame.line(self));
        let (place, text) = match raise {
            Raise::Message(text) => (place, text),
            Raise::Here(text) => (frame.place(self), text),
            Raise::Plain(text) => (String::new(), text),
            Raise::Argument(..) => unreachable!("a wrong argument was given its function's name"),
            Raise::Value(Value::String(text), level @ 1..) => {
                let place = match level {
                    1 => place,
                    _ => self.place_of_caller(level - 2),
                };
                let value = self.prefixed(&place, text)?;
                self.coarse_text(value);
                return Ok(value);
            }
            Raise::Value(value, _) => return Ok(value),
            Raise::Interrupt => unreachable!("handled above"),
            Raise::Stop(stop) => return Err(Uncaught::Stop(stop)),
        };
        let length = place.len() + text.len();
        self.coarse_steps(length / BYTES_PER_STEP);
        self.heap.meter.fit(text.len() + length)?;
        self.charge(cost::scanning(length));
        let text = Source::Owned([place.into_bytes(), text].concat());
        Ok(Value::String(self.heap.intern(text)?))
    }

    fn prefixed(&mut self, place: &str, text: StringId) -> Result<Value, Stop> {
        let text = self.heap.bytes(text);
        self.heap.meter.fit(place.len() + text.len())?;
        self.charge(cost::copying(text.len()));
        let text = Source::Owned([place.as_bytes(), text].concat());
        self.heap.intern(text).map(Value::String)
    }

    /// Prefixes a thread's string error with the location where the thread was resumed.
    fn with_place(&mut self, value: Value) -> Result<Value, Stop> {
        let Value::String(text) = value else {
            return Ok(value);
        };
        self.charge(cost::ERROR);
        let frames = self.thread.frames.iter().rev();
        let mut frames = frames.inspect(|_| self.charge(cost::VALUE));
        let place = frames.find_map(|frame| match frame {
            Frame::Lua(caller) => Some(caller.place(self)).filter(|place| !place.is_empty()),
            _ => None,
        });
        self.prefixed(&place.unwrap_or_default(), text)
    }

    /// The line of the source at which the machine is paused; 0 if it is not known.
    pub(crate) fn paused_line(&self) -> u32 {
        let callers = self.thread.frames.iter().rev();
        let callers = callers.filter_map(|frame| match frame {
            Frame::Lua(caller) => Some(caller),
            _ => None,
        });
        let mut frames = self.paused.iter().chain(callers);
        let in_source = frames.find(|frame| !frame.prototype(self).source.is_empty());
        in_source.map_or(0, |frame| frame.line(self))
    }

    /// Returns the source location of the caller `level` frames up.
    fn place_of_caller(&self, level: usize) -> String {
        match self.thread.frames.iter().rev().nth(level) {
            Some(Frame::Lua(caller)) => caller.place(self),
            _ => String::new(),
        }
    }

    /// Appends an error to the results as Redis's `pcall` does. A table is replaced by the message
    /// in its `err` field. If that field holds no message, both the table and the field are
    /// appended.
    fn push_caught(&mut self, value: Value) -> Result<(), Stop> {
        let Value::Table(table) = value else {
            self.results.push(value);
            return Ok(());
        };
        match self.heap.get_field(table, "err")? {
            message @ (Value::String(_) | Value::Number(_)) => self.results.push(message),
            other => self.results.extend([value, other]),
        }
        Ok(())
    }

    /// Returns true for a function of the prelude.
    pub(crate) fn is_of_library(&self, function: FunctionId) -> bool {
        let function = self.heap.function(function);
        self.codes[function.code.0].prototype.source.is_empty()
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
fn named(raise: Raise, frame: &LuaFrame, prototype: &Prototype, at: usize) -> Raise {
    let (mut index, message) = match raise {
        Raise::Argument(index, message) => (index, message),
        Raise::Here(text) => return Raise::Plain(text),
        other => return other,
    };
    let register = at.wrapping_sub(frame.base) as u8;
    let name = prototype.name_of(frame.next - 1, register);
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
