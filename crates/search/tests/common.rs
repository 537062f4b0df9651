//! A plain document, and short ways to make and query an index.

use std::sync::Arc;

use search::hits::Hits;
use search::{Budget, Definition, Document, Error, Index, Item, Part, Path, Request, Scope, View};

/// A hash or a JSON document. A JSON path selects the fields that have its exact text as their name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plain {
    pub(crate) key: Vec<u8>,
    pub(crate) version: u64,
    pub(crate) is_json: bool,
    pub(crate) expiry_ms: Option<u64>,
    pub(crate) fields: Vec<PlainField>,
}

#[derive(Clone, Debug)]
pub(crate) struct PlainField {
    pub(crate) name: Vec<u8>,
    pub(crate) value: Value,
    pub(crate) expiry_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Text(Vec<u8>),
    Number(f64),
    Boolean(bool),
    Null,
    Array(Vec<Value>),
    Object,
}

impl Plain {
    pub(crate) fn hash(key: &str, fields: &[(&str, &str)]) -> Plain {
        let key = key.into();
        let empty = Plain {
            key,
            ..Plain::default()
        };
        (fields.iter()).fold(empty, |all, (name, text)| all.with(name, Value::text(text)))
    }

    pub(crate) fn json(key: &str, fields: &[(&str, Value)]) -> Plain {
        let empty = Plain {
            is_json: true,
            ..Plain::hash(key, &[])
        };
        (fields.iter()).fold(empty, |all, (path, value)| all.with(path, value.clone()))
    }

    pub(crate) fn with(mut self, name: &str, value: Value) -> Plain {
        let (name, expiry_ms) = (name.into(), None);
        self.fields.push(PlainField {
            name,
            value,
            expiry_ms,
        });
        self
    }

    pub(crate) fn at_version(self, version: u64) -> Plain {
        Plain { version, ..self }
    }

    /// Returns the values of the fields with a name that have not expired.
    pub(crate) fn values(&self, name: &[u8], time_ms: u64) -> impl Iterator<Item = &Value> {
        let named = self.live(time_ms).filter(move |it| it.name == name);
        named.map(|it| &it.value)
    }

    fn live(&self, time_ms: u64) -> impl Iterator<Item = &PlainField> {
        (self.fields.iter()).filter(move |it| it.expiry_ms.is_none_or(|it| it > time_ms))
    }

    fn printed(&self, value: &Value) -> Vec<u8> {
        match value {
            Value::Text(text) if !self.is_json => text.clone(),
            _ => value.to_json().into(),
        }
    }
}

impl Value {
    pub(crate) fn text(text: &str) -> Value {
        Value::Text(text.into())
    }

    pub(crate) fn numbers(numbers: &[f64]) -> Value {
        Value::Array(numbers.iter().copied().map(Value::Number).collect())
    }

    /// Returns a vector of FLOAT32, as a hash or a parameter holds it.
    pub(crate) fn blob(numbers: &[f32]) -> Value {
        Value::Text(numbers.iter().flat_map(|it| it.to_le_bytes()).collect())
    }

    fn to_json(&self) -> String {
        match self {
            Value::Text(text) => format!("{:?}", String::from_utf8_lossy(text)),
            Value::Number(number) => number.to_string(),
            Value::Boolean(truth) => truth.to_string(),
            Value::Null => "null".into(),
            Value::Array(all) => format!(
                "[{}]",
                Vec::from_iter(all.iter().map(Value::to_json)).join(",")
            ),
            Value::Object => "{}".into(),
        }
    }

    fn flatten(&self, visit: &mut dyn FnMut(Item<'_>)) {
        match self {
            Value::Text(text) => visit(Item::Text(text)),
            Value::Number(number) => visit(Item::Number(*number)),
            Value::Boolean(truth) => visit(Item::Boolean(*truth)),
            Value::Null => visit(Item::Null),
            Value::Object => visit(Item::Object),
            Value::Array(values) => {
                visit(Item::ArrayStart);
                values.iter().for_each(|it| it.flatten(visit));
                visit(Item::ArrayEnd);
            }
        }
    }
}

impl Document for Plain {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn is_expired(&self, time_ms: u64) -> bool {
        let has_lost_all = !self.fields.is_empty() && self.live(time_ms).next().is_none();
        has_lost_all || self.expiry_ms.is_some_and(|it| it <= time_ms)
    }

    fn next_expiry(&self, time_ms: u64) -> Option<u64> {
        let times = self.fields.iter().filter_map(|it| it.expiry_ms);
        times.chain(self.expiry_ms).filter(|it| *it > time_ms).min()
    }

    fn own_bytes(&self) -> usize {
        64
    }

    fn select(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(Item<'_>),
    ) -> Result<(), Error> {
        budget.charge(4)?;
        (self.values(path.text(), time_ms)).for_each(|it| it.flatten(visit));
        Ok(())
    }

    fn print(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Error> {
        budget.charge(4)?;
        (self.values(path.text(), time_ms)).for_each(|it| visit(&self.printed(it)));
        Ok(())
    }

    fn fields(
        &self,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), Error> {
        budget.charge(2 * self.fields.len())?;
        if self.is_json {
            let members = self.fields.iter().map(|it| {
                let name = String::from_utf8_lossy(&it.name);
                format!("{:?}:{}", name.trim_start_matches("$."), it.value.to_json())
            });
            visit(
                b"$",
                format!("{{{}}}", Vec::from_iter(members).join(",")).as_bytes(),
            );
        } else {
            (self.live(time_ms)).for_each(|it| visit(&it.name, &self.printed(&it.value)));
        }
        Ok(())
    }
}

/// An index with its definition, the log's time, and the limits of each document and query.
pub(crate) struct Fixture {
    pub(crate) definition: Arc<Definition>,
    pub(crate) index: Index,
    pub(crate) time_ms: u64,
    pub(crate) budget: Budget,
}

impl Fixture {
    /// Takes the arguments of FT.CREATE behind the name, divided by spaces.
    pub(crate) fn new(arguments: &str) -> Fixture {
        let args = Vec::from_iter(
            ["i"]
                .into_iter()
                .chain(arguments.split(' '))
                .map(str::as_bytes),
        );
        Fixture::of(Arc::new(Definition::parse(&args, |_| true).unwrap()))
    }

    pub(crate) fn of(definition: Arc<Definition>) -> Fixture {
        Fixture {
            index: Index::new(definition.clone()),
            definition,
            time_ms: 0,
            budget: Budget::UNLIMITED,
        }
    }

    /// Returns the steps that it has taken.
    pub(crate) fn put(&mut self, document: Plain) -> u64 {
        let (key, mut budget) = (document.key.clone(), self.budget);
        (self.index).set(&key, Some(Arc::new(document)), self.time_ms, &mut budget);
        budget.steps_taken()
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        (self.index).put(key, None, self.time_ms, &mut { self.budget });
    }

    pub(crate) fn advance_to(&mut self, time_ms: u64) {
        self.time_ms = time_ms;
        self.index.expire(time_ms, self.budget);
    }

    pub(crate) fn view(&mut self) -> View {
        self.index.view(&mut { Budget::UNLIMITED })
    }

    /// Runs FT.SEARCH with options that are divided by spaces. The rows are in their order, but not paged.
    pub(crate) fn hits(&self, query: &str, options: &str) -> Result<Hits, Error> {
        let args = ["FT.SEARCH", "i", query]
            .into_iter()
            .chain(options.split_whitespace());
        let (args, budget) = (Vec::from_iter(args.map(str::as_bytes)), &mut {
            self.budget
        });
        let request = Request::parse(&self.definition, &args, budget)?;
        Ok(hits_of(self.index.run(&request, self.scope(), budget)?))
    }

    pub(crate) fn scope(&self) -> Scope<'static> {
        let (time_ms, keys) = (self.time_ms, search::Visible::ALL);
        Scope { time_ms, keys }
    }
}

pub(crate) fn hits_of(part: Part) -> Hits {
    let Part::Hits(hits) = part else {
        panic!("not the part of an FT.SEARCH")
    };
    hits
}
