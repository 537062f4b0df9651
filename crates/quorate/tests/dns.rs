//! Nodes whose name lookups fail or hang. A preloaded library answers them, so no DNS server is asked.

use std::fs;
use std::process::Command;

use harness::{Connection, Node, Redis, free_ports, text, wait_until};
use tempfile::TempDir;

/// The source of the library. The file that `ANSWER` names has an address, `fail` or `hang`.
/// Connections to [`ELSEWHERE`] are refused without a system call.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    for (;; usleep(10000)) {
        char text[24] = {0};
        int file = open(getenv("ANSWER"), O_RDONLY);
        int count = read(file, text, 23);
        close(file);
        if (count <= 0 || text[0] == 'f') return EAI_AGAIN;
        if (text[0] == 'h') continue;
        struct addrinfo numeric = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
        return ((typeof(&getaddrinfo))dlsym(RTLD_NEXT, "getaddrinfo"))(text, port, &numeric, found);
    }
}
int connect(int socket, __CONST_SOCKADDR_ARG to, socklen_t length) {
    const struct sockaddr_in *address = to.__sockaddr_in__;
    if (address->sin_family == AF_INET && address->sin_addr.s_addr != htonl(INADDR_LOOPBACK)) {
        errno = ECONNREFUSED;
        return -1;
    }
    return syscall(SYS_connect, socket, address, length);
}
"#;

const HERE: &str = "127.0.0.1";
const ELSEWHERE: &str = "127.0.0.2";
const WARNING: &str = "this name does not resolve";

/// Gives each node its own answer for all names.
struct Dns {
    directory: TempDir,
}

impl Dns {
    fn new() -> Dns {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let source = directory.path().join("dns.c");
        fs::write(&source, SHIM).expect("written");
        let built = Command::new("cc")
            .args(["-shared", "-fPIC", "-o"])
            .args([directory.path().join("dns.so"), source])
            .arg("-ldl")
            .status();
        assert!(built.expect("the linker that Rust uses").success());
        Dns { directory }
    }

    /// Starts a node whose lookups get this answer.
    fn start(&self, id: usize, answer: &str, settings: Vec<(&'static str, String)>) -> Node {
        self.set(id, answer);
        let mut node = Node::new(id, free_ports(1)[0], self.directory.path(), settings);
        let path = |name: &str| self.directory.path().join(name).display().to_string();
        node.set_variables(&[
            ("LD_PRELOAD".to_owned(), path("dns.so")),
            ("ANSWER".to_owned(), path(&id.to_string())),
        ]);
        node.start();
        node
    }

    /// Makes node 1 a cluster of one.
    fn found(&self, settings: &[(&'static str, String)]) {
        let mut command = harness::quorate();
        let bind = format!("--bind={HERE}:{}", free_ports(1)[0]);
        command.args(["serve", "--found", "--data-dir=node-1", &bind]);
        command.args(
            settings
                .iter()
                .map(|(key, value)| format!("--{key}={value}")),
        );
        let founded = harness::output(command.current_dir(self.directory.path()));
        assert_eq!(founded.code, 0, "{founded:?}");
    }

    fn set(&self, id: usize, answer: &str) {
        let new = self.directory.path().join("new");
        fs::write(&new, answer).expect("written");
        fs::rename(new, self.directory.path().join(id.to_string())).expect("renamed");
    }

    /// Lets the lookups of node 1 fail, and then hang. Each time, `other` restarts and must be reached again.
    fn restart_in_outages(&self, first: &Node, other: &mut Node, is_reached: impl Fn() -> bool) {
        for outage in ["fail", "hang"] {
            self.set(1, outage);
            other.kill();
            wait_until("node 1 misses it", || {
                !is_reached() && first.log().contains(WARNING)
            });
            other.start();
            wait_until("node 1 reaches it again", &is_reached);
        }
        assert_eq!(first.log().matches(WARNING).count(), 1);
    }
}

fn peer_settings(id: usize, port: u16) -> Vec<(&'static str, String)> {
    vec![
        ("peer-bind", format!("{HERE}:{port}")),
        ("advertise-peer", format!("node-{id}.test:{port}")),
        ("request-timeout", "1s".to_owned()),
    ]
}

fn takes_write(node: &Node, key: &str) -> bool {
    let reply = node.connect().ask(&["SET", key, "1"]);
    reply.is_ok_and(|it| text(&it) == "OK")
}

#[test]
fn a_member_is_found_after_a_move_and_stays_reachable_without_dns() {
    let (dns, ports) = (Dns::new(), free_ports(2));
    let members = format!("1=node-1.test:{},2=node-2.test:{}", ports[0], ports[1]);
    let start = |id: usize, answer| {
        let mut settings = peer_settings(id, ports[id - 1]);
        settings.extend([("node-id", id.to_string()), ("cluster", members.clone())]);
        dns.start(id, answer, settings)
    };
    let (mut first, mut second) = (start(1, HERE), start(2, HERE));
    wait_until("they serve", || first.is_ready() && second.is_ready());

    first.kill();
    dns.set(1, ELSEWHERE);
    first.set("log-level", "debug");
    first.start();
    wait_until("it dials the old address", || {
        first.log().contains("connection attempt ended")
    });
    dns.set(1, HERE);
    wait_until("it serves", || first.is_ready());
    dns.restart_in_outages(&first, &mut second, || takes_write(&first, "key"));
}

#[test]
fn another_shard_stays_reachable_without_dns() {
    let (dns, ports) = (Dns::new(), free_ports(4));
    let start = |id: usize| {
        let mut settings = peer_settings(id, ports[id - 1]);
        settings.push(("direct-bind", format!("{HERE}:{}", ports[id + 1])));
        settings.extend((id == 2).then(|| ("shard-of", format!("node-1.test:{}", ports[0]))));
        if id == 1 {
            dns.found(&settings);
        }
        dns.start(id, HERE, settings)
    };
    let (first, mut second) = (start(1), start(2));
    wait_until("it serves", || first.is_ready());
    let add = ["QUORATE", "SHARD", "ADD", second.peer_address()];
    wait_until("it is added", || first.ask(&add).as_integer() == Some(2));
    // The second shard gets the upper half of the slots.
    let key = (0..).map(|it| format!("key{it}"));
    let key = { key }.find(|it| kv::key_slot(it.as_bytes()) / 1000 == 12);
    let key = key.expect("a key");
    wait_until("the key is at the second shard", || {
        let found =
            Connection::open(second.direct_port()).and_then(|mut it| it.ask(&["EXISTS", &key]));
        takes_write(&first, &key) && found.is_ok_and(|it| it.as_integer() == Some(1))
    });
    dns.restart_in_outages(&first, &mut second, || takes_write(&first, &key));
}

#[test]
fn a_followed_redis_stays_reachable_without_dns_until_its_name_leads_elsewhere() {
    let Some(redis) = Redis::start(&["--repl-diskless-sync-delay", "0"]) else {
        return;
    };
    let (dns, mut source) = (Dns::new(), redis.connect());
    let node = dns.start(1, HERE, Vec::new());
    wait_until("it serves", || node.is_ready());
    (node.connect()).call(&["REPLICAOF", "redis.test", &redis.port.to_string()]);
    for answer in [HERE, "fail", "hang"] {
        dns.set(1, answer);
        source.call(&["CLIENT", "KILL", "TYPE", "replica"]);
        source.call(&["SET", "key", answer]);
        wait_until("the write arrives", || {
            node.ask(&["GET", "key"]) == source.call(&["GET", "key"])
        });
    }
    dns.set(1, ELSEWHERE);
    wait_until("it leaves the old address", || {
        text(&source.call(&["INFO", "replication"])).contains("connected_slaves:0")
    });
}
