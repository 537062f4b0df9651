//! Supervises the running nodes: reports deaths, leaders and warnings, and restarts nodes.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use super::{ASK_TIMEOUT, Leaders, POLL, node::Node};
use crate::{login::Login, status};

/// The restart delay grows while a node keeps dying younger than this.
const HEALTHY_AGE: Duration = Duration::from_secs(5);
const RESTART_DELAY_MIN: Duration = Duration::from_millis(250);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(5);

/// No node is left to watch.
pub(super) struct AllDied;

/// The nodes while they run.
pub(super) struct Watch {
    nodes: Vec<Watched>,
    login: Login,
    /// The last reported leaders. A shard is missing while it has none.
    leaders: Leaders,
    restarts: bool,
}

struct Watched {
    node: Node,
    is_reported_dead: bool,
    /// The node is dead, and starts again when the user asks for that.
    awaits_request: bool,
    /// When to start it again.
    restart_at: Option<Instant>,
    restart_delay: Duration,
}

impl Watch {
    /// Begins to watch nodes that have a leader.
    pub(super) fn new(nodes: Vec<Node>, login: Login, leaders: Leaders, restarts: bool) -> Self {
        let nodes = nodes
            .into_iter()
            .map(|node| Watched {
                node,
                is_reported_dead: false,
                awaits_request: false,
                restart_at: None,
                restart_delay: RESTART_DELAY_MIN,
            })
            .collect();
        Self {
            nodes,
            login,
            leaders,
            restarts,
        }
    }

    /// Watches until it is told to stop, and gives the nodes back. `restart` asks it to start the dead nodes.
    pub(super) fn run(
        mut self,
        stop: &AtomicBool,
        restart: &AtomicBool,
    ) -> Result<Vec<Node>, AllDied> {
        while !stop.swap(false, Ordering::Relaxed) {
            // This comes first, so that the request covers every death before it.
            let is_requested = restart.swap(false, Ordering::Relaxed);
            for watched in &mut self.nodes {
                for line in watched.node.new_lines() {
                    if is_warning(&line) {
                        eprintln!("{} | {line}", watched.node.name());
                    }
                }
            }
            let needs_advice = self.look_for_deaths() && !is_requested;
            self.start_again(is_requested);
            self.look_for_leader();
            let is_alive =
                |watched: &Watched| !watched.is_reported_dead || watched.restart_at.is_some();
            if !self.nodes.iter().any(is_alive) {
                return Err(AllDied);
            }
            if needs_advice {
                eprintln!("start it again with: kill -USR1 {}", std::process::id());
            }
            std::thread::sleep(POLL);
        }
        Ok(self.nodes.into_iter().map(|watched| watched.node).collect())
    }

    /// Reports new deaths. Returns true if one of those nodes starts only at the user's request.
    fn look_for_deaths(&mut self) -> bool {
        let mut needs_request = false;
        for watched in self
            .nodes
            .iter_mut()
            .filter(|watched| !watched.is_reported_dead)
        {
            let Some(death) = watched.node.death() else {
                continue;
            };
            watched.is_reported_dead = true;
            let (name, process) = (watched.node.name().to_owned(), watched.node.process_id());
            eprintln!("{name} (process {process}) {}", death.text);
            if !death.is_killed {
                for line in watched.node.last_words() {
                    eprintln!("{name} | {line}");
                }
            }
            let plan = watched.node.plan();
            if self.leaders.get(&plan.shard) == Some(&plan.id) {
                self.leaders.remove(&plan.shard);
            }
            if death.is_removed {
                // The node's last log lines give the advice.
                continue;
            }
            if self.restarts {
                if watched.node.age() > HEALTHY_AGE {
                    watched.restart_delay = RESTART_DELAY_MIN;
                }
                watched.restart_at = Some(Instant::now() + watched.restart_delay);
                watched.restart_delay = (watched.restart_delay * 2).min(RESTART_DELAY_MAX);
            } else {
                watched.awaits_request = true;
                needs_request = true;
            }
        }
        needs_request
    }

    fn start_again(&mut self, is_requested: bool) {
        for watched in &mut self.nodes {
            if is_requested && std::mem::take(&mut watched.awaits_request) {
                watched.restart_at = Some(Instant::now());
            }
            if watched.restart_at.is_none_or(|at| at > Instant::now()) {
                continue;
            }
            watched.restart_at = None;
            let plan = watched.node.plan().clone();
            match Node::start(&plan) {
                Ok(node) => {
                    eprintln!(
                        "{} started again as process {}",
                        node.name(),
                        node.process_id()
                    );
                    watched.node = node;
                    watched.is_reported_dead = false;
                }
                Err(failure) => {
                    _ = failure.report();
                    watched.restart_at = Some(Instant::now() + watched.restart_delay);
                }
            }
        }
    }

    /// Reports the new leader after the old one has died. Otherwise it sends no requests, which
    /// would disturb the user's own.
    fn look_for_leader(&mut self) {
        let alive = self
            .nodes
            .iter()
            .filter(|watched| !watched.is_reported_dead);
        for watched in alive {
            let plan = watched.node.plan();
            if self.leaders.contains_key(&plan.shard) {
                continue;
            }
            let Ok(node) = status::ask(&plan.client, &self.login, ASK_TIMEOUT) else {
                continue;
            };
            if node.role == "leader" {
                eprintln!("{} leads now, in term {}", plan.name, node.term);
                self.leaders.insert(plan.shard, node.id);
            }
        }
    }
}

/// Returns true for warnings, errors and panics, in text or JSON format.
fn is_warning(line: &str) -> bool {
    let level = line.split_whitespace().nth(1);
    matches!(level, Some("WARN" | "ERROR"))
        || line.contains("\"level\":\"WARN\"")
        || line.contains("\"level\":\"ERROR\"")
        || line.contains("panicked at")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_told_from_the_rest() {
        assert!(is_warning("2026-01-01T00:00:00Z  WARN server: slow disk"));
        assert!(is_warning("{\"level\":\"ERROR\",\"message\":\"x\"}"));
        assert!(is_warning("thread 'main' panicked at src/x.rs"));
        assert!(!is_warning(
            "2026-01-01T00:00:00Z  INFO server: a WARN in the text"
        ));
    }
}
