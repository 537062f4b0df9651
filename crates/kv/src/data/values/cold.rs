//! A *cold* value: a string, hash or document that lies in a bale, in its snapshot encoding.
//!
//! Its type, its counts and its hash stay in memory, so that scans, expiry and deletion read nothing. It is no
//! [`Value`], so a reader must open it to reach its contents.

use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use super::data_type::FORM_BITS;
use super::{DataType, HashValue, JsonValue, StringValue, Value, ValueDecoder, ValueRef};
use crate::data::tree::{BACKLOG_BYTES_MIN, Backlog};
use crate::data::{Garbage, Pool};
use crate::spill::{self, Bale, Spill};
use crate::work::meter;

/// The value of an entry, in memory or in a bale.
#[derive(Clone, Debug)]
pub(crate) enum StoredValue {
    Resident(Value),
    Cold(ColdValue),
}

impl StoredValue {
    /// Brings a cold value back into memory, which may wait for the disk.
    #[inline]
    pub(crate) fn warm(&mut self) -> &mut Value {
        match self {
            StoredValue::Resident(value) => value,
            StoredValue::Cold(cold) => {
                *self = cold.open().into();
                self.warm()
            }
        }
    }

    /// See [`Value::rebale`]. A cold value is no backlog.
    #[inline]
    pub(crate) fn rebale(&mut self, spill: Option<&Arc<Spill>>) {
        if let StoredValue::Resident(value) = self {
            value.rebale(spill);
        }
    }

    /// Returns the value in memory, which may wait for the disk.
    #[inline]
    pub(crate) fn into_open(self) -> Value {
        match self {
            StoredValue::Resident(value) => value,
            StoredValue::Cold(cold) => cold.open(),
        }
    }

    #[inline]
    pub(crate) fn into_garbage(self) -> Garbage {
        match self {
            StoredValue::Resident(value) => value.into_garbage(),
            StoredValue::Cold(_) => Garbage::default(),
        }
    }

    /// Like [`StoredValue::into_open`], but leaves a cold value in its bale.
    pub(crate) fn open(&self) -> Cow<'_, Value> {
        match self {
            StoredValue::Resident(value) => Cow::Borrowed(value),
            StoredValue::Cold(cold) => Cow::Owned(cold.open()),
        }
    }

    /// See [`Value::kind`].
    pub(crate) fn kind(&self) -> u8 {
        match self {
            StoredValue::Resident(value) => value.kind(),
            StoredValue::Cold(cold) => cold.kind(),
        }
    }

    #[inline]
    pub(crate) fn view(&self) -> ValueRef<'_> {
        match self {
            StoredValue::Resident(value) => ValueRef::Whole(value),
            StoredValue::Cold(cold) => ValueRef::Cold(cold),
        }
    }
}

impl<V: Into<Value>> From<V> for StoredValue {
    #[inline]
    fn from(value: V) -> Self {
        StoredValue::Resident(value.into())
    }
}

#[derive(Debug)]
pub(crate) struct ColdValue {
    batch: Arc<Batch>,
    index: usize,
}

/// The values that share a bale.
#[derive(Debug)]
struct Batch {
    bale: Arc<Bale>,
    heads: Box<[Head]>,
    /// The sum of [`ColdValue::live_bytes`] over all owners.
    live_bytes: AtomicU64,
}

/// The encodings in an open bale. A value that is alone is built only once, because it may be large.
type Pieces = (Vec<u8>, OnceLock<Value>);

#[derive(Clone, Copy, Debug)]
struct Head {
    hash: u64,
    /// The end of the value's bytes in the bale.
    end: u32,
    data_bytes: u32,
    element_count: u32,
    kind: u8,
}

impl ColdValue {
    /// A smaller value would free little, and a larger one would take long to open.
    pub(crate) const BYTES: RangeInclusive<usize> = 128..=1 << 20;

    /// Puts [eligible](Value::is_eligible) values into one bale, and returns their cold forms in order.
    pub(crate) fn of_all<'a>(
        values: impl Iterator<Item = &'a Value>,
        spill: &Arc<Spill>,
    ) -> Vec<ColdValue> {
        let mut bytes = Vec::new();
        let heads = Box::<[Head]>::from_iter(values.map(|value| {
            let rest = value.encode(0, Bale::BYTES_MAX, &mut bytes);
            assert!(rest.is_none(), "an eligible value is one piece");
            Head {
                hash: value.rolling_hash(),
                end: bytes.len() as u32,
                data_bytes: value.data_bytes() as u32,
                element_count: value.element_count() as u32,
                kind: value.kind(),
            }
        }));
        ColdValue::of_pieces(&bytes, heads, spill)
    }

    /// Copies cold values into one new bale, without building them. This may wait for the disk.
    pub(crate) fn repack<'a>(
        values: impl Iterator<Item = &'a ColdValue>,
        spill: &Arc<Spill>,
    ) -> Vec<ColdValue> {
        let mut bytes = Vec::new();
        let heads = Box::<[Head]>::from_iter(values.map(|cold| {
            cold.with_piece(|piece| bytes.extend_from_slice(piece));
            let end = bytes.len() as u32;
            Head { end, ..cold.head() }
        }));
        ColdValue::of_pieces(&bytes, heads, spill)
    }

    fn of_pieces(bytes: &[u8], heads: Box<[Head]>, spill: &Arc<Spill>) -> Vec<ColdValue> {
        let built_bytes = match &heads[..] {
            [only] => only.data_bytes as usize,
            _ => 0,
        };
        let bale = Bale::new(spill, bytes, built_bytes, |bytes| {
            Box::<Pieces>::new((bytes, OnceLock::new()))
        });
        let batch = Arc::new(Batch {
            bale,
            heads,
            live_bytes: AtomicU64::new(0),
        });
        Vec::from_iter((0..batch.heads.len()).map(|index| ColdValue::new(&batch, index)))
    }

    fn new(batch: &Arc<Batch>, index: usize) -> ColdValue {
        let cold = ColdValue {
            batch: Arc::clone(batch),
            index,
        };
        batch
            .live_bytes
            .fetch_add(cold.live_bytes() as u64, Relaxed);
        cold
    }

    /// Builds the value again. This charges nothing, and may wait for the disk.
    #[cold]
    pub(crate) fn open(&self) -> Value {
        if self.batch.heads.len() > 1 {
            return self.build();
        }
        let slot = self.bale().open();
        let (_, built) = slot.contents::<Pieces>();
        // Two threads may both build it, so that the reactor waits for no other.
        built.get().cloned().unwrap_or_else(|| {
            let value = self.build();
            built.get_or_init(|| value).clone()
        })
    }

    fn build(&self) -> Value {
        let decoder = ValueDecoder::new(self.head().kind).expect("a value has a known kind");
        let value =
            self.with_piece(|piece| meter::free(|| decoder.finish(piece, &mut Pool::default())));
        value.expect("the piece is as it was encoded")
    }

    pub(crate) fn kind(&self) -> u8 {
        self.head().kind
    }

    pub(crate) fn bale(&self) -> &Arc<Bale> {
        &self.batch.bale
    }

    /// Returns the bytes of the open bale, divided among the values that remain in it.
    pub(crate) fn share_bytes(&self) -> usize {
        self.bale().bytes() / Arc::strong_count(&self.batch).min(self.batch.heads.len())
    }

    /// Returns true if the bale is too large for the values that remain in it.
    pub(crate) fn is_in_sparse_bale(&self) -> bool {
        spill::is_sparse(
            self.bale().footprint_bytes(),
            self.batch.live_bytes.load(Relaxed),
        )
    }

    /// Returns the counted size or that of the encoding, whichever is larger.
    pub(crate) fn live_bytes(&self) -> usize {
        self.data_bytes().max(self.piece().len())
    }

    /// Passes the value's encoding, which is one piece, to `read`.
    pub(crate) fn with_piece<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        let slot = self.bale().open();
        read(&slot.contents::<Pieces>().0[self.piece()])
    }

    fn piece(&self) -> Range<usize> {
        let start = self.batch.heads[..self.index].last().map_or(0, |it| it.end);
        start as usize..self.head().end as usize
    }

    fn head(&self) -> Head {
        self.batch.heads[self.index]
    }
}

/// These methods stand in for those of [`DataType`].
impl ColdValue {
    pub(super) fn type_number(&self) -> u8 {
        self.head().kind >> FORM_BITS
    }

    pub(super) fn type_name(&self) -> &'static str {
        match self.type_number() {
            StringValue::NUMBER => StringValue::NAME,
            HashValue::NUMBER => HashValue::NAME,
            _ => JsonValue::NAME,
        }
    }

    pub(crate) fn data_bytes(&self) -> usize {
        self.head().data_bytes as usize
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        size_of::<Head>() + size_of::<([usize; 4], Batch, Bale)>() / self.batch.heads.len()
    }

    pub(super) fn element_count(&self) -> usize {
        self.head().element_count as usize
    }

    pub(super) fn rolling_hash(&self) -> u64 {
        self.head().hash
    }
}

impl Clone for ColdValue {
    fn clone(&self) -> Self {
        ColdValue::new(&self.batch, self.index)
    }
}

impl Drop for ColdValue {
    fn drop(&mut self) {
        (self.batch.live_bytes).fetch_sub(self.live_bytes() as u64, Relaxed);
    }
}

impl Value {
    /// Returns true if the value can become cold. That is equal on all replicas.
    #[inline]
    pub(crate) fn is_eligible(&self) -> bool {
        let bytes = match self {
            Value::String(string) => string.data_bytes(),
            Value::Hash(hash) if !hash.has_times() => hash.data_bytes(),
            Value::Json(json) => json.data_bytes(),
            _ => return false,
        };
        ColdValue::BYTES.contains(&bytes) && !self.is_small()
    }

    /// Returns the counted bytes that are in bales, and those that could be.
    #[inline]
    pub(crate) fn baled_and_loose_bytes(&self) -> (usize, usize) {
        let (baled_bytes, bytes) = match self {
            Value::List(list) => (list.baled_bytes(), list.data_bytes()),
            Value::Stream(stream) => stream.baled_and_entry_bytes(),
            _ if self.is_eligible() => return (0, self.data_bytes()),
            _ => return (0, 0),
        };
        (
            baled_bytes,
            bytes.saturating_sub(baled_bytes + BACKLOG_BYTES_MIN),
        )
    }

    /// Returns the elements of a list or stream that has bales.
    #[inline]
    pub(crate) fn backlog(&self) -> Option<&(dyn Backlog + 'static)> {
        match self {
            Value::List(list) => list.backlog(),
            Value::Stream(stream) => stream.backlog(),
            _ => None,
        }
    }

    /// Returns true if a reader needs [`Value::for_reader`].
    #[inline]
    pub(crate) fn has_bales(&self) -> bool {
        self.backlog().is_some()
    }

    /// Returns a copy that keeps the bales that it opens to itself.
    pub(crate) fn for_reader(&self) -> Value {
        match self {
            Value::List(list) => list.for_reader().into_owned().into(),
            Value::Stream(stream) => stream.for_reader().into_owned().into(),
            _ => self.clone(),
        }
    }

    /// See [`Tree::rebale`](crate::tree::Tree::rebale).
    #[inline]
    pub(crate) fn rebale(&mut self, spill: Option<&Arc<Spill>>) {
        match self {
            Value::List(list) => list.rebale(spill),
            Value::Stream(stream) => stream.rebale(spill),
            _ => {}
        }
    }
}
