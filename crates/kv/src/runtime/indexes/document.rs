//! Lets an index read its copy of an entry. The copy shares a large value with the keyspace, unless that is cold.

use std::sync::Arc;

use search::{Budget, Definition, Document, Error, Item, Path, SharedDocument, Source};

use crate::data::values::json::{Children, Json, Stop};
use crate::data::{Entry, EntryRef, HashValue, JsonValue, StoredValue, Value, entry_bytes};
use crate::runtime::json_path::Selector;
use crate::work::{Meter, Resource, meter};

/// Returns true if an index has the type and the prefix of an entry.
pub(crate) fn covers(definition: &Definition, entry: EntryRef<'_>) -> bool {
    let has_type = match definition.source {
        Source::Hash => entry.value.is::<HashValue>(),
        Source::Json => entry.value.is::<JsonValue>(),
    };
    has_type && definition.covers(entry.key)
}

/// Returns true if a text is a JSON path.
pub(crate) fn is_path(text: &[u8]) -> bool {
    Selector::parse(text).is_ok()
}

/// Opens a cold value, which may wait for the disk.
pub(super) fn to_document(entry: Entry) -> SharedDocument {
    match entry.value {
        StoredValue::Resident(_) => Arc::new(IndexedEntry::<false>(entry.into_open())),
        StoredValue::Cold(_) => Arc::new(IndexedEntry::<true>(entry.into_open())),
    }
}

/// An entry in an index. A field for `WAS_COLD` would enlarge every document.
#[derive(Debug)]
struct IndexedEntry<const WAS_COLD: bool>(Entry<Value>);

impl<const WAS_COLD: bool> Document for IndexedEntry<WAS_COLD> {
    fn key(&self) -> &[u8] {
        &self.0.key
    }

    fn version(&self) -> u64 {
        self.0.version
    }

    fn is_expired(&self, time_ms: u64) -> bool {
        self.0.as_entry_ref().is_expired(time_ms)
    }

    fn next_expiry(&self, time_ms: u64) -> Option<u64> {
        let of_key = self.0.as_entry_ref().expire_at().filter(|it| *it > time_ms);
        of_key
            .into_iter()
            .chain(self.0.value.next_expiry(time_ms))
            .min()
    }

    fn own_bytes(&self) -> usize {
        size_of::<Entry>()
            + match WAS_COLD || self.0.as_entry_ref().is_small() {
                true => entry_bytes(self.0.as_entry_ref()) as usize,
                false => self.0.key.heap_bytes(),
            }
    }

    fn select(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(Item<'_>),
    ) -> Result<(), Error> {
        let Value::Json(json) = &self.0.value else {
            return self.print(path, time_ms, budget, &mut |it| visit(Item::Text(it)));
        };
        let found = find(json, path, budget)?;
        found.iter().try_for_each(|it| flatten(it, budget, visit))
    }

    fn print(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Error> {
        match &self.0.value {
            Value::Hash(hash) => {
                budget.charge(4)?;
                hash.at(time_ms)
                    .get(path.text())
                    .into_iter()
                    .for_each(visit);
            }
            Value::Json(json) => {
                for value in find(json, path, budget)? {
                    print(&value, budget, visit)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn fields(
        &self,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), Error> {
        match &self.0.value {
            Value::Hash(hash) => hash.at(time_ms).iter().try_for_each(|(name, value)| {
                budget.charge(2 + (name.len() + value.len()) / 64)?;
                visit(name, value);
                Ok(())
            }),
            Value::Json(json) => print(json.root(), budget, &mut |text| visit(b"$", text)),
            _ => Ok(()),
        }
    }
}

/// Returns the values at a path, and charges the search to `budget`.
fn find(json: &JsonValue, path: &Path, budget: &mut Budget) -> Result<Vec<Json>, Error> {
    let invalid = |stop: &Stop| match stop {
        Stop::Error(text) => Error::Invalid(text.clone()),
        Stop::Paused => unreachable!("a selector never pauses"),
    };
    let selector = path.compiled(compile).as_ref().map_err(invalid)?;
    let (start, mut found) = (Meter::new(budget.steps_left(), budget.bytes_left()), None);
    // The page of a cursor comes here within a command, whose own meter must survive.
    match meter::free(|| meter::run(start, || found = Some(selector.find(json.root())))) {
        Ok(end) => budget.charge(end.steps_since(start) as usize)?,
        Err(Resource::Steps) => budget.charge(usize::MAX)?,
        Err(Resource::Bytes) => budget.charge_bytes(usize::MAX)?,
    }
    found.unwrap_or(Ok(Vec::new())).map_err(|it| invalid(&it))
}

/// RediSearch reads `$name` as `$.name`, while the commands of JSON read it as the member `$name`.
fn compile(text: &[u8]) -> Result<Selector, Stop> {
    match text {
        [b'$', rest @ ..] if !matches!(rest, [] | [b'.' | b'[', ..]) => {
            Selector::parse(&[b"$.", rest].concat())
        }
        _ => Selector::parse(text),
    }
}

/// Visits the items of a value. A document's depth bounds the recursion.
fn flatten(
    value: &Json,
    budget: &mut Budget,
    visit: &mut dyn FnMut(Item<'_>),
) -> Result<(), Error> {
    budget.charge(1)?;
    match value {
        Json::Null => visit(Item::Null),
        Json::Bool(it) => visit(Item::Boolean(*it)),
        Json::Integer(it) => visit(Item::Number(*it as f64)),
        Json::Unsigned(it) => visit(Item::Number(*it as f64)),
        Json::Float(it) => visit(Item::Number(*it)),
        Json::String(text) => visit(Item::Text(text.as_bytes())),
        Json::Object(_) => visit(Item::Object),
        Json::Array(_) => {
            visit(Item::ArrayStart);
            let mut children = Children::of(value);
            while let Some(child) = children.as_mut().and_then(Children::advance) {
                flatten(child.value, budget, visit)?;
            }
            visit(Item::ArrayEnd);
        }
    }
    Ok(())
}

fn print(value: &Json, budget: &mut Budget, visit: &mut dyn FnMut(&[u8])) -> Result<(), Error> {
    budget.charge(1 + value.bytes() / 16)?;
    budget.charge_bytes(value.bytes())?;
    let mut text = Vec::new();
    value.write_text(&mut |part| text.extend_from_slice(part));
    visit(&text);
    budget.release_bytes(value.bytes());
    Ok(())
}
