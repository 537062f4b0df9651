//! Turns a source's stream of commands into steps.
//!
//! The link acknowledges only committed offsets. So a write for which `WAIT` at the source has
//! counted this replica is durable in the cluster.

use std::convert::Infallible;
use std::io::BufRead as _;
use std::time::{Duration, Instant};

use gateway::SourceWrites;
use kv::following::{Link, Phase, StreamPosition, index_request};
use rdb::SearchIndex;
use resp::{Limits, RequestParser};

use super::commands::{self, is};
use super::connection::Connection;
use super::indexes::ModuleRules;
use super::steps::{Chunk, End, Steps};

/// The interval of acknowledgements while nothing arrives, as in Redis.
const ACK_INTERVAL: Duration = Duration::from_secs(1);

/// The commands that are parsed but not committed.
struct Stream<'a> {
    steps: &'a Steps,
    /// True if the source holds only some slots.
    is_master_of_cluster: bool,
    modules: ModuleRules,
    /// The position after the last parsed command.
    position: StreamPosition,
    chunk: Chunk,
    /// The writes of the command or transaction that is not complete.
    unit: SourceWrites,
    is_in_transaction: bool,
}

/// Applies the stream from `position` on, until the link ends.
pub(super) fn follow(
    connection: &mut Connection<'_>,
    steps: &Steps,
    position: StreamPosition,
    is_master_of_cluster: bool,
    modules: ModuleRules,
) -> Result<Infallible, End> {
    let mut stream = Stream {
        steps,
        is_master_of_cluster,
        modules,
        position,
        chunk: Chunk::default(),
        unit: SourceWrites::default(),
        is_in_transaction: false,
    };
    let mut parser = RequestParser::new();
    let mut acknowledged: Option<(i64, Instant)> = None;
    loop {
        let parsed = stream.parse(connection, &mut parser);
        let is_full = steps.is_full(&stream.chunk);
        // The commands before a failure still count.
        if parsed != Err(End::Replaced) {
            steps.commit(&mut stream.chunk)?;
        }
        parsed?;
        let offset = steps.phase().offset();
        if acknowledged.is_none_or(|(last, at)| last != offset || at.elapsed() >= ACK_INTERVAL) {
            // FACK says that the offset is on disk, for WAITAOF.
            let text = offset.to_string();
            connection.send(&[
                b"REPLCONF",
                b"ACK",
                text.as_bytes(),
                b"FACK",
                text.as_bytes(),
            ])?;
            acknowledged = Some((offset, Instant::now()));
        }
        if !is_full {
            connection.receive()?;
        }
    }
}

impl Stream<'_> {
    /// Takes the commands that have arrived, until the chunk is full.
    fn parse(
        &mut self,
        connection: &mut Connection<'_>,
        parser: &mut RequestParser,
    ) -> Result<(), End> {
        let limit = self.steps.entry_bytes_max();
        while !self.steps.is_full(&self.chunk) {
            let input = connection.pending();
            let parsed = parser
                .parse(input, &Limits::AUTHENTICATED)
                .map_err(|error| {
                    let message = String::from_utf8_lossy(&error.message()).into_owned();
                    End::Stopped(format!("the source's stream is malformed: {message}"))
                })?;
            // An argument's frame takes at most twice as many bytes in the stream as in the log.
            if self.unit.byte_count() > limit || (parsed.is_none() && input.len() > 2 * limit) {
                return Err(End::Stopped(format!(
                    "a write exceeds {limit} bytes, which max-entry-size and the free memory allow"
                )));
            }
            let Some(length) = parsed else { break };
            let bytes = parser.source(input);
            let args: Vec<&[u8]> = parser.args().iter().map(|at| &bytes[at.clone()]).collect();
            self.command(&args)?;
            connection.consume(length);
            self.position.offset = self.position.offset.saturating_add(length as u64);
            if !self.is_in_transaction {
                let unit = std::mem::take(&mut self.unit);
                self.chunk.push(unit, Phase::Streaming(self.position));
            }
        }
        Ok(())
    }

    fn command(&mut self, args: &[&[u8]]) -> Result<(), End> {
        let (database, is_partial) = (self.position.database, self.is_master_of_cluster);
        match *args {
            [] => {}
            // Each new offset is acknowledged, so REPLCONF GETACK needs no answer of its own.
            [name, ..] if is(name, "ping") || is(name, "replconf") => {}
            [name] if is(name, "multi") => self.is_in_transaction = true,
            [name] if is(name, "exec") => self.is_in_transaction = false,
            [name, digits] if is(name, "select") => {
                let number = std::str::from_utf8(digits)
                    .ok()
                    .and_then(|it| it.parse().ok());
                self.position.database = number.unwrap_or(u32::MAX);
            }
            [name, ..] if is_partial && (is(name, "flushall") || is(name, "flushdb")) => {
                // Only a new copy deletes the keys of this master, and keeps those of the others.
                self.chunk = Chunk::default();
                self.steps.report(Phase::Clearing, Link::Connecting)?;
                return Err(End::Down(
                    "the master was flushed, so it is copied again".to_owned(),
                ));
            }
            [name, ..] if is_partial && is(name, "restore-asking") => {
                return Err(End::Stopped(
                    "keys of another master are moving to this one".to_owned(),
                ));
            }
            [name, ..] if is_partial && is(name, "function") => {
                commands::push(&mut self.unit, database, &commands::replacing(args))?;
            }
            [_, key, ..] if rdb::bloom::is_valkey_creation(args) => {
                return Err(End::Stopped(format!(
                    "the key {} is a filter of valkey-bloom, which Quorate cannot follow",
                    commands::shown(key)
                )));
            }
            _ => {
                let request = index_request(args).or_else(|| SearchIndex::translate_valkey(args));
                let args = request.as_deref().unwrap_or(args);
                if self.modules.takes_command(args)? {
                    commands::push(&mut self.unit, database, args)?;
                }
            }
        }
        Ok(())
    }
}
