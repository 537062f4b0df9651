//! Parses and evaluates the expressions of APPLY and FILTER.

use std::borrow::Cow;

use super::functions::{Function, miscounted};
use super::value::{Value, charge_copy, parse_number, quoted};
use crate::{Budget, Error};

/// The deepest nesting of an expression. A chain such as `a || b || c` is one level, however long it is.
const DEPTH_MAX: usize = 64;

#[derive(Debug)]
pub(super) enum Expression {
    Constant(Value),
    /// A cell of the row, with its name for errors.
    Column(usize, Vec<u8>),
    Not(Box<Expression>),
    /// Operators that apply from left to right.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    Exists(Box<Expression>),
    /// A condition and two results, of which only one is evaluated.
    Case(Box<[Expression; 3]>),
    Call(&'static Function, Vec<Expression>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    LessOrEqual,
    GreaterOrEqual,
    Less,
    Greater,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// Each operator with its text and its precedence. A text comes before its prefixes.
const OPERATORS: [(&[u8], Operator, u8); 14] = [
    (b"||", Operator::Or, 1),
    (b"&&", Operator::And, 2),
    (b"==", Operator::Equal, 3),
    (b"!=", Operator::NotEqual, 3),
    (b"<=", Operator::LessOrEqual, 3),
    (b">=", Operator::GreaterOrEqual, 3),
    (b"<", Operator::Less, 3),
    (b">", Operator::Greater, 3),
    (b"+", Operator::Add, 4),
    (b"-", Operator::Subtract, 4),
    (b"*", Operator::Multiply, 5),
    (b"/", Operator::Divide, 5),
    (b"%", Operator::Remainder, 5),
    (b"^", Operator::Power, 6),
];

/// As in RediSearch, `!` takes a whole comparison.
const NOT_PRECEDENCE: u8 = 3;

/// Returns the cell of a column's name.
pub(super) type Resolve<'a> = &'a mut dyn FnMut(&[u8], &mut Budget) -> Result<usize, Error>;

impl Expression {
    pub(super) fn parse(
        text: &[u8],
        resolve: Resolve<'_>,
        budget: &mut Budget,
    ) -> Result<Expression, Error> {
        budget.charge(text.len())?;
        budget.charge_bytes(text.len())?;
        let mut parser = Parser {
            text,
            offset: 0,
            resolve,
            budget,
        };
        let expression = parser.chain(0, 0)?;
        match parser.rest().is_empty() {
            true => Ok(expression),
            false => Err(parser.syntax_error()),
        }
    }

    /// Returns the value for one row. The memory of intermediate results stays charged.
    pub(super) fn evaluate<'a>(
        &'a self,
        row: &'a [Value],
        budget: &mut Budget,
    ) -> Result<Cow<'a, Value>, Error> {
        budget.charge(1)?;
        Ok(Cow::Owned(match self {
            Expression::Constant(value) => return Ok(Cow::Borrowed(value)),
            Expression::Column(cell, name) => {
                return match &row[*cell] {
                    Value::Missing => Err(Error::invalid(format!(
                        "Could not find the value for a parameter name, consider using EXISTS if applicable for {}",
                        quoted(name)
                    ))),
                    value => Ok(Cow::Borrowed(value)),
                };
            }
            Expression::Not(inner) => Value::boolean(!inner.evaluate(row, budget)?.is_true()),
            Expression::Chain(first, others) => {
                let mut left = first.evaluate(row, budget)?;
                for (operator, right) in others {
                    left = Cow::Owned(operator.apply(&left, right, row, budget)?);
                }
                return Ok(left);
            }
            Expression::Exists(inner) => Value::boolean(match **inner {
                Expression::Column(cell, _) => !row[cell].is_absent(),
                _ => !inner.evaluate(row, budget)?.is_absent(),
            }),
            Expression::Case(parts) => {
                let is_true = parts[0].evaluate(row, budget)?.is_true();
                return parts[if is_true { 1 } else { 2 }].evaluate(row, budget);
            }
            Expression::Call(function, arguments) => {
                let mut values = Vec::with_capacity(arguments.len());
                for argument in arguments {
                    let value = argument.evaluate(row, budget)?;
                    budget.charge(value.steps())?;
                    values.push(value);
                }
                function.call(&values, budget)?
            }
        }))
    }
}

impl Operator {
    fn apply(
        self,
        left: &Value,
        right: &Expression,
        row: &[Value],
        budget: &mut Budget,
    ) -> Result<Value, Error> {
        budget.charge(left.steps())?;
        if matches!(self, Operator::Or | Operator::And) && left.is_true() == (self == Operator::Or)
        {
            return Ok(Value::boolean(left.is_true()));
        }
        let right = &*right.evaluate(row, budget)?;
        budget.charge(right.steps())?;
        let calculate = |operation: fn(f64, f64) -> f64| match (left.to_number(), right.to_number())
        {
            (Some(left), Some(right)) => Ok(Value::Number(operation(left, right))),
            _ => Err(Error::invalid("Could not convert value to a number")),
        };
        let compare = |holds: fn(std::cmp::Ordering) -> bool| {
            Ok(Value::boolean(order(left, right)?.is_some_and(holds)))
        };
        let is_equal = || matches!(order(left, right), Ok(Some(it)) if it.is_eq());
        match self {
            Operator::Or | Operator::And => Ok(Value::boolean(right.is_true())),
            Operator::Equal => Ok(Value::boolean(is_equal())),
            Operator::NotEqual => Ok(Value::boolean(!is_equal())),
            Operator::LessOrEqual => compare(|it| it.is_le()),
            Operator::GreaterOrEqual => compare(|it| it.is_ge()),
            Operator::Less => compare(|it| it.is_lt()),
            Operator::Greater => compare(|it| it.is_gt()),
            Operator::Add => calculate(|left, right| left + right),
            Operator::Subtract => calculate(|left, right| left - right),
            Operator::Multiply => calculate(|left, right| left * right),
            Operator::Divide => calculate(|left, right| left / right),
            Operator::Remainder => calculate(libm::fmod),
            Operator::Power => calculate(libm::pow),
        }
    }
}

/// Compares two operands. A text beside a number must spell a number. Null is the least value, and NaN has no order.
fn order(left: &Value, right: &Value) -> Result<Option<std::cmp::Ordering>, Error> {
    let number = |text: &[u8]| {
        let message = || format!("Error converting string '{}' to number", quoted(text));
        parse_number(text).ok_or_else(|| Error::invalid(message()))
    };
    Ok(match (left, right) {
        (Value::Number(left), Value::Number(right)) => left.partial_cmp(right),
        (Value::Number(left), Value::Text(right)) => left.partial_cmp(&number(right)?),
        (Value::Text(left), Value::Number(right)) => number(left)?.partial_cmp(right),
        (Value::Null, _) | (_, Value::Null) => Some(right.is_absent().cmp(&left.is_absent())),
        _ => Some(left.cmp(right)),
    })
}

struct Parser<'a, 'r> {
    text: &'a [u8],
    offset: usize,
    resolve: Resolve<'r>,
    budget: &'a mut Budget,
}

impl<'a> Parser<'a, '_> {
    /// Parses operands that are joined by operators of at least a precedence.
    fn chain(&mut self, precedence_min: u8, depth: usize) -> Result<Expression, Error> {
        let (first, mut others) = (self.operand(depth)?, Vec::new());
        loop {
            let rest = self.rest();
            let found = OPERATORS.iter().find(|it| rest.starts_with(it.0));
            let Some(&(text, operator, precedence)) = found.filter(|it| it.2 >= precedence_min)
            else {
                break;
            };
            self.offset += text.len();
            // Only powers group from the right.
            let tighter = precedence + u8::from(operator != Operator::Power);
            others.push((operator, self.chain(tighter, depth + 1)?));
        }
        Ok(match others.is_empty() {
            true => first,
            false => Expression::Chain(Box::new(first), others),
        })
    }

    fn operand(&mut self, depth: usize) -> Result<Expression, Error> {
        if depth > DEPTH_MAX {
            return Err(Error::invalid(format!(
                "ERR the expression is nested more than {DEPTH_MAX} deep; split it into several APPLY steps"
            )));
        }
        charge_copy(4 * size_of::<(Operator, Expression)>(), self.budget)?;
        if self.take(b'(') {
            let inner = self.chain(0, depth + 1)?;
            return self.expect(b')').map(|()| inner);
        }
        if self.take(b'!') {
            let inner = self.chain(NOT_PRECEDENCE, depth + 1)?;
            return Ok(Expression::Not(Box::new(inner)));
        }
        for (sign, factor) in [(b'-', -1.0), (b'+', 1.0)] {
            if self.take(sign) {
                let factor = Box::new(Expression::Constant(Value::Number(factor)));
                let signed = (Operator::Multiply, self.operand(depth + 1)?);
                return Ok(Expression::Chain(factor, vec![signed]));
            }
        }
        if self.take(b'@') {
            let name = self.name()?;
            return Ok(Expression::Column(
                (self.resolve)(&name, self.budget)?,
                name,
            ));
        }
        match self.rest().first() {
            Some(&quote @ (b'"' | b'\'')) => self.string(quote),
            Some(b'0'..=b'9' | b'.') => self.number(),
            _ => self.symbol(depth),
        }
    }

    /// Parses a constant's name or a call.
    fn symbol(&mut self, depth: usize) -> Result<Expression, Error> {
        let name = self.name()?;
        if !self.take(b'(') {
            return match &name[..] {
                b"NULL" => Ok(Expression::Constant(Value::Null)),
                b"inf" => Ok(Expression::Constant(Value::Number(f64::INFINITY))),
                _ => Err(Error::invalid(format!(
                    "Unknown symbol '{}'",
                    quoted(&name)
                ))),
            };
        }
        let mut arguments = Vec::new();
        while !self.take(b')') {
            if !arguments.is_empty() {
                self.expect(b',')?;
            }
            arguments.push(self.chain(0, depth + 1)?);
        }
        let count = arguments.len();
        if name.eq_ignore_ascii_case(b"exists") {
            let [inner] = (arguments.try_into()).map_err(|_| miscounted("exists", 1..=1, count))?;
            return Ok(Expression::Exists(Box::new(inner)));
        }
        if name.eq_ignore_ascii_case(b"case") {
            let parts = (arguments.try_into()).map_err(|_| miscounted("case", 3..=3, count))?;
            return Ok(Expression::Case(parts));
        }
        Ok(Expression::Call(Function::named(&name, count)?, arguments))
    }

    /// Parses letters, digits, underscores, and punctuation behind backslashes.
    fn name(&mut self) -> Result<Vec<u8>, Error> {
        let mut name = Vec::new();
        loop {
            match self.text[self.offset..] {
                [b'\\', byte, ..] if is_escapable(byte) => {
                    name.push(byte);
                    self.offset += 2;
                }
                [byte, ..] if byte.is_ascii_alphanumeric() || byte == b'_' || byte > 127 => {
                    name.push(byte);
                    self.offset += 1;
                }
                _ if name.is_empty() => return Err(self.syntax_error()),
                _ => return Ok(name),
            }
        }
    }

    fn string(&mut self, quote: u8) -> Result<Expression, Error> {
        let (mut text, mut rest) = (Vec::new(), &self.text[self.offset + 1..]);
        loop {
            rest = match rest {
                [] => return Err(self.syntax_error()),
                [byte, rest @ ..] if *byte == quote => {
                    self.offset = self.text.len() - rest.len();
                    return Ok(Expression::Constant(Value::Text(text)));
                }
                [b'\\', byte, rest @ ..] if is_escapable(*byte) => {
                    text.push(*byte);
                    rest
                }
                [byte, rest @ ..] => {
                    text.push(*byte);
                    rest
                }
            };
        }
    }

    fn number(&mut self) -> Result<Expression, Error> {
        let (rest, mut previous) = (self.rest(), 0);
        let length = rest.iter().take_while(|&&byte| {
            let is_exponent = matches!(std::mem::replace(&mut previous, byte), b'e' | b'E');
            matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E')
                || (is_exponent && matches!(byte, b'+' | b'-'))
        });
        let length = length.count();
        let number = parse_number(&rest[..length]).ok_or_else(|| self.syntax_error())?;
        self.offset += length;
        Ok(Expression::Constant(Value::Number(number)))
    }

    fn expect(&mut self, byte: u8) -> Result<(), Error> {
        match self.take(byte) {
            true => Ok(()),
            false => Err(self.syntax_error()),
        }
    }

    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.rest().first() == Some(&byte);
        self.offset += usize::from(is_next);
        is_next
    }

    /// Skips spaces, and returns the text behind them.
    fn rest(&mut self) -> &'a [u8] {
        let rest = self.text[self.offset..].trim_ascii_start();
        self.offset = self.text.len() - rest.len();
        rest
    }

    fn syntax_error(&self) -> Error {
        let (offset, near) = (self.offset, quoted(&self.text[self.offset..]));
        Error::invalid(format!("Syntax error at offset {offset} near '{near}'"))
    }
}

fn is_escapable(byte: u8) -> bool {
    byte.is_ascii_punctuation() || byte.is_ascii_whitespace()
}
