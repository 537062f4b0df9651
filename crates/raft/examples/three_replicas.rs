//! Replicates a list of words among three replicas in one thread, and survives the leader's death.
//!
//! The library does no I/O. Here a queue stands for the network, and the log stays in memory.
//! Run it with `cargo run -p quorate-raft --example three_replicas`.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;

use bytes::Bytes;
use raft::{Config, EntryKind, Envelope, NodeId, Raft, Recovered};

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

type Result<T> = std::result::Result<T, Box<dyn Error>>;

struct Replica {
    raft: Raft,
    /// The state machine: all committed words, in the order of the log.
    words: Vec<Bytes>,
}

impl Replica {
    /// Does the work that the last input has caused.
    fn drain(&mut self, network: &mut VecDeque<Envelope>) {
        while let Some(ready) = self.raft.ready() {
            network.extend(ready.messages);
            if let Some(persist) = ready.persist {
                // A real program writes and syncs `persist` here, before it sends these messages.
                self.raft.persisted(persist.write);
                network.extend(persist.messages);
            }
            for entry in ready.apply {
                if entry.kind == EntryKind::Batch {
                    self.words.push(entry.payload);
                }
                self.raft.applied(entry.id.index);
            }
        }
    }
}

struct Group {
    replicas: BTreeMap<NodeId, Replica>,
    network: VecDeque<Envelope>,
}

impl Group {
    fn new() -> Result<Self> {
        let mut replicas = BTreeMap::new();
        for id in MEMBERS {
            let raft = Raft::new(Config::new(id, MEMBERS), Recovered::default())?;
            let words = Vec::new();
            replicas.insert(id, Replica { raft, words });
        }
        let network = VecDeque::new();
        Ok(Self { replicas, network })
    }

    /// Advances time by one tick, and delivers all messages. Those for a dead replica are lost.
    fn tick(&mut self) -> Result<()> {
        for replica in self.replicas.values_mut() {
            replica.raft.tick();
            replica.drain(&mut self.network);
        }
        while let Some(envelope) = self.network.pop_front() {
            if let Some(replica) = self.replicas.get_mut(&envelope.to) {
                replica.raft.step(envelope)?;
                replica.drain(&mut self.network);
            }
        }
        Ok(())
    }

    /// Waits for a leader, and lets it replicate a word to all living replicas. Returns its id.
    fn append(&mut self, word: &'static str) -> Result<NodeId> {
        let word = Bytes::from(word);
        let leader = loop {
            self.tick()?;
            if let Some((id, replica)) = self.replicas.iter_mut().find(|it| it.1.raft.is_leader()) {
                replica.raft.propose(EntryKind::Batch, word.clone(), 0)?;
                break *id;
            }
        };
        while !self.replicas.values().all(|it| it.words.contains(&word)) {
            self.tick()?;
        }
        Ok(leader)
    }
}

fn replicate_across_a_failover() -> Result<Group> {
    let mut group = Group::new()?;
    let leader = group.append("hello")?;
    println!("{leader} has replicated a word, and dies");
    group.replicas.remove(&leader);
    let leader = group.append("world")?;
    println!("{leader} has taken over");
    Ok(group)
}

fn main() -> Result<()> {
    for (id, replica) in replicate_across_a_failover()?.replicas {
        println!("{id} has {:?}", replica.words);
    }
    Ok(())
}

#[test]
fn the_survivors_have_both_words() -> Result<()> {
    let replicas = replicate_across_a_failover()?.replicas;
    let words = Vec::from_iter(replicas.into_values().map(|it| it.words));
    assert_eq!(words, [["hello", "world"], ["hello", "world"]]);
    Ok(())
}
