//! Keeps huge pages from taking back the memory that the allocator has returned.
//!
//! mimalloc requests huge pages, which avoid TLB misses on keys scattered across memory. But it returns
//! memory in pieces of 64 KiB, which leaves *holes* in them. That has two effects:
//!
//! - The kernel's `khugepaged` fills the holes again. So the process refuses new huge pages while
//!   that could cost much. It keeps those that are whole.
//! - The kernel keeps all of such a huge page, and charges the cgroup for it, until memory runs out.
//!   So we ask it to split the page at once.

use std::ffi::{c_int, c_void};
use std::ops::Range;
use std::time::{Duration, Instant};
use std::{fs, ptr};

use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// Waste and holes together may take these bytes, plus this fraction of the live bytes.
const SLACK_BYTES: u64 = 32 << 20;
const SLACK_DIVISOR: u64 = 16;

/// The time for which huge pages stay off after memory was short.
const SHORTAGE: Duration = Duration::from_secs(60);

/// A search for holes is followed by a rest of this many times its duration, within a bound.
const REST_FACTOR: u32 = 100;
const REST_MAX: Duration = Duration::from_secs(5);

/// Smaller mappings are stacks and the like.
const MAPPING_BYTES_MIN: usize = 16 << 20;

/// This advice splits a huge page that has holes, since Linux 5.4. It keeps all contents.
const MADV_COLD: c_int = 20;

unsafe extern "C" {
    safe fn getpagesize() -> c_int;
    fn mincore(start: *mut c_void, bytes: usize, flags: *mut u8) -> c_int;
    fn madvise(start: *mut c_void, bytes: usize, advice: c_int) -> c_int;
}

/// Watches the huge pages of the heap.
#[derive(Debug)]
pub struct HugePages {
    huge_bytes: usize,
    /// The addresses of the huge pages that had holes at the last search, ascending.
    broken: Vec<usize>,
    hole_bytes: u64,
    /// The resident memory at that search.
    searched_bytes: u64,
    rests_until: Instant,
    is_short_until: Instant,
    are_disabled: bool,
}

impl HugePages {
    /// Returns `None` if the kernel lacks huge pages, or the operator has turned them off.
    pub fn new() -> Option<HugePages> {
        transparent_huge_pages_are_disabled()
            .ok()
            .filter(|are_disabled| !are_disabled)?;
        let size = fs::read_to_string("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size").ok()?;
        Some(HugePages {
            huge_bytes: size.trim().parse().ok().filter(|bytes| *bytes > 0)?,
            broken: Vec::new(),
            hole_bytes: 0,
            searched_bytes: 0,
            rests_until: Instant::now(),
            is_short_until: Instant::now(),
            are_disabled: false,
        })
    }

    /// Call this after each return of free memory.
    pub fn update(&mut self, resident_bytes: u64, live_bytes: u64, is_short: bool) {
        let now = Instant::now();
        if is_short {
            self.is_short_until = now + SHORTAGE;
        }
        if resident_bytes != self.searched_bytes && now >= self.rests_until {
            self.search();
            self.searched_bytes = resident_bytes;
            self.rests_until = now + REST_MAX.min(now.elapsed() * REST_FACTOR);
        }
        // Memory that was returned since the search may have left holes too. Filled holes count as waste.
        let hole_bytes = self.hole_bytes + self.searched_bytes.saturating_sub(resident_bytes);
        let excess_bytes = hole_bytes + resident_bytes.saturating_sub(live_bytes);
        let disables =
            now < self.is_short_until || excess_bytes > SLACK_BYTES + live_bytes / SLACK_DIVISOR;
        if disables != self.are_disabled && disable_transparent_huge_pages(disables).is_ok() {
            self.are_disabled = disables;
        }
    }

    /// Measures the holes, and splits the huge pages that had none before.
    fn search(&mut self) {
        let (huge_bytes, page_bytes) = (self.huge_bytes, getpagesize() as usize);
        let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
        let addresses = maps.lines().filter_map(heap_mapping).flat_map(|mapping| {
            (mapping.start.div_ceil(huge_bytes)..mapping.end / huge_bytes).map(|it| it * huge_bytes)
        });
        let page_count = huge_bytes.div_ceil(page_bytes);
        let (none, all) = (vec![0_u8; page_count], vec![1_u8; page_count]);
        let (mut flags, known) = (none.clone(), std::mem::take(&mut self.broken));
        self.hole_bytes = 0;
        for address in addresses {
            let start = ptr::without_provenance_mut(address);
            // SAFETY: `flags` has a byte for each page. The call fails if the mapping is gone.
            let has_failed = unsafe { mincore(start, huge_bytes, flags.as_mut_ptr()) } != 0;
            if has_failed || flags == none || flags == all {
                continue;
            }
            self.hole_bytes += (flags.iter().filter(|it| *it & 1 == 0).count() * page_bytes) as u64;
            self.broken.push(address);
            if known.binary_search(&address).is_err() {
                // SAFETY: The advice changes no contents, whatever is mapped there.
                unsafe { madvise(start, huge_bytes, MADV_COLD) };
            }
        }
    }
}

/// Returns the addresses in a line of `/proc/self/maps`, if they are large, writable and of no file.
fn heap_mapping(line: &str) -> Option<Range<usize>> {
    let (range, _) = line.split_once(" rw-p 00000000 00:00 0")?;
    let (start, end) = range.split_once('-')?;
    let address = |text| usize::from_str_radix(text, 16).ok();
    Some(address(start)?..address(end)?).filter(|range| range.len() >= MAPPING_BYTES_MIN)
}
