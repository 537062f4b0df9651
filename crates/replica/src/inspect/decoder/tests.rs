use bytes::Bytes;
use group::entry::batch::{HEADER_LENGTH, Watch, push_chain, push_transaction};
use group::entry::command::push_command;
use group::entry::parts::PART;
use kv::{CommandId, WAIT_NOTE, WaitId, WaitNote};
use raft::{EntryId, Random};

use super::*;

fn command(line: &str) -> Vec<u8> {
    let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let spec = COMMANDS.lookup_request(&args).expect("a command");
    let id = match spec.container {
        "acl" => CHANGE.id,
        _ => spec.id,
    };
    raw(id, 0, &args)
}

fn raw(id: CommandId, db: u8, args: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    push_command(&mut bytes, id, db, args.iter().copied());
    bytes
}

fn of_user(id: u64, line: &str) -> Vec<u8> {
    let caller = [&id.to_le_bytes()[..], &[0]].concat();
    [raw(CommandId(0xFFFD), 0, &[&caller]), command(line)].concat()
}

fn watching(line: &str) -> Vec<u8> {
    let watch = Watch {
        db: 0,
        key: Bytes::from_static(b"w"),
        version: 1,
    };
    let mut bytes = Vec::new();
    push_transaction(&mut bytes, &[watch], 1);
    [bytes, command(line)].concat()
}

fn part(record: &[u8], range: std::ops::Range<usize>) -> Vec<u8> {
    let [offset, total] = [range.start, record.len()].map(|it| (it as u32).to_le_bytes());
    raw(PART, 0, &[&offset, &total, &record[range]])
}

/// Feeds batches of node 1 to a decoder.
#[derive(Default)]
struct Log {
    decoder: LogDecoder,
    index: u64,
    sequence: u64,
    time_ms: u64,
}

impl Log {
    /// Returns the lines of the next batch: `user: commands` for each write, then the remark.
    fn add(&mut self, records: &[u8]) -> Vec<String> {
        self.index += 1;
        self.sequence += 1;
        let mut payload = [&[0; HEADER_LENGTH], records].concat();
        let header = BatchHeader {
            gateway: NodeId(1),
            incarnation: 1,
            sequence: self.sequence,
        };
        header.write(&mut payload);
        let entry = Entry {
            id: EntryId::new(1, self.index),
            kind: EntryKind::Batch,
            time_ms: self.time_ms,
            payload: payload.into(),
        };
        let batch = self.decoder.decode(&entry).expect("a batch");
        let writes = batch.writes.iter().map(|write| {
            for command in &write.record.commands {
                assert!(command.keys().iter().all(|key| command.args.contains(key)));
            }
            let user = write.user.as_deref().unwrap_or("node");
            format!("{user}: {}", write.record)
        });
        let remark = batch.remark.map(|remark| format!("{remark:?}"));
        writes.chain(remark).collect()
    }
}

#[test]
fn a_write_of_an_earlier_generation_is_left_out() {
    let numbered = |session, generation, line| {
        let id = RequestId {
            session,
            generation,
            number: 1,
            protocol: Protocol::Resp2,
        };
        let (acknowledged, is_kept, mut bytes) = (0, true, Vec::new());
        let numbered = group::entry::batch::Numbered {
            id,
            acknowledged,
            is_kept,
            slot: None,
            knows_shards: false,
        };
        numbered.push(&mut bytes);
        [bytes, command(line)].concat()
    };
    let mut log = Log::default();
    assert_eq!(log.add(&numbered(7, 1, "incr a")), ["default: INCR a"]);
    let late = [numbered(7, 0, "incr a"), numbered(8, 0, "incr b")];
    assert_eq!(log.add(&late.concat()), ["default: INCR b"]);
}

#[test]
fn every_record_of_a_batch_is_one_line() {
    let set = COMMANDS.lookup(b"set").expect("a command").id;
    let note = WaitNote::Take(WaitId(7)).to_args();
    let records = [
        raw(set, 3, &[b"set", b"a\nb; \x1b[0m", b""]),
        watching("incr n"),
        raw(WAIT_NOTE, 0, &[&note[0], &note[1], &note[2]]),
        raw(CommandId(60_000), 0, &[b"new", b"x"]),
        command(&format!("del {}{}", "k".repeat(81), " k".repeat(17))),
        vec![1],
    ];
    let long = format!("\"{}\"...(81 bytes){}", "k".repeat(80), " k".repeat(15));
    let expected = [
        r#"default: SELECT 3; SET "a\nb; \x1b[0m" """#,
        "default: WATCH w; MULTI; INCR n; EXEC",
        "node: WAIT-NOTE deliver wait 7",
        "default: UNKNOWN-60000 x",
        &format!("default: DEL {long} ...(2 more arguments)"),
        "Malformed",
    ];
    assert_eq!(Log::default().add(&records.concat()), expected);
}

#[test]
fn a_loan_is_shown_in_words_and_a_chain_hides_no_write() {
    use shards::loans::{Entry, Receipt};
    let step = |entry: Entry| raw(kv::SHARD_LOAN.id, 0, &[b"", &entry.encode()]);
    let (keys, needed_count) = (vec![b"a b".to_vec(), b"c".to_vec()], 2);
    let (mut chain, number, time_ms) = (Vec::new(), 7, 0);
    push_chain(&mut chain, 9);
    let records = [
        step(Entry::Lend { keys, needed_count }),
        [chain.clone(), of_user(4, "incr n")].concat(),
        [chain, watching("incr n")].concat(),
        step(Entry::Confirm(
            shards::ShardId(2),
            Receipt { number, time_ms },
        )),
        raw(kv::SHARD_LOAN.id, 0, &[b"", b"\xff"]),
    ];
    let expected = [
        r#"node: SHARD LOAN lend "a b" c"#,
        "#4: INCR n",
        "default: WATCH w; MULTI; INCR n; EXEC",
        "node: SHARD LOAN drop up to piece 7 for shard 2",
        "node: SHARD LOAN",
    ];
    assert_eq!(Log::default().add(&records.concat()), expected);
}

#[test]
fn a_caller_has_the_name_that_the_log_gave_it() {
    let mut log = Log::default();
    let digest = "a".repeat(64);
    let created = log.add(&command(&format!("acl setuser ann on #{digest} +set")));
    assert_eq!(created, ["default: ACL SETUSER ann (redacted)"]);
    // Ann lacks the right, so Bob gets the next id.
    log.add(&of_user(1, "acl setuser eve on"));
    log.add(&command("acl setuser bob on"));
    let deleted = log.add(&command("acl deluser ann"));
    assert_eq!(deleted, ["default: ACL DELUSER ann"]);
    let writes = [1, 2, 3].map(|id| of_user(id, "flushall"));
    let expected = ["ann: FLUSHALL", "bob: FLUSHALL", "#3: FLUSHALL"];
    assert_eq!(log.add(&writes.concat()), expected);
}

#[test]
fn no_name_is_guessed_after_a_change_that_may_have_been_missed() {
    let doubts: [fn(&mut Log); 2] = [
        |log| log.index += 1,
        |log| drop(log.add(&watching("acl setuser eve on"))),
    ];
    for doubt in doubts {
        let mut log = Log::default();
        log.add(&command("acl setuser ann on"));
        doubt(&mut log);
        log.add(&command("acl setuser bob on"));
        let writes = [1, 2].map(|id| of_user(id, "flushall"));
        assert_eq!(log.add(&writes.concat()), ["ann: FLUSHALL", "#2: FLUSHALL"]);
    }
}

#[test]
fn a_batch_that_replicas_skip_is_marked() {
    let mut log = Log::default();
    let mut is_skipped = |sequence: u64| {
        log.sequence = sequence - 1;
        log.add(&command("flushall")).len() == 2
    };
    // The log begins with a batch that has overtaken number 6.
    let skipped = [7, 6, 7, 6, 7, 9, 8, 9].map(&mut is_skipped);
    let expected = [false, false, false, true, true, true, false, false];
    assert_eq!(skipped, expected);
}

#[test]
fn a_write_in_parts_belongs_to_its_last_entry() {
    let record = of_user(5, "mset a 1 b 2");
    let [first, last] = [0..30, 30..record.len()].map(|range| part(&record, range));
    let mut log = Log::default();
    assert_eq!(log.add(&last), ["PartsMissing"]);
    assert_eq!(log.add(&first), ["Part"]);
    log.sequence -= 1;
    assert_eq!(log.add(&first), ["Skipped"]);
    assert_eq!(log.add(&command("incr n")), ["default: INCR n"]);
    log.time_ms += PARTS_KEPT_MS - 1;
    assert_eq!(log.add(&last), ["#5: MSET a 1 b 2"]);
    log.add(&first);
    log.time_ms += PARTS_KEPT_MS;
    assert_eq!(log.add(&last), ["PartsMissing"]);

    let mut system = Store::new();
    system.begin_entry(8, 0);
    assert!(system.append_part(1, 0, &record[..30]));
    let mut log = Log {
        decoder: LogDecoder::new(system),
        index: 8,
        ..Log::default()
    };
    assert_eq!(log.add(&last), ["#5: MSET a 1 b 2"], "after a snapshot");
}

#[test]
fn changed_bytes_never_break_a_line() {
    let lines = ["acl setuser ann on +set", "sort l store s", "eval x 1 k"];
    let records = [lines.map(command).concat(), watching("del a")].concat();
    let (mut log, mut random) = (Log::default(), Random::new(1));
    for _ in 0..5_000 {
        let mut changed = records.clone();
        for _ in 0..=random.next_u64() % 3 {
            changed[random.next_u64() as usize % records.len()] = random.next_u64() as u8;
        }
        for line in log.add(&changed) {
            assert!(line.bytes().all(|it| (b' '..=b'~').contains(&it)), "{line}");
        }
    }
}
