//! Checks the bytes and the losses that a queue counts.

use backlog::{Item, Queue};

/// A position and a size.
#[derive(Debug, PartialEq)]
struct Note(u64, usize);

impl Item for Note {
    type Position = u64;

    fn position(&self) -> u64 {
        self.0
    }

    fn bytes(&self) -> usize {
        self.1
    }
}

fn since(queue: &Queue<Note>, from: u64) -> Option<Vec<u64>> {
    Some(queue.since(from)?.map(|it| it.0).collect())
}

#[test]
fn a_reader_gets_all_items_or_learns_of_a_loss() {
    let mut queue = Queue::after(2);
    queue.push(Note(4, 10));
    queue.push(Note(6, 5));
    assert_eq!(since(&queue, 2), None);
    assert_eq!(since(&queue, 3), Some(vec![4, 6]));

    assert_eq!(queue.lose_oldest(), Some(Note(4, 10)));
    assert_eq!((since(&queue, 4), queue.bytes()), (None, 5));
    assert_eq!(since(&queue, 5), Some(vec![6]));
    assert_eq!(since(&queue, 7), Some(vec![]));
}
