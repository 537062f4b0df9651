//! The clauses that compare vectors: KNN and `VECTOR_RANGE`.

use super::fields::Named;
use super::lexer::{Form, Stars, Term, Token, unescape};
use super::parser::Parser;
use super::{Clause, Nearest, Node, VectorRange};
use crate::Error;
use crate::arguments::{integer, is, number, shown};
use crate::schema::FieldKind;
use crate::vector::Shape;

const INVALID_OPTION: &str = "Invalid option";
const INVALID_VALUE: &str = "Invalid value was given";

impl Parser<'_> {
    /// Reads the rest of `=>[KNN count @field $vector name value ... AS name]=>{attributes}`.
    pub(super) fn nearest(&mut self, filter: Option<&mut Node>) -> Result<Nearest, Error> {
        if !self.lexer.accept_word("KNN") {
            return Err(self.lexer.error());
        }
        let count = integer(self.value()?).and_then(|it| usize::try_from(it).ok());
        let count = count.ok_or_else(|| self.lexer.error())?;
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
        let (mut name, mut ef_runtime) = (None, None);
        for (option, value) in options {
            if !is(option, "AS") && !is(option, "yield_distance_as") {
                ef_runtime = ef_runtime.max(effort(shape, option, value)?);
            } else if let Some(first) = name.replace(value) {
                let (first, second) = (shown(first), shown(value));
                return Err(Error::invalid(format!(
                    "Distance field was specified twice for vector query: {first} and {second}"
                )));
            }
        }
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

/// Checks an option of KNN, and returns the effort that it asks for. Options may repeat or conflict: the highest effort wins.
///
/// An index chooses its own way through a filter. But `ADHOC_BF` also asks for exact neighbours.
fn effort(shape: Shape, option: &[u8], value: &[u8]) -> Result<Option<u32>, Error> {
    let positive = || match integer(value) {
        Some(number @ 1..) => Ok(u32::try_from(number).unwrap_or(u32::MAX)),
        _ => Err(option_error(INVALID_VALUE)),
    };
    match &option.to_ascii_uppercase()[..] {
        b"EF_RUNTIME" if shape.is_approximate => positive().map(Some),
        b"BATCH_SIZE" => positive().map(|_| None),
        b"HYBRID_POLICY" if is(value, "BATCHES") => Ok(None),
        b"HYBRID_POLICY" if is(value, "ADHOC_BF") => Ok(Some(u32::MAX)),
        b"HYBRID_POLICY" => Err(option_error("invalid hybrid policy was given")),
        b"EPSILON" => Err(option_error(
            "range query attributes were sent for a non-range query",
        )),
        // Each shard sends all its neighbours.
        b"SHARD_K_RATIO" => Ok(None),
        _ => Err(option_error(INVALID_OPTION)),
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
