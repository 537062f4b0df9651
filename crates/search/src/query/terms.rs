//! The clauses that match text: words, phrases and patterns.

use super::lexer::{Form, Stars, Term, Token, unescape, word_length};
use super::parser::{Operator, Parser};
use super::{Clause, Node, Pattern, Proximity, TextFields};
use crate::Error;
use crate::schema::{FieldKind, lowered};

impl<'a> Parser<'a> {
    /// Reads a term. In dialect 1, plain words in a row are one clause.
    pub(super) fn terms(&mut self, first: Term<'a>) -> Result<Option<Node>, Error> {
        let is_plain = |term: Term<'_>| {
            term.stars == Stars::None && matches!(term.form, Form::Word | Form::Number)
        };
        let mut node = self.term(first)?;
        while self.dialect == 1
            && is_plain(first)
            && let Token::Term(term) = self.lexer.peek()
            && is_plain(term)
        {
            self.lexer.take();
            let next = self.term(term)?;
            node = self.join(Operator::And, node, next)?;
        }
        Ok(node)
    }

    /// Reads the rest of `%word%`, `%%word%%` or `%%%word%%%`.
    pub(super) fn fuzzy(&mut self) -> Result<Option<Node>, Error> {
        let mut distance = 1;
        while distance < 3 && self.lexer.accept(b'%') {
            distance += 1;
        }
        let word = unescape(self.value()?);
        (0..distance).try_for_each(|_| self.lexer.expect(b'%'))?;
        Ok(Some(self.text(Pattern::Fuzzy { word, distance }, false)))
    }

    fn term(&mut self, term: Term<'a>) -> Result<Option<Node>, Error> {
        let text = self.resolve(term)?;
        Ok(match (term.stars, term.form) {
            (Stars::None, _) if text.is_empty() => Some(self.empty_text()?),
            (Stars::None, Form::Quoted) => Some(self.phrase(text)?),
            (Stars::None, Form::Word | Form::Number) if self.is_dropped(text) => None,
            (stars, _) => {
                let is_stemmed =
                    stars == Stars::None && self.stemming.is_some_and(|it| it.knows(text));
                Some(self.text(pattern(text, stars), is_stemmed))
            }
        })
    }

    /// An index skips stop words, so a phrase skips them too.
    fn phrase(&mut self, mut text: &[u8]) -> Result<Node, Error> {
        let mut nodes = Vec::new();
        while !text.is_empty() {
            let length = word_length(text);
            if length > 0 && !self.is_dropped(&text[..length]) {
                self.charge(length)?;
                nodes.push(self.text(pattern(&text[..length], Stars::None), false));
            }
            text = &text[length.max(1)..];
        }
        Ok(match nodes.len() {
            0 | 1 => nodes.pop().unwrap_or(Node::new(Clause::Nothing)),
            _ => Node::new(Clause::And {
                nodes,
                proximity: Some(Proximity::PHRASE),
            }),
        })
    }

    fn empty_text(&mut self) -> Result<Node, Error> {
        let fields = &self.definition.fields;
        self.budget.charge(fields.len() / 8)?;
        let is_indexed = fields.iter().any(|field| {
            matches!(field.kind, FieldKind::Text(text) if field.indexes_empty && self.fields.contains(text.ordinal))
        });
        match is_indexed || self.fields == TextFields::ALL || self.fields == TextFields(0) {
            true => Ok(self.text(Pattern::Exact(Vec::new()), false)),
            false => Err(needs_index_empty()),
        }
    }

    fn text(&self, pattern: Pattern, is_stemmed: bool) -> Node {
        Node::new(match self.fields {
            TextFields(0) => Clause::Nothing,
            fields => Clause::Text {
                pattern,
                fields,
                is_stemmed,
            },
        })
    }

    fn is_dropped(&self, word: &[u8]) -> bool {
        self.drops_stop_words && self.definition.is_stop_word(&lowered(&unescape(word)))
    }
}

pub(super) fn pattern(text: &[u8], stars: Stars) -> Pattern {
    match stars {
        Stars::None => Pattern::Exact(unescape(text)),
        Stars::Prefix => Pattern::Prefix(unescape(text)),
        Stars::Suffix => Pattern::Suffix(unescape(text)),
        Stars::Infix => Pattern::Infix(unescape(text)),
        Stars::Wildcard => Pattern::Wildcard(text.to_vec()),
    }
}

pub(super) fn needs_index_empty() -> Error {
    Error::invalid(
        "Use `INDEXEMPTY` in field creation in order to index and query for empty strings",
    )
}
