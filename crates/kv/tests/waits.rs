//! Waiting clients in the state machine: serving order, and delivery or return of elements.

use std::collections::BTreeMap;

use crate::support::spec_of;
use kv::{
    Effects, ReadOutcome, SnapshotLoader, Store, UnblockReply, WaitEvent, WaitId, WaitNote,
    WaitingClient,
};
use resp::{Encoder, Protocol};

/// The gateway that is told of its waits.
const OWN: u64 = 1;
const OTHER: u64 = 2;
const SECRET: [u8; 16] = *b"0123456789abcdef";

/// A replica, which is also the node of all clients of [`OWN`].
struct Replica {
    store: Store,
    index: u64,
    time_ms: u64,
    node: Node,
}

/// Clients by the name that a test gives them.
#[derive(Default)]
struct Node {
    clients: BTreeMap<WaitId, &'static str>,
    began: Option<WaitId>,
    /// Parcels that have not been taken.
    set_aside: Vec<WaitId>,
    dropped: Vec<(WaitId, Vec<u8>)>,
    unclaimed: Vec<Vec<u8>>,
    answers: Vec<String>,
}

impl Effects for Node {
    fn publish(&mut self, _: bool, _: &[u8], _: &[u8]) -> i64 {
        0
    }

    fn waiting_client(&self, gateway: u64, wait: WaitId) -> WaitingClient {
        match self.clients.contains_key(&wait) {
            _ if gateway != OWN => WaitingClient::Elsewhere,
            true => WaitingClient::Here(Protocol::Resp2),
            false => WaitingClient::Gone,
        }
    }

    fn wait_event(&mut self, gateway: u64, wait: WaitId, event: WaitEvent) {
        match event {
            WaitEvent::Began(_) => self.began = Some(wait),
            _ if gateway != OWN => {}
            WaitEvent::Answered(reply) => {
                let client = self.clients.remove(&wait).unwrap_or("nobody");
                let reply = String::from_utf8_lossy(&reply).replace("\r\n", "|");
                self.answers.push(format!("{client} {reply}"));
            }
            WaitEvent::Rejected(rejection) => {
                self.wait_event(gateway, wait, WaitEvent::Answered(rejection.reply()));
            }
            WaitEvent::SetAside => self.set_aside.push(wait),
            WaitEvent::Unclaimed(_, record) => self.unclaimed.push(record),
            WaitEvent::Dropped(record) => self.dropped.push((wait, record)),
        }
    }
}

impl Replica {
    fn new() -> Replica {
        let mut store = Store::new();
        store.bootstrap(SECRET);
        store.set_gateway(OWN);
        Replica {
            store,
            index: 0,
            time_ms: 1_000_000,
            node: Node::default(),
        }
    }

    fn entry(&mut self) {
        self.index += 1;
        self.store.begin_entry(self.index, self.time_ms);
        self.store.end_due_waits(&mut self.node);
    }

    /// Executes a command in the entry at hand.
    fn in_entry(&mut self, line: &str) -> String {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let spec = spec_of(&args);
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, Protocol::Resp2);
        if spec.is_write() {
            self.store.write(spec, 0, &args, &mut self.node, &mut out);
        } else {
            let env = kv::ReadEnv {
                wall_ms: 0,
                seed: 1,
            };
            let outcome = self.store.read(spec, 0, &args, &env, &mut out);
            assert_eq!(outcome, ReadOutcome::Done);
        }
        String::from_utf8_lossy(&reply).replace("\r\n", "|")
    }

    fn run(&mut self, line: &str) -> String {
        self.entry();
        self.in_entry(line)
    }

    /// Has a client of a node execute a command that waits.
    fn wait_at(&mut self, gateway: u64, client: &'static str, line: &str) -> WaitId {
        self.store.set_gateway(gateway);
        assert_eq!(self.run(line), "", "{line} waits");
        self.store.set_gateway(OWN);
        let wait = self.node.began.take().expect("it waits");
        if gateway == OWN {
            self.node.clients.insert(wait, client);
        }
        wait
    }

    fn wait(&mut self, client: &'static str, line: &str) -> WaitId {
        self.wait_at(OWN, client, line)
    }

    fn transaction(&mut self, lines: &[&str]) -> Vec<String> {
        self.entry();
        self.store.begin_transaction();
        let replies = lines.iter().map(|line| self.in_entry(line)).collect();
        self.store.end_transaction(&mut self.node);
        replies
    }

    fn note(&mut self, gateway: u64, note: WaitNote) -> String {
        self.entry();
        self.store.set_gateway(gateway);
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, Protocol::Resp2);
        self.store.apply_note(note, &mut self.node, &mut out);
        self.store.set_gateway(OWN);
        String::from_utf8_lossy(&reply).replace("\r\n", "|")
    }

    /// Takes all parcels, as a node with connected clients does. Returns the new answers.
    fn answers(&mut self) -> Vec<String> {
        for wait in std::mem::take(&mut self.node.set_aside) {
            self.note(OWN, WaitNote::Take(wait));
        }
        std::mem::take(&mut self.node.answers)
    }

    /// Replaces the state with one loaded from its snapshot.
    fn reload(&mut self) {
        let frozen = self.store.freeze();
        let (applied, time_ms) = (frozen.applied(), frozen.time_ms());
        let mut loader = SnapshotLoader::new(SECRET, applied, time_ms, kv::Spill::in_memory());
        for block in frozen.blocks().map(Result::unwrap) {
            loader.block(&block).expect("a block");
        }
        let mut store = loader.finish();
        store.set_feature_level(self.store.feature_level());
        assert_eq!(store.state_hash(), self.store.state_hash());
        assert_eq!(store.rolling_hash(), self.store.rolling_hash());
        self.store = store;
        self.store.set_gateway(OWN);
    }
}

#[test]
fn clients_are_served_in_the_order_in_which_they_began() {
    for reloads in [false, true] {
        let mut replica = Replica::new();
        replica.wait("a", "BLPOP list 0");
        replica.wait("b", "BRPOP other list 0");
        replica.wait("c", "BLMPOP 0 2 list other LEFT COUNT 2");
        if reloads {
            replica.reload();
        }
        assert_eq!(replica.run("RPUSH list 1 2 3 4 5"), ":5|");
        assert_eq!(replica.run("LRANGE list 0 -1"), "*1|$1|4|");
        let expected = [
            "a *2|$4|list|$1|1|",
            "b *2|$4|list|$1|5|",
            "c *2|$4|list|*2|$1|2|$1|3|",
        ];
        if reloads {
            replica.reload();
        }
        assert_eq!(replica.answers(), expected);
        assert_eq!(replica.store.waiting_gateways().count(), 0);
        assert_eq!(
            replica.store.total_key_count(),
            1,
            "nothing is left of them"
        );
    }
}

#[test]
fn a_command_with_data_does_not_wait() {
    let mut replica = Replica::new();
    replica.run("RPUSH list 1 2 3 4");
    assert_eq!(replica.run("BLPOP none list 0"), "*2|$4|list|$1|1|");
    assert_eq!(replica.run("BRPOP none list 0"), "*2|$4|list|$1|4|");
    assert_eq!(replica.run("BLMOVE list to LEFT RIGHT 0"), "$1|2|");
    assert_eq!(replica.run("BRPOPLPUSH list to 0"), "$1|3|");
    assert_eq!(replica.run("LRANGE to 0 -1"), "*2|$1|3|$1|2|");
    assert_eq!(
        replica.run("BLMPOP 0 1 to RIGHT COUNT 5"),
        "*2|$2|to|*2|$1|2|$1|3|"
    );
}

#[test]
fn a_transaction_that_leaves_nothing_wakes_nobody() {
    let mut replica = Replica::new();
    replica.wait("a", "BLPOP list 0");
    replica.transaction(&["LPUSH list 1", "DEL list"]);
    replica.transaction(&["LPUSH list 1", "SET list text"]);
    assert!(replica.answers().is_empty());
    let replies = replica.transaction(&["DEL list", "RPUSH list 1 2", "LLEN list"]);
    assert_eq!(replies[2], ":2|", "within a transaction nobody is served");
    assert_eq!(replica.answers(), ["a *2|$4|list|$1|1|"]);
}

#[test]
fn nothing_waits_in_a_transaction() {
    let mut replica = Replica::new();
    let replies = replica.transaction(&[
        "BLPOP a 0",
        "BRPOP a 0",
        "BLMOVE a b LEFT LEFT 0",
        "BRPOPLPUSH a b 0",
        "BLMPOP 0 1 a LEFT",
    ]);
    assert_eq!(replies, ["*-1|", "*-1|", "$-1|", "$-1|", "*-1|"]);
    assert_eq!(replica.store.total_key_count(), 0);
}

#[test]
fn the_first_named_key_with_data_is_taken() {
    let mut replica = Replica::new();
    replica.wait("a", "BLPOP first second 0");
    replica.transaction(&["RPUSH second 2", "RPUSH first 1"]);
    assert_eq!(replica.answers(), ["a *2|$5|first|$1|1|"]);
    assert_eq!(replica.run("LLEN second"), ":1|");
}

#[test]
fn a_client_of_two_keys_overtakes_nobody() {
    let mut replica = Replica::new();
    replica.wait("a", "BLPOP first 0");
    replica.wait("b", "BLPOP first second 0");
    replica.transaction(&["RPUSH second 2", "RPUSH first 1"]);
    assert_eq!(
        replica.answers(),
        ["a *2|$5|first|$1|1|", "b *2|$6|second|$1|2|"]
    );
}

#[test]
fn a_key_that_is_named_twice_counts_once() {
    let mut replica = Replica::new();
    replica.wait("a", "BLPOP list list 0");
    replica.run("RPUSH list 1 2");
    assert_eq!(replica.answers(), ["a *2|$4|list|$1|1|"]);
    assert_eq!(replica.run("LLEN list"), ":1|");
}

#[test]
fn moves_wake_those_who_wait_for_their_destination() {
    let mut replica = Replica::new();
    replica.wait("a", "BRPOPLPUSH one two 0");
    replica.wait("b", "BLMOVE two three LEFT RIGHT 0");
    replica.wait("c", "BLPOP three 0");
    replica.run("LPUSH one x");
    assert_eq!(
        replica.answers(),
        ["a $1|x|", "b $1|x|", "c *2|$5|three|$1|x|"]
    );
    assert_eq!(replica.store.total_key_count(), 0);
}

#[test]
fn an_element_moves_back_if_its_client_is_gone() {
    let mut replica = Replica::new();
    replica.run("RPUSH active old");
    for client in ["a", "b", "c"] {
        replica.wait_at(OWN + 1, client, "BLMOVE jobs active LEFT RIGHT 0");
    }
    replica.run("RPUSH jobs 1 2 3 4");
    // An element that somebody else has taken must not come back.
    assert_eq!(replica.run("LREM active 1 2"), ":1|");
    replica.reload();
    replica.note(OWN, WaitNote::Gone(OWN + 1, 1));
    assert_eq!(replica.run("LRANGE jobs 0 -1"), "*3|$1|1|$1|3|$1|4|");
    assert_eq!(replica.run("LRANGE active 0 -1"), "*1|$3|old|");
}

#[test]
fn moves_in_a_circle_end() {
    let mut replica = Replica::new();
    replica.wait("a", "BRPOPLPUSH one two 0");
    replica.wait("b", "BRPOPLPUSH two one 0");
    replica.wait("c", "BRPOPLPUSH self self 0");
    replica.run("LPUSH one x");
    replica.run("LPUSH self y");
    assert_eq!(replica.answers(), ["a $1|x|", "b $1|x|", "c $1|y|"]);
    assert_eq!(replica.run("LRANGE one 0 -1"), "*1|$1|x|");
    assert_eq!(replica.run("LRANGE self 0 -1"), "*1|$1|y|");
}

#[test]
fn a_move_to_a_wrong_type_fails_and_leaves_its_element_to_the_next() {
    let mut replica = Replica::new();
    replica.run("SET text x");
    replica.wait("a", "BLMOVE list text LEFT LEFT 0");
    replica.wait("b", "BLPOP list 0");
    replica.run("RPUSH list 1");
    let wrong = "a -WRONGTYPE Operation against a key holding the wrong kind of value|";
    assert_eq!(replica.answers(), [wrong, "b *2|$4|list|$1|1|"]);
}

#[test]
fn a_key_of_another_type_is_no_error_for_those_who_wait() {
    let mut replica = Replica::new();
    replica.wait("a", "BLPOP text list 0");
    replica.run("SET text x");
    assert!(replica.answers().is_empty());
    replica.run("RPUSH list 1");
    assert_eq!(replica.answers(), ["a *2|$4|list|$1|1|"]);
}

#[test]
fn every_way_to_make_a_list_wakes() {
    let ways: [&[&str]; 6] = [
        &["RPUSH other 1", "RENAME other list"],
        &["RPUSH other 1", "RENAMENX other list"],
        &["RPUSH other 1", "COPY other list"],
        &["RPUSH other 1", "LMOVE other list LEFT LEFT"],
        &["RPUSH other 1", "RPOPLPUSH other list"],
        &["EVAL return(redis.call('rpush','list',1)) 0"],
    ];
    for way in ways {
        let mut replica = Replica::new();
        replica.wait("a", "BLPOP list 0");
        for line in way {
            replica.run(line);
        }
        assert_eq!(replica.answers(), ["a *2|$4|list|$1|1|"], "{way:?}");
    }
}

#[test]
fn swapped_databases_wake() {
    let mut replica = Replica::new();
    replica.run("RPUSH list 1");
    replica.run("MOVE list 3");
    replica.wait("a", "BLPOP list 0");
    replica.run("SWAPDB 0 3");
    assert_eq!(replica.answers(), ["a *2|$4|list|$1|1|"]);
}

#[test]
fn a_time_is_over_by_log_time_and_never_for_ever() {
    let mut replica = Replica::new();
    let start = replica.time_ms;
    replica.wait("b", "BLPOP list 0.5");
    replica.wait("a", "BLPOP list 0.001");
    replica.wait("c", "BLMOVE list to LEFT LEFT 0.001");
    replica.wait("d", "BLPOP list 0");
    assert_eq!(replica.store.next_wait_end(), Some(start + 1));
    replica.entry();
    assert!(replica.answers().is_empty(), "not early");
    replica.time_ms += 1;
    replica.entry();
    assert_eq!(replica.answers(), ["a *-1|", "c *-1|"]);
    replica.time_ms = start + 500;
    // Timeouts are processed before the entry's commands.
    replica.run("RPUSH list 1");
    assert_eq!(replica.answers(), ["b *-1|", "d *2|$4|list|$1|1|"]);
    assert_eq!(replica.store.next_wait_end(), None);
}

#[test]
fn elements_of_a_client_that_has_left_go_back_and_to_the_next() {
    let mut replica = Replica::new();
    let wait = replica.wait("a", "BLMPOP 0 1 list RIGHT COUNT 2");
    replica.run("RPUSH list 1 2 3");
    replica.node.clients.clear();
    replica.node.set_aside.clear();
    replica.wait("b", "BLPOP none 0");
    replica.note(OTHER, WaitNote::Forget(wait));
    assert_eq!(
        replica.run("LLEN list"),
        ":1|",
        "only its own node may say so"
    );
    replica.note(OWN, WaitNote::Forget(wait));
    assert_eq!(replica.run("LRANGE list 0 -1"), "*3|$1|1|$1|2|$1|3|");
    replica.note(OWN, WaitNote::Take(wait));
    assert!(replica.answers().is_empty());
}

#[test]
fn elements_that_nobody_has_taken_when_they_were_handed_out_can_be_returned() {
    let mut replica = Replica::new();
    let wait = replica.wait("a", "BLPOP list 0");
    replica.run("RPUSH list 1 2");
    replica.node.clients.clear();
    replica.note(OWN, WaitNote::Take(wait));
    let record = replica.node.unclaimed.pop().expect("its client is gone");
    replica.note(OWN, WaitNote::Return(None, record));
    assert_eq!(replica.run("LRANGE list 0 -1"), "*2|$1|1|$1|2|");
}

#[test]
fn a_dead_node_swallows_nothing_and_its_jobs_go_to_others_in_order() {
    let mut replica = Replica::new();
    for _ in 0..100 {
        replica.wait_at(OTHER, "", "BLPOP list 0");
    }
    replica.wait("a", "BLPOP list 0");
    let elements: Vec<String> = (0..50).map(|number| number.to_string()).collect();
    replica.run(&format!("RPUSH list {}", elements.join(" ")));
    assert_eq!(replica.run("EXISTS list"), ":0|");
    replica.reload();
    replica.note(OWN, WaitNote::Gone(OTHER, 1));
    assert_eq!(replica.answers(), ["a *2|$4|list|$1|0|"]);
    let left = replica.run("LRANGE list 0 -1");
    let left: Vec<&str> = left.split('|').skip(2).step_by(2).collect();
    assert_eq!(left, &elements[1..]);
    assert_eq!(replica.store.waiting_gateways().count(), 0);
}

#[test]
fn a_node_that_was_only_cut_off_puts_its_clients_in_their_old_places() {
    let mut replica = Replica::new();
    replica.wait("a", "BLPOP list 0");
    replica.wait("b", "BLPOP list 10");
    replica.wait_at(OTHER, "", "BLPOP list 0");
    replica.run("RPUSH list 1");
    replica.note(OTHER, WaitNote::Gone(OWN, 1));
    assert_eq!(
        replica.run("EXISTS list"),
        ":0|",
        "the other node's client has it"
    );
    assert_eq!(replica.node.dropped.len(), 2);
    for (wait, record) in std::mem::take(&mut replica.node.dropped) {
        replica.note(OWN, WaitNote::Renew(wait, record.clone()));
        replica.note(OWN, WaitNote::Renew(wait, record));
    }
    replica.wait("c", "BLPOP list 0");
    replica.node.set_aside.clear();
    replica.run("RPUSH list 2 3 4");
    assert_eq!(
        replica.answers(),
        [
            "a *2|$4|list|$1|2|",
            "b *2|$4|list|$1|3|",
            "c *2|$4|list|$1|4|"
        ]
    );
}

#[test]
fn dropped_waits_stay_from_level_3_until_they_are_settled() {
    for (level, kept) in [(2, 0), (3, 4)] {
        let mut replica = Replica::new();
        replica.store.set_feature_level(level);
        let waits = ["a", "b", "c"].map(|client| replica.wait(client, "BLPOP list 0"));
        replica.wait_at(OTHER, "", "BLPOP list 0");
        replica.note(OTHER, WaitNote::Gone(OWN, 1));
        replica.note(OWN, WaitNote::Gone(OTHER, 1));
        replica.reload();
        replica.note(OTHER, WaitNote::Discard(waits[0]));
        assert_eq!(replica.store.total_key_count(), kept);
        replica.note(OWN, WaitNote::Discard(waits[0]));
        replica.note(OWN, WaitNote::Removed(OTHER));
        assert_eq!(replica.store.total_key_count(), kept / 2);
        replica.store.forget_gateway(OWN, &mut replica.node);
        assert_eq!(replica.store.total_key_count(), 0);
        assert_eq!(replica.store.dropped_gateways().count(), 0);
    }
}

#[test]
fn without_confirmation_the_push_answers_the_client() {
    let mut replica = Replica::new();
    let set = "QUORATE SET confirm-blocking-pops no";
    replica.store.set_feature_level(2);
    assert!(replica.run(set).contains("needs feature level 3"));
    assert_eq!(replica.store.total_key_count(), 0);
    replica.store.set_feature_level(3);
    assert_eq!(replica.run(set), "+OK|");
    replica.wait("a", "BLPOP list 0");
    replica.wait("b", "BLMOVE list to LEFT LEFT 0");
    let left = replica.wait("c", "BLPOP list 0");
    replica.node.clients.remove(&left);
    replica.reload();
    replica.run("RPUSH list 1 2 3");
    assert_eq!(replica.node.answers, ["a *2|$4|list|$1|1|", "b $1|2|"]);
    assert_eq!(replica.store.waiting_gateways().count(), 0);
    let record = replica.node.unclaimed.pop().expect("its client is gone");
    replica.note(OWN, WaitNote::Return(None, record));
    assert_eq!(replica.run("LRANGE list 0 -1"), "*1|$1|3|");
}

#[test]
fn a_stored_no_ends_with_the_level_of_confirmed_pops() {
    let mut replica = Replica::new();
    let set = "QUORATE SET confirm-blocking-pops no";
    replica.store.set_feature_level(levels::CONFIRMED_POPS - 1);
    assert_eq!(replica.run(set), "+OK|");
    replica.store.set_feature_level(levels::CONFIRMED_POPS);
    assert!(replica.run(set).contains("can no longer be changed"));
    replica.wait("a", "BLPOP list 0");
    replica.run("RPUSH list 1");
    assert_eq!(replica.store.waiting_gateways().count(), 1);
}

#[test]
fn a_client_is_unblocked_unless_something_came_first() {
    let mut replica = Replica::new();
    let first = replica.wait("a", "BLPOP list 0");
    let second = replica.wait("b", "BLPOP list 0");
    let third = replica.wait("c", "BLPOP list 0");
    let unblock = WaitNote::Unblock;
    assert_eq!(
        replica.note(OWN, unblock(first, UnblockReply::Timeout)),
        ":1|"
    );
    assert_eq!(
        replica.note(OWN, unblock(first, UnblockReply::Timeout)),
        ":0|"
    );
    assert_eq!(
        replica.note(OWN, unblock(second, UnblockReply::Error)),
        ":1|"
    );
    replica.run("RPUSH list 1");
    assert_eq!(
        replica.note(OWN, unblock(third, UnblockReply::Error)),
        ":0|"
    );
    let error = "b -UNBLOCKED client unblocked via CLIENT UNBLOCK|";
    assert_eq!(replica.answers(), ["a *-1|", error, "c *2|$4|list|$1|1|"]);
}

#[test]
fn what_a_client_waited_for_has_a_version_of_its_own() {
    let mut replica = Replica::new();
    replica.run("RPUSH to 0");
    let before = replica.store.version(0, b"to");
    replica.wait("a", "BLMOVE list to LEFT LEFT 0");
    assert_eq!(
        replica.store.version(0, b"to"),
        before,
        "waiting changes nothing"
    );
    replica.run("RPUSH list 1");
    assert!(replica.store.version(0, b"to") > before);
}

#[test]
fn notes_of_any_bytes_do_no_harm() {
    let mut replica = Replica::new();
    replica.wait("a", "BLMPOP 0 2 list other LEFT COUNT 2");
    replica.run("RPUSH list 1 2");
    let wait = replica.node.set_aside[0];
    replica.node.clients.clear();
    replica.note(OWN, WaitNote::Take(wait));
    let record = replica.node.unclaimed.pop().expect("its client is gone");
    for length in 0..record.len() {
        replica.note(OWN, WaitNote::Return(None, record[..length].to_vec()));
    }
    for at in 0..record.len() {
        for byte in [0, 1, 0x7F, 0xFF] {
            let mut damaged = record.clone();
            damaged[at] = byte;
            replica.note(OWN, WaitNote::Return(None, damaged.clone()));
            replica.note(OWN, WaitNote::Renew(WaitId(at as u64), damaged));
        }
    }
    replica.reload();
}

#[test]
fn members_of_sorted_sets_are_waited_for_as_elements_are() {
    let mut replica = Replica::new();
    replica.wait("a", "BZPOPMIN key 0");
    replica.wait("b", "BLPOP key 0");
    replica.wait("c", "BZMPOP 0 1 key MAX COUNT 2");
    replica.wait("d", "BZPOPMAX key 0");
    replica.run("ZADD key 1 one 2 two 3 three 4 four");
    replica.reload();
    assert_eq!(
        replica.answers(),
        [
            "a *3|$3|key|$3|one|$1|1|",
            "c *2|$3|key|*2|*2|$4|four|$1|4|*2|$5|three|$1|3|",
            "d *3|$3|key|$3|two|$1|2|",
        ]
    );
    replica.run("RPUSH key x");
    assert_eq!(replica.answers(), ["b *2|$3|key|$1|x|"]);
}

#[test]
fn members_go_back_unless_they_were_added_again() {
    let mut replica = Replica::new();
    let wait = replica.wait("a", "BZMPOP 0 1 key MIN COUNT 3");
    replica.run("ZADD key 1 one 2.5 two");
    replica.run("ZADD key 7 one");
    replica.node.set_aside.clear();
    replica.note(OWN, WaitNote::Forget(wait));
    let left = replica.run("ZRANGE key 0 -1 WITHSCORES");
    assert_eq!(left, "*4|$3|two|$3|2.5|$3|one|$1|7|");
}

const READ_GROUP: &str = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >";

#[test]
fn a_consumer_gets_the_next_entry_and_it_is_pending_for_it() {
    let mut replica = Replica::new();
    replica.run("XGROUP CREATE s g $ MKSTREAM");
    replica.wait("a", READ_GROUP);
    replica.wait("b", "XREADGROUP GROUP g d BLOCK 0 NOACK STREAMS s >");
    replica.run("XADD s 1-1 f v");
    assert_eq!(
        replica.answers(),
        ["a *1|*2|$1|s|*1|*2|$3|1-1|*2|$1|f|$1|v|"]
    );
    replica.run("XADD s 2-1 f v");
    assert_eq!(
        replica.answers(),
        ["b *1|*2|$1|s|*1|*2|$3|2-1|*2|$1|f|$1|v|"]
    );
    assert_eq!(
        replica.run("XPENDING s g"),
        "*4|:1|$3|1-1|$3|1-1|*1|*2|$1|c|$1|1|"
    );
}

#[test]
fn a_consumer_hears_that_its_stream_or_group_is_gone() {
    let missing =
        "a -NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option|";
    let wrong_type = "a -WRONGTYPE Operation against a key holding the wrong kind of value|";
    // The replies of feature level 4.
    let gone = "a -UNBLOCKED the stream key no longer exists|";
    let no_group = "a -NOGROUP the consumer group this client was blocked on no longer exists|";
    let ways = [
        ("DEL s", [gone, missing]),
        ("FLUSHALL", [gone, missing]),
        ("RENAME s t", [gone, missing]),
        ("SET s x", [gone, wrong_type]),
        ("SWAPDB 0 1", [gone, missing]),
        ("XGROUP DESTROY s g", [no_group, missing]),
    ];
    for (way, replies) in ways {
        for (level, reply) in (4..).zip(replies) {
            let mut replica = Replica::new();
            replica.store.set_feature_level(level);
            replica.run("XGROUP CREATE s g $ MKSTREAM");
            replica.wait("a", READ_GROUP);
            replica.run(way);
            assert_eq!(replica.answers(), [reply], "{way}");
        }
    }
    let mut replica = Replica::new();
    replica.run("XGROUP CREATE s g $ MKSTREAM");
    replica.run("PEXPIRE s 10");
    replica.wait("a", READ_GROUP);
    replica.time_ms += 10;
    replica.entry();
    assert_eq!(replica.answers(), [missing]);
}

/// Returns the answer to a client that claims the entry 1-1.
fn claimed(client: &str, idle_ms: u64, deliveries: u64) -> String {
    format!("{client} *1|*2|$1|s|*1|*4|$3|1-1|*2|$1|f|$1|v|:{idle_ms}|:{deliveries}|")
}

#[test]
fn waiting_consumers_claim_an_entry_in_turn_when_it_becomes_idle() {
    for reloads in [false, true] {
        let mut replica = Replica::new();
        replica.run("XGROUP CREATE s g $ MKSTREAM");
        for client in ["a", "b", "c"] {
            replica.wait(
                client,
                &format!("XREADGROUP GROUP g {client} BLOCK 0 CLAIM 500 STREAMS s >"),
            );
        }
        replica.time_ms += 200;
        replica.run("XADD s 1-1 f v");
        assert_eq!(replica.answers(), [claimed("a", 0, 0)]);
        // Time passes only as the store asks for it.
        let mut answers = Vec::new();
        for _ in 0..10 {
            if reloads {
                replica.reload();
            }
            replica.time_ms = replica.store.next_wait_end().unwrap_or(replica.time_ms);
            replica.entry();
            answers.extend(replica.answers());
        }
        assert_eq!(answers, [claimed("b", 500, 1), claimed("c", 500, 2)]);
        assert_eq!(replica.store.next_wait_end(), None);
    }
}

#[test]
fn a_released_entry_goes_at_once_to_a_consumer_that_claims() {
    for (line, idle_ms) in [
        ("XNACK s g FAIL IDS 1 1-1", 1_000_000),
        ("XCLAIM s g c 0 1-1 IDLE 9000 JUSTID", 9_000),
    ] {
        let mut replica = Replica::new();
        replica.run("XGROUP CREATE s g $ MKSTREAM");
        replica.run("XADD s 1-1 f v");
        replica.run("XREADGROUP GROUP g c STREAMS s >");
        replica.wait("a", READ_GROUP);
        replica.wait("b", "XREADGROUP GROUP g b BLOCK 0 CLAIM 5000 STREAMS s >");
        replica.run(line);
        assert_eq!(replica.answers(), [claimed("b", idle_ms, 1)], "{line}");
    }
}
