//! Turns the clauses of FT.AGGREGATE and FT.HYBRID into steps, and the names of columns into cells.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::expression::Expression;
use super::fusion::Fusion;
use super::group::{Grouping, Reducer, Statistic};
use super::hybrid::Hybrid;
use super::load::{Form, Input};
use super::reply::{Column, Layout};
use super::steps::{Arrangement, Step};
use super::value::quoted;
use super::words::{Clause, Reduction, Words};
use crate::arguments::{Arguments, is};
use crate::query::Query;
use crate::schema::{Field, FieldKind};
use crate::{Budget, Definition, Error, Path, Source};

/// The most GROUPBY steps of a request. It bounds the nesting of lists.
const GROUPINGS_MAX: usize = 32;

/// The rows that SORTBY keeps without MAX or LIMIT, as in RediSearch.
const SORTED_COUNT: usize = 10;

const SAMPLE_SIZE_MAX: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The values that come from a match, each with its cell. Shards send them in this order, also to older nodes.
    pub(super) inputs: Vec<(usize, Input)>,
    pub(super) steps: Vec<Step>,
    /// The cells of each row.
    pub(super) width: usize,
    pub(super) layout: Arc<Layout>,
}

/// A *stage* is the steps between two GROUPBY. Each has its own columns.
struct Planner<'a> {
    definition: &'a Definition,
    /// Dialects above 2 print all matches of a JSON path as an array, also in a group's key. Steps still use the first.
    prints_arrays: bool,
    plan: Plan,
    layout: Layout,
    /// The position in `plan.inputs` of each cell that no step has loaded yet.
    unloaded: BTreeMap<usize, usize>,
    /// The position in `layout.columns` and the cell of each name of this stage.
    names: BTreeMap<Vec<u8>, (usize, usize)>,
    /// The scores of FT.HYBRID that LOAD can name, each with its cell.
    scores: Vec<(Vec<u8>, usize)>,
    cell_count: usize,
    grouping_count: usize,
    /// The position of this stage's last SORTBY or LIMIT.
    arranged_at: Option<usize>,
}

/// The kind of step that names a column.
#[derive(Clone, Copy)]
enum Reader {
    Expression,
    Sort,
    Group,
    Reducer,
}

impl Reader {
    /// Returns RediSearch's error for an unknown name.
    fn unknown(self, name: &[u8]) -> Error {
        let name = quoted(name);
        Error::invalid(match self {
            Reader::Expression => format!("Property not loaded nor in pipeline: `{name}`"),
            Reader::Sort => format!("Property `{name}` not loaded nor in schema"),
            Reader::Group => format!("No such property `{name}`"),
            Reader::Reducer => format!("Property `{name}` not present in document or pipeline"),
        })
    }
}

impl Plan {
    pub(super) fn new(
        definition: &Definition,
        query: &Query,
        words: &Words<'_>,
        budget: &mut Budget,
    ) -> Result<Plan, Error> {
        let mut planner = Planner::new(definition, query, words);
        for (position, name) in query.distance_names.iter().enumerate() {
            planner.add_input(name, Input::Distance(position));
        }
        // The shares of release 0.4.0 have the distance of KNN behind those of its filter.
        if query.nearest.is_some() {
            planner.plan.inputs.rotate_left(1);
        }
        if words.adds_scores {
            planner.add_input(b"__score", Input::Score);
        }
        for clause in &words.clauses {
            planner.add_clause(clause, budget)?;
        }
        Ok(planner.finish())
    }

    /// Plans FT.HYBRID. A match has the text's score and the vector's distance as its two distances.
    pub(super) fn of_hybrid(
        definition: &Definition,
        query: &Query,
        (hybrid, fusion): (&Hybrid<'_>, Fusion),
        budget: &mut Budget,
    ) -> Result<Plan, Error> {
        let mut planner = Planner::new(definition, query, &hybrid.words);
        planner.add_fusion(fusion, hybrid.score_names)?;
        // LOAD comes first wherever it stands, between the names of the text's score and of the other two.
        let (loads, steps): (Vec<_>, Vec<_>) =
            (hybrid.words.clauses.iter()).partition(|it| matches!(it, Clause::Load(_)));
        if loads.is_empty() && !hybrid.words.loads_all {
            planner.load(&[b"__key", b"__score"], budget)?;
        }
        for clause in loads {
            planner.add_clause(clause, budget)?;
        }
        for (cell, name) in hybrid.score_names.into_iter().enumerate() {
            name.inspect(|name| planner.show(name, cell));
        }
        for clause in steps {
            planner.add_clause(clause, budget)?;
        }
        if hybrid.is_sorted && planner.arranged_at.is_none() {
            planner.arrangement().count = SORTED_COUNT;
        }
        // A limit before any GROUPBY and without SORTBY takes the highest scores.
        let steps = planner.plan.steps.iter_mut();
        for step in steps.take_while(|it| !matches!(it, Step::Group(_))) {
            if let Step::Arrange(limit) = step
                && limit.keys.is_empty()
            {
                limit.keys.push((Fusion::FUSED, true));
            }
        }
        Ok(planner.finish())
    }
}

impl<'a> Planner<'a> {
    fn new(definition: &'a Definition, query: &Query, words: &Words<'_>) -> Planner<'a> {
        Planner {
            definition,
            prints_arrays: definition.source == Source::Json && query.dialect > 2,
            plan: Plan::default(),
            layout: Layout {
                loads_all: words.loads_all,
                ..Layout::default()
            },
            unloaded: BTreeMap::new(),
            names: BTreeMap::new(),
            scores: Vec::new(),
            cell_count: 0,
            grouping_count: 0,
            arranged_at: None,
        }
    }

    fn finish(mut self) -> Plan {
        let definition = self.definition;
        if self.grouping_count == 0 {
            // A computed column, such as `__score`, shows even if a hidden field has its name.
            let loaded = self.plan.inputs.iter().filter(|it| it.1.is_in_document());
            let loaded = BTreeSet::from_iter(loaded.map(|it| it.0));
            let is_hidden = |it: &Column| definition.hides(&it.name) && loaded.contains(&it.cell);
            self.layout.columns.retain(|it| !is_hidden(it));
            let cells = BTreeSet::from_iter(self.layout.columns.iter().map(|it| it.cell));
            let is_shown = |it: &&(usize, Input)| loaded.contains(&it.0) && cells.contains(&it.0);
            self.layout.inputs = self.plan.inputs.iter().filter(is_shown).cloned().collect();
        }
        let hidden = definition
            .language_field
            .iter()
            .chain(&definition.score_field);
        let hidden = hidden.map(|it| it.text().to_vec());
        self.layout.names = self.names.into_keys().chain(hidden).collect();
        Plan {
            layout: Arc::new(self.layout),
            ..self.plan
        }
    }

    /// Adds the first step of FT.HYBRID, with the three cells of its scores.
    fn add_fusion(&mut self, fusion: Fusion, names: [Option<&[u8]>; 3]) -> Result<(), Error> {
        self.layout.is_hybrid = true;
        self.plan.steps.push(Step::Fuse(fusion));
        for side in [Fusion::TEXT, Fusion::VECTOR] {
            self.plan.inputs.push((side, Input::Distance(side)));
        }
        for name in names {
            let cell = self.add_cell();
            let Some(name) = name.or((cell == Fusion::FUSED).then_some(b"__score")) else {
                continue;
            };
            let is_taken = self.scores.iter().any(|it| it.0 == name);
            if is_taken || self.definition.position(name).is_some() && names[cell].is_some() {
                return Err(Error::invalid(format!(
                    "Could not create score alias, name already exists in query: {}",
                    quoted(name)
                )));
            }
            self.scores.push((name.to_vec(), cell));
        }
        names[Fusion::TEXT].inspect(|name| self.show(name, Fusion::TEXT));
        Ok(())
    }

    fn add_clause(&mut self, clause: &Clause<'_>, budget: &mut Budget) -> Result<(), Error> {
        match *clause {
            Clause::Load(names) => self.load(names, budget)?,
            Clause::Apply { expression, name } => {
                let expression = self.expression(expression, budget)?;
                let cell = self.add_column(name);
                self.plan.steps.push(Step::Apply(expression, cell));
            }
            Clause::Filter(expression) => {
                let expression = self.expression(expression, budget)?;
                self.plan.steps.push(Step::Filter(expression));
            }
            Clause::Group {
                keys,
                ref reductions,
            } => self.group(keys, reductions, budget)?,
            Clause::Sort { keys, max } => self.sort(keys, max, budget)?,
            Clause::Limit { offset, count } => {
                // As in RediSearch, LIMIT belongs to an earlier SORTBY, and replaces its MAX.
                let arrangement = self.arrangement();
                (arrangement.offset, arrangement.count) = (offset, count);
            }
        }
        Ok(())
    }

    fn load(&mut self, names: &[&[u8]], budget: &mut Budget) -> Result<(), Error> {
        if self.grouping_count > 0 {
            return Err(Error::invalid(
                "LOAD cannot be applied after projectors or reducers",
            ));
        }
        let args = &mut Arguments::new(names);
        while let Some(path) = args.take().map(without_at) {
            let name = match args.accept("AS") {
                true => args.take().ok_or(Error::invalid(
                    "LOAD path AS name - must be accompanied with NAME",
                ))?,
                false => path,
            };
            if let Some(&(_, cell)) = self.scores.iter().find(|it| it.0 == name && name == path) {
                self.show(name, cell);
                continue;
            }
            let input = match self.field(path, budget)? {
                _ if self.names.contains_key(name) => continue,
                Some(field) => Input::Field(field.path.clone(), self.form(field, false)),
                None if path == b"__key" => Input::Key,
                None if self.definition.source == Source::Hash => {
                    Input::Field(Path::new(path), Form::Plain)
                }
                None if path.starts_with(b"$") => Input::Field(Path::new(path), Form::Plain),
                None => Input::Nothing,
            };
            self.add_input(name, input);
        }
        Ok(())
    }

    fn expression(&mut self, text: &[u8], budget: &mut Budget) -> Result<Expression, Error> {
        let resolve =
            &mut |name: &[u8], budget: &mut Budget| self.cell(name, Reader::Expression, budget);
        Expression::parse(text, resolve, budget)
    }

    fn sort(
        &mut self,
        words: &[&[u8]],
        max: Option<usize>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let mut keys = Vec::<(usize, bool)>::new();
        for word in words {
            match (word.strip_prefix(b"@"), keys.last_mut()) {
                (Some(name), _) => keys.push((self.cell(name, Reader::Sort, budget)?, false)),
                (_, Some(key)) if is(word, "ASC") || is(word, "DESC") => key.1 = is(word, "DESC"),
                _ => {
                    return Err(Error::invalid(format!(
                        "MISSING ASC or DESC after sort field ({})",
                        quoted(word)
                    )));
                }
            }
        }
        let Some(&(_, reverses_ties)) = keys.last() else {
            if let Some(max @ 1..) = max {
                self.arrangement().count = max;
            }
            return Ok(());
        };
        // As in RediSearch, an earlier LIMIT of the stage applies to the sorted rows.
        let (mut offset, mut count) = (0, SORTED_COUNT);
        if let Some(position) = self.arranged_at.take()
            && let Step::Arrange(limit) = &self.plan.steps[position]
            && limit.keys.is_empty()
        {
            (offset, count) = (limit.offset, limit.count);
            budget.charge((self.plan.steps.len() - position) / 4)?;
            self.plan.steps.remove(position);
        }
        // MAX replaces the count of such a limit, unless that asks only for the total. `MAX 0` is the default.
        let count = match max.filter(|_| count > 0) {
            Some(0) => SORTED_COUNT,
            max => max.unwrap_or(count),
        };
        *self.arrangement() = Arrangement {
            keys,
            reverses_ties,
            offset,
            count,
        };
        Ok(())
    }

    /// Returns the stage's last SORTBY or LIMIT, or adds one that changes nothing.
    fn arrangement(&mut self) -> &mut Arrangement {
        let steps = &mut self.plan.steps;
        let position = *self.arranged_at.get_or_insert_with(|| {
            steps.push(Step::Arrange(Arrangement::default()));
            steps.len() - 1
        });
        match &mut steps[position] {
            Step::Arrange(arrangement) => arrangement,
            other => unreachable!("{other:?} is no arrangement"),
        }
    }

    fn group(
        &mut self,
        keys: &[&[u8]],
        reductions: &[Reduction<'_>],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        if self.grouping_count == GROUPINGS_MAX {
            return Err(Error::Unsupported(
                format!("more than {GROUPINGS_MAX} GROUPBY steps").into(),
            ));
        }
        let (mut grouping, mut names) = (
            Grouping {
                keys: Vec::new(),
                reducers: Vec::new(),
            },
            Vec::new(),
        );
        self.layout.loads_all = false;
        // The position of each key that prints an array, with the cell of that array.
        let mut arrays = Vec::new();
        for key in keys {
            let Some(name) = key.strip_prefix(b"@") else {
                let key = quoted(key);
                return Err(Error::invalid(format!(
                    "Bad arguments for GROUPBY: Unknown property `{key}`. Did you mean `@{key}`?"
                )));
            };
            let cell = self.cell(name, Reader::Group, budget)?;
            let printed = self.layout.columns[self.names[name].0].cell;
            if printed != cell {
                self.load_cell(printed);
                arrays.push((names.len(), printed));
            }
            grouping.keys.push(cell);
            names.push(name.to_vec());
        }
        for reduction in reductions {
            grouping.reducers.push(self.reducer(reduction, budget)?);
            names.push(
                reduction
                    .name
                    .map_or_else(|| generated_name(reduction), <[u8]>::to_vec),
            );
        }
        // As in RediSearch, the first values make the groups, and each prints the array of its first row.
        (grouping.reducers).extend(arrays.iter().map(|it| Reducer::FirstValue(it.1, None)));
        self.plan.steps.push(Step::Group(grouping));
        self.layout.columns.clear();
        self.names.clear();
        self.unloaded.clear();
        (self.cell_count, self.arranged_at) = (0, None);
        self.grouping_count += 1;
        for name in names {
            if self.names.contains_key(&name) {
                return Err(Error::invalid(format!(
                    "Property `{}` specified more than once",
                    quoted(&name)
                )));
            }
            self.add_column(&name);
        }
        for (position, _) in arrays {
            self.layout.columns[position].cell = self.add_cell();
        }
        Ok(())
    }

    fn reducer(
        &mut self,
        reduction: &Reduction<'_>,
        budget: &mut Budget,
    ) -> Result<Reducer, Error> {
        let function = quoted(reduction.function).to_ascii_uppercase();
        let args = &mut Arguments::new(reduction.arguments);
        let mut cell = |args: &mut Arguments<'_>| {
            let missing = || Error::invalid(format!("Missing arguments for {function}"));
            let name = without_at(args.take().ok_or_else(missing)?);
            self.cell(name, Reader::Reducer, budget)
        };
        let reducer = match &function[..] {
            "COUNT" if args.peek().is_some() => {
                return Err(Error::invalid("Count accepts 0 values only"));
            }
            "COUNT" => Reducer::Count,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Reducer::CountDistinct(cell(args)?),
            "SUM" => Reducer::Numeric(cell(args)?, Statistic::Sum),
            "MIN" => Reducer::Numeric(cell(args)?, Statistic::Min),
            "MAX" => Reducer::Numeric(cell(args)?, Statistic::Max),
            "AVG" => Reducer::Numeric(cell(args)?, Statistic::Average),
            "STDDEV" => Reducer::Numeric(cell(args)?, Statistic::Deviation),
            "QUANTILE" => match (cell(args)?, args.number("QUANTILE")?) {
                (cell, share @ 0.0..=1.0) => {
                    // A resolution may follow, but the result is exact.
                    args.take();
                    Reducer::Numeric(cell, Statistic::Quantile(share))
                }
                _ => return Err(Error::invalid("Percentage must be between 0.0 and 1.0")),
            },
            "TOLIST" => Reducer::ToList(cell(args)?),
            "FIRST_VALUE" => {
                let (value, by) = (
                    cell(args)?,
                    args.accept("BY").then(|| cell(args)).transpose()?,
                );
                Reducer::FirstValue(
                    value,
                    by.map(|it| (it, !args.accept("ASC") && args.accept("DESC"))),
                )
            }
            "RANDOM_SAMPLE" => match (cell(args)?, args.unsigned("RANDOM_SAMPLE")?) {
                (cell, size @ ..=SAMPLE_SIZE_MAX) => Reducer::Sample(cell, size as usize),
                _ => return Err(Error::invalid("Sample size too large")),
            },
            "COLLECT" | "HLL" | "HLL_SUM" => {
                return Err(Error::Unsupported(format!("the reducer {function}").into()));
            }
            _ => return Err(Error::invalid(format!("No such reducer: {function}"))),
        };
        match args.peek() {
            None => Ok(reducer),
            Some(_) => Err(Error::invalid(format!("Too many arguments for {function}"))),
        }
    }

    /// Returns the cell of a column that the next step reads, and adds the step that loads it.
    ///
    /// Before the first GROUPBY, a field of the schema becomes a column when it is first named.
    fn cell(&mut self, name: &[u8], reader: Reader, budget: &mut Budget) -> Result<usize, Error> {
        let cell = match self.names.get(name) {
            Some(&(_, cell)) => cell,
            None => {
                let field = self.field(name, budget)?;
                let field = field.filter(|_| self.grouping_count == 0);
                let field = field.ok_or_else(|| reader.unknown(name))?;
                let form = self.form(field, !self.layout.loads_all);
                self.add_input(name, Input::Field(field.path.clone(), form))
            }
        };
        self.load_cell(cell);
        Ok(cell)
    }

    /// Adds the step that reads a cell from the document, if it still needs one.
    fn load_cell(&mut self, cell: usize) {
        if let Some(position) = self.unloaded.remove(&cell) {
            let input = self.plan.inputs[position].1.clone();
            self.plan.steps.push(Step::Load(cell, input));
        }
    }

    /// Finds a field of the schema, and charges the search and a column for it.
    fn field(&self, name: &[u8], budget: &mut Budget) -> Result<Option<&'a Field>, Error> {
        let fields = &self.definition.fields;
        budget.charge(fields.len() * (1 + name.len() / 32))?;
        let field = self.definition.position(name).map(|it| &fields[it]);
        budget.charge_bytes(field.map_or(0, |it| 512 + 4 * it.path.text().len()))?;
        Ok(field)
    }

    /// Without LOAD, RediSearch takes a SORTABLE text from its table for sorting, which is in lower case.
    fn form(&self, field: &Field, is_implicit: bool) -> Form {
        let is_folded = is_implicit
            && field.is_sortable
            && !field.is_unnormalized
            && self.definition.source == Source::Hash;
        match field.kind {
            FieldKind::Numeric => Form::Number,
            FieldKind::Text(_) if is_folded => Form::LowerCase,
            FieldKind::Tag(tag) if is_folded && !tag.is_case_sensitive => Form::LowerCase,
            _ => Form::Plain,
        }
    }

    fn add_input(&mut self, name: &[u8], input: Input) -> usize {
        let cell = self.add_column(name);
        if let (Input::Field(path, _), true) = (&input, self.prints_arrays) {
            let (printed, position) = (self.add_cell(), self.names[name].0);
            self.unloaded.insert(printed, self.plan.inputs.len());
            self.plan.inputs.push((printed, Input::Array(path.clone())));
            self.layout.columns[position].cell = printed;
        }
        if input.is_in_document() {
            self.unloaded.insert(cell, self.plan.inputs.len());
        }
        self.plan.inputs.push((cell, input));
        cell
    }

    /// Returns a new cell, which the reply shows under a name.
    fn add_column(&mut self, name: &[u8]) -> usize {
        let cell = self.add_cell();
        self.show(name, cell);
        cell
    }

    /// Names a cell. A column of the same name keeps its place in the reply, and shows this cell.
    fn show(&mut self, name: &[u8], cell: usize) {
        let columns = &mut self.layout.columns;
        let position = self.names.get(name).map_or(columns.len(), |it| it.0);
        match columns.get_mut(position) {
            Some(column) => column.cell = cell,
            None => columns.push(Column {
                name: name.to_vec(),
                cell,
            }),
        }
        self.names.insert(name.to_vec(), (position, cell));
    }

    fn add_cell(&mut self) -> usize {
        self.cell_count += 1;
        self.plan.width = self.plan.width.max(self.cell_count);
        self.cell_count - 1
    }
}

fn without_at(name: &[u8]) -> &[u8] {
    name.strip_prefix(b"@").unwrap_or(name)
}

/// Returns RediSearch's name for the result of a reducer without AS.
fn generated_name(reduction: &Reduction<'_>) -> Vec<u8> {
    let arguments = Vec::from_iter(reduction.arguments.iter().map(|it| without_at(it)));
    [
        b"__generated_alias",
        reduction.function,
        &arguments.join(&b','),
    ]
    .concat()
    .to_ascii_lowercase()
}
