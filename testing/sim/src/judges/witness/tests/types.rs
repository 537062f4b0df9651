//! Made-up runs with waiting clients, scans and scripts.

use kv::{PopId, WAIT_NOTE, WaitId, WaitNote};

use super::*;
use crate::clients::script;

impl Story {
    /// A client begins to wait. Returns its operation and its wait.
    fn wait(&mut self, client: u32, line: &str) -> (usize, WaitId) {
        let op = self.ask(client, line);
        (op, WaitId((self.log(client.into(), &[line]) << 20) + 1))
    }

    /// Answers a waiting client after the last entry.
    fn wake(&mut self, op: usize, reply: &str) {
        self.answer(op, reply, (self.log.len() as u64, Moment::AFTER_ENTRY));
    }

    fn note(&mut self, node: u64, note: &WaitNote) {
        self.log_command(node, WAIT_NOTE, &note.to_args());
    }

    pub(super) fn log_command(&mut self, node: u64, id: CommandId, args: &[Vec<u8>]) -> u64 {
        self.sequences[node as usize] += 1;
        let args = args.iter().map(Vec::as_slice).collect();
        let commands = vec![LoggedCommand { id, db: 0, args }];
        let batch = Batch {
            gateway: NodeId(node),
            incarnation: 1,
            sequence: self.sequences[node as usize],
            records: vec![BatchRecord {
                watches: None,
                commands,
            }],
        };
        self.log.push((1_000 + self.now, batch.encode().into()));
        self.log.len() as u64
    }
}

#[test]
fn the_oldest_wait_gets_the_element() {
    let served = |client: usize| {
        let mut story = Story::default();
        let (op, wait) = [1, 2].map(|client| story.wait(client, "BLPOP q 0"))[client - 1];
        story.put(3, "RPUSH q a", "1");
        story.note(client as u64, &WaitNote::Take(wait));
        story.wake(op, "[q a]");
        story
    };
    served(1).passes();
    served(2).breaks("first come first served", "still waits");
}

#[test]
fn a_wait_ends_with_the_first_entry_that_has_its_time() {
    let ended_after = |ms| {
        let mut story = Story::default();
        let (op, _) = story.wait(1, "BLPOP q 0.5");
        story.now += ms;
        story.log(2, &[]);
        story.wake(op, "nil");
        story
    };
    ended_after(500).passes();
    ended_after(499).breaks("no early time-out", "still waits");
}

#[test]
fn an_element_for_a_client_that_left_goes_back_once() {
    let mut story = Story::default();
    let (op, wait) = story.wait(1, "BLPOP q 0");
    story.put(2, "RPUSH q a", "1");
    story.end(op, Outcome::Unknown("gone".into()), None);
    story.note(1, &WaitNote::Take(wait));
    story.note(1, &WaitNote::Forget(wait));
    story.put(1, "SET k 1", "OK");
    story.passes();
    story.put(1, "SET k 2", "OK");
    story.breaks("nothing lost", "and kept it");
    story.by_snapshot = true;
    story.breaks("nothing lost", "and kept it");
    let back = return_note("BLPOP q 0 a");
    story.note(1, &back);
    story.read(2, "LRANGE q 0 -1", "[a]");
    story.passes();
    story.note(1, &back);
    story.breaks("nothing twice", "returned before");
}

#[test]
fn a_returned_element_is_matched_by_its_whole_command() {
    let mut story = Story::default();
    let lines = ["BRPOPLPUSH q q 0", "BLPOP q 0"];
    let waits = lines.map(|line| {
        let (op, wait) = story.wait(1, line);
        story.end(op, Outcome::Unknown("gone".into()), None);
        wait
    });
    story.put(2, "RPUSH q a", "1");
    for wait in waits {
        story.note(1, &WaitNote::Take(wait));
    }
    for line in lines {
        story.note(1, &return_note(&format!("{line} a")));
    }
    story.read(2, "LRANGE q 0 -1", "[a]");
    story.passes();
}

#[test]
fn an_unsent_pop_goes_back_once_unless_its_node_cannot_know_of_it() {
    let (mut story, node) = (Story::default(), NodeId(1));
    story.put(2, "RPUSH q a", "1");
    let (op, id) = story.wait(1, "BLPOP q 0");
    story.end(op, Outcome::Unknown("killed".into()), None);
    story.passes();
    story.excuses.note_settled(node, 2, 9);
    story.excuses.note_start_without_receipt(node, 1);
    story.excuses.note_snapshot(node, 2, 1);
    story.breaks("nothing lost", "neither sent nor returned");

    let (mut rebooted, mut skipped) = (story.clone(), story.clone());
    rebooted.excuses.note_start_without_receipt(node, 2);
    rebooted.passes();
    skipped.excuses.note_snapshot(node, 2, 9);
    skipped.passes();

    let back = WaitNote::Return(Some(PopId(id.0)), Vec::new());
    story.note(1, &back);
    story.read(2, "LRANGE q 0 -1", "[a]");
    story.passes();
    story.note(1, &back);
    story.breaks("nothing twice", "returned before");
}

/// Builds a note whose record holds these words: a command and its element.
fn return_note(words: &str) -> WaitNote {
    let field = |word: &str| [&(word.len() as u32).to_le_bytes()[..], word.as_bytes()].concat();
    WaitNote::Return(None, words.split(' ').flat_map(field).collect())
}

#[test]
fn only_a_snapshot_delays_the_reply_to_a_claim() {
    let mut story = Story::default();
    let (op, wait) = story.wait(1, "BLPOP q 0");
    story.put(2, "RPUSH q a", "1");
    story.note(1, &WaitNote::Take(wait));
    story.put(2, "SET k 1", "OK");
    story.wake(op, "[q a]");
    story.breaks("wrong reply", "does not wait there");
    story.by_snapshot = true;
    story.passes();
}

#[test]
fn a_wait_of_a_node_that_seemed_dead_is_renewed_once() {
    let mut story = Story::default();
    let (op, wait) = story.wait(1, "BRPOPLPUSH q done 0");
    story.note(2, &WaitNote::Gone(1, 1));
    story.put(2, "RPUSH q a b", "2");
    story.read(2, "LLEN q", "2");
    story.note(1, &WaitNote::Renew(wait, Vec::new()));
    story.note(1, &WaitNote::Take(wait));
    story.wake(op, "b");
    story.passes();
    story.note(1, &WaitNote::Renew(wait, Vec::new()));
    story.breaks("nothing twice", "renews");
}

#[test]
fn a_scan_shows_every_member_that_stays() {
    let ended_with = |page| {
        let mut story = Story::default();
        story.put(1, "SADD s a b c", "3");
        story.read(1, "SSCAN s 0", "[7 b]");
        story.put(1, "SREM s a", "1");
        story.put(1, "SADD s d", "1");
        story.read(2, "SSCAN s 7", page);
        story
    };
    ended_with("[0 c]").passes();
    ended_with("[0 d]").breaks("complete scan", "missed c");
    ended_with("[0 c a]").breaks("wrong read", "SSCAN");
}

#[test]
fn a_script_takes_effect_whole_or_not_at_all() {
    let run = |turns, told: Option<&str>, afterwards| {
        let mut story = Story::default();
        story.log(1, &["QUORATE SET script-steps-max 1000"]);
        let line = "SET a x; GET a; SET b y";
        let op = story.ask(1, line);
        let index = story.log_command(1, CommandId(1), &script::encode(&commands(line), turns));
        match told {
            Some(told) => story.answer(op, told, (index, 0)),
            None => story.fail(op, limits::STOPPED, index, &limits::stopped(0)),
        }
        story.read(2, "GET a; GET b", afterwards);
        story
    };
    run(1, Some("OK; x; OK"), "x; y").passes();
    run(1, Some("OK; nil; OK"), "x; y").breaks("wrong read", "GET a");
    run(1, None, "x; y").breaks("budget", "far below");
    run(2_000, None, "nil; nil").passes();
    run(2_000, None, "nil; y").breaks("wrong read", "GET b");
    run(2_000, Some("OK; x; OK"), "x; y").breaks("budget", "not stopped");
}
