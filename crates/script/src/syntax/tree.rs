//! The syntax tree.
//!
//! Expressions are stored in one list and refer to each other by index. A chain such as `a + b + c
//! …` can be as long as the source. Walking or dropping it as a tree of boxes could overflow the
//! stack.

use std::sync::Arc;

use crate::code::Arithmetic;

pub(crate) type Name = Arc<[u8]>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExpressionId(pub(crate) u32);

#[derive(Debug)]
pub(crate) struct Expression {
    pub(crate) kind: ExpressionKind,
    pub(crate) line: u32,
}

#[derive(Debug)]
pub(crate) enum ExpressionKind {
    Nil,
    Boolean(bool),
    Number(f64),
    String(Name),
    Varargs,
    Function(Box<FunctionBody>),
    Name(Name),
    Index {
        object: ExpressionId,
        key: ExpressionId,
    },
    Call {
        function: ExpressionId,
        arguments: Vec<ExpressionId>,
    },
    Method {
        object: ExpressionId,
        name: Name,
        arguments: Vec<ExpressionId>,
    },
    Table(Vec<Item>),
    /// Truncates several values to one.
    Parentheses(ExpressionId),
    Negate(ExpressionId),
    Not(ExpressionId),
    Length(ExpressionId),
    Binary {
        operator: Binary,
        left: ExpressionId,
        right: ExpressionId,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binary {
    Arithmetic(Arithmetic),
    Concatenate,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    And,
    Or,
}

/// An entry of a table constructor.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Item {
    Element(ExpressionId),
    Field {
        key: ExpressionId,
        value: ExpressionId,
    },
}

#[derive(Debug)]
pub(crate) struct FunctionBody {
    pub(crate) parameters: Vec<Name>,
    pub(crate) is_vararg: bool,
    /// The variable `arg`, if the function has one.
    pub(crate) old_varargs: Option<OldVarargs>,
    pub(crate) block: Block,
    /// The line of `function`; 0 for the main program.
    pub(crate) line: u32,
    pub(crate) last_line: u32,
}

/// Lua 5.0's variable `arg`, which holds the varargs of a function declared with `...`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OldVarargs {
    /// The function uses `...` itself, so that `arg` is nil.
    Unused,
    Table,
}

pub(crate) type Block = Vec<Statement>;

#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) kind: StatementKind,
    pub(crate) line: u32,
}

#[derive(Debug)]
pub(crate) enum StatementKind {
    Local {
        names: Vec<Name>,
        values: Vec<ExpressionId>,
    },
    LocalFunction {
        name: Name,
        function: ExpressionId,
    },
    Assign {
        targets: Vec<ExpressionId>,
        values: Vec<ExpressionId>,
    },
    Call(ExpressionId),
    Do(Block),
    While {
        condition: ExpressionId,
        block: Block,
    },
    Repeat {
        block: Block,
        condition: ExpressionId,
    },
    /// Conditions with their blocks, and the block of `else`.
    If {
        branches: Vec<(ExpressionId, Block)>,
        otherwise: Option<Block>,
    },
    NumericFor {
        name: Name,
        start: ExpressionId,
        limit: ExpressionId,
        step: Option<ExpressionId>,
        block: Block,
    },
    GenericFor {
        names: Vec<Name>,
        values: Vec<ExpressionId>,
        block: Block,
    },
    Return(Vec<ExpressionId>),
    Break,
}

/// A whole program.
#[derive(Debug)]
pub(crate) struct Tree {
    pub(crate) expressions: Vec<Expression>,
    pub(crate) main: FunctionBody,
}

impl Tree {
    pub(crate) fn expression(&self, id: ExpressionId) -> &Expression {
        &self.expressions[id.0 as usize]
    }

    pub(crate) fn kind(&self, id: ExpressionId) -> &ExpressionKind {
        &self.expression(id).kind
    }
}
