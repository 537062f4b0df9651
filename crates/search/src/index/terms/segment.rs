//! The immutable terms of some documents, each with its *list* of documents. A segment is never stored.
//!
//! A list has these parts, and all its integers have seven bits in each byte:
//!
//! | part | contents |
//! |---|---|
//! | length | the number of its documents |
//! | numbers | for a short list, the size of its gaps and then those gaps; for a long one, the position of its bitmap |
//! | counts | one byte for each document: how often it has the term, or [`MANY`] |
//! | positions | for each document the gaps between its positions, behind their count if that is [`MANY`] |
//!
//! Only the lists of texts have counts and positions.

use roaring::RoaringBitmap;

use crate::index::figures::bitmap_bytes;

/// A longer list has a bitmap.
pub(super) const SHORT_MAX: usize = 256;

/// A long list knows where the positions of every so many documents begin.
pub(super) const BLOCK_COUNT: usize = 32;

/// Stands for a count that does not fit into a byte.
pub(super) const MANY: u8 = u8::MAX;

#[derive(Debug, Default)]
pub(super) struct Segment {
    texts: Vec<u8>,
    lists: Vec<u8>,
    /// The start of each term in `texts` and of its list in `lists`. A finished segment also has their ends.
    starts: Vec<(u32, u32)>,
    long_lists: Vec<LongList>,
    pub(super) has_positions: bool,
    pub(super) documents: RoaringBitmap,
    /// The highest of those numbers.
    pub(super) last: u32,
    pub(super) posting_count: usize,
    /// All memory of a finished segment. Before that, it is the memory of the long lists.
    pub(super) bytes: usize,
}

#[derive(Debug)]
pub(super) struct LongList {
    pub(super) documents: RoaringBitmap,
    /// The offset of each block in the positions.
    pub(super) blocks: Box<[u32]>,
}

/// The parts of one list.
#[derive(Clone, Copy, Debug)]
pub(super) struct List<'a> {
    pub(super) length: usize,
    pub(super) long: Option<&'a LongList>,
    pub(super) gaps: &'a [u8],
    /// The counts and the positions.
    pub(super) rest: &'a [u8],
}

/// One document of a list.
#[derive(Clone, Copy, Debug)]
pub(super) struct Posting<'a> {
    pub(super) number: u32,
    pub(super) count: u32,
    /// The gaps between its positions.
    pub(super) positions: &'a [u8],
}

/// Takes terms in their order.
#[derive(Debug)]
pub(super) struct Builder(Segment);

impl Segment {
    pub(super) fn term_count(&self) -> usize {
        self.starts.len() - 1
    }

    #[inline]
    pub(super) fn term(&self, rank: usize) -> &[u8] {
        &self.texts[self.starts[rank].0 as usize..self.starts[rank + 1].0 as usize]
    }

    #[inline]
    pub(super) fn list(&self, rank: usize) -> List<'_> {
        let mut bytes = self.list_bytes(rank);
        let (length, second) = (take(&mut bytes) as usize, take(&mut bytes) as usize);
        let long = (length > SHORT_MAX).then(|| &self.long_lists[second]);
        let (gaps, rest) = bytes.split_at(if long.is_some() { 0 } else { second });
        List {
            length,
            long,
            gaps,
            rest,
        }
    }

    #[inline]
    fn list_bytes(&self, rank: usize) -> &[u8] {
        &self.lists[self.starts[rank].1 as usize..self.starts[rank + 1].1 as usize]
    }

    fn array_bytes(&self) -> usize {
        self.texts.capacity()
            + self.lists.capacity()
            + self.starts.capacity() * size_of::<(u32, u32)>()
            + self.long_lists.capacity() * size_of::<LongList>()
    }
}

impl Builder {
    pub(super) fn new(documents: RoaringBitmap, has_positions: bool) -> Builder {
        Builder(Segment {
            last: documents.max().unwrap_or(0),
            documents,
            has_positions,
            ..Segment::default()
        })
    }

    /// Reserves the room for all terms of these segments.
    pub(super) fn reserve<'a>(&mut self, inputs: impl Iterator<Item = &'a Segment> + Clone) {
        let sum = |size: fn(&Segment) -> usize| inputs.clone().map(size).sum::<usize>();
        self.0.texts.reserve_exact(sum(|it| it.texts.len()));
        self.0.lists.reserve_exact(sum(|it| it.lists.len()));
        self.0.starts.reserve_exact(sum(|it| it.starts.len()));
    }

    /// Adds a term, unless it has no postings. They may come in any order.
    pub(super) fn push(&mut self, term: &[u8], postings: &mut [Posting<'_>]) {
        if postings.is_empty() {
            return;
        }
        // The stable sort finds the runs that a merge brings.
        postings.sort_by_key(|it| it.number);
        self.begin(term, postings.len());
        let (segment, is_long) = (&mut self.0, postings.len() > SHORT_MAX);
        let lists = &mut segment.lists;
        put(lists, postings.len() as u32);
        if is_long {
            put(lists, segment.long_lists.len() as u32);
        } else {
            let gaps = || gaps(postings.iter().map(|it| it.number));
            put(lists, gaps().map(|it| (it | 1).ilog2() / 7 + 1).sum());
            gaps().for_each(|it| put(lists, it));
        }
        let blocks = match segment.has_positions {
            true => put_positions(lists, postings, is_long),
            false => Box::default(),
        };
        if is_long {
            let numbers = postings.iter().map(|it| it.number);
            let documents = RoaringBitmap::from_sorted_iter(numbers).expect("distinct numbers");
            // A bitmap grows by doubling, but its copy has nothing to spare.
            let documents = documents.clone();
            segment.bytes += packed_bytes(&documents) + size_of_val(&*blocks);
            segment.long_lists.push(LongList { documents, blocks });
        }
    }

    /// Adds a term of another segment with its short list as it is.
    pub(super) fn copy(&mut self, from: &Segment, rank: usize) {
        let list = from.list(rank);
        assert!(list.long.is_none());
        self.begin(from.term(rank), list.length);
        self.0.lists.extend_from_slice(from.list_bytes(rank));
    }

    pub(super) fn finish(mut self) -> Segment {
        self.begin(b"", 0);
        let mut segment = self.0;
        // An allocator may keep the whole block of a vector that shrinks.
        segment.texts = segment.texts.clone();
        segment.starts = segment.starts.clone();
        segment.lists = segment.lists.clone();
        segment.bytes += size_of::<Segment>() + segment.array_bytes();
        segment.bytes += bitmap_bytes(&segment.documents);
        segment
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.bytes + self.0.array_bytes()
    }

    fn begin(&mut self, term: &[u8], posting_count: usize) {
        let offset = |it: &[u8]| u32::try_from(it.len()).expect("the budget bounds a document");
        let segment = &mut self.0;
        (segment.starts).push((offset(&segment.texts), offset(&segment.lists)));
        segment.texts.extend_from_slice(term);
        segment.posting_count += posting_count;
    }
}

/// Appends the counts and the positions. Returns the offsets of the blocks, if the list is long.
fn put_positions(out: &mut Vec<u8>, postings: &[Posting<'_>], is_long: bool) -> Box<[u32]> {
    out.extend(postings.iter().map(|it| it.count.min(MANY.into()) as u8));
    let (start, mut blocks) = (out.len(), Vec::new());
    for block in postings.chunks(BLOCK_COUNT) {
        blocks.extend(is_long.then_some((out.len() - start) as u32));
        for posting in block {
            if posting.count >= MANY.into() {
                put(out, posting.count);
            }
            match posting.positions {
                [only] => out.push(*only),
                several => out.extend_from_slice(several),
            }
        }
    }
    blocks.as_slice().into()
}

fn packed_bytes(bitmap: &RoaringBitmap) -> usize {
    bitmap.serialized_size() * 17 / 16 + bitmap.statistics().n_containers as usize * 32
}

/// Returns the differences between rising integers. The first is its own.
pub(super) fn gaps(rising: impl Iterator<Item = u32>) -> impl Iterator<Item = u32> {
    rising.scan(0, |last, it| Some(it - std::mem::replace(last, it)))
}

/// Appends an integer. Its last byte is the only one below 128.
#[inline]
pub(super) fn put(out: &mut Vec<u8>, mut integer: u32) {
    while integer >= 0x80 {
        out.push(integer as u8 | 0x80);
        integer >>= 7;
    }
    out.push(integer as u8);
}

/// Takes an integer from the front.
#[inline]
pub(super) fn take(bytes: &mut &[u8]) -> u32 {
    let (mut integer, mut shift) = (0, 0);
    loop {
        let byte = *bytes.split_off_first().expect("a whole integer");
        integer |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return integer;
        }
        shift += 7;
    }
}
