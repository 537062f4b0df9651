//! Shards that join, and replace others, while an upgrade is held.

use kv::FEATURE_LEVEL;

use super::Shards;
use super::common::{await_open, back_up, restore};
use super::joining::at;

const LAST: u32 = FEATURE_LEVEL - 1;

impl Shards {
    /// One group at the level of the last release. Later groups have no setting that holds them.
    fn held() -> Shards {
        let mut shards = Shards::new(1, |config| config.feature_level_max = LAST);
        let hold = "CONFIG SET feature-level-hold yes feature-level-max 0";
        assert_eq!(shards.show(1, hold), "OK");
        shards.config = |_| {};
        shards
    }

    fn level(&mut self, group: usize) -> u32 {
        self.group(group)
            .replica(1)
            .group()
            .machine()
            .feature_level()
    }

    fn replace(&mut self, lost: usize, group: usize) -> String {
        let line = format!("QUORATE SHARD ADD 127.0.0.{group}:8001 REPLACE {lost} ACCEPT-LOSS");
        self.show(1, &line)
    }

    fn lose(&mut self, group: usize) {
        self.group(group).crash(1);
        self.run_ms(4_000);
    }
}

#[test]
fn a_new_shard_takes_the_held_level_and_rises_with_the_first_shard() {
    let mut shards = Shards::held();
    let new = shards.add();
    shards.rest();
    assert!(!shards.state(new).slots().is_empty());
    shards.reconfigure(new, |_| {});
    shards.run_ms(3_000);
    assert_eq!(shards.level(new), LAST);

    assert_eq!(shards.show(1, "CONFIG SET feature-level-hold no"), "OK");
    shards.run_until("it follows", |it| it.level(new) == FEATURE_LEVEL);
}

#[test]
fn a_replacement_whose_shard_of_is_down_gets_the_level_at_its_enrolment() {
    let mut shards = Shards::new(1, |_| {});
    let lost = shards.add();
    shards.rest();
    shards.lose(lost);
    let heir = shards.start_with(at::<3, 2>);
    shards.run_ms(1_000);
    assert!(shards.level(heir) < FEATURE_LEVEL);
    assert_eq!(shards.replace(lost, heir), "2");
    shards.rest();
    assert_eq!([shards.level(1), shards.level(heir)], [FEATURE_LEVEL; 2]);
}

#[test]
fn only_a_replacement_may_have_the_level_of_an_unfinished_rise() {
    let mut shards = Shards::held();
    let (risen, lost) = (shards.add(), shards.add());
    shards.rest();
    shards.raise(risen, FEATURE_LEVEL);
    shards.lose(lost);
    let heir = shards.start_with(at::<4, 2>);
    shards.run_until("it rises", |it| it.level(heir) == FEATURE_LEVEL);
    let refusal = shards.show(1, "QUORATE SHARD ADD 127.0.0.4:8001");
    assert!(
        refusal.contains(&format!("--feature-level-max {LAST}")),
        "{refusal}"
    );
    assert_eq!(shards.replace(lost, heir), "3");
}

#[test]
fn a_closed_first_shard_rises_to_copy_the_users_of_an_unfinished_rise() {
    let mut shards = Shards::held();
    let risen = shards.add();
    shards.rest();
    let older = back_up(&mut shards, 1);
    assert_eq!(shards.show(1, "ACL SETUSER ann"), "OK");
    shards.raise(risen, FEATURE_LEVEL);
    let newer = back_up(&mut shards, risen);
    shards.lose(1);
    shards.lose(risen);
    let [first, second] = [older, newer].map(|it| restore(&mut shards, &it, true));
    assert_eq!(
        shards.show(first, "CONFIG SET feature-level-hold yes"),
        "OK"
    );
    assert_eq!(shards.level(first), LAST);
    let line = format!("QUORATE SHARD ADD 127.0.0.{second}:8001 REPLACE 2");
    assert_eq!(shards.show(first, &line), "2");
    await_open(&mut shards, first);
    assert_eq!(shards.show(first, "ACL USERS"), "[ann default]");
}

#[test]
fn a_group_that_cannot_rise_is_refused() {
    let mut shards = Shards::new(1, |_| {});
    shards.start_with(|config| config.feature_level_max = LAST);
    let refusal = shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001");
    assert!(refusal.contains("without feature-level-max"), "{refusal}");
}
