//! Code for expressions.

use super::{Compiler, NESTING_MAX, Variable};
use crate::code::{Arithmetic, Calculation, Constant, NameKind, OPEN, Op, Operand, Register};
use crate::syntax::SyntaxError;
use crate::syntax::tree::{Binary, ExpressionId, ExpressionKind, Item};

/// Elements that a table constructor gathers in registers before it stores them.
const ELEMENTS_PER_STORE: usize = 50;

impl Compiler<'_> {
    /// Puts the value of an expression into the next register.
    pub(super) fn next(&mut self, id: ExpressionId) -> Result<Register, SyntaxError> {
        if self.is_suffixed(id) {
            let to = self.chain(id, 1, None)?;
            let next = self.next_register();
            return match to < next && usize::from(to) + 1 == usize::from(next) {
                true => Ok(to),
                false => self.copy(to),
            };
        }
        let to = self.reserve(1)?;
        self.to(id, to)?;
        Ok(to)
    }

    fn copy(&mut self, from: Register) -> Result<Register, SyntaxError> {
        let to = self.reserve(1)?;
        self.emit(Op::Move { to, from });
        Ok(to)
    }

    /// Returns a register with the expression's value. A local variable keeps its own register.
    pub(super) fn any(&mut self, id: ExpressionId) -> Result<Register, SyntaxError> {
        let tree = self.tree;
        if let ExpressionKind::Name(name) = tree.kind(id)
            && let Variable::Local(register) = self.variable(name)?
        {
            return Ok(register);
        }
        self.next(id)
    }

    /// Compiles an expression to a constant or a register.
    pub(super) fn operand(&mut self, id: ExpressionId) -> Result<Operand, SyntaxError> {
        let constant = match self.tree.kind(id) {
            ExpressionKind::Nil => Some(Constant::Nil),
            ExpressionKind::Boolean(boolean) => Some(Constant::Boolean(*boolean)),
            ExpressionKind::Number(number) => Some(Constant::Number(*number)),
            ExpressionKind::String(text) => Some(Constant::String(text.clone())),
            _ => None,
        };
        if let Some(constant) = constant {
            let index = self.constant(&constant);
            if let Some(operand) = Operand::constant(index) {
                return Ok(operand);
            }
        }
        self.any(id).map(Operand::register)
    }

    /// Puts the value of an expression into a register.
    ///
    /// The register is written last, so the expression may read it.
    pub(super) fn to(&mut self, mut id: ExpressionId, to: Register) -> Result<(), SyntaxError> {
        let tree = self.tree;
        while let ExpressionKind::Parentheses(inner) = tree.kind(id) {
            id = *inner;
        }
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            return Err(self.error("chunk has too many syntax levels"));
        }
        let free = self.next_register();
        let outer_line = std::mem::replace(&mut self.line, tree.expression(id).line);
        match tree.kind(id) {
            ExpressionKind::Nil => {
                self.emit(Op::Nil { to, count: 1 });
            }
            ExpressionKind::Boolean(value) => {
                let (value, skips) = (*value, false);
                self.emit(Op::Boolean { to, value, skips });
            }
            ExpressionKind::Number(number) => {
                let index = self.constant(&Constant::Number(*number));
                self.emit(Op::Constant { to, index });
            }
            ExpressionKind::String(text) => {
                let index = self.string_constant(text);
                self.emit(Op::Constant { to, index });
            }
            ExpressionKind::Varargs => {
                self.emit(Op::Varargs { to, count: 1 });
            }
            ExpressionKind::Function(body) => {
                let prototype = self.function(body)?;
                let functions = &mut self.state().functions;
                functions.push(prototype);
                let index = functions.len() as u32 - 1;
                self.emit(Op::Closure { to, index });
            }
            ExpressionKind::Name(name) => match self.variable(name)? {
                Variable::Local(from) if from == to => {}
                Variable::Local(from) => {
                    self.emit(Op::Move { to, from });
                }
                Variable::Capture(index) => {
                    self.emit(Op::GetCapture { to, index });
                }
                Variable::Global => {
                    let name = self.string_constant(name);
                    self.emit(Op::GetGlobal { to, name });
                }
            },
            ExpressionKind::Index { .. } => {
                self.chain(id, 1, Some(to))?;
            }
            ExpressionKind::Call { .. } | ExpressionKind::Method { .. } => {
                let from = self.chain(id, 1, None)?;
                self.emit(Op::Move { to, from });
            }
            ExpressionKind::Table(items) => {
                self.in_last_register(to, |compiler, to| compiler.table(items, to))?
            }
            ExpressionKind::Negate(operand) => {
                let from = self.any(*operand)?;
                self.note(*operand, from)?;
                self.emit(Op::Negate { to, from });
            }
            ExpressionKind::Not(operand) => {
                let from = self.any(*operand)?;
                self.emit(Op::Not { to, from });
            }
            ExpressionKind::Length(operand) => {
                let from = self.any(*operand)?;
                self.note(*operand, from)?;
                self.emit(Op::Length { to, from });
            }
            ExpressionKind::Binary { operator, .. } => match operator {
                Binary::Arithmetic(_) => self.arithmetic(id, to)?,
                Binary::Concatenate => self.concatenate(id, to)?,
                Binary::And | Binary::Or => {
                    self.in_last_register(to, |compiler, to| compiler.logical(id, to))?
                }
                _ => {
                    let jumps = self.jump_if(id, true)?;
                    self.boolean(to, &jumps);
                }
            },
            ExpressionKind::Parentheses(_) => unreachable!("taken off above"),
        }
        self.line = outer_line;
        self.release(free);
        self.nesting -= 1;
        Ok(())
    }

    /// Runs `fill` on the topmost register, so that it overwrites no variable. If `to` is
    /// unsuitable, uses a temporary register and copies the result.
    fn in_last_register(
        &mut self,
        to: Register,
        fill: impl FnOnce(&mut Self, Register) -> Result<(), SyntaxError>,
    ) -> Result<(), SyntaxError> {
        let is_variable = usize::from(to) < self.state().locals.len();
        if !is_variable && usize::from(to) + 1 == usize::from(self.next_register()) {
            return fill(self, to);
        }
        let from = self.reserve(1)?;
        fill(self, from)?;
        self.emit(Op::Move { to, from });
        Ok(())
    }

    /// Loads true if one of the jumps is taken, and false otherwise.
    fn boolean(&mut self, to: Register, jumps: &[usize]) {
        for value in [false, true] {
            if value {
                self.patch_here(jumps);
            }
            let skips = !value;
            self.emit(Op::Boolean { to, value, skips });
        }
    }

    fn is_suffixed(&self, id: ExpressionId) -> bool {
        matches!(
            self.tree.kind(id),
            ExpressionKind::Index { .. }
                | ExpressionKind::Call { .. }
                | ExpressionKind::Method { .. }
        )
    }

    /// Compiles a chain of indexes and calls, and returns the register of its first value. A final
    /// call yields `results` values, and a final index writes to `target`. Other values go to the
    /// next register.
    pub(super) fn chain(
        &mut self,
        id: ExpressionId,
        results: u16,
        target: Option<Register>,
    ) -> Result<Register, SyntaxError> {
        let tree = self.tree;
        let (mut links, mut root) = (Vec::new(), id);
        while let ExpressionKind::Index { object: next, .. }
        | ExpressionKind::Call { function: next, .. }
        | ExpressionKind::Method { object: next, .. } = tree.kind(root)
        {
            links.push(root);
            root = *next;
        }
        let base = self.next_register();
        let (mut current, mut current_id) = (self.any(root)?, root);
        let outer_line = self.line;
        while let Some(link) = links.pop() {
            let results = if links.is_empty() { results } else { 1 };
            self.line = tree.expression(link).line;
            match tree.kind(link) {
                ExpressionKind::Index { key, .. } => {
                    let key = self.operand(*key)?;
                    let to = target.filter(|_| links.is_empty()).unwrap_or(base);
                    self.note(current_id, current)?;
                    let table = current;
                    self.emit(Op::GetIndex { to, table, key });
                    current = to;
                }
                ExpressionKind::Call { arguments, .. } => {
                    if current != base {
                        current = self.copy(current)?;
                    }
                    let arguments = self.open_list(arguments)?;
                    self.line = tree.expression(link).line;
                    self.note(current_id, base)?;
                    self.emit(Op::Call {
                        function: base,
                        arguments,
                        results,
                    });
                }
                ExpressionKind::Method {
                    name, arguments, ..
                } => {
                    let object = current;
                    self.release(base);
                    self.reserve(2)?;
                    let key = self.string_operand(name)?;
                    self.note(current_id, object)?;
                    self.emit(Op::Method {
                        to: base,
                        object,
                        name: key,
                    });
                    self.release(base + 2);
                    let arguments = match self.open_list(arguments)? {
                        OPEN => OPEN,
                        count => count + 1,
                    };
                    self.line = tree.expression(link).line;
                    self.note_name(base, NameKind::Method, Some(name));
                    self.emit(Op::Call {
                        function: base,
                        arguments,
                        results,
                    });
                    current = base;
                }
                other => unreachable!("{other:?} is no index and no call"),
            }
            self.release(base);
            if current == base {
                self.reserve(if results == OPEN {
                    1
                } else {
                    usize::from(results.max(1))
                })?;
            }
            current_id = link;
        }
        self.line = outer_line;
        Ok(current)
    }

    /// Puts the values of a list into the next registers. Returns their count, or [`OPEN`] if the
    /// last expression has several values.
    pub(super) fn open_list(&mut self, list: &[ExpressionId]) -> Result<u16, SyntaxError> {
        let Some((last, others)) = list.split_last() else {
            return Ok(0);
        };
        for id in others {
            self.next(*id)?;
        }
        match self.several(*last, OPEN)? {
            true => Ok(OPEN),
            false => {
                self.next(*last)?;
                Ok(list.len() as u16)
            }
        }
    }

    /// Puts exactly `wanted` values of a list into the next registers.
    pub(super) fn exact_list(
        &mut self,
        list: &[ExpressionId],
        wanted: usize,
    ) -> Result<Register, SyntaxError> {
        let first = self.next_register();
        for (at, id) in list.iter().enumerate() {
            let is_last = at + 1 == list.len();
            if is_last && wanted > at + 1 && self.several(*id, (wanted - at) as u16)? {
                self.release(first);
                self.reserve(wanted)?;
                return Ok(first);
            }
            self.next(*id)?;
        }
        if let Some(count) = wanted.checked_sub(list.len()).filter(|count| *count > 0) {
            let to = self.reserve(count)?;
            let count = count as u8;
            self.emit(Op::Nil { to, count });
        }
        self.release(first);
        self.reserve(wanted)
    }

    /// Puts `count` values of a call or `...` into the next registers. Returns false for other
    /// expressions.
    fn several(&mut self, id: ExpressionId, count: u16) -> Result<bool, SyntaxError> {
        match self.tree.kind(id) {
            ExpressionKind::Call { .. } | ExpressionKind::Method { .. } => {
                self.chain(id, count, None)?;
            }
            ExpressionKind::Varargs => {
                let to = self.reserve(1)?;
                self.emit(Op::Varargs { to, count });
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Builds a table in `to`, the last register in use.
    fn table(&mut self, items: &[Item], to: Register) -> Result<(), SyntaxError> {
        let is_element = |item: &&Item| matches!(item, Item::Element(_));
        let elements = items.iter().filter(is_element).count();
        let room = |count: usize| rounded_room(count).min(usize::from(u16::MAX)) as u16;
        let create = self.emit(Op::NewTable {
            to,
            array: room(elements),
            hash: room(items.len() - elements),
        });
        let (mut stored, mut gathered) = (0, 0);
        for (at, item) in items.iter().enumerate() {
            match item {
                Item::Field { key, value } => {
                    let free = self.next_register();
                    let key = self.operand(*key)?;
                    let value = self.operand(*value)?;
                    self.emit(Op::SetIndex {
                        table: to,
                        key,
                        value,
                    });
                    self.release(free);
                }
                Item::Element(value) => {
                    if gathered == ELEMENTS_PER_STORE {
                        self.store_list(to, gathered as u16, stored);
                        (stored, gathered) = (stored + gathered, 0);
                    }
                    let is_last = at + 1 == items.len();
                    if is_last && self.several(*value, OPEN)? {
                        // The number of values is unknown, so no space is reserved for them.
                        if let Op::NewTable { array, .. } = &mut self.state().code[create] {
                            *array = room(elements - 1);
                        }
                        self.store_list(to, OPEN, stored);
                        return Ok(());
                    }
                    self.next(*value)?;
                    gathered += 1;
                }
            }
        }
        if gathered > 0 {
            self.store_list(to, gathered as u16, stored);
        }
        Ok(())
    }

    fn store_list(&mut self, table: Register, count: u16, stored: usize) {
        let first = stored as u32 + 1;
        self.emit(Op::SetList {
            table,
            count,
            first,
        });
        self.release(table + 1);
    }

    fn arithmetic(&mut self, id: ExpressionId, target: Register) -> Result<(), SyntaxError> {
        let tree = self.tree;
        let (mut steps, mut root) = (Vec::new(), id);
        while let ExpressionKind::Binary {
            operator: Binary::Arithmetic(operator),
            left,
            right,
        } = tree.kind(root)
        {
            steps.push((root, *operator, *right));
            root = *left;
        }
        let free = self.next_register();
        let mut left = self.operand(root)?;
        let mut left_id = Some(root);
        while let Some((step, operator, right_id)) = steps.pop() {
            let right = self.operand(right_id)?;
            self.line = tree.expression(step).line;
            for (id, operand) in [(left_id, left), (Some(right_id), right)] {
                if let (Some(id), Ok(register)) = (id, operand.unpack()) {
                    self.note(id, register)?;
                }
            }
            self.release(free);
            let to = match steps.is_empty() {
                true => target,
                false => self.reserve(1)?,
            };
            let calculation = Calculation { to, left, right };
            self.emit(match operator {
                Arithmetic::Add => Op::Add(calculation),
                Arithmetic::Subtract => Op::Subtract(calculation),
                Arithmetic::Multiply => Op::Multiply(calculation),
                Arithmetic::Divide => Op::Divide(calculation),
                Arithmetic::Modulo => Op::Modulo(calculation),
                Arithmetic::Power => Op::Power(calculation),
            });
            (left, left_id) = (Operand::register(to), None);
        }
        Ok(())
    }

    fn concatenate(&mut self, mut id: ExpressionId, to: Register) -> Result<(), SyntaxError> {
        let tree = self.tree;
        let first = self.next_register();
        let mut parts = Vec::new();
        while let ExpressionKind::Binary {
            operator: Binary::Concatenate,
            left,
            right,
        } = tree.kind(id)
        {
            parts.push(*left);
            id = *right;
        }
        parts.push(id);
        for part in &parts {
            self.next(*part)?;
        }
        for (at, part) in parts.iter().enumerate() {
            self.note(*part, first + at as Register)?;
        }
        let last = first + parts.len() as Register - 1;
        self.emit(Op::Concatenate { to, first, last });
        Ok(())
    }

    /// The operands of a chain of one logical operator.
    fn logical_operands(&self, id: ExpressionId, wanted: Binary) -> Vec<ExpressionId> {
        let (mut operands, mut root) = (Vec::new(), id);
        while let ExpressionKind::Binary {
            operator,
            left,
            right,
        } = self.tree.kind(root)
            && *operator == wanted
        {
            operands.push(*right);
            root = *left;
        }
        operands.push(root);
        operands.reverse();
        operands
    }

    /// Compiles `and` or `or` into the topmost register.
    fn logical(&mut self, id: ExpressionId, to: Register) -> Result<(), SyntaxError> {
        let ExpressionKind::Binary { operator, .. } = self.tree.kind(id) else {
            return Ok(());
        };
        let operands = self.logical_operands(id, *operator);
        // `or` stops at the first true operand, `and` at the first false one.
        let is_over = *operator == Binary::Or;
        let other = if is_over { Binary::And } else { Binary::Or };
        let mut ends = Vec::new();
        for (at, operand) in operands.iter().enumerate() {
            if at + 1 == operands.len() {
                self.to(*operand, to)?;
                break;
            }
            // In `a and b or c`, a false `a` goes straight on to `c`: its value does not matter.
            let mut inner = self.logical_operands(*operand, other);
            let mut onwards = Vec::new();
            if let Some(last) = inner.pop() {
                for condition in inner {
                    onwards.extend(self.jump_if(condition, !is_over)?);
                }
                self.to(last, to)?;
                self.emit(Op::Test {
                    register: to,
                    expected: is_over,
                });
                ends.push(self.jump());
            }
            self.patch_here(&onwards);
        }
        self.patch_here(&ends);
        Ok(())
    }

    /// Jumps if the truth of an expression is `when`, and falls through otherwise. Returns the
    /// jumps.
    pub(super) fn jump_if(
        &mut self,
        mut id: ExpressionId,
        mut when: bool,
    ) -> Result<Vec<usize>, SyntaxError> {
        let tree = self.tree;
        loop {
            match tree.kind(id) {
                ExpressionKind::Parentheses(inner) => id = *inner,
                ExpressionKind::Not(inner) => (id, when) = (*inner, !when),
                _ => break,
            }
        }
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            return Err(self.error("chunk has too many syntax levels"));
        }
        let free = self.next_register();
        let outer_line = std::mem::replace(&mut self.line, tree.expression(id).line);
        let jumps = match tree.kind(id) {
            ExpressionKind::Binary {
                operator: operator @ (Binary::And | Binary::Or),
                ..
            } => {
                let operands = self.logical_operands(id, *operator);
                let is_over = *operator == Binary::Or;
                let mut jumps = Vec::new();
                let mut onwards = Vec::new();
                for (at, operand) in operands.iter().enumerate() {
                    let is_last = at + 1 == operands.len();
                    match is_last || is_over == when {
                        true => jumps.extend(self.jump_if(*operand, when)?),
                        false => onwards.extend(self.jump_if(*operand, !when)?),
                    }
                }
                self.patch_here(&onwards);
                jumps
            }
            ExpressionKind::Binary {
                operator,
                left,
                right,
            } if !matches!(operator, Binary::Arithmetic(_) | Binary::Concatenate) => {
                let left = self.operand(*left)?;
                let right = self.operand(*right)?;
                self.compare(*operator, when, left, right);
                vec![self.jump()]
            }
            _ => {
                let register = self.any(id)?;
                self.emit(Op::Test {
                    register,
                    expected: when,
                });
                vec![self.jump()]
            }
        };
        self.line = outer_line;
        self.release(free);
        self.nesting -= 1;
        Ok(jumps)
    }

    fn compare(&mut self, operator: Binary, expected: bool, left: Operand, right: Operand) {
        let (left, right) = match operator {
            Binary::Greater | Binary::GreaterOrEqual => (right, left),
            _ => (left, right),
        };
        let op = match operator {
            Binary::Equal => Op::Equal {
                expected,
                left,
                right,
            },
            Binary::NotEqual => Op::Equal {
                expected: !expected,
                left,
                right,
            },
            Binary::Less | Binary::Greater => Op::Less {
                expected,
                left,
                right,
            },
            _ => Op::LessOrEqual {
                expected,
                left,
                right,
            },
        };
        self.emit(op);
    }
}

/// Rounds a constructor's capacity up to three significant bits and an exponent, as PUC Lua does.
/// The capacity affects the order of `pairs`.
fn rounded_room(count: usize) -> usize {
    let (mut mantissa, mut exponent) = (count, 0);
    while mantissa >= 16 {
        mantissa = mantissa.div_ceil(2);
        exponent += 1;
    }
    mantissa << exponent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_rounded_up() {
        let rounded = [0, 7, 15, 16, 17, 31, 33, 1_000].map(rounded_room);
        assert_eq!(rounded, [0, 7, 15, 16, 18, 32, 36, 1_024]);
    }
}
