//! Reads over several shards, which borrow nothing, and the setting `split-commands`.

use super::Shards;
use super::loans::{RECALL, RECALLED};
use super::plain::{Plain, key_of, lines};
use crate::common::TICK_MS;

/// The reader's group. The keys of a [`Race`] are in the other two.
const READER: usize = 3;

/// The first and the last byte of a message from a relay to an endpoint.
const FOR_ENDPOINT: u8 = 1;
const FOR_RELAY: u8 = 1;

/// The time in which an idle key goes home.
const RETURN_MS: u64 = 1_150;

pub(super) fn loan_count(shards: &mut Shards) -> u64 {
    let nodes = shards.groups.iter().flat_map(|world| &world.nodes);
    let replicas = nodes.filter_map(|node| node.replica.as_ref());
    replicas
        .map(|it| it.store().loan_figures().begun_count)
        .sum()
}

/// Three shards, in which the messages of the reader's relay wait until the test lets them pass.
struct Race {
    shards: Shards,
    reader: Plain,
    writer: Plain,
    /// A key of the first shard, and one of the second. A text names them `#` and `%`.
    keys: [String; 2],
    held: Vec<(u64, String, Vec<u8>)>,
    reply_count: usize,
}

impl Race {
    fn new(node_count: u64) -> Race {
        let mut shards = Shards::resting(3, node_count);
        let mut race = Race {
            reader: Plain::new(&mut shards, READER),
            writer: Plain::new(&mut shards, 1),
            keys: [1, 2].map(|group| key_of(&mut shards, group)),
            shards,
            held: Vec::new(),
            reply_count: 0,
        };
        assert_eq!(race.read("MGET # %"), "[nil nil]");
        race
    }

    fn fill(&self, text: &str) -> String {
        text.replace('#', &self.keys[0]).replace('%', &self.keys[1])
    }

    fn tick(&mut self) {
        let links = &mut self.shards.group(READER).links;
        self.held
            .extend(links.extract_if(.., |it| matches!(it.2[..], [FOR_ENDPOINT, .., FOR_RELAY])));
        self.shards.run_ms(TICK_MS);
    }

    /// Runs some commands to their end, one after the other. The word `wait` lets lent keys go home.
    fn write(&mut self, text: &str) {
        for line in self.fill(text).split(';') {
            if line == "wait" {
                (0..RETURN_MS / TICK_MS).for_each(|_| self.tick());
                continue;
            }
            self.writer.send(&mut self.shards, line);
            let reply = (0..200).find_map(|_| {
                self.tick();
                self.shards.group(1).replies(self.writer.1).pop()
            });
            let is_expected = |reply: &str| match line {
                RECALL => reply == RECALLED,
                _ => !reply.starts_with('-'),
            };
            assert!(
                reply.as_deref().is_some_and(is_expected),
                "{line}: {reply:?}"
            );
        }
    }

    fn begin(&mut self, text: &str) {
        let text = self.fill(text);
        self.reply_count = text.split(';').count();
        self.reader.send(&mut self.shards, &text);
        self.shards.group(READER).settle();
    }

    /// Lets a shard answer what the reader has sent to it so far.
    fn pass(&mut self, group: usize) {
        self.tick();
        let host = format!("127.0.0.{group}:");
        let due = Vec::from_iter(self.held.extract_if(.., |it| it.1.starts_with(&host)));
        for (sender, address, bytes) in due {
            self.shards.deliver((READER, sender), address, bytes);
        }
        (0..3).for_each(|_| self.tick());
    }

    /// Lets all messages pass, and returns the reader's last reply.
    fn end(&mut self) -> String {
        self.shards
            .group(READER)
            .links
            .splice(..0, self.held.drain(..));
        let replies =
            Vec::from_iter((0..self.reply_count).map(|_| self.reader.reply(&mut self.shards)));
        replies.last().cloned().expect("a reply")
    }

    fn read(&mut self, text: &str) -> String {
        self.begin(text);
        self.end()
    }

    /// Runs a read with writes before its second and third visit to a shard, and before its last.
    fn run(&mut self, read: &str, groups: [usize; 4], writes: [&str; 3]) -> String {
        self.begin(read);
        self.pass(groups[0]);
        for (group, text) in groups[1..].iter().zip(writes) {
            if !text.is_empty() {
                self.write(text);
            }
            self.pass(*group);
        }
        self.end()
    }

    /// Runs a read with every choice of steps between its visits. The steps alternate, and each undoes the other.
    fn run_all(&mut self, read: &str, steps: [&str; 2], allowed: &[&str]) {
        let mut count = 0;
        for groups in [[1, 2, 1, 2], [2, 1, 2, 1], [1, 2, 2, 1], [2, 1, 1, 2]] {
            for choice in 0..16 {
                let [first, writes @ ..] = [1, 2, 4, 8].map(|bit| {
                    count += usize::from(choice & bit != 0);
                    if choice & bit != 0 {
                        steps[(count + 1) % 2]
                    } else {
                        ""
                    }
                });
                if !first.is_empty() {
                    self.write(first);
                }
                let reply = self.run(read, groups, writes);
                assert!(allowed.contains(&&*reply), "{groups:?} {writes:?}: {reply}");
            }
        }
    }
}

#[test]
fn reads_of_any_keys_begin_no_loan() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 2);
    (0..30).for_each(|at| _ = plain.ask(&mut shards, &format!("SET k{at} {at}")));
    let keys = lines(32, |at| format!("k{}", 31 - at)).replace(';', " ");
    let values = lines(30, |at| (29 - at).to_string()).replace(';', " ");
    let text = format!("MGET {keys} k7;EXISTS {keys} k7;TOUCH {keys}");
    assert_eq!(
        plain.ask(&mut shards, &text),
        format!("[nil nil {values} 7];31;30")
    );
    let reads = lines(30, |at| format!("GET k{}", 29 - at));
    let reply = plain.ask(&mut shards, &format!("MULTI;{reads};PING;LLEN k3;EXEC"));
    assert!(
        reply.contains(&format!(";[{values} PONG -WRONGTYPE")),
        "{reply}"
    );
    assert_eq!(loan_count(&mut shards), 0);
}

#[test]
fn a_read_needs_only_the_shards_of_its_keys() {
    let mut shards = Shards::resting(3, 1);
    let [a, b, c] = [1, 2, 3].map(|group| key_of(&mut shards, group));
    shards.group(1).crash(1);
    let plain = Plain::new(&mut shards, 2);
    assert_eq!(
        plain.ask(&mut shards, &format!("SET {c} 1;MGET {b} {c}")),
        "OK;[nil 1]"
    );
    let refusal = plain.ask(&mut shards, &format!("MGET {a} {b} {c}"));
    assert!(refusal.starts_with("-CLUSTERDOWN shard 1 "), "{refusal}");
}

#[test]
fn a_read_sees_one_moment_of_writes_that_need_no_loan() {
    let mut race = Race::new(1);
    // Exactly one key exists after each step.
    let steps = ["SET % 1;DEL #", "SET # 1;DEL %"];
    race.write(steps[1]);
    race.run_all("MGET # %", steps, &["[1 nil]", "[nil 1]"]);
}

/// Runs [`Race::run_all`] with steps that borrow. A flush calls the key home after each step, or after every other.
fn race_with_loans(steps: [&str; 2], allowed: &[&str]) {
    let recall = &format!(";{RECALL}")[..];
    for ends in [[recall, recall], ["", recall]] {
        let mut race = Race::new(1);
        race.write(&format!("SET % 1;{};{RECALL}", steps[1]));
        let steps = [0, 1].map(|at| [steps[at], ends[at]].concat());
        race.run_all("MGET # %", [&steps[0], &steps[1]], allowed);
    }
}

#[test]
fn a_read_never_shows_half_an_mset_between_its_visits() {
    race_with_loans(["MSET # 1 % 1", "MSET # 2 % 2"], &["[1 1]", "[2 2]"]);
}

#[test]
fn a_read_never_shows_half_a_rename_between_its_visits() {
    race_with_loans(["RENAME # %", "RENAME % #"], &["[1 nil]", "[nil 1]"]);
}

#[test]
fn xread_and_json_mget_see_one_moment() {
    let mut race = Race::new(1);
    // Exactly one key has a value after each step.
    let steps = ["XADD % 1-1 f v;DEL #", "XADD # 1-1 f v;DEL %"];
    race.write(steps[1]);
    let allowed = ["#", "%"].map(|key| race.fill(&format!("[[{key} [[1-1 [f v]]]]]")));
    race.run_all("XREAD STREAMS # % 0 0", steps, &[&allowed[0], &allowed[1]]);
    let mut race = Race::new(1);
    let steps = ["JSON.SET % . 1;DEL #", "JSON.SET # . 1;DEL %"];
    race.write(steps[1]);
    race.run_all("JSON.MGET # % .", steps, &["[1 nil]", "[nil 1]"]);
}

#[test]
fn a_key_that_came_and_went_fails_the_confirmation() {
    for read in ["EXISTS # %", "MULTI;EXISTS #;EXISTS %;EXEC"] {
        for [there, back] in [
            ["SET # 1;DEL %", "SET % 1;DEL #"],
            ["RENAME % #;wait", "RENAME # %;wait"],
        ] {
            let mut race = Race::new(1);
            race.write("SET % 1");
            // Each of the four visits finds its key absent.
            let reply = race.run(read, [1, 2, 1, 2], [there, back, there]);
            assert!(["1", "[1 0]"].contains(&&*reply), "{there}: {reply}");
        }
    }
}

#[test]
fn an_absent_key_that_was_lent_fails_the_confirmation() {
    let mut race = Race::new(1);
    // The second key exists only while it is lent, so its home never holds it.
    let reply = race.run(
        "MGET # %",
        [2, 1, 1, 2],
        ["MSET # 1 % 1", "", "DEL # %;wait"],
    );
    assert_eq!(reply, "[nil nil]");
}

#[test]
fn an_expiry_and_a_flush_fail_the_confirmation() {
    let mut race = Race::new(1);
    race.write("SET % 1 PX 500");
    assert_eq!(
        race.run("MGET # %", [2, 1, 1, 2], ["wait;SET # 1", "", ""]),
        "[1 nil]"
    );
    race.write("SET % 1;DEL #");
    race.begin("MGET # %");
    race.pass(2);
    let direct = race.shards.client(2, 1);
    assert_eq!(race.shards.group(2).show(direct, &["FLUSHALL"]), "OK");
    race.write("SET # 1");
    assert_eq!(race.end(), "[1 nil]");
}

#[test]
fn a_slot_that_has_moved_fails_the_confirmation() {
    let mut race = Race::new(1);
    let mut keys = Vec::from_iter((0..60).map(|at| format!("k{at}")));
    keys.retain(|key| race.shards.owner(key) == 2);
    // The first key must not miss, so it gets the slot that stays.
    let home = race.shards.state(1).home();
    let mut names = (0..).map(|at| format!("k{at}"));
    race.keys[0] = names
        .find(|key| Some(kv::key_slot(key.as_bytes())) == home)
        .expect("one");
    let new = race.shards.start_group();
    race.begin(&format!("EXISTS # {}", keys.join(" ")));
    race.pass(2);
    race.write("QUORATE SHARD ADD 127.0.0.4:8001");
    let moved = (0..300).find_map(|_| {
        race.tick();
        let slots = race.shards.state(new).slots();
        keys.iter()
            .find(|key| slots.contains(kv::key_slot(key.as_bytes())))
    });
    race.write(&format!("SET {} 1;SET # 1", moved.expect("a move")));
    assert_eq!(race.end(), "2");
}

#[test]
fn only_the_second_change_of_its_keys_makes_a_read_borrow() {
    let mut race = Race::new(1);
    let other = format!("SET {{{}}}other 1", race.keys[1]);
    for (writes, reply, borrows) in [
        ([&other[..], &other], "[nil nil]", false),
        (["INCR %", &other], "[nil 1]", false),
        (["INCR %", "INCR %"], "[nil 3]", true),
    ] {
        race.begin("MGET # %");
        for text in writes {
            [1, 2].into_iter().for_each(|group| race.pass(group));
            race.write(text);
            [2, 1].into_iter().for_each(|group| race.pass(group));
        }
        assert_eq!(
            (&*race.end(), loan_count(&mut race.shards) > 0),
            (reply, borrows)
        );
    }
}

#[test]
fn neither_another_node_nor_one_that_lags_confirms_a_read() {
    for dies in [true, false] {
        let mut race = Race::new(3);
        race.write("SET % 1");
        race.begin("MGET # %");
        race.tick();
        let node_of = |address: &str| address.strip_prefix("127.0.0.2:800")?.parse().ok();
        let node = race
            .held
            .iter()
            .find_map(|it| node_of(&it.1))
            .expect("a request");
        race.pass(2);
        match dies {
            true => race.shards.group(2).crash(node),
            false => race.shards.group(2).isolate(node),
        }
        let leader = race.shards.leader(2);
        let direct = race.shards.client(2, leader);
        assert_eq!(
            race.shards.group(2).show(direct, &["INCR", &race.keys[1]]),
            "2"
        );
        race.write("INCR #");
        [1, 2, 1].into_iter().for_each(|group| race.pass(group));
        race.shards.group(2).heal();
        assert_eq!(race.end(), "[1 2]");
        assert_eq!(loan_count(&mut race.shards), 0);
    }
}

#[test]
fn a_read_never_shows_half_a_write_while_keys_are_lent_and_slots_move() {
    let mut shards = Shards::new(1, |config| config.shard_limits.range_keys = 2);
    let set = |value: usize| {
        format!(
            "MSET {}",
            lines(8, |at| format!("k{at} {value}")).replace(';', " ")
        )
    };
    let first = Plain::new(&mut shards, 1);
    first.ask(&mut shards, &format!("{};SET a 1", set(0)));
    shards.add();
    shards.add();
    super::common::await_open(&mut shards, 3);
    let readers = [1, 3].map(|group| Plain::new(&mut shards, group));
    let read = format!(
        "MGET {} a b",
        lines(8, |at| format!("k{at}")).replace(';', " ")
    );
    for round in 1..=48 {
        if round == 24 {
            assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 2"), "2");
        }
        // The keys stay lent, are on their way home, or are there.
        shards.run_ms([0, 0, 920 + 10 * (round as u64 % 17), 1_150][round % 4]);
        let rename = ["RENAME b a", "RENAME a b"][round % 2];
        let mut order = [
            (readers[round / 3 % 2], read.clone()),
            (first, format!("{};{rename}", set(round))),
        ];
        order.rotate_left(round / 4 % 2);
        order[0].0.send(&mut shards, &order[0].1);
        shards.run_ms(10 * (round as u64 % 7));
        order[1].0.send(&mut shards, &order[1].1);
        let reply = readers[round / 3 % 2].reply(&mut shards);
        assert_eq!([(); 2].map(|()| first.reply(&mut shards)), ["OK", "OK"]);
        let state = |value: usize, renames: usize| {
            format!(
                "[{}{}]",
                format!("{value} ").repeat(8),
                ["1 nil", "nil 1"][renames % 2]
            )
        };
        let allowed = [
            state(round - 1, round - 1),
            state(round, round - 1),
            state(round, round),
        ];
        assert!(allowed.contains(&reply), "{round}: {reply}");
    }
}

#[test]
fn lent_keys_are_read_at_the_first_shard() {
    let mut shards = Shards::resting(3, 1);
    let [a, b, c] = [1, 2, 3].map(|group| key_of(&mut shards, group));
    let [writer, reader] = [2, 3].map(|group| Plain::new(&mut shards, group));
    for read in [
        format!("MGET {b} {c}"),
        format!("MULTI;GET {b};GET {c};EXEC"),
    ] {
        writer.ask(&mut shards, &format!("SET {c} 3;MSET {a} 1 {b} 2"));
        let count = loan_count(&mut shards);
        // The second read finds the key on its way home, or there.
        for pause_ms in [0, 0, 3_000] {
            shards.run_ms(pause_ms);
            assert!(reader.ask(&mut shards, &read).ends_with("[2 3]"));
        }
        assert_eq!(loan_count(&mut shards), count);
    }
}

#[test]
fn a_read_keeps_its_place_in_a_pipeline() {
    let mut shards = Shards::resting(3, 1);
    let [a, b, c] = [1, 2, 3].map(|group| key_of(&mut shards, group));
    let plain = Plain::new(&mut shards, 1);
    let text = lines(5, |_| {
        format!("INCR {c};INCR {b};MGET {a} {b} {c};INCR {a}")
    });
    let expected =
        lines(5, |at| format!("{0};{0};[{at} {0} {0}];{0}", at + 1)).replace("[0", "[nil");
    assert_eq!(plain.ask(&mut shards, &text), expected);
    assert_eq!(loan_count(&mut shards), 0);
}

#[test]
fn each_shard_tracks_its_keys_of_a_read() {
    let mut race = Race::new(1);
    race.read("HELLO 3;CLIENT TRACKING on OPTIN");
    for (read, is_tracked) in [("MGET # %", false), ("CLIENT CACHING YES;MGET # %", true)] {
        assert_eq!(race.read(read), "[nil nil]");
        for key in ["#", "%"] {
            race.write(&format!("SET {key} 1;DEL {key}"));
            race.shards.run_ms(300);
            let pushes = race
                .shards
                .group(READER)
                .replies(race.reader.1)
                .join(";")
                .replace('>', "");
            let expected = race.fill(&format!("[invalidate [{key}]]"));
            assert_eq!(pushes, if is_tracked { &expected } else { "" });
        }
    }
}

#[test]
fn an_invalidation_follows_the_reply_that_it_outdates() {
    for (read, reply) in [("MGET # %", "[nil nil]"), ("XREAD STREAMS # % 0 0", "nil")] {
        let mut race = Race::new(1);
        race.read("HELLO 3;CLIENT TRACKING on");
        // The first shard has confirmed its key before the write, and the second has not.
        assert_eq!(
            race.run(read, [1, 2, 1, 2], ["", "", "XADD # 1-1 f v"]),
            reply
        );
        let push = race.reader.reply(&mut race.shards).replace('>', "");
        assert_eq!(push, race.fill("[invalidate [#]]"));
    }
}

#[test]
fn each_shard_checks_the_rights_to_its_keys() {
    let mut race = Race::new(1);
    race.write("SET % secret;ACL SETUSER reader on >password ~# ~% +mget");
    assert_eq!(race.read("AUTH reader password;MGET # %"), "[nil secret]");
    let reply = race.run(
        "MGET # %",
        [1, 2, 1, 2],
        ["ACL SETUSER reader resetkeys ~#", "", ""],
    );
    assert!(reply.starts_with("-NOPERM"), "{reply}");
}

#[test]
fn the_setting_splits_commands_and_transactions_by_slot() {
    let mut shards = Shards::resting(3, 1);
    let [a, b, c] = [1, 2, 3].map(|group| key_of(&mut shards, group));
    let (plain, admin) = (Plain::new(&mut shards, 2), Plain::new(&mut shards, 3));
    let text = "CONFIG GET split-commands;CONFIG SET split-commands yes";
    assert_eq!(admin.ask(&mut shards, text), "[split-commands no];OK");
    let text = format!(
        "MSET {a} 1 {b} 2 {c} 3;MGET {c} {a};EXISTS {a} {b};TOUCH {b} {c};DEL {a} {b};UNLINK {b} {c}"
    );
    assert_eq!(plain.ask(&mut shards, &text), "OK;[3 1];2;2;2;1");
    let transaction = format!("MULTI;INCR {c};INCR {b};PING;INCR {c};LLEN {b};GET {a};EXEC");
    let reply = plain.ask(&mut shards, &transaction);
    assert!(
        reply.contains(";[1 1 PONG 2 -WRONGTYPE") && reply.ends_with(" nil]"),
        "{reply}"
    );
    assert_eq!(loan_count(&mut shards), 0);
    for text in [
        format!("WATCH {a};MULTI;INCR {a};INCR {b};EXEC"),
        format!("MULTI;INCR {a};DEL {b} {{{b}}}x;EXEC"),
        format!("MULTI;INCR {a};EVAL return(1) 1 {b};EXEC"),
        format!("MSETNX {a} 1 {b} 1"),
    ] {
        shards.run_ms(RETURN_MS);
        let count = loan_count(&mut shards);
        assert!(!plain.ask(&mut shards, &text).contains('-'), "{text}");
        assert!(loan_count(&mut shards) > count, "{text}");
    }
    // Each part follows its lent key.
    let text =
        format!("MSET {c} 1 {b} 2 {a} 3;MULTI;INCR {c};INCR {b};INCR {a};EXEC;MGET {a} {b} {c}");
    assert!(plain.ask(&mut shards, &text).ends_with(";[2 3 4];[4 3 2]"));
    shards.run_ms(RETURN_MS);
    shards.group(3).crash(1);
    for text in [
        format!("MSET {b} 7 {c} 7"),
        format!("MULTI;INCR {b};INCR {c};EXEC"),
    ] {
        let reply = plain.ask(&mut shards, &text);
        assert!(
            reply.contains("-UNCERTAIN the command runs in parts"),
            "{reply}"
        );
    }
    assert_eq!(plain.ask(&mut shards, &format!("GET {b}")), "8");
}
