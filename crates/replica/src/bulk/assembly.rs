//! Joins the parts of bulk writes, and turns each part into steps for the store.
//!
//! The store holds the parts. An [`Assembly`] is a local copy that spreads the work of joining and
//! indexing over their entries. It is rebuilt after a snapshot is loaded.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv::{BulkWrite, CommandSpec, Store};
use raft::NodeId;

use super::Part;
use crate::COMMANDS;
use crate::batch::{BatchHeader, BatchReader, HEADER_LENGTH};
use crate::encoding::{Args, MalformedCommand, Reader};

/// The incomplete bulk write of each gateway.
#[derive(Debug, Default)]
pub(crate) struct Assemblies(BTreeMap<NodeId, Assembly>);

/// The result of applying a part.
#[derive(Debug)]
pub(crate) enum Joined {
    /// More parts follow.
    Incomplete,
    /// Earlier parts have expired, so the write has no effect.
    Expired,
    /// A batch with the whole write, and its steps if it can run lazily.
    Whole(Bytes, Option<Box<BulkWrite>>),
}

#[derive(Debug)]
struct Assembly {
    /// Room for a header, then the parts so far.
    batch: Vec<u8>,
    scan: Scan,
}

#[derive(Debug)]
enum Scan {
    /// The caller or the watched keys are incomplete.
    Head,
    Commands(Scanner),
    /// The write cannot run lazily.
    Eager,
}

/// Reads commands that may be cut off anywhere.
#[derive(Debug)]
struct Scanner {
    write: Box<BulkWrite>,
    /// The offset of the first byte that is not part of a step.
    at: usize,
    commands_left: u32,
    /// The command that `at` is in.
    current: Option<Current>,
}

#[derive(Clone, Copy, Debug)]
struct Current {
    spec: &'static CommandSpec,
    db: u8,
    arguments_per_step: usize,
    arguments_left: usize,
}

impl Assemblies {
    /// Applies a part.
    pub(crate) fn add(&mut self, store: &mut Store, header: &BatchHeader, part: Part) -> Joined {
        let gateway = header.gateway;
        let known = self.0.remove(&gateway).filter(|_| part.offset > 0);
        if !store.append_part(gateway.0, part.offset, part.bytes) {
            return Joined::Expired;
        }
        let mut assembly = known.unwrap_or_else(|| Assembly::new(part.total));
        let copied = assembly.batch.len() - HEADER_LENGTH;
        store.copy_parts(gateway.0, copied, &mut assembly.batch);
        header.write(&mut assembly.batch);
        assembly.scan(store, part.total);
        if !part.is_last() {
            self.0.insert(gateway, assembly);
            return Joined::Incomplete;
        }
        store.remove_parts(gateway.0);
        let Assembly { batch, scan } = assembly;
        let batch = Bytes::from(batch);
        let write = match scan {
            Scan::Commands(mut it) if it.commands_left == 0 && it.at == batch.len() => {
                it.write.set_source(batch.clone());
                Some(it.write)
            }
            _ => None,
        };
        Joined::Whole(batch, write)
    }

    /// Frees the copies of parts that have expired.
    pub(crate) fn forget_expired(&mut self, store: &Store) {
        self.0.retain(|gateway, _| store.has_parts(gateway.0));
    }
}

impl Assembly {
    fn new(total: usize) -> Self {
        let mut batch = Vec::with_capacity(HEADER_LENGTH + total);
        batch.resize(HEADER_LENGTH, 0);
        Assembly {
            batch,
            scan: Scan::Head,
        }
    }

    fn scan(&mut self, store: &Store, total: usize) {
        if matches!(self.scan, Scan::Head)
            && let Ok((_, mut reader)) = BatchReader::open(&self.batch)
            && let Ok(head) = reader.next_head()
        {
            self.scan = match BulkWrite::new(store, reader.caller(), total) {
                None => Scan::Eager,
                Some(write) => Scan::Commands(Scanner {
                    write: Box::new(write),
                    at: reader.position(),
                    commands_left: head.map_or(1, |(_, writes)| writes),
                    current: None,
                }),
            };
        }
        while let Scan::Commands(scanner) = &mut self.scan
            && scanner.commands_left > 0
            && let Ok(is_lazy) = scanner.read_step(&self.batch)
        {
            if !is_lazy {
                self.scan = Scan::Eager;
            }
        }
    }
}

impl Scanner {
    /// Adds the next step. Returns false if it cannot run lazily. Fails, and changes nothing, if its
    /// bytes are incomplete.
    fn read_step(&mut self, batch: &[u8]) -> Result<bool, MalformedCommand> {
        let mut reader = Reader::new(batch);
        reader.go_to(self.at);
        let current = match self.current {
            None => Current::read(&mut reader)?,
            current => current,
        };
        let Some(mut current) = current else {
            return Ok(false);
        };
        let start = reader.position();
        let mut args = Args::from_slice(&[current.spec.name.as_bytes()]);
        for _ in 0..current.arguments_per_step {
            args.push(reader.prefixed()?);
        }
        self.at = reader.position();
        let is_lazy = self
            .write
            .push(current.spec, current.db, &args, start..self.at);
        current.arguments_left -= current.arguments_per_step;
        self.current = (current.arguments_left > 0).then_some(current);
        if self.current.is_none() {
            self.write.end_command();
            self.commands_left -= 1;
        }
        Ok(is_lazy)
    }
}

impl Current {
    /// Reads a command up to its name. Returns `None` if it does not divide into short steps.
    fn read(reader: &mut Reader<'_>) -> Result<Option<Self>, MalformedCommand> {
        const ARGUMENTS_PER_STEP_MAX: usize = 4_096;
        let (id, db, count) = reader.head()?;
        let arguments_left = count.saturating_sub(1);
        reader.prefixed()?;
        let Some(spec) = COMMANDS.by_id(id).filter(|_| arguments_left > 0) else {
            return Ok(None);
        };
        let arguments_per_step = BulkWrite::arguments_per_key(spec).unwrap_or(arguments_left);
        let divides = arguments_per_step <= ARGUMENTS_PER_STEP_MAX
            && arguments_left.is_multiple_of(arguments_per_step);
        Ok(divides.then_some(Current {
            spec,
            db,
            arguments_per_step,
            arguments_left,
        }))
    }
}
