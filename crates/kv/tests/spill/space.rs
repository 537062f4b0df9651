//! The spill files stay below twice the live data.

use kv_testing::execution::Mode;

use super::node::{Node, TURNS_MAX, request};

const END_BYTES: usize = 1 << 10;

/// The waste that is not worth a pass, and as much in gaps.
const SLACK_BYTES: u64 = 64 << 10;

const SHORT: i64 = -1 << 30;

/// A node with values that do not compress, and their copies.
struct Sessions {
    node: Node,
    random: Noise,
    values: Vec<Option<Vec<u8>>>,
}

struct Noise(u64);

impl Noise {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) as usize % end
    }
}

impl Sessions {
    fn cold(count: usize, bytes_of: impl Fn(usize) -> usize) -> Sessions {
        let mut sessions = Sessions {
            node: Node::new(END_BYTES),
            random: Noise(1),
            values: vec![None; count],
        };
        (0..count).for_each(|number| sessions.set(number, bytes_of(number)));
        sessions.node.cool();
        assert!(sessions.node.disk.file_bytes() > sessions.node.store().data_bytes() / 2);
        sessions
    }

    fn set(&mut self, number: usize, bytes: usize) {
        let (mut set, mut value) = (request(&format!("SET k{number}")), vec![0; bytes]);
        value.fill_with(|| self.random.below(256) as u8);
        set.words.push(value.clone());
        self.node
            .disk
            .execute(&mut self.node.replica, &set, Mode::Alone);
        self.values[number] = Some(value);
    }

    fn expire(&mut self, is_expired: impl Fn(usize) -> bool) {
        for number in (0..self.values.len()).filter(|it| is_expired(*it)) {
            self.node.run(&format!("PEXPIRE k{number} 1"));
            self.values[number] = None;
        }
        while self.node.store().key_count(0) > self.values.iter().flatten().count() {
            self.node.replica.advance(10);
        }
    }

    /// Gives the node one turn. It has room, but must write each bale.
    fn step(&mut self) {
        self.node.replica.store.step_spilling(true);
        self.node.disk.serve(&self.node.spill);
        while self.node.spill.write_next() {}
    }

    fn settle(&mut self) {
        self.node.replica.store.set_spare_memory(SHORT);
        assert!((0..TURNS_MAX).any(|_| {
            self.step();
            !self.node.store().has_spill_work()
        }));
    }

    #[track_caller]
    fn assert_small(&self) {
        let live_bytes = self.values.iter().flatten().map(Vec::len).sum::<usize>() as u64;
        let file_bytes = self.node.disk.file_bytes();
        assert!(
            file_bytes < 2 * live_bytes + SLACK_BYTES,
            "{file_bytes} for {live_bytes}"
        );
    }

    fn assert_values(&mut self) {
        for (number, value) in self.values.iter().enumerate() {
            let get = request(&format!("GET k{number}"));
            let done = self
                .node
                .disk
                .execute(&mut self.node.replica, &get, Mode::Alone);
            let expected = value.as_deref().unwrap_or(b"$-1");
            assert!(
                done.reply.ends_with(&[expected, b"\r\n"].concat()),
                "k{number}"
            );
        }
        assert_eq!(self.node.disk.take_counts().1, 0);
    }
}

#[test]
fn mass_expiry_frees_the_files_and_brings_nothing_into_memory() {
    // In the second case, a few large values expire and many small ones stay.
    for large_bytes in [1_000, 12_000] {
        let is_large = |number: usize| number.is_multiple_of(10);
        let mut sessions = Sessions::cold(3_000, |it| if is_large(it) { large_bytes } else { 400 });
        sessions.expire(|it| is_large(it) == (large_bytes > 1_000));
        let baled_bytes = sessions.node.store().baled_bytes();
        sessions.settle();
        sessions.assert_small();
        assert!(sessions.node.store().baled_bytes() >= baled_bytes);
        sessions.assert_values();
    }
}

#[test]
fn random_overwrites_keep_the_files_small() {
    const COUNT: usize = 2_000;
    let mut sessions = Sessions::cold(COUNT, |_| 1_000);
    for round in 0..8 * COUNT {
        let (number, bytes) = (
            sessions.random.below(COUNT),
            400 + sessions.random.below(1_200),
        );
        sessions.set(number, bytes);
        // Writes thus meet keys that wait for their old bales.
        if round % 8 == 0 {
            sessions.node.replica.store.set_spare_memory(SHORT);
            sessions.step();
            sessions.assert_small();
        }
    }
    assert!(sessions.node.store().spilled_bytes() > 500 * COUNT as u64);
    sessions.assert_values();
}

#[test]
fn values_can_spill_as_soon_as_their_view_has_ended() {
    for is_sampled_in_view in [true, false] {
        let mut node = Node::new(0);
        node.fill("SET k# @", 100, 1_000);
        node.replica.store.set_spare_memory(SHORT);
        let frozen = node.store().freeze();
        if is_sampled_in_view {
            node.replica.store.set_spare_memory(SHORT);
        }
        (0..4).for_each(|_| node.replica.store.step_spilling(false));
        assert!(!node.store().can_spill_more());
        drop(frozen);
        assert!(node.store().can_spill_more());
    }
}

#[test]
fn a_frozen_view_delays_repacking_until_its_end() {
    let mut sessions = Sessions::cold(1_000, |_| 1_000);
    sessions.expire(|it| !it.is_multiple_of(10));
    let frozen = sessions.node.store().freeze();
    sessions.settle();
    assert_eq!(sessions.node.disk.take_counts(), (0, 0));
    drop(frozen);
    sessions.settle();
    sessions.assert_small();
}

#[test]
fn a_drained_backlog_returns_the_pages_before_its_rest() {
    let mut node = Node::new(END_BYTES);
    let mut random = Noise(1);
    for _ in 0..2_000 {
        let job = String::from_iter((0..1_000).map(|_| char::from(b'a' + random.below(26) as u8)));
        node.run(&format!("RPUSH k {job}"));
    }
    node.cool();
    node.run("LTRIM k -200 -1");
    node.cool();
    assert!((100_000..400_000).contains(&node.disk.file_bytes()));
}
