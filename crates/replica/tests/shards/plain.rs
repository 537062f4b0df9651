//! A client of the ordinary port.

use resp::Value;

use super::Shards;
use crate::common::{Client, show};

/// A connection to the ordinary port of a node.
#[derive(Clone, Copy)]
pub struct Plain(pub usize, pub Client);

impl Plain {
    pub fn new(shards: &mut Shards, group: usize) -> Plain {
        Plain(group, shards.group(group).client(1))
    }

    /// Sends the requests of a text, which has semicolons between them.
    pub fn send(self, shards: &mut Shards, text: &str) {
        let requests: Vec<Vec<&str>> = text.split(';').map(|it| it.split(' ').collect()).collect();
        let requests: Vec<&[&str]> = requests.iter().map(Vec::as_slice).collect();
        shards.group(self.0).send(self.1, &requests);
    }

    pub fn value(self, shards: &mut Shards) -> Value {
        shards.reply(self.0, self.1)
    }

    pub fn reply(self, shards: &mut Shards) -> String {
        show(&self.value(shards))
    }

    /// Sends a pipeline, and returns its replies with semicolons between them.
    pub fn ask(self, shards: &mut Shards, text: &str) -> String {
        self.send(shards, text);
        let replies: Vec<String> = text.split(';').map(|_| self.reply(shards)).collect();
        replies.join(";")
    }

    pub fn is_closed(self, shards: &mut Shards) -> bool {
        shards.group(self.0).node(1).closed.contains(&self.1.id)
    }
}

pub fn key_of(shards: &mut Shards, group: usize) -> String {
    named_key_of(shards, group, "key")
}

/// Returns a key of a group. That of group 1 has a low hash, so it draws operations on few small keys there.
pub fn named_key_of(shards: &mut Shards, group: usize, prefix: &str) -> String {
    let keys = (0..).map(|number| format!("{prefix}{number}"));
    let mut keys = keys.filter(|key| (kv::key_hash(key.as_bytes()) >> 22 == 0) == (group == 1));
    keys.find(|key| shards.owner(key) == group).expect("one")
}

pub fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(line)).join(";")
}
