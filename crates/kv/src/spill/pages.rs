//! Hands out the pages of the spill files.
//!
//! A freed page is a *gap*, which still takes space on the disk. A block goes into the first file with a gap that holds
//! it, and there into the smallest. Only if there is none, it goes into a *hole*, which takes no space yet.
//!
//! When the gaps exceed a quarter of the used pages, some become holes again. So no block ever has to move, and
//! data that is only replaced causes no work for the file system.

use std::collections::{BTreeMap, BTreeSet};

/// The largest size of a file.
pub const FILE_BYTES: usize = 64 << 20;

/// Blocks share no page, so that a write never reads or disturbs its neighbours.
pub(super) const PAGE_BYTES: u32 = 4 << 10;

/// The gaps may take this fraction of the used pages.
const GAP_DIVISOR: u64 = 4;

/// The most holes that are made between two writes.
const HOLES_MAX: usize = 256;

/// The place of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileRange {
    pub file: u32,
    pub offset: u32,
    pub length: u32,
}

impl FileRange {
    /// Returns the size of the block's pages.
    pub fn page_bytes(self) -> u32 {
        self.length.next_multiple_of(PAGE_BYTES)
    }

    /// Returns the size of a buffer in which those pages can be aligned for a direct read.
    pub fn buffer_bytes(self) -> usize {
        (self.page_bytes() + PAGE_BYTES) as usize
    }
}

#[derive(Debug, Default)]
pub(super) struct Pages {
    /// Each file that may exist.
    files: BTreeMap<u32, FileSpace>,
    used_bytes: u64,
}

/// The unused pages of a file.
#[derive(Debug, Default)]
struct FileSpace {
    gaps: Runs,
    holes: Runs,
}

/// Runs of pages. Invariant: both maps have the same runs, and no two runs touch.
#[derive(Debug, Default)]
struct Runs {
    by_offset: BTreeMap<u32, u32>,
    by_length: BTreeSet<(u32, u32)>,
    bytes: u32,
}

/// The pages for a block that is not written yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reserved {
    pub(super) range: FileRange,
    pub(super) is_hole: bool,
}

impl Pages {
    /// Reserves pages for a block of at least one byte and at most [`FILE_BYTES`].
    pub(super) fn allocate(&mut self, length: usize) -> Reserved {
        let length = length as u32;
        let bytes = length.next_multiple_of(PAGE_BYTES);
        self.used_bytes += u64::from(bytes);
        let found = [false, true].into_iter().find_map(|is_hole| {
            let mut files = self.files.iter_mut();
            files.find_map(|(file, space)| Some((*file, space.runs(is_hole).take(bytes)?, is_hole)))
        });
        let (file, offset, is_hole) = found.unwrap_or_else(|| {
            let file = (self.files.last_key_value()).map_or(0, |(last, _)| last + 1);
            let space = self.files.entry(file).or_default();
            space.holes.insert(bytes, FILE_BYTES as u32 - bytes);
            (file, 0, true)
        });
        let range = FileRange {
            file,
            offset,
            length,
        };
        Reserved { range, is_hole }
    }

    /// Frees the pages of a block. Returns true if its file is empty now.
    pub(super) fn free(&mut self, range: FileRange) -> bool {
        let is_hole = false;
        self.give_back(Reserved { range, is_hole })
    }

    /// Like [`Pages::free`], but a hole stays one, as after a failed write.
    pub(super) fn give_back(&mut self, Reserved { range, is_hole }: Reserved) -> bool {
        self.used_bytes -= u64::from(range.page_bytes());
        let space = self.files.get_mut(&range.file).expect("a used file stays");
        space.runs(is_hole).join(range);
        space.is_empty()
    }

    /// Forgets the files without blocks, and returns them.
    pub(super) fn take_empty_files(&mut self) -> Vec<u32> {
        let empty = self.files.iter().filter(|(_, space)| space.is_empty());
        let empty = empty.map(|(file, _)| *file).collect();
        self.files.retain(|_, space| !space.is_empty());
        empty
    }

    /// Turns some gaps into holes, if the gaps exceed their share by `slack_bytes`. The caller must punch those
    /// holes before the next write.
    pub(super) fn take_new_holes(&mut self, slack_bytes: u64) -> Vec<FileRange> {
        let gap_bytes: u64 = self.files.values().map(|it| u64::from(it.gaps.bytes)).sum();
        let has_excess = gap_bytes > self.used_bytes / GAP_DIVISOR + slack_bytes;
        let emptiest = self.files.iter_mut().max_by_key(|(_, it)| it.gaps.bytes);
        let Some((&file, space)) = emptiest.filter(|_| has_excess) else {
            return Vec::new();
        };
        let largest = space.gaps.by_length.iter().rev().take(HOLES_MAX);
        let ranges = Vec::from_iter(largest.map(|&(length, offset)| FileRange {
            file,
            offset,
            length,
        }));
        for range in &ranges {
            space.gaps.remove(range.offset);
            space.holes.join(*range);
        }
        ranges
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }
}

impl FileSpace {
    fn runs(&mut self, is_hole: bool) -> &mut Runs {
        match is_hole {
            true => &mut self.holes,
            false => &mut self.gaps,
        }
    }

    fn is_empty(&self) -> bool {
        self.gaps.bytes + self.holes.bytes == FILE_BYTES as u32
    }
}

impl Runs {
    /// Adds the pages of a range, and merges them with their neighbours.
    fn join(&mut self, range: FileRange) {
        let (mut start, mut end) = (range.offset, range.offset + range.page_bytes());
        if let Some((&offset, &length)) = self.by_offset.range(..end).next_back() {
            assert!(offset + length <= start, "{range:?} is free already");
            if offset + length == start {
                start -= self.remove(offset);
            }
        }
        end += self.remove(end);
        self.insert(start, end - start);
    }

    /// Takes bytes from the smallest run that has them, and returns their offset.
    fn take(&mut self, bytes: u32) -> Option<u32> {
        let &(length, offset) = self.by_length.range((bytes, 0)..).next()?;
        self.remove(offset);
        self.insert(offset + bytes, length - bytes);
        Some(offset)
    }

    fn insert(&mut self, offset: u32, length: u32) {
        if length > 0 {
            self.by_offset.insert(offset, length);
            self.by_length.insert((length, offset));
            self.bytes += length;
        }
    }

    /// Removes the run at an offset. Returns its length, or 0 if there is none.
    fn remove(&mut self, offset: u32) -> u32 {
        let length = self.by_offset.remove(&offset).unwrap_or(0);
        self.by_length.remove(&(length, offset));
        self.bytes -= length;
        length
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_a_written_page_is_reused_without_new_space() {
        let mut pages = Pages::default();
        let [first, _, failed] = [0; 3].map(|_| pages.allocate(1));
        pages.give_back(failed);
        pages.free(first.range);
        assert_eq!([0; 2].map(|_| pages.allocate(1).is_hole), [false, true]);
    }

    proptest! {
        #[test]
        fn blocks_never_overlap_and_freed_files_become_empty(
            steps in prop::collection::vec((1..=FILE_BYTES, 0..20u32, any::<Option<u8>>()), 1..60),
        ) {
            let (mut pages, mut used) = (Pages::default(), Vec::<FileRange>::new());
            let end = |range: &FileRange| range.offset + range.page_bytes();
            let is_unused = |used: &[FileRange], new: FileRange| {
                let mut neighbours = used.iter().filter(|it| it.file == new.file);
                neighbours.all(|it| end(it) <= new.offset || end(&new) <= it.offset)
            };
            for (length, shift, freed) in steps {
                let new = pages.allocate((length >> shift).max(1)).range;
                assert!(end(&new) as usize <= FILE_BYTES);
                assert!(is_unused(&used, new));
                used.push(new);
                assert!(pages.take_new_holes(0).into_iter().all(|it| is_unused(&used, it)));
                if let Some(index) = freed {
                    let old = used.swap_remove(usize::from(index) % used.len());
                    assert_eq!(pages.free(old), used.iter().all(|it| it.file != old.file));
                }
            }
            for range in used {
                pages.free(range);
            }
            pages.take_empty_files();
            assert_eq!((pages.files.len(), pages.used_bytes()), (0, 0));
        }
    }
}
