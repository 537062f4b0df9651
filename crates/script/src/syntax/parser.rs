//! Tokens to a syntax tree.

use super::SyntaxError;
use super::lexer::{Lexer, Token};
use super::tree::{
    Binary, Block, Expression, ExpressionId, ExpressionKind, FunctionBody, Item, Name, OldVarargs,
    Statement, StatementKind, Tree,
};
use crate::code::Arithmetic;

/// The nesting limit for blocks, functions and expressions.
const NESTING_MAX: u32 = 200;

/// The priority of unary operators, above that of all binary ones but `^`.
const UNARY_PRIORITY: u8 = 8;

/// Parses a program. `name` is the name of the source in errors. Each token is subtracted from
/// `tokens_left`, and parsing fails when none are left.
pub(crate) fn parse(text: &[u8], name: &str, tokens_left: &mut usize) -> Result<Tree, SyntaxError> {
    let mut lexer = Lexer::new(text, name, tokens_left);
    let token = lexer.next()?;
    let mut parser = Parser {
        token_range: lexer.token_range(),
        line: lexer.line,
        lexer,
        token,
        last_line: 1,
        ahead: None,
        expressions: Vec::new(),
        nesting: 0,
        functions: vec![Scope {
            is_vararg: true,
            uses_varargs: false,
            loops: 0,
        }],
    };
    let block = parser.block()?;
    if parser.token != Token::End {
        return Err(parser.error("'<eof>' expected"));
    }
    Ok(Tree {
        main: FunctionBody {
            parameters: Vec::new(),
            is_vararg: true,
            old_varargs: None,
            block,
            line: 0,
            last_line: parser.line,
        },
        expressions: parser.expressions,
    })
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    token: Token,
    token_range: (usize, usize),
    /// The line of `token`.
    line: u32,
    /// The line of the token before it.
    last_line: u32,
    /// The lookahead token, with its range and line.
    ahead: Option<(Token, (usize, usize), u32)>,
    expressions: Vec<Expression>,
    nesting: u32,
    functions: Vec<Scope>,
}

/// The state of a function while its body is parsed.
struct Scope {
    is_vararg: bool,
    uses_varargs: bool,
    /// The number of loops around the statement.
    loops: u32,
}

impl Parser<'_> {
    fn advance(&mut self) -> Result<Token, SyntaxError> {
        self.last_line = self.line;
        let (token, range, line) = match self.ahead.take() {
            Some(ahead) => ahead,
            None => (
                self.lexer.next()?,
                self.lexer.token_range(),
                self.lexer.line,
            ),
        };
        (self.token_range, self.line) = (range, line);
        Ok(std::mem::replace(&mut self.token, token))
    }

    fn peek(&mut self) -> Result<&Token, SyntaxError> {
        if self.ahead.is_none() {
            let token = self.lexer.next()?;
            self.ahead = Some((token, self.lexer.token_range(), self.lexer.line));
        }
        Ok(self.ahead.as_ref().map_or(&Token::End, |(token, ..)| token))
    }

    /// An error near the current token.
    fn error(&self, message: &str) -> SyntaxError {
        let (from, to) = self.token_range;
        let near = match &self.token {
            Token::End => b"<eof>",
            _ => self.lexer.text(from, to),
        };
        self.lexer.error(self.line, message, Some(near))
    }

    fn is(&self, symbol: &str) -> bool {
        matches!(&self.token, Token::Symbol(it) if *it == symbol)
    }

    /// Consumes the symbol if it is the current token.
    fn accept(&mut self, symbol: &str) -> Result<bool, SyntaxError> {
        let is_here = self.is(symbol);
        if is_here {
            self.advance()?;
        }
        Ok(is_here)
    }

    fn expect(&mut self, symbol: &str) -> Result<(), SyntaxError> {
        match self.accept(symbol)? {
            true => Ok(()),
            false => Err(self.error(&format!("'{symbol}' expected"))),
        }
    }

    /// Expects the symbol that closes `opening`, which is on `line`.
    fn expect_closing(
        &mut self,
        symbol: &str,
        opening: &str,
        line: u32,
    ) -> Result<(), SyntaxError> {
        if self.is(symbol) || line == self.line {
            return self.expect(symbol);
        }
        let message = format!("'{symbol}' expected (to close '{opening}' at line {line})");
        Err(self.error(&message))
    }

    fn name(&mut self) -> Result<Name, SyntaxError> {
        match &self.token {
            Token::Name(name) => {
                let name = name.clone();
                self.advance()?;
                Ok(name)
            }
            _ => Err(self.error("'<name>' expected")),
        }
    }

    fn nested<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<T, SyntaxError> {
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            let message = "chunk has too many syntax levels";
            return Err(self.lexer.error(self.line, message, None));
        }
        let parsed = parse(self);
        self.nesting -= 1;
        parsed
    }

    fn add(&mut self, kind: ExpressionKind) -> ExpressionId {
        self.expressions.push(Expression {
            kind,
            line: self.last_line,
        });
        ExpressionId(self.expressions.len() as u32 - 1)
    }

    fn is_block_end(&self) -> bool {
        let ends = ["else", "elseif", "end", "until"];
        self.token == Token::End || ends.into_iter().any(|end| self.is(end))
    }

    fn block(&mut self) -> Result<Block, SyntaxError> {
        self.nested(|parser| {
            let mut block = Vec::new();
            while !parser.is_block_end() {
                let line = parser.line;
                let kind = parser.statement()?;
                let is_last = matches!(kind, StatementKind::Return(_) | StatementKind::Break);
                block.push(Statement { kind, line });
                parser.accept(";")?;
                if is_last {
                    break;
                }
            }
            Ok(block)
        })
    }

    fn loop_block(&mut self) -> Result<Block, SyntaxError> {
        self.change_loops(1);
        let block = self.block()?;
        self.change_loops(-1);
        Ok(block)
    }

    fn change_loops(&mut self, by: i32) {
        if let Some(scope) = self.functions.last_mut() {
            scope.loops = scope.loops.saturating_add_signed(by);
        }
    }

    fn statement(&mut self) -> Result<StatementKind, SyntaxError> {
        let line = self.line;
        let Token::Symbol(symbol) = self.token else {
            return self.expression_statement();
        };
        match symbol {
            "if" => self.if_statement(line),
            "while" => {
                self.advance()?;
                let condition = self.expression()?;
                self.expect("do")?;
                let block = self.loop_block()?;
                self.expect_closing("end", "while", line)?;
                Ok(StatementKind::While { condition, block })
            }
            "do" => {
                self.advance()?;
                let block = self.block()?;
                self.expect_closing("end", "do", line)?;
                Ok(StatementKind::Do(block))
            }
            "for" => self.for_statement(line),
            "repeat" => {
                self.advance()?;
                let block = self.loop_block()?;
                self.expect_closing("until", "repeat", line)?;
                let condition = self.expression()?;
                Ok(StatementKind::Repeat { block, condition })
            }
            "function" => self.function_statement(line),
            "local" => {
                self.advance()?;
                match self.accept("function")? {
                    true => {
                        let name = self.name()?;
                        let function = self.function(line, false)?;
                        Ok(StatementKind::LocalFunction { name, function })
                    }
                    false => self.local_statement(),
                }
            }
            "return" => {
                self.advance()?;
                let values = match self.is_block_end() || self.is(";") {
                    true => Vec::new(),
                    false => self.expressions()?,
                };
                Ok(StatementKind::Return(values))
            }
            "break" => {
                self.advance()?;
                match self.functions.last() {
                    Some(Scope { loops: 1.., .. }) => Ok(StatementKind::Break),
                    _ => Err(self.error("no loop to break")),
                }
            }
            _ => self.expression_statement(),
        }
    }

    fn if_statement(&mut self, line: u32) -> Result<StatementKind, SyntaxError> {
        let (mut branches, mut otherwise) = (Vec::new(), None);
        loop {
            // Skip `if` or `elseif`.
            self.advance()?;
            let condition = self.expression()?;
            self.expect("then")?;
            branches.push((condition, self.block()?));
            if !self.is("elseif") {
                break;
            }
        }
        if self.accept("else")? {
            otherwise = Some(self.block()?);
        }
        self.expect_closing("end", "if", line)?;
        Ok(StatementKind::If {
            branches,
            otherwise,
        })
    }

    fn for_statement(&mut self, line: u32) -> Result<StatementKind, SyntaxError> {
        self.advance()?;
        let name = self.name()?;
        let kind = if self.accept("=")? {
            let start = self.expression()?;
            self.expect(",")?;
            let limit = self.expression()?;
            let step = match self.accept(",")? {
                true => Some(self.expression()?),
                false => None,
            };
            self.expect("do")?;
            StatementKind::NumericFor {
                name,
                start,
                limit,
                step,
                block: self.loop_block()?,
            }
        } else if self.is(",") || self.is("in") {
            let mut names = vec![name];
            while self.accept(",")? {
                names.push(self.name()?);
            }
            self.expect("in")?;
            let values = self.expressions()?;
            self.expect("do")?;
            StatementKind::GenericFor {
                names,
                values,
                block: self.loop_block()?,
            }
        } else {
            return Err(self.error("'=' or 'in' expected"));
        };
        self.expect_closing("end", "for", line)?;
        Ok(kind)
    }

    fn function_statement(&mut self, line: u32) -> Result<StatementKind, SyntaxError> {
        self.advance()?;
        let name = self.name()?;
        let mut target = self.add(ExpressionKind::Name(name));
        let mut is_method = false;
        while !is_method && (self.is(".") || self.is(":")) {
            is_method = self.is(":");
            self.advance()?;
            let name = self.name()?;
            let key = self.add(ExpressionKind::String(name));
            target = self.add(ExpressionKind::Index {
                object: target,
                key,
            });
        }
        let function = self.function(line, is_method)?;
        Ok(StatementKind::Assign {
            targets: vec![target],
            values: vec![function],
        })
    }

    fn local_statement(&mut self) -> Result<StatementKind, SyntaxError> {
        let mut names = vec![self.name()?];
        while self.accept(",")? {
            names.push(self.name()?);
        }
        let values = match self.accept("=")? {
            true => self.expressions()?,
            false => Vec::new(),
        };
        Ok(StatementKind::Local { names, values })
    }

    fn expression_statement(&mut self) -> Result<StatementKind, SyntaxError> {
        let first = self.suffixed()?;
        if let ExpressionKind::Call { .. } | ExpressionKind::Method { .. } = self.kind(first) {
            return Ok(StatementKind::Call(first));
        }
        let mut targets = vec![first];
        loop {
            let last = targets.last().map(|last| self.kind(*last));
            let Some(ExpressionKind::Name(_) | ExpressionKind::Index { .. }) = last else {
                return Err(self.error("syntax error"));
            };
            if !self.accept(",")? {
                break;
            }
            let target = self.suffixed()?;
            targets.push(target);
        }
        self.expect("=")?;
        let values = self.expressions()?;
        Ok(StatementKind::Assign { targets, values })
    }

    fn kind(&self, id: ExpressionId) -> &ExpressionKind {
        &self.expressions[id.0 as usize].kind
    }

    fn expressions(&mut self) -> Result<Vec<ExpressionId>, SyntaxError> {
        let mut list = vec![self.expression()?];
        while self.accept(",")? {
            list.push(self.expression()?);
        }
        Ok(list)
    }

    fn expression(&mut self) -> Result<ExpressionId, SyntaxError> {
        self.operators_above(0)
    }

    /// Parses an expression whose binary operators bind more tightly than `limit`.
    fn operators_above(&mut self, limit: u8) -> Result<ExpressionId, SyntaxError> {
        self.nested(|parser| {
            let mut left = match parser.token {
                Token::Symbol(symbol @ ("not" | "-" | "#")) => {
                    parser.advance()?;
                    let operand = parser.operators_above(UNARY_PRIORITY)?;
                    parser.unary(symbol, operand)
                }
                _ => parser.simple()?,
            };
            while let Some((operator, priority, right_priority)) = parser.binary_operator()
                && priority > limit
            {
                parser.advance()?;
                let right = parser.operators_above(right_priority)?;
                left = parser.add(ExpressionKind::Binary {
                    operator,
                    left,
                    right,
                });
            }
            Ok(left)
        })
    }

    fn unary(&mut self, symbol: &str, operand: ExpressionId) -> ExpressionId {
        let kind = match (symbol, self.kind(operand)) {
            ("-", ExpressionKind::Number(number)) => ExpressionKind::Number(-number),
            ("-", _) => ExpressionKind::Negate(operand),
            ("#", _) => ExpressionKind::Length(operand),
            _ => ExpressionKind::Not(operand),
        };
        self.add(kind)
    }

    /// Returns the current binary operator with its left and right priority.
    fn binary_operator(&self) -> Option<(Binary, u8, u8)> {
        let Token::Symbol(symbol) = self.token else {
            return None;
        };
        let found = match symbol {
            "or" => (Binary::Or, 1, 1),
            "and" => (Binary::And, 2, 2),
            "<" => (Binary::Less, 3, 3),
            ">" => (Binary::Greater, 3, 3),
            "<=" => (Binary::LessOrEqual, 3, 3),
            ">=" => (Binary::GreaterOrEqual, 3, 3),
            "~=" => (Binary::NotEqual, 3, 3),
            "==" => (Binary::Equal, 3, 3),
            ".." => (Binary::Concatenate, 5, 4),
            "+" => (Binary::Arithmetic(Arithmetic::Add), 6, 6),
            "-" => (Binary::Arithmetic(Arithmetic::Subtract), 6, 6),
            "*" => (Binary::Arithmetic(Arithmetic::Multiply), 7, 7),
            "/" => (Binary::Arithmetic(Arithmetic::Divide), 7, 7),
            "%" => (Binary::Arithmetic(Arithmetic::Modulo), 7, 7),
            "^" => (Binary::Arithmetic(Arithmetic::Power), 10, 9),
            _ => return None,
        };
        Some(found)
    }

    fn simple(&mut self) -> Result<ExpressionId, SyntaxError> {
        let kind = match &self.token {
            Token::Number(number) => ExpressionKind::Number(*number),
            Token::String(text) => ExpressionKind::String(text.clone()),
            Token::Symbol("nil") => ExpressionKind::Nil,
            Token::Symbol("true") => ExpressionKind::Boolean(true),
            Token::Symbol("false") => ExpressionKind::Boolean(false),
            Token::Symbol("...") => {
                match self.functions.last_mut() {
                    Some(scope) if scope.is_vararg => scope.uses_varargs = true,
                    _ => return Err(self.error("cannot use '...' outside a vararg function")),
                }
                ExpressionKind::Varargs
            }
            Token::Symbol("{") => return self.table(),
            Token::Symbol("function") => {
                let line = self.line;
                self.advance()?;
                return self.function(line, false);
            }
            _ => return self.suffixed(),
        };
        self.advance()?;
        Ok(self.add(kind))
    }

    /// Parses a name or a parenthesized expression, and the indexes and calls after it.
    fn suffixed(&mut self) -> Result<ExpressionId, SyntaxError> {
        let line = self.line;
        let mut object = match &self.token {
            Token::Name(name) => {
                let name = name.clone();
                self.advance()?;
                self.add(ExpressionKind::Name(name))
            }
            Token::Symbol("(") => {
                self.advance()?;
                let inner = self.expression()?;
                self.expect_closing(")", "(", line)?;
                self.add(ExpressionKind::Parentheses(inner))
            }
            _ => return Err(self.error("unexpected symbol")),
        };
        loop {
            object = match self.token {
                Token::Symbol(".") => {
                    self.advance()?;
                    let name = self.name()?;
                    let key = self.add(ExpressionKind::String(name));
                    self.add(ExpressionKind::Index { object, key })
                }
                Token::Symbol("[") => {
                    self.advance()?;
                    let key = self.expression()?;
                    self.expect("]")?;
                    self.add(ExpressionKind::Index { object, key })
                }
                Token::Symbol(":") => {
                    self.advance()?;
                    let name = self.name()?;
                    let (arguments, line) = self.arguments()?;
                    let call = self.add(ExpressionKind::Method {
                        object,
                        name,
                        arguments,
                    });
                    self.set_line(call, line)
                }
                Token::Symbol("(" | "{") | Token::String(_) => {
                    let (arguments, line) = self.arguments()?;
                    let call = self.add(ExpressionKind::Call {
                        function: object,
                        arguments,
                    });
                    self.set_line(call, line)
                }
                _ => return Ok(object),
            };
        }
    }

    /// Assigns a call to the line where its arguments begin.
    fn set_line(&mut self, id: ExpressionId, line: u32) -> ExpressionId {
        self.expressions[id.0 as usize].line = line;
        id
    }

    fn arguments(&mut self) -> Result<(Vec<ExpressionId>, u32), SyntaxError> {
        let line = self.line;
        let arguments = match &self.token {
            Token::Symbol("(") => {
                if line != self.last_line {
                    let message = "ambiguous syntax (function call x new statement)";
                    return Err(self.error(message));
                }
                self.advance()?;
                let arguments = match self.is(")") {
                    true => Vec::new(),
                    false => self.expressions()?,
                };
                self.expect_closing(")", "(", line)?;
                arguments
            }
            Token::Symbol("{") => vec![self.table()?],
            Token::String(text) => {
                let text = text.clone();
                self.advance()?;
                vec![self.add(ExpressionKind::String(text))]
            }
            _ => return Err(self.error("function arguments expected")),
        };
        Ok((arguments, line))
    }

    fn table(&mut self) -> Result<ExpressionId, SyntaxError> {
        let line = self.line;
        self.expect("{")?;
        let mut items = Vec::new();
        while !self.is("}") {
            let is_field =
                matches!(self.token, Token::Name(_)) && *self.peek()? == Token::Symbol("=");
            let key = if is_field {
                let name = self.name()?;
                Some(self.add(ExpressionKind::String(name)))
            } else if self.accept("[")? {
                let key = self.expression()?;
                self.expect("]")?;
                Some(key)
            } else {
                None
            };
            if key.is_some() {
                self.expect("=")?;
            }
            let value = self.expression()?;
            items.push(match key {
                Some(key) => Item::Field { key, value },
                None => Item::Element(value),
            });
            if !self.accept(",")? && !self.accept(";")? {
                break;
            }
        }
        self.expect_closing("}", "{", line)?;
        Ok(self.add(ExpressionKind::Table(items)))
    }

    /// Parses a function's parameters and body. The keyword `function` is on `line`.
    fn function(&mut self, line: u32, is_method: bool) -> Result<ExpressionId, SyntaxError> {
        let mut parameters: Vec<Name> = Vec::new();
        if is_method {
            parameters.push(Name::from(&b"self"[..]));
        }
        let mut is_vararg = false;
        self.expect("(")?;
        while !self.is(")") {
            is_vararg = self.accept("...")?;
            match &self.token {
                _ if is_vararg => break,
                Token::Name(_) => parameters.push(self.name()?),
                _ => return Err(self.error("<name> or '...' expected")),
            }
            if !self.accept(",")? {
                break;
            }
            if self.is(")") {
                return Err(self.error("<name> or '...' expected"));
            }
        }
        self.expect(")")?;
        self.functions.push(Scope {
            is_vararg,
            uses_varargs: false,
            loops: 0,
        });
        let block = self.block()?;
        let uses_varargs = self.functions.pop().is_some_and(|scope| scope.uses_varargs);
        let old_varargs = match uses_varargs {
            true => OldVarargs::Unused,
            false => OldVarargs::Table,
        };
        let last_line = self.line;
        self.expect_closing("end", "function", line)?;
        Ok(self.add(ExpressionKind::Function(Box::new(FunctionBody {
            parameters,
            is_vararg,
            old_varargs: is_vararg.then_some(old_varargs),
            block,
            line,
            last_line,
        }))))
    }
}
