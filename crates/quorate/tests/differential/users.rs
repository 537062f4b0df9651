//! Random rules of ACL SETUSER, and the requests that they allow.

use resp::Value;

use super::compare::{show, show_command};
use super::generator::{Command, Random};
use super::pair::Servers;
use super::seed;

const RULES: &str = "on,off,nopass,resetpass,>a,>b,#0,reset,clearselectors,skip-sanitize-payload,~a*,~b,%R~b,%W~?,%rw~c,\
    allkeys,resetkeys,resetkeys,&a*,&b,allchannels,resetchannels,+@all,+@all,-@all,+@read,+@write,-@write,-@fast,\
    +@pubsub,-@dangerous,+@nope,+GET,-get,+set,-sort,+config,-config|set,+config|get,+config|nope,+config|get|x,\
    +select|1,-select,-select|1,+get|,(+get ~b),(%W~* +@write &b),( +@all ~a ),(on),(),what";

const REQUESTS: &str = "GET a,GET b,SET a v,SET b v GET,MSET a 1 b 2,COPY b a,EXISTS b,LPUSH b e,LMOVE a b LEFT LEFT,\
    BITFIELD b GET u8 0,SORT b STORE a,ZUNIONSTORE a 2 b c,EVAL s 1 b,XREAD STREAMS a b 0 0,\
    XREADGROUP GROUP g c STREAMS b >,GEORADIUS a 0 0 1 m STORE b,OBJECT ENCODING c,PUBLISH ab m,SPUBLISH b m,\
    SUBSCRIBE a b,PSUBSCRIBE a*,PSUBSCRIBE ab*,UNSUBSCRIBE z,CONFIG GET x,CONFIG SET x y,SELECT 1,SELECT 2,HELLO,INFO";

fn words(line: &str) -> Command {
    line.split(' ').map(Vec::from).collect()
}

/// Removes from a reply to ACL GETUSER what `differences.toml` explains: the flag that Redis gives
/// each new user, and the command rules.
fn without_differences(value: &mut Value) {
    if let Value::Array(fields) = value {
        fields.retain(|field| field.as_bytes() != Some(b"sanitize-payload"));
        if let Some(place) = fields
            .iter()
            .position(|field| field.as_bytes() == Some(b"commands"))
        {
            fields[place + 1] = Value::Null;
        }
        fields.iter_mut().for_each(without_differences);
    }
}

#[test]
fn users_have_the_rights_that_they_have_in_redis() {
    let Some(servers) = Servers::start() else {
        return;
    };
    let (mut pair, mut random) = (servers.connect(), Random::new(seed()));
    let rules = Vec::from_iter(RULES.split(','));
    for round in 0..300 {
        let user = format!("user{}", round / 15);
        let mut commands = vec![words(&format!(
            "ACL SETUSER {user} {}",
            rules[random.below(rules.len())]
        ))];
        commands.push(words(&format!("ACL GETUSER {user}")));
        commands.extend(
            REQUESTS
                .split(',')
                .map(|request| words(&format!("ACL DRYRUN {user} {request}"))),
        );
        pair.send(&commands);
        for command in &commands {
            let (mut redis, mut quorate) = pair.receive(command);
            without_differences(&mut redis.0);
            without_differences(&mut quorate.0);
            let (rule, request) = (show_command(&commands[0]), show_command(command));
            assert!(
                redis.0 == quorate.0,
                "after {rule}: {request}\n{}\n{}",
                show(&redis.1),
                show(&quorate.1)
            );
        }
    }
}

#[test]
fn refusals_have_the_words_of_redis() {
    let Some(servers) = Servers::start() else {
        return;
    };
    let mut pair = servers.connect();
    let requests = [
        "ACL SETUSER ann on nopass ~a &a +@all -set",
        "AUTH ann any",
        "SET a 1",
        "GET b",
        "PUBLISH b m",
        "EVAL return(redis.pcall('SET','a',1)) 0",
        "EVAL return(redis.pcall('GET','b')) 0",
        "EVAL return(redis.pcall('PUBLISH','b',1)) 0",
    ];
    for request in requests {
        let (redis, quorate) = pair.exchange(&words(request));
        assert_eq!(show(&redis.1), show(&quorate.1), "{request}");
    }
}
