//! Transactions with commands that do more than use their declared keys.

use super::Shards;
use super::loans::{await_returns, keys, store};
use super::plain::Plain;

/// Sends the commands of a text as one transaction, and returns the reply to EXEC.
pub(super) fn exec(shards: &mut Shards, plain: Plain, text: &str) -> String {
    let replies = plain.ask(shards, &format!("MULTI;{text};EXEC"));
    let queued = format!("OK;{}", "QUEUED;".repeat(text.split(';').count()));
    let reply = replies.strip_prefix(&queued);
    reply.unwrap_or_else(|| panic!("{replies}")).to_owned()
}

#[test]
fn a_read_that_finds_a_far_key_undoes_the_writes_before_it() {
    let mut shards = Shards::resting(2, 3);
    let ([near, far], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    let library = "#!lua name=l\nredis.register_function{function_name='get', flags={'no-writes'}, \
        callback=function(_, args) return redis.call('get', args[1]) end}";
    shards.call(plain.0, plain.1, &["FUNCTION", "LOAD", library]);
    let (source, list) = ("return(redis.call('get',ARGV[1]))", format!("{{{near}}}l"));
    let digest = plain.ask(&mut shards, &format!("SCRIPT LOAD {source}"));
    // The user has no right to the forms that write.
    let setup = format!(
        "SET {far} v;RPUSH {list} {far};ACL SETUSER app on nopass ~* +@all -eval -evalsha -fcall -sort;AUTH app any"
    );
    assert_eq!(plain.ask(&mut shards, &setup), "OK;1;OK;OK");
    let slow = "local\tv=redis.call('get',ARGV[1])for\t_=1,3e5\tdo\tend\treturn(v)";
    let reads = [
        (format!("EVAL_RO {source} 0 {far}"), "v"),
        (format!("EVAL_RO {slow} 0 {far}"), "v"),
        (format!("EVALSHA_RO {digest} 0 {far}"), "v"),
        (format!("FCALL_RO get 0 {far}"), "v"),
        (format!("SORT_RO {list} BY nosort GET *"), "[v]"),
    ];
    for (count, (read, reply)) in (1..).zip(reads) {
        let text = format!("INCR {near};{read};GET {near}");
        assert_eq!(
            exec(&mut shards, plain, &text),
            format!("[{count} {reply} {count}]")
        );
        await_returns(&mut shards, &[1, 2]);
    }
}

#[test]
fn a_read_stays_read_only_in_a_transaction_that_writes() {
    let mut shards = Shards::resting(2, 1);
    let plain = Plain::new(&mut shards, 2);
    for (read, error) in [
        (
            "EVAL_RO return(redis.call('del','a')) 0",
            "-ERR Write commands are not allowed",
        ),
        ("SORT_RO none STORE a", "-ERR syntax error"),
        ("EVALSHA_RO none 0", "-NOSCRIPT"),
    ] {
        let reply = exec(&mut shards, plain, &format!("SET a 1;{read};GET a"));
        assert!(
            reply.starts_with(&format!("[OK {error}")) && reply.ends_with(" 1]"),
            "{reply}"
        );
    }
}

#[test]
fn session_commands_answer_as_without_shards() {
    let transcript = |shards: &mut Shards| {
        let (plain, listener) = (Plain::new(shards, 1), Plain::new(shards, 1));
        plain.ask(shards, "ACL SETUSER app on >word ~* +@all");
        listener.ask(shards, "SUBSCRIBE news");
        let commands = [
            "AUTH app word;ACL WHOAMI",
            "AUTH app wrong",
            "HELLO 4",
            "PUBSUB NUMSUB news;PUBSUB CHANNELS",
            "UNSUBSCRIBE news",
            "CLIENT KILL LOCAL TYPE pubsub",
            "CLIENT REPLY ON",
            "CLIENT PAUSE 100 WRITE LOCAL",
        ];
        let replies = commands.map(|it| exec(shards, plain, &format!("INCR a;{it};INCR b")));
        assert!(listener.is_closed(shards));
        let greeting = exec(shards, plain, "INCR a;HELLO 2 SETNAME web;CLIENT GETNAME");
        assert!(greeting.ends_with("] web]"), "{greeting}");

        let sent = |shards: &mut Shards| shards.group(1).node(1).sent.get(&plain.1.id).cloned();
        plain.ask(
            shards,
            "MULTI;INCR a;CLIENT REPLY OFF;INCR b;CLIENT REPLY ON;INCR b",
        );
        plain.send(shards, "EXEC;ECHO end");
        shards.run_until("the end", |it| {
            sent(it).is_some_and(|it| it.ends_with(b"end\r\n"))
        });
        let bytes = String::from_utf8(sent(shards).expect("the replies")).expect("text");
        (
            replies,
            bytes.rsplit_once('*').expect("an array").1.to_owned(),
        )
    };
    let expected = transcript(&mut Shards::new(1, |_| {}));
    assert_eq!(transcript(&mut Shards::resting(3, 1)), expected);
}

#[test]
fn a_pipelined_transaction_with_a_local_command_keeps_the_order_of_replies() {
    let mut shards = Shards::resting(3, 1);
    let (keys, plain): ([String; 3], _) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    for key in keys {
        for (local, reply) in [("UNWATCH", "OK"), ("PING", "PONG"), ("SELECT 0", "OK")] {
            let text = format!("SET {key} 1;MULTI;INCR {key};{local};EXEC;INCR {key};GET {key}");
            let expected = format!("OK;OK;QUEUED;QUEUED;[2 {reply}];3;3");
            assert_eq!(plain.ask(&mut shards, &text), expected, "{text}");
        }
    }
}

#[test]
fn only_a_transaction_without_keys_subscribes_or_changes_the_protocol() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    for command in ["SUBSCRIBE x", "PSUBSCRIBE x", "SSUBSCRIBE x", "HELLO 3"] {
        let reply = exec(&mut shards, plain, &format!("INCR {a};{command}"));
        assert!(
            reply.starts_with("-ERR a relayed transaction cannot subscribe"),
            "{reply}"
        );
    }
    assert_eq!(plain.ask(&mut shards, &format!("GET {a}")), "nil");
    let reply = exec(
        &mut shards,
        plain,
        &format!("SSUBSCRIBE {b};SSUBSCRIBE {c}"),
    );
    assert_eq!(reply, format!("[[ssubscribe {b} 1] [ssubscribe {c} 2]]"));
    Plain::new(&mut shards, 2).ask(&mut shards, &format!("SPUBLISH {c} hello"));
    assert_eq!(plain.reply(&mut shards), format!("[smessage {c} hello]"));
}

#[test]
fn a_transaction_of_one_flush_or_count_covers_all_shards_without_a_loan() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    let fill = format!("SET {a} 1;SET {b} 1;SET {c} 1");
    for (setup, flush) in [
        ("PING", "FLUSHDB"),
        ("FT.CREATE idx SCHEMA n TAG", "FLUSHALL ASYNC"),
    ] {
        let text = format!(
            "{setup};{fill};MULTI;DBSIZE;EXEC;MULTI;{flush};EXEC;DBSIZE;FT._LIST;SET {c} 1"
        );
        let replies = plain.ask(&mut shards, &text);
        assert!(
            replies.ends_with(";OK;QUEUED;[3];OK;QUEUED;[OK];0;[];OK"),
            "{replies}"
        );
        assert_eq!(exec(&mut shards, plain, "RANDOMKEY"), format!("[{c}]"));
    }
    assert_eq!(exec(&mut shards, plain, "FLUSHDB x"), "[-ERR syntax error]");
    let digest = plain.ask(&mut shards, "SCRIPT LOAD return(1)");
    assert_eq!(exec(&mut shards, plain, "SCRIPT FLUSH"), "[OK]");
    assert_eq!(
        plain.ask(&mut shards, &format!("SCRIPT EXISTS {digest}")),
        "[0]"
    );
    assert_eq!(store(&mut shards, 1).loan_figures().begun_count, 0);

    shards.group(3).crash(1);
    let reply = exec(&mut shards, plain, "DBSIZE");
    assert!(reply.starts_with("-CLUSTERDOWN"), "{reply}");
    assert_eq!(plain.ask(&mut shards, &format!("GET {b}")), "nil");
}

#[test]
fn a_flush_beside_other_commands_or_a_watch_has_no_effect() {
    let mut shards = Shards::resting(2, 1);
    let plain = Plain::new(&mut shards, 2);
    plain.ask(&mut shards, "SET a 1");
    for text in [
        "MULTI;FLUSHDB;INCR a",
        "MULTI;INCR a;FLUSHALL",
        "MULTI;SCRIPT FLUSH;INCR a",
        "WATCH a;MULTI;FLUSHDB",
    ] {
        let replies = plain.ask(&mut shards, &format!("{text};EXEC;GET a"));
        assert!(
            replies.contains(";-EXECABORT") && replies.ends_with(";1"),
            "{replies}"
        );
    }
    assert_eq!(
        plain.ask(&mut shards, "MULTI;FLUSHDB;DISCARD;GET a"),
        "OK;QUEUED;OK;1"
    );
}
