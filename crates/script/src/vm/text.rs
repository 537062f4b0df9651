//! Buffers in which operators and library functions build strings.

use std::ops::Deref;

use super::{Raise, Stop, Vm};
use crate::heap::Source;
use crate::value::{StringId, Value};
use crate::{cost, number};

/// The machine keeps a buffer up to this size for the next use.
const KEPT_BYTES_MAX: usize = 16 << 10;

/// The first size of a text. It is enough for most keys and numbers.
const ROOM_MIN: usize = 128;

/// A buffer that charges the meter for its bytes, and grows only within the run's limit.
#[derive(Default)]
pub(crate) struct Text {
    bytes: Vec<u8>,
    /// The bytes that the meter counts. The capacity of `bytes` depends on earlier runs.
    room: usize,
}

impl Text {
    #[inline(always)]
    pub(crate) fn push(&mut self, vm: &Vm, bytes: &[u8]) -> Result<(), Raise> {
        self.reserve(vm, bytes.len())?.extend_from_slice(bytes);
        Ok(())
    }

    /// Appends a string or a number. Returns false for other values.
    #[inline]
    pub(crate) fn push_value(&mut self, vm: &Vm, value: Value) -> Result<bool, Raise> {
        match value {
            Value::String(text) => self.push(vm, vm.heap.bytes(text))?,
            Value::Number(number) => self.push_number(vm, number, number::DIGITS)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Appends `%.{precision}g`, for a precision of at most 17.
    pub(crate) fn push_number(
        &mut self,
        vm: &Vm,
        number: f64,
        precision: usize,
    ) -> Result<(), Raise> {
        if !number::is_short_integer(number, precision) {
            vm.charge(cost::formatting(number, precision));
        }
        number::write_general(self.reserve(vm, 32)?, number, precision, false);
        Ok(())
    }

    /// Pays for `count` more bytes. Returns the vector, to which the caller appends at most those.
    #[inline(always)]
    pub(crate) fn reserve(&mut self, vm: &Vm, count: usize) -> Result<&mut Vec<u8>, Raise> {
        if count > self.room - self.bytes.len() {
            self.grow(vm, count)?;
        }
        vm.spend(cost::ARGUMENT + cost::copying(count))?;
        Ok(&mut self.bytes)
    }

    #[inline(never)]
    fn grow(&mut self, vm: &Vm, count: usize) -> Result<(), Stop> {
        let meter = &vm.heap.meter;
        let needed = count - (self.room - self.bytes.len());
        // Doubling leaves some room to the run's other allocations. Small steps would copy too often.
        let doubling = self.room.max(ROOM_MIN).min(meter.room() / 8 * 7);
        let added = doubling
            .max(self.room / 32)
            .max(needed.saturating_add(ROOM_MIN / 2));
        meter.hold(added)?;
        meter.charge(cost::copying(self.bytes.len()));
        self.room += added;
        self.bytes.reserve_exact(self.room - self.bytes.len());
        Ok(())
    }
}

impl Deref for Text {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Vm {
    /// Returns an empty text.
    #[inline]
    pub(crate) fn new_text(&mut self) -> Text {
        Text {
            bytes: self.take_buffer(),
            room: 0,
        }
    }

    /// Copies a string, so that the caller can read it while it changes the heap.
    pub(crate) fn copy(&self, text: StringId) -> Result<Text, Raise> {
        let mut copy = Text::default();
        copy.push(self, self.heap.bytes(text))?;
        Ok(copy)
    }

    /// Turns a text into a string. A long one is not copied.
    pub(crate) fn finish(&mut self, text: Text) -> Result<StringId, Stop> {
        self.heap.meter.release(text.room);
        if text.len() > KEPT_BYTES_MAX {
            return self.heap.intern(Source::Owned(text.bytes));
        }
        let id = self.heap.intern(Source::Bytes(&text));
        self.keep_buffer(text.bytes);
        id
    }

    /// Formats a number as `%.{precision}g`.
    pub(crate) fn number_text(&mut self, number: f64, precision: usize) -> Result<StringId, Raise> {
        let mut text = self.new_text();
        text.push_number(self, number, precision)?;
        Ok(self.finish(text)?)
    }

    /// Takes the empty buffer. [`Vm::keep_buffer`] returns it.
    #[inline]
    pub(crate) fn take_buffer(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.buffer)
    }

    /// Keeps a partial reply for the repeated call's [`Vm::take_buffer`].
    pub(crate) fn interrupt(&mut self, reply: Vec<u8>) -> Raise {
        self.buffer = reply;
        Raise::Interrupt
    }

    #[inline]
    pub(crate) fn keep_buffer(&mut self, mut buffer: Vec<u8>) {
        if buffer.capacity() <= KEPT_BYTES_MAX {
            buffer.clear();
            self.buffer = buffer;
        }
    }
}
