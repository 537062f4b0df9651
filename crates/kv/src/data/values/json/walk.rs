//! Visits the values of a document in the order of its text, without recursion.

use super::node::{ChildKey, Json};
use super::object::Member;
use super::sequence::Cursor;
use super::text::Text;

/// The remaining children of an array or object.
#[derive(Debug)]
pub(crate) enum Children {
    Elements(Cursor<Json>),
    Members(Cursor<Member>),
}

/// A value, and its place in its parent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Child<'a> {
    pub(crate) index: usize,
    pub(crate) name: Option<&'a Text>,
    pub(super) ordinal: u64,
    pub(crate) value: &'a Json,
}

impl Child<'_> {
    pub(crate) fn step(&self) -> ChildKey {
        self.name
            .map_or(ChildKey::Index(self.index), ChildKey::name)
    }
}

impl Children {
    /// Returns `None` for a value that is no array or object.
    pub(crate) fn of(value: &Json) -> Option<Children> {
        match value {
            Json::Array(array) => Some(Children::Elements(array.cursor(0))),
            Json::Object(object) => Some(Children::Members(object.members().cursor(0))),
            _ => None,
        }
    }

    pub(crate) fn advance(&mut self) -> Option<Child<'_>> {
        let (index, name, ordinal, value) = match self {
            Children::Elements(cursor) => (cursor.index(), None, 0, cursor.advance()?),
            Children::Members(cursor) => {
                let (index, member) = (cursor.index(), cursor.advance()?);
                (index, Some(&member.name), member.ordinal, &member.value)
            }
        };
        Some(Child {
            index,
            name,
            ordinal,
            value,
        })
    }

    fn is_done(&self) -> bool {
        match self {
            Children::Elements(cursor) => cursor.is_done(),
            Children::Members(cursor) => cursor.is_done(),
        }
    }
}

/// A part of a document.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event<'a> {
    /// A value. The events of its children follow, and then its end.
    Value(Child<'a>),
    /// The end of an array or object.
    End { is_object: bool, is_empty: bool },
}

/// A position in a document. The default is the end.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// The root, until it is visited.
    root: Option<Json>,
    open: Vec<Children>,
}

impl Walk {
    pub(crate) fn new(root: Json) -> Walk {
        Walk {
            root: Some(root),
            open: Vec::new(),
        }
    }

    /// Starts behind the first `skipped` values. The document must have more.
    pub(super) fn skipping(root: &Json, mut skipped: usize) -> Walk {
        if skipped == 0 {
            return Walk::new(root.clone());
        }
        let (mut open, mut parent) = (Vec::new(), Some(root));
        while skipped > 0 {
            let index;
            // A child that is entered is not visited again.
            let children = match parent {
                Some(Json::Array(array)) => {
                    (index, skipped) = array.locate_value(skipped - 1);
                    parent = array.at(index);
                    Children::Elements(array.cursor(index + skipped.min(1)))
                }
                Some(Json::Object(object)) => {
                    let members = object.members();
                    (index, skipped) = members.locate_value(skipped - 1);
                    parent = members.at(index).map(|member| &member.value);
                    Children::Members(members.cursor(index + skipped.min(1)))
                }
                _ => unreachable!("the document has {skipped} values too few"),
            };
            open.push(children);
        }
        Walk { root: None, open }
    }

    /// Passes the next event to `visit`, with the number of arrays and objects around it.
    pub(crate) fn step(&mut self, visit: impl FnOnce(Event<'_>, usize)) {
        let (root, depth) = (self.root.take(), self.open.len());
        let child = match &root {
            Some(value) => Some(Child {
                index: 0,
                name: None,
                ordinal: 0,
                value,
            }),
            None => self.open.last_mut().and_then(Children::advance),
        };
        if let Some(child) = child {
            visit(Event::Value(child), depth);
            let children = Children::of(child.value);
            return self.open.extend(children);
        }
        let (is_object, count) = match self.open.pop() {
            Some(Children::Elements(cursor)) => (false, cursor.index()),
            Some(Children::Members(cursor)) => (true, cursor.index()),
            None => return,
        };
        let is_empty = count == 0;
        let end = Event::End {
            is_object,
            is_empty,
        };
        visit(end, depth - 1);
    }

    /// Visits one value, and the ends that follow it.
    pub(super) fn step_value(&mut self, mut visit: impl FnMut(Event<'_>, usize)) {
        self.step(&mut visit);
        while self.open.last().is_some_and(Children::is_done) {
            self.step(&mut visit);
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.root.is_none() && self.open.is_empty()
    }
}
