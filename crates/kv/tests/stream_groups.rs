//! Consumer groups: compared with a simple model, and with a replica that was loaded from a snapshot on the way.

use std::collections::{BTreeMap, BTreeSet};

use crate::support::Replica;
use kv::{SnapshotLoader, Store};
use proptest::prelude::*;

const SECRET: [u8; 16] = *b"0123456789abcdef";

#[derive(Clone, Debug)]
enum Command {
    /// Adds this many entries.
    Add(u64),
    Delete(u64),
    Trim(usize),
    /// Delivers this many new entries to a consumer.
    Read(u8, usize),
    /// Delivers everything that is pending for a consumer again.
    ReadAgain(u8),
    Acknowledge(u64),
    Claim(u8, u64),
    ClaimAll(u8),
    RemoveConsumer(u8),
}

fn command() -> impl Strategy<Value = Command> {
    let (consumer, id) = (b'a'..b'd', 1..600_u64);
    prop_oneof![
        (1..60_u64).prop_map(Command::Add),
        id.clone().prop_map(Command::Delete),
        (0..300_usize).prop_map(Command::Trim),
        (consumer.clone(), 1..80_usize)
            .prop_map(|(consumer, count)| Command::Read(consumer, count)),
        consumer.clone().prop_map(Command::ReadAgain),
        id.clone().prop_map(Command::Acknowledge),
        (consumer.clone(), id).prop_map(|(consumer, id)| Command::Claim(consumer, id)),
        consumer.clone().prop_map(Command::ClaimAll),
        consumer.prop_map(Command::RemoveConsumer),
    ]
}

/// A stream with one group. Ids have no sequence part.
#[derive(Default)]
struct Model {
    last_id: u64,
    entries: BTreeSet<u64>,
    last_delivered: u64,
    /// Consumer and number of deliveries.
    pending: BTreeMap<u64, (u8, u64)>,
}

impl Model {
    /// Applies a command. Returns its lines for a replica.
    fn apply(&mut self, command: &Command) -> Vec<String> {
        let name = |consumer: &u8| char::from(*consumer);
        match command {
            Command::Add(count) => {
                let ids = self.last_id + 1..=self.last_id + count;
                self.last_id += count;
                self.entries.extend(ids.clone());
                ids.map(|id| format!("XADD s {id}-0 field {id}")).collect()
            }
            Command::Delete(id) => {
                self.entries.remove(id);
                vec![format!("XDEL s {id}")]
            }
            Command::Trim(length) => {
                while self.entries.len() > *length {
                    self.entries.pop_first();
                }
                vec![format!("XTRIM s MAXLEN {length}")]
            }
            Command::Read(consumer, count) => {
                let new = self.entries.range(self.last_delivered + 1..).take(*count);
                for id in new.copied().collect::<Vec<u64>>() {
                    self.pending.insert(id, (*consumer, 1));
                    self.last_delivered = id;
                }
                let name = name(consumer);
                vec![format!(
                    "XREADGROUP GROUP g {name} COUNT {count} STREAMS s >"
                )]
            }
            Command::ReadAgain(consumer) => {
                for (id, (owner, count)) in &mut self.pending {
                    *count += u64::from(owner == consumer && self.entries.contains(id));
                }
                vec![format!("XREADGROUP GROUP g {} STREAMS s 0", name(consumer))]
            }
            Command::Acknowledge(id) => {
                self.pending.remove(id);
                vec![format!("XACK s g {id}")]
            }
            Command::Claim(consumer, id) => {
                self.claim(*consumer, *id);
                vec![format!("XCLAIM s g {} 0 {id}", name(consumer))]
            }
            Command::ClaimAll(consumer) => {
                for id in self.pending.keys().copied().collect::<Vec<u64>>() {
                    self.claim(*consumer, id);
                }
                vec![format!("XAUTOCLAIM s g {} 0 0 COUNT 10000", name(consumer))]
            }
            Command::RemoveConsumer(consumer) => {
                self.pending.retain(|_, (owner, _)| owner != consumer);
                vec![format!("XGROUP DELCONSUMER s g {}", name(consumer))]
            }
        }
    }

    fn claim(&mut self, consumer: u8, id: u64) {
        if !self.entries.contains(&id) {
            self.pending.remove(&id);
        } else if let Some(pending) = self.pending.get_mut(&id) {
            *pending = (consumer, pending.1 + 1);
        }
    }

    fn entries(&self) -> String {
        let mut reply = format!("*{}|", self.entries.len());
        for id in &self.entries {
            let (value, id) = (id.to_string(), format!("{id}-0"));
            let (id_length, length) = (id.len(), value.len());
            reply += &format!("*2|${id_length}|{id}|*2|$5|field|${length}|{value}|");
        }
        reply
    }

    fn pending(&self, consumer: Option<u8>) -> String {
        let is_asked = |owner: &u8| consumer.is_none_or(|consumer| consumer == *owner);
        let pending = self
            .pending
            .iter()
            .filter(|(_, (owner, _))| is_asked(owner));
        let mut reply = format!("*{}|", pending.clone().count());
        for (id, (consumer, count)) in pending {
            let (id, consumer) = (format!("{id}-0"), char::from(*consumer));
            reply += &format!("*4|${}|{id}|$1|{consumer}|:0|:{count}|", id.len());
        }
        reply
    }
}

fn loaded(store: &Store) -> Store {
    let frozen = store.freeze();
    let mut loader = SnapshotLoader::new(
        SECRET,
        frozen.applied(),
        frozen.time_ms(),
        kv::Spill::in_memory(),
    );
    for block in frozen.blocks().map(Result::unwrap) {
        loader.block(&block).expect("our own block");
    }
    loader.finish()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn groups_are_as_the_model_says_also_behind_a_snapshot(
        commands in prop::collection::vec(command(), 1..60),
        loaded_behind in 0..60_usize,
    ) {
        let mut model = Model::default();
        let mut replica = Replica::with_secret(SECRET);
        let mut other = Replica::with_secret(SECRET);
        for replica in [&mut replica, &mut other] {
            replica.run("XGROUP CREATE s g 0 MKSTREAM");
        }
        for (number, command) in commands.iter().enumerate() {
            // Holding a frozen view forces copy-on-write.
            let _view = (number % 3 == 0).then(|| replica.store.freeze());
            for line in model.apply(command) {
                prop_assert_eq!(replica.run(&line), other.run(&line));
            }
            prop_assert_eq!(replica.run("XRANGE s - +"), model.entries());
            prop_assert_eq!(replica.run("XPENDING s g - + 10000"), model.pending(None));
            let of_one = replica.run("XPENDING s g - + 10000 a");
            let exists = !matches!(command, Command::RemoveConsumer(b'a'));
            if exists && of_one != "*0|" {
                prop_assert_eq!(of_one, model.pending(Some(b'a')));
            }
            if number == loaded_behind {
                other.store = loaded(&other.store);
            }
        }
        prop_assert_eq!(replica.store.state_hash(), other.store.state_hash());
        prop_assert_eq!(replica.store.rolling_hash(), other.store.rolling_hash());
        prop_assert_eq!(replica.run("XINFO STREAM s FULL"), other.run("XINFO STREAM s FULL"));
        replica.run("XGROUP DESTROY s g");
        replica.run("XGROUP CREATE s g 0");
        prop_assert_eq!(replica.run("XPENDING s g - + 10"), "*0|");
    }
}

#[test]
fn consumers_have_the_times_of_their_last_command_and_of_their_last_entry() {
    let mut replica = Replica::new();
    replica.time_ms = 1_000;
    replica.expect(&[
        ("XADD s 1-0 a 1", "$3|1-0|"),
        ("XGROUP CREATE s g 0", "+OK|"),
        ("XREADGROUP GROUP g c STREAMS s 0", "*1|*2|$1|s|*0|"),
        ("XGROUP CREATECONSUMER s g c", ":0|"),
    ]);
    let consumer = |idle: u64, inactive: i64, pending: u64| {
        let fields = "*1|*8|$4|name|$1|c|$7|pending|:";
        format!("{fields}{pending}|$4|idle|:{idle}|$8|inactive|:{inactive}|")
    };
    replica.advance(10);
    assert_eq!(replica.run("XINFO CONSUMERS s g"), consumer(10, -1, 0));
    replica.run("XREADGROUP GROUP g c STREAMS s >");
    replica.advance(5);
    assert_eq!(replica.run("XINFO CONSUMERS s g"), consumer(5, 5, 1));
    // An empty read still counts as seeing the consumer.
    replica.expect(&[("XREADGROUP GROUP g c STREAMS s >", "*-1|")]);
    replica.advance(1);
    assert_eq!(replica.run("XINFO CONSUMERS s g"), consumer(1, 6, 1));
    let full = replica.run("XINFO STREAM s FULL");
    let times = "$9|seen-time|:1015|$11|active-time|:1010|$9|pel-count|:1|$7|pending|*1|*3|$3|1-0|:1010|:1|";
    assert!(full.ends_with(times), "{full}");
    replica.expect(&[
        ("XPENDING s g IDLE 6 - + 1", "*1|*4|$3|1-0|$1|c|:6|:1|"),
        ("XPENDING s g IDLE 7 - + 1", "*0|"),
        ("XAUTOCLAIM s g d 7 0", "*3|$3|0-0|*0|*0|"),
        ("XCLAIM s g d 6 1-0 JUSTID IDLE 4", "*1|$3|1-0|"),
        ("XPENDING s g - + 1", "*1|*4|$3|1-0|$1|d|:4|:1|"),
    ]);
}

#[test]
fn watch_does_not_see_what_consumers_do() {
    let mut replica = Replica::new();
    replica.run("XADD s 1-0 a 1");
    replica.run("XGROUP CREATE s g 0");
    let version = replica.store.version(0, b"s");
    for line in [
        "XREADGROUP GROUP g c STREAMS s >",
        "XCLAIM s g d 0 1-0",
        "XACK s g 1-0",
    ] {
        replica.run(line);
        assert_eq!(replica.store.version(0, b"s"), version, "{line}");
    }
    replica.run("XGROUP SETID s g 0");
    assert_ne!(replica.store.version(0, b"s"), version);
}
