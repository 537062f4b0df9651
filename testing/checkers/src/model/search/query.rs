//! The queries that searchers send: terms that must all hold, nearest neighbours, an order and a page.

use crate::model::search::{Document, floats, number};

/// The rows of a query without LIMIT.
const PAGE_LENGTH: usize = 10;

#[derive(Debug)]
pub(super) struct Query<'a> {
    /// Each term, and true if it is negated.
    terms: Vec<(Term<'a>, bool)>,
    /// The number of neighbours, and the vector that they are near to.
    pub(super) neighbours: Option<(usize, Vec<i64>)>,
    /// 1 or -1 if the rows are sorted by their number.
    pub(super) direction: Option<i64>,
    /// The rows to skip, and the most to return.
    pub(super) page: (usize, usize),
    /// The fields to return. `None` stands for all.
    pub(super) returned: Option<&'a [&'a [u8]]>,
}

#[derive(Debug)]
enum Term<'a> {
    /// A field, and its accepted tags with `|` between them.
    Tags(&'a str, &'a str),
    Range(i64, i64),
    Word(&'a str),
}

impl<'a> Query<'a> {
    /// Reads the arguments behind the name of the index.
    pub(super) fn parse(args: &'a [&'a [u8]]) -> Query<'a> {
        let text = std::str::from_utf8(args[0]).expect("a query is text");
        let after = |name: &[u8]| Some(&args[args.iter().position(|it| *it == name)? + 1..]);
        let count = |text: &[u8]| number(text) as usize;
        let (filter, neighbours) = match text.split_once("=>[KNN ").zip(after(b"near")) {
            Some(((filter, rest), vector)) => (
                inside(filter, "(", ")").unwrap_or(filter),
                Some((count(&rest.as_bytes()[..1]), floats(vector[0]))),
            ),
            None => (text, None),
        };
        let returned = after(b"RETURN").map(|it| &it[1..=count(it[0])]);
        Query {
            terms: terms(filter),
            neighbours,
            direction: after(b"SORTBY").map(|it| if it[1] == b"DESC" { -1 } else { 1 }),
            page: after(b"LIMIT").map_or((0, PAGE_LENGTH), |it| (count(it[0]), count(it[1]))),
            returned: after(b"NOCONTENT").map(|_| &args[..0]).or(returned),
        }
    }

    /// Returns true if it uses the field that FT.ALTER adds.
    pub(super) fn needs_alter(&self) -> bool {
        (self.terms.iter()).any(|it| matches!(it.0, Term::Tags("u", _)))
    }

    pub(super) fn matches(&self, document: &Document) -> bool {
        let holds = |term: &Term<'_>| match *term {
            Term::Tags(field, tags) => {
                (tags.split('|')).any(|it| Some(it.as_bytes()) == document.text(field.as_bytes()))
            }
            Term::Range(least, most) => {
                (document.number()).is_some_and(|it| (least..=most).contains(&it))
            }
            Term::Word(word) => {
                let text = document.text(b"w").unwrap_or_default();
                text.split(|it| *it == b' ').any(|it| it == word.as_bytes())
            }
        };
        (self.neighbours.is_none() || document.vector().is_some())
            && (self.terms.iter()).all(|(term, is_negated)| holds(term) != *is_negated)
    }

    /// Returns the square of a document's distance.
    pub(super) fn distance(&self, document: &Document) -> Option<i64> {
        let pairs = self.neighbours.as_ref()?.1.iter().zip(document.vector()?);
        Some(pairs.map(|(one, other)| (one - other).pow(2)).sum())
    }

    /// Returns the value by which rows rise. A document without a number comes last in both directions.
    pub(super) fn rank(&self, document: &Document) -> i64 {
        let of_number = |sign| document.number().map_or(i64::MAX, |it| sign * it);
        (self.distance(document)).unwrap_or_else(|| self.direction.map_or(0, of_number))
    }
}

fn terms(filter: &str) -> Vec<(Term<'_>, bool)> {
    let (mut terms, mut parts) = (Vec::new(), filter.split(' ').filter(|it| *it != "*"));
    while let Some(part) = parts.next() {
        let text = part.trim_start_matches('-');
        let term = if let Some(least) = text.strip_prefix("@n:[") {
            let most = parts.next().and_then(|it| it.strip_suffix(']'));
            let most = most.expect("a range has two ends");
            Term::Range(number(least.as_bytes()), number(most.as_bytes()))
        } else if let Some((field, tags)) =
            inside(text, "@", "}").and_then(|it| it.split_once(":{"))
        {
            Term::Tags(field, tags)
        } else {
            Term::Word(inside(text, "@w:(", ")").unwrap_or(text))
        };
        terms.push((term, text != part));
    }
    terms
}

fn inside<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    text.strip_prefix(start)?.strip_suffix(end)
}
