//! The clauses that begin with `@field`.
//!
//! As in RediSearch 2.10, a clause matches nothing if its field is unknown, is not indexed or has another type.

use super::lexer::{Form, Stars, Term, Token, unescape};
use super::parser::{Operator, Parser};
use super::ranges::{Bound, circle_clause, number_clause, text_field};
use super::terms::{needs_index_empty, pattern};
use super::{Clause, Node, Pattern, TextFields};
use crate::Error;
use crate::arguments::{number, shown};
use crate::schema::FieldKind;

impl<'a> Parser<'a> {
    pub(super) fn field(&mut self, name: &[u8]) -> Result<Option<Node>, Error> {
        let position = self.position(name)?;
        if let Some(clause) = self.comparison(position)? {
            return Ok(Some(Node::new(clause)));
        }
        let is_group = self.lexer.peek() == Token::Sign(b'|');
        let named = self.text_fields(position)?;
        if !is_group && self.lexer.accept(b'{') {
            return self.tags(position).map(|it| Some(Node::new(it)));
        } else if !is_group && self.lexer.accept(b'[') {
            return self.brackets(position).map(|it| Some(Node::new(it)));
        }
        let outer = (self.fields, self.is_in_field);
        (self.fields, self.is_in_field) = (TextFields(self.fields.0 & named), true);
        let inside = self.nested(Operator::Field);
        (self.fields, self.is_in_field) = outer;
        inside
    }

    /// Reads the rest of `ismissing(@field)`.
    pub(super) fn missing(&mut self) -> Result<Option<Node>, Error> {
        self.lexer.expect(b'(')?;
        let position = self.field_name()?;
        self.lexer.expect(b')')?;
        let clause = match position.map(|it| (it, &self.definition.fields[it])) {
            None => Clause::Nothing,
            Some((field, found)) if found.indexes_missing => Clause::Missing { field },
            Some((_, found)) => {
                let name = shown(&found.name);
                return Err(Error::invalid(format!(
                    "'ismissing' requires field '{name}' to be defined with 'INDEXMISSING'"
                )));
            }
        };
        Ok(Some(Node::new(clause)))
    }

    /// Takes `@field`, and returns its position in the schema.
    pub(super) fn field_name(&mut self) -> Result<Option<usize>, Error> {
        match self.lexer.take() {
            Token::Field(name) => self.position(name),
            _ => Err(self.lexer.error()),
        }
    }

    fn position(&mut self, name: &[u8]) -> Result<Option<usize>, Error> {
        self.budget.charge(self.definition.fields.len() / 4)?;
        Ok(self.definition.position(&unescape(name)))
    }

    /// Reads `|second|third:`, and returns the bits of the TEXT fields among all.
    fn text_fields(&mut self, first: Option<usize>) -> Result<u128, Error> {
        let mut named = text_field(self.definition, first);
        while self.lexer.accept(b'|') {
            let Token::Term(Term {
                text,
                form: Form::Word | Form::Number,
                stars: Stars::None,
            }) = self.lexer.take()
            else {
                return Err(self.lexer.error());
            };
            named |= text_field(self.definition, self.position(text)?);
        }
        self.lexer.expect(b':').map(|()| named)
    }

    /// Reads the rest of `{one | two words | pre*}`.
    fn tags(&mut self, position: Option<usize>) -> Result<Clause, Error> {
        let mut patterns = vec![self.tag()?];
        while self.lexer.accept(b'|') {
            patterns.push(self.tag()?);
        }
        self.lexer.expect(b'}')?;
        let found = position.map(|it| (it, &self.definition.fields[it]));
        match found.filter(|(_, it)| it.is_indexed && matches!(it.kind, FieldKind::Tag(_))) {
            None => Ok(Clause::Nothing),
            Some((_, found))
                if !found.indexes_empty && patterns.contains(&Pattern::Exact(Vec::new())) =>
            {
                Err(needs_index_empty())
            }
            Some((field, _)) => Ok(Clause::Tag { field, patterns }),
        }
    }

    /// Reads one tag. One blank joins its words, whatever separates them in the query.
    fn tag(&mut self) -> Result<Pattern, Error> {
        let Token::Term(first) = self.lexer.take() else {
            return Err(self.lexer.error());
        };
        let mut tag = pattern(self.resolve(first)?, first.stars);
        while let Pattern::Exact(text) = &mut tag
            && let Token::Term(_) = self.lexer.peek()
        {
            text.push(b' ');
            text.extend(unescape(self.value()?));
        }
        Ok(tag)
    }

    /// Reads the rest of `[min max]`, `[number]`, `[longitude latitude radius unit]` or `[VECTOR_RANGE …]`.
    fn brackets(&mut self, position: Option<usize>) -> Result<Clause, Error> {
        if self.lexer.accept_word("VECTOR_RANGE") {
            return self.vector_range(position);
        } else if ["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"]
            .iter()
            .any(|it| self.lexer.accept_word(it))
        {
            return Err(Error::Unsupported("GEOSHAPE".into()));
        }
        let first = self.bound("lower")?;
        if !first.is_open && self.lexer.accept(b']') {
            return Ok(number_clause(self.definition, position, first.to(first)));
        }
        let second = self.bound("upper")?;
        if self.lexer.accept(b']') {
            return Ok(number_clause(self.definition, position, first.to(second)));
        }
        let numbers = [first.number, second.number, self.number("radius")?];
        let unit = self.value()?;
        self.lexer.expect(b']')?;
        circle_clause(self.definition, position, numbers, unit)
    }

    /// Reads `>= 5` or the like, if that follows.
    fn comparison(&mut self, position: Option<usize>) -> Result<Option<Clause>, Error> {
        let signs = ["==", "!=", ">=", "<=", ">", "<"];
        let Some(sign) = signs
            .into_iter()
            .find(|it| self.lexer.accept_bytes(it.as_bytes()))
        else {
            return Ok(None);
        };
        let bound = Bound {
            number: self.number("numeric")?,
            is_open: sign.len() == 1,
        };
        let range = match sign {
            ">=" | ">" => bound.to(Bound::closed(f64::INFINITY)),
            "<=" | "<" => Bound::closed(f64::NEG_INFINITY).to(bound),
            _ => bound.to(bound),
        };
        let clause = number_clause(self.definition, position, range);
        Ok(Some(if sign == "!=" {
            Clause::Not(Box::new(Node::new(clause)))
        } else {
            clause
        }))
    }

    /// The value of a parameter can also begin with the bracket of an open end.
    fn bound(&mut self, end: &str) -> Result<Bound, Error> {
        let is_open = self.lexer.accept_bytes(b"(");
        let (sign, text) = self.number_text()?;
        let bound = Bound::parse(text, end)?;
        Ok(Bound {
            number: sign * bound.number,
            is_open: is_open || bound.is_open,
        })
    }

    pub(super) fn number(&mut self, purpose: &str) -> Result<f64, Error> {
        let (sign, text) = self.number_text()?;
        let invalid = || Error::invalid(format!("Invalid {purpose} value ({})", shown(text)));
        Ok(sign * number(text).ok_or_else(invalid)?)
    }

    /// Takes a number, or a parameter with an optional sign. Returns the factor of that sign, and the text.
    fn number_text(&mut self) -> Result<(f64, &'a [u8]), Error> {
        match self.lexer.take_number() {
            text if number(text).is_some() => Ok((1.0, text)),
            sign @ (b"" | b"+" | b"-") => match self.lexer.take() {
                Token::Term(
                    term @ Term {
                        form: Form::Parameter,
                        stars: Stars::None,
                        ..
                    },
                ) => Ok((if sign == b"-" { -1.0 } else { 1.0 }, self.resolve(term)?)),
                _ => Err(self.lexer.error()),
            },
            _ => Err(self.lexer.error()),
        }
    }
}
