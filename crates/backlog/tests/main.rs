//! Checks the bytes and the losses that queues and their owners count.

use backlog::{Holding, Item, Owners, Queue};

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

#[test]
fn items_that_their_reader_has_leave_no_loss() {
    let mut queue = Queue::default();
    (1..=4).for_each(|position| queue.push(Note(position, 10)));
    assert_eq!(queue.pop_front_if(|it| it.0 <= 1), Some(Note(1, 10)));
    assert_eq!(queue.pop_front_if(|it| it.0 <= 1), None);
    assert_eq!(queue.pop_back_if(|it| it.0 >= 4), Some(Note(4, 10)));
    queue.change(1, |it| it.1 = 3);
    assert_eq!((since(&queue, 1), queue.bytes()), (Some(vec![2, 3]), 13));

    queue.lose_all();
    assert_eq!((queue.lost(), queue.bytes()), (3, 0));
}

#[derive(Default)]
struct Notes(Queue<Note>);

impl Holding for Notes {
    fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

#[test]
fn the_count_follows_each_change_of_an_owner() {
    let mut owners = Owners::<Notes>::default();
    for (owner, note) in [(1, Note(1, 10)), (2, Note(1, 5)), (2, Note(2, 1))] {
        owners.change(owner, Notes::default, |it| it.0.push(note));
    }
    assert_eq!(owners.bytes(), 16);
    owners.retain(|owner, _| owner != 1);
    assert_eq!(owners.bytes(), 6);
    owners.change_all(|it| _ = it.0.lose_oldest());
    assert_eq!(owners.bytes(), 1);
}
