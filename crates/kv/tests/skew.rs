//! Absolute times are wall times at every border of the state, also while the log's time differs.

use std::ops::ControlFlow;

use kv::Skew;
use kv::export::{Contents, Export, Survey};
use rdb::Target;

use crate::support::Replica;

const WALL_MS: u64 = 1_700_000_000_000;

/// The log times of a store without a skew, of one that lags, and of one that is ahead.
const LOG_TIMES_MS: [u64; 3] = [WALL_MS, WALL_MS - 7_200_000, WALL_MS + 7_200_000];

/// Commands that take or give absolute times. `S` and `MS` stand for a minute from now, and `PAST` for a minute ago.
const COMMANDS: &str = "SET a 1 EXAT S; SET b 1 PXAT MS; SET gone 1 PXAT PAST; EXISTS gone; \
    MSETEX 1 c 1 PXAT MS; INCREX d PXAT MS; SET e 1; GETEX e EXAT S; SET f 1; EXPIREAT f S; \
    RPUSH g 1; PEXPIREAT g MS; PEXPIREAT g PAST GT; COPY g g2; EXPIRETIME a; PEXPIRETIME b; \
    PEXPIRETIME c; PEXPIRETIME d; PEXPIRETIME e; PEXPIRETIME f; PEXPIRETIME g2; \
    HSET h a 1 b 2 c 3 e 5; HEXPIREAT h S FIELDS 1 a; HPEXPIREAT h MS FIELDS 1 b; \
    HGETEX h PXAT MS FIELDS 1 c; HSETEX h EXAT S FIELDS 1 d 4; HPEXPIREAT h PAST FIELDS 1 e; \
    HEXPIRETIME h FIELDS 2 a b; HPEXPIRETIME h FIELDS 3 c d e; COPY h h2; DUMP h; \
    XADD s IDMP producer one * f v; XADD s IDMP producer one * f v; XGROUP CREATE s group 0; \
    XREADGROUP GROUP group one STREAMS s >; XCLAIM s group two 0 1700000000000-0 TIME PAST; \
    XPENDING s group - + 9; XINFO STREAM s FULL; DUMP s; COPY s s2; \
    EVAL return(redis.call('time')) 0; EVAL_RO return(redis.call('time')) 0";

fn at(log_ms: u64) -> Replica {
    let mut replica = Replica::new();
    replica.time_ms = log_ms;
    replica.begin_entry();
    replica
        .store
        .state_mut()
        .set_skew(Skew::between(log_ms, WALL_MS));
    replica
}

/// Returns each command with its reply.
fn run_commands(replica: &mut Replica) -> Vec<String> {
    let word = |word| match word {
        "S" => "1700000060",
        "MS" => "1700000060000",
        "PAST" => "1699999940000",
        word => word,
    };
    let run = |line: &'static str| {
        let reply = replica.run(&Vec::from_iter(line.split(' ').map(word)).join(" "));
        assert!(!reply.starts_with('-'), "{line}: {reply}");
        format!("{line}: {reply}")
    };
    COMMANDS.split("; ").map(run).collect()
}

fn exported(replica: &Replica) -> String {
    let frozen = replica.store.freeze();
    let (survey, mut bytes) = (Survey::of(Contents::ALL, &frozen).unwrap(), Vec::new());
    let mut sink = |piece: &[u8]| {
        bytes.extend_from_slice(piece);
        ControlFlow::Continue(())
    };
    let mut export = Export::new(&survey, Target::Redis74, &mut sink);
    assert!(export.add_frozen(frozen).unwrap().is_continue() && export.finish().is_continue());
    bytes.escape_ascii().to_string()
}

#[test]
fn replies_replicas_and_files_show_no_skew() {
    let [plain, lagging, ahead] = LOG_TIMES_MS.map(|log_ms| {
        let mut replica = at(log_ms);
        replica.store.state_mut().changes.set_recording(true);
        replica.store.state_mut().changes.set_field_times(true);
        let mut seen = run_commands(&mut replica);
        let changes = replica.store.take_changes().expect("they are few");
        seen.push(changes.escape_ascii().to_string());
        seen.push(exported(&replica.reloaded()));
        seen
    });
    for other in [lagging, ahead] {
        (plain.iter().zip(other)).for_each(|(plain, other)| assert_eq!(*plain, other));
    }
}

#[test]
fn absolute_expiries_come_when_the_clocks_show_them() {
    // A payload of Redis 7.4, which has a field that expires a minute from now.
    let mut writer = rdb::Writer::hash_with_times(WALL_MS + 60_000);
    writer.push(rdb::Element::Field {
        name: b"field",
        value: b"1",
        expires_at_ms: Some(WALL_MS + 60_000),
    });
    let payload = writer.finish();
    // The log gains or loses half a second in that minute.
    for (log_ms, lasts_ms) in LOG_TIMES_MS.into_iter().zip([60_000, 60_505, 59_504]) {
        let mut replica = at(log_ms);
        run_commands(&mut replica);
        replica.run_args(&[b"RESTORE", b"i", b"0", &payload]);
        replica.run_args(&[b"RESTORE", b"j", b"1700000060000", &payload, b"ABSTTL"]);
        assert_eq!(replica.run("PEXPIRETIME j"), ":1700000060000|");
        let mut replica = replica.reloaded();
        replica.advance(lasts_ms - 1);
        assert_eq!(replica.run("EXISTS a b c d e f g h i j"), ":10|");
        replica.advance(1);
        assert_eq!(replica.run("EXISTS a b c d e f g h i j"), ":0|");
    }
}

#[test]
fn a_feed_shows_wall_times_and_a_time_to_live_is_not_converted() {
    for log_ms in LOG_TIMES_MS {
        let mut replica = at(log_ms);
        replica.expect(&[
            ("QUORATE FEED CREATE feed VALUES 1kb", "+OK|"),
            ("SET a 1 PXAT 1700000060000", "+OK|"),
            ("SET b 1 PX 60000", "+OK|"),
            ("PTTL b", ":60000|"),
        ]);
        let entries = replica.run("XRANGE feed - + COUNT 1");
        assert!(entries.contains("expires|$13|1700000060000|"), "{entries}");
    }
}

#[test]
fn the_time_of_scripts_goes_back_with_the_clocks_and_an_ended_skew_leaves_no_record() {
    let (mut replica, time) = (at(WALL_MS), "EVAL return(redis.call('time')[1]) 0");
    let sizes = |it: &Replica| (it.store.total_key_count(), it.store.data_bytes());
    let before = (sizes(&replica), replica.store.state_hash());
    replica
        .store
        .state_mut()
        .set_skew(Skew::between(WALL_MS, 5));
    assert_eq!(sizes(&replica), before.0);
    assert_ne!(replica.store.state_hash(), before.1);
    replica.store.state_mut().set_skew(Skew::default());
    assert_eq!((sizes(&replica), replica.store.state_hash()), before);

    assert_eq!(replica.run(time), "$10|1700000000|");
    (replica.store)
        .state_mut()
        .set_skew(Skew::between(WALL_MS, WALL_MS - 3_600_000));
    assert_eq!(replica.run(time), "$10|1699996400|");
}
