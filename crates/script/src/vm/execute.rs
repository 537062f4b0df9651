//! The loop that executes instructions.

use std::sync::Arc;

use super::coarse::VALUES_PER_STEP;
use super::operators::Found;
use super::{Flow, LuaFrame, Raise, Then, Vm};
use crate::code::{CaptureSource, OPEN, Op, Operand};
use crate::heap::Function;
use crate::value::{TableId, Value};
use crate::{Host, cost};

impl Vm {
    /// Executes `frame` and what it calls. Returns true if the program has ended, false if it must
    /// pause. `COARSE` is true under the [coarse](super::coarse) rules.
    #[allow(clippy::too_many_lines, reason = "one arm for each instruction")]
    pub(super) fn execute<const COARSE: bool>(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
    ) -> Result<bool, Raise> {
        // A repeated call must reach exactly the checks that an uninterrupted one reaches.
        let mut skips_checks = false;
        if let Some(call) = self.interrupted.take() {
            match self.call_from(host, frame, call)? {
                Flow::Same => skips_checks = true,
                Flow::Other => {}
                Flow::Done => return Ok(true),
            }
        }
        'function: loop {
            // Metamethods can recurse without a call instruction or a loop, so this is a place to pause too.
            if COARSE && !skips_checks {
                if self.coarse_step_count >= self.pause_at_steps {
                    return Ok(false);
                }
                self.coarse_fit(0)?;
            }
            skips_checks = false;
            let loaded = Arc::clone(&frame.loaded);
            let code = &loaded.prototype.code[..];
            let constants = &loaded.constants[..];
            let base = frame.base;
            macro_rules! register {
                ($register:expr) => {
                    self.thread.stack[base + usize::from($register)]
                };
            }
            macro_rules! operand {
                ($operand:expr) => {
                    match $operand.unpack() {
                        Ok(register) => register!(register),
                        Err(constant) => constants[constant],
                    }
                };
            }
            // The coarse rules count, pause and collect only at calls and loops.
            macro_rules! step {
                ($work:expr) => {
                    if !COARSE {
                        self.charge($work);
                    } else if self.coarse_step_count >= self.pause_at_steps {
                        frame.next -= 1;
                        return Ok(false);
                    } else {
                        self.coarse_step_count += 1;
                        if self.heap.meter.is_collection_due() {
                            self.coarse_collect()?;
                        }
                    }
                };
            }
            // Another function may run now.
            macro_rules! follow {
                ($flow:expr) => {
                    match $flow? {
                        Flow::Same => continue,
                        Flow::Other => continue 'function,
                        Flow::Done => return Ok(true),
                    }
                };
            }
            loop {
                if !COARSE {
                    if self.heap.meter.work.get() >= self.heap.meter.alarm && self.attend() {
                        return Ok(false);
                    }
                    self.charge(cost::INSTRUCTION);
                }
                let op = code[frame.next];
                frame.next += 1;
                match op {
                    Op::Move { to, from } => register!(to) = register!(from),
                    Op::Constant { to, index } => register!(to) = constants[index as usize],
                    Op::Nil { to, count } => {
                        let first = base + usize::from(to);
                        self.charge(u64::from(count));
                        self.thread.stack[first..first + usize::from(count)].fill(Value::Nil);
                    }
                    Op::Boolean { to, value, skips } => {
                        register!(to) = Value::Boolean(value);
                        frame.next += usize::from(skips);
                    }
                    Op::GetCapture { to, index } => {
                        let captures = &self.heap.function(frame.function).captures;
                        let capture = captures[usize::from(index)];
                        register!(to) = self.get_capture(capture);
                    }
                    Op::SetCapture { from, index } => {
                        let captures = &self.heap.function(frame.function).captures;
                        let capture = captures[usize::from(index)];
                        self.set_capture(capture, register!(from));
                    }
                    Op::GetGlobal { to, name } => {
                        let name = constants[name as usize];
                        let value = self.heap.get(self.globals, name);
                        if !value.is_nil() {
                            register!(to) = value;
                            continue;
                        }
                        let globals = Value::Table(self.globals);
                        let to = base + usize::from(to);
                        follow!(self.get_by_metamethod(host, frame, globals, name, None, to));
                    }
                    Op::SetGlobal { from, name } => {
                        let (key, value) = (constants[name as usize], register!(from));
                        let globals = Value::Table(self.globals);
                        follow!(self.set_index(host, frame, globals, key, value, None));
                    }
                    Op::GetIndex { to, table, key } => {
                        let (object, key) = (register!(table), operand!(key));
                        if let Value::Table(id) = object {
                            self.charge_lookup(id, key);
                            let value = self.heap.get(id, key);
                            if !value.is_nil() {
                                register!(to) = value;
                                continue;
                            }
                        }
                        let (table, to) = (Some(usize::from(table)), base + usize::from(to));
                        follow!(self.get_by_metamethod(host, frame, object, key, table, to));
                    }
                    Op::SetIndex { table, key, value } => {
                        let (object, key, value) =
                            (register!(table), operand!(key), operand!(value));
                        if let Value::Table(id) = object
                            && self.heap.table(id).metatable.is_none()
                        {
                            self.charge_lookup(id, key);
                            self.raw_set_lazily(id, key, value)?;
                            continue;
                        }
                        let table = Some(usize::from(table));
                        follow!(self.set_index(host, frame, object, key, value, table));
                    }
                    Op::NewTable { to, array, hash } => {
                        let table = self.heap.new_table(array.into(), hash.into())?;
                        register!(to) = Value::Table(table);
                    }
                    Op::Method { to, object, name } => {
                        let (value, key) = (register!(object), operand!(name));
                        register!(to + 1) = value;
                        let (object, to) = (Some(usize::from(object)), base + usize::from(to));
                        follow!(self.get_by_metamethod(host, frame, value, key, object, to));
                    }
                    Op::Arithmetic {
                        to,
                        operator,
                        left,
                        right,
                    } => {
                        let (one, other) = (operand!(left), operand!(right));
                        if let (Value::Number(one), Value::Number(other)) = (one, other) {
                            register!(to) = Value::Number(self.calculate(operator, one, other));
                            continue;
                        }
                        let to = base + usize::from(to);
                        let (one, other) = ((one, register_of(left)), (other, register_of(right)));
                        follow!(self.arithmetic(host, frame, operator, one, other, to));
                    }
                    Op::Negate { to, from } => {
                        let (value, to) = (register!(from), base + usize::from(to));
                        follow!(self.negate(host, frame, value, usize::from(from), to));
                    }
                    Op::Not { to, from } => {
                        register!(to) = Value::Boolean(!register!(from).is_truthy());
                    }
                    Op::Length { to, from } => {
                        register!(to) = self.length(frame, register!(from), usize::from(from))?;
                    }
                    Op::Concatenate { to, first, last } => {
                        let [to, first, last] = [to, first, last].map(|it| base + usize::from(it));
                        follow!(self.concatenate(host, frame, to, first, last));
                    }
                    Op::Jump { distance } => {
                        if distance < 0 {
                            step!(cost::ITERATION);
                        }
                        jump(frame, distance);
                    }
                    Op::Equal {
                        expected,
                        left,
                        right,
                    } => {
                        let (left, right) = (operand!(left), operand!(right));
                        if !matches!((left, right), (Value::Table(_), Value::Table(_))) {
                            frame.next += usize::from((left == right) != expected);
                            continue;
                        }
                        follow!(self.equal(host, frame, left, right, expected));
                    }
                    Op::Less {
                        expected,
                        left,
                        right,
                    } => {
                        let (left, right) = (operand!(left), operand!(right));
                        if let (Value::Number(left), Value::Number(right)) = (left, right) {
                            frame.next += usize::from((left < right) != expected);
                            continue;
                        }
                        follow!(self.less(host, frame, left, right, expected, false));
                    }
                    Op::LessOrEqual {
                        expected,
                        left,
                        right,
                    } => {
                        let (left, right) = (operand!(left), operand!(right));
                        if let (Value::Number(left), Value::Number(right)) = (left, right) {
                            frame.next += usize::from((left <= right) != expected);
                            continue;
                        }
                        follow!(self.less(host, frame, left, right, expected, true));
                    }
                    Op::Test { register, expected } => {
                        let is_expected = register!(register).is_truthy() == expected;
                        frame.next += usize::from(!is_expected);
                    }
                    Op::Call {
                        function,
                        arguments,
                        results,
                    } => {
                        step!(0);
                        let at = base + usize::from(function);
                        let count = self.count(arguments, at + 1);
                        let then = Then::Results {
                            to: at,
                            wanted: results,
                        };
                        follow!(self.call(host, frame, at, count, then));
                    }
                    Op::TailCall {
                        function,
                        arguments,
                    } => {
                        step!(0);
                        let at = base + usize::from(function);
                        let count = self.count(arguments, at + 1);
                        if let Value::Function(function) = self.thread.stack[at] {
                            // The callee replaces this function.
                            self.close(base);
                            let bottom = frame.bottom;
                            self.thread.stack.copy_within(at..=at + count, bottom);
                            *frame = self.enter(function, bottom, count, frame.then)?;
                            continue 'function;
                        }
                        let then = Then::Results {
                            to: at,
                            wanted: OPEN,
                        };
                        // The next instruction returns these values.
                        follow!(self.call(host, frame, at, count, then));
                    }
                    Op::Return { first, count } => {
                        let first = base + usize::from(first);
                        let count = self.count(count, first);
                        self.results.clear();
                        let values = &self.thread.stack[first..first + count];
                        self.results.extend_from_slice(values);
                        self.coarse_steps(count / VALUES_PER_STEP);
                        self.heap.meter.charge_each(count, 2 * cost::VALUE);
                        self.close(base);
                        follow!(self.return_to(host, frame, frame.then));
                    }
                    Op::ForPrepare { base: at, distance } => {
                        self.charge(cost::OPERATOR);
                        let at = base + usize::from(at);
                        for (offset, what) in ["initial", "limit", "step"].into_iter().enumerate() {
                            let value = self.thread.stack[at + offset];
                            let Some(number) = self.to_number(value) else {
                                let value = if offset == 0 { "initial value" } else { what };
                                let message = format!("'for' {value} must be a number");
                                return Err(Raise::here(message));
                            };
                            self.thread.stack[at + offset] = Value::Number(number);
                        }
                        if let [Value::Number(index), _, Value::Number(step)] =
                            self.thread.stack[at..at + 3]
                        {
                            self.thread.stack[at] = Value::Number(index - step);
                        }
                        jump(frame, distance);
                    }
                    Op::ForLoop { base: at, distance } => {
                        step!(cost::ITERATION);
                        let at = base + usize::from(at);
                        let [
                            Value::Number(index),
                            Value::Number(limit),
                            Value::Number(step),
                        ] = self.thread.stack[at..at + 3]
                        else {
                            unreachable!("a loop's state was made numbers when it began");
                        };
                        let index = index + step;
                        if if step > 0.0 {
                            index <= limit
                        } else {
                            limit <= index
                        } {
                            self.thread.stack[at] = Value::Number(index);
                            self.thread.stack[at + 3] = Value::Number(index);
                            jump(frame, distance);
                        }
                    }
                    Op::ForCall {
                        base: at,
                        variables,
                    } => {
                        let at = base + usize::from(at);
                        self.thread.stack.copy_within(at..at + 3, at + 3);
                        let then = Then::Results {
                            to: at + 3,
                            wanted: u16::from(variables),
                        };
                        follow!(self.call(host, frame, at + 3, 2, then));
                    }
                    Op::ForTest { base: at, distance } => {
                        step!(0);
                        let at = base + usize::from(at);
                        let first = self.thread.stack[at + 3];
                        if !first.is_nil() {
                            self.thread.stack[at + 2] = first;
                            jump(frame, distance);
                        }
                    }
                    Op::SetList {
                        table,
                        count,
                        first,
                    } => {
                        let at = base + usize::from(table);
                        let count = self.count(count, at + 1);
                        if let Value::Table(id) = self.thread.stack[at] {
                            let first = first as usize;
                            self.heap.reserve_array(id, first + count - 1)?;
                            self.heap.meter.charge_each(count, cost::ARGUMENT);
                            for offset in 0..count {
                                let value = self.thread.stack[at + 1 + offset];
                                self.heap.set_index(id, first + offset, value)?;
                            }
                        }
                    }
                    Op::Closure { to, index } => {
                        let inner = Arc::clone(&loaded.functions[index as usize]);
                        let sources = inner.prototype.captures.iter();
                        let captures = sources.map(|source| match *source {
                            CaptureSource::Register(register) => {
                                self.capture_register(base + usize::from(register))
                            }
                            CaptureSource::Capture(index) => {
                                let outer = self.heap.function(frame.function);
                                Ok(outer.captures[usize::from(index)])
                            }
                        });
                        let captures = captures.collect::<Result<_, _>>()?;
                        let function = self.heap.new_function(Function {
                            loaded: inner,
                            captures,
                        })?;
                        register!(to) = Value::Function(function);
                    }
                    Op::Close { from } => self.close(base + usize::from(from)),
                    Op::VarargsTable { to } => {
                        let (count, first) = (frame.varargs, base - frame.varargs);
                        let table = self.heap.new_table(count, 1)?;
                        self.heap.meter.charge_each(count, cost::ARGUMENT);
                        for index in 0..count {
                            let value = self.thread.stack[first + index];
                            self.heap.set_index(table, index + 1, value)?;
                        }
                        self.heap
                            .set_field(table, "n", Value::Number(count as f64))?;
                        register!(to) = Value::Table(table);
                    }
                    Op::Varargs { to, count } => {
                        let (to, first) = (base + usize::from(to), base - frame.varargs);
                        let wanted = match count {
                            OPEN => {
                                self.top = to + frame.varargs;
                                frame.varargs
                            }
                            count => usize::from(count),
                        };
                        let end = to + wanted;
                        self.grow_stack(end)?;
                        let copied = wanted.min(frame.varargs);
                        self.coarse_steps(copied / VALUES_PER_STEP);
                        self.heap.meter.charge_each(wanted, cost::VALUE);
                        self.thread.stack.copy_within(first..first + copied, to);
                        self.thread.stack[to + copied..end].fill(Value::Nil);
                    }
                }
            }
        }
    }

    /// Charges for reading or writing a key of a table, without its hash chain.
    #[inline]
    pub(crate) fn charge_lookup(&self, table: TableId, key: Value) {
        self.charge(cost::LOOKUP);
        self.heap.meter.charge_region(|| {
            let index = match key {
                Value::Number(index) => index as u32,
                _ => 0,
            };
            u64::from(table.0 / 8) << 32 | u64::from(index / 64)
        });
    }

    /// Resolves an instruction's count of values, which start at `first`.
    fn count(&self, count: u16, first: usize) -> usize {
        match count {
            OPEN => self.top.saturating_sub(first),
            count => usize::from(count),
        }
    }

    /// Indexes through `__index`, for a missing key or a value that is not a table.
    fn get_by_metamethod(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        object: Value,
        key: Value,
        register: Option<usize>,
        to: usize,
    ) -> Result<Flow, Raise> {
        match self.find(frame, object, key, register)? {
            Found::Value(value) => {
                self.thread.stack[to] = value;
                Ok(Flow::Same)
            }
            Found::Metamethod(handler, object) => {
                let then = Then::Results { to, wanted: 1 };
                self.call_values(host, frame, &[handler, object, key], then)
            }
        }
    }
}

fn jump(frame: &mut LuaFrame, distance: i32) {
    frame.next = frame.next.wrapping_add_signed(distance as isize);
}

fn register_of(operand: Operand) -> Option<usize> {
    operand.unpack().ok().map(usize::from)
}
