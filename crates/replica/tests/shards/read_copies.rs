//! A key that was lent only for reading stays readable at its home while its borrower is down.

use super::Shards;
use super::loans::{await_returns, keys, store};
use super::plain::{Plain, named_key_of};

/// Lends keys of shard 2 to the first shard, for reading.
fn lend(shards: &mut Shards, plain: Plain, lent: &[&str]) {
    let (anchor, count) = (named_key_of(shards, 1, "anchor"), lent.len() + 1);
    let text = format!("EVAL_RO return(1) {count} {anchor} {}", lent.join(" "));
    assert_eq!(plain.ask(shards, &text), "1");
    assert_eq!(store(shards, 2).loaned_keys().count(), lent.len());
}

fn is_refusal(reply: &str) -> bool {
    reply.starts_with("-TRYAGAIN") || reply.starts_with("-CLUSTERDOWN")
}

#[test]
fn every_form_of_read_gets_the_copy() {
    let mut shards = Shards::resting(3, 1);
    let [text, hash, absent] =
        ["text", "hash", "absent"].map(|it| named_key_of(&mut shards, 2, it));
    let (far, plain) = (
        named_key_of(&mut shards, 3, "far"),
        Plain::new(&mut shards, 3),
    );
    plain.ask(
        &mut shards,
        &format!("SET {text} a PXAT 99999999999999;HSET {hash} f b;SET {far} c"),
    );
    lend(&mut shards, plain, &[&text, &hash, &absent]);
    shards.group(1).crash(1);
    // These two begin while their relay still turns to the borrower.
    let early = Plain::new(&mut shards, 3);
    early.send(&mut shards, &format!("MGET {text} {far} {absent}"));
    assert_eq!(plain.ask(&mut shards, &format!("GET {text}")), "a");
    assert_eq!(early.reply(&mut shards), "[a c nil]");
    for (request, reply) in [
        (format!("HGETALL {hash};TYPE {absent}"), "[f b];none"),
        (format!("PEXPIRETIME {text}"), "99999999999999"),
        (format!("EXISTS {text} {hash} {absent} {far}"), "3"),
        (
            format!("MULTI;GET {text};HLEN {hash};EXEC"),
            "OK;QUEUED;QUEUED;[a 1]",
        ),
        (
            format!("EVAL_RO return(redis.call('get',KEYS[1])) 1 {text}"),
            "a",
        ),
        (format!("SET {far} d;GET {text}"), "OK;a"),
        (format!("LCS {text} {absent} LEN"), "0"),
    ] {
        assert_eq!(plain.ask(&mut shards, &request), reply, "{request}");
    }
    assert_eq!(shards.show(2, &format!("GET {text}")), "a");
    for request in [format!("APPEND {text} x"), format!("WATCH {text}")] {
        let reply = plain.ask(&mut shards, &request);
        assert!(is_refusal(&reply), "{request}: {reply}");
    }
}

#[test]
fn a_copy_that_its_borrower_may_have_changed_or_expired_is_not_read() {
    for (before, during) in [("SET # old", "SET # new"), ("SET # old EX 9", "GET #")] {
        let mut shards = Shards::resting(2, 1);
        let ([_, key], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
        plain.ask(&mut shards, &before.replace('#', &key));
        lend(&mut shards, plain, &[&key]);
        plain.ask(&mut shards, &during.replace('#', &key));
        shards.group(1).crash(1);
        shards.run_ms(2_000);
        let reply = plain.ask(&mut shards, &format!("GET {key}"));
        assert!(is_refusal(&reply), "{before}: {reply}");
    }
}

#[test]
fn a_client_that_waits_for_a_copy_gets_the_next_change() {
    let mut shards = Shards::resting(2, 1);
    let ([own, key], waiter) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    let [keeper, writer] = [(); 2].map(|()| Plain::new(&mut shards, 1));
    keeper.send(
        &mut shards,
        &format!("XREAD BLOCK 0 STREAMS {own} {key} 9 9"),
    );
    shards.run_until("the loan", |it| store(it, 1).state().loans.is_in_use());
    shards.cut.extend([(1, 2), (2, 1)]);
    shards.run_ms(5_000);
    let reply = writer.ask(&mut shards, &format!("XADD {key} 1-1 f cut"));
    assert!(is_refusal(&reply), "{reply}");
    waiter.send(
        &mut shards,
        &format!("XLEN {key};XREAD BLOCK 0 STREAMS {key} 0"),
    );
    assert_eq!(waiter.reply(&mut shards), "0");
    shards.cut.clear();
    shards.run_ms(3_000);
    assert_eq!(
        writer.ask(&mut shards, &format!("XADD {key} 2-1 f v")),
        "2-1"
    );
    assert_eq!(
        waiter.reply(&mut shards),
        format!("[[{key} [[2-1 [f v]]]]]")
    );
    writer.ask(&mut shards, &format!("XADD {key} 10-1 f v"));
    await_returns(&mut shards, &[1, 2]);
}
