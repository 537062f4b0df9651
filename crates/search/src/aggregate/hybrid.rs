//! Parses FT.HYBRID: a text query, a vector query, the way to [fuse](super::fusion) them, and steps.

use super::fusion::{Fusion, Method};
use super::value::quoted;
use super::words::{Clause, Words, accept_format, read_clause};
use crate::arguments::{Arguments, integer, is, number};
use crate::hits::{Content, Search, Sort, SortKey};
use crate::query::{self, Nearest, Node, Query, VectorRange};
use crate::schema::FieldKind;
use crate::vector::Shape;
use crate::{Budget, Definition, Error};

/// The defaults of RediSearch.
const NEIGHBOUR_COUNT: usize = 10;
const WINDOW: usize = 20;
const RANK_CONSTANT: f64 = 60.0;
const WEIGHTS: [f64; 2] = [0.3, 0.7];

const NO_DIALECT: &str =
    "DIALECT is not supported in FT.HYBRID or any of its subqueries. They always have dialect 2";

/// The arguments of FT.HYBRID. No name is looked up yet.
pub(super) struct Hybrid<'a> {
    text: &'a [u8],
    field: &'a [u8],
    /// The name of the parameter that holds the vector.
    parameter: &'a [u8],
    reach: Reach,
    ef_runtime: Option<u32>,
    filter: &'a [u8],
    method: Method,
    window: usize,
    /// The names of YIELD_SCORE_AS, by the cells of [`Fusion`].
    pub(super) score_names: [Option<&'a [u8]>; 3],
    /// False with NOSORT.
    pub(super) is_sorted: bool,
    parameters: &'a [&'a [u8]],
    pub(super) words: Words<'a>,
}

#[derive(Clone, Copy)]
enum Reach {
    Nearest(usize),
    /// A radius, and its `EPSILON`.
    Radius(f64, Option<f64>),
}

impl<'a> Hybrid<'a> {
    /// Reads the arguments behind the index's name.
    pub(super) fn read(all: &'a [&'a [u8]], budget: &mut Budget) -> Result<Hybrid<'a>, Error> {
        let mut hybrid = Hybrid {
            text: b"",
            field: b"",
            parameter: b"",
            reach: Reach::Nearest(NEIGHBOUR_COUNT),
            ef_runtime: None,
            filter: b"*",
            method: Method::Ranks {
                constant: RANK_CONSTANT,
            },
            window: WINDOW,
            score_names: [None; 3],
            is_sorted: true,
            parameters: &[],
            words: Words::new(all, budget)?,
        };
        (hybrid.words.options).accept(&mut Arguments::new(&[b"DIALECT", b"2"]))?;
        let args = &mut Arguments::new(all);
        hybrid.read_search(args)?;
        hybrid.read_vector(args)?;
        if args.accept("COMBINE") {
            hybrid.read_method(args)?;
        }
        hybrid.read_steps(args)?;
        Ok(hybrid)
    }

    /// Returns the searches of the text and of the vector, and their fusion.
    pub(super) fn sides(
        &self,
        definition: &Definition,
        budget: &mut Budget,
    ) -> Result<([Search; 2], Fusion), Error> {
        let parse = |text, part: &str, budget: &mut Budget| {
            let query = self.words.options.parse(definition, text, budget)?;
            let is_range = |it: &Node| matches!(it.clause, query::Clause::VectorRange(_));
            match query.nearest.is_some() || has_node(&query.root, &is_range) {
                true => Err(not_allowed("Vector expressions", part)),
                false => Ok(query),
            }
        };
        let mut text = parse(self.text, "SEARCH", budget)?;
        mute_tags(&mut text.root);
        let mut near = parse(self.filter, "VSIM FILTER", budget)?;
        if has_node(&near.root, &|it| it.weight != 1.0) {
            return Err(not_allowed("Weight attributes", "VSIM FILTER"));
        }
        let (field, shape) = self.vector_field(definition)?;
        let count = self.add_vector(&mut near, field, shape)?;
        let fusion = Fusion {
            method: self.method,
            metric: shape.metric,
            windows: [self.window, count],
        };
        let by_distance = Sort {
            key: SortKey::Distance(0),
            is_descending: false,
        };
        let side = |query, sort, count| Search {
            query,
            sort,
            offset: 0,
            count,
            content: Content::Nothing,
            with_scores: false,
            with_sort_keys: false,
        };
        let sides = [
            side(text, None, self.window),
            side(near, Some(by_distance), count),
        ];
        Ok((sides, fusion))
    }

    /// Reads `[2] SEARCH query [SCORER name] [YIELD_SCORE_AS name] VSIM`.
    fn read_search(&mut self, args: &mut Arguments<'a>) -> Result<(), Error> {
        args.accept("2");
        if !args.accept("SEARCH") {
            return Err(Error::invalid("SEARCH keyword is required"));
        }
        self.text = args.value("SEARCH")?;
        while !args.accept("VSIM") {
            match args.peek() {
                None => return Err(Error::invalid("VSIM argument is required")),
                Some(word) if is(word, "SCORER") => _ = self.words.options.accept(args)?,
                Some(_) if self.accept_name(Fusion::TEXT, args)? => {}
                Some(word) if is(word, "DIALECT") => return Err(Error::invalid(NO_DIALECT)),
                Some(word) => return Err(unknown(word, "SEARCH")),
            }
        }
        Ok(())
    }

    /// Reads `@field $vector [KNN … | RANGE …] [FILTER …] [YIELD_SCORE_AS name]`.
    fn read_vector(&mut self, args: &mut Arguments<'a>) -> Result<(), Error> {
        let field = args.value("VSIM")?.strip_prefix(b"@");
        self.field = field.ok_or(Error::invalid("Missing @ prefix for vector field name"))?;
        self.parameter = args
            .value("VSIM")?
            .strip_prefix(b"$")
            .ok_or(Error::invalid(
                "Invalid vector argument, expected a parameter name starting with $",
            ))?;
        if args.accept("KNN") {
            let names = ["K", "EF_RUNTIME", "SHARD_K_RATIO"];
            let [count, effort, ratio] = read_pairs(args, "KNN", names)?;
            self.reach = Reach::Nearest(count.size()?.ok_or_else(|| count.required())?);
            self.ef_runtime = (effort.size()?).map(|it| u32::try_from(it).unwrap_or(u32::MAX));
            // Each shard sends all its neighbours.
            ratio.number(|it| it > 0.0 && it <= 1.0)?;
        } else if args.accept("RANGE") {
            let [radius, epsilon] = read_pairs(args, "RANGE", ["RADIUS", "EPSILON"])?;
            let number = radius.number(|it| it >= 0.0)?;
            let radius = number.ok_or_else(|| radius.required())?;
            self.reach = Reach::Radius(radius, epsilon.number(|it| it > 0.0)?);
        }
        if args.accept("FILTER") {
            match args.peek().and_then(integer) {
                Some(_) => self.read_filter(args.list("FILTER")?)?,
                None => self.filter = args.value("FILTER")?,
            }
        }
        self.accept_name(Fusion::VECTOR, args).map(drop)
    }

    /// Reads `query [POLICY ADHOC | BATCHES] [BATCH_SIZE size]`. Only ADHOC has an effect: it asks for exact neighbours.
    fn read_filter(&mut self, words: &'a [&'a [u8]]) -> Result<(), Error> {
        let args = &mut Arguments::new(words);
        self.filter = args.value("FILTER")?;
        let [policy, size] = pairs_of(args.rest(), "FILTER", ["POLICY", "BATCH_SIZE"])?;
        let is_exact = match policy.text {
            Some(text) if is(text, "ADHOC") => true,
            Some(text) if !is(text, "BATCHES") => return Err(policy.invalid()),
            _ => false,
        };
        if size.size()?.is_some() && is_exact {
            return Err(Error::invalid("BATCH_SIZE is irrelevant for POLICY ADHOC"));
        } else if words.len() > 1 && matches!(self.reach, Reach::Radius(..)) {
            return Err(Error::invalid("POLICY and BATCH_SIZE are only for KNN"));
        } else if is_exact {
            self.ef_runtime = Some(u32::MAX);
        }
        Ok(())
    }

    /// Reads the arguments behind COMBINE.
    fn read_method(&mut self, args: &mut Arguments<'a>) -> Result<(), Error> {
        let (window, name) = if args.accept("RRF") {
            let names = ["CONSTANT", "WINDOW", "YIELD_SCORE_AS"];
            let [constant, window, name] = read_pairs(args, "RRF", names)?;
            let constant = constant.number(f64::is_finite)?.unwrap_or(RANK_CONSTANT);
            self.method = Method::Ranks { constant };
            (window, name)
        } else if args.accept("LINEAR") {
            let names = ["ALPHA", "BETA", "WINDOW", "YIELD_SCORE_AS"];
            let [alpha, beta, window, name] = read_pairs(args, "LINEAR", names)?;
            let weights = match (alpha.number(f64::is_finite)?, beta.number(f64::is_finite)?) {
                (Some(alpha), Some(beta)) => [alpha, beta],
                (None, None) => WEIGHTS,
                (Some(_), None) => return Err(Error::invalid("Missing value for BETA")),
                (None, Some(_)) => return Err(Error::invalid("Missing value for ALPHA")),
            };
            self.method = Method::Linear { weights };
            (window, name)
        } else {
            return Err(unknown(args.value("COMBINE")?, "COMBINE"));
        };
        self.window = window.size()?.unwrap_or(WINDOW);
        self.score_names[Fusion::FUSED] = name.text;
        Ok(())
    }

    /// Reads the steps and the options behind them.
    fn read_steps(&mut self, args: &mut Arguments<'a>) -> Result<(), Error> {
        while let Some(word) = args.peek() {
            args.refuse(&["WITHCURSOR", "EXPLAINSCORE"])?;
            if is(word, "PARAMS") {
                let before = args.rest();
                self.words.options.accept(args)?;
                self.parameters = &before[2..before.len() - args.rest().len()];
            } else if is(word, "TIMEOUT") {
                self.words.options.accept(args)?;
            } else if args.accept("NOSORT") {
                self.is_sorted = false;
            } else if self.words.accept_load_all(args) || accept_format(args)? {
                continue;
            } else if let Some(clause) = read_clause(args)? {
                check_prefixes(&clause)?;
                self.words.clauses.push(clause);
            } else if is(word, "DIALECT") {
                return Err(Error::invalid(NO_DIALECT));
            } else {
                return Err(unknown(word, "FT.HYBRID"));
            }
        }
        let mut clauses = self.words.clauses.iter();
        match !self.is_sorted && clauses.any(|it| matches!(it, Clause::Sort { .. })) {
            true => Err(Error::invalid("NOSORT is not allowed with SORTBY")),
            false => Ok(()),
        }
    }

    /// Takes `YIELD_SCORE_AS name` for one cell of [`Fusion`].
    fn accept_name(&mut self, cell: usize, args: &mut Arguments<'a>) -> Result<bool, Error> {
        let is_next = args.accept("YIELD_SCORE_AS");
        if is_next {
            self.score_names[cell] = Some(args.value("YIELD_SCORE_AS")?);
        }
        Ok(is_next)
    }

    fn vector_field(&self, definition: &Definition) -> Result<(usize, Shape), Error> {
        let position = definition.position(self.field);
        let problem = match position.map(|it| (it, &definition.fields[it].kind)) {
            Some((field, FieldKind::Vector(options))) => return Ok((field, options.shape)),
            Some(_) => "Expected a VECTOR field",
            None => "Unknown field",
        };
        Err(Error::invalid(format!(
            "{problem} `{}`",
            quoted(self.field)
        )))
    }

    /// Adds KNN or a range to the filter's query. Returns the number of its rows that count.
    fn add_vector(&self, query: &mut Query, field: usize, shape: Shape) -> Result<usize, Error> {
        let mut pairs = self.parameters.as_chunks::<2>().0.iter();
        let missing = || Error::invalid(format!("No such parameter `{}`", quoted(self.parameter)));
        let vector = pairs
            .find(|it| it[0] == self.parameter)
            .ok_or_else(missing)?[1];
        if vector.len() != shape.blob_size() {
            let (size, expected) = (vector.len(), shape.blob_size());
            return Err(Error::invalid(format!(
                "Error parsing vector similarity query: query vector blob size ({size}) does not match index's expected size ({expected})."
            )));
        }
        let vector = vector.to_vec();
        query.distance_names = vec![Vec::new()];
        match self.reach {
            Reach::Nearest(count) => {
                let count = count.min(self.window);
                query.nearest = Some(Nearest {
                    field,
                    vector,
                    count,
                    ef_runtime: self.ef_runtime,
                    distance: 0,
                });
                Ok(count)
            }
            Reach::Radius(radius, epsilon) => {
                let range = Node::new(query::Clause::VectorRange(VectorRange {
                    field,
                    vector,
                    radius,
                    epsilon,
                    distance: Some(0),
                }));
                let filter = std::mem::replace(&mut query.root, range);
                if filter.clause != query::Clause::All {
                    let (nodes, proximity) = (vec![filter, query.root.clone()], None);
                    query.root = Node::new(query::Clause::And { nodes, proximity });
                }
                Ok(self.window)
            }
        }
    }
}

/// An option in a counted list, with its value if the list has it.
struct Pair<'a> {
    name: &'static str,
    text: Option<&'a [u8]>,
}

impl Pair<'_> {
    /// Returns the value, which must be a positive integer.
    fn size(&self) -> Result<Option<usize>, Error> {
        let size = |text| usize::try_from(integer(text)?).ok().filter(|it| *it > 0);
        let checked = self.text.map(|it| size(it).ok_or_else(|| self.invalid()));
        checked.transpose()
    }

    fn number(&self, is_valid: fn(f64) -> bool) -> Result<Option<f64>, Error> {
        let valid = |text| number(text).filter(|it| is_valid(*it));
        let checked = self.text.map(|it| valid(it).ok_or_else(|| self.invalid()));
        checked.transpose()
    }

    fn invalid(&self) -> Error {
        Error::invalid(format!("Invalid {} value", self.name))
    }

    fn required(&self) -> Error {
        Error::invalid(format!("Missing required argument {}", self.name))
    }
}

/// Reads `count name value …` in a part of the request.
fn read_pairs<'a, const N: usize>(
    args: &mut Arguments<'a>,
    part: &str,
    names: [&'static str; N],
) -> Result<[Pair<'a>; N], Error> {
    match args.list(part)? {
        [] => Err(Error::invalid(format!("{part} needs a positive count"))),
        words => pairs_of(words, part, names),
    }
}

fn pairs_of<'a, const N: usize>(
    words: &'a [&'a [u8]],
    part: &str,
    names: [&'static str; N],
) -> Result<[Pair<'a>; N], Error> {
    let mut pairs = names.map(|name| Pair { name, text: None });
    let args = &mut Arguments::new(words);
    while let Some(word) = args.take() {
        let pair = pairs.iter_mut().find(|it| is(word, it.name));
        let pair = pair.ok_or_else(|| unknown(word, part))?;
        if pair.text.replace(args.value(pair.name)?).is_some() {
            return Err(Error::invalid(format!("Duplicate {} argument", pair.name)));
        }
    }
    Ok(pairs)
}

/// Unlike FT.AGGREGATE, FT.HYBRID needs `@` or `$` before the names in LOAD and in reducers.
fn check_prefixes(clause: &Clause<'_>) -> Result<(), Error> {
    let check = |name: &[u8], part: &[u8]| match name.first() {
        Some(b'@' | b'$') => Ok(()),
        _ => Err(Error::invalid(format!(
            "Missing prefix: name requires '@' prefix, JSON path require '$' prefix, got: {} in {}",
            quoted(name),
            quoted(part)
        ))),
    };
    match clause {
        Clause::Load(names) => {
            let args = &mut Arguments::new(names);
            while let Some(name) = args.take() {
                check(name, b"LOAD")?;
                if args.accept("AS") {
                    args.take();
                }
            }
            Ok(())
        }
        Clause::Group { reductions, .. } => reductions.iter().try_for_each(|it| {
            (it.arguments.first()).map_or(Ok(()), |name| check(name, it.function))
        }),
        _ => Ok(()),
    }
}

fn has_node(node: &Node, is_sought: &dyn Fn(&Node) -> bool) -> bool {
    is_sought(node)
        || match &node.clause {
            query::Clause::And { nodes, .. } | query::Clause::Or(nodes) => {
                nodes.iter().any(|it| has_node(it, is_sought))
            }
            query::Clause::Not(node) | query::Clause::Optional(node) => has_node(node, is_sought),
            _ => false,
        }
}

/// As in RediSearch, tags select the documents of FT.HYBRID, but add nothing to their scores.
fn mute_tags(node: &mut Node) {
    match &mut node.clause {
        query::Clause::Tag { .. } => node.weight = 0.0,
        query::Clause::And { nodes, .. } | query::Clause::Or(nodes) => {
            nodes.iter_mut().for_each(mute_tags);
        }
        query::Clause::Optional(node) => mute_tags(node),
        _ => {}
    }
}

fn unknown(word: &[u8], part: &str) -> Error {
    Error::invalid(format!("Unknown argument `{}` in {part}", quoted(word)))
}

fn not_allowed(subject: &str, part: &str) -> Error {
    Error::invalid(format!("{subject} are not allowed in FT.HYBRID {part}"))
}
