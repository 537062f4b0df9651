//! Compiles a syntax tree to instructions.
//!
//! Local variables live in the lowest registers of their function, temporary values above them.
//! Each method frees the registers that it uses, except those that hold its result.

mod expressions;
mod statements;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::code::{
    CaptureSource, Constant, NameKind, Op, Operand, OperandName, Prototype, Register,
};
use crate::syntax::SyntaxError;
use crate::syntax::tree::{ExpressionId, ExpressionKind, FunctionBody, Name, OldVarargs, Tree};

/// The register limit per function, as in PUC Lua.
const REGISTERS_MAX: usize = 250;
const LOCALS_MAX: usize = 200;
const CAPTURES_MAX: usize = 60;
/// The nesting limit for expressions. The parser's limit is lower, but does not cover chains such
/// as `a == b == c …`.
const NESTING_MAX: u32 = 220;

/// Compiles a program. `source` is its name in errors.
pub(crate) fn compile(tree: &Tree, source: &str) -> Result<Arc<Prototype>, SyntaxError> {
    let mut compiler = Compiler {
        tree,
        source: source.into(),
        functions: Vec::new(),
        line: 1,
        nesting: 0,
    };
    compiler.function(&tree.main)
}

struct Compiler<'a> {
    tree: &'a Tree,
    source: Arc<str>,
    /// The functions being compiled, innermost last.
    functions: Vec<FunctionState>,
    /// The current source line.
    line: u32,
    nesting: u32,
}

/// A function that is being compiled.
#[derive(Default)]
struct FunctionState {
    first_line: u32,
    code: Vec<Op>,
    lines: Vec<u32>,
    constants: Vec<Constant>,
    constant_places: BTreeMap<ConstantKey, u32>,
    functions: Vec<Arc<Prototype>>,
    captures: Vec<CaptureSource>,
    names: Vec<OperandName>,
    /// The variables in scope, indexed by register.
    locals: Vec<Local>,
    scopes: Vec<Scope>,
    /// The first register that is not in use.
    free: usize,
    registers: usize,
}

struct Local {
    name: Name,
    /// An inner function uses the variable.
    is_captured: bool,
}

/// A block of statements.
struct Scope {
    /// The number of variables declared outside the block.
    locals: usize,
    /// For the body of a loop: the jumps of its `break`s.
    breaks: Option<Vec<usize>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ConstantKey {
    Nil,
    Boolean(bool),
    Number(u64),
    String(Name),
}

/// The location of a variable.
#[derive(Clone, Copy)]
enum Variable {
    Local(Register),
    Capture(u8),
    Global,
}

impl Compiler<'_> {
    fn function(&mut self, body: &FunctionBody) -> Result<Arc<Prototype>, SyntaxError> {
        self.functions.push(FunctionState {
            first_line: body.line,
            ..FunctionState::default()
        });
        let outer_line = std::mem::replace(&mut self.line, body.line);
        for name in &body.parameters {
            self.reserve(1)?;
            self.declare(name)?;
        }
        if let Some(old_varargs) = body.old_varargs {
            let to = self.reserve(1)?;
            self.emit(match old_varargs {
                OldVarargs::Table => Op::VarargsTable { to },
                OldVarargs::Unused => Op::Nil { to, count: 1 },
            });
            self.declare(&Name::from(&b"arg"[..]))?;
        }
        self.enter_scope(false);
        self.statements(&body.block)?;
        self.line = body.last_line;
        self.leave_scope();
        self.emit(Op::Return { first: 0, count: 0 });
        self.line = outer_line;
        let state = self.functions.pop().unwrap_or_default();
        Ok(Arc::new(Prototype {
            code: state.code,
            lines: state.lines,
            constants: state.constants,
            functions: state.functions,
            captures: state.captures,
            parameters: body.parameters.len() as u8,
            is_vararg: body.is_vararg,
            registers: state.registers.max(2) as u8,
            source: Arc::clone(&self.source),
            names: state.names,
        }))
    }

    /// Returns the innermost function. [`Compiler::function`] has always pushed one.
    fn state(&mut self) -> &mut FunctionState {
        let last = self.functions.len() - 1;
        &mut self.functions[last]
    }

    fn error(&self, message: &str) -> SyntaxError {
        SyntaxError(format!("{}:{}: {message}", self.source, self.line))
    }

    fn too_many(&mut self, max: usize, what: &str) -> SyntaxError {
        let message = match self.state().first_line {
            0 => format!("main function has more than {max} {what}"),
            line => format!("function at line {line} has more than {max} {what}"),
        };
        self.error(&message)
    }

    fn emit(&mut self, op: Op) -> usize {
        let line = self.line;
        let state = self.state();
        state.code.push(op);
        state.lines.push(line);
        state.code.len() - 1
    }

    /// Returns the index of the next instruction.
    fn here(&mut self) -> usize {
        self.state().code.len()
    }

    /// Emits a jump. [`Compiler::patch`] sets its distance later.
    fn jump(&mut self) -> usize {
        self.emit(Op::Jump { distance: 0 })
    }

    fn jump_back(&mut self, target: usize) {
        let jump = self.jump();
        self.patch(&[jump], target);
    }

    /// Makes jumps and loop instructions go to `target`.
    fn patch(&mut self, jumps: &[usize], target: usize) {
        for &jump in jumps {
            let to_target = target as i32 - (jump as i32 + 1);
            match &mut self.state().code[jump] {
                Op::Jump { distance }
                | Op::ForPrepare { distance, .. }
                | Op::ForLoop { distance, .. }
                | Op::ForTest { distance, .. } => *distance = to_target,
                other => unreachable!("{other:?} does not jump"),
            }
        }
    }

    fn patch_here(&mut self, jumps: &[usize]) {
        let here = self.here();
        self.patch(jumps, here);
    }

    /// Takes the next `count` registers and returns the first.
    fn reserve(&mut self, count: usize) -> Result<Register, SyntaxError> {
        let state = self.state();
        let first = state.free;
        state.free += count;
        state.registers = state.registers.max(state.free + 1);
        match state.free > REGISTERS_MAX {
            true => Err(self.error("function or expression too complex")),
            false => Ok(first as Register),
        }
    }

    /// Frees register `first` and all above it.
    fn release(&mut self, first: Register) {
        self.state().free = usize::from(first);
    }

    fn next_register(&mut self) -> Register {
        self.state().free as Register
    }

    /// Declares a variable. Its value must already be in the register after the last variable.
    fn declare(&mut self, name: &Name) -> Result<(), SyntaxError> {
        let state = self.state();
        state.locals.push(Local {
            name: name.clone(),
            is_captured: false,
        });
        match state.locals.len() > LOCALS_MAX {
            true => Err(self.too_many(LOCALS_MAX, "local variables")),
            false => Ok(()),
        }
    }

    fn enter_scope(&mut self, is_loop: bool) {
        let state = self.state();
        state.scopes.push(Scope {
            locals: state.locals.len(),
            breaks: is_loop.then(Vec::new),
        });
    }

    /// Leaves a scope, and its variables with it. Returns the jumps of its `break`s.
    fn leave_scope(&mut self) -> Vec<usize> {
        let Some(scope) = self.state().scopes.pop() else {
            return Vec::new();
        };
        self.close_captured(scope.locals);
        let state = self.state();
        state.locals.truncate(scope.locals);
        state.free = scope.locals;
        scope.breaks.unwrap_or_default()
    }

    /// Closes the captured variables in register `first` and above.
    fn close_captured(&mut self, first: usize) {
        let locals = &self.state().locals[first..];
        if locals.iter().any(|local| local.is_captured) {
            self.emit(Op::Close {
                from: first as Register,
            });
        }
    }

    fn constant(&mut self, constant: &Constant) -> u32 {
        let key = match constant {
            Constant::Nil => ConstantKey::Nil,
            Constant::Boolean(boolean) => ConstantKey::Boolean(*boolean),
            Constant::Number(number) => ConstantKey::Number(number.to_bits()),
            Constant::String(text) => ConstantKey::String(text.clone()),
        };
        let state = self.state();
        let next = state.constants.len() as u32;
        let place = *state.constant_places.entry(key).or_insert(next);
        if place == next {
            state.constants.push(constant.clone());
        }
        place
    }

    fn string_constant(&mut self, text: &Name) -> u32 {
        self.constant(&Constant::String(text.clone()))
    }

    /// A constant string as an operand, loaded into a register if there are too many constants.
    fn string_operand(&mut self, text: &Name) -> Result<Operand, SyntaxError> {
        let index = self.string_constant(text);
        match Operand::constant(index) {
            Some(operand) => Ok(operand),
            None => {
                let to = self.reserve(1)?;
                self.emit(Op::Constant { to, index });
                Ok(Operand::register(to))
            }
        }
    }

    fn variable(&mut self, name: &Name) -> Result<Variable, SyntaxError> {
        let level = self.functions.len() - 1;
        if let Some(register) = self.functions[level].find_local(name) {
            return Ok(Variable::Local(register));
        }
        let capture = self.capture(level, name)?;
        Ok(capture.map_or(Variable::Global, Variable::Capture))
    }

    /// Returns the index under which the function at `level` captures an enclosing function's
    /// variable.
    fn capture(&mut self, level: usize, name: &Name) -> Result<Option<u8>, SyntaxError> {
        let Some(outer) = level.checked_sub(1) else {
            return Ok(None);
        };
        let source = match self.functions[outer].find_local(name) {
            Some(register) => {
                self.functions[outer].locals[usize::from(register)].is_captured = true;
                CaptureSource::Register(register)
            }
            None => match self.capture(outer, name)? {
                Some(index) => CaptureSource::Capture(index),
                None => return Ok(None),
            },
        };
        let captures = &mut self.functions[level].captures;
        let known = captures.iter().position(|known| *known == source);
        let index = known.unwrap_or_else(|| {
            captures.push(source);
            captures.len() - 1
        });
        match index >= CAPTURES_MAX {
            true => Err(self.too_many(CAPTURES_MAX, "upvalues")),
            false => Ok(Some(index as u8)),
        }
    }

    /// Records the name of the expression in a register, for errors of the next instruction.
    fn note(&mut self, expression: ExpressionId, register: Register) -> Result<(), SyntaxError> {
        let tree = self.tree;
        let (kind, name) = match tree.kind(expression) {
            ExpressionKind::Name(name) => match self.variable(name)? {
                Variable::Local(_) => (NameKind::Local, Some(name)),
                Variable::Capture(_) => (NameKind::Capture, Some(name)),
                Variable::Global => (NameKind::Global, Some(name)),
            },
            ExpressionKind::Index { key, .. } => match tree.kind(*key) {
                ExpressionKind::String(name) => (NameKind::Field, Some(name)),
                _ => (NameKind::Field, None),
            },
            _ => return Ok(()),
        };
        self.note_name(register, kind, name);
        Ok(())
    }

    fn note_name(&mut self, register: Register, kind: NameKind, name: Option<&Name>) {
        let state = self.state();
        state.names.push(OperandName {
            instruction: state.code.len() as u32,
            register,
            kind,
            name: name.cloned(),
        });
    }
}

impl FunctionState {
    fn find_local(&self, name: &Name) -> Option<Register> {
        let place = self.locals.iter().rposition(|local| local.name == *name);
        place.map(|place| place as Register)
    }
}
