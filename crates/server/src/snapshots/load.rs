//! Loads a snapshot on several threads, for a start, a catch-up and a restore.
//!
//! Workers turn blocks into [`Section`]s of the store. The calling thread reads and checks the file, and adds the
//! sections in order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use group::{LoadedSnapshot, SnapshotError, SnapshotLoader};
use kv::{DecodedBlock, Section, SectionBuilder, Spill};
use snapshot::{Load, Meta, Unloadable};

/// More workers would only wait for the calling thread.
const WORKERS_MAX: usize = 4;

/// A job ends at either limit. Smaller jobs would spend their time on waking threads.
const JOB_BLOCKS_MAX: usize = 16;
const JOB_BYTES_MAX: usize = 1 << 20;

/// The most uncompressed bytes in unfinished jobs, for each worker. It bounds the memory for blocks
/// that were read ahead, whose values are not shared yet.
const PENDING_BYTES_MAX: usize = 2 * JOB_BYTES_MAX;

type Built = Result<Vec<Section>, SnapshotError>;

struct Job {
    blocks: Vec<Vec<u8>>,
    builder: SectionBuilder,
    result: Sender<Built>,
}

impl Job {
    fn run(self) {
        let built = self.builder.build(self.blocks.into_iter());
        // The loader is gone if an earlier block has failed.
        let _ = self.result.send(built.map_err(SnapshotError::from));
    }
}

/// A [`SnapshotLoader`] with worker threads. They end when it is dropped.
pub struct ParallelLoader {
    loader: SnapshotLoader,
    spill: Arc<Spill>,
    /// The workers' queues. The first gets the next job.
    workers: VecDeque<Sender<Job>>,
    /// The blocks of the next job.
    blocks: Vec<Vec<u8>>,
    /// The results of unfinished jobs, with their bytes, in the order of the file.
    pending: VecDeque<(Receiver<Built>, usize)>,
}

impl ParallelLoader {
    /// Like [`Load::begin`], for a state that can move data to `spill`.
    pub fn begin_with(meta: &Meta, spill: &Arc<Spill>) -> Result<Self, Unloadable> {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Ok(ParallelLoader {
            loader: SnapshotLoader::begin_with(meta, spill)?,
            spill: Arc::clone(spill),
            workers: (0..cores.min(WORKERS_MAX))
                .map(|_| start_worker())
                .collect(),
            blocks: Vec::new(),
            pending: VecDeque::new(),
        })
    }

    fn submit(&mut self) {
        let (result, pending) = channel();
        self.pending.push_back((pending, self.job_bytes()));
        let job = Job {
            blocks: std::mem::take(&mut self.blocks),
            builder: self.loader.section_builder(),
            result,
        };
        if let Err(unsent) = self.workers[0].send(job) {
            unsent.0.run();
        }
        self.workers.rotate_left(1);
    }

    fn job_bytes(&self) -> usize {
        let blocks = self.blocks.iter();
        blocks.map(|it| DecodedBlock::announced_bytes(it)).sum()
    }

    /// Adds the results of the oldest jobs until the others have at most `bytes_max` bytes.
    fn collect(&mut self, bytes_max: usize) -> Result<(), SnapshotError> {
        // A job counts as one byte at least, so that no empty block is left unchecked.
        while self.pending.iter().map(|it| it.1.max(1)).sum::<usize>() > bytes_max
            && let Some((result, _)) = self.pending.pop_front()
        {
            for section in result.recv().expect("a worker answers every job")? {
                self.loader.section(section)?;
            }
        }
        Ok(())
    }
}

impl Load for ParallelLoader {
    type State = LoadedSnapshot;

    fn begin(meta: &Meta) -> Result<Self, Unloadable> {
        ParallelLoader::begin_with(meta, &Spill::in_memory())
    }

    fn block(&mut self, block: Vec<u8>) -> Result<(), Unloadable> {
        self.blocks.push(block);
        if self.blocks.len() == JOB_BLOCKS_MAX || self.job_bytes() >= JOB_BYTES_MAX {
            self.submit();
            // A full node has room for its data, but not for reading ahead.
            self.collect(match self.spill.is_memory_critical() {
                true => 0,
                false => self.workers.len() * PENDING_BYTES_MAX,
            })?;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<LoadedSnapshot, Unloadable> {
        self.submit();
        self.collect(0)?;
        Ok(self.loader.finish()?)
    }
}

fn start_worker() -> Sender<Job> {
    let (queue, jobs) = channel::<Job>();
    // If no thread can start, the queue is closed and the calling thread runs the jobs.
    let _ = thread::Builder::new()
        .name("snapshot-load".into())
        .spawn(move || jobs.iter().for_each(Job::run));
    queue
}
