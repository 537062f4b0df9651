//! The longer instructions. They stay outside of [the loop](super::execute), so that its variables
//! fit in the processor's registers.

use std::sync::Arc;

use super::coarse::VALUES_PER_STEP;
use super::{LuaFrame, Raise, Stop, Vm};
use crate::code::{CaptureSource, OPEN};
use crate::cost;
use crate::heap::Function;
use crate::value::Value;

impl Vm {
    /// Resolves an instruction's count of values, which start at `first`.
    #[inline]
    pub(super) fn count(&self, count: u16, first: usize) -> usize {
        match count {
            OPEN => self.top.saturating_sub(first),
            count => usize::from(count),
        }
    }

    /// Converts the state of a numeric loop to numbers, and moves its index one step back.
    #[inline(never)]
    pub(super) fn prepare_loop(&mut self, at: usize) -> Result<(), Raise> {
        self.charge(cost::OPERATOR);
        for (offset, what) in ["initial value", "limit", "step"].into_iter().enumerate() {
            let Some(number) = self.to_number(self.thread.stack[at + offset]) else {
                return Err(Raise::here(format!("'for' {what} must be a number")));
            };
            self.thread.stack[at + offset] = Value::Number(number);
        }
        if let [Value::Number(index), _, Value::Number(step)] = self.thread.stack[at..at + 3] {
            self.thread.stack[at] = Value::Number(index - step);
        }
        Ok(())
    }

    /// Stores the values after the table at `at` in it, from the index `first` on.
    #[inline(never)]
    pub(super) fn set_list(&mut self, at: usize, count: u16, first: usize) -> Result<(), Stop> {
        let count = self.count(count, at + 1);
        if let Value::Table(id) = self.thread.stack[at] {
            self.heap.reserve_array(id, first + count - 1)?;
            self.heap.meter.charge_each(count, cost::ARGUMENT);
            for offset in 0..count {
                let value = self.thread.stack[at + 1 + offset];
                self.heap.set_index(id, first + offset, value)?;
            }
        }
        Ok(())
    }

    /// Creates a closure of one of the running function's inner functions.
    #[inline(never)]
    pub(super) fn closure(&mut self, frame: &LuaFrame, index: usize) -> Result<Value, Stop> {
        let code = self.codes[frame.code.0].functions[index];
        let prototype = Arc::clone(&self.codes[code.0].prototype);
        let captures = prototype.captures.iter().map(|source| match *source {
            CaptureSource::Register(register) => {
                self.capture_register(frame.base + usize::from(register))
            }
            CaptureSource::Capture(index) => {
                Ok(self.heap.function(frame.function).captures[usize::from(index)])
            }
        });
        let captures = captures.collect::<Result<_, _>>()?;
        let function = self.heap.new_function(Function { code, captures });
        function.map(Value::Function)
    }

    /// Creates a table of the varargs, with their count as `n`.
    #[inline(never)]
    pub(super) fn varargs_table(&mut self, frame: &LuaFrame) -> Result<Value, Stop> {
        let (count, first) = (frame.varargs, frame.base - frame.varargs);
        let table = self.heap.new_table(count, 1)?;
        self.heap.meter.charge_each(count, cost::ARGUMENT);
        for index in 0..count {
            let value = self.thread.stack[first + index];
            self.heap.set_index(table, index + 1, value)?;
        }
        self.heap
            .set_field(table, "n", Value::Number(count as f64))?;
        Ok(Value::Table(table))
    }

    /// Copies `count` of the varargs to the stack, from `to` on.
    #[inline(never)]
    pub(super) fn varargs(&mut self, frame: &LuaFrame, to: usize, count: u16) -> Result<(), Stop> {
        let wanted = match count {
            OPEN => {
                self.top = to + frame.varargs;
                frame.varargs
            }
            count => usize::from(count),
        };
        let (first, end) = (frame.base - frame.varargs, to + wanted);
        self.grow_stack(end)?;
        let copied = wanted.min(frame.varargs);
        self.coarse_steps(copied / VALUES_PER_STEP);
        self.heap.meter.charge_each(wanted, cost::VALUE);
        self.thread.stack.copy_within(first..first + copied, to);
        self.thread.stack[to + copied..end].fill(Value::Nil);
        Ok(())
    }
}
