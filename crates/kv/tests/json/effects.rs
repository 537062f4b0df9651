//! The commands that a replica with RedisJSON gets.

use resp::ReplyParser;

use super::model::{Random, change};
use super::{call, container, run};
use crate::dump::dump;
use crate::support::Replica;

fn recording() -> Replica {
    let mut replica = Replica::new();
    replica.store.state_mut().changes.set_recording(true);
    replica
}

/// Returns the recorded commands, without SELECT, MULTI and EXEC.
fn taken(replica: &mut Replica) -> Vec<Vec<String>> {
    let bytes = replica.store.take_changes().expect("the changes fit");
    let (mut rest, mut commands) = (&bytes[..], Vec::new());
    while let Some((command, length)) = ReplyParser::new().parse(rest).expect("RESP") {
        let words = command.as_slice().expect("an array").iter();
        let words = words.map(|it| String::from_utf8_lossy(it.as_bytes().expect("a word")));
        commands.push(Vec::from_iter(words.map(String::from)));
        rest = &rest[length..];
    }
    commands.retain(|words| !["SELECT", "MULTI", "EXEC"].contains(&words[0].as_str()));
    commands
}

/// Runs lines of the form `command => effect; effect`. `-` stands for no effect.
#[track_caller]
fn check_effects(replica: &mut Replica, script: &str) {
    for line in script.lines().map(str::trim).filter(|it| !it.is_empty()) {
        let (command, expected) = line.split_once(" => ").expect("an arrow");
        let reply = run(replica, command);
        let effects = Vec::from_iter(taken(replica).iter().map(|words| words.join(" ")));
        let expected = expected.trim_start_matches('-');
        assert_eq!(effects.join("; "), expected, "{command}: {reply}");
    }
}

#[test]
fn each_write_arrives_as_plain_commands_on_plain_paths() {
    check_effects(
        &mut recording(),
        r#"
        JSON.SET k . {"l":[{"p":1500},{"p":1}],·"s":"a","b":true} NX => JSON.SET k $ {"l":[{"p":1500},{"p":1}],"s":"a","b":true}
        JSON.SET k $.größe 1 => JSON.SET k $["größe"] 1
        JSON.SET k $["caf\u00e9"] [1e2] FPHA FP16 => JSON.SET k $["café"] [100.0]
        JSON.SET k $['a"b'] 1 => JSON.SET k $['a"b'] 1
        JSON.SET k $.s 1 NX => -
        JSON.NUMINCRBY k $.l[?(@.p>1e3)].p 0.5 => JSON.SET k $["l"][0]["p"] 1500.5
        JSON.NUMMULTBY k $..p 1.5e305 => -
        JSON.TOGGLE k b => JSON.SET k $["b"] false
        JSON.STRAPPEND k $.* "\n" => JSON.STRAPPEND k $["s"] "\n"
        JSON.ARRAPPEND k l 2 3 4 => JSON.ARRINSERT k $["l"] 2 2 3 4
        JSON.ARRINSERT k l -1 null => JSON.ARRINSERT k $["l"] 4 null
        JSON.ARRPOP k FORMAT EXPAND $.l => JSON.DEL k $["l"][5]
        JSON.DEL k $.l[0,2] => JSON.DEL k $["l"][2]; JSON.DEL k $["l"][0]
        JSON.ARRTRIM k l 1 -1 => JSON.ARRTRIM k $["l"] 1 2
        JSON.ARRTRIM k l 5 9 => JSON.SET k $["l"] []
        JSON.CLEAR k café => JSON.SET k $["café"] []
        JSON.MERGE k $ {"b":null,"no":null,"o":{"x":1}} => JSON.DEL k $["b"]; JSON.SET k $["o"] {}; JSON.SET k $["o"]["x"] 1
        JSON.MSET j $ {} k $.s 1 j $.a 2 k $.no.x 0 k $.s 3 => JSON.SET j $ {"a":2}; JSON.SET k $["s"] 1; JSON.SET k $["s"] 3
        "#,
    );
}

#[test]
fn a_restored_document_arrives_as_its_text() {
    let mut replica = recording();
    run(&mut replica, "JSON.SET k $ [1]");
    let payload = dump(&replica, "k");
    taken(&mut replica);
    replica.run_args(&[b"RESTORE", b"r", b"500", &payload]);
    let effects = Vec::from_iter(taken(&mut replica).iter().map(|words| words.join(" ")));
    assert_eq!(
        effects,
        ["DEL r", "JSON.SET r $ [1]", "PEXPIREAT r 1000500"]
    );
}

#[test]
fn no_release_decides_the_fate_of_an_emptied_document() {
    check_effects(
        &mut recording(),
        r#"
        JSON.MSET a $ {"x":1} b $ {"x":1} c $ [1] => JSON.SET a $ {"x":1}; JSON.SET b $ {"x":1}; JSON.SET c $ [1]
        JSON.DEL a $.x => DEL a
        JSON.MERGE b $ {"x":null,"y":2} => JSON.SET b $ {}; JSON.SET b $["y"] 2
        JSON.ARRPOP c => JSON.SET c $ []
        JSON.FORGET c => DEL c
        "#,
    );
}

#[test]
fn a_name_without_a_spelling_arrives_in_a_patch() {
    check_effects(
        &mut recording(),
        r#"
        JSON.SET k $ {"o":{"z":0}} => JSON.SET k $ {"o":{"z":0}}
        JSON.SET k $.o["a\\b"] [null] => JSON.MERGE k $["o"] {"a\\b":[null]}
        JSON.ARRAPPEND k $.o.* 1 => JSON.MERGE k $["o"] {"a\\b":[null,1]}
        JSON.SET k $["·a"] {"n":1} => JSON.MERGE k $ {" a":0}; JSON.MERGE k $ {" a":{"n":1}}
        JSON.NUMINCRBY k $..n 1 => JSON.MERGE k $ {" a":{"n":2}}
        JSON.DEL k $.o["a\\b"] => JSON.MERGE k $["o"] {"a\\b":null}
        JSON.SET k $.o["'\""] null => JSON.SET k $["o"] {"z":0,"'\"":null}
        "#,
    );
}

#[test]
fn the_effects_are_no_larger_than_the_change_or_the_document() {
    let (mut replica, text) = (recording(), container("[]", 2_000, |_| "0".into()));
    call(&mut replica, &["JSON.SET", "k", "$", &text]);
    taken(&mut replica);
    replica.steps_per_turn = 1;
    check_effects(&mut replica, "JSON.SET k $[-1] 7 => JSON.SET k $[1999] 7");
    let whole = format!(
        "JSON.SET k $[*] 1 => JSON.SET k $ {}",
        text.replace('0', "1")
    );
    check_effects(&mut replica, &whole);
    run(&mut replica, "QUORATE SET command-steps-max 20000");
    check_effects(&mut replica, "JSON.SET k $[*] 2 => -");
}

#[test]
fn an_expired_document_is_deleted_before_its_successor_arrives() {
    let mut replica = recording();
    run(&mut replica, "JSON.SET k $ 1");
    run(&mut replica, "PEXPIRE k 10");
    taken(&mut replica);
    replica.time_ms += 20;
    check_effects(&mut replica, "JSON.SET k $ 2 => DEL k; JSON.SET k $ 2");
}

#[test]
fn random_changes_reach_the_oldest_release_in_their_order() {
    for seed in 0..6 {
        let (mut random, mut source) = (Random(seed), recording());
        // These rules refuse each command that releases read differently.
        let mut mirror = super::rules::replaying("");
        source.steps_per_turn = 300;
        let mut model = serde_json::json!({"top": random.value(2)});
        call(&mut source, &["JSON.SET", "k", "$", &model.to_string()]);
        for _ in 0..150 {
            let mut path = String::from("$.top");
            let target = random.descend(&mut model["top"], &mut path);
            let mut words = change(&mut random, target, &path);
            words.insert(1, "k".into());
            call(
                &mut source,
                &Vec::from_iter(words.iter().map(String::as_str)),
            );
            for effect in taken(&mut source) {
                let reply = call(
                    &mut mirror,
                    &Vec::from_iter(effect.iter().map(String::as_str)),
                );
                assert!(!reply.starts_with('-'), "{effect:?}: {reply}");
            }
            let texts = [&mut source, &mut mirror].map(|it| run(it, "JSON.GET k"));
            assert_eq!(texts[0], texts[1], "seed {seed}: {words:?}");
        }
    }
}
