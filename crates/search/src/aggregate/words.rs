//! Splits the arguments of FT.AGGREGATE into options and steps. No name is looked up yet.

use super::cursor::Paging;
use super::value::{charge_copy, quoted};
use crate::arguments::{Arguments, OUT_OF_BOUNDS, bad, integer, is};
use crate::query::QueryOptions;
use crate::{Budget, Error};

#[derive(Default)]
pub(super) struct Words<'a> {
    pub(super) options: QueryOptions<'a>,
    pub(super) clauses: Vec<Clause<'a>>,
    pub(super) adds_scores: bool,
    /// `LOAD *`
    pub(super) loads_all: bool,
    pub(super) paging: Option<Paging>,
}

pub(super) enum Clause<'a> {
    Load(&'a [&'a [u8]]),
    Apply {
        expression: &'a [u8],
        name: &'a [u8],
    },
    Filter(&'a [u8]),
    Group {
        keys: &'a [&'a [u8]],
        reductions: Vec<Reduction<'a>>,
    },
    Sort {
        keys: &'a [&'a [u8]],
        max: Option<usize>,
    },
    Limit {
        offset: usize,
        count: usize,
    },
}

/// `REDUCE function count argument… [AS name]`
pub(super) struct Reduction<'a> {
    pub(super) function: &'a [u8],
    pub(super) arguments: &'a [&'a [u8]],
    pub(super) name: Option<&'a [u8]>,
}

impl<'a> Words<'a> {
    /// Returns no words, but charges the copies of all names, and the steps that are made from them.
    pub(super) fn new(all: &[&[u8]], budget: &mut Budget) -> Result<Words<'a>, Error> {
        charge_copy(all.iter().map(|it| 384 + 6 * it.len()).sum(), budget)?;
        Ok(Words::default())
    }

    pub(super) fn read(all: &'a [&'a [u8]], budget: &mut Budget) -> Result<Words<'a>, Error> {
        let (mut words, args) = (Words::new(all, budget)?, &mut Arguments::new(all));
        while let Some(word) = args.peek() {
            if args.accept("ADDSCORES") {
                words.adds_scores = true;
            } else if args.accept("WITHCURSOR") {
                words.paging = Some(read_paging(args)?);
            } else if words.accept_load_all(args) || accept_format(args)? {
                continue;
            } else if let Some(clause) = read_clause(args)? {
                words.clauses.push(clause);
            } else if args.accept("WITHCOUNT") || args.accept("WITHOUTCOUNT") {
                // The count is always exact.
            } else if !words.options.accept(args)? {
                let (word, position) = (quoted(word), all.len() - args.rest().len() + 1);
                return Err(Error::invalid(format!(
                    "Unknown argument `{word}` at position {position} for <main>"
                )));
            }
        }
        Ok(words)
    }

    /// Takes `LOAD *`.
    pub(super) fn accept_load_all(&mut self, args: &mut Arguments<'_>) -> bool {
        let is_next = matches!(args.rest(), [word, b"*", ..] if is(word, "LOAD"));
        if is_next {
            self.loads_all = true;
            *args = Arguments::new(&args.rest()[2..]);
        }
        is_next
    }
}

/// Takes `FORMAT STRING`, which is the default.
pub(super) fn accept_format(args: &mut Arguments<'_>) -> Result<bool, Error> {
    let is_next = args.accept("FORMAT");
    match is_next && !args.accept("STRING") {
        true => Err(Error::Unsupported("a FORMAT other than STRING".into())),
        false => Ok(is_next),
    }
}

pub(super) fn read_clause<'a>(args: &mut Arguments<'a>) -> Result<Option<Clause<'a>>, Error> {
    Ok(Some(if args.accept("LOAD") {
        if args.peek().is_some_and(|it| integer(it).is_none()) {
            return Err(bad("LOAD", "Expected number of fields or `*`"));
        }
        Clause::Load(args.list("LOAD")?)
    } else if args.accept("APPLY") {
        let expression = args.value("APPLY")?;
        let name = read_name(args)?.unwrap_or(expression);
        Clause::Apply { expression, name }
    } else if args.accept("FILTER") {
        Clause::Filter(args.value("FILTER")?)
    } else if args.accept("GROUPBY") {
        let (keys, mut reductions) = (args.list("GROUPBY")?, Vec::new());
        while args.accept("REDUCE") {
            let function = args.value("REDUCE")?;
            reductions.push(Reduction {
                function,
                arguments: args.list(&quoted(function))?,
                name: read_name(args)?,
            });
        }
        Clause::Group { keys, reductions }
    } else if args.accept("SORTBY") {
        let keys = args.list("SORTBY")?;
        let max = args
            .accept("MAX")
            .then(|| read_size(args, "MAX"))
            .transpose()?;
        Clause::Sort { keys, max }
    } else if args.accept("LIMIT") {
        let (offset, count) = (read_size(args, "LIMIT")?, read_size(args, "LIMIT")?);
        if count == 0 && offset > 0 {
            return Err(Error::invalid(
                "The `offset` of the LIMIT must be 0 when `num` is 0",
            ));
        }
        Clause::Limit { offset, count }
    } else {
        return Ok(None);
    }))
}

fn read_name<'a>(args: &mut Arguments<'a>) -> Result<Option<&'a [u8]>, Error> {
    args.accept("AS").then(|| args.value("AS")).transpose()
}

fn read_size(args: &mut Arguments<'_>, option: &str) -> Result<usize, Error> {
    Ok(usize::try_from(args.unsigned(option)?).unwrap_or(usize::MAX))
}

/// redis-py sends the idle time as a fraction.
fn read_paging(args: &mut Arguments<'_>) -> Result<Paging, Error> {
    let positive = |args: &mut Arguments<'_>, option| match args.number(option)? {
        number if number >= 1.0 => Ok(number),
        _ => Err(bad(option, OUT_OF_BOUNDS)),
    };
    let mut paging = Paging::default();
    loop {
        if args.accept("COUNT") {
            paging.count = positive(args, "COUNT")? as usize;
        } else if args.accept("MAXIDLE") {
            paging.idle_ms = positive(args, "MAXIDLE")? as u64;
        } else {
            return Ok(paging);
        }
    }
}
