//! The clauses that begin with `@field`.
//!
//! From dialect 2 on, a field that is unknown or has another type is an error. In dialect 1 its clause matches nothing.
//! So does the clause of a field with NOINDEX.

use super::lexer::{Form, Stars, Term, Token, unescape};
use super::parser::{Operator, Parser};
use super::ranges::{Bound, circle_clause, number_clause, text_field};
use super::terms::{needs_index_empty, pattern};
use super::{Clause, Node, Pattern, TextFields};
use crate::Error;
use crate::arguments::{number, shown};

/// A field as a query names it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Named<'a> {
    name: &'a [u8],
    /// The place of the name in the query's text. An option has none.
    offset: Option<usize>,
    /// The position in the schema.
    pub(super) position: Option<usize>,
}

impl Named<'_> {
    /// Returns the error for a clause that needs a field of this type.
    pub(super) fn error(self, kind: &str) -> Error {
        let problem = match self.position {
            Some(_) => format!("Expected a {kind} field"),
            None => "Unknown field".to_owned(),
        };
        let name = shown(self.name);
        Error::invalid(match self.offset {
            Some(offset) => format!("{problem} at offset {offset} near {name}"),
            None => format!("{problem} '{name}'"),
        })
    }
}

impl<'a> Parser<'a> {
    pub(super) fn field(&mut self, name: &'a [u8]) -> Result<Option<Node>, Error> {
        let field = self.named_in_text(name)?;
        if let Some(clause) = self.comparison(field)? {
            return Ok(Some(Node::new(clause)));
        }
        let others = self.other_text_fields()?;
        if others.is_none() && self.lexer.accept(b'{') {
            return self.tags(field).map(|it| Some(Node::new(it)));
        } else if others.is_none() && self.lexer.accept(b'[') {
            return self.brackets(field).map(|it| Some(Node::new(it)));
        }
        let named = text_field(self.definition, self.typed(field, "TEXT")?) | others.unwrap_or(0);
        let outer = (self.fields, self.is_in_field);
        (self.fields, self.is_in_field) = (TextFields(self.fields.0 & named), true);
        let inside = self.nested(Operator::Field);
        (self.fields, self.is_in_field) = outer;
        inside
    }

    /// Reads the rest of `ismissing(@field)`.
    pub(super) fn missing(&mut self) -> Result<Option<Node>, Error> {
        self.lexer.expect(b'(')?;
        let named = self.field_name()?;
        self.lexer.expect(b')')?;
        let clause = match named.position.map(|it| (it, &self.definition.fields[it])) {
            None if self.dialect == 1 => Clause::Nothing,
            None => return Err(named.error("")),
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

    /// Takes `@field`.
    pub(super) fn field_name(&mut self) -> Result<Named<'a>, Error> {
        match self.lexer.take() {
            Token::Field(name) => self.named_in_text(name),
            _ => Err(self.lexer.error()),
        }
    }

    pub(super) fn named_in_option(&self, name: &'a [u8]) -> Named<'a> {
        let (offset, position) = (None, self.definition.position(name));
        Named {
            name,
            offset,
            position,
        }
    }

    /// Returns the position of a field that has this type.
    pub(super) fn typed(&self, field: Named<'_>, kind: &str) -> Result<Option<usize>, Error> {
        let fits = |it: &usize| self.definition.fields[*it].kind.name() == kind;
        match field.position.filter(fits) {
            None if self.dialect > 1 => Err(field.error(kind)),
            position => Ok(position),
        }
    }

    /// Finds the field that the last token names.
    fn named_in_text(&mut self, name: &'a [u8]) -> Result<Named<'a>, Error> {
        self.budget.charge(self.definition.fields.len() / 4)?;
        let (offset, position) = (
            Some(self.lexer.offset()),
            self.definition.position(&unescape(name)),
        );
        Ok(Named {
            name,
            offset,
            position,
        })
    }

    /// Reads `|second|third:` or only the colon. Returns the bits of those fields, if there are any.
    fn other_text_fields(&mut self) -> Result<Option<u128>, Error> {
        let mut bits = None;
        while self.lexer.accept(b'|') {
            let Token::Term(Term {
                text,
                form: Form::Word | Form::Number,
                stars: Stars::None,
            }) = self.lexer.take()
            else {
                return Err(self.lexer.error());
            };
            let field = self.named_in_text(text)?;
            *bits.get_or_insert(0) |= text_field(self.definition, self.typed(field, "TEXT")?);
        }
        self.lexer.expect(b':').map(|()| bits)
    }

    /// Reads the rest of `{one | two words | pre*}`.
    fn tags(&mut self, field: Named<'_>) -> Result<Clause, Error> {
        let mut patterns = vec![self.tag()?];
        while self.lexer.accept(b'|') {
            patterns.push(self.tag()?);
        }
        self.lexer.expect(b'}')?;
        let found = (self.typed(field, "TAG")?).map(|it| (it, &self.definition.fields[it]));
        match found.filter(|(_, it)| it.is_indexed) {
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
    fn brackets(&mut self, field: Named<'_>) -> Result<Clause, Error> {
        if self.lexer.accept_word("VECTOR_RANGE") {
            return self.vector_range(field);
        } else if ["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"]
            .iter()
            .any(|it| self.lexer.accept_word(it))
        {
            return Err(Error::Unsupported("GEOSHAPE".into()));
        }
        let first = self.bound("lower")?;
        if !first.is_open && self.lexer.accept(b']') {
            return self.range(field, first, first);
        }
        let second = self.bound("upper")?;
        if self.lexer.accept(b']') {
            return self.range(field, first, second);
        }
        let numbers = [first.number, second.number, self.number("radius")?];
        let unit = self.value()?;
        self.lexer.expect(b']')?;
        circle_clause(self.definition, self.typed(field, "GEO")?, numbers, unit)
    }

    /// A range whose minimum lies above its maximum matches nothing.
    pub(super) fn range(&self, field: Named<'_>, min: Bound, max: Bound) -> Result<Clause, Error> {
        let position = self.typed(field, "NUMERIC")?;
        Ok(number_clause(self.definition, position, min.to(max)))
    }

    /// Reads `>= 5` or the like, if that follows.
    fn comparison(&mut self, field: Named<'_>) -> Result<Option<Clause>, Error> {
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
        let clause = number_clause(self.definition, self.typed(field, "NUMERIC")?, range);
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

    /// Takes a number or a parameter, behind any signs. Returns the factor of those signs, and the text.
    fn number_text(&mut self) -> Result<(f64, &'a [u8]), Error> {
        let sign = self.lexer.take_signs();
        if let Some(text) = self.lexer.take_number() {
            return Ok((sign, text));
        }
        let Token::Term(
            term @ Term {
                form: Form::Parameter,
                stars: Stars::None,
                ..
            },
        ) = self.lexer.take()
        else {
            return Err(self.lexer.error());
        };
        Ok((sign, self.resolve(term)?))
    }
}
