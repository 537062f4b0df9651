//! Random pipelines get the same replies from three shards as from an unsharded cluster.

use raft::Random;

use super::Shards;
use super::plain::Plain;

/// Each `?` stands for a random key.
const COMMANDS: &[&str] = &[
    "INCR ?",
    "GET ?",
    "DEL ?",
    "RPUSH ? 1 2",
    "MSET ? 1 ? 2",
    "MSETNX ? 3 ? 4",
    "MGET ? ? ?",
    "EXISTS ? ?",
    "UNLINK ? ?",
    "RENAME ? ?",
    "RENAME ?",
    "COPY ? ? REPLACE",
    "COPY ? ? DB 0",
    "MOVE ? 0",
    "MOVE ? 1",
    "LMOVE ? ? LEFT RIGHT",
    "BLPOP ? ? 0.02",
    "BLMOVE ? ? LEFT RIGHT 0.02",
    "SORT ? BY k* GET k* STORE ?",
    "SELECT 0",
    "SELECT 0",
    "SELECT 1",
    "ECHO text",
    "PUBLISH channel text",
    "EVAL return(1) 0",
    "EVAL return{redis.pcall('incr',ARGV[1]),redis.pcall('incr',ARGV[2])} 0 ? ?",
    "EVAL return{redis.call('del',KEYS[1]),redis.call('type',ARGV[1])} 2 {k0}a {k1}a ?",
    "EVAL return{redis.call('select',0),redis.call('del',ARGV[1])} 0 ?",
    "EVAL_RO return{redis.call('type',KEYS[1]),redis.call('type',KEYS[2])} 2 ? ?",
    "UNWATCH",
];

/// Returns some commands, or a transaction with watches before it.
fn pipeline(random: &mut Random) -> String {
    let mut below = |end: usize| random.next_u64() as usize % end;
    let mut lines = Vec::from_iter((0..below(5)).map(|_| COMMANDS[below(COMMANDS.len())]));
    match below(6) {
        0 | 1 => lines = [&["MULTI"], &lines[..], &["EXEC"]].concat(),
        2 => lines = [&["WATCH ? ?", "MULTI"], &lines[..], &["EXEC"]].concat(),
        3 => lines = [&["WATCH ?", "SET ? 5", "MULTI"], &lines[..], &["EXEC"]].concat(),
        4 => lines.push("DBSIZE"),
        _ => lines.push("TYPE ?"),
    }
    let text = lines.join(";");
    let mut parts = text.split('?');
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |text, part| format!("{text}k{}{part}", below(7)))
}

#[test]
fn three_shards_answer_as_one_cluster_does() {
    let (mut whole, mut shards) = (Shards::new(1, |_| {}), Shards::resting(3, 1));
    let mut random = Random::new(1);
    for group in 1..=3 {
        let (model, plain) = (Plain::new(&mut whole, 1), Plain::new(&mut shards, group));
        for _ in 0..200 {
            let text = pipeline(&mut random);
            let expected = model.ask(&mut whole, &text);
            assert_eq!(plain.ask(&mut shards, &text), expected, "{text}");
        }
    }
}
