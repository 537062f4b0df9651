//! Resuming grants no right.

use raft::Random;

use super::limits::{lose_replies, random_bytes, writer};
use super::{Bed, Fault, encode};
use crate::common::Client;
use crate::regions;

/// Returns a bed with two users. The second may use only the keys that begin with `open`.
fn with_users() -> Bed {
    let mut bed = Bed::new();
    let all = "ACL SETUSER u on >secret allkeys allchannels +@all";
    let some = "ACL SETUSER v on >other ~open* +@all";
    assert_eq!(bed.direct(all), "OK");
    let client = bed.world().client(1);
    let words = Vec::from_iter(some.split(' '));
    assert_eq!(bed.world().show(client, &words), "OK");
    bed
}

/// Sends requests to a node, and returns the bytes that it answers.
pub fn raw(bed: &mut Bed, client: Client, requests: &str) -> String {
    bed.world().receive(client, &encode(requests));
    bed.run_ms(20);
    let bytes = bed.world().node(client.node).sent.remove(&client.id);
    String::from_utf8_lossy(&bytes.unwrap_or_default()).replace("\r\n", " ")
}

/// Opens a session of the user `u` with the secret 5, and returns its client and its id.
fn open(bed: &mut Bed) -> (Client, u64) {
    let client = bed.world().client(1);
    let reply = raw(bed, client, "AUTH u secret; @open 5");
    let id = reply["+OK :".len()..].trim().parse().expect("an id");
    assert_eq!(raw(bed, client, &format!("@attach {id} 5 0")), "+OK ");
    (client, id)
}

#[test]
fn only_the_owner_with_the_secret_resumes_a_session() {
    let bed = &mut with_users();
    let (owner, id) = open(bed);
    assert_eq!(raw(bed, owner, "@number 1 0 1; INCR n"), ":1 ");
    for (login, secret) in [("AUTH v other", 5), ("PING", 5), ("AUTH u secret", 6)] {
        let client = bed.world().client(2);
        raw(bed, client, login);
        let reply = raw(bed, client, &format!("@resume {id} {secret} 1"));
        assert!(reply.starts_with("-NOSESSION"), "{reply}");
        assert_eq!(
            raw(bed, client, &format!("@attach {id} {secret} 0")),
            "@lost "
        );
    }
    assert_eq!(raw(bed, owner, "@number 2 0 1; INCR n"), ":2 ");

    let client = bed.world().client(2);
    let resume = format!("AUTH u secret; @resume {id} 5 1; @attach {id} 5 1");
    assert_eq!(raw(bed, client, &resume), "+OK +OK +OK ");
    assert_eq!(raw(bed, owner, "@number 3 0 1; INCR n"), "@lost ");
    assert_eq!(raw(bed, client, "@number 2 0 2; INCR n; INCR n"), ":2 :3 ");
    let requests = "AUTH v other; @number 2 0 1; INCR open";
    assert_eq!(raw(bed, client, requests), "+OK @lost ");
}

#[test]
fn a_session_of_another_era_is_lost() {
    let bed = &mut with_users();
    let (client, id) = open(bed);
    assert_eq!(raw(bed, client, &format!("@attach {id} 5 0 0")), "+OK ");
    assert_eq!(raw(bed, client, &format!("@attach {id} 5 0 1")), "@lost ");
}

/// The east resumes a session whose write still waits at a standby. The failover loses that entry.
#[test]
fn a_failover_neither_runs_nor_denies_a_write_whose_session_the_old_region_has_resumed() {
    let bed = &mut Bed::around(regions::two_regions());
    let [old, plain, new] = [2, 2, 1].map(|id| bed.world().client(id));
    let reply = raw(bed, old, "@open 5");
    let id = reply[1..].trim();
    assert_eq!(raw(bed, old, &format!("@attach {id} 5 0 0")), "+OK ");
    bed.world().isolate(1);
    assert_eq!(raw(bed, old, "@number 1 0 1; INCR n"), "");
    assert_eq!(raw(bed, plain, "INCR later"), "");
    let requests = format!("@resume {id} 5 1; @attach {id} 5 1 0; MULTI; INCR n");
    assert_eq!(raw(bed, new, &requests), "+OK +OK +OK +QUEUED ");

    regions::take_over(bed.world());
    bed.world().heal();
    bed.run_until("the east is superseded", |it| {
        it.world().replica(1).group().refusal().is_some()
    });
    assert_eq!(raw(bed, new, "@number 1 0 1; EXEC"), "");
    assert_eq!(raw(bed, old, "PING"), "");
    let reader = bed.world().client(2);
    assert_eq!(bed.ask_node(reader, "GET later; GET n"), "1; nil");
}

#[test]
fn a_kept_reply_passes_the_rules_again() {
    let bed = &mut with_users();
    let app = bed.connect();
    bed.ask(app, "AUTH u secret; SET k hidden");
    let requests = "GET k; MULTI; GET k; INCR n; EXEC; INCR n";
    lose_replies(bed, app, requests, Fault::Cut);
    let client = bed.world().client(1);
    bed.world().call(client, &["ACL", "SETUSER", "u", "-get"]);
    let replies = bed.take(app, 6);
    assert!(
        !replies.contains("hidden") && replies.ends_with("; 2"),
        "{replies}"
    );
    assert_eq!(replies.matches("-UNCERTAIN").count(), 2, "{replies}");
}

#[test]
fn other_nodes_make_a_reply_with_the_rights_of_its_user() {
    let bed = &mut with_users();
    bed.direct("SET closed hidden");
    let app = bed.connect();
    bed.ask(app, "AUTH v other; DEL open");
    let requests = "EVAL_RO return~redis.call('get','closed') 0; GET closed; INCR open";
    lose_replies(bed, app, requests, Fault::Kill);
    let replies = bed.take(app, 3);
    assert!(
        replies.starts_with("-") && replies.contains("; -NOPERM"),
        "{replies}"
    );
    assert!(
        !replies.contains("hidden") && replies.ends_with("; 1"),
        "{replies}"
    );
}

#[test]
fn no_replay_reaches_behind_its_session_or_a_change_of_rights() {
    let bed = &mut with_users();
    let applied = |bed: &mut Bed| bed.world().replica(1).metrics().applied_index;
    let replay = |bed: &mut Bed, client, index: u64| {
        raw(
            bed,
            client,
            &format!("@hold; SUBSCRIBE c; @replay {index} 0 0"),
        )
    };
    let (early, _) = open(bed);
    let index = applied(bed) + 1;
    bed.direct("PUBLISH c hidden");
    let (late, _) = open(bed);
    let reply = replay(bed, late, index);
    assert!(
        reply.contains("-NOSESSION") && !reply.contains("hidden"),
        "{reply}"
    );
    assert!(replay(bed, early, index).contains("hidden"));
    bed.direct("ACL SETUSER v allchannels");
    let reply = replay(bed, early, index);
    assert!(
        reply.contains("-NOSESSION") && !reply.contains("hidden"),
        "{reply}"
    );
}

#[test]
fn a_revoked_password_and_client_kill_close_the_connection() {
    let bed = &mut with_users();
    let [killed, revoked] = [writer(bed), bed.connect()];
    let id = bed.ask(killed, "CLIENT ID");
    assert_eq!(
        bed.ask(revoked, &format!("AUTH u secret; CLIENT KILL ID {id}")),
        "OK; 1"
    );
    assert!(bed.is_closed(killed));
    bed.direct("ACL SETUSER u resetpass >new");
    bed.strike(Fault::Cut);
    let reply = bed.ask(revoked, "INCR n");
    assert!(
        reply.starts_with("-NOQUORUM") && reply.contains("WRONGPASS"),
        "{reply}"
    );
    assert!(bed.is_closed(revoked));
    assert_eq!(
        bed.direct("GET n"),
        "nil",
        "it has not run as the default user"
    );
}

#[test]
fn the_clients_of_a_sidecar_cannot_send_controls() {
    let bed = &mut Bed::new();
    let app = writer(bed);
    let replies = bed.ask(
        app,
        "@number 1 0 1; @detach; MULTI; @hold; INCR n; EXEC; INCR n",
    );
    assert_eq!(
        replies.matches("-ERR unknown command").count(),
        3,
        "{replies}"
    );
    assert!(
        replies.contains("-EXECABORT") && replies.ends_with("; 1"),
        "{replies}"
    );
}

#[test]
fn random_controls_harm_no_other_client() {
    let (bed, random) = (&mut with_users(), &mut Random::new(97));
    let app = writer(bed);
    let most = u64::MAX;
    for count in 1..=150 {
        let (client, id) = open(bed);
        let words = format!(
            "@number 1 0 3; @number 2 1 1; @number 9 2 {most}; @number {} 0 1; @number 0 0 0; \
             @number 20 19 50; @attach {id} 5 0; @attach {id} 5 1; @resume {id} 5 1; @open 1; \
             @resume {id} 5 {most}; @hold; @detach; @replay {most} {most} {most}; @versions 1; \
             @replay {} 0 1; @state; @; MULTI; EXEC; WATCH k; SUBSCRIBE c; RESET; INCR k; GET k; \
             BLPOP l 0.01; RPUSH l x; XREAD BLOCK 1 STREAMS s $; CLIENT REPLY SKIP; HELLO 3; \
             ACL SETUSER w; FT._LIST; CLIENT UNBLOCK 1; CONFIG SET maxmemory 0; PUBLISH c m",
            most - 1,
            (id >> 20) + 1,
        );
        for _ in 0..6 {
            bed.world().receive(client, &random_bytes(random, &words));
            (0..random.next_u64() % 8).for_each(|_| _ = bed.step());
        }
        bed.world()
            .replica(1)
            .gateway
            .client_disconnected(client.id);
        assert_eq!(bed.ask(app, "INCR n"), count.to_string());
    }
    assert_eq!(bed.counts().links_lost, 0);
    bed.run_ms(200);
    let hashes = [1, 2, 3].map(|id| bed.world().replica(id).group().machine().state_hash());
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn only_a_client_that_needs_no_further_login_may_send_large_requests() {
    let bed = &mut with_users();
    let large = format!("SET k {}", "x".repeat(20_000));
    let many = "MSET a 1 b 2 c 3 d 4 e 5 f 6";
    for request in [&large, many] {
        let app = bed.connect();
        assert_eq!(bed.ask(app, &format!("{request}; PING")), "OK; PONG");
    }
    assert_eq!(bed.direct("CONFIG SET requirepass word"), "OK");
    let app = bed.connect();
    assert_eq!(bed.ask(app, &format!("AUTH word; {large}")), "OK; OK");
    assert_eq!(bed.ask(app, "RESET"), "RESET");
    for (app, beginning) in [(app, "*3\r\n$50000000\r\n"), (bed.connect(), "*11\r\n")] {
        assert!(bed.ask(app, "AUTH wrong").starts_with("-WRONGPASS"));
        bed.send_bytes(app, beginning.as_bytes());
        let reply = bed.take(app, 1);
        assert!(
            reply.starts_with("-ERR Protocol error: unauthenticated"),
            "{reply}"
        );
        assert!(bed.is_closed(app));
    }
}

#[test]
fn a_client_without_a_login_is_held_back_while_it_reads_no_replies() {
    let bed = &mut Bed::new();
    assert_eq!(bed.direct("CONFIG SET requirepass word"), "OK");
    let app = bed.connect();
    bed.shell.apps.get_mut(&app).expect("a client").is_deaf = true;
    let requests = encode("CLIENT CAPA redirect").repeat(1_000);
    while bed.shell.sidecar.input_room(bed.now_us(), app) > 0 {
        bed.send_bytes(app, &requests);
        assert!(bed.shell.sidecar.buffered_bytes() < 2 << 20);
    }
}
