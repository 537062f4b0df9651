//! Frees large documents chunk by chunk.

use super::node::Json;
use super::object::{IndexEntry, Member};
use super::sequence::{Element, Items, Sequence};
use crate::data::Garbage;
use crate::data::tree::Nodes;

/// A document with at most this many values is dropped at once.
const DROPPED_VALUES_MAX: usize = 256;

/// The chunks that are freed at once. They cover the old path that an ordinary change leaves.
const FREED_CHUNKS_MAX: usize = 16;

/// Chunks that no clone shares.
#[derive(Default)]
struct Chunks {
    elements: Vec<Items<Json>>,
    members: Vec<Items<Member>>,
    entries: Vec<Items<IndexEntry>>,
}

pub(super) fn of(root: Json) -> Garbage {
    if root.sum().value_count <= DROPPED_VALUES_MAX {
        return Garbage::default();
    }
    let (mut chunks, mut count) = (Chunks::default(), FREED_CHUNKS_MAX);
    chunks.add(root);
    match chunks.free(&mut count) {
        true => Garbage::of(chunks),
        false => Garbage::default(),
    }
}

impl Chunks {
    fn add(&mut self, value: Json) {
        match value {
            Json::Array(array) => self.elements.extend(array.into_items()),
            Json::Object(object) => {
                let (members, index) = object.into_parts().unwrap_or_default();
                self.members.extend(members.into_items());
                self.entries.extend(index.into_items());
            }
            _ => {}
        }
    }
}

impl Nodes for Chunks {
    fn free(&mut self, nodes_max: &mut usize) -> bool {
        while *nodes_max > 0 {
            if let Some(elements) = open_last(&mut self.elements) {
                elements.into_iter().for_each(|it| self.add(it));
            } else if let Some(members) = open_last(&mut self.members) {
                members.into_iter().for_each(|it| self.add(it.value));
            } else if open_last(&mut self.entries).is_none() {
                break;
            }
            *nodes_max -= 1;
        }
        !(self.elements.is_empty() && self.members.is_empty() && self.entries.is_empty())
    }
}

/// Replaces the last chunk with its children. Returns the elements of a leaf.
fn open_last<T: Element>(chunks: &mut Vec<Items<T>>) -> Option<Vec<T>> {
    match chunks.pop()? {
        Items::Leaf(elements) => Some(elements),
        Items::Inner(children) => {
            chunks.extend(children.into_iter().filter_map(Sequence::into_items));
            Some(Vec::new())
        }
    }
}
