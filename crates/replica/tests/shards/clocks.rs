//! Shards keep equal times when the clocks are set, and a setting ends a lag. A failover waits for no time.

use super::Shards;
use super::confirmations::{fork, reopen, with_standbys};
use super::loans::{keys, store};
use super::plain::Plain;

#[test]
fn a_shard_that_restarts_after_the_clocks_were_set_keeps_the_time_of_the_others() {
    let mut shards = Shards::resting(2, 1);
    let [a, b] = keys(&mut shards, "k");
    for group in [1, 2] {
        shards.group(group).node(1).clock_offset_ms = 120_000;
    }
    shards.run_ms(100);
    let at_ms = shards.group(1).local_now(1).wall_ms + 30_000;
    let plain = Plain::new(&mut shards, 1);
    assert_eq!(
        plain.ask(&mut shards, &format!("SET {b} 1 PXAT {at_ms}")),
        "OK"
    );
    shards.group(2).crash(1);
    shards.group(2).start(1);
    shards.run_ms(3_000);
    assert_eq!(plain.ask(&mut shards, &format!("COPY {b} {a}")), "1");
    let reply = plain.ask(&mut shards, &format!("PEXPIRETIME {a}"));
    assert_eq!(reply, at_ms.to_string());
}

#[test]
fn a_shard_that_lags_jumps_to_the_others_if_the_setting_allows_it() {
    let mut shards = Shards::resting(2, 1);
    let [a, b] = keys(&mut shards, "k");
    // The second machine is paused for two minutes, and so is its monotonic clock.
    let world = shards.group(1);
    world.now.wall_ms += 120_000;
    world.now.mono_us += 120_000_000;
    shards.group(2).node(1).clock_offset_ms = 120_000;
    shards.run_ms(12_000);
    let (plain, copy) = (Plain::new(&mut shards, 1), format!("COPY {b} {a}"));
    assert_eq!(plain.ask(&mut shards, &format!("SET {b} 1")), "OK");
    assert!(plain.ask(&mut shards, &copy).starts_with("-CLUSTERDOWN"));
    assert_eq!(plain.ask(&mut shards, "CONFIG SET clock-lag-max 1"), "OK");
    shards.run_ms(12_000);
    assert_eq!(plain.ask(&mut shards, &copy), "1");
}

#[test]
fn a_failover_serves_all_keys_although_a_shard_is_an_hour_ahead() {
    for (ahead, borrower) in [(1, 1), (1, 2), (2, 1), (2, 2)] {
        let (mut shards, other) = with_standbys();
        let (keys, plain) = (keys::<2>(&mut shards, "lent"), Plain::new(&mut shards, 1));
        let (heavy, light) = (&keys[borrower - 1], &keys[2 - borrower]);
        let text = format!("SETRANGE {heavy} 100000 x;SET {light} old EX 9000");
        assert_eq!(plain.ask(&mut shards, &text), "100001;OK");
        let text = format!("MULTI;STRLEN {heavy};APPEND {light} er;EXEC");
        assert!(plain.ask(&mut shards, &text).ends_with("[100001 5]"));
        assert!(
            store(&mut shards, borrower)
                .state()
                .loans
                .is_borrowed(light.as_bytes())
        );
        let world = shards.group(ahead);
        world.now.wall_ms += 3_600_000;
        world.now.mono_us += 3_600_000_000;
        shards.run_ms(3_000);
        fork(&mut shards, &[]);
        reopen(&mut shards, (2, "127.0.0.2:8002"), &other);
        let text = format!("STRLEN {heavy};GET {light};APPEND {light} !;PERSIST {light}");
        let plain = Plain::new(&mut shards, 1);
        assert_eq!(plain.ask(&mut shards, &text), "100001;older;6;1");
        let [first, second] = [1, 2].map(|it| store(&mut shards, it).time_ms());
        assert!(first.abs_diff(second) > 3_500_000, "no time has jumped");
    }
}
