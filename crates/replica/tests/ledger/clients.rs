//! Clients that follow a script, check their replies, and add up their waits.
//!
//! A script is text. `GET a -> 1` is a request with its reply, as [`show`] formats it. A `#` in a
//! reply stands for any number. `;` joins the requests of a pipeline, and `|` makes the client wait
//! for all replies. A reply without a request is a published message.

use std::collections::VecDeque;

use super::cluster::{Cluster, NEAR_US};
use crate::common::{Client, World, show};

/// The clients give up when none of them has sent or received anything for this long.
const PATIENCE_US: u64 = 1_000_000;

#[derive(Clone)]
pub struct Script {
    pub node: u64,
    steps: VecDeque<Step>,
    is_timed: bool,
    /// The client sends its first step before the measurement begins.
    pub is_early: bool,
}

/// One pipeline.
#[derive(Clone)]
struct Step {
    pause_us: u64,
    requests: Vec<u8>,
    replies: VecDeque<String>,
}

/// Begins the script of a client of a node.
pub fn at(node: u64) -> Script {
    Script {
        node,
        steps: VecDeque::new(),
        is_timed: true,
        is_early: false,
    }
}

impl Script {
    pub fn send(self, text: &str) -> Script {
        self.after_ms(0, text)
    }

    /// Sends a text after a pause, which does not count as a wait.
    pub fn after_ms(mut self, pause_ms: u64, text: &str) -> Script {
        let mut pause_us = pause_ms * 1_000;
        for pipeline in text.split(" | ") {
            let (mut requests, mut replies) = (Vec::new(), VecDeque::new());
            for exchange in pipeline.split("; ") {
                let (request, reply) = exchange.split_once("-> ").expect("a reply");
                let words = resp::split_args(request.as_bytes()).expect("balanced quotes");
                if !words.is_empty() {
                    resp::encode_request(&mut requests, &words);
                }
                replies.push_back(reply.to_owned());
            }
            self.steps.push_back(Step {
                pause_us: std::mem::take(&mut pause_us),
                requests,
                replies,
            });
        }
        self
    }

    /// Sends the texts for the numbers from 1 to `count`, each after the replies to the last.
    pub fn repeat(self, count: u64, text: impl Fn(u64) -> String) -> Script {
        self.every_ms(0, count, text)
    }

    /// Like [`Script::repeat`], with a pause before each text.
    pub fn every_ms(self, pause_ms: u64, count: u64, text: impl Fn(u64) -> String) -> Script {
        (1..=count).fold(self, |script, n| script.after_ms(pause_ms, &text(n)))
    }

    /// Sends the texts for the numbers from 1 to `count` as one pipeline.
    pub fn pipeline(self, count: u64, text: impl Fn(u64) -> String) -> Script {
        self.send(&Vec::from_iter((1..=count).map(text)).join("; "))
    }

    /// Leaves this client's waits out of the cell's time. Its other costs still count.
    pub fn untimed(mut self) -> Script {
        self.is_timed = false;
        self
    }

    /// Lets a worker or a subscriber be in place when the other clients begin.
    pub fn early(mut self) -> Script {
        self.is_early = true;
        self
    }
}

/// Running scripts, and their results so far.
#[derive(Default)]
pub struct Clients {
    running: Vec<Running>,
    /// A description of each wrong or missing reply.
    pub errors: Vec<String>,
    /// The sum of the timed clients' waits for replies.
    pub waited_us: u64,
}

struct Running {
    client: Client,
    script: Script,
    /// The time at which the client sends its first step. `None` while it waits for the replies.
    send_us: Option<u64>,
}

impl Clients {
    pub fn connect(&mut self, world: &mut World, script: &Script) {
        self.running.push(Running {
            client: world.client(script.node),
            send_us: Some(world.now.mono_us + 2 * NEAR_US + script.steps[0].pause_us),
            script: script.clone(),
        });
    }

    /// Runs until all scripts have ended or their clients give up.
    pub fn finish(&mut self, cluster: &mut Cluster) {
        let mut active_us = cluster.now_us();
        while !self.running.is_empty() {
            let is_pausing = self.running.iter().any(|it| it.send_us.is_some());
            if !is_pausing && cluster.now_us() >= active_us + PATIENCE_US {
                break;
            }
            if self.step(cluster, u64::MAX) {
                active_us = cluster.now_us();
            }
        }
        let steps = self.running.drain(..).flat_map(|it| it.script.steps);
        let missing = steps.flat_map(|step| step.replies);
        self.errors
            .extend(missing.map(|it| format!("expected `{it}`, got nothing")));
    }

    pub fn run_until_us(&mut self, cluster: &mut Cluster, end_us: u64) {
        while cluster.now_us() < end_us {
            self.step(cluster, end_us);
        }
    }

    /// Runs the next event. Returns true if a client has sent or received anything.
    fn step(&mut self, cluster: &mut Cluster, limit_us: u64) -> bool {
        let before_us = cluster.now_us();
        let sends = self.running.iter().filter_map(|it| it.send_us);
        cluster.advance(sends.fold(limit_us, u64::min));
        let (now_us, mut is_active) = (cluster.now_us(), false);
        for running in &mut self.running {
            if running.send_us.is_none() && running.script.is_timed {
                self.waited_us += now_us - before_us;
            }
            if running.send_us.take_if(|it| *it <= now_us).is_some() {
                let world = cluster.first();
                world.receive(running.client, &running.script.steps[0].requests);
                world.woken.insert(running.client.node);
                is_active = true;
                // The way to the node and back has passed before this send.
                self.waited_us += u64::from(running.script.is_timed) * 2 * NEAR_US;
            }
        }
        cluster.run_woken();
        for running in &mut self.running {
            is_active |= running.take_replies(cluster.first(), &mut self.errors);
        }
        self.running.retain(|it| !it.script.steps.is_empty());
        is_active
    }
}

impl Running {
    /// Checks the replies that have arrived. Returns true if there were any.
    fn take_replies(&mut self, world: &mut World, errors: &mut Vec<String>) -> bool {
        let (steps, mut has_replies) = (&mut self.script.steps, false);
        while self.send_us.is_none()
            && let Some(step) = steps.front_mut()
            && let Some(reply) = world.reply(self.client)
        {
            has_replies = true;
            let (expected, reply) = (step.replies.pop_front().expect("one"), show(&reply));
            if !fits(&expected, &reply) {
                errors.push(format!("expected `{expected}`, got `{reply}`"));
            }
            if step.replies.is_empty() {
                steps.pop_front();
                let earliest_us = world.now.mono_us + 2 * NEAR_US;
                self.send_us = steps.front().map(|next| earliest_us + next.pause_us);
            }
        }
        has_replies
    }
}

fn fits(expected: &str, reply: &str) -> bool {
    let Some((literal, expected_rest)) = expected.split_once('#') else {
        return expected == reply;
    };
    reply.strip_prefix(literal).is_some_and(|rest| {
        let after_number = rest.trim_start_matches(|it: char| it.is_ascii_digit());
        after_number.len() < rest.len() && fits(expected_rest, after_number)
    })
}
