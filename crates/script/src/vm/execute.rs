//! The loop that executes instructions.
//!
//! The loop keeps the running function's code and registers, its next instruction and the meter's
//! work in local variables. An instruction that needs the rest of the machine writes the last two
//! back, and the loop then loads all of them again.

use super::operators::calculate;
use super::{Flow, LuaFrame, Raise, Then, Vm};
use crate::code::{Arithmetic, Op, REGISTER_COUNT};
use crate::value::Value;
use crate::{Host, cost};

impl Vm {
    /// Executes `frame` and what it calls. Returns true if the program has ended, false if it must
    /// pause. `COARSE` is true under the [coarse](super::coarse) rules.
    #[allow(clippy::too_many_lines, reason = "one arm for each instruction")]
    #[inline(never)]
    pub(super) fn execute<const COARSE: bool>(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
    ) -> Result<bool, Raise> {
        // A repeated call must reach exactly the checks that an uninterrupted one reaches.
        let mut flow = match self.interrupted.take() {
            Some(call) => self.call_from(host, frame, call)?,
            None => Flow::Other,
        };
        // The instruction has taken its coarse step, and begins again after a collection.
        let mut has_collected = false;
        'load: loop {
            match flow {
                // Metamethods can recurse without a call instruction or a loop, so the run may
                // pause here too.
                Flow::Other if COARSE => {
                    if self.coarse_step_count >= self.pause_at_steps {
                        return Ok(false);
                    }
                    self.coarse_fit(0)?;
                }
                Flow::Same | Flow::Other => {}
                Flow::Done => return Ok(true),
            }
            let code = &self.codes[frame.code.0];
            let (constants, code) = (&code.constants[..], &code.instructions[..]);
            let mut registers = registers_from(&mut self.thread.stack, frame.base);
            let (mut next, mut work) = (frame.next, self.heap.meter.work.get());
            macro_rules! register {
                ($register:expr) => {
                    registers[usize::from($register)]
                };
            }
            macro_rules! operand {
                ($operand:expr) => {
                    *$operand.select(registers, constants)
                };
            }
            // The index of a register in the stack.
            macro_rules! slot {
                ($register:expr) => {
                    frame.base + usize::from($register)
                };
            }
            // Evaluates an expression that charges the meter, or may fail.
            macro_rules! metered {
                ($expression:expr) => {{
                    frame.next = next;
                    self.heap.meter.work.set(work);
                    let result = $expression;
                    work = self.heap.meter.work.get();
                    result
                }};
            }
            // Ends the instruction with an expression that needs the machine, and yields a `Flow`.
            macro_rules! follow {
                ($flow:expr) => {{
                    frame.next = next;
                    self.heap.meter.work.set(work);
                    flow = $flow;
                    continue 'load;
                }};
            }
            // Like `follow`, if the same function continues.
            macro_rules! finish {
                ($statement:expr) => {
                    follow!({
                        $statement;
                        Flow::Same
                    })
                };
            }
            // The coarse rules count, pause and collect only at calls and loops.
            macro_rules! step {
                ($work:expr) => {
                    if !COARSE {
                        work += $work;
                    } else if !std::mem::take(&mut has_collected) {
                        if self.coarse_step_count >= self.pause_at_steps {
                            frame.next = next - 1;
                            self.heap.meter.work.set(work);
                            return Ok(false);
                        }
                        self.coarse_step_count += 1;
                        if self.heap.meter.is_collection_due() {
                            (next, has_collected) = (next - 1, true);
                            finish!(self.coarse_collect()?);
                        }
                    }
                };
            }
            macro_rules! jump {
                ($distance:expr) => {
                    next = next.wrapping_add_signed($distance as isize)
                };
            }
            // Skips the next instruction, or else takes it at once if it is a jump forward.
            macro_rules! jump_if {
                ($condition:expr) => {
                    if !$condition {
                        next += 1;
                    } else if let Op::Jump {
                        distance: far @ 0..,
                    } = code[next]
                        && !COARSE
                        && work < self.heap.meter.alarm
                    {
                        work += cost::INSTRUCTION;
                        jump!(far + 1);
                    }
                };
            }
            macro_rules! arithmetic {
                ($operator:expr, $operands:expr) => {
                    match (operand!($operands.left), operand!($operands.right)) {
                        (Value::Number(left), Value::Number(right)) => {
                            let result = calculate($operator, left, right, &mut work);
                            register!($operands.to) = Value::Number(result);
                        }
                        (left, right) => {
                            let operands = *$operands;
                            follow!(self.arithmetic(host, frame, $operator, operands, left, right)?)
                        }
                    }
                };
            }
            loop {
                if !COARSE {
                    if work >= self.heap.meter.alarm {
                        finish!(if self.attend() {
                            return Ok(false);
                        });
                    }
                    work += cost::INSTRUCTION;
                }
                let op = &code[next];
                next += 1;
                match *op {
                    Op::Move { to, from } => register!(to) = register!(from),
                    Op::Constant { to, index } => register!(to) = constants[index as usize],
                    Op::Nil { to, count } => {
                        work += u64::from(count);
                        registers[to.into()..][..count.into()].fill(Value::Nil);
                    }
                    Op::Boolean { to, value, skips } => {
                        register!(to) = Value::boolean(value);
                        next += usize::from(skips);
                    }
                    Op::GetCapture { to, index } => {
                        let captures = &self.heap.function(frame.function).captures;
                        let value = self.get_capture(captures[usize::from(index)]);
                        registers = registers_from(&mut self.thread.stack, frame.base);
                        register!(to) = value;
                    }
                    Op::SetCapture { from, index } => {
                        let captures = &self.heap.function(frame.function).captures;
                        let (capture, value) = (captures[usize::from(index)], register!(from));
                        finish!(self.set_capture(capture, value));
                    }
                    Op::GetGlobal { to, name } => {
                        let name = constants[name as usize];
                        let value = metered!(self.heap.get(self.globals, name));
                        if value.is_nil() {
                            let (table, to) = (Value::Table(self.globals), slot!(to));
                            follow!(self.get_by_metamethod(host, frame, table, name, None, to)?);
                        }
                        register!(to) = value;
                    }
                    Op::SetGlobal { from, name } => {
                        let (key, value) = (constants[name as usize], register!(from));
                        let globals = Value::Table(self.globals);
                        follow!(self.set_index(host, frame, globals, key, value, None)?);
                    }
                    Op::GetIndex { to, table, key } => {
                        let (object, key) = (register!(table), operand!(key));
                        if let Value::Table(id) = object {
                            let value = metered!({
                                self.heap.charge_lookup(id, key);
                                self.heap.get(id, key)
                            });
                            if !value.is_nil() {
                                register!(to) = value;
                                continue;
                            }
                        }
                        let (table, to) = (Some(usize::from(table)), slot!(to));
                        follow!(self.get_by_metamethod(host, frame, object, key, table, to)?);
                    }
                    Op::SetIndex { table, key, value } => {
                        let (object, key, value) =
                            (register!(table), operand!(key), operand!(value));
                        if let Value::Table(id) = object
                            && self.heap.table(id).metatable.is_none()
                        {
                            metered!({
                                self.heap.charge_lookup(id, key);
                                self.heap.assign(id, key, value)?;
                            });
                            continue;
                        }
                        let table = Some(usize::from(table));
                        follow!(self.set_index(host, frame, object, key, value, table)?);
                    }
                    Op::NewTable { to, array, hash } => finish!({
                        let table = self.heap.new_table(array.into(), hash.into())?;
                        self.thread.stack[slot!(to)] = Value::Table(table);
                    }),
                    Op::Method { to, object, name } => {
                        let (value, key) = (register!(object), operand!(name));
                        register!(to + 1) = value;
                        let (object, to) = (Some(usize::from(object)), slot!(to));
                        follow!(self.get_by_metamethod(host, frame, value, key, object, to)?);
                    }
                    Op::Add(ref it) => arithmetic!(Arithmetic::Add, it),
                    Op::Subtract(ref it) => arithmetic!(Arithmetic::Subtract, it),
                    Op::Multiply(ref it) => arithmetic!(Arithmetic::Multiply, it),
                    Op::Divide(ref it) => arithmetic!(Arithmetic::Divide, it),
                    Op::Modulo(ref it) => arithmetic!(Arithmetic::Modulo, it),
                    Op::Power(ref it) => arithmetic!(Arithmetic::Power, it),
                    Op::Negate { to, from } => {
                        let (value, to) = (register!(from), slot!(to));
                        follow!(self.negate(host, frame, value, usize::from(from), to)?);
                    }
                    Op::Not { to, from } => {
                        register!(to) = Value::boolean(!register!(from).is_truthy());
                    }
                    Op::Length { to, from } => {
                        let value = register!(from);
                        finish!({
                            let length = self.length(frame, value, usize::from(from))?;
                            self.thread.stack[slot!(to)] = length;
                        });
                    }
                    Op::Concatenate { to, first, last } => {
                        let (to, first, last) = (slot!(to), slot!(first), slot!(last));
                        follow!(self.concatenate(host, frame, to, first, last)?);
                    }
                    Op::Jump { distance } => {
                        if distance < 0 {
                            step!(cost::ITERATION);
                        }
                        jump!(distance);
                    }
                    Op::Equal {
                        expected,
                        left,
                        right,
                    } => match (operand!(left), operand!(right)) {
                        (left @ Value::Table(_), right @ Value::Table(_)) => {
                            follow!(self.equal(host, frame, left, right, expected)?)
                        }
                        (left, right) => jump_if!((left == right) == expected),
                    },
                    Op::Less {
                        expected,
                        left,
                        right,
                    } => match (operand!(left), operand!(right)) {
                        (Value::Number(left), Value::Number(right)) => {
                            jump_if!((left < right) == expected)
                        }
                        (left, right) => {
                            follow!(self.less(host, frame, left, right, expected, false)?)
                        }
                    },
                    Op::LessOrEqual {
                        expected,
                        left,
                        right,
                    } => match (operand!(left), operand!(right)) {
                        (Value::Number(left), Value::Number(right)) => {
                            jump_if!((left <= right) == expected)
                        }
                        (left, right) => {
                            follow!(self.less(host, frame, left, right, expected, true)?)
                        }
                    },
                    Op::Test { register, expected } => {
                        jump_if!(register!(register).is_truthy() == expected);
                    }
                    Op::Call {
                        function,
                        arguments,
                        results: wanted,
                    } => {
                        step!(0);
                        let at = slot!(function);
                        let count = self.count(arguments, at + 1);
                        let then = Then::Results { to: at, wanted };
                        follow!(self.call(host, frame, at, count, then)?);
                    }
                    Op::TailCall {
                        function,
                        arguments,
                    } => {
                        step!(0);
                        let at = slot!(function);
                        let count = self.count(arguments, at + 1);
                        follow!(self.tail_call(host, frame, at, count)?);
                    }
                    Op::Return { first, count } => {
                        let first = slot!(first);
                        let count = self.count(count, first);
                        follow!(self.return_values(host, frame, first, count)?);
                    }
                    Op::ForPrepare { base, distance } => finish!({
                        self.prepare_loop(slot!(base))?;
                        frame.next = next.wrapping_add_signed(distance as isize);
                    }),
                    Op::ForLoop { base, distance } => {
                        step!(cost::ITERATION);
                        let base = usize::from(base);
                        let [
                            Value::Number(index),
                            Value::Number(limit),
                            Value::Number(step),
                            variable,
                        ] = &mut registers[base..base + 4]
                        else {
                            unreachable!("a loop's state was made numbers when it began");
                        };
                        let moved = *index + *step;
                        let is_within = match *step > 0.0 {
                            true => moved <= *limit,
                            false => *limit <= moved,
                        };
                        if is_within {
                            (*index, *variable) = (moved, Value::Number(moved));
                            jump!(distance);
                        }
                    }
                    Op::ForCall { base, variables } => {
                        let state = &mut registers[usize::from(base)..][..6];
                        (state[3], state[4], state[5]) = (state[0], state[1], state[2]);
                        let (at, wanted) = (slot!(base) + 3, u16::from(variables));
                        follow!(self.call(host, frame, at, 2, Then::Results { to: at, wanted })?);
                    }
                    Op::ForTest { base, distance } => {
                        step!(0);
                        let first = register!(base + 3);
                        if !first.is_nil() {
                            register!(base + 2) = first;
                            jump!(distance);
                        }
                    }
                    Op::SetList {
                        table,
                        count,
                        first,
                    } => finish!(self.set_list(slot!(table), count, first as usize)?),
                    Op::Closure { to, index } => finish!({
                        self.thread.stack[slot!(to)] = self.closure(frame, index as usize)?;
                    }),
                    Op::Close { from } => finish!(self.close(slot!(from))),
                    Op::VarargsTable { to } => finish!({
                        self.thread.stack[slot!(to)] = self.varargs_table(frame)?;
                    }),
                    Op::Varargs { to, count } => finish!(self.varargs(frame, slot!(to), count)?),
                }
            }
        }
    }
}

/// Returns the registers of the function whose first one is at `base`.
#[inline(always)]
fn registers_from(stack: &mut [Value], base: usize) -> &mut [Value] {
    let end = stack.len().min(base + REGISTER_COUNT);
    &mut stack[base..end]
}
