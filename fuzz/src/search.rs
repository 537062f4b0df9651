//! Fuzzes definitions, documents and queries. The input has one command on each line, with tabs between its arguments.

use std::collections::BTreeMap;
use std::sync::Arc;

use resp::{Encoder, Protocol, ReplyParser};
use search::{Budget, Definition, Document, Error, Index, Item, Path, Request, Scope};

const BUDGET: Budget = Budget::new(1 << 20, 1 << 22);

/// Checks that each definition survives its arguments, and that each query has one whole reply or none.
///
/// Returns the number of commands that were refused.
pub fn search(data: &[u8]) -> usize {
    let mut current: Option<(Arc<Definition>, Index)> = None;
    let mut refused_count = 0;
    for (version, line) in (1..).zip(data.trim_ascii_end().split(|it| *it == b'\n')) {
        let args = Vec::from_iter(line.split(|it| *it == b'\t'));
        let outcome = match (&args[..], &mut current) {
            ([b"FT.CREATE", rest @ ..], _) => {
                Definition::parse(rest, |_| true).map(|it| current = Some(open(it)))
            }
            ([b"FT.ALTER", _, rest @ ..], Some((definition, _))) => definition
                .alter(rest, |_| true)
                .map(|it| current = Some(open(it))),
            ([b"HSET", key, rest @ ..], Some((_, index))) => {
                let fields = rest
                    .as_chunks::<2>()
                    .0
                    .iter()
                    .map(|it| (it[0].to_vec(), it[1].to_vec()));
                let hash = Hash {
                    key: key.to_vec(),
                    version,
                    fields: fields.collect(),
                };
                index.put(key, Some(Box::new(hash)), 0, &mut { BUDGET });
                Ok(())
            }
            (_, Some((definition, index))) => query(definition, index, &args),
            (_, None) => Err(Error::invalid("no such index")),
        };
        refused_count += usize::from(outcome.is_err());
    }
    if let Some((definition, index)) = current {
        assert_whole(|out| {
            search::write_info(&definition, &index.figures(), None, out);
            true
        });
    }
    refused_count
}

fn open(definition: Definition) -> (Arc<Definition>, Index) {
    let args = definition.to_args();
    let again = Definition::parse(&Vec::from_iter(args.iter().map(Vec::as_slice)), |_| true);
    assert_eq!(again.as_ref(), Ok(&definition));
    let definition = Arc::new(definition);
    (Arc::clone(&definition), Index::new(definition))
}

fn query(definition: &Definition, index: &Index, args: &[&[u8]]) -> Result<(), Error> {
    let mut budget = BUDGET;
    let request = Request::parse(definition, args, &mut budget)?;
    let part = index.run(
        &request,
        Scope {
            time_ms: 0,
            keys: search::Visible::ALL,
        },
        &mut budget,
    )?;
    // A part travels between shards.
    let bytes = borsh::to_vec(&part).expect("a part has no NaN");
    let mut outcome = Ok(());
    assert_whole(|out| {
        let part = borsh::from_slice(&bytes).expect("a part can be decoded");
        let finished = request.finish(vec![part], &mut { budget }, out);
        let has_written = matches!(finished, Ok(None));
        outcome = finished.map(drop);
        has_written
    });
    outcome
}

/// Checks a reply in both protocols. `write` returns false if it claims to have written nothing.
fn assert_whole(mut write: impl FnMut(&mut Encoder<'_>) -> bool) {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let mut reply = Vec::new();
        let has_written = write(&mut Encoder::new(&mut reply, protocol));
        let parsed = ReplyParser::new().parse(&reply).expect("a valid reply");
        assert_eq!(parsed.is_some(), has_written);
        assert_eq!(parsed.map_or(0, |it| it.1), reply.len());
    }
}

#[derive(Debug)]
struct Hash {
    key: Vec<u8>,
    version: u64,
    fields: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Document for Hash {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn is_expired(&self, _: u64) -> bool {
        false
    }

    fn next_expiry(&self, _: u64) -> Option<u64> {
        None
    }

    fn own_bytes(&self) -> usize {
        0
    }

    fn select(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(Item<'_>),
    ) -> Result<(), Error> {
        self.print(path, time_ms, budget, &mut |text| visit(Item::Text(text)))
    }

    fn print(
        &self,
        path: &Path,
        _: u64,
        _: &mut Budget,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Error> {
        if let Some(value) = self.fields.get(path.text()) {
            visit(value);
        }
        Ok(())
    }

    fn fields(
        &self,
        _: u64,
        _: &mut Budget,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), Error> {
        self.fields
            .iter()
            .for_each(|(name, value)| visit(name, value));
        Ok(())
    }
}
