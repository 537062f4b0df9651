//! A spill disk in memory.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use kv::{FileRange, SpillDisk, SpillHealth, SpillState};

#[derive(Debug, Default)]
pub struct Disk(Mutex<Files>);

#[derive(Debug, Default)]
struct Files {
    blocks: BTreeMap<(u32, u32), Vec<u8>>,
    health: SpillHealth,
}

impl Disk {
    fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().expect("no holder panics")
    }

    pub fn set(&self, state: SpillState, free_bytes: u64) {
        let health = &mut self.files().health;
        (health.state, health.free_bytes) = (state, free_bytes);
    }
}

impl SpillDisk for Disk {
    fn write(&self, blocks: &[(FileRange, &[u8])], _: bool) -> bool {
        let mut files = self.files();
        let blocks = blocks
            .iter()
            .map(|(at, block)| ((at.file, at.offset), block.to_vec()));
        let works = files.health.state.takes_writes();
        files.blocks.extend(blocks.filter(|_| works));
        works
    }

    fn read(&self, at: FileRange, _: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(self.files().blocks[&(at.file, at.offset)].clone())
    }

    fn punch_holes(&self, _: &[FileRange]) {}

    fn remove(&self, _: u32) {}

    fn wake_reader(&self) {}

    fn wake_reactor(&self) {}

    fn wake_writer(&self) {}

    fn stop(&self, _: FileRange, reason: &str) -> ! {
        panic!("{reason}")
    }

    fn health(&self) -> SpillHealth {
        self.files().health
    }

    fn is_memory_short(&self) -> bool {
        false
    }
}
