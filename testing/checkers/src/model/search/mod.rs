//! The databases of the searchers, with the definitions of their indexes.
//!
//! The model has no index: a query tests every key. Unlike the other types, its documents know the log's time.

mod answer;
mod query;

use std::collections::BTreeMap;

use crate::history::Reply;
use crate::model::integer;

#[derive(Debug, Default)]
pub struct Documents {
    /// The keys of each database. Invariant: no key and no field has expired.
    keys: BTreeMap<u8, BTreeMap<Vec<u8>, Document>>,
    /// The definitions, by database and name. SWAPDB does not move them.
    definitions: BTreeMap<(u8, Vec<u8>), Definition>,
    time_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Type {
    Hash,
    Json,
    String,
}

#[derive(Clone, Debug)]
struct Document {
    of: Type,
    /// Each value with its expiry. The value of a JSON member is its JSON text.
    fields: BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)>,
    expires_ms: Option<u64>,
}

#[derive(Clone, Debug)]
struct Definition {
    of: Type,
    /// Empty if it covers all keys.
    prefixes: Vec<Vec<u8>>,
    /// True if FT.ALTER has added the tag `u`. The other fields are always there.
    is_altered: bool,
}

impl Documents {
    /// Moves the time on, and removes the keys and fields that expire.
    pub fn advance(&mut self, time_ms: u64) {
        self.time_ms = self.time_ms.max(time_ms);
        let lives = |expires_ms: Option<u64>| expires_ms.is_none_or(|it| it > self.time_ms);
        for keys in self.keys.values_mut() {
            keys.retain(|_, document| {
                document.fields.retain(|_, field| lives(field.1));
                lives(document.expires_ms) && document.exists()
            });
        }
    }

    /// Runs a write. Returns false if it must get an error.
    ///
    /// # Panics
    /// If no searcher sends such a command.
    pub fn write(&mut self, db: u8, name: &str, args: &[&[u8]]) -> bool {
        if name.starts_with("FT.") {
            return self.define(db, name, args);
        }
        let after = |time: &[u8]| Some(self.time_ms + number(time) as u64);
        let keys = self.keys.entry(db).or_default();
        match (name, args) {
            ("FLUSHDB", []) => {
                keys.clear();
                self.definitions.retain(|name, _| name.0 != db);
            }
            ("SWAPDB", [one, other]) => {
                let [one, other] = [one, other].map(|it| number(it) as u8);
                let contents = [other, one].map(|it| self.keys.remove(&it).unwrap_or_default());
                self.keys.extend([one, other].into_iter().zip(contents));
            }
            ("DEL", [key]) => _ = keys.remove(*key),
            ("RENAME", [from, to]) => {
                let Some(document) = keys.remove(*from) else {
                    return false;
                };
                keys.insert(to.to_vec(), document);
            }
            ("SET", [key, _, b"PX", time]) => {
                keys.insert(key.to_vec(), Document::new(Type::String, after(time)));
            }
            ("PEXPIRE" | "PERSIST", [key, time @ ..]) => {
                if let Some(document) = keys.get_mut(*key) {
                    document.expires_ms = time.first().and_then(|it| after(it));
                }
            }
            (_, [key, rest @ ..]) => {
                let of = match name.starts_with("JSON.") {
                    true => Type::Json,
                    false => Type::Hash,
                };
                // Only the root makes a new JSON document.
                if of == Type::Json && rest[0] != b"$" && !keys.contains_key(*key) {
                    return name == "JSON.DEL";
                }
                let document = (keys.entry(key.to_vec())).or_insert(Document::new(of, None));
                if document.of != of {
                    return false;
                }
                document.change(name, rest, self.time_ms);
                keys.retain(|_, it| it.exists());
            }
            _ => panic!("the model of search does not know {name}"),
        }
        true
    }

    /// Checks the reply to FT.SEARCH, FT.AGGREGATE or FT.INFO. Returns the number of its rows.
    ///
    /// # Errors
    /// A description of the right reply.
    pub fn check(
        &self,
        db: u8,
        (name, args): (&str, &[&[u8]]),
        reply: &Reply,
    ) -> Result<usize, String> {
        let is_error = |part| matches!(reply, Reply::Error(text) if text.contains(part));
        let Some(definition) = self.definitions.get(&(db, args[0].to_vec())) else {
            return (is_error("no such index").then_some(0)).ok_or("no such index".to_owned());
        };
        let all = self.keys.get(&db).into_iter().flatten();
        let indexed = all.filter(|(key, it)| definition.covers(key, it) && it.is_valid());
        if name == "FT.INFO" {
            return answer::check_info(indexed.count(), reply).map(|()| 0);
        }
        let query = query::Query::parse(&args[1..]);
        let lacks_field = query.needs_alter() && !definition.is_altered;
        if lacks_field && is_error("Unknown field") {
            return Ok(0);
        }
        let found = indexed.filter(|(_, it)| !lacks_field && query.matches(it));
        let found = found.map(|(key, document)| (&key[..], document)).collect();
        match name {
            "FT.SEARCH" => answer::check_search(&query, &found, reply),
            _ => answer::check_groups(&found, reply),
        }
    }

    fn define(&mut self, db: u8, name: &str, args: &[&[u8]]) -> bool {
        let index = (db, args[0].to_vec());
        match (name, &args[1..], self.definitions.get_mut(&index)) {
            ("FT.CREATE", [b"ON", of, rest @ ..], None) => {
                let prefixes = match rest {
                    [b"PREFIX", count, rest @ ..] => &rest[..number(count) as usize],
                    _ => &[],
                };
                let definition = Definition {
                    of: if of == b"JSON" {
                        Type::Json
                    } else {
                        Type::Hash
                    },
                    prefixes: prefixes.iter().map(|it| it.to_vec()).collect(),
                    is_altered: false,
                };
                self.definitions.insert(index, definition);
                true
            }
            ("FT.ALTER", _, Some(it)) => !std::mem::replace(&mut it.is_altered, true),
            ("FT.DROPINDEX", options, Some(definition)) => {
                let keys = self.keys.entry(db).or_default();
                keys.retain(|key, it| options.is_empty() || !definition.covers(key, it));
                self.definitions.remove(&index);
                true
            }
            _ => false,
        }
    }
}

impl Definition {
    fn covers(&self, key: &[u8], document: &Document) -> bool {
        let has_prefix = self.prefixes.iter().any(|it| key.starts_with(it));
        document.of == self.of && (has_prefix || self.prefixes.is_empty())
    }
}

impl Document {
    fn new(of: Type, expires_ms: Option<u64>) -> Document {
        Document {
            of,
            fields: BTreeMap::new(),
            expires_ms,
        }
    }

    /// Runs a command of the document's type, without its key.
    fn change(&mut self, name: &str, args: &[&[u8]], time_ms: u64) {
        let lasting = |name: &[u8], value: &[u8]| (name.to_vec(), (value.to_vec(), None));
        match (name, args) {
            ("HSET", pairs) => {
                (self.fields).extend(pairs.chunks(2).map(|it| lasting(it[0], it[1])));
            }
            ("HPEXPIRE", [time, b"FIELDS", b"1", field]) => {
                if let Some(field) = self.fields.get_mut(*field) {
                    field.1 = Some(time_ms + number(time) as u64);
                }
            }
            ("JSON.SET", [b"$", text]) => {
                let members = members(text).expect("a searcher writes an object");
                self.fields = members.iter().map(|it| lasting(it.0, it.1)).collect();
            }
            ("JSON.SET", [[b'$', b'.', field @ ..], text]) => {
                self.fields.extend([lasting(field, text)]);
            }
            ("HDEL", [field]) => _ = self.fields.remove(*field),
            ("JSON.DEL", [[b'$', b'.', field @ ..]]) => _ = self.fields.remove(field),
            _ => panic!("the model of search does not know this {name}"),
        }
    }

    fn exists(&self) -> bool {
        self.of != Type::Hash || !self.fields.is_empty()
    }

    /// Returns false if no index takes it, because its number is malformed.
    fn is_valid(&self) -> bool {
        self.text(b"n").is_none() || self.number().is_some()
    }

    /// Returns a field. A JSON string loses its quotes.
    fn text(&self, field: &[u8]) -> Option<&[u8]> {
        Some(match &self.fields.get(field)?.0[..] {
            [b'"', text @ .., b'"'] if self.of == Type::Json => text,
            text => text,
        })
    }

    fn number(&self) -> Option<i64> {
        integer(self.text(b"n")?)
    }

    fn vector(&self) -> Option<Vec<i64>> {
        match self.of {
            Type::Json => serde_json::from_slice(self.text(b"v")?).ok(),
            _ => Some(floats(self.text(b"v")?)),
        }
    }
}

/// Returns the names and JSON texts of an object's members.
fn members(text: &[u8]) -> Option<BTreeMap<Vec<u8>, Vec<u8>>> {
    let object: BTreeMap<String, serde_json::Value> = serde_json::from_slice(text).ok()?;
    let members = object.into_iter();
    Some((members.map(|(name, it)| (name.into(), it.to_string().into()))).collect())
}

/// Reads a vector of FLOAT32. The searchers use only whole numbers, so all distances are exact.
fn floats(bytes: &[u8]) -> Vec<i64> {
    let numbers = bytes.as_chunks().0.iter();
    numbers.map(|it| f32::from_le_bytes(*it) as i64).collect()
}

fn number(text: &[u8]) -> i64 {
    integer(text).expect("a searcher writes a whole number here")
}
