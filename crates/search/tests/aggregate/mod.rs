//! FT.AGGREGATE, mostly over documents that all match. The tests of the index cover its queries.

mod cursors;
mod expressions;
mod hybrid;
mod random;
mod steps;
mod streams;

use std::cell::RefCell;
use std::sync::Arc;

use resp::{Encoder, Protocol, ReplyParser};
use search::aggregate::{Aggregation, Match, Rows, TOP_ROWS, TOTALS};
use search::{Budget, Cursor, Definition, Error, Request};

use crate::common::{Fixture, Plain};

struct Table {
    definition: Definition,
    documents: Vec<Plain>,
    shard_count: usize,
    budget: Budget,
}

impl Table {
    fn new(schema: &str, documents: Vec<Plain>) -> Table {
        let args = Vec::from_iter(schema.split(' ').map(str::as_bytes));
        let documents = (1..)
            .zip(documents)
            .map(|(version, it)| it.at_version(version));
        Table {
            definition: Definition::parse(&args, |_| true).unwrap(),
            documents: documents.collect(),
            shard_count: 1,
            budget: Budget::UNLIMITED,
        }
    }

    /// Returns four hashes. The field `x` is not in the schema.
    fn of_hashes() -> Table {
        let first = [
            ("t", "Hello World"),
            ("n", "1"),
            ("g", "a,b"),
            ("s", "Foo"),
            ("x", "5"),
        ];
        let second = [
            ("t", "hello"),
            ("n", "2.50"),
            ("g", "a"),
            ("s", "bar"),
            ("x", "abc"),
        ];
        let third = [
            ("t", "other"),
            ("n", "10"),
            ("g", "B"),
            ("s", "Bar"),
            ("x", "10"),
        ];
        let documents = vec![
            Plain::hash("k1", &first),
            Plain::hash("k2", &second),
            Plain::hash("k3", &third),
            Plain::hash("k0", &[("t", "other"), ("g", "a")]),
        ];
        Table::new(
            "i SCHEMA t TEXT n NUMERIC g TAG s TEXT SORTABLE v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
            documents,
        )
    }

    /// Takes the query and its arguments. A document's score is half its version, and its distance is 9 less its version.
    fn run(&self, args: &[Vec<u8>], out: &mut Encoder<'_>) -> Result<Option<Cursor>, Error> {
        let (args, budget) = (Vec::from_iter(args.iter().map(Vec::as_slice)), &mut {
            self.budget
        });
        let request = Aggregation::parse(&self.definition, args[0], &args[1..], budget)?;
        let mut parts = Vec::from_iter((0..self.shard_count).map(|_| Rows::default()));
        for (position, document) in self.documents.iter().enumerate().rev() {
            let version = document.version as f64;
            let found = Match {
                document,
                time_ms: 0,
                score: version / 2.0,
                distances: &[Some(9.0 - version)],
            };
            request.load(&found, &mut parts[position % self.shard_count], budget)?;
        }
        let sent = borsh::to_vec(&parts).unwrap();
        request.finish(borsh::from_slice(&sent).unwrap(), budget, out)
    }

    /// Returns the reply in one line, or the error.
    fn reply(&self, args: &[Vec<u8>], protocol: Protocol) -> String {
        printed(protocol, |out| {
            if let Err(error) = self.run(args, out) {
                out.error(error.to_string());
            }
        })
    }

    /// Checks lines of the form `arguments -> reply`.
    fn check(&self, cases: &str) {
        for line in cases.trim().lines() {
            let (request, expected) = line.trim().split_once(" -> ").unwrap();
            assert_eq!(
                self.reply(&words(request), Protocol::Resp2),
                expected,
                "{request}"
            );
        }
    }
}

/// Documents in the indexes of one or more shards. Each shard has the whole budget, and so has the client's node.
struct Shards {
    indexes: Vec<RefCell<Fixture>>,
    budget: Budget,
}

impl Shards {
    fn new(schema: &str, documents: impl Iterator<Item = Plain>, count: usize) -> Shards {
        let mut indexes = Vec::from_iter((0..count).map(|_| Fixture::new(schema)));
        for (position, document) in documents.enumerate() {
            indexes[position % count].put(document);
        }
        let budget = Budget::UNLIMITED;
        let indexes = indexes.into_iter().map(RefCell::new).collect();
        Shards { indexes, budget }
    }

    /// Takes a whole request.
    fn run(&self, args: &[Vec<u8>], out: &mut Encoder<'_>) -> Result<Option<Cursor>, Error> {
        let (args, definition) = (
            Vec::from_iter(args.iter().map(Vec::as_slice)),
            Arc::clone(&self.indexes[0].borrow().definition),
        );
        let budget = &mut { self.budget };
        let request = Request::parse(&definition, &args, budget)?;
        if let [only] = &self.indexes[..] {
            let only = &mut only.borrow_mut();
            return only.view().answer(&request, only.scope(), budget, out);
        }
        let mut parts = Vec::new();
        for (position, shard) in self.indexes.iter().map(RefCell::borrow).enumerate() {
            let mut args = args.clone();
            if args[0] == b"FT.AGGREGATE" {
                // A third shard answers as those of feature level 7 do.
                args.insert(3, if position == 2 { TOP_ROWS } else { TOTALS });
            }
            let budget = &mut { self.budget };
            let request = Request::parse(&shard.definition, &args, budget)?;
            parts.push(shard.index.run(&request, shard.scope(), budget)?);
        }
        let sent = borsh::to_vec(&parts).unwrap();
        budget.charge_bytes(sent.len())?;
        request.finish(borsh::from_slice(&sent).unwrap(), budget, out)
    }

    /// Returns the reply in one line, or the error.
    fn reply(&self, args: &[Vec<u8>], protocol: Protocol) -> String {
        printed(protocol, |out| {
            if let Err(error) = self.run(args, out) {
                out.error(error.to_string());
            }
        })
    }
}

fn words(line: &str) -> Vec<Vec<u8>> {
    resp::split_args(line.as_bytes()).unwrap()
}

/// Returns the one complete reply that `write` makes.
fn printed(protocol: Protocol, write: impl FnOnce(&mut Encoder<'_>)) -> String {
    let mut reply = Vec::new();
    write(&mut Encoder::new(&mut reply, protocol));
    let (value, length) = ReplyParser::new().parse(&reply).unwrap().unwrap();
    assert_eq!(length, reply.len());
    print(&value)
}

fn print(value: &resp::Value) -> String {
    use resp::Value::{Array, Double, Error, Integer, Map, Null};
    match value {
        Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(print)).join(" ")),
        Map(pairs) => {
            let pairs = pairs
                .iter()
                .map(|it| format!("{}={}", print(&it.0), print(&it.1)));
            format!("{{{}}}", Vec::from_iter(pairs).join(" "))
        }
        Integer(number) => format!(":{number}"),
        Double(number) => number.to_string(),
        Null => "nil".into(),
        Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        text => String::from_utf8_lossy(text.as_bytes().unwrap()).into(),
    }
}
