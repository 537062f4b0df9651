//! Tables, laid out as in PUC Lua 5.1.
//!
//! The order of `pairs` and the border that `#` finds depend on where keys are stored. Scripts can
//! observe both, so this table places keys as `ltable.c` of Lua 5.1 does: an array part, sized so
//! that more than half of it is used, and a hash part with chained scatter and Brent's variation.
//! The only difference is that tables and functions are hashed by their number, not by their
//! address: the order is then the same on every replica.

use super::strings::Strings;
use crate::value::{TableId, Value};

/// Marks the end of a chain.
const NONE: u32 = u32::MAX;

/// The number of bits of the largest array part.
const ARRAY_BITS_MAX: usize = 26;

#[derive(Clone, Copy, Debug)]
struct Node {
    key: Value,
    value: Value,
    next: u32,
}

const FREE: Node = Node {
    key: Value::Nil,
    value: Value::Nil,
    next: NONE,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    array: Vec<Value>,
    /// The hash part. Its length is zero or a power of two.
    nodes: Vec<Node>,
    /// All nodes from here on are taken.
    last_free: usize,
    pub(crate) metatable: Option<TableId>,
    /// Set for the library's tables: a script that changes one gets an error.
    pub(crate) is_readonly: bool,
}

/// The location of a key.
#[derive(Clone, Copy, Debug)]
enum Slot {
    Array(usize),
    Node(usize),
}

impl Table {
    /// A table with room for `array` elements and `hash` other keys.
    pub(crate) fn with_room(array: usize, hash: usize) -> Table {
        let mut table = Table {
            array: vec![Value::Nil; array],
            ..Table::default()
        };
        table.make_nodes(hash);
        table
    }

    pub(crate) fn of_elements(array: Vec<Value>) -> Table {
        Table {
            array,
            ..Table::default()
        }
    }

    /// All keys and values, and the metatable. Keys of removed values count: `next` still finds them.
    pub(super) fn references(&self) -> impl Iterator<Item = Value> {
        let pairs = self.nodes.iter().flat_map(|node| [node.key, node.value]);
        self.array
            .iter()
            .copied()
            .chain(pairs)
            .chain(self.metatable.map(Value::Table))
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.array.len() * size_of::<Value>() + self.nodes.len() * size_of::<Node>()
    }

    pub(crate) fn get(&self, strings: &Strings, key: Value) -> Value {
        match self.find(strings, key) {
            Some(Slot::Array(at)) => self.array[at],
            Some(Slot::Node(at)) => self.nodes[at].value,
            None => Value::Nil,
        }
    }

    /// The element at `index`, counted from 1.
    pub(crate) fn get_index(&self, strings: &Strings, index: usize) -> Value {
        match self.array.get(index.wrapping_sub(1)) {
            Some(value) => *value,
            None if self.nodes.is_empty() => Value::Nil,
            None => self.get(strings, Value::Number(index as f64)),
        }
    }

    /// Sets a key that is neither nil nor NaN.
    pub(crate) fn set(&mut self, strings: &Strings, key: Value, value: Value) {
        match self.find(strings, key) {
            Some(Slot::Array(at)) => self.array[at] = value,
            Some(Slot::Node(at)) => self.nodes[at].value = value,
            None => self.insert(strings, key, value),
        }
    }

    pub(crate) fn set_index(&mut self, strings: &Strings, index: usize, value: Value) {
        match self.array.get_mut(index.wrapping_sub(1)) {
            Some(slot) => *slot = value,
            None => self.set(strings, Value::Number(index as f64), value),
        }
    }

    /// Returns the result of `#`: an index `n` where `t[n]` has a value and `t[n + 1]` is nil, or
    /// 0.
    pub(crate) fn border(&self, strings: &Strings) -> usize {
        let size = self.array.len();
        if size > 0 && self.array[size - 1].is_nil() {
            return border_between(0, size, |index| self.array[index - 1].is_nil());
        }
        if self.nodes.is_empty() {
            return size;
        }
        let (mut low, mut high) = (size, size + 1);
        while !self.get_index(strings, high).is_nil() {
            low = high;
            high *= 2;
        }
        border_between(low, high, |index| self.get_index(strings, index).is_nil())
    }

    /// Returns the pair after `key`, or `None` at the end. `Nil` yields the first pair.
    ///
    /// # Errors
    /// Fails if the key is not in the table.
    pub(crate) fn next(
        &self,
        strings: &Strings,
        key: Value,
    ) -> Result<Option<(Value, Value)>, UnknownKey> {
        self.next_counting(strings, key, &mut 0)
    }

    /// Like [`Table::next`], but adds the number of visited slots to `slots`.
    pub(crate) fn next_counting(
        &self,
        strings: &Strings,
        key: Value,
        slots: &mut usize,
    ) -> Result<Option<(Value, Value)>, UnknownKey> {
        let begin = match key {
            Value::Nil => 0,
            key => match self.find(strings, key).ok_or(UnknownKey)? {
                Slot::Array(at) => at + 1,
                Slot::Node(at) => self.array.len() + at + 1,
            },
        };
        let in_array = self.array.iter().enumerate().skip(begin);
        if let Some((at, value)) = in_array
            .inspect(|_| *slots += 1)
            .find(|(_, value)| !value.is_nil())
        {
            return Ok(Some((Value::Number((at + 1) as f64), *value)));
        }
        let begin = begin.saturating_sub(self.array.len());
        let mut in_nodes = self.nodes.iter().skip(begin).inspect(|_| *slots += 1);
        let found = in_nodes.find(|node| !node.value.is_nil());
        Ok(found.map(|node| (node.key, node.value)))
    }

    /// Makes room for `count` elements, as a table constructor does.
    pub(crate) fn reserve_array(&mut self, strings: &Strings, count: usize) {
        if count > self.array.len() {
            let hash = self.nodes.len();
            self.resize(strings, count, hash);
        }
    }

    fn find(&self, strings: &Strings, key: Value) -> Option<Slot> {
        if let Value::Number(number) = key {
            let index = number as usize;
            if index as f64 == number && index.wrapping_sub(1) < self.array.len() {
                return Some(Slot::Array(index - 1));
            }
        }
        if self.nodes.is_empty() {
            return None;
        }
        let mut at = self.main_position(strings, key);
        loop {
            let node = &self.nodes[at];
            if node.key == key {
                return Some(Slot::Node(at));
            }
            if node.next == NONE {
                return None;
            }
            at = node.next as usize;
        }
    }

    /// Returns the node that a key hashes to.
    fn main_position(&self, strings: &Strings, key: Value) -> usize {
        let mask = self.nodes.len() - 1;
        let by_remainder = |hash: u32| hash as usize % (mask | 1);
        match key {
            Value::Number(0.0) | Value::Nil => 0,
            Value::Number(number) => {
                let bits = number.to_bits();
                by_remainder((bits as u32).wrapping_add((bits >> 32) as u32))
            }
            Value::String(id) => strings.hash(id) as usize & mask,
            Value::Boolean(boolean) => usize::from(boolean) & mask,
            Value::Table(id) => by_remainder(id.0.wrapping_mul(64)),
            Value::Function(id) => by_remainder(id.0.wrapping_mul(64).wrapping_add(16)),
            Value::Native(id) => by_remainder(u32::from(id.0).wrapping_mul(64).wrapping_add(32)),
            Value::Thread(id) => by_remainder(id.0.wrapping_mul(64).wrapping_add(48)),
            Value::Null => 0,
        }
    }

    /// Adds a key that is not in the table.
    fn insert(&mut self, strings: &Strings, key: Value, value: Value) {
        if value.is_nil() {
            return;
        }
        if self.nodes.is_empty() {
            self.rehash(strings, key);
            return self.set(strings, key, value);
        }
        let mut at = self.main_position(strings, key);
        if !self.nodes[at].value.is_nil() {
            let Some(free) = self.free_node() else {
                self.rehash(strings, key);
                return self.set(strings, key, value);
            };
            let mut other = self.main_position(strings, self.nodes[at].key);
            if other == at {
                self.nodes[free].next = self.nodes[at].next;
                self.nodes[at].next = free as u32;
                at = free;
            } else {
                // The colliding node belongs to another chain, so it moves to the free slot.
                while self.nodes[other].next as usize != at {
                    other = self.nodes[other].next as usize;
                }
                self.nodes[other].next = free as u32;
                self.nodes[free] = self.nodes[at];
                self.nodes[at].next = NONE;
            }
        }
        self.nodes[at].key = key;
        self.nodes[at].value = value;
    }

    fn free_node(&mut self) -> Option<usize> {
        while self.last_free > 0 {
            self.last_free -= 1;
            if self.nodes[self.last_free].key.is_nil() {
                return Some(self.last_free);
            }
        }
        None
    }

    /// Resizes both parts to fit one more key.
    fn rehash(&mut self, strings: &Strings, extra: Value) {
        // Element `bits` counts the integer keys in 2^(bits-1) + 1 ..= 2^bits.
        let mut counts = [0_usize; ARRAY_BITS_MAX + 1];
        let mut count = |key: Value| -> usize {
            let Some(index) = array_index(key) else {
                return 0;
            };
            counts[ceil_log2(index)] += 1;
            1
        };
        let (mut total, mut integers) = (1, count(extra));
        for (at, _) in self.array.iter().enumerate().filter(|(_, it)| !it.is_nil()) {
            total += 1;
            integers += count(Value::Number((at + 1) as f64));
        }
        for node in self.nodes.iter().filter(|node| !node.value.is_nil()) {
            total += 1;
            integers += count(node.key);
        }
        let (array, in_array) = array_size(&counts, integers);
        self.resize(strings, array, total - in_array);
    }

    fn resize(&mut self, strings: &Strings, array: usize, hash: usize) {
        let old_nodes = std::mem::take(&mut self.nodes);
        let vanishing = match array < self.array.len() {
            true => self.array.split_off(array),
            false => {
                self.array.resize(array, Value::Nil);
                Vec::new()
            }
        };
        self.array.shrink_to_fit();
        self.make_nodes(hash);
        for (at, value) in vanishing.into_iter().enumerate() {
            self.set(strings, Value::Number((array + at + 1) as f64), value);
        }
        for node in old_nodes.into_iter().rev() {
            if !node.value.is_nil() {
                self.set(strings, node.key, node.value);
            }
        }
    }

    fn make_nodes(&mut self, count: usize) {
        let size = match count {
            0 => 0,
            count => count.next_power_of_two(),
        };
        self.nodes = vec![FREE; size];
        self.last_free = size;
    }
}

/// The key that `next` was given is not in the table.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnknownKey;

/// Finds a border between `low`, which has a value or is 0, and `high`, which has none.
fn border_between(mut low: usize, mut high: usize, is_nil: impl Fn(usize) -> bool) -> usize {
    while high - low > 1 {
        let middle = (low + high) / 2;
        match is_nil(middle) {
            true => high = middle,
            false => low = middle,
        }
    }
    low
}

/// Returns the key as an index, if the array part could hold it.
fn array_index(key: Value) -> Option<usize> {
    let Value::Number(number) = key else {
        return None;
    };
    let index = number as usize;
    (index as f64 == number && (1..=1 << ARRAY_BITS_MAX).contains(&index)).then_some(index)
}

fn ceil_log2(index: usize) -> usize {
    index.next_power_of_two().trailing_zeros() as usize
}

/// Returns the largest power of two that would be more than half full, and the number of keys in
/// it.
fn array_size(counts: &[usize], integers: usize) -> (usize, usize) {
    let (mut size, mut inside, mut seen) = (0, 0, 0);
    for (bits, count) in counts.iter().enumerate() {
        let candidate = 1_usize << bits;
        if candidate / 2 >= integers {
            break;
        }
        seen += count;
        if *count > 0 && seen > candidate / 2 {
            (size, inside) = (candidate, seen);
        }
    }
    (size, inside)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn walk(table: &Table, strings: &Strings) -> Vec<Value> {
        let (mut keys, mut key) = (Vec::new(), Value::Nil);
        while let Some((next, _)) = table.next(strings, key).expect("a key of the table") {
            keys.push(next);
            key = next;
        }
        keys
    }

    #[test]
    fn a_table_holds_what_was_set_and_walks_each_key_once() {
        let strings = Strings::new();
        let mut table = Table::default();
        for index in 1..=1_000 {
            table.set_index(&strings, index, Value::Boolean(true));
        }
        for index in 1_000..2_000 {
            table.set(&strings, Value::Number(index as f64 + 0.5), Value::Null);
        }
        assert_eq!(table.border(&strings), 1_000);
        assert_eq!(walk(&table, &strings).len(), 2_000);
        for index in (1..=1_000).rev() {
            table.set_index(&strings, index, Value::Nil);
            assert_eq!(table.border(&strings), index - 1);
        }
        assert_eq!(walk(&table, &strings).len(), 1_000);
        let unknown = table.next(&strings, Value::Boolean(true));
        assert_eq!(unknown, Err(UnknownKey));
    }
}
