//! Keeps the finished rows of an aggregation, and hands them out in pages.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use resp::{Encoder, Protocol};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use super::reply::{Table, write_frame};
use crate::arguments::{Arguments, integer, is};
use crate::budget::heap_bytes;
use crate::{Budget, Error};

/// The most memory of all cursors of a node.
const BYTES_MAX: usize = 256 << 20;

/// The memory of a cursor beside its rows. It also bounds the number of cursors.
const CURSOR_BYTES: usize = 4_096;

const IDLE_MS_MAX: u64 = 300_000;

/// A node that is short of memory drops the cursors that have been idle this long, until they have this size together.
const DISPOSABLE_IDLE_MS: u64 = 1_000;
const KEPT_BYTES: usize = 1 << 20;

const ELSEWHERE: &str = "it has ended, was idle for too long or while this node was short of memory, or another node has it; a cursor lives only on the node that opened it";

/// The options of WITHCURSOR.
#[derive(Clone, Copy, Debug)]
pub(super) struct Paging {
    pub(super) count: usize,
    pub(super) idle_ms: u64,
}

impl Default for Paging {
    fn default() -> Paging {
        Paging {
            count: 1_000,
            idle_ms: IDLE_MS_MAX,
        }
    }
}

/// The finished rows of an FT.AGGREGATE with WITHCURSOR.
///
/// They are encoded on the query's thread, so a page is one copy. Any connection may read it, in either protocol.
#[derive(Debug)]
pub struct Cursor {
    resp2: Encoded,
    resp3: Encoded,
    total: usize,
    paging: Paging,
    sent_count: usize,
}

#[derive(Debug)]
struct Encoded {
    bytes: Box<[u8]>,
    /// The start of each row, and the end of the last.
    offsets: Vec<usize>,
}

impl Cursor {
    pub(super) fn new(
        table: &Table<'_>,
        paging: Paging,
        budget: &mut Budget,
    ) -> Result<Cursor, Error> {
        table.charge(budget)?;
        let encode = |protocol| {
            // A first pass measures the rows, because a buffer that doubles keeps up to twice their size.
            let (mut scratch, mut end) = (Vec::new(), 0);
            let ends = table.rows.iter().map(|row| {
                scratch.clear();
                table.write_row(row, &mut Encoder::new(&mut scratch, protocol));
                end += scratch.len();
                end
            });
            let offsets = Vec::from_iter([0].into_iter().chain(ends));
            let mut bytes = Vec::with_capacity(end);
            for row in table.rows {
                scratch.clear();
                table.write_row(row, &mut Encoder::new(&mut scratch, protocol));
                bytes.extend_from_slice(&scratch);
            }
            Encoded {
                bytes: bytes.into(),
                offsets,
            }
        };
        Ok(Cursor {
            resp2: encode(Protocol::Resp2),
            resp3: encode(Protocol::Resp3),
            total: table.total,
            paging,
            sent_count: 0,
        })
    }

    /// Writes the next page. `id` follows it, or 0 if it is the last.
    fn write_page(&mut self, id: u64, out: &mut Encoder<'_>) {
        let start = self.sent_count;
        self.sent_count += self.paging.count.min(self.left_count());
        let rows = match out.protocol() {
            Protocol::Resp2 => &self.resp2,
            Protocol::Resp3 => &self.resp3,
        };
        let page = &rows.bytes[rows.offsets[start]..rows.offsets[self.sent_count]];
        out.array(2);
        write_frame(self.total, self.sent_count - start, out, &mut |out| {
            out.raw(page)
        });
        out.integer(if self.left_count() == 0 { 0 } else { id as i64 });
    }

    fn left_count(&self) -> usize {
        self.resp2.offsets.len() - 1 - self.sent_count
    }

    /// Returns its memory.
    pub fn bytes(&self) -> usize {
        let of = |rows: &Encoded| heap_bytes(rows.bytes.len() + size_of_val(&rows.offsets[..]));
        CURSOR_BYTES + of(&self.resp2) + of(&self.resp3)
    }
}

/// The open cursors of one node, within a limit of bytes and of idle time.
#[derive(Debug)]
pub struct Cursors {
    open: BTreeMap<u64, Open>,
    /// The time at which each cursor expires, with its id.
    deadlines: BTreeSet<(u64, u64)>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Open {
    cursor: Cursor,
    /// The hash of the index's name.
    owner: u128,
    read_ms: u64,
    deadline_ms: u64,
}

impl Default for Cursors {
    fn default() -> Cursors {
        Cursors::with_room(BYTES_MAX)
    }
}

impl Cursors {
    pub fn with_room(bytes_max: usize) -> Cursors {
        Cursors {
            open: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            bytes: 0,
            bytes_max,
        }
    }

    /// Changes the limit for new cursors.
    pub fn set_room(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max.min(BYTES_MAX);
    }

    /// Writes the first page, and keeps the others. `index` tells the owners of cursors apart, and `seed` is random.
    pub fn open(
        &mut self,
        cursor: Cursor,
        index: &[u8],
        (now_ms, seed): (u64, u64),
        out: &mut Encoder<'_>,
    ) {
        self.expire(now_ms);
        if cursor.left_count() > cursor.paging.count && self.bytes + cursor.bytes() > self.bytes_max
        {
            return out.error(format!(
                "ERR the cursors of this node would exceed {} MiB, so none was opened; load fewer rows or fields, or delete other cursors",
                self.bytes_max >> 20
            ));
        }
        // Ids are random, so that another node's is not mistaken for one of these. They fit a double.
        let mut id = xxh3_64_with_seed(&now_ms.to_le_bytes(), seed) >> 12;
        while id == 0 || self.open.contains_key(&id) {
            id += 1;
        }
        self.read(id, cursor, xxh3_128(index), now_ms, out);
    }

    /// Answers `FT.CURSOR READ|DEL index id [COUNT count]`.
    pub fn answer(&mut self, args: &[&[u8]], index: &[u8], now_ms: u64, out: &mut Encoder<'_>) {
        self.expire(now_ms);
        if let Err(error) = self.try_answer(args, xxh3_128(index), now_ms, out) {
            out.error(error.to_string());
        }
    }

    /// Drops the cursors that have been idle for too long.
    pub fn expire(&mut self, now_ms: u64) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|it| it.0 <= now_ms) {
            self.remove(id);
        }
    }

    /// Drops idle cursors for a node that is short of memory. The largest go first.
    pub fn drop_idle(&mut self, now_ms: u64) {
        if self.bytes <= KEPT_BYTES {
            return;
        }
        let is_idle = |it: &Open| now_ms.saturating_sub(it.read_ms) >= DISPOSABLE_IDLE_MS;
        let idle = self.open.iter().filter(|(_, it)| is_idle(it));
        let mut idle = BinaryHeap::from_iter(idle.map(|(id, it)| (it.cursor.bytes(), *id)));
        while self.bytes > KEPT_BYTES
            && let Some((_, id)) = idle.pop()
        {
            self.remove(id);
        }
    }

    /// Returns the memory of all cursors.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    fn try_answer(
        &mut self,
        args: &[&[u8]],
        owner: u128,
        now_ms: u64,
        out: &mut Encoder<'_>,
    ) -> Result<(), Error> {
        let (is_read, id, options) = match args {
            [_, action, _, id, options @ ..] if is(action, "READ") || is(action, "DEL") => {
                (is(action, "READ"), id, options)
            }
            _ => return Err(Error::invalid("Unknown subcommand")),
        };
        let id = integer(id).ok_or(Error::invalid("Bad cursor ID"))? as u64;
        let (options, mut count, mut idle_ms) = (&mut Arguments::new(options), 0, 0.0);
        while options.peek().is_some() {
            if options.accept("COUNT") {
                count = options.unsigned("COUNT")? as usize;
            } else if options.accept("MAXIDLE") {
                idle_ms = options.number("MAXIDLE")?;
            } else {
                return Err(Error::invalid("ERR syntax error"));
            }
        }
        let is_open = self.open.get(&id).is_some_and(|it| it.owner == owner);
        match (is_open.then(|| self.remove(id)).flatten(), is_read) {
            (None, true) => return Err(Error::invalid(format!("Cursor not found: {ELSEWHERE}"))),
            (None, false) => {
                return Err(Error::invalid(format!(
                    "Cursor does not exist: {ELSEWHERE}"
                )));
            }
            (Some(_), false) => out.ok(),
            (Some(mut cursor), true) => {
                if count > 0 {
                    cursor.paging.count = count;
                }
                if idle_ms >= 1.0 {
                    cursor.paging.idle_ms = idle_ms as u64;
                }
                self.read(id, cursor, owner, now_ms, out);
            }
        }
        Ok(())
    }

    /// Writes a page, and keeps the cursor if it has more. There must be room for it then.
    fn read(
        &mut self,
        id: u64,
        mut cursor: Cursor,
        owner: u128,
        now_ms: u64,
        out: &mut Encoder<'_>,
    ) {
        cursor.write_page(id, out);
        if cursor.left_count() > 0 {
            let deadline_ms = now_ms.saturating_add(cursor.paging.idle_ms.min(IDLE_MS_MAX));
            self.bytes += cursor.bytes();
            self.deadlines.insert((deadline_ms, id));
            self.open.insert(
                id,
                Open {
                    cursor,
                    owner,
                    read_ms: now_ms,
                    deadline_ms,
                },
            );
        }
    }

    fn remove(&mut self, id: u64) -> Option<Cursor> {
        let open = self.open.remove(&id)?;
        self.deadlines.remove(&(open.deadline_ms, id));
        self.bytes -= open.cursor.bytes();
        Some(open.cursor)
    }
}
