//! The operators of a query: intersections, unions, negations and brackets.
//!
//! A clause is `None` if it has only stop words. Operators then act as if it were not there.

use super::lexer::{Form, Lexer, Stars, Term, Token};
use super::{Clause, Nearest, Node, TextFields};
use crate::arguments::shown;
use crate::schema::Language;
use crate::{Budget, Definition, Error};

/// The most brackets and operators around a term. Clients nest a long union to the left, one pair of brackets for each part.
const NESTING_MAX: usize = 256;

/// The steps for one term or clause.
const CLAUSE_STEPS: usize = 8;

pub(super) struct Parser<'a> {
    pub(super) lexer: Lexer<'a>,
    pub(super) definition: &'a Definition,
    pub(super) budget: &'a mut Budget,
    /// Sorted by name.
    pub(super) parameters: &'a [Pair<'a>],
    pub(super) dialect: u8,
    /// None with VERBATIM.
    pub(super) stemming: Option<Language>,
    pub(super) drops_stop_words: bool,
    /// The fields in which a word is sought at this point.
    pub(super) fields: TextFields,
    /// True behind `@field:`.
    pub(super) is_in_field: bool,
    pub(super) nesting: usize,
    pub(super) distance_names: Vec<Vec<u8>>,
}

/// A name and a value.
pub(super) type Pair<'a> = (&'a [u8], &'a [u8]);

/// The operator whose operand is being read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Brackets,
    Or,
    And,
    Not,
    Optional,
    Field,
}

impl<'a> Parser<'a> {
    /// Reads the whole text.
    pub(super) fn query(&mut self) -> Result<(Node, Option<Nearest>), Error> {
        let mut root = match self.lexer.peek() {
            Token::End => None,
            _ if self.accept_star() => Some(Node::new(Clause::All)),
            _ => self.operand(Operator::Brackets)?,
        };
        let (nearest, fallback) = match self.lexer.take() {
            Token::End => (None, Clause::Nothing),
            Token::Knn => (Some(self.nearest(root.as_mut())?), Clause::All),
            _ => return Err(self.lexer.error()),
        };
        match self.lexer.take() {
            Token::End => Ok((root.unwrap_or(Node::new(fallback)), nearest)),
            _ => Err(self.lexer.error()),
        }
    }

    /// Takes a `*` within any number of brackets. It cannot be an operand.
    fn accept_star(&mut self) -> bool {
        let (mut ahead, mut depth) = (self.lexer.clone(), 0);
        while ahead.accept(b'(') {
            depth += 1;
        }
        let found = ahead.accept(b'*') && (0..depth).all(|_| ahead.accept(b')'));
        if found {
            self.lexer = ahead;
        }
        found
    }

    /// Reads as much as `operator` reaches.
    pub(super) fn operand(&mut self, operator: Operator) -> Result<Option<Node>, Error> {
        let mut left = self.clause()?;
        loop {
            let next = self.lexer.peek();
            if !reaches(operator, next, self.dialect) {
                return Ok(left);
            } else if next == Token::Attributes {
                self.attributes(left.as_mut())?;
                continue;
            }
            let joiner = if self.lexer.accept(b'|') {
                Operator::Or
            } else {
                Operator::And
            };
            let right = self.nested(joiner)?;
            left = self.join(joiner, left, right)?;
        }
    }

    /// Reads an operand within another. All recursion passes through here.
    pub(super) fn nested(&mut self, operator: Operator) -> Result<Option<Node>, Error> {
        if self.nesting == NESTING_MAX {
            return Err(too_deep());
        }
        self.nesting += 1;
        let operand = self.operand(operator);
        self.nesting -= 1;
        operand
    }

    fn clause(&mut self) -> Result<Option<Node>, Error> {
        self.charge(0)?;
        let (operator, wrap): (_, fn(Box<Node>) -> Clause) = match self.lexer.take() {
            Token::Sign(b'(') => {
                let inside = self.nested(Operator::Brackets)?;
                return self.lexer.expect(b')').map(|()| inside);
            }
            Token::Sign(b'-') => (Operator::Not, Clause::Not),
            Token::Sign(b'~') => (Operator::Optional, Clause::Optional),
            Token::Sign(b'%') => return self.fuzzy(),
            Token::Term(term) => return self.terms(term),
            // Dialect 1 lets a second field narrow the first.
            Token::Field(name) if !self.is_in_field || self.dialect == 1 => {
                return self.field(name);
            }
            Token::IsMissing => return self.missing(),
            _ => return Err(self.lexer.error()),
        };
        Ok(self.nested(operator)?.map(|node| match node.clause {
            // Two negations cancel, so the words within them count for the score.
            Clause::Not(inner) if operator == Operator::Not => *inner,
            _ => Node::new(wrap(Box::new(node))),
        }))
    }

    /// Makes a union or an intersection. It takes over the parts of a plain one of its kind.
    pub(super) fn join(
        &mut self,
        operator: Operator,
        left: Option<Node>,
        right: Option<Node>,
    ) -> Result<Option<Node>, Error> {
        let (left, right) = match (left, right) {
            (Some(left), Some(right)) => (left, right),
            (left, right) => return Ok(left.or(right)),
        };
        let parts = |node: Node| match (operator, node.clause) {
            (Operator::Or, Clause::Or(nodes))
            | (
                Operator::And,
                Clause::And {
                    nodes,
                    proximity: None,
                },
            ) if node.weight == 1.0 => nodes,
            (_, clause) => vec![Node { clause, ..node }],
        };
        let (mut nodes, added) = (parts(left), parts(right));
        self.budget.charge(added.len())?;
        nodes.extend(added);
        Ok(Some(Node::new(match operator {
            Operator::Or => Clause::Or(nodes),
            _ => Clause::And {
                nodes,
                proximity: None,
            },
        })))
    }

    /// Charges one node with a text of this length. The list that holds it may have spare room.
    pub(super) fn charge(&mut self, length: usize) -> Result<(), Error> {
        self.budget.charge(CLAUSE_STEPS + length / 16)?;
        self.budget.charge_bytes(2 * size_of::<Node>() + length)
    }

    /// Returns the text of a term, or the value of its parameter, and charges a copy of it.
    pub(super) fn resolve(&mut self, term: Term<'a>) -> Result<&'a [u8], Error> {
        let text = match term.form {
            Form::Parameter => match self.parameters.binary_search_by_key(&term.text, |it| it.0) {
                Ok(position) => self.parameters[position].1,
                Err(_) => {
                    return Err(Error::invalid(format!(
                        "No such parameter `{}`",
                        shown(term.text)
                    )));
                }
            },
            _ => term.text,
        };
        self.charge(text.len())?;
        Ok(text)
    }

    /// Takes a word, a number or a parameter.
    pub(super) fn value(&mut self) -> Result<&'a [u8], Error> {
        match self.lexer.take() {
            Token::Term(term) if term.stars == Stars::None => self.resolve(term),
            _ => Err(self.lexer.error()),
        }
    }
}

/// Returns true if the operand of `operator` goes on with the token `next`.
///
/// This table follows RediSearch 2.10, also where that surprises, because the same text must find the same documents.
fn reaches(operator: Operator, next: Token<'_>, dialect: u8) -> bool {
    let is_sign = |signs: &[u8]| matches!(next, Token::Sign(sign) if signs.contains(&sign));
    let (is_attributes, is_or) = (next == Token::Attributes, is_sign(b"|"));
    if matches!(next, Token::End | Token::Knn) || is_sign(b")") {
        return false;
    }
    let (is_phrase, clings) = match next {
        Token::Term(Term {
            form,
            stars: Stars::None,
            ..
        }) => (
            form == Form::Quoted,
            matches!(form, Form::Number | Form::Parameter),
        ),
        Token::Term(_) => (false, true),
        _ => (false, is_sign(b"%")),
    };
    match (dialect, operator) {
        (_, Operator::Brackets) => true,
        (1, Operator::Optional) => !is_sign(b"~"),
        (1, Operator::Not) => !is_sign(b"~-") && !is_phrase,
        (1, Operator::And | Operator::Field) => is_or || is_attributes,
        (1, Operator::Or) | (_, Operator::And) => is_attributes,
        (_, Operator::Or) => !is_or,
        (_, Operator::Not | Operator::Optional) => clings || is_attributes,
        (_, Operator::Field) => clings,
    }
}

pub(super) fn too_deep() -> Error {
    Error::invalid("ERR the query is nested too deeply, nothing was read; use fewer brackets")
}
