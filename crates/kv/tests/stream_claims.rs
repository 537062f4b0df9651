//! XREADGROUP CLAIM in large groups: its search finds what a scan finds, and costs what it returns.

use proptest::prelude::*;

use crate::support::Replica;

/// Returns a replica whose groups `f`, `g` and `h` have the pending entries 1-0 to `count`-0.
fn with_pending(level: u32, count: usize) -> Replica {
    let mut replica = Replica::new();
    replica.store.set_feature_level(level);
    let fill = format!("for n = 1, {count} do redis.call('xadd', 's', n .. '-0', 'a', 1) end");
    replica.run_args(&[b"EVAL", fill.as_bytes(), b"1", b"s"]);
    for group in ["f", "g", "h"] {
        replica.run(&format!("XGROUP CREATE s {group} 0"));
        for _ in 0..count / 50 {
            replica.run(&format!(
                "XREADGROUP GROUP {group} old COUNT 50 STREAMS s >"
            ));
            replica.advance(1);
        }
    }
    replica
}

/// Returns the reply, the steps and the bytes of a write.
fn charged(replica: &mut Replica, line: &str) -> (String, u64, u64) {
    let (steps, bytes) = (
        replica.store.applied_steps(),
        replica.store.state().work().charged_bytes(),
    );
    let reply = replica.run(line);
    let store = &replica.store;
    (
        reply,
        store.applied_steps() - steps,
        store.state().work().charged_bytes() - bytes,
    )
}

fn claim(count: usize, idle_ms: u64) -> String {
    format!("XREADGROUP GROUP g new COUNT {count} CLAIM {idle_ms} STREAMS s >")
}

#[test]
fn a_claim_costs_about_as_much_in_a_larger_group() {
    let costs = |level, count| {
        let replica = &mut with_pending(level, count);
        let mut costs = Vec::new();
        let mut measure = |replica: &mut Replica, line: &str, expected: &str| {
            let (reply, steps, _) = charged(replica, line);
            assert!(reply.starts_with(expected), "{line}: {reply}");
            costs.push(steps);
        };
        measure(replica, &claim(3, 9_000), "*-1|");
        measure(replica, &claim(3, 1), "*1|*2|$1|s|*3|*4|$3|1-0|");
        // The release wakes the waiting consumer.
        measure(
            replica,
            "XREADGROUP GROUP g w BLOCK 0 CLAIM 9000 STREAMS s >",
            "",
        );
        assert!(replica.store.next_wait_end().is_some());
        measure(replica, "XNACK s g FAIL IDS 1 400-0", ":1|");
        assert!(
            replica
                .run("XPENDING s g - + 9 w")
                .starts_with("*1|*4|$5|400-0|")
        );
        replica.run(&format!("XTRIM s MAXLEN {}", count / 2));
        measure(replica, &claim(3, 1), "*1|*2|$1|s|*3|");
        costs
    };
    for level in [6, 7] {
        for (few, many) in costs(level, 500).into_iter().zip(costs(level, 5_000)) {
            assert_eq!(many < few * 3 / 2, level == 7, "{few} and {many} steps");
        }
    }
}

/// Charges are part of the log's meaning. The last request is too large for a search.
#[test]
fn each_level_keeps_its_charges() {
    let charges = [6, 7].map(|level| {
        let mut replica = with_pending(level, 1_000);
        [claim(3, 9_000), claim(3, 1), claim(100, 1)].map(|line| charged(&mut replica, &line).1)
    });
    assert_eq!(charges, [[2_092, 2_348, 12_121], [178, 601, 13_560]]);
}

fn request() -> impl Strategy<Value = String> {
    let id = || prop_oneof![1..40, 1..1_500];
    prop_oneof![
        4 => (1..30_usize, 0..200_u64).prop_map(|(count, idle_ms)| claim(count, idle_ms)),
        1 => Just("XREADGROUP GROUP g new COUNT 20 CLAIM 9 STREAMS s s > >".to_owned()),
        4 => (id(), 0..200).prop_map(|(id, ms)| format!("XCLAIM s g c 0 {id} IDLE {ms} FORCE")),
        2 => id().prop_map(|id| format!("XNACK s g FAIL IDS 1 {id}")),
        2 => id().prop_map(|id| format!("XACK s g {id}")),
        2 => id().prop_map(|id| format!("XDEL s {id}")),
        1 => (1..200).prop_map(|id| format!("XTRIM s MINID {id}")),
        1 => id().prop_map(|id| format!("XREADGROUP GROUP g old COUNT 150 STREAMS s {id}")),
        1 => Just("XGROUP DELCONSUMER s g new".to_owned()),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 5, ..ProptestConfig::default() })]

    #[test]
    fn a_search_replies_as_a_scan_and_charges_alike_after_a_snapshot_or_a_pause(
        requests in prop::collection::vec(request(), 100),
    ) {
        let [mut scanning, mut searching] = [6, 7].map(|level| with_pending(level, 1_500));
        // Only a write that might reach a limit counts its bytes.
        searching.expect(&[("QUORATE SET command-steps-max 100000", "+OK|")]);
        for requests in requests.chunks(25) {
            let mut loaded = searching.reloaded();
            loaded.steps_per_turn = 1;
            for line in requests {
                let outcome = charged(&mut searching, line);
                prop_assert!(outcome.2 > 0 || !line.starts_with("XREADGROUP"));
                prop_assert_eq!(&outcome.0, &scanning.run(line), "{}", line);
                prop_assert_eq!(outcome, charged(&mut loaded, line), "{}", line);
                for replica in [&mut scanning, &mut searching, &mut loaded] {
                    replica.advance(1);
                }
            }
        }
    }
}
