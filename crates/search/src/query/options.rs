//! The options that change the meaning of a query's text.

use super::attributes::slop_limit;
use super::lexer::Lexer;
use super::parser::{Operator, Pair, Parser, too_deep};
use super::ranges::{Bound, circle_clause, text_field};
use super::{Clause, DEPTH_MAX, Node, Proximity, Query, Scorer, TextFields};
use crate::arguments::{Arguments, MALFORMED, bad, integer, shown};
use crate::schema::Language;
use crate::{Budget, Definition, Error};

/// PARAMS, DIALECT, VERBATIM, NOSTOPWORDS, LANGUAGE, SCORER, SLOP, INORDER, INKEYS, INFIELDS and TIMEOUT.
#[derive(Debug, Default)]
pub struct QueryOptions<'a> {
    parameters: &'a [&'a [u8]],
    dialect: Option<u8>,
    timeout_ms: Option<u64>,
    is_verbatim: bool,
    keeps_stop_words: bool,
    language: Option<Language>,
    scorer: Option<Scorer>,
    slop: Option<u32>,
    is_ordered: bool,
    keys: Option<&'a [&'a [u8]]>,
    fields: &'a [&'a [u8]],
    /// The arguments of each FILTER and GEOFILTER.
    filters: Vec<&'a [&'a [u8]]>,
}

impl<'a> QueryOptions<'a> {
    /// Takes the next option with its values. Returns false, and takes nothing, if it is not one of these.
    ///
    /// # Errors
    /// Fails if the option is malformed, or is left out of Quorate.
    pub fn accept(&mut self, args: &mut Arguments<'a>) -> Result<bool, Error> {
        args.refuse(&["EXPANDER", "PAYLOAD"])?;
        if args.accept("PARAMS") {
            self.read_parameters(args)?;
        } else if args.accept("DIALECT") {
            let text = args
                .take()
                .ok_or(Error::invalid("Need an argument for DIALECT"))?;
            let Some(dialect @ 1..=4) = integer(text) else {
                return Err(Error::invalid(
                    "DIALECT requires a non negative integer >=1 and <= 4",
                ));
            };
            self.dialect = Some(dialect as u8);
        } else if args.accept("TIMEOUT") {
            let text = args
                .take()
                .ok_or(Error::invalid("Need argument for TIMEOUT"))?;
            if integer(text) < Some(0) {
                return Err(Error::invalid("TIMEOUT requires a non negative integer"));
            }
            self.timeout_ms = integer(text).map(i64::unsigned_abs);
        } else if args.accept("VERBATIM") {
            self.is_verbatim = true;
        } else if args.accept("NOSTOPWORDS") {
            self.keeps_stop_words = true;
        } else if args.accept("LANGUAGE") {
            self.language = Some(Language::parse(
                args.value("LANGUAGE")?,
                "No such language",
            )?);
        } else if args.accept("SCORER") {
            self.scorer = Some(scorer(args)?);
        } else if args.accept("SLOP") {
            let slop = integer(args.value("SLOP")?).ok_or_else(|| bad("SLOP", MALFORMED))?;
            self.slop = Some(slop_limit(slop));
        } else if args.accept("INORDER") {
            self.is_ordered = true;
        } else if args.accept("INKEYS") {
            self.keys = Some(args.list("INKEYS")?);
        } else if args.accept("INFIELDS") {
            self.fields = args.list("INFIELDS")?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Takes a FILTER or GEOFILTER of FT.SEARCH, like [`QueryOptions::accept`].
    pub(crate) fn accept_filter(&mut self, args: &mut Arguments<'a>) -> Result<bool, Error> {
        let filters = [("FILTER", 3), ("GEOFILTER", 5)];
        let Some((option, count)) = filters.into_iter().find(|it| args.accept(it.0)) else {
            return Ok(false);
        };
        let missing = || Error::invalid(format!("{option} requires {count} arguments"));
        let (filter, rest) = args.rest().split_at_checked(count).ok_or_else(missing)?;
        self.filters.push(filter);
        *args = Arguments::new(rest);
        Ok(true)
    }

    /// Returns the value of TIMEOUT.
    pub(crate) fn timeout_ms(&self) -> Option<u64> {
        self.timeout_ms
    }

    /// Parses a query's text.
    ///
    /// # Errors
    /// Fails if the text is malformed or does not fit the schema, or the budget is used up.
    pub fn parse(
        &self,
        definition: &Definition,
        text: &[u8],
        budget: &mut Budget,
    ) -> Result<Query, Error> {
        budget.charge(text.len())?;
        budget.charge((self.fields.len() + self.filters.len()) * definition.fields.len() / 4)?;
        let dialect = self.dialect.unwrap_or(1);
        let language = self.language.unwrap_or(definition.language);
        let named = self
            .fields
            .iter()
            .map(|it| text_field(definition, definition.position(it)));
        let mut parser = Parser {
            lexer: Lexer::new(text, dialect),
            definition,
            parameters: &self.sorted_parameters(budget)?,
            budget,
            dialect,
            stemming: (!self.is_verbatim).then_some(language),
            drops_stop_words: !self.keeps_stop_words,
            fields: named
                .reduce(|all, it| all | it)
                .map_or(TextFields::ALL, TextFields),
            is_in_field: false,
            nesting: 0,
            distance_names: Vec::new(),
        };
        let (mut root, nearest) = parser.query()?;
        // The filters may add a level.
        self.complete(&mut root, DEPTH_MAX - 1)?;
        let mut root = Some(root);
        for filter in &self.filters {
            parser.charge(0)?;
            let filter = Node::new(filter_clause(&parser, filter)?);
            root = parser.join(Operator::And, root, Some(filter))?;
        }
        Ok(Query {
            root: root.expect("a join keeps its operands"),
            nearest,
            distance_names: parser.distance_names,
            keys: self
                .keys
                .map(|keys| sorted_keys(keys, parser.budget))
                .transpose()?,
            language,
            scorer: self.scorer.unwrap_or(Scorer::Bm25Std),
            dialect,
        })
    }

    fn read_parameters(&mut self, args: &mut Arguments<'a>) -> Result<(), Error> {
        if !self.parameters.is_empty() {
            return Err(Error::invalid(
                "Multiple PARAMS are not allowed. Parameters can be defined only once",
            ));
        }
        self.parameters = args.list("PARAMS")?;
        match self.parameters.is_empty() || self.parameters.len() % 2 == 1 {
            true => Err(Error::invalid(
                "Parameters must be specified in PARAM VALUE pairs",
            )),
            false => Ok(()),
        }
    }

    fn sorted_parameters(&self, budget: &mut Budget) -> Result<Vec<Pair<'a>>, Error> {
        budget.charge(self.parameters.len() * SORT_STEPS)?;
        budget.charge_bytes(size_of_val(self.parameters))?;
        let mut pairs = Vec::from_iter(
            self.parameters
                .as_chunks::<2>()
                .0
                .iter()
                .map(|it| (it[0], it[1])),
        );
        pairs.sort_unstable_by_key(|it| it.0);
        match pairs.windows(2).find(|it| it[0].0 == it[1].0) {
            Some(twins) => Err(Error::invalid(format!(
                "Duplicate parameter `{}`",
                shown(twins[0].0)
            ))),
            None => Ok(pairs),
        }
    }

    /// Checks the height of a tree, and gives SLOP and INORDER to its intersections.
    fn complete(&self, node: &mut Node, height_max: usize) -> Result<(), Error> {
        let below = height_max.checked_sub(1).ok_or_else(too_deep)?;
        let nodes = match &mut node.clause {
            Clause::And { nodes, proximity } => {
                let mut own = proximity.unwrap_or(Proximity::ANY);
                own.is_ordered |= self.is_ordered;
                if own.slop == u32::MAX {
                    own.slop = self.slop.unwrap_or(u32::MAX);
                }
                *proximity = Some(own).filter(|it| *it != Proximity::ANY);
                nodes
            }
            Clause::Or(nodes) => nodes,
            Clause::Not(node) | Clause::Optional(node) => std::slice::from_mut(&mut **node),
            _ => return Ok(()),
        };
        nodes.iter_mut().try_for_each(|it| self.complete(it, below))
    }
}

/// The steps to sort one argument among many.
const SORT_STEPS: usize = 8;

fn scorer(args: &mut Arguments<'_>) -> Result<Scorer, Error> {
    args.refuse(&["HAMMING", "BM25STD.NORM", "BM25STD.TANH"])?;
    let name = args.value("SCORER")?;
    Ok(match &name.to_ascii_uppercase()[..] {
        b"TFIDF" => Scorer::TfIdf,
        b"TFIDF.DOCNORM" => Scorer::TfIdfDocNorm,
        b"BM25" => Scorer::Bm25,
        b"BM25STD" => Scorer::Bm25Std,
        b"DISMAX" => Scorer::DisMax,
        b"DOCSCORE" => Scorer::DocScore,
        _ => return Err(Error::invalid(format!("No such scorer {}", shown(name)))),
    })
}

/// Reads `field min max`, or `field longitude latitude radius unit`.
fn filter_clause<'a>(parser: &Parser<'a>, filter: &[&'a [u8]]) -> Result<Clause, Error> {
    let field = parser.named_in_option(filter[0]);
    if let [_, min, max] = filter {
        return parser.range(
            field,
            Bound::parse(min, "lower")?,
            Bound::parse(max, "upper")?,
        );
    }
    let mut args = Arguments::new(&filter[1..]);
    let numbers = [
        args.number("<lon>")?,
        args.number("<lat>")?,
        args.number("<radius>")?,
    ];
    let position = parser.typed(field, "GEO")?;
    circle_clause(parser.definition, position, numbers, args.value("<unit>")?)
}

fn sorted_keys(keys: &[&[u8]], budget: &mut Budget) -> Result<Vec<Vec<u8>>, Error> {
    let bytes = keys.iter().map(|it| size_of::<Vec<u8>>() + it.len()).sum();
    budget.charge(keys.len() * SORT_STEPS + bytes / 16)?;
    budget.charge_bytes(bytes)?;
    let mut keys = Vec::from_iter(keys.iter().map(|it| it.to_vec()));
    keys.sort_unstable();
    keys.dedup();
    Ok(keys)
}
