//! XREAD without BLOCK and JSON.MGET, which read each key in its own shard.

use resp::Value;

use super::Shards;
use super::joint_reads::loan_count;
use super::loans::keys;
use super::plain::Plain;

/// The capitals stand for keys. `A` and `D` are in the first shard, `B` and `E` in the second, `C` and `F` in the third.
const DATA: &str = "XADD A 1-1 f a;XADD A 2-1 f b;XADD B 1-1 f c;XADD C 3-1 f d;XADD C 4-1 f e;XADD D 5-1 f g;\
    XADD E 1-1 f h;XDEL E 1-1;SET {C}text 1;JSON.SET {A}doc $ {\"a\":1,\"b\":{\"a\":[2]}};\
    JSON.SET {B}doc $ {\"b\":3};JSON.SET {C}doc $ {\"a\":\"x\"}";

const READS: [&str; 15] = [
    "XREAD STREAMS A B C D E F 0 0 0 0 0 0",
    "XREAD STREAMS D C F A B 0-0 3-1 0 1 1-1",
    "xread count 1 streams C A B 0 0 0",
    "XREAD COUNT 5 COUNT -1 STREAMS C A B 0 0 0",
    "XREAD STREAMS A B C D E + $ + $ +",
    "XREAD STREAMS A B C $ $ $",
    "XREAD STREAMS E F 0 18446744073709551615-18446744073709551615",
    "XREAD STREAMS A {C}text B 0 0 0",
    "JSON.MGET {C}doc {A}doc F {B}doc {C}text {A}doc $..a",
    "JSON.MGET {A}doc {B}doc {C}doc .a",
    "JSON.MGET {A}doc {B}doc $",
    "JSON.MGET {A}doc {B}doc $[",
    "JSON.MGET A B C $",
    "JSON.MGET {B}doc $.b",
    "XREAD STREAMS B 0",
];

/// These borrow their keys, or fail before they need any.
const WHOLE_READS: [&str; 9] = [
    "XREAD STREAMS A B A 9 0 0",
    "XREAD STREAMS A {C}text D 0 0 x",
    "XREAD STREAMS C B {C}text 0 > 0",
    "XREAD STREAMS A B 0 18446744073709551616",
    "XREAD STREAMS A B 0 1-",
    "XREAD STREAMS A B C 0 0",
    "XREAD COUNT x STREAMS A B 0 0",
    "XREAD NOACK STREAMS A B 0 0",
    "XREAD BLOCK 10 STREAMS A B 0 0",
];

/// Three shards and an unsharded cluster with the same data.
struct Pair {
    clusters: [(Shards, Plain); 2],
    keys: Vec<String>,
}

impl Pair {
    fn new(setup: &str) -> Pair {
        let mut clusters = [Shards::resting(3, 1), Shards::new(1, |_| {})].map(|mut shards| {
            let group = shards.groups.len();
            let plain = Plain::new(&mut shards, group);
            (shards, plain)
        });
        let keys = ["k", "x"].map(|prefix| keys::<3>(&mut clusters[0].0, prefix));
        let keys = keys.concat();
        let mut pair = Pair { clusters, keys };
        for line in setup.split(';').chain(DATA.split(';')) {
            let replies = pair.ask(line);
            assert!(replies.iter().all(|it| it.as_error().is_none()), "{line}");
        }
        pair
    }

    fn ask(&mut self, line: &str) -> [Value; 2] {
        let words = line.split(' ').map(|word| {
            let mut names = ('A'..='F').zip(&self.keys);
            let filled = names.find_map(|(letter, key)| match word.len() {
                1 => word.starts_with(letter).then(|| key.clone()),
                _ => Some(format!(
                    "{{{key}}}{}",
                    word.strip_prefix(&format!("{{{letter}}}"))?
                )),
            });
            filled.unwrap_or_else(|| word.to_owned())
        });
        let line = Vec::from_iter(words).join(" ");
        self.clusters.each_mut().map(|(shards, plain)| {
            plain.send(shards, &line);
            plain.value(shards)
        })
    }

    fn compare(&mut self, lines: &[&str]) {
        for line in lines {
            let [sharded, whole] = self.ask(line);
            assert_eq!(sharded, whole, "{line}");
        }
    }

    fn loan_count(&mut self) -> u64 {
        loan_count(&mut self.clusters[0].0)
    }
}

#[test]
fn they_answer_as_without_shards_and_borrow_nothing() {
    for protocol in ["HELLO 2", "HELLO 3"] {
        for splits in ["no", "yes"] {
            let mut pair = Pair::new(&format!("{protocol};CONFIG SET split-commands {splits}"));
            pair.compare(&READS);
            assert_eq!(pair.loan_count(), 0);
            pair.compare(&WHOLE_READS);
        }
    }
}

#[test]
fn they_find_lent_keys() {
    for protocol in ["HELLO 2", "HELLO 3"] {
        let mut pair = Pair::new(protocol);
        let lend = "EVAL return(0) 4 A B F {C}doc";
        pair.compare(&[lend]);
        let count = pair.loan_count();
        assert!(count > 0);
        (READS.iter()).for_each(|read| pair.compare(&[lend, read]));
        assert_eq!(pair.loan_count(), count);
    }
}
