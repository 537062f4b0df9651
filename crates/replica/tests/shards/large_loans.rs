//! Operations that borrow very many keys.

use super::Shards;
use super::plain::{Plain, key_of};

/// Returns some keys of the second shard, with spaces between them. Short names fit into one entry.
fn keys_of_home(shards: &Shards, count: usize) -> String {
    let slots = shards.state(2).slots();
    let letter = |number: u32| char::from(b'A' + (number % 58) as u8);
    let keys = (0..).map(|it| String::from_iter([it, it / 58, it / 58 / 58].map(letter)));
    let keys = keys.filter(|key| slots.contains(kv::key_slot(key.as_bytes())));
    Vec::from_iter(keys.take(count)).join(" ")
}

fn figures(shards: &mut Shards, group: usize) -> kv::LoanFigures {
    shards.group(group).replica(1).store().loan_figures()
}

/// These keys are more than a home lends to small operations, and they crowd the first shard. Its short leases
/// end before the last key has come through this narrow link. Database 1 makes the operation run there.
#[test]
fn each_key_travels_once_in_few_attempts_and_small_operations_go_on() {
    const KEY_COUNT: u64 = 34_000;
    let mut shards = Shards::new(1, |config| {
        (config.shard_limits.piece_bytes, config.entry_bytes_max) = (16 << 10, 240 << 10);
    });
    shards.add();
    shards.rest();
    let (large, small) = (Plain::new(&mut shards, 2), Plain::new(&mut shards, 1));
    let keys = keys_of_home(&shards, KEY_COUNT as usize);
    let (own, far) = (key_of(&mut shards, 1), key_of(&mut shards, 2));
    let last = keys.rsplit(' ').next().expect("a key");
    small.ask(&mut shards, &format!("SET {last} 1;SET {far} 1"));
    let applied = |shards: &mut Shards| shards.group(2).replica(1).store().applied();
    let before = applied(&mut shards);

    large.send(
        &mut shards,
        &format!("MULTI;DEL {own} {keys};COPY {own} {own} DB 1;EXEC"),
    );
    assert_eq!([(); 4].map(|()| large.reply(&mut shards))[3], "[1 0]");
    assert_eq!(figures(&mut shards, 2).begun_count, KEY_COUNT);
    let miss_count = shards.group(2).replica(1).metrics().relay_misses;
    let entry_count = applied(&mut shards) - before;
    assert!(
        miss_count <= 4 && entry_count < 100,
        "{miss_count} {entry_count}"
    );

    assert_eq!(small.ask(&mut shards, &format!("COPY {far} {own}")), "1");
    assert_eq!(figures(&mut shards, 2).key_count, KEY_COUNT + 1);
    shards.run_until("all keys are at home", |it| figures(it, 2).key_count == 0);
}
