//! The clauses that compare vectors: KNN and `VECTOR_RANGE`.

use super::fields::Named;
use super::lexer::{Form, Stars, Term, Token, unescape};
use super::parser::{Pair, Parser};
use super::{Clause, Nearest, Node, VectorRange};
use crate::Error;
use crate::arguments::{integer, is, number, shown};
use crate::schema::FieldKind;
use crate::vector::Shape;

const INVALID_OPTION: &str = "Invalid option";
const INVALID_VALUE: &str = "Invalid value was given";
const TWICE: &str = "Parameter was specified twice";

/// The most neighbours that RediSearch lets a query ask for.
const COUNT_MAX: u64 = 1 << 58;

impl Parser<'_> {
    /// Reads the rest of `=>[KNN count @field $vector name value ... AS name]=>{attributes}`.
    pub(super) fn nearest(&mut self, filter: Option<&mut Node>) -> Result<Nearest, Error> {
        if !self.lexer.accept_word("KNN") {
            return Err(self.lexer.error());
        }
        let count = integer(self.value()?).and_then(|it| usize::try_from(it).ok());
        let count = count.ok_or_else(|| self.lexer.error())?;
        if count as u64 > COUNT_MAX {
            return Err(query_error(&format!(
                "query KNN K parameter is too large, must not exceed {COUNT_MAX}"
            )));
        }
        let named = self.field_name()?;
        let (field, shape) = self.vector_field(named)?;
        let vector = self.vector(shape)?;
        let mut options = Vec::new();
        while !self.lexer.accept(b']') {
            options.push((self.value()?, self.value()?));
        }
        if self.lexer.peek() == Token::Attributes {
            self.lexer.take();
            while let Some(attribute) = self.attribute()? {
                options.push(attribute);
            }
        }
        let (mut name, mut tuning) = (None, Tuning::default());
        for (option, value) in options {
            if !is(option, "AS") && !is(option, "yield_distance_as") {
                tuning.set(shape, (option, value))?;
            } else if let Some(first) = name.replace(value) {
                let (first, second) = (shown(first), shown(value));
                return Err(Error::invalid(format!(
                    "Distance field was specified twice for vector query: {first} and {second}"
                )));
            }
        }
        let has_filter = filter.as_ref().is_some_and(|it| it.clause != Clause::All);
        let ef_runtime = tuning.effort(has_filter)?;
        let default = || [b"__", &self.definition.fields[field].name[..], b"_score"].concat();
        // A reply has this distance before those of the filter.
        if self.name_distance(name.map_or_else(default, unescape))? > 0 {
            self.distance_names.rotate_right(1);
            shift_distances(filter);
        }
        Ok(Nearest {
            field,
            vector,
            count,
            ef_runtime,
            distance: 0,
        })
    }

    /// Reads the rest of `@field:[VECTOR_RANGE radius $vector]`.
    pub(super) fn vector_range(&mut self, named: Named<'_>) -> Result<Clause, Error> {
        let (field, shape) = self.vector_field(named)?;
        let radius = self.number("radius")?;
        if radius < 0.0 {
            return Err(query_error(&format!(
                "negative radius ({radius}) given in a range query"
            )));
        }
        let vector = self.vector(shape)?;
        self.lexer.expect(b']')?;
        Ok(Clause::VectorRange(VectorRange {
            field,
            vector,
            radius,
            epsilon: None,
            distance: None,
        }))
    }

    pub(super) fn range_attribute(
        &mut self,
        range: &mut VectorRange,
        name: &[u8],
        value: &[u8],
    ) -> Result<(), Error> {
        let kind = &self.definition.fields[range.field].kind;
        let is_approximate = matches!(kind, FieldKind::Vector(it) if it.shape.is_approximate);
        if is(name, "yield_distance_as") && range.distance.is_none() {
            range.distance = Some(self.name_distance(unescape(value))?);
        } else if is(name, "epsilon") && range.epsilon.is_some() {
            return Err(option_error(TWICE));
        } else if is(name, "epsilon") && is_approximate {
            let epsilon = number(value).filter(|it| *it > 0.0 && it.is_finite());
            range.epsilon = Some(epsilon.ok_or_else(|| option_error(INVALID_VALUE))?);
        } else {
            return Err(option_error(INVALID_OPTION));
        }
        Ok(())
    }

    fn vector_field(&self, named: Named<'_>) -> Result<(usize, Shape), Error> {
        match named
            .position
            .map(|it| (it, &self.definition.fields[it].kind))
        {
            Some((field, FieldKind::Vector(options))) => Ok((field, options.shape)),
            _ => Err(named.error("VECTOR")),
        }
    }

    /// Takes the parameter that holds a vector.
    fn vector(&mut self, shape: Shape) -> Result<Vec<u8>, Error> {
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
        let blob = self.resolve(term)?;
        match (blob.len(), shape.blob_size()) {
            (size, expected) if size == expected => Ok(blob.to_vec()),
            (size, expected) => Err(query_error(&format!(
                "query vector blob size ({size}) does not match index's expected size ({expected})."
            ))),
        }
    }

    /// Adds a name to those of the distances, and returns its position.
    fn name_distance(&mut self, name: Vec<u8>) -> Result<usize, Error> {
        let known_count = self.definition.fields.len() + self.distance_names.len();
        self.budget.charge(known_count * (1 + name.len() / 256))?;
        let problem = if self.definition.position(&name).is_some() {
            "already exists in schema"
        } else if self.distance_names.contains(&name) {
            "specified more than once"
        } else {
            self.distance_names.push(name);
            return Ok(self.distance_names.len() - 1);
        };
        Err(Error::invalid(format!(
            "Property `{}` {problem}",
            shown(&name)
        )))
    }
}

/// Moves each distance of a filter one place back. The tree's height is not yet checked, so this does not recurse.
fn shift_distances(filter: Option<&mut Node>) {
    let mut rest = Vec::from_iter(filter);
    while let Some(node) = rest.pop() {
        match &mut node.clause {
            Clause::VectorRange(range) => range.distance = range.distance.map(|it| it + 1),
            Clause::And { nodes, .. } | Clause::Or(nodes) => rest.extend(nodes),
            Clause::Not(node) | Clause::Optional(node) => rest.push(node),
            _ => {}
        }
    }
}

/// The options of KNN that choose a method.
#[derive(Default)]
struct Tuning {
    ef_runtime: Option<u32>,
    batch_size: Option<u32>,
    /// HYBRID_POLICY: true for `ADHOC_BF`, and false for `BATCHES`.
    is_exact: Option<bool>,
}

impl Tuning {
    fn set(&mut self, shape: Shape, (option, value): Pair<'_>) -> Result<(), Error> {
        let positive = || match integer(value) {
            Some(number @ 1..) => Ok(u32::try_from(number).unwrap_or(u32::MAX)),
            _ => Err(option_error(INVALID_VALUE)),
        };
        let was_set = match &option.to_ascii_uppercase()[..] {
            b"EF_RUNTIME" if shape.is_approximate => self.ef_runtime.replace(positive()?).is_some(),
            b"BATCH_SIZE" => self.batch_size.replace(positive()?).is_some(),
            b"HYBRID_POLICY" if is(value, "BATCHES") || is(value, "ADHOC_BF") => {
                self.is_exact.replace(is(value, "ADHOC_BF")).is_some()
            }
            b"HYBRID_POLICY" => return Err(option_error("invalid hybrid policy was given")),
            b"EPSILON" => {
                return Err(option_error(
                    "range query attributes were sent for a non-range query",
                ));
            }
            // Each shard sends all its neighbours.
            b"SHARD_K_RATIO" if number(value).is_some_and(|it| it > 0.0 && it <= 1.0) => false,
            b"SHARD_K_RATIO" => return Err(option_error("Invalid shard k ratio value")),
            _ => return Err(option_error(INVALID_OPTION)),
        };
        match was_set {
            true => Err(option_error(TWICE)),
            false => Ok(()),
        }
    }

    /// Checks that the options fit together, and returns the effort that they ask for.
    ///
    /// An index chooses its own way through a filter. But `ADHOC_BF` also asks for exact neighbours.
    fn effort(&self, has_filter: bool) -> Result<Option<u32>, Error> {
        let problem = match (self.is_exact, self.batch_size, self.ef_runtime) {
            (Some(_), ..) | (_, Some(_), _) if !has_filter => {
                "hybrid query attributes were sent for a non-hybrid query"
            }
            (Some(true), Some(_), _) => "'batch size' is irrelevant for the selected policy",
            (Some(true), _, Some(_)) => "'EF_RUNTIME' is irrelevant for the selected policy",
            (Some(true), ..) => return Ok(Some(u32::MAX)),
            _ => return Ok(self.ef_runtime),
        };
        Err(option_error(problem))
    }
}

fn query_error(problem: &str) -> Error {
    Error::invalid(format!("Error parsing vector similarity query: {problem}"))
}

fn option_error(problem: &str) -> Error {
    Error::invalid(format!(
        "Error parsing vector similarity parameters: {problem}"
    ))
}
