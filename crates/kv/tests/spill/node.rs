//! A store with a disk in memory, alone or beside a store that makes no bales.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard};

use kv::export::{Contents, Export, Survey, Target};
use kv::{FileRange, Spill, SpillDisk, SpillHealth, SpillState, Store};
use kv_testing::execution::{Execution, Mode, execute, execute_with};
use kv_testing::requests::Request;

use crate::support::Replica;

/// Work that takes more turns makes no progress.
pub(super) const TURNS_MAX: usize = 20_000;

const PAGE_BYTES: usize = 4 << 10;

#[derive(Debug, Default)]
pub(super) struct Disk(Mutex<Files>);

#[derive(Debug, Default)]
pub(super) struct Files {
    /// The blocks by file and offset.
    pub(super) blocks: BTreeMap<(u32, u32), Vec<u8>>,
    /// The pages that take space, by file and offset.
    pages: BTreeSet<(u32, u32)>,
    pub(super) is_full: bool,
    pub(super) loses_writes: bool,
    pub(super) read_count: usize,
    pub(super) wake_count: usize,
    /// The reads outside of [`Disk::serve`].
    pub(super) stall_count: usize,
    /// The measurements after which the memory is critical.
    pub(super) critical_after: Option<usize>,
    pub(super) is_out_of_memory: bool,
    is_serving: bool,
}

/// The payload with which a disk ends its node.
pub(super) struct Stopped(pub(super) String);

impl Disk {
    pub(super) fn with_spill(end_bytes: usize) -> (Arc<Disk>, Arc<Spill>) {
        let disk = Arc::<Disk>::default();
        (Arc::clone(&disk), Spill::with_ends(Some(disk), end_bytes))
    }

    pub(super) fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().expect("no holder panics")
    }

    /// Returns the space that the files take.
    pub(super) fn file_bytes(&self) -> u64 {
        (self.files().pages.len() * PAGE_BYTES) as u64
    }

    /// Does the work of the reading threads.
    pub(super) fn serve(&self, spill: &Spill) {
        self.files().is_serving = true;
        while spill.read_next() {}
        self.files().is_serving = false;
    }

    /// Executes a request, and reads between its turns.
    pub(super) fn execute(
        &self,
        replica: &mut Replica,
        request: &Request,
        mode: Mode,
    ) -> Execution {
        let (spill, mut turn_count) = (Arc::clone(replica.store.spill()), 0);
        execute_with(replica, request, mode, true, &mut |turn| {
            turn_count += 1;
            assert!(turn_count < TURNS_MAX, "{request}never ends");
            turn();
            self.serve(&spill);
        })
    }

    /// Moves all that can spill to this disk, and resets its counts.
    pub(super) fn cool(&self, replica: &mut Replica) {
        // The store holds the bales of its last command.
        replica.run("DBSIZE");
        while replica.store.tidy() {}
        replica.store.spill_if_short();
        self.serve(replica.store.spill());
        self.take_counts();
    }

    /// Returns the reads and the stalls since the last call.
    pub(super) fn take_counts(&self) -> (usize, usize) {
        let Files {
            read_count,
            stall_count,
            ..
        } = &mut *self.files();
        (std::mem::take(read_count), std::mem::take(stall_count))
    }
}

impl SpillDisk for Disk {
    fn write(&self, blocks: &[(FileRange, &[u8])], _: bool) -> bool {
        let mut files = self.files();
        if !files.is_full && !files.loses_writes {
            for (range, block) in blocks {
                files
                    .blocks
                    .insert((range.file, range.offset), block.to_vec());
                files.pages.extend(pages_of(*range));
            }
        }
        !files.is_full
    }

    fn read(&self, range: FileRange, _: Vec<u8>) -> Result<Vec<u8>, String> {
        let files = &mut *self.files();
        files.read_count += 1;
        files.stall_count += usize::from(!files.is_serving);
        let block = files.blocks.get(&(range.file, range.offset));
        block.cloned().ok_or_else(|| "it is missing".into())
    }

    fn remove(&self, file: u32) {
        self.files().blocks.retain(|place, _| place.0 != file);
        self.files().pages.retain(|place| place.0 != file);
    }

    fn punch_holes(&self, ranges: &[FileRange]) {
        let mut files = self.files();
        for place in ranges.iter().copied().flat_map(pages_of) {
            files.blocks.remove(&place);
            files.pages.remove(&place);
        }
    }

    fn wake_reader(&self) {}

    fn wake_reactor(&self) {
        self.files().wake_count += 1;
    }

    fn wake_writer(&self) {}

    fn stop(&self, _: FileRange, reason: &str) -> ! {
        std::panic::resume_unwind(Box::new(Stopped(reason.into())))
    }

    fn health(&self) -> SpillHealth {
        let state = match self.files().is_full {
            true => SpillState::Full,
            false => SpillState::Ok,
        };
        SpillHealth {
            state,
            ..SpillHealth::default()
        }
    }

    fn is_memory_short(&self) -> bool {
        true
    }

    fn is_memory_critical(&self) -> bool {
        let mut files = self.files();
        let left = files.critical_after;
        files.critical_after = left.map(|it| it.saturating_sub(1));
        left == Some(0)
    }

    fn stop_if_out_of_memory(&self) {
        if self.files().is_out_of_memory {
            std::panic::resume_unwind(Box::new(Stopped("out of memory".into())))
        }
    }
}

fn pages_of(range: FileRange) -> impl Iterator<Item = (u32, u32)> {
    let offsets = (range.offset..range.offset + range.length).step_by(PAGE_BYTES);
    offsets.map(move |offset| (range.file, offset))
}

/// A replica with `spill yes`, and its disk.
pub(super) struct Node {
    pub(super) replica: Replica,
    pub(super) disk: Arc<Disk>,
    pub(super) spill: Arc<Spill>,
}

impl Node {
    /// The cache holds 32 times `end_bytes`.
    pub(super) fn new(end_bytes: usize) -> Node {
        let (disk, spill) = Disk::with_spill(end_bytes);
        Node {
            replica: replica_with(&spill),
            disk,
            spill,
        }
    }

    /// Executes a [`request`] that must succeed. Returns its reply, with `|` for each line break.
    pub(super) fn run(&mut self, line: &str) -> String {
        let request = request(line);
        let reply = reply_of(&self.disk.execute(&mut self.replica, &request, Mode::Alone));
        assert!(!reply.starts_with('-'), "{request}: {reply}");
        reply
    }

    /// Runs a line for each number from 1 to `count`. See [`numbered`].
    pub(super) fn fill(&mut self, line: &str, count: usize, bytes: usize) {
        for number in 1..=count {
            self.run(&numbered(line, number, bytes));
        }
    }

    pub(super) fn cool(&mut self) {
        self.disk.cool(&mut self.replica);
    }

    /// Does the work between two turns of a node with this spare memory.
    pub(super) fn step(&mut self, spare_bytes: i64) {
        self.replica.store.set_spare_memory(spare_bytes);
        self.replica.store.step_spilling(spare_bytes > 0);
        self.disk.serve(&self.spill);
        while self.spill.write_next() {}
    }

    pub(super) fn reload(&mut self) {
        self.replica = self.replica.reloaded_with(Arc::clone(&self.spill));
    }

    pub(super) fn store(&self) -> &Store {
        &self.replica.store
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        self.spill.figures().disk_bytes
    }
}

/// Two replicas of one log. Only the first makes bales.
pub(super) struct Pair {
    pub(super) cold: Node,
    pub(super) resident: Replica,
}

impl Pair {
    pub(super) fn new(end_bytes: usize) -> Pair {
        Pair {
            cold: Node::new(end_bytes),
            resident: replica_with(&idle_spill()),
        }
    }

    pub(super) fn run(&mut self, line: &str) -> String {
        self.run_in(&request(line), Mode::Alone)
    }

    pub(super) fn run_in(&mut self, request: &Request, mode: Mode) -> String {
        let found = self
            .cold
            .disk
            .execute(&mut self.cold.replica, request, mode);
        let expected = execute(&mut self.resident, request, mode);
        assert_eq!(
            outcome(&found, self.cold.store()),
            outcome(&expected, &self.resident.store),
            "{request}"
        );
        assert!(
            found.stop.is_some() || found.reply == expected.reply,
            "{request}"
        );
        reply_of(&found)
    }

    /// Compares the snapshots, the exports and the digests.
    pub(super) fn compare(&self) {
        let (cold, resident) = (self.cold.store(), &self.resident.store);
        assert_eq!(resident.baled_bytes(), 0);
        assert!(
            cold.freeze()
                .blocks()
                .map(Result::unwrap)
                .eq(resident.freeze().blocks().map(Result::unwrap))
        );
        let [found, expected] = [cold, resident].map(|store| {
            let mut file = Vec::new();
            export(store, |piece| file.extend_from_slice(piece));
            file
        });
        assert!(found == expected, "the exports differ");
        assert_eq!(cold.state_hash(), resident.state_hash());
    }
}

/// Returns a spill for which no backlog is long enough.
pub(super) fn idle_spill() -> Arc<Spill> {
    Spill::with_ends(None, 1 << 40)
}

fn replica_with(spill: &Arc<Spill>) -> Replica {
    let mut replica = Replica::with_spill(Arc::clone(spill));
    replica.expect(&[("QUORATE SET spill yes", "+OK|")]);
    replica
}

/// Returns all that replicas must agree on after a request, apart from the reply.
pub(super) fn outcome(done: &Execution, store: &Store) -> (Option<String>, [u64; 4]) {
    (
        done.stop.clone(),
        [
            done.steps,
            done.bytes,
            store.rolling_hash(),
            store.data_bytes(),
        ],
    )
}

fn reply_of(done: &Execution) -> String {
    match &done.stop {
        Some(error) => format!("-{error}|"),
        None => String::from_utf8_lossy(&done.reply).replace("\r\n", "|"),
    }
}

/// Splits a line into words. `^` is a space within a word.
pub(super) fn request(line: &str) -> Request {
    let words = line.split(' ').map(|it| it.replace('^', " ").into());
    Request {
        words: words.collect(),
    }
}

/// Replaces `#` by a number, and `@` by its [`text`].
pub(super) fn numbered(line: &str, number: usize, bytes: usize) -> String {
    line.replace('#', &number.to_string())
        .replace('@', &text(number, bytes))
}

/// Returns a text of `bytes` bytes that begins with a number.
pub(super) fn text(number: usize, bytes: usize) -> String {
    format!("{number:06}{}", "x".repeat(bytes - 6))
}

pub(super) fn export(store: &Store, mut take: impl FnMut(&[u8])) {
    let frozen = store.freeze();
    let survey = Survey::of(Contents::ALL, &frozen).unwrap();
    let sink = &mut |piece: &[u8]| {
        take(piece);
        ControlFlow::Continue(())
    };
    let mut export = Export::new(&survey, Target::Redis74, sink);
    assert!(export.add_frozen(frozen).unwrap().is_continue() && export.finish().is_continue());
}
