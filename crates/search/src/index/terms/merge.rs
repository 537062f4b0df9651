//! Chooses segments, and joins them term by term while queries still read them.

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::Part;
use super::segment::Builder;

/// A segment is merged with the smaller ones once it is at most so many times their sum.
const RATIO: usize = 4;

/// A segment of this size is not merged with others, so that a merge needs little memory.
const FULL_BYTES: usize = 32 << 20;

const INPUT_COUNT_MAX: usize = 16;

/// A segment is written again once it hides more than one in so many documents.
const HIDDEN_SHARE: u64 = 5;

#[derive(Debug)]
pub(super) struct Merge {
    /// The segments as they were at the start, each with the rank of its next term.
    inputs: Vec<(Part, usize)>,
    builder: Builder,
}

/// Returns segments that should be merged. Their sum is far below `running_bytes`, the size of the last unfinished merge.
pub(super) fn choose<'a>(
    parts: impl Iterator<Item = &'a Part>,
    running_bytes: Option<usize>,
) -> Option<Vec<Part>> {
    let mut parts = Vec::from_iter(parts.map(|it| (it.shown_bytes(), it)));
    parts.sort_by_key(|it| it.0);
    let bytes_max = running_bytes.map_or(usize::MAX, |it| it / 2);
    let (mut sum, mut count) = (0, 0);
    for (at, (bytes, _)) in parts.iter().enumerate().take(INPUT_COUNT_MAX) {
        if *bytes >= FULL_BYTES || sum + bytes > bytes_max.min(2 * FULL_BYTES) {
            break;
        }
        if at > 0 && *bytes <= RATIO * sum {
            count = at + 1;
        }
        sum += bytes;
    }
    if count > 0 {
        return Some(parts[..count].iter().map(|it| it.1.clone()).collect());
    }
    let is_worn = |it: &Part| it.hidden.len() * HIDDEN_SHARE > it.segment.documents.len();
    let worn = parts.iter().find(|it| it.0 <= bytes_max && is_worn(it.1));
    worn.map(|it| vec![it.1.clone()])
}

impl Merge {
    pub(super) fn new(inputs: Vec<Part>) -> Merge {
        let shown = inputs.iter().map(|it| &it.segment.documents - &*it.hidden);
        let documents = shown.fold(RoaringBitmap::new(), |all, more| all | more);
        let mut builder = Builder::new(documents, inputs[0].segment.has_positions);
        builder.reserve(inputs.iter().map(|it| &*it.segment));
        let inputs = inputs.into_iter().map(|it| (it, 0)).collect();
        Merge { inputs, builder }
    }

    /// Joins terms for about `steps_max`. Returns the steps that it has taken.
    pub(super) fn step(&mut self, steps_max: u64) -> u64 {
        let (parts, mut ranks): (Vec<_>, Vec<_>) =
            self.inputs.iter_mut().map(|it| (&it.0, &mut it.1)).unzip();
        let (mut steps, mut least, mut postings) = (1, Vec::new(), Vec::new());
        while steps <= steps_max {
            let mut term = None;
            for (at, part) in parts.iter().enumerate() {
                let next = part
                    .ranks()
                    .contains(ranks[at])
                    .then(|| part.term(*ranks[at]));
                match (next, term) {
                    (None, _) => {}
                    (Some(next), Some(term)) if next > term => {}
                    (Some(next), Some(term)) if next == term => least.push(at),
                    _ => {
                        term = next;
                        least.clear();
                        least.push(at);
                    }
                }
            }
            let Some(term) = term else { break };
            let (first, rank) = (parts[least[0]], *ranks[least[0]]);
            if least.len() == 1 && first.postings(rank).is_whole_and_short() {
                self.builder.copy(&first.segment, rank);
            } else {
                postings.clear();
                (least.iter())
                    .for_each(|at| parts[*at].postings(*ranks[*at]).append_to(&mut postings));
                self.builder.push(term, &mut postings);
                steps += 2 + postings.len() as u64 / 2;
            }
            steps += 1 + (parts.len() / 4 + term.len() / 64) as u64;
            least.iter().for_each(|at| *ranks[*at] += 1);
        }
        steps
    }

    /// Replaces the inputs among `parts`. The new segment hides the documents that they have lost meanwhile.
    pub(super) fn finish(self, parts: &mut Vec<Part>) {
        let mut shown = RoaringBitmap::new();
        for part in parts.extract_if(.., |it| self.reads(it)) {
            shown |= &part.segment.documents - &*part.hidden;
        }
        if !shown.is_empty() {
            let segment = Arc::new(self.builder.finish());
            let hidden = Arc::new(&segment.documents - shown);
            parts.push(Part { segment, hidden });
        }
    }

    pub(super) fn is_done(&self) -> bool {
        (self.inputs.iter()).all(|(part, rank)| *rank == part.ranks().end)
    }

    pub(super) fn reads(&self, part: &Part) -> bool {
        self.inputs.iter().any(|it| it.0.is_of(part))
    }

    pub(super) fn input_bytes(&self) -> usize {
        self.inputs.iter().map(|it| it.0.shown_bytes()).sum()
    }

    /// Returns the memory of the new segment.
    pub(super) fn bytes(&self) -> usize {
        self.builder.bytes()
    }
}
