//! A failing transaction gets the same reply directly, through the relay, and from the replies that a session keeps.

use super::limits::lose_replies;
use super::{Bed, Fault};
use crate::shards::Shards;
use crate::shards::plain::key_of;

/// The commands of a transaction, another client's request before its EXEC, and the start of the reply.
/// `#` stands for a hash tag.
const CASES: [(&str, &str, &str); 7] = [
    ("INCR #n; LPOP #n; GET #n; LLEN #n", "PING", "[2 -WRONGTYPE"),
    ("INCR #n; GET #n", "SET #watched 1", "nil"),
    ("INCR #n; GET #n", "CONFIG SET maxmemory 1", "-EXECABORT"),
    (
        "INCR #n; GET #n; EVAL while~true~do~end 1 #n; INCR #n",
        "PING",
        "-EXECABORT",
    ),
    (
        "INCR #n; EVAL return~redis.call('lpop',KEYS[1]) 1 #n; INCR #n",
        "PING",
        "[2 -WRONGTYPE",
    ),
    (
        "INCR #n; EVAL return~{err='MOVED~1~a:1'} 1 #n",
        "PING",
        "[2 -MOVED",
    ),
    (
        "INCR #n; EVAL_RO return~{err='ELSEWHERE~x'} 1 #n",
        "PING",
        "[2 -ELSEWHERE",
    ),
];

/// Returns the reply and the data after each case. With a fault, the client uses the sidecar and loses the first reply.
fn outcomes(bed: &mut Bed, tag: &str, fault: Option<Fault>) -> Vec<String> {
    let tagged = |text: &str| text.replace('#', &format!("{{{tag}}}"));
    assert_eq!(bed.direct("CONFIG SET script-steps-max 100000"), "OK");
    let outcomes = CASES.iter().map(|(commands, meanwhile, start)| {
        let setup = bed.direct(&tagged("CONFIG SET maxmemory 0; SET #n 1"));
        assert_eq!(setup, "OK; OK");
        let queue = tagged(&format!("WATCH #watched; MULTI; {commands}"));
        let reply = match fault {
            None => {
                let client = bed.world().client(1);
                bed.ask_node(client, &queue);
                bed.direct(&tagged(meanwhile));
                bed.ask_node(client, "EXEC")
            }
            Some(fault) => {
                let (app, before) = (bed.connect(), bed.counts().requests_repeated);
                bed.ask(app, &queue);
                bed.direct(&tagged(meanwhile));
                lose_replies(bed, app, "EXEC", fault);
                let reply = bed.take(app, 1);
                assert!(bed.counts().requests_repeated > before, "{commands}");
                bed.leave(app);
                bed.recover();
                bed.await_choice();
                reply
            }
        };
        assert!(reply.starts_with(start), "{fault:?}: {commands}: {reply}");
        format!("{reply}; {}", bed.direct(&tagged("GET #n")))
    });
    outcomes.collect()
}

#[test]
fn failing_transactions_end_alike_on_all_three_ways() {
    let mut shards = Shards::resting(2, 3);
    let far = key_of(&mut shards, 2);
    let bed = &mut Bed::new();
    let direct = outcomes(bed, &far, None);
    // After a cut, the client's node has the reply. After a kill, another replica has made it.
    for fault in [Fault::Cut, Fault::Kill] {
        assert_eq!(outcomes(bed, &far, Some(fault)), direct, "{fault:?}");
    }
    assert_eq!(outcomes(&mut Bed::of(shards), &far, None), direct);
}
