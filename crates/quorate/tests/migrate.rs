//! MIGRATE over real connections: to Redis, to a Quorate, and to servers that fail.

use std::io::{ErrorKind, Read as _};
use std::net::TcpListener;

use harness::{
    Cluster, Connection, FakeServer, PATIENCE, Plan, Redis, Reply, encode, free_ports, text,
    wait_until,
};
use resp::Value;

/// Sends a request whose words are separated by spaces. `_` stands for the empty string.
fn call(connection: &mut Connection, request: &str) -> Value {
    let words = request.split(' ').map(|it| if it == "_" { "" } else { it });
    connection.ask(&Vec::from_iter(words)).expect("a reply")
}

fn say(connection: &mut Connection, request: &str) -> String {
    let reply = call(connection, request);
    let number = reply.as_integer();
    number.map_or_else(|| text(&reply), |number| number.to_string())
}

#[test]
fn keys_of_every_type_move_to_redis_with_its_replies() {
    let Some(redis) = Redis::start(&[]) else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(1));
    let (here, there) = (&mut cluster.node(1).connect(), &mut redis.connect());
    call(there, "ACL SETUSER mover on >secret +@all ~*");
    let cases = [
        ("SET string value EX 1000", "GET string"),
        ("SETRANGE long 3000000 end", "GETRANGE long -5 -1"),
        ("RPUSH list a b c", "LRANGE list 0 -1"),
        ("HSET hash f v", "HGETALL hash"),
        ("SADD set m", "SMEMBERS set"),
        ("ZADD zset 1.5 m", "ZRANGE zset 0 -1 WITHSCORES"),
        ("XADD stream 1-1 f v", "XRANGE stream - +"),
    ];
    let before = cases.map(|(write, read)| {
        call(here, write);
        call(here, read)
    });
    let to = format!("MIGRATE 127.0.0.1 {}", redis.port);
    let keys = "KEYS string long list hash set zset stream absent";
    assert_eq!(
        say(here, &format!("{to} _ 3 30000 AUTH2 mover secret {keys}")),
        "OK"
    );
    assert_eq!(say(here, "DBSIZE"), "0");
    call(there, "SELECT 3");
    assert_eq!(cases.map(|(_, read)| call(there, read)), before);
    let ttl = call(there, "TTL string").as_integer();
    assert!(ttl.is_some_and(|ttl| (1..=1_000).contains(&ttl)), "{ttl:?}");

    // A second Redis is the reference for the replies.
    let reference = Redis::start(&[]).expect("it has started before");
    let reference = &mut reference.connect();
    for connection in [&mut *here, &mut *reference] {
        call(connection, "SET string new");
    }
    for rest in [
        "absent 3 30000",
        "_ 3 30000 KEYS",
        "string 3 30000",
        "string 3 30000 COPY AUTH2 mover wrong",
        "string 3 30000 COPY REPLACE",
        "string 3 30000 KEYS a",
        "string 3 30000 AUTH",
        "string 3 30000 AUTH2 mover",
        "string 3 30000 NONSENSE",
        "string 3 soon",
        "string db 30000",
        "string 99 30000",
    ] {
        let request = format!("{to} {rest}");
        assert_eq!(say(here, &request), say(reference, &request), "{rest}");
    }
    assert_eq!(
        [say(here, "GET string"), say(there, "GET string")],
        ["new"; 2]
    );
}

#[test]
fn a_redis_cluster_moves_its_keys_here() {
    let bus_port = free_ports(1)[0].to_string();
    let Some(redis) = Redis::start(&["--cluster-enabled", "yes", "--cluster-port", &bus_port])
    else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(1));
    let (mut source, mut target) = (redis.connect(), cluster.node(1).connect());
    call(&mut source, "CLUSTER ADDSLOTSRANGE 0 16383");
    wait_until("Redis serves its slots", || {
        say(&mut source, "CLUSTER INFO").contains("cluster_state:ok")
    });
    call(&mut source, "SET k v EX 1000");
    let migrate = format!("MIGRATE 127.0.0.1 {} k 0 60000", cluster.node(1).port);

    call(&mut target, "ACL SETUSER default -restore");
    assert!(say(&mut source, &migrate).contains("NOPERM"));
    call(&mut target, "ACL SETUSER default +restore");
    assert_eq!(say(&mut source, &migrate), "OK");
    assert_eq!(say(&mut target, "GET k"), "v");
    assert!(call(&mut target, "TTL k").as_integer() > Some(0));
}

#[test]
fn a_cluster_that_is_its_own_target_loses_nothing() {
    let cluster = Cluster::start(&Plan::of(1));
    let here = &mut cluster.node(1).connect();
    let to = format!("MIGRATE 127.0.0.1 {}", cluster.node(1).port);
    let keys = Vec::from_iter((0..600).map(|number| format!("k{number}")));
    call(here, &format!("MSET {} v", keys.join(" v ")));
    let reply = say(here, &format!("{to} k0 0 30000 REPLACE"));
    assert!(reply.starts_with("ERR another command changed"), "{reply}");
    assert_eq!(
        say(here, &format!("{to} _ 1 30000 KEYS {}", keys.join(" "))),
        "OK"
    );
    assert_eq!(say(here, "DBSIZE"), "0");
    call(here, "SELECT 1");
    assert_eq!(say(here, "DBSIZE"), "600");
}

#[test]
fn a_target_that_fails_leaves_the_unconfirmed_keys_here() {
    let cluster = Cluster::start(&Plan::of(1));
    let here = &mut cluster.node(1).connect();
    call(here, "MSET a 1 b 2");
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let silent_port = silent.local_addr().expect("bound").port();
    let foreign = FakeServer::start(|_| Reply::text("HTTP/1.1 400 private\r\n"));
    let locked = FakeServer::start(|_| Reply::text("-NOAUTH Authentication required.\r\n"));
    for (port, timeout_ms, expected) in [
        (
            silent_port,
            50,
            "IOERR error or timeout reading to target instance (timed out)",
        ),
        (
            foreign.port,
            30_000,
            "IOERR error or timeout reading to target instance (it does not answer like Redis)",
        ),
        (
            locked.port,
            30_000,
            "ERR Target instance replied with error: NOAUTH",
        ),
        (0, 50, "IOERR error or timeout connecting"),
    ] {
        let reply = say(here, &format!("MIGRATE 127.0.0.1 {port} a 0 {timeout_ms}"));
        assert!(reply.starts_with(expected), "{reply}");
    }
    assert!(locked.requests_named("RESTORE").is_empty());

    let dying = FakeServer::start(|words| match &words[1][..] {
        "b" => Reply::Close,
        _ => Reply::text("+OK\r\n"),
    });
    let reply = say(
        here,
        &format!("MIGRATE 127.0.0.1 {} _ 0 30000 KEYS a b", dying.port),
    );
    assert!(reply.starts_with("IOERR"), "{reply}");
    assert_eq!([say(here, "EXISTS a"), say(here, "EXISTS b")], ["0", "1"]);
}

#[test]
fn a_transfer_ends_when_its_client_leaves() {
    let cluster = Cluster::start(&Plan::of(1));
    let here = &mut cluster.node(1).connect();
    call(here, "SET k v");
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = silent.local_addr().expect("bound").port().to_string();
    let request = ["MIGRATE", "127.0.0.1", &port, "k", "0", "3600000"];
    // A node runs 64 transfers at a time.
    let links = [(); 64].map(|()| {
        let mut leaving = cluster.node(1).connect();
        leaving
            .send(&encode(&request.map(str::as_bytes)))
            .expect("sent");
        silent.accept().expect("a connection").0
    });
    for mut link in links {
        link.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let end = link.read_to_end(&mut Vec::new()).map_err(|it| it.kind());
        assert!(
            matches!(end, Ok(_) | Err(ErrorKind::ConnectionReset)),
            "{end:?}"
        );
    }
    let next = format!("MIGRATE 127.0.0.1 {port} k 0 10");
    wait_until("a free thread", || say(here, &next).starts_with("IOERR"));
    assert_eq!(say(here, "GET k"), "v");
}

#[test]
fn large_values_of_every_type_arrive_whole() {
    let cluster = Cluster::start(&Plan::of(1));
    let here = &mut cluster.node(1).connect();
    let fill = "for i = 1, 300 do local text = string.rep(i, 50)
        redis.call('rpush', 'list', text) redis.call('append', 'string', text)
        redis.call('sadd', 'set', text) redis.call('zadd', 'zset', i, text)
        redis.call('hset', 'hash', i, text) redis.call('hsetex', 'timed', 'ex', 1000 + i, 'fields', 1, i, text)
        redis.call('xadd', 'stream', i, 'f', text)
        redis.call('xadd', 'newer', 'idmp', i % 3, i, '*', 'f', text) end";
    here.call(&["EVAL", fill, "0"]);
    call(here, &format!("JSON.SET json $ \"{}\"", "j".repeat(20_000)));
    call(here, "XGROUP CREATE newer g 0");
    call(here, "XREADGROUP GROUP g c COUNT 3 STREAMS newer >");
    let first = call(here, "XPENDING newer g");
    let first = text(&first.as_slice().expect("a summary")[1]);
    assert_eq!(say(here, &format!("XNACK newer g FAIL IDS 1 {first}")), "1");
    let keys = "list string set zset hash timed stream newer json";
    let dumps = |here: &mut Connection| {
        Vec::from_iter(keys.split(' ').map(|key| here.call(&["DUMP", key])))
    };
    let before = dumps(here);
    let to = format!("MIGRATE 127.0.0.1 {}", cluster.node(1).port);
    assert_eq!(say(here, &format!("{to} _ 1 30000 KEYS {keys}")), "OK");
    call(here, "SELECT 1");
    for ((key, before), after) in keys.split(' ').zip(before).zip(dumps(here)) {
        assert!(before == after, "{key}");
    }
}
