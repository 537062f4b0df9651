//! The attributes of a clause: `=>{$weight: 2; $slop: 1}`.

use super::lexer::{Form, Stars, Term, Token};
use super::parser::{Pair, Parser};
use super::{Clause, Node, Proximity};
use crate::Error;
use crate::arguments::{integer, is, number, shown};

impl<'a> Parser<'a> {
    /// Reads a list of attributes, and gives them to a clause.
    pub(super) fn attributes(&mut self, node: Option<&mut Node>) -> Result<(), Error> {
        let mut dropped = Node::new(Clause::Nothing);
        let node = node.unwrap_or(&mut dropped);
        let (mut slop, mut is_ordered) = (None, None);
        self.lexer.take();
        while let Some((name, value)) = self.attribute()? {
            let invalid = || {
                Error::invalid(format!(
                    "Invalid value ({}) for `{}`",
                    shown(value),
                    shown(name)
                ))
            };
            if is(name, "weight") {
                node.weight = number(value)
                    .filter(|it| (0.0..f64::INFINITY).contains(it))
                    .ok_or_else(invalid)?;
            } else if is(name, "slop") {
                slop = Some(integer(value).filter(|it| *it >= -1).ok_or_else(invalid)?);
            } else if is(name, "inorder") {
                is_ordered = Some(boolean(value).ok_or_else(invalid)?);
            } else if is(name, "phonetic") {
                if boolean(value).ok_or_else(invalid)? {
                    return Err(Error::Unsupported("$phonetic".into()));
                }
            } else if let Clause::VectorRange(range) = &mut node.clause {
                self.range_attribute(range, name, value)?;
            } else {
                return Err(Error::invalid(format!("Invalid attribute {}", shown(name))));
            }
        }
        // A phrase stays exact.
        if let Clause::And { proximity, .. } = &mut node.clause
            && *proximity != Some(Proximity::PHRASE)
            && (slop.is_some() || is_ordered.is_some())
        {
            let old = proximity.unwrap_or(Proximity::ANY);
            *proximity = Some(Proximity {
                slop: slop.map_or(old.slop, slop_limit),
                is_ordered: is_ordered.unwrap_or(old.is_ordered),
            });
        }
        Ok(())
    }

    /// Takes the next name and value, or the closing brace.
    pub(super) fn attribute(&mut self) -> Result<Option<Pair<'a>>, Error> {
        let name = match self.lexer.take() {
            Token::Sign(b'}') => return Ok(None),
            Token::Term(Term {
                text,
                form: Form::Parameter,
                stars: Stars::None,
            }) => text,
            _ => return Err(self.lexer.error()),
        };
        self.lexer.expect(b':')?;
        let value = match self.lexer.is_before(b".") {
            true => self.lexer.take_dotted(),
            false => self.value()?,
        };
        if self.lexer.peek() != Token::Sign(b'}') {
            self.lexer.expect(b';')?;
        }
        Ok(Some((name, value)))
    }
}

/// A negative slop is no limit.
pub(super) fn slop_limit(slop: i64) -> u32 {
    u32::try_from(slop).unwrap_or(u32::MAX)
}

fn boolean(text: &[u8]) -> Option<bool> {
    let words = [("true", true), ("1", true), ("false", false), ("0", false)];
    words.iter().find(|it| is(text, it.0)).map(|it| it.1)
}
