//! Code for statements.

use std::collections::BTreeSet;

use super::{Compiler, Variable};
use crate::code::{OPEN, Op, Operand, Register};
use crate::syntax::SyntaxError;
use crate::syntax::tree::{Block, ExpressionId, ExpressionKind, Name, StatementKind};

/// The hidden variables of a `for` loop.
const LOOP_STATE: usize = 3;

/// The target of an assignment.
enum Target {
    Variable(Variable, Name),
    Index {
        table: Register,
        key: Operand,
        /// The expression of the table, for errors.
        object: ExpressionId,
    },
}

impl Compiler<'_> {
    pub(super) fn statements(&mut self, block: &Block) -> Result<(), SyntaxError> {
        for statement in block {
            self.line = statement.line;
            self.statement(&statement.kind)?;
            let locals = self.state().locals.len();
            self.state().free = locals;
        }
        Ok(())
    }

    fn block(&mut self, block: &Block) -> Result<(), SyntaxError> {
        self.enter_scope(false);
        self.statements(block)?;
        self.leave_scope();
        Ok(())
    }

    fn statement(&mut self, kind: &StatementKind) -> Result<(), SyntaxError> {
        match kind {
            StatementKind::Local { names, values } => {
                self.exact_list(values, names.len())?;
                names.iter().try_for_each(|name| self.declare(name))
            }
            StatementKind::LocalFunction { name, function } => {
                // The function can call itself, so the variable comes first.
                let to = self.reserve(1)?;
                self.declare(name)?;
                self.to(*function, to)
            }
            StatementKind::Assign { targets, values } => match (&targets[..], &values[..]) {
                ([target], [value]) => self.assign_one(*target, *value),
                _ => self.assign_several(targets, values),
            },
            StatementKind::Call(call) => self.chain(*call, 0, None).map(drop),
            StatementKind::Do(block) => self.block(block),
            StatementKind::While { condition, block } => {
                let start = self.here();
                let exits = self.jump_if(*condition, false)?;
                self.enter_scope(true);
                self.statements(block)?;
                let breaks = self.leave_scope();
                self.jump_back(start);
                self.patch_here(&exits);
                self.patch_here(&breaks);
                Ok(())
            }
            StatementKind::Repeat { block, condition } => self.repeat(block, *condition),
            StatementKind::If {
                branches,
                otherwise,
            } => self.branches(branches, otherwise.as_ref()),
            StatementKind::NumericFor {
                name,
                start,
                limit,
                step,
                block,
            } => {
                let base = self.next(*start)?;
                self.next(*limit)?;
                match step {
                    Some(step) => self.next(*step)?,
                    None => {
                        let to = self.reserve(1)?;
                        let index = self.constant(&crate::code::Constant::Number(1.0));
                        self.emit(Op::Constant { to, index });
                        to
                    }
                };
                let distance = 0;
                let prepare = self.emit(Op::ForPrepare { base, distance });
                let breaks = self.loop_body(base, std::slice::from_ref(name), block)?;
                let step = self.emit(Op::ForLoop { base, distance });
                self.patch(&[prepare], step);
                self.patch(&[step], prepare + 1);
                self.patch_here(&breaks);
                Ok(())
            }
            StatementKind::GenericFor {
                names,
                values,
                block,
            } => {
                let line = self.line;
                let base = self.exact_list(values, LOOP_STATE)?;
                let enter = self.jump();
                let start = self.here();
                let breaks = self.loop_body(base, names, block)?;
                self.patch_here(&[enter]);
                self.line = line;
                let variables = names.len() as u8;
                self.emit(Op::ForCall { base, variables });
                let distance = 0;
                let test = self.emit(Op::ForTest { base, distance });
                self.patch(&[test], start);
                self.patch_here(&breaks);
                Ok(())
            }
            StatementKind::Return(values) => self.return_values(values),
            StatementKind::Break => {
                let scopes = &self.state().scopes;
                let loop_at = scopes.iter().rposition(|scope| scope.breaks.is_some());
                let Some(loop_at) = loop_at else {
                    return Err(self.error("no loop to break"));
                };
                let first = scopes[loop_at].locals;
                self.close_captured(first);
                let jump = self.jump();
                if let Some(breaks) = &mut self.state().scopes[loop_at].breaks {
                    breaks.push(jump);
                }
                Ok(())
            }
        }
    }

    fn branches(
        &mut self,
        branches: &[(ExpressionId, Block)],
        otherwise: Option<&Block>,
    ) -> Result<(), SyntaxError> {
        let mut ends = Vec::new();
        for (at, (condition, block)) in branches.iter().enumerate() {
            let exits = self.jump_if(*condition, false)?;
            self.block(block)?;
            if at + 1 < branches.len() || otherwise.is_some() {
                ends.push(self.jump());
            }
            self.patch_here(&exits);
        }
        if let Some(block) = otherwise {
            self.block(block)?;
        }
        self.patch_here(&ends);
        Ok(())
    }

    /// Compiles the body of a `for` loop. The loop's state starts at register `base`.
    fn loop_body(
        &mut self,
        base: Register,
        names: &[Name],
        block: &Block,
    ) -> Result<Vec<usize>, SyntaxError> {
        self.enter_scope(true);
        let hidden = Name::from(&b"(for state)"[..]);
        for _ in 0..LOOP_STATE {
            self.declare(&hidden)?;
        }
        self.enter_scope(false);
        self.release(base + LOOP_STATE as Register);
        self.reserve(names.len())?;
        names.iter().try_for_each(|name| self.declare(name))?;
        self.statements(block)?;
        self.leave_scope();
        Ok(self.leave_scope())
    }

    /// The condition of `repeat` sees the variables of its block.
    fn repeat(&mut self, block: &Block, condition: ExpressionId) -> Result<(), SyntaxError> {
        let start = self.here();
        self.enter_scope(true);
        self.enter_scope(false);
        self.statements(block)?;
        let first = self.state().scopes.last().map_or(0, |scope| scope.locals);
        let exits = self.jump_if(condition, true)?;
        self.close_captured(first);
        self.jump_back(start);
        self.patch_here(&exits);
        self.leave_scope();
        let breaks = self.leave_scope();
        self.patch_here(&breaks);
        Ok(())
    }

    fn return_values(&mut self, values: &[ExpressionId]) -> Result<(), SyntaxError> {
        let tree = self.tree;
        if let [value] = values {
            if let ExpressionKind::Call { .. } | ExpressionKind::Method { .. } = tree.kind(*value) {
                self.chain(*value, OPEN, None)?;
                // A tail call.
                let last = self.here() - 1;
                if let Op::Call {
                    function,
                    arguments,
                    ..
                } = self.state().code[last]
                {
                    self.state().code[last] = Op::TailCall {
                        function,
                        arguments,
                    };
                    // Library functions return here even from a tail call.
                    self.emit(Op::Return {
                        first: function,
                        count: OPEN,
                    });
                }
                return Ok(());
            }
            if !matches!(tree.kind(*value), ExpressionKind::Varargs) {
                let first = self.any(*value)?;
                self.emit(Op::Return { first, count: 1 });
                return Ok(());
            }
        }
        let first = self.next_register();
        let count = self.open_list(values)?;
        self.emit(Op::Return { first, count });
        Ok(())
    }

    fn assign_one(&mut self, target: ExpressionId, value: ExpressionId) -> Result<(), SyntaxError> {
        match self.target(target)? {
            Target::Variable(Variable::Local(register), _) => self.to(value, register),
            Target::Variable(variable, name) => {
                let from = self.any(value)?;
                self.store_variable(variable, &name, from);
                Ok(())
            }
            Target::Index { table, key, object } => {
                let value = self.operand(value)?;
                self.note(object, table)?;
                self.emit(Op::SetIndex { table, key, value });
                Ok(())
            }
        }
    }

    fn assign_several(
        &mut self,
        targets: &[ExpressionId],
        values: &[ExpressionId],
    ) -> Result<(), SyntaxError> {
        let mut found = Vec::new();
        for target in targets {
            found.push(self.target(*target)?);
        }
        self.keep_assigned_variables(&mut found)?;
        let first = self.exact_list(values, targets.len())?;
        for (at, target) in found.into_iter().enumerate().rev() {
            let from = first + at as Register;
            match target {
                Target::Variable(variable, name) => self.store_variable(variable, &name, from),
                Target::Index { table, key, object } => {
                    self.note(object, table)?;
                    let value = Operand::register(from);
                    self.emit(Op::SetIndex { table, key, value });
                }
            }
        }
        Ok(())
    }

    /// Copies variables that are both assigned and indexed. In `t, t[i] = …` the index must use the
    /// old values.
    fn keep_assigned_variables(&mut self, targets: &mut [Target]) -> Result<(), SyntaxError> {
        let assigned: BTreeSet<Register> = targets
            .iter()
            .filter_map(|target| match target {
                Target::Variable(Variable::Local(register), _) => Some(*register),
                _ => None,
            })
            .collect();
        for target in targets {
            let Target::Index { table, key, .. } = target else {
                continue;
            };
            if assigned.contains(table) {
                let to = self.reserve(1)?;
                self.emit(Op::Move { to, from: *table });
                *table = to;
            }
            if let Ok(from) = key.unpack()
                && assigned.contains(&from)
            {
                let to = self.reserve(1)?;
                self.emit(Op::Move { to, from });
                *key = Operand::register(to);
            }
        }
        Ok(())
    }

    fn target(&mut self, id: ExpressionId) -> Result<Target, SyntaxError> {
        let tree = self.tree;
        match tree.kind(id) {
            ExpressionKind::Name(name) => Ok(Target::Variable(self.variable(name)?, name.clone())),
            ExpressionKind::Index { object, key } => {
                let table = self.any(*object)?;
                let key = self.operand(*key)?;
                let object = *object;
                Ok(Target::Index { table, key, object })
            }
            _ => Err(self.error("syntax error")),
        }
    }

    fn store_variable(&mut self, variable: Variable, name: &Name, from: Register) {
        let op = match variable {
            Variable::Local(to) if to == from => return,
            Variable::Local(to) => Op::Move { to, from },
            Variable::Capture(index) => Op::SetCapture { from, index },
            Variable::Global => Op::SetGlobal {
                from,
                name: self.string_constant(name),
            },
        };
        self.emit(op);
    }
}
