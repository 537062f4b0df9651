//! Mistakes in a follower's scan of its last entries. The leader commits a change of a key that no entry names,
//! while node 3 has those entries and does not learn of their commit.

use raft::{ClusterId, LogIndex, Message, NodeId, Recovered};
use replica::{ClientInfo, Config, Now, Output, PeerInfo, PeerMessage, Replica};

pub(super) fn change_by_a_script_is_missed() {
    assert!(after_script());
}

pub(super) fn expired_key_is_read() {
    assert!(after_expiry());
}

pub(super) fn moved_element_is_missed() {
    assert!(after_served_wait());
}

pub(super) fn evicted_key_is_read() {
    assert!(after_eviction());
}

fn after_script() -> bool {
    let mut trio = Trio::after(&["SET a 1"]);
    trio.ask(1, "EVAL return(redis.call('DEL','a')) 0");
    trio.is_stale("EXISTS a")
}

fn after_expiry() -> bool {
    let mut trio = Trio::after(&["SET a 1 PX 20"]);
    trio.pass_ms(40);
    trio.is_stale("EXISTS a")
}

fn after_served_wait() -> bool {
    let wait = "BLMOVE jobs taken LEFT LEFT 0";
    let mut trio = Trio::after(&["CONFIG SET confirm-blocking-pops no", wait]);
    trio.ask(1, "RPUSH jobs x");
    trio.is_stale("EXISTS taken")
}

fn after_eviction() -> bool {
    let limit = "CONFIG SET maxmemory 100000 maxmemory-policy volatile-ttl";
    let mut trio = Trio::after(&["SET a 1 EX 100", limit]);
    trio.ask(1, "SETRANGE b 100000 x");
    trio.is_stale("EXISTS a")
}

/// Three replicas with leases, led by node 1. Their disks and links take no time.
struct Trio {
    replicas: Vec<Replica>,
    now: Now,
    hides_commits: bool,
}

impl Trio {
    /// Sends some requests to the leader, and hides all later commits from node 3.
    fn after(lines: &[&str]) -> Trio {
        let now = Now {
            wall_ms: 1_700_000_000_000,
            mono_us: 1_000_000,
        };
        let ids = || (1..=3).map(NodeId);
        let start = |id| {
            let members = ids().map(|id| (id, format!("127.0.0.1:800{}", id.0)));
            let mut config = Config::new(ClusterId(1), id, members.collect(), [1; 16]);
            config.election_timeout_ms *= id.0 * id.0;
            let mut replica = Replica::new(config, Recovered::default(), None, now).expect("new");
            for peer in ids().filter(|it| *it != id) {
                let info = PeerInfo {
                    feature_level: kv::FEATURE_LEVEL,
                    ..PeerInfo::default()
                };
                replica.peer_connected(now, peer, info);
            }
            replica
        };
        let mut trio = Trio {
            replicas: ids().map(start).collect(),
            now,
            hides_commits: false,
        };
        trio.pass_ms(1_000);
        trio.ask(1, "CONFIG SET read-lease 1s");
        trio.pass_ms(1_000);
        lines.iter().for_each(|line| _ = trio.ask(1, line));
        trio.pass_ms(10);
        trio.hides_commits = true;
        trio
    }

    /// Returns true if node 3 answers a read, and not as the leader does.
    fn is_stale(&mut self, read: &str) -> bool {
        let [due, given] = [1, 3].map(|id| self.ask(id, read));
        assert!(due.starts_with(b":") && self.replicas[2].group().leased_index().is_some());
        !given.is_empty() && given != due
    }

    /// Returns the reply that has come before any time passes.
    fn ask(&mut self, id: usize, line: &str) -> Vec<u8> {
        let replica = &mut self.replicas[id - 1];
        let client = (replica.client_connected(self.now, ClientInfo::default())).expect("room");
        let mut request = Vec::new();
        resp::encode_request(&mut request, &Vec::from_iter(line.split(' ')));
        replica.client_received(self.now, client, &request);
        self.settle();
        self.replicas[id - 1].client_output(client).to_vec()
    }

    fn pass_ms(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.now.wall_ms += 10;
            self.now.mono_us += 10_000;
            self.replicas.iter_mut().for_each(|it| it.tick(self.now));
            self.settle();
        }
    }

    fn settle(&mut self) {
        let (mut output, mut is_busy) = (Output::default(), true);
        while std::mem::take(&mut is_busy) {
            for at in 0..self.replicas.len() {
                self.replicas[at].drain(self.now, &mut output);
                is_busy |= !output.writes.is_empty() || !output.messages.is_empty();
                for write in &output.writes {
                    self.replicas[at].persisted(self.now, write.id);
                }
                for (to, mut message) in output.messages.drain(..) {
                    match &mut message {
                        _ if !self.hides_commits || to != NodeId(3) => {}
                        PeerMessage::Raft(Message::AppendEntries(it)) => it.commit = LogIndex(0),
                        PeerMessage::Raft(Message::Heartbeat(it)) => it.commit = LogIndex(0),
                        _ => {}
                    }
                    let from = NodeId(at as u64 + 1);
                    self.replicas[to.0 as usize - 1].peer_message(self.now, from, message);
                }
            }
        }
    }
}

#[test]
fn the_correct_code_reads_no_key_that_may_have_changed() {
    let outcomes = [
        after_script(),
        after_expiry(),
        after_served_wait(),
        after_eviction(),
    ];
    assert_eq!(outcomes, [false; 4]);
}
