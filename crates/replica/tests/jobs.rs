//! Producers and workers on clusters that fail at random: no job is lost, and none is done twice.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::{Client, Fate, World};
use resp::Value;

const NODES: u64 = 3;
const WORKERS: usize = 8;
const STEPS: u32 = 600;

/// The jobs that a worker takes with one command.
const JOBS_AT_ONCE_MAX: usize = 3;

/// A xorshift generator.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }

    fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }
}

/// The cluster, its clients, and what is known of the jobs.
struct Factory {
    world: World,
    dice: Dice,
    /// Workers, and whether each waits for a reply.
    workers: Vec<Option<(Client, bool)>>,
    producer: Option<Client>,
    /// The jobs of the push that has no reply yet.
    pushing: Vec<u64>,
    next_job: u64,
    pushed: BTreeSet<u64>,
    /// Jobs whose push may or may not have happened.
    unsure: BTreeSet<u64>,
    done: BTreeMap<u64, u32>,
    /// Jobs that may have been in the replies to clients of killed nodes.
    lost_max: usize,
    kills: bool,
    /// The node that is down or cut off, and until which step.
    broken: Option<(u64, bool, u32)>,
}

impl Factory {
    fn new(seed: u64, kills: bool) -> Factory {
        let mut world = World::ready(NODES);
        let mut fate = Dice(seed * 7 + 1);
        world.fate = Box::new(move |_, _, _| match fate.below(200) {
            0 => Fate::IsLost,
            1 => Fate::ArrivesTwice,
            2 => Fate::IsLate { ms: 40 },
            _ => Fate::Arrives,
        });
        Factory {
            world,
            dice: Dice(seed),
            workers: vec![None; WORKERS],
            producer: None,
            pushing: Vec::new(),
            next_job: 0,
            pushed: BTreeSet::new(),
            unsure: BTreeSet::new(),
            done: BTreeMap::new(),
            lost_max: 0,
            kills,
            broken: None,
        }
    }

    fn living_node(&mut self) -> u64 {
        let node = self.dice.below(NODES) + 1;
        match self.broken {
            Some((broken, true, _)) if broken == node => node % NODES + 1,
            _ => node,
        }
    }

    /// Takes all replies that are there.
    fn collect(&mut self) {
        for place in 0..WORKERS {
            let Some((client, _)) = self.workers[place] else {
                continue;
            };
            while let Some(reply) = self.world.reply(client) {
                self.workers[place] = Some((client, false));
                self.note_done(&reply);
            }
        }
        if let Some(producer) = self.producer
            && let Some(reply) = self.world.reply(producer)
        {
            let jobs = std::mem::take(&mut self.pushing);
            match reply {
                Value::Integer(_) => self.pushed.extend(jobs),
                _ => self.unsure.extend(jobs),
            }
        }
    }

    fn note_done(&mut self, reply: &Value) {
        assert_eq!(
            reply.as_error(),
            None,
            "a worker of a living node sees no error"
        );
        let jobs: Vec<Value> = match reply.as_slice() {
            Some([_, Value::Array(jobs)]) => jobs.clone(),
            Some([_, job]) => vec![job.clone()],
            _ => Vec::new(),
        };
        for job in jobs {
            let text = String::from_utf8_lossy(job.as_bytes().expect("a job")).into_owned();
            *self
                .done
                .entry(text.parse().expect("a number"))
                .or_default() += 1;
        }
    }

    fn step(&mut self, step: u32) {
        self.collect();
        self.break_or_mend(step);
        for place in 0..WORKERS {
            if self.workers[place].is_none() {
                let node = self.living_node();
                self.workers[place] = Some((self.world.client(node), false));
            }
            let Some((client, false)) = self.workers[place] else {
                if self.dice.one_in(150) {
                    self.leave(place);
                }
                continue;
            };
            let timeout = ["0", "0.05", "0.3", "2"][self.dice.below(4) as usize];
            let request: &[&str] = match self.dice.below(3) {
                0 => &["BLPOP", "jobs", "more", timeout],
                1 => &["BRPOP", "more", "jobs", timeout],
                _ => &["BLMPOP", timeout, "2", "jobs", "more", "LEFT", "COUNT", "3"],
            };
            self.world.send(client, &[request]);
            self.workers[place] = Some((client, true));
        }
        if self.pushing.is_empty() && self.dice.one_in(3) {
            self.push();
        }
        self.world.run_ms(crate::common::TICK_MS);
    }

    fn push(&mut self) {
        let node = self.living_node();
        let client = self.world.client(node);
        let count = self.dice.below(4) + 1;
        self.pushing = (self.next_job..self.next_job + count).collect();
        self.next_job += count;
        let key = if self.dice.one_in(3) { "more" } else { "jobs" };
        let jobs: Vec<String> = self.pushing.iter().map(u64::to_string).collect();
        let mut request = vec!["RPUSH", key];
        request.extend(jobs.iter().map(String::as_str));
        self.world.send(client, &[&request]);
        self.producer = Some(client);
    }

    /// Disconnects a waiting worker, possibly while a job is on its way. Its command must already
    /// be in the log, or a job could be lost legitimately.
    fn leave(&mut self, place: usize) {
        let Some((client, _)) = self.workers[place] else {
            return;
        };
        let replica = self.world.replica(client.node);
        if replica.gateway.client_is_idle(client.id) {
            replica.gateway.client_disconnected(client.id);
            self.workers[place] = None;
        }
    }

    fn break_or_mend(&mut self, step: u32) {
        match self.broken {
            Some((node, was_killed, until)) if step >= until => {
                if was_killed {
                    self.world.start(node);
                }
                self.world.heal();
                self.broken = None;
            }
            None if self.dice.one_in(40) => {
                let node = self.dice.below(NODES) + 1;
                let is_killed = self.kills && self.dice.one_in(2);
                let until = step + 5 + self.dice.below(60) as u32;
                match is_killed {
                    true => self.kill(node),
                    false => self.world.isolate(node),
                }
                self.broken = Some((node, is_killed, until));
            }
            _ => {}
        }
    }

    fn kill(&mut self, node: u64) {
        self.world.crash(node);
        for worker in &mut self.workers {
            if worker.is_some_and(|(client, _)| client.node == node) {
                *worker = None;
                self.lost_max += JOBS_AT_ONCE_MAX;
            }
        }
        if self.producer.is_some_and(|client| client.node == node) {
            self.producer = None;
            self.unsure.extend(std::mem::take(&mut self.pushing));
        }
    }

    /// Lets the cluster settle, then compares the pushed jobs with those done and left.
    fn judge(mut self, seed: u64) {
        self.world.fate = Box::new(|_, _, _| Fate::Arrives);
        if let Some((node, was_killed, _)) = self.broken.take() {
            if was_killed {
                self.world.start(node);
            }
            self.world.heal();
        }
        self.world.await_ready();
        self.world.run_ms(1_000);
        self.collect();
        (0..WORKERS).for_each(|place| self.leave(place));
        self.world.run_ms(1_000);
        let client = self.world.client(1);
        for key in ["jobs", "more"] {
            let left = self.world.call(client, &["LRANGE", key, "0", "-1"]);
            let left = Value::Array(vec![Value::Integer(0), left]);
            self.note_done(&left);
        }
        let twice: Vec<_> = self.done.iter().filter(|(_, times)| **times > 1).collect();
        assert!(twice.is_empty(), "seed {seed}: {twice:?} were done twice");
        let lost = |job: &&u64| !self.done.contains_key(job);
        let lost: Vec<_> = self.pushed.iter().filter(lost).collect();
        assert!(
            lost.len() <= self.lost_max,
            "seed {seed}: {lost:?} are lost"
        );
        let is_known = |job: &&u64| !self.pushed.contains(job) && !self.unsure.contains(job);
        assert_eq!(self.done.keys().find(is_known), None, "seed {seed}");
        assert!(
            self.pushed.len() > 50,
            "seed {seed}: hardly anything was pushed"
        );
        let hashes: BTreeSet<u64> = (1..=NODES)
            .map(|node| self.world.replica(node).group().machine().state_hash())
            .collect();
        assert_eq!(hashes.len(), 1, "seed {seed}: the replicas differ");
    }
}

#[test]
fn no_job_is_lost_or_done_twice_while_nodes_are_cut_off_and_workers_leave() {
    (1..=20).for_each(|seed| run(seed, false));
}

#[test]
fn no_job_is_done_twice_while_nodes_are_killed_and_few_are_lost_in_replies() {
    (21..=40).for_each(|seed| run(seed, true));
}

fn run(seed: u64, kills: bool) {
    let mut factory = Factory::new(seed, kills);
    (0..STEPS).for_each(|step| factory.step(step));
    factory.judge(seed);
}
