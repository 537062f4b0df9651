//! Decides which queries an index from before FT.ALTER can answer.

use crate::query::{Clause, Node, Query};
use crate::schema::FieldKind;
use crate::{Definition, Request};

impl Definition {
    /// Returns true if this definition is `old` with more fields behind its own.
    pub fn extends(&self, old: &Definition) -> bool {
        let mut shortened = self.clone();
        shortened.fields.truncate(old.fields.len());
        self.fields.len() > old.fields.len() && shortened == *old
    }
}

impl Request {
    /// Returns true if this request of the definition `new` selects its documents by the fields of `old` alone.
    ///
    /// It may still sort by a new field or return it, because the documents have its values.
    pub fn needs_only(&self, old: &Definition, new: &Definition) -> bool {
        let is_old = |query: &Query| {
            (query.nearest.as_ref()).is_none_or(|it| it.field < old.fields.len())
                && needs_only(&query.root, old.fields.len(), new)
        };
        match self {
            Request::Search(search) => is_old(&search.query),
            Request::Aggregate(aggregation) => aggregation.queries().all(is_old),
        }
    }
}

fn needs_only(node: &Node, old_count: usize, new: &Definition) -> bool {
    match &node.clause {
        Clause::All | Clause::Nothing => true,
        // Words without a field are sought in a new text too.
        Clause::Text { fields, .. } => new.fields[old_count..].iter().all(|it| match it.kind {
            FieldKind::Text(options) => !it.is_indexed || !fields.contains(options.ordinal),
            _ => true,
        }),
        Clause::Tag { field, .. }
        | Clause::Numeric { field, .. }
        | Clause::Geo { field, .. }
        | Clause::Missing { field } => *field < old_count,
        Clause::VectorRange(range) => range.field < old_count,
        Clause::And { nodes, .. } | Clause::Or(nodes) => {
            nodes.iter().all(|it| needs_only(it, old_count, new))
        }
        Clause::Not(node) | Clause::Optional(node) => needs_only(node, old_count, new),
    }
}
