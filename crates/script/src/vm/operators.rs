//! Operators and their metamethods.

use super::coarse::BYTES_PER_STEP;
use super::{Call, Flow, LuaFrame, Raise, Then, Vm};
use crate::code::{Arithmetic, Calculation, Register};
use crate::value::{StringId, TableId, Value};
use crate::{Host, cost, number, rarely};

/// The longest chain of metatables, as in PUC Lua.
const CHAIN_MAX: usize = 100;

/// Bytes of two strings that are compared in one coarse step.
const COMPARED_BYTES_PER_STEP: usize = 256;

/// The result of an index operation.
enum Found {
    Value(Value),
    /// A metamethod has to be called with the object and the key.
    Metamethod(Value, Value),
}

impl Vm {
    #[inline]
    pub(crate) fn metatable(&self, value: Value) -> Option<TableId> {
        match value {
            Value::Table(table) => self.heap.table(table).metatable,
            Value::String(_) => self.string_metatable,
            _ => None,
        }
    }

    /// The metamethod of a value for an event, or nil.
    #[inline(always)]
    pub(crate) fn metamethod(&self, value: Value, event: StringId) -> Value {
        let Some(table) = self.metatable(value) else {
            return Value::Nil;
        };
        self.heap.charge_lookup(table, Value::Nil);
        self.heap.get(table, Value::String(event))
    }

    /// An error that names the value in a register, if the code knows its name.
    #[cold]
    pub(super) fn type_error(
        &self,
        frame: &LuaFrame,
        action: &str,
        register: Option<usize>,
        value: Value,
    ) -> Raise {
        let kind = value.type_name();
        let prototype = frame.prototype(self);
        let name = register.and_then(|register| {
            prototype.name_of(frame.next.saturating_sub(1), register as Register)
        });
        Raise::here(match name {
            Some(name) => {
                let text = String::from_utf8_lossy(name.name.as_deref().unwrap_or(b"?"));
                let word = name.kind.word();
                format!("attempt to {action} {word} '{text}' (a {kind} value)")
            }
            None => format!("attempt to {action} a {kind} value"),
        })
    }

    /// Indexes through `__index`, for a missing key or a value that is not a table.
    pub(super) fn get_by_metamethod(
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

    #[inline(always)]
    fn find(
        &self,
        frame: &LuaFrame,
        object: Value,
        key: Value,
        register: Option<usize>,
    ) -> Result<Found, Raise> {
        let mut object = object;
        for step in 0..CHAIN_MAX {
            self.charge(cost::OPERATOR);
            if let Value::Table(table) = object {
                self.heap.charge_lookup(table, key);
                let value = self.heap.get(table, key);
                if !value.is_nil() || self.heap.table(table).metatable.is_none() {
                    return Ok(Found::Value(value));
                }
            }
            let handler = self.metamethod(object, self.events.index);
            match (handler, object) {
                (Value::Nil, Value::Table(_)) => return Ok(Found::Value(Value::Nil)),
                (Value::Nil, _) => {
                    let register = register.filter(|_| step == 0);
                    return Err(self.type_error(frame, "index", register, object));
                }
                (Value::Function(_) | Value::Native(_), _) => {
                    return Ok(Found::Metamethod(handler, object));
                }
                _ => object = handler,
            }
        }
        Err(Raise::here("loop in gettable"))
    }

    /// Sets a key of a table without metamethods.
    pub(crate) fn raw_set(
        &mut self,
        table: TableId,
        key: Value,
        value: Value,
    ) -> Result<(), Raise> {
        self.heap.assign(table, key, value)?;
        self.heap.tidy_all();
        Ok(())
    }

    pub(super) fn set_index(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        object: Value,
        key: Value,
        value: Value,
        register: Option<usize>,
    ) -> Result<Flow, Raise> {
        let mut object = object;
        for step in 0..CHAIN_MAX {
            self.charge(cost::OPERATOR);
            if let Value::Table(table) = object {
                self.heap.charge_lookup(table, key);
                let has_handler = self.heap.table(table).metatable.is_some()
                    && self.heap.get(table, key).is_nil();
                if !has_handler || self.metamethod(object, self.events.new_index).is_nil() {
                    self.heap.assign(table, key, value)?;
                    return Ok(Flow::Same);
                }
            }
            let handler = self.metamethod(object, self.events.new_index);
            match handler {
                Value::Nil => {
                    let register = register.filter(|_| step == 0);
                    return Err(self.type_error(frame, "index", register, object));
                }
                Value::Function(_) | Value::Native(_) => {
                    let then = Then::Results { to: 0, wanted: 0 };
                    let call = [handler, object, key, value];
                    return self.call_values(host, frame, &call, then);
                }
                _ => object = handler,
            }
        }
        Err(Raise::here("loop in settable"))
    }

    /// Calls the first value as a metamethod, with the others as arguments.
    pub(super) fn call_values(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        values: &[Value],
        then: Then,
    ) -> Result<Flow, Raise> {
        let registers = usize::from(frame.prototype(self).registers);
        let at = frame.base + registers + 1;
        let end = at + values.len();
        self.grow_stack(end)?;
        self.thread.stack[at..end].copy_from_slice(values);
        self.coarse_steps(1);
        self.charge(2 * cost::OPERATOR);
        self.call_from(host, frame, Call::new(at, values.len() - 1, then, true))
    }

    /// Converts a number or a numeric string to a number.
    #[inline]
    pub(crate) fn to_number(&self, value: Value) -> Option<f64> {
        match value {
            Value::Number(number) => Some(number),
            Value::String(text) => {
                // A C string ends at its first NUL.
                let text = self.heap.bytes(text);
                self.charge(cost::ITEM + 3 * text.len() as u64);
                let text = &text[..memchr::memchr(0, text).unwrap_or(text.len())];
                number::parse(text).inspect(|_| self.charge(cost::parsing(text.len())))
            }
            _ => None,
        }
    }

    /// Applies an arithmetic operator when an operand is not a number.
    #[cold]
    pub(super) fn arithmetic(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        operator: Arithmetic,
        operands: Calculation,
        left: Value,
        right: Value,
    ) -> Result<Flow, Raise> {
        let to = frame.base + usize::from(operands.to);
        self.coarse_text(left);
        self.coarse_text(right);
        self.charge(cost::OPERATOR);
        if let (Some(one), Some(other)) = (self.to_number(left), self.to_number(right)) {
            let mut work = 0;
            self.thread.stack[to] = Value::Number(calculate(operator, one, other, &mut work));
            self.charge(work);
            return Ok(Flow::Same);
        }
        let event = self.events.arithmetic[operator as usize];
        let handler = match self.metamethod(left, event) {
            Value::Nil => self.metamethod(right, event),
            handler => handler,
        };
        if handler.is_nil() {
            let (wrong, operand) = match self.to_number(left) {
                None => (left, operands.left),
                Some(_) => (right, operands.right),
            };
            let register = operand.unpack().ok().map(usize::from);
            return Err(self.type_error(frame, "perform arithmetic on", register, wrong));
        }
        let then = Then::Results { to, wanted: 1 };
        self.call_values(host, frame, &[handler, left, right], then)
    }

    pub(super) fn negate(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        value: Value,
        register: usize,
        to: usize,
    ) -> Result<Flow, Raise> {
        if let Some(number) = self.to_number(value) {
            self.thread.stack[to] = Value::Number(-number);
            return Ok(Flow::Same);
        }
        let handler = self.metamethod(value, self.events.negate);
        if handler.is_nil() {
            return Err(self.type_error(frame, "perform arithmetic on", Some(register), value));
        }
        let then = Then::Results { to, wanted: 1 };
        self.call_values(host, frame, &[handler, value, value], then)
    }

    #[inline]
    pub(super) fn length(
        &self,
        frame: &LuaFrame,
        value: Value,
        register: usize,
    ) -> Result<Value, Raise> {
        match value {
            Value::String(text) => Ok(Value::Number(self.heap.strings.length(text) as f64)),
            Value::Table(table) => {
                self.heap.charge_lookup(table, Value::Nil);
                Ok(Value::Number(self.heap.border(table) as f64))
            }
            _ => Err(self.type_error(frame, "get length of", Some(register), value)),
        }
    }

    /// Compares with `==`, possibly through a metamethod. The result decides whether the next
    /// instruction is skipped.
    pub(super) fn equal(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        left: Value,
        right: Value,
        expected: bool,
    ) -> Result<Flow, Raise> {
        self.charge(cost::OPERATOR);
        if left != right
            && let (Value::Table(_), Value::Table(_)) = (left, right)
        {
            let handler = self.metamethod(left, self.events.equal);
            if !handler.is_nil() && handler == self.metamethod(right, self.events.equal) {
                let then = Then::Condition { expected };
                return self.call_values(host, frame, &[handler, left, right], then);
            }
        }
        if (left == right) != expected {
            frame.next += 1;
        }
        Ok(Flow::Same)
    }

    /// Compares by `<`, or `<=` if `or_equal`.
    pub(super) fn less(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        left: Value,
        right: Value,
        expected: bool,
        or_equal: bool,
    ) -> Result<Flow, Raise> {
        let is_less = match (left, right) {
            (Value::Number(left), Value::Number(right)) if or_equal => left <= right,
            (Value::Number(left), Value::Number(right)) => left < right,
            (Value::String(left), Value::String(right)) => {
                let shorter = self
                    .heap
                    .strings
                    .length(left)
                    .min(self.heap.strings.length(right));
                self.coarse_steps(shorter / COMPARED_BYTES_PER_STEP);
                self.charge(cost::OPERATOR + cost::copying(shorter) / 4);
                self.heap.meter.charge_access(1);
                let (left, right) = (self.heap.bytes(left), self.heap.bytes(right));
                if or_equal {
                    left <= right
                } else {
                    left < right
                }
            }
            _ => return self.less_by_metamethod(host, frame, left, right, expected, or_equal),
        };
        if is_less != expected {
            frame.next += 1;
        }
        Ok(Flow::Same)
    }

    fn less_by_metamethod(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        left: Value,
        right: Value,
        expected: bool,
        or_equal: bool,
    ) -> Result<Flow, Raise> {
        let shared = |event| {
            let handler = self.metamethod(left, event);
            let is_shared = !handler.is_nil() && handler == self.metamethod(right, event);
            is_shared.then_some(handler)
        };
        let (kind, other) = (left.type_name(), right.type_name());
        if kind == other {
            let call = match or_equal {
                false => shared(self.events.less).map(|it| ([it, left, right], expected)),
                true => match shared(self.events.less_or_equal) {
                    Some(handler) => Some(([handler, left, right], expected)),
                    // a <= b is not (b < a).
                    None => shared(self.events.less).map(|it| ([it, right, left], !expected)),
                },
            };
            if let Some((values, expected)) = call {
                let then = Then::Condition { expected };
                return self.call_values(host, frame, &values, then);
            }
        }
        Err(Raise::here(match kind == other {
            true => format!("attempt to compare two {kind} values"),
            false => format!("attempt to compare {kind} with {other}"),
        }))
    }

    /// Joins the values from `first` to `last` on the stack, from the right.
    pub(super) fn concatenate(
        &mut self,
        host: &mut dyn Host,
        frame: &mut LuaFrame,
        to: usize,
        first: usize,
        mut last: usize,
    ) -> Result<Flow, Raise> {
        while last > first {
            // All strings and numbers at the end are joined at once.
            let is_text = |value: &Value| matches!(value, Value::String(_) | Value::Number(_));
            let values = &self.thread.stack[first..=last];
            let text_count = values
                .iter()
                .rev()
                .take_while(|value| is_text(value))
                .count();
            if text_count >= 2 {
                let begin = last + 1 - text_count;
                let mut text = self.new_text();
                for at in begin..=last {
                    text.push_value(self, self.thread.stack[at])?;
                    self.coarse_fit(text.len())?;
                }
                self.coarse_steps(text_count + text.len() / BYTES_PER_STEP);
                self.charge(2 * cost::OPERATOR);
                self.thread.stack[begin] = Value::String(self.finish(text)?);
                last = begin;
                continue;
            }
            let (left, right) = (self.thread.stack[last - 1], self.thread.stack[last]);
            let event = self.events.concatenate;
            let handler = match self.metamethod(left, event) {
                Value::Nil => self.metamethod(right, event),
                handler => handler,
            };
            if handler.is_nil() {
                let (wrong, at) = match is_text(&left) {
                    true => (right, last),
                    false => (left, last - 1),
                };
                let register = at.checked_sub(frame.base);
                return Err(self.type_error(frame, "concatenate", register, wrong));
            }
            let then = Then::Concatenate {
                to,
                first,
                last: last - 1,
            };
            return self.call_values(host, frame, &[handler, left, right], then);
        }
        self.thread.stack[to] = self.thread.stack[first];
        Ok(Flow::Same)
    }
}

/// Applies an operator to numbers. Adds its price beyond that of an instruction to `work`.
#[inline(always)]
pub(super) fn calculate(operator: Arithmetic, left: f64, right: f64, work: &mut u64) -> f64 {
    let result = match operator {
        Arithmetic::Add => return left + right,
        Arithmetic::Subtract => return left - right,
        Arithmetic::Multiply => left * right,
        Arithmetic::Divide => left / right,
        Arithmetic::Modulo => {
            *work += cost::INSTRUCTION;
            left - number::floor(left / right) * right
        }
        Arithmetic::Power => {
            *work += 2 * cost::MATH;
            libm::pow(left, right)
        }
    };
    if result.is_subnormal() {
        rarely();
        *work += cost::SUBNORMAL;
    }
    result
}
