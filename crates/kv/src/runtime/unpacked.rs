//! The values that a command has unpacked.
//!
//! Handlers borrow values from their context, but the keyspace holds small ones as
//! [plain bytes](crate::data::values::Packed), and others in bales. So the context owns the unpacked copies. It unpacks
//! each value once, however often a command names its key.

use std::cell::OnceCell;
use std::ops::{Deref, DerefMut};

use elsa::FrozenBTreeMap;

use super::state::State;
use crate::data::{Value, ValueRef};

/// Copies of values, by the addresses of their stored forms. Invariant: the state has not changed
/// since the first was made.
#[derive(Default)]
pub(super) struct Unpacked {
    /// Most commands read one key, which then needs no map.
    first: OnceCell<(usize, Value)>,
    others: OnceCell<Box<FrozenBTreeMap<usize, Box<Value>>>>,
}

impl Unpacked {
    #[inline]
    pub(super) fn get<'a>(&'a self, value: ValueRef<'a>) -> &'a Value {
        let address = match value {
            ValueRef::Whole(value) if !value.has_bales() => return value,
            ValueRef::Whole(value) => std::ptr::from_ref(value).addr(),
            ValueRef::Cold(cold) => std::ptr::from_ref(cold).addr(),
            ValueRef::Packed(packed) => packed.bytes.as_ptr().addr(),
        };
        let copy = || value.unpack().into_owned();
        let (first_address, first) = self.first.get_or_init(|| (address, copy()));
        if *first_address == address {
            return first;
        }
        let others = self.others.get_or_init(Box::default);
        (others.get(&address)).unwrap_or_else(|| others.insert(address, copy().into()))
    }
}

/// The state of a write. Each mutable access drops the copies, so none can be outdated.
pub(super) struct StateMut<'a> {
    state: &'a mut State,
    pub(super) unpacked: Unpacked,
}

impl<'a> StateMut<'a> {
    #[inline]
    pub(super) fn new(state: &'a mut State) -> Self {
        let unpacked = Unpacked::default();
        StateMut { state, unpacked }
    }

    #[cold]
    fn forget(&mut self) {
        self.unpacked = Unpacked::default();
    }
}

impl Deref for StateMut<'_> {
    type Target = State;

    #[inline]
    fn deref(&self) -> &State {
        self.state
    }
}

impl DerefMut for StateMut<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut State {
        if self.unpacked.first.get().is_some() {
            self.forget();
        }
        self.state
    }
}
