//! The model. It has no index: it tests every document, and computes every distance.

use rust_stemmers::{Algorithm, Stemmer};
use search::Definition;
use search::hits::{Search, SortKey, SortValue};
use search::query::{Circle, Clause, Node, Pattern, Proximity, Query, Scorer};
use search::schema::{Field, FieldKind, Language};
use search::vector::Metric;

use crate::common::{Plain, Value};

/// The documents at one time.
pub(super) struct Model<'a> {
    definition: &'a Definition,
    pub(super) documents: Vec<Read>,
    /// The version and the key of each failed document.
    pub(super) failures: Vec<(u64, Vec<u8>)>,
}

pub(super) struct Read {
    pub(super) key: Vec<u8>,
    version: u64,
    score: f64,
    /// The values of each field, without arrays and nulls.
    values: Vec<Option<Vec<Value>>>,
    words: Vec<Word>,
    /// The weighted count of the words.
    length: f64,
}

struct Word {
    field: usize,
    position: u64,
    text: String,
    stem: Option<String>,
}

/// A word, or with `true` a stem.
type Term = (bool, String);

#[derive(Debug)]
pub(super) struct Expected {
    pub(super) key: Vec<u8>,
    /// `None` for the scorers that the model lacks.
    pub(super) score: Option<f64>,
    pub(super) distance: f64,
    pub(super) sort_value: SortValue,
}

impl<'a> Model<'a> {
    pub(super) fn new<'b>(
        definition: &'a Definition,
        documents: impl Iterator<Item = &'b Plain>,
        time_ms: u64,
    ) -> Model<'a> {
        let (mut read, mut failures) = (Vec::new(), Vec::new());
        for plain in documents.filter(|it| !search::Document::is_expired(*it, time_ms)) {
            match Read::new(definition, plain, time_ms) {
                Some(document) => read.push(document),
                None => failures.push((plain.version, plain.key.clone())),
            }
        }
        read.sort_by(|left, right| (left.version, &left.key).cmp(&(right.version, &right.key)));
        Model {
            definition,
            documents: read,
            failures,
        }
    }

    /// Returns all matches, ordered by key.
    pub(super) fn search(&self, search: &Search, keeps: &dyn Fn(&[u8]) -> bool) -> Vec<Expected> {
        let query = &search.query;
        let is_named = |it: &Read| {
            query
                .keys
                .as_ref()
                .is_none_or(|keys| keys.contains(&it.key))
        };
        let seen = self
            .documents
            .iter()
            .filter(|it| is_named(it) && keeps(&it.key));
        let found = seen.filter(|it| self.matches(&query.root, it, query));
        let mut found = Vec::from_iter(found.map(|it| (it, 0.0)));
        if let Some(nearest) = &query.nearest {
            let measure = |it| Some((it, self.distance(nearest.field, &nearest.vector, it)?));
            found = found.iter().filter_map(|it| measure(it.0)).collect();
            found.sort_by(|left, right| left.1.total_cmp(&right.1));
            found.truncate(nearest.count);
        }
        found.sort_by_key(|it| &it.0.key);
        let frequencies = &mut Vec::new();
        let expect = |(it, distance): (&Read, f64)| Expected {
            key: it.key.clone(),
            score: match query.scorer {
                _ if query.nearest.is_some() && query.root.clause == Clause::All => Some(0.0),
                Scorer::Bm25Std => Some(it.score * self.score(&query.root, it, query, frequencies)),
                Scorer::DisMax => Some(self.score(&query.root, it, query, frequencies)),
                Scorer::DocScore => Some(it.score),
                _ => None,
            },
            distance,
            sort_value: match search.sort.map(|it| it.key) {
                None => SortValue::Missing,
                Some(SortKey::Distance(_)) => SortValue::Number(distance),
                Some(SortKey::Field(field)) => it.sort_value(field, &self.definition.fields[field]),
            },
        };
        found.into_iter().map(expect).collect()
    }

    fn matches(&self, node: &Node, it: &Read, query: &Query) -> bool {
        let values = |field: usize| it.values[field].iter().flatten();
        match &node.clause {
            Clause::All | Clause::Optional(_) => true,
            Clause::Nothing => false,
            Clause::Text { .. } => !self.hits(node, it, query).is_empty(),
            Clause::Tag { field, patterns } => !self.matching_tags(*field, patterns, it).is_empty(),
            Clause::Numeric { field, range } => {
                values(*field).any(|it| range.contains(number(it).unwrap()))
            }
            Clause::Geo { field, circle } => {
                values(*field).any(|it| is_inside(place(it).unwrap(), *circle))
            }
            Clause::Missing { field } => it.values[*field].is_none(),
            Clause::VectorRange(range) => {
                (self.distance(range.field, &range.vector, it)).is_some_and(|it| it <= range.radius)
            }
            Clause::And { nodes, proximity } => {
                nodes.iter().all(|node| self.matches(node, it, query))
                    && proximity.is_none_or(|proximity| {
                        let lists = nodes.iter().map(|node| self.positions(node, it, query));
                        let lists = Vec::from_iter(lists.filter(|it| !it.is_empty()));
                        let is_close_in = |field: Option<usize>| {
                            let positions = |list: &Vec<(usize, u64)>| {
                                Vec::from_iter(
                                    list.iter()
                                        .filter(|it| field.is_none_or(|field| it.0 == field))
                                        .map(|it| it.1),
                                )
                            };
                            are_close(
                                &Vec::from_iter(lists.iter().map(positions)),
                                &mut Vec::new(),
                                proximity,
                            )
                        };
                        match lists.first().filter(|_| proximity == Proximity::PHRASE) {
                            Some(first) => first.iter().any(|it| is_close_in(Some(it.0))),
                            None => is_close_in(None),
                        }
                    })
            }
            Clause::Or(nodes) => nodes.iter().any(|node| self.matches(node, it, query)),
            Clause::Not(node) => !self.matches(node, it, query),
        }
    }

    /// Returns the words that a clause of text matches, each with a term through which it does.
    fn hits<'b>(&self, node: &Node, it: &'b Read, query: &Query) -> Vec<(&'b Word, Term)> {
        let Clause::Text {
            pattern,
            fields,
            is_stemmed,
        } = &node.clause
        else {
            unreachable!()
        };
        let mut hits = Vec::new();
        let root = match pattern {
            Pattern::Exact(word) if *is_stemmed => Some(stem(&lower(word), query.language)),
            _ => None,
        };
        for word in &it.words {
            let FieldKind::Text(options) = self.definition.fields[word.field].kind else {
                unreachable!()
            };
            if !fields.contains(options.ordinal) {
                continue;
            }
            let root = root.as_ref().filter(|_| options.is_stemmed);
            if fits(pattern, &word.text, false) || root == Some(&word.text) {
                hits.push((word, (false, word.text.clone())));
            }
            if let Some(root) = root.filter(|it| word.stem.as_ref() == Some(it)) {
                hits.push((word, (true, root.clone())));
            }
        }
        hits
    }

    /// Returns the field and the position of each matching word.
    fn positions(&self, node: &Node, it: &Read, query: &Query) -> Vec<(usize, u64)> {
        match &node.clause {
            Clause::Text { .. } => {
                let words = self.hits(node, it, query).into_iter().map(|it| it.0);
                words
                    .filter(|it| !it.text.is_empty())
                    .map(|it| (it.field, it.position))
                    .collect()
            }
            Clause::And { nodes, .. } | Clause::Or(nodes) => (nodes
                .iter()
                .flat_map(|node| self.positions(node, it, query)))
            .collect(),
            Clause::Optional(node) => self.positions(node, it, query),
            _ => Vec::new(),
        }
    }

    fn matching_tags(&self, field: usize, patterns: &[Pattern], it: &Read) -> Vec<String> {
        let definition = &self.definition.fields[field];
        let is_case_sensitive =
            matches!(definition.kind, FieldKind::Tag(it) if it.is_case_sensitive);
        let mut tags = it.tags(field, definition);
        tags.retain(|tag| patterns.iter().any(|it| fits(it, tag, is_case_sensitive)));
        tags
    }

    /// Returns BM25STD or DISMAX for a node that matches. `known` keeps the numbers of documents that have a term.
    fn score(&self, node: &Node, it: &Read, query: &Query, known: &mut Vec<(Term, usize)>) -> f64 {
        let is_bm25 = query.scorer == Scorer::Bm25Std;
        let total = self.documents.len() as f64;
        let share = |having: Option<usize>, count: f64| {
            let idf = having.map_or(1.0, |it| {
                (1.0 + (total - it as f64 + 0.5) / (it as f64 + 0.5)).ln()
            });
            let mean = self.documents.iter().map(|it| it.length).sum::<f64>() / total;
            if is_bm25 && mean == 0.0 {
                0.0
            } else if is_bm25 {
                idf * count * 2.2 / (count + 0.3 + 0.9 * it.length / mean)
            } else {
                count
            }
        };
        let mut having = |term: &Term, has: &dyn Fn(&Read) -> bool| {
            if !known.iter().any(|it| it.0 == *term) {
                known.push((
                    term.clone(),
                    self.documents.iter().filter(|it| has(it)).count(),
                ));
            }
            known.iter().find(|it| it.0 == *term).map(|it| it.1)
        };
        let shares: Vec<f64> = match &node.clause {
            Clause::All => vec![share(None, 1.0)],
            Clause::Nothing | Clause::Not(_) | Clause::VectorRange(_) => vec![],
            Clause::Numeric { .. } | Clause::Geo { .. } | Clause::Missing { .. } => {
                vec![f64::from(!is_bm25)]
            }
            Clause::Text { .. } => {
                let mut terms =
                    Vec::from_iter(self.hits(node, it, query).into_iter().map(|it| it.1));
                terms.sort();
                terms.dedup();
                let count = |of: &Read, term: &Term| of.count(self.definition, term);
                let of_term =
                    |term| share(having(term, &|it| count(it, term) > 0.0), count(it, term));
                terms.iter().map(of_term).collect()
            }
            Clause::Tag { field, patterns } => {
                let of_tag = |tag: String| {
                    let has = |it: &Read| {
                        it.tags(*field, &self.definition.fields[*field])
                            .contains(&tag)
                    };
                    share(having(&(false, format!("@{field} {tag}")), &has), 1.0)
                };
                self.matching_tags(*field, patterns, it)
                    .into_iter()
                    .map(of_tag)
                    .collect()
            }
            Clause::And { nodes, .. } => vec![
                nodes
                    .iter()
                    .map(|node| self.score(node, it, query, known))
                    .sum(),
            ],
            Clause::Or(nodes) => self.scores(nodes, it, query, known),
            Clause::Optional(node) => self.scores(std::slice::from_ref(node), it, query, known),
        };
        node.weight
            * shares
                .into_iter()
                .fold(0.0, |all, it| if is_bm25 { all + it } else { it.max(all) })
    }

    fn scores(
        &self,
        nodes: &[Node],
        it: &Read,
        query: &Query,
        known: &mut Vec<(Term, usize)>,
    ) -> Vec<f64> {
        let matching = nodes.iter().filter(|node| self.matches(node, it, query));
        matching
            .map(|node| self.score(node, it, query, known))
            .collect()
    }

    /// The elements are small integers, so every sum is exact.
    fn distance(&self, field: usize, blob: &[u8], it: &Read) -> Option<f64> {
        let FieldKind::Vector(options) = self.definition.fields[field].kind else {
            unreachable!()
        };
        let probe = vector(&Value::Text(blob.to_vec())).unwrap();
        let distances = it.values[field].iter().flatten().map(|it| {
            let pairs = vector(it).unwrap().into_iter().zip(&probe);
            match options.shape.metric {
                Metric::L2 => pairs.map(|(a, b)| (a - b) * (a - b)).sum(),
                Metric::Ip => 1.0 - pairs.map(|(a, b)| a * b).sum::<f64>(),
                Metric::Cosine => unreachable!(),
            }
        });
        distances.reduce(f64::min)
    }
}

impl Read {
    /// Returns `None` if the document fails.
    fn new(definition: &Definition, plain: &Plain, time_ms: u64) -> Option<Read> {
        let first =
            |path: &Option<search::Path>| plain.values(path.as_ref()?.text(), time_ms).next();
        let language =
            first(&definition.language_field).and_then(|it| Language::named(text(it).as_bytes()));
        let mut read = Read {
            key: plain.key.clone(),
            version: plain.version,
            score: first(&definition.score_field)
                .and_then(number)
                .unwrap_or(definition.score),
            values: Vec::new(),
            words: Vec::new(),
            length: 0.0,
        };
        let mut position = 0;
        for (at, field) in definition.fields.iter().enumerate() {
            let found = Vec::from_iter(plain.values(field.path.text(), time_ms));
            let values = found.iter().flat_map(|it| match (it, &field.kind) {
                (Value::Array(_), FieldKind::Vector(_)) => std::slice::from_ref(*it),
                (Value::Array(all), _) => all,
                _ => std::slice::from_ref(*it),
            });
            let values = Vec::from_iter(values.filter(|it| **it != Value::Null).cloned());
            if !values
                .iter()
                .all(|it| is_valid(it, &field.kind, plain.is_json))
            {
                return None;
            }
            if let FieldKind::Text(options) = field.kind {
                for (rank, value) in values.iter().enumerate() {
                    position += if rank > 0 { 99 } else { 0 };
                    let all = text(value).to_lowercase();
                    for word in all.split(|it: char| !it.is_alphanumeric() && it != '_') {
                        let is_kept = if word.is_empty() {
                            all.is_empty() && field.indexes_empty
                        } else {
                            !definition.is_stop_word(word.as_bytes())
                        };
                        if is_kept {
                            position += u64::from(!word.is_empty());
                            let root = stem(word, language.unwrap_or(definition.language));
                            let stem = Some(root)
                                .filter(|it| options.is_stemmed && word.len() >= 4 && it != word);
                            read.words.push(Word {
                                field: at,
                                position,
                                text: word.into(),
                                stem,
                            });
                            read.length += options.weight.floor().max(1.0);
                        }
                    }
                }
            }
            read.values.push((!found.is_empty()).then_some(values));
        }
        Some(read)
    }

    /// Returns the weighted count of a term in all fields.
    fn count(&self, definition: &Definition, (is_stem, term): &Term) -> f64 {
        let weigh = |word: &Word| match (&definition.fields[word.field].kind, is_stem) {
            (FieldKind::Text(it), false) if word.text == *term => it.weight.floor().max(1.0),
            (FieldKind::Text(it), true) if word.stem.as_ref() == Some(term) => {
                (it.weight / 5.0).floor().max(1.0)
            }
            _ => 0.0,
        };
        self.words.iter().map(weigh).sum()
    }

    fn tags(&self, at: usize, field: &Field) -> Vec<String> {
        let FieldKind::Tag(options) = field.kind else {
            unreachable!()
        };
        let mut tags = Vec::new();
        for all in self.values[at].iter().flatten().map(text) {
            let all = if options.is_case_sensitive {
                all
            } else {
                all.to_lowercase()
            };
            match options.separator {
                Some(it) => tags.extend(all.split(char::from(it)).map(|it| it.trim().to_owned())),
                None => tags.push(all),
            }
        }
        tags.retain(|it| !it.is_empty() || field.indexes_empty);
        tags.sort();
        tags.dedup();
        tags
    }

    fn sort_value(&self, at: usize, field: &Field) -> SortValue {
        let is_case_sensitive = matches!(field.kind, FieldKind::Tag(it) if it.is_case_sensitive);
        match self.values[at].iter().flatten().next() {
            None => SortValue::Missing,
            Some(it) if field.kind == FieldKind::Numeric => SortValue::Number(number(it).unwrap()),
            Some(it) if field.is_sortable && !field.is_unnormalized && !is_case_sensitive => {
                SortValue::Text(text(it).to_lowercase().into())
            }
            Some(it) => SortValue::Text(text(it).into()),
        }
    }
}

fn is_valid(value: &Value, kind: &FieldKind, is_json: bool) -> bool {
    let is_text = matches!(value, Value::Text(_));
    match kind {
        FieldKind::Text(_) => is_text,
        FieldKind::Tag(_) => is_text || matches!(value, Value::Boolean(_)),
        FieldKind::Numeric => is_text != is_json && number(value).is_some(),
        FieldKind::Geo => is_text && place(value).is_some(),
        FieldKind::Vector(it) => {
            is_text != is_json && vector(value).is_some_and(|all| all.len() == it.shape.dimension)
        }
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::Text(text) => String::from_utf8(text.clone()).unwrap(),
        Value::Boolean(truth) => truth.to_string(),
        _ => String::new(),
    }
}

fn lower(text: &[u8]) -> String {
    str::from_utf8(text).unwrap().to_lowercase()
}

fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Number(number) => Some(*number),
        _ => text(value).parse().ok(),
    }
}

fn place(value: &Value) -> Option<(f64, f64)> {
    let text = text(value);
    let (longitude, latitude) = text.split_once(',')?;
    Some((longitude.parse().ok()?, latitude.parse().ok()?))
}

fn vector(value: &Value) -> Option<Vec<f64>> {
    match value {
        Value::Array(all) => all.iter().map(number).collect(),
        Value::Text(blob) => match blob.as_chunks() {
            (all, []) => Some(
                all.iter()
                    .map(|it| f32::from_le_bytes(*it).into())
                    .collect(),
            ),
            _ => None,
        },
        _ => None,
    }
}

fn stem(word: &str, language: Language) -> String {
    let is_german = language == Language::German;
    let algorithm = if is_german {
        Algorithm::German
    } else {
        Algorithm::English
    };
    Stemmer::create(algorithm).stem(word).into()
}

/// Measures the straight line through the earth.
fn is_inside(place: (f64, f64), circle: Circle) -> bool {
    let point = |longitude: f64, latitude: f64| {
        let (around, up) = (longitude.to_radians(), latitude.to_radians());
        [around.cos() * up.cos(), around.sin() * up.cos(), up.sin()]
    };
    let pairs = point(place.0, place.1)
        .into_iter()
        .zip(point(circle.longitude, circle.latitude));
    let chord = pairs.map(|(a, b)| (a - b) * (a - b)).sum::<f64>().sqrt();
    2.0 * (chord / 2.0).min(1.0).asin() * 6_372_797.560_856 <= circle.radius_meters
}

/// Tries every choice of one position from each list.
fn are_close(lists: &[Vec<u64>], chosen: &mut Vec<u64>, proximity: Proximity) -> bool {
    let span = chosen
        .iter()
        .max()
        .zip(chosen.iter().min())
        .map_or(0, |it| it.0 - it.1);
    if span + 1 > u64::from(proximity.slop) + lists.len().max(1) as u64
        || proximity.is_ordered && !chosen.is_sorted_by(|a, b| a < b)
    {
        return false;
    }
    let Some(list) = lists.get(chosen.len()) else {
        return true;
    };
    list.iter().any(|it| {
        chosen.push(*it);
        let is_close = are_close(lists, chosen, proximity);
        chosen.pop();
        is_close
    })
}

fn fits(pattern: &Pattern, term: &str, is_case_sensitive: bool) -> bool {
    let fold = |it: &[u8]| {
        if is_case_sensitive {
            str::from_utf8(it).unwrap().into()
        } else {
            lower(it)
        }
    };
    let letters = |it: &str| Vec::from_iter(it.chars());
    match pattern {
        Pattern::Exact(it) => term == fold(it),
        _ if term.is_empty() => false,
        Pattern::Prefix(it) => term.starts_with(&fold(it)),
        Pattern::Suffix(it) => term.ends_with(&fold(it)),
        Pattern::Infix(it) => term.contains(&fold(it)),
        Pattern::Wildcard(it) => globs(&letters(&fold(it)), &letters(term)),
        Pattern::Fuzzy { word, distance } => {
            is_near(&letters(&fold(word)), &letters(term), *distance)
        }
    }
}

fn globs(pattern: &[char], term: &[char]) -> bool {
    match (pattern, term) {
        (['*', rest @ ..], _) => (0..=term.len()).any(|it| globs(rest, &term[it..])),
        ([wanted, rest @ ..], [letter, more @ ..]) => {
            (wanted == letter || *wanted == '?') && globs(rest, more)
        }
        _ => pattern.is_empty() && term.is_empty(),
    }
}

fn is_near(left: &[char], right: &[char], edits: u8) -> bool {
    match (left, right) {
        ([a, left @ ..], [b, right @ ..]) if a == b => is_near(left, right, edits),
        ([_, rest @ ..], [_, more @ ..]) if edits > 0 => {
            [(rest, more), (rest, right), (left, more)]
                .iter()
                .any(|it| is_near(it.0, it.1, edits - 1))
        }
        ([], rest) | (rest, []) => rest.len() <= edits.into(),
        _ => false,
    }
}
