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
use crate::syntax::tree::{ExpressionId, ExpressionKind, FunctionBody, Name, OldVarargs, Tree};
use crate::syntax::{SyntaxError, parse};
use crate::vm::{Stop, Vm};
use crate::{Rules, cost};

/// The most tokens of a source under the metered rules. Compiling cannot pause, so this bounds its
/// time and memory. A string is one token, whatever its length.
const TOKENS_MAX: usize = 1_000_000;

/// The most bytes that compiling needs for a token, and for a byte of the source.
const TOKEN_SCRATCH_BYTES: usize = 256;
const SOURCE_SCRATCH_BYTES: usize = 8;

/// The bytes of compiled code for a token, and for a whole program.
const TOKEN_BYTES: usize = 96;
const PROGRAM_BYTES: usize = 1_024;

/// The register limit per function, as in PUC Lua.
const REGISTERS_MAX: usize = 250;
const LOCALS_MAX: usize = 200;
const CAPTURES_MAX: usize = 60;
/// The nesting limit for expressions. The parser's limit is lower, but does not cover chains such
/// as `a == b == c …`.
const NESTING_MAX: u32 = 220;

/// Compiles a program outside of a run. `source` is its name in errors.
pub(crate) fn compile(text: &[u8], source: &str, rules: Rules) -> Compiled {
    compile_within(text, source, &mut tokens_max(rules))
}

/// Compiles a program, and charges the machine's run for the work. Also returns the bytes of the code.
pub(crate) fn compile_charged(
    vm: &Vm,
    text: &[u8],
    source: &str,
) -> Result<(Compiled, usize), Stop> {
    let meter = &vm.heap.meter;
    let source_bytes = PROGRAM_BYTES + text.len() * SOURCE_SCRATCH_BYTES;
    meter.fit(source_bytes)?;
    let affordable = (meter.room() - source_bytes) / TOKEN_SCRATCH_BYTES;
    let allowed = affordable.min(tokens_max(meter.rules));
    let mut left = allowed;
    let compiled = compile_within(text, source, &mut left);
    let tokens = allowed - left;
    meter.charge((4 + tokens) as u64 * cost::TOKEN + cost::digesting(text.len()));
    match compiled {
        Err(_) if tokens == affordable => Err(Stop::Memory),
        Err(_) => Ok((compiled, 0)),
        Ok(_) => Ok((compiled, PROGRAM_BYTES + text.len() + tokens * TOKEN_BYTES)),
    }
}

type Compiled = Result<Arc<Prototype>, SyntaxError>;

fn tokens_max(rules: Rules) -> usize {
    match rules {
        Rules::Coarse => usize::MAX,
        Rules::Metered => TOKENS_MAX,
    }
}

fn compile_within(text: &[u8], source: &str, tokens_left: &mut usize) -> Compiled {
    let tree = parse(text, source, tokens_left)?;
    let mut compiler = Compiler {
        tree: &tree,
        source: source.into(),
        functions: Vec::new(),
        declared: BTreeMap::new(),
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
    /// The variables in scope by name, innermost last.
    declared: BTreeMap<Name, Vec<Place>>,
    /// The current source line.
    line: u32,
    nesting: u32,
}

/// A local variable: the level of its function, and its register there.
type Place = (usize, Register);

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
    /// The variable behind each of `captures`.
    captured: Vec<Place>,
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
        self.forget_locals(0);
        let state = self.functions.pop().unwrap_or_default();
        Ok(Arc::new(Prototype {
            code: state.code.into(),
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
        let place = (
            self.functions.len() - 1,
            self.state().locals.len() as Register,
        );
        self.declared.entry(name.clone()).or_default().push(place);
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
        self.forget_locals(scope.locals);
        self.state().free = scope.locals;
        scope.breaks.unwrap_or_default()
    }

    /// Removes the variables in register `first` and above.
    fn forget_locals(&mut self, first: usize) {
        for local in self.state().locals.split_off(first) {
            self.declared.get_mut(&local.name).and_then(Vec::pop);
        }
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
        match self.declared.get(name).and_then(|places| places.last()) {
            None => Ok(Variable::Global),
            Some(&(owner, register)) if owner == level => Ok(Variable::Local(register)),
            Some(&place) => self.capture(level, place).map(Variable::Capture),
        }
    }

    /// Returns the index under which the function at `level` captures an enclosing function's
    /// variable.
    fn capture(&mut self, level: usize, place: Place) -> Result<u8, SyntaxError> {
        let captured = &self.functions[level].captured;
        if let Some(index) = captured.iter().position(|known| *known == place) {
            return Ok(index as u8);
        }
        let (owner, register) = place;
        let source = match owner + 1 == level {
            true => {
                self.functions[owner].locals[usize::from(register)].is_captured = true;
                CaptureSource::Register(register)
            }
            false => CaptureSource::Capture(self.capture(level - 1, place)?),
        };
        let state = &mut self.functions[level];
        state.captures.push(source);
        state.captured.push(place);
        match state.captures.len() {
            count if count > CAPTURES_MAX => Err(self.too_many(CAPTURES_MAX, "upvalues")),
            count => Ok(count as u8 - 1),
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
