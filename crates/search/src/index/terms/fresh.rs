//! Collects the terms of new documents, and sorts them into a segment.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::STEM_MARK;
use super::segment::{Builder, Posting, Segment, gaps, put};
use crate::index::figures::tree_bytes;
use crate::index::words;
use crate::schema::Language;

/// The steps for sorting one token, with its share of the stemming.
const TOKEN_STEPS: usize = 8;

#[derive(Clone, Debug)]
pub(super) struct Fresh {
    has_positions: bool,
    texts: Vec<u8>,
    tokens: Vec<Token>,
    /// The number and the language of each document, in the order of their arrival. A removed one has none.
    documents: Vec<Option<(u32, Option<Language>)>>,
    /// The place in `documents` of each number.
    places: BTreeMap<u32, u32>,
}

/// One occurrence of a term.
#[derive(Clone, Copy, Debug)]
struct Token {
    /// The term's first bytes, which decide most comparisons.
    prefix: u64,
    start: u32,
    size: u32,
    /// A place in `documents`.
    document: u32,
    position: u32,
}

impl Fresh {
    pub(super) fn new(has_positions: bool) -> Fresh {
        Fresh {
            has_positions,
            texts: Vec::new(),
            tokens: Vec::new(),
            documents: Vec::new(),
            places: BTreeMap::new(),
        }
    }

    pub(super) fn begin(&mut self, number: u32, language: Option<Language>) {
        let known = self.places.insert(number, self.documents.len() as u32);
        assert!(known.is_none(), "{number} is indexed twice");
        self.documents.push(Some((number, language)));
    }

    #[inline]
    pub(super) fn push(&mut self, term: &[u8], position: u32) {
        let document = self.documents.len() as u32 - 1;
        let token = self.token(term);
        self.tokens.push(Token {
            document,
            position,
            ..token
        });
    }

    /// Returns true if the buffer had the document.
    pub(super) fn remove(&mut self, number: u32) -> bool {
        let Some(place) = self.places.remove(&number) else {
            return false;
        };
        self.documents[place as usize] = None;
        if self.places.is_empty() {
            self.take();
        }
        true
    }

    pub(super) fn take(&mut self) -> Fresh {
        std::mem::replace(self, Fresh::new(self.has_positions))
    }

    pub(super) fn seal(mut self) -> Segment {
        let mut tokens = std::mem::take(&mut self.tokens);
        tokens.retain(|it| self.documents[it.document as usize].is_some());
        tokens.sort_unstable_by(|left, right| self.order(left, right));
        let mut stems = self.stems(&tokens);
        stems.sort_by(|left, right| self.order(left, right));
        // Only the empty word comes before the stems.
        let at = tokens.partition_point(|it| it.size == 0);
        let mut builder = Builder::new(self.places.keys().collect(), self.has_positions);
        for tokens in [&tokens[..at], &stems, &tokens[at..]] {
            self.build(tokens, &mut builder);
        }
        builder.finish()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.documents.is_empty()
    }

    pub(super) fn seal_steps(&self) -> usize {
        32 + self.tokens.len() * TOKEN_STEPS + self.texts.len() / 64
    }

    /// Returns the size of the contents, without spare room.
    pub(super) fn bytes(&self) -> usize {
        self.texts.len()
            + size_of_val(&self.tokens[..])
            + size_of_val(&self.documents[..])
            + tree_bytes::<(u32, u32)>(self.places.len())
    }

    pub(super) fn held_bytes(&self) -> usize {
        let spare_tokens = self.tokens.capacity() - self.tokens.len();
        self.bytes() + spare_tokens * size_of::<Token>() + self.texts.capacity() - self.texts.len()
    }

    /// Stores a term, and returns a token of it.
    #[inline]
    fn token(&mut self, term: &[u8]) -> Token {
        let start = self.texts.len();
        self.texts.extend_from_slice(term);
        u32::try_from(self.texts.len()).expect("the budget bounds a document");
        let prefix = (term.iter().take(8).zip((0..64).step_by(8))).fold(0, |all, (byte, shift)| {
            all | u64::from(*byte) << (56 - shift)
        });
        Token {
            prefix,
            start: start as u32,
            size: term.len() as u32,
            document: 0,
            position: 0,
        }
    }

    /// Returns a token for each word with a stem. It stems each word once for each language.
    fn stems(&mut self, sorted: &[Token]) -> Vec<Token> {
        // The stems of the current word, each with one of its tokens and a language.
        let (mut stems, mut known) = (Vec::new(), Vec::<(&Token, Language, Option<Token>)>::new());
        for token in sorted {
            let Some((_, Some(language))) = self.documents[token.document as usize] else {
                continue;
            };
            if known.first().is_some_and(|it| !self.is_same(it.0, token)) {
                known.clear();
            }
            if !known.iter().any(|it| it.1 == language) {
                let stem = words::indexed_stem(self.term(token), language);
                let stem = stem.map(|it| self.token(&[&[STEM_MARK], &it[..]].concat()));
                known.push((token, language, stem));
            }
            let stem = known.iter().find(|it| it.1 == language).and_then(|it| it.2);
            stems.extend(stem.map(|stem| Token {
                document: token.document,
                position: token.position,
                ..stem
            }));
        }
        stems
    }

    fn build(&self, sorted: &[Token], builder: &mut Builder) {
        let (mut positions, mut ends) = (Vec::new(), Vec::new());
        for of_term in sorted.chunk_by(|left, right| self.is_same(left, right)) {
            let documents = || of_term.chunk_by(|left, right| left.document == right.document);
            positions.clear();
            ends.clear();
            for tokens in documents() {
                gaps(tokens.iter().map(|it| it.position)).for_each(|it| put(&mut positions, it));
                ends.push(positions.len());
            }
            let mut start = 0;
            let postings = documents().zip(&ends).map(|(tokens, end)| Posting {
                number: self.documents[tokens[0].document as usize]
                    .expect("it is not removed")
                    .0,
                count: tokens.len() as u32,
                positions: &positions[std::mem::replace(&mut start, *end)..*end],
            });
            let postings = &mut smallvec::SmallVec::<_, 8>::from_iter(postings);
            builder.push(self.term(&of_term[0]), postings);
        }
    }

    #[inline]
    fn term(&self, token: &Token) -> &[u8] {
        &self.texts[token.start as usize..][..token.size as usize]
    }

    #[inline]
    fn is_same(&self, left: &Token, right: &Token) -> bool {
        self.order_terms(left, right).is_eq()
    }

    #[inline]
    fn order(&self, left: &Token, right: &Token) -> Ordering {
        let place = |it: &Token| u64::from(it.document) << 32 | u64::from(it.position);
        (self.order_terms(left, right)).then_with(|| place(left).cmp(&place(right)))
    }

    #[inline]
    fn order_terms(&self, left: &Token, right: &Token) -> Ordering {
        (left.prefix.cmp(&right.prefix)).then_with(|| match left.size.min(right.size) <= 8 {
            true => left.size.cmp(&right.size),
            false => self.term(left).cmp(self.term(right)),
        })
    }
}
