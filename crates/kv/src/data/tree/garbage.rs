//! Freeing large collections piece by piece.

use std::fmt;
use std::sync::Arc;

use super::layout::Layout;
use super::node::Node;

/// Removed elements that have not been freed yet.
///
/// Freeing ten million elements takes much of a second. Call [`Garbage::free`] until it returns
/// false to spread that work. Dropping this frees the rest at once.
#[must_use = "dropping it frees everything at once"]
#[derive(Default)]
pub struct Garbage(Vec<Box<dyn Nodes>>);

impl Garbage {
    pub(super) fn new<L: Layout>(nodes: Vec<Node<L>>) -> Self {
        if nodes.is_empty() {
            return Garbage::default();
        }
        Garbage::of(nodes)
    }

    pub(crate) fn of(nodes: impl Nodes + 'static) -> Self {
        Garbage(vec![Box::new(nodes)])
    }

    /// Adds more garbage.
    pub fn append(&mut self, mut other: Garbage) {
        self.0.append(&mut other.0);
    }

    /// Frees at most `nodes_max` nodes, of about a kilobyte each, and counts them off from it. Returns true if
    /// more are left.
    pub fn free(&mut self, nodes_max: &mut usize) -> bool {
        while let Some(nodes) = self.0.last_mut() {
            if nodes.free(nodes_max) {
                return true;
            }
            self.0.pop();
        }
        false
    }

    /// Returns true if there is nothing to free.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Garbage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.is_empty() {
            "nothing"
        } else {
            "some nodes"
        };
        write!(f, "Garbage({what})")
    }
}

/// Allocations that can be freed in steps.
pub(crate) trait Nodes: Send + Sync {
    /// See [`Garbage::free`].
    fn free(&mut self, nodes_max: &mut usize) -> bool;
}

impl<L: Layout> Nodes for Vec<Node<L>> {
    fn free(&mut self, nodes_max: &mut usize) -> bool {
        while *nodes_max > 0
            && let Some(node) = self.pop()
        {
            *nodes_max -= 1;
            // A node that a clone of the tree shares is left to the clone, with all below it.
            if let Node::Inner(inner) = node
                && let Some(inner) = Arc::into_inner(inner)
            {
                self.extend(inner.into_children().map(|child| child.node));
            }
        }
        !self.is_empty()
    }
}
