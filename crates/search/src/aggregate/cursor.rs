//! The open cursors of a node, and FT.CURSOR.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use resp::Encoder;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use super::pages::Pages;
use super::reply::write_frame;
use crate::Error;
use crate::arguments::{Arguments, integer, is};

/// The most memory of all cursors of a node.
const BYTES_MAX: usize = 256 << 20;

/// The memory of a cursor beside its rows. It also bounds the number of cursors.
const CURSOR_BYTES: usize = 4_096;

const IDLE_MS_MAX: u64 = 300_000;

/// A node that is short of memory drops the cursors that have been idle this long, until they have this size together.
const DISPOSABLE_IDLE_MS: u64 = 1_000;
const KEPT_BYTES: usize = 1 << 20;

/// The search for pinned documents passes this many rows in each period, in about a millisecond.
const SWEEP_COUNT: usize = 16_384;
const SWEEP_MS: u64 = 100;

const ELSEWHERE: &str = "it has ended, was idle for too long or while this node was short of memory, kept too many replaced documents, or another node has it; a cursor lives only on the node that opened it";

/// The options of WITHCURSOR.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Paging {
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
#[derive(Debug)]
pub struct Cursor {
    pages: Pages,
    total: usize,
    paging: Paging,
}

impl Cursor {
    /// `cut_count` is the number of rows that a limit has cut.
    pub(super) fn new(mut pages: Pages, cut_count: usize, paging: Paging) -> Cursor {
        pages.close();
        Cursor {
            total: pages.left_count().saturating_add(cut_count),
            pages,
            paging,
        }
    }

    /// Writes the next page. `id` follows it, or 0 if it is the last.
    fn write_page(&mut self, id: u64, out: &mut Encoder<'_>) {
        let count = self.page_count();
        out.array(2);
        write_frame(self.total, count, out, &mut |out| {
            self.pages.write(count, out)
        });
        out.integer(if self.left_count() == 0 { 0 } else { id as i64 });
    }

    fn page_count(&self) -> usize {
        self.pages.page_count(self.paging.count)
    }

    fn left_count(&self) -> usize {
        self.pages.left_count()
    }

    /// Returns its memory.
    pub fn bytes(&self) -> usize {
        CURSOR_BYTES + self.pages.bytes()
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
    /// The id and the deferred row at which the search for pinned documents goes on, and the time of its last run.
    sweep_place: (u64, usize),
    swept_ms: u64,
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
            sweep_place: (0, 0),
            swept_ms: 0,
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
        if cursor.left_count() > cursor.page_count() && self.bytes + cursor.bytes() > self.bytes_max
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

    /// Drops the cursors that have been idle for too long, and those whose pinned documents exceed the limit.
    pub fn expire(&mut self, now_ms: u64) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|it| it.0 <= now_ms) {
            self.remove(id);
        }
        if now_ms.abs_diff(self.swept_ms) >= SWEEP_MS {
            self.swept_ms = now_ms;
            self.sweep();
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

    /// Counts the documents that the next cursors have come to pin.
    fn sweep(&mut self) {
        let mut left_count = SWEEP_COUNT;
        while left_count > 0 {
            let Some((&id, open)) = self.open.range_mut(self.sweep_place.0..).next() else {
                self.sweep_place = (0, 0);
                return;
            };
            let (last_id, next_row) = self.sweep_place;
            let start = if id == last_id { next_row } else { 0 };
            let known_bytes = open.cursor.bytes();
            let count = open.cursor.pages.count_pins(start, left_count);
            let new_bytes = open.cursor.bytes() - known_bytes;
            self.bytes += new_bytes;
            if new_bytes > 0 && self.bytes > self.bytes_max {
                self.remove(id);
            }
            self.sweep_place = match count == left_count {
                true => (id, start + count),
                false => (id + 1, 0),
            };
            left_count -= count.max(1);
        }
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
