//! Compiled Lua functions: instructions for a register machine.

use std::sync::Arc;

/// A register, relative to the running function's base.
pub(crate) type Register = u8;

/// The number of registers that an instruction can name.
pub(crate) const REGISTER_COUNT: usize = 1 << Register::BITS;

/// An operand: a register, or a constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Operand(u16);

impl Operand {
    const CONSTANT: u16 = 1 << 15;

    pub(crate) fn register(register: Register) -> Operand {
        Operand(u16::from(register))
    }

    /// Returns `None` if the index does not fit in an operand. The constant then needs a register.
    pub(crate) fn constant(index: u32) -> Option<Operand> {
        let index = u16::try_from(index).ok()?;
        (index < Self::CONSTANT).then_some(Operand(index | Self::CONSTANT))
    }

    /// Returns the operand's value. `registers` has at most [`REGISTER_COUNT`] elements, so one
    /// comparison both checks the bounds and recognizes a constant.
    #[inline(always)]
    pub(crate) fn select<'a, T>(self, registers: &'a [T], constants: &'a [T]) -> &'a T {
        let at = usize::from(self.0);
        match registers.get(at) {
            Some(register) => register,
            None => &constants[at.wrapping_sub(usize::from(Self::CONSTANT))],
        }
    }

    pub(crate) fn unpack(self) -> Result<Register, usize> {
        match self.0 & Self::CONSTANT {
            0 => Ok(self.0 as Register),
            _ => Err(usize::from(self.0 & !Self::CONSTANT)),
        }
    }
}

/// A value count that is known only at run time: all values up to the top of the stack.
pub(crate) const OPEN: u16 = u16::MAX;

/// An instruction. `to` is the register that takes the result.
///
/// Jump distances are relative to the next instruction.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub(crate) enum Op {
    Move {
        to: Register,
        from: Register,
    },
    Constant {
        to: Register,
        index: u32,
    },
    Nil {
        to: Register,
        count: u8,
    },
    Boolean {
        to: Register,
        value: bool,
        skips: bool,
    },
    GetCapture {
        to: Register,
        index: u8,
    },
    SetCapture {
        from: Register,
        index: u8,
    },
    GetGlobal {
        to: Register,
        name: u32,
    },
    SetGlobal {
        from: Register,
        name: u32,
    },
    GetIndex {
        to: Register,
        table: Register,
        key: Operand,
    },
    SetIndex {
        table: Register,
        key: Operand,
        value: Operand,
    },
    NewTable {
        to: Register,
        array: u16,
        hash: u16,
    },
    /// Puts the method into `to` and the object after it.
    Method {
        to: Register,
        object: Register,
        name: Operand,
    },
    // Each operator is an instruction, which saves the machine a second jump.
    Add(Calculation),
    Subtract(Calculation),
    Multiply(Calculation),
    Divide(Calculation),
    Modulo(Calculation),
    Power(Calculation),
    Negate {
        to: Register,
        from: Register,
    },
    Not {
        to: Register,
        from: Register,
    },
    Length {
        to: Register,
        from: Register,
    },
    /// Joins the registers `first..=last`.
    Concatenate {
        to: Register,
        first: Register,
        last: Register,
    },
    Jump {
        distance: i32,
    },
    /// These three skip the next instruction, a jump, unless the comparison yields `expected`.
    Equal {
        expected: bool,
        left: Operand,
        right: Operand,
    },
    Less {
        expected: bool,
        left: Operand,
        right: Operand,
    },
    LessOrEqual {
        expected: bool,
        left: Operand,
        right: Operand,
    },
    /// Skips the next instruction, a jump, unless the register's truth is `expected`.
    Test {
        register: Register,
        expected: bool,
    },
    /// Calls `function` with the values after it; results begin at `function`.
    Call {
        function: Register,
        arguments: u16,
        results: u16,
    },
    TailCall {
        function: Register,
        arguments: u16,
    },
    Return {
        first: Register,
        count: u16,
    },
    /// A numeric loop has its index, limit and step at `base`, and its variable after them.
    ForPrepare {
        base: Register,
        distance: i32,
    },
    ForLoop {
        base: Register,
        distance: i32,
    },
    /// A generic loop has its function, state and control variable at `base`, and its variables
    /// after them.
    ForCall {
        base: Register,
        variables: u8,
    },
    ForTest {
        base: Register,
        distance: i32,
    },
    /// Stores the `count` registers after `table` in it, starting at index `first`.
    SetList {
        table: Register,
        count: u16,
        first: u32,
    },
    Closure {
        to: Register,
        index: u32,
    },
    /// Closes the captured variables in register `from` and above.
    Close {
        from: Register,
    },
    Varargs {
        to: Register,
        count: u16,
    },
    /// Puts the varargs into a new table, with their count as `n`.
    VarargsTable {
        to: Register,
    },
}

/// The operands of an arithmetic instruction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Calculation {
    pub(crate) to: Register,
    pub(crate) left: Operand,
    pub(crate) right: Operand,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Constant {
    Nil,
    Boolean(bool),
    Number(f64),
    String(Arc<[u8]>),
}

/// The location of a captured variable (an upvalue) when its closure is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CaptureSource {
    /// A register of the enclosing function.
    Register(Register),
    /// A capture of the enclosing function.
    Capture(u8),
}

/// The code of a function.
#[derive(Debug)]
pub(crate) struct Prototype {
    pub(crate) code: Arc<[Op]>,
    /// The source line of each instruction.
    pub(crate) lines: Vec<u32>,
    pub(crate) constants: Vec<Constant>,
    pub(crate) functions: Vec<Arc<Prototype>>,
    pub(crate) captures: Vec<CaptureSource>,
    pub(crate) parameters: u8,
    pub(crate) is_vararg: bool,
    /// The number of registers.
    pub(crate) registers: u8,
    /// The source name shown in errors.
    pub(crate) source: Arc<str>,
    /// Operand names for errors, in instruction order.
    pub(crate) names: Vec<OperandName>,
}

/// The name of a register's value at one instruction.
#[derive(Clone, Debug)]
pub(crate) struct OperandName {
    pub(crate) instruction: u32,
    pub(crate) register: Register,
    pub(crate) kind: NameKind,
    /// `None` is shown as `?`.
    pub(crate) name: Option<Arc<[u8]>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameKind {
    Local,
    Capture,
    Global,
    Field,
    Method,
}

impl NameKind {
    /// The word in front of the name in errors.
    pub(crate) fn word(self) -> &'static str {
        match self {
            NameKind::Local => "local",
            NameKind::Capture => "upvalue",
            NameKind::Global => "global",
            NameKind::Field => "field",
            NameKind::Method => "method",
        }
    }
}

impl Prototype {
    /// Returns the name of a register's value at an instruction.
    pub(crate) fn name_of(&self, instruction: usize, register: Register) -> Option<&OperandName> {
        let at = instruction as u32;
        let first = self.names.partition_point(|name| name.instruction < at);
        let mut here = self.names[first..].iter();
        here.by_ref()
            .take_while(|name| name.instruction == at)
            .find(|name| name.register == register)
    }

    pub(crate) fn line(&self, instruction: usize) -> u32 {
        self.lines.get(instruction).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instruction_takes_eight_bytes() {
        assert_eq!(size_of::<Op>(), 8);
    }
}
