//! Hands out the pages of the spill files.
//!
//! A block goes into the first file with room, and there into the smallest gap that holds it. So the last
//! files become empty as the data shrinks, and no block ever has to move.

use std::collections::{BTreeMap, BTreeSet};

/// The largest size of a file.
pub const FILE_BYTES: usize = 64 << 20;

/// Blocks share no page, so that a write never reads or disturbs its neighbours.
const PAGE_BYTES: u32 = 4 << 10;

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
    /// The gaps of each file that may exist.
    files: BTreeMap<u32, Gaps>,
    used_bytes: u64,
}

/// Invariant: both fields have the same gaps, and no two gaps touch.
#[derive(Debug, Default)]
struct Gaps {
    by_offset: BTreeMap<u32, u32>,
    by_length: BTreeSet<(u32, u32)>,
}

impl Pages {
    /// Reserves pages for a block of at least one byte and at most [`FILE_BYTES`].
    pub(super) fn allocate(&mut self, length: usize) -> FileRange {
        let length = length as u32;
        let bytes = length.next_multiple_of(PAGE_BYTES);
        self.used_bytes += u64::from(bytes);
        let mut files = self.files.iter_mut();
        let found = files.find_map(|(file, gaps)| Some((*file, gaps.take(bytes)?)));
        let (file, offset) = found.unwrap_or_else(|| {
            let file = (self.files.last_key_value()).map_or(0, |(last, _)| last + 1);
            let gaps = self.files.entry(file).or_default();
            gaps.insert(bytes, FILE_BYTES as u32 - bytes);
            (file, 0)
        });
        FileRange {
            file,
            offset,
            length,
        }
    }

    /// Frees the pages of a block. Returns true if its file is empty now.
    pub(super) fn free(&mut self, range: FileRange) -> bool {
        self.used_bytes -= u64::from(range.page_bytes());
        let gaps = self.files.get_mut(&range.file).expect("a used file stays");
        let (mut start, mut end) = (range.offset, range.offset + range.page_bytes());
        if let Some((&offset, &length)) = gaps.by_offset.range(..end).next_back() {
            assert!(offset + length <= start, "{range:?} is free already");
            if offset + length == start {
                start -= gaps.remove(offset);
            }
        }
        end += gaps.remove(end);
        gaps.insert(start, end - start);
        gaps.span_file()
    }

    /// Forgets the files without blocks, and returns them.
    pub(super) fn take_empty_files(&mut self) -> Vec<u32> {
        let empty = self.files.iter().filter(|(_, gaps)| gaps.span_file());
        let empty = empty.map(|(file, _)| *file).collect();
        self.files.retain(|_, gaps| !gaps.span_file());
        empty
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }
}

impl Gaps {
    /// Takes bytes from the smallest gap that has them, and returns their offset.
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
        }
    }

    /// Removes the gap at an offset. Returns its length, or 0 if there is none.
    fn remove(&mut self, offset: u32) -> u32 {
        let length = self.by_offset.remove(&offset).unwrap_or(0);
        self.by_length.remove(&(length, offset));
        length
    }

    fn span_file(&self) -> bool {
        self.by_offset.get(&0) == Some(&(FILE_BYTES as u32))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn blocks_never_overlap_and_freed_files_become_empty(
            steps in prop::collection::vec((1..=FILE_BYTES, 0..20u32, any::<Option<u8>>()), 1..60),
        ) {
            let (mut pages, mut used) = (Pages::default(), Vec::<FileRange>::new());
            let end = |range: &FileRange| range.offset + range.page_bytes();
            for (length, shift, freed) in steps {
                let new = pages.allocate((length >> shift).max(1));
                assert!(end(&new) as usize <= FILE_BYTES);
                let mut neighbours = used.iter().filter(|it| it.file == new.file);
                assert!(neighbours.all(|it| end(it) <= new.offset || end(&new) <= it.offset));
                used.push(new);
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
