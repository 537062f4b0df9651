//! Finds the number of a key. It is a table with linear hashing, whose clones share their pages.
//!
//! The table has one bucket for each slot of its index, so it never stops to rehash.

use siphasher::sip::SipHasher13;

use crate::paged::Paged;

const NONE: u32 = u32::MAX;

#[derive(Clone, Debug)]
pub(super) struct Numbers {
    hasher: SipHasher13,
    links: Paged<Link>,
    bucket_count: u32,
}

/// A bucket, and the document with the same number.
#[derive(Clone, Copy, Debug)]
struct Link {
    /// The bucket's first document.
    head: u32,
    /// The document's hash, and the next document of its bucket.
    hash: u32,
    next: u32,
}

impl Numbers {
    /// Clients that do not know the `secret` cannot choose keys that collide.
    pub(super) fn new(secret: u64) -> Numbers {
        let (head, hash, next) = (NONE, 0, NONE);
        Numbers {
            hasher: SipHasher13::new_with_keys(secret, 0),
            links: Paged::new(Link { head, hash, next }),
            bucket_count: 0,
        }
    }

    /// Makes room for one more number.
    pub(super) fn push_slot(&mut self) {
        self.bucket_count += 1;
        let new = self.bucket_count - 1;
        if let Some(high_bit) = new.checked_ilog2() {
            self.relink(new ^ 1 << high_bit);
        }
    }

    /// Removes the room for the highest number, which is free.
    pub(super) fn pop_slot(&mut self) {
        self.bucket_count -= 1;
        self.relink(self.bucket_count);
        self.links.truncate(self.bucket_count as usize);
    }

    pub(super) fn insert(&mut self, key: &[u8], number: u32) {
        self.links.at_mut(number).hash = self.hasher.hash(key) as u32;
        self.link(number);
    }

    pub(super) fn remove(&mut self, number: u32) {
        let Link { hash, next, .. } = *self.links.at(number);
        let bucket = self.bucket(hash);
        let before = (self.chain(bucket)).find(|it| self.links.at(*it).next == number);
        match before {
            Some(before) => self.links.at_mut(before).next = next,
            None => self.links.at_mut(bucket).head = next,
        }
    }

    /// Returns the numbers whose keys have the same hash.
    pub(super) fn candidates(&self, key: &[u8]) -> impl Iterator<Item = u32> {
        let hash = self.hasher.hash(key) as u32;
        (self.chain(self.bucket(hash))).filter(move |it| self.links.at(*it).hash == hash)
    }

    pub(super) fn slot_count(&self) -> u32 {
        self.bucket_count
    }

    pub(super) fn bytes(&self) -> usize {
        self.links.bytes()
    }

    fn bucket(&self, hash: u32) -> u32 {
        let mask = self.bucket_count.next_power_of_two() - 1;
        match hash & mask < self.bucket_count {
            true => hash & mask,
            false => hash & mask >> 1,
        }
    }

    fn chain(&self, bucket: u32) -> impl Iterator<Item = u32> {
        let used = |number| (number != NONE).then_some(number);
        let head = used(self.links.at(bucket).head);
        std::iter::successors(head, move |it| used(self.links.at(*it).next))
    }

    fn link(&mut self, number: u32) {
        let bucket = self.bucket(self.links.at(number).hash);
        let next = std::mem::replace(&mut self.links.at_mut(bucket).head, number);
        self.links.at_mut(number).next = next;
    }

    /// Moves the documents of a bucket to where they belong now.
    fn relink(&mut self, bucket: u32) {
        let mut number = std::mem::replace(&mut self.links.at_mut(bucket).head, NONE);
        while number != NONE {
            let next = self.links.at(number).next;
            self.link(number);
            number = next;
        }
    }
}
