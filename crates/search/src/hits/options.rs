//! The options of FT.SEARCH.

use std::collections::BTreeSet;

use super::{Content, Origin, Returned, Search, Sort, SortKey};
use crate::arguments::{Arguments, integer, shown};
use crate::query::{Query, QueryOptions};
use crate::{Budget, Definition, Error, Path};

const LEFT_OUT: [&str; 5] = [
    "HIGHLIGHT",
    "SUMMARIZE",
    "EXPLAINSCORE",
    "WITHPAYLOADS",
    "WITHCURSOR",
];

impl Search {
    /// Parses the arguments behind the index's name. Also returns the value of TIMEOUT.
    pub(crate) fn parse(
        definition: &Definition,
        args: &[&[u8]],
        budget: &mut Budget,
    ) -> Result<(Search, Option<u64>), Error> {
        // A FILTER takes a place in a list.
        budget.charge(args.len() * 4)?;
        budget.charge_bytes(size_of_val(args))?;
        let argument_count = args.len();
        let mut args = Arguments::new(args);
        let text = args.value("FT.SEARCH")?;
        let (mut options, mut sort, mut returned) = (QueryOptions::default(), None, None);
        let (mut offset, mut count) = (0, 10);
        let (mut has_content, mut with_scores, mut with_sort_keys) = (true, false, false);
        while let Some(option) = args.peek() {
            args.refuse(&LEFT_OUT)?;
            if args.accept("LIMIT") {
                (offset, count) = limit(&mut args)?;
            } else if args.accept("SORTBY") {
                let name = args.take().ok_or(Error::invalid("Bad SORTBY arguments"))?;
                let is_descending = !args.accept("ASC") && args.accept("DESC");
                if sort.replace((name, is_descending)).is_some() {
                    return Err(Error::invalid("Multiple SORTBY steps are not allowed"));
                }
            } else if args.accept("RETURN") {
                returned = Some(args.list("RETURN")?);
            } else if args.accept("NOCONTENT") {
                has_content = false;
            } else if args.accept("WITHSCORES") {
                with_scores = true;
            } else if args.accept("WITHSORTKEYS") {
                with_sort_keys = true;
            } else if args.accept("FORMAT") {
                if !args.accept("STRING") {
                    return Err(Error::Unsupported("a FORMAT other than STRING".into()));
                }
            } else if args.accept("WITHCOUNT") || args.accept("WITHOUTCOUNT") {
                // The total is always exact.
            } else if !options.accept(&mut args)? && !options.accept_filter(&mut args)? {
                let (option, position) = (shown(option), argument_count - args.rest().len());
                return Err(Error::invalid(format!(
                    "Unknown argument `{option}` at position {position} for <main>"
                )));
            }
        }
        let query = options.parse(definition, text, budget)?;
        let sort = sort
            .map(|it| resolve_sort(definition, &query, it))
            .transpose()?;
        let content = match returned {
            None if has_content => Content::Everything,
            Some(names @ [_, ..]) if has_content => {
                let mut chosen = chosen(definition, &query, names, budget)?;
                chosen.sort_by_key(|it| place(definition, &query, sort, it));
                Content::Chosen(chosen)
            }
            _ => Content::Nothing,
        };
        let search = Search {
            sort,
            query,
            offset,
            count,
            content,
            with_scores,
            with_sort_keys,
        };
        Ok((search, options.timeout_ms()))
    }
}

fn limit(args: &mut Arguments<'_>) -> Result<(usize, usize), Error> {
    let (Some(offset), Some(count)) = (args.take(), args.take()) else {
        return Err(Error::invalid("LIMIT requires two arguments"));
    };
    let size = |text| usize::try_from(integer(text)?).ok();
    (size(offset).zip(size(count))).ok_or(Error::invalid("LIMIT needs two numeric arguments"))
}

fn resolve_sort(
    definition: &Definition,
    query: &Query,
    (name, is_descending): (&[u8], bool),
) -> Result<Sort, Error> {
    let unknown = || {
        Error::invalid(format!(
            "Property `{}` not loaded nor in schema",
            shown(name)
        ))
    };
    let key = sort_key(definition, query, name).ok_or_else(unknown)?;
    Ok(Sort { key, is_descending })
}

/// Finds a field of the schema, or a distance.
fn sort_key(definition: &Definition, query: &Query, name: &[u8]) -> Option<SortKey> {
    let distance = || query.distance_names.iter().position(|it| it == name);
    (definition.position(name).map(SortKey::Field)).or_else(|| distance().map(SortKey::Distance))
}

/// Reads `source [AS name] ...`. The first use of a name counts.
fn chosen(
    definition: &Definition,
    query: &Query,
    args: &[&[u8]],
    budget: &mut Budget,
) -> Result<Vec<Returned>, Error> {
    let (mut args, mut names, mut chosen) = (Arguments::new(args), BTreeSet::new(), Vec::new());
    while let Some(source) = args.take() {
        let name = match args.accept("AS") {
            true => args.take().ok_or(Error::invalid(
                "RETURN path AS name - must be accompanied with NAME",
            ))?,
            false => source,
        };
        budget.charge(16 + (definition.fields.len() + query.distance_names.len()) / 4)?;
        budget.charge_bytes(3 * size_of::<Returned>() + source.len() + name.len())?;
        if names.insert(name) && !definition.hides(name) {
            let origin = match sort_key(definition, query, source) {
                Some(SortKey::Field(position)) => Origin::Field(position),
                Some(SortKey::Distance(position)) => Origin::Distance(position),
                None if source == b"__key" => Origin::Key,
                None => Origin::Path(Path::new(source)),
            };
            chosen.push(Returned {
                name: name.to_vec(),
                origin,
            });
        }
    }
    Ok(chosen)
}

/// Returns the rank of a field in a row. As in RediSearch, the distances and the field of SORTBY come first, unless AS renames them.
fn place(definition: &Definition, query: &Query, sort: Option<Sort>, field: &Returned) -> usize {
    match (&field.origin, sort.map(|it| it.key)) {
        (&Origin::Distance(position), _) if query.distance_names[position] == field.name => {
            position
        }
        (&Origin::Field(position), Some(SortKey::Field(sorted)))
            if position == sorted && definition.fields[position].name == field.name =>
        {
            query.distance_names.len()
        }
        _ => usize::MAX,
    }
}
