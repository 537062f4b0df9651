//! `quorate dev --demo`: kills nodes while clients write, and then counts the lost writes.
//! Further clients go through a sidecar, and must see no error until all nodes die at once.
//!
//! The story goes to standard error, and the count to standard output.

mod sidecar;
mod writes;

use std::{
    fmt::Display,
    io::Write,
    process::ExitCode,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use self::{
    sidecar::{Sidecar, Tally},
    writes::{CLIENT_COUNT, Count, Writes},
};
use super::{Leaders, POLL, node::Node, plan::Plan, shards, start_all, wait_for_leaders};
use crate::{failure::Failure, progress::grouped};

/// The writes that must be acknowledged in each step. They are more than can be on their way when it begins.
const STEP_WRITES_MIN: usize = 5 * CLIENT_COUNT;
/// The time after which the demo gives up on a cluster that does not serve.
const SERVE_TIMEOUT: Duration = Duration::from_secs(30);

/// A running demo. Dropping it kills the nodes.
struct Demo<'a> {
    plan: &'a Plan,
    writes: &'a Writes<'a>,
    stop: &'a AtomicBool,
    /// The nodes that run, in any order.
    nodes: Vec<Node>,
    /// Runs while the nodes die in turn, if the cluster can keep the sidecar's promise.
    sidecar: Option<Sidecar>,
    started: Instant,
    step_time: Duration,
    step_started: Instant,
    /// The longest pause of the finished steps.
    pause_max: Duration,
}

/// Runs the demo for about `time`. Succeeds only if writes were acknowledged, none is lost, and the
/// sidecar's clients have seen no fault.
pub(super) fn run(plan: &Plan, time: Duration, stop: &AtomicBool) -> Result<ExitCode, Failure> {
    let mut nodes = start_all(plan)?;
    if wait_for_leaders(&mut nodes, &plan.login, stop, || (), false)?.is_none()
        || !shards::enrol(plan, stop)?
    {
        return Err(interrupted());
    }
    let writes = Writes::new(plan);
    let sidecar = (plan.sidecar.as_ref()).map(|address| Sidecar::start(plan, address));
    let sidecar = sidecar.transpose()?;
    // The steps share the time: the start, each kill and its restart, and the kill of all nodes.
    let kill_count = sidecar.as_ref().map_or(2, |_| nodes.len() as u32);
    let mut demo = Demo {
        plan,
        writes: &writes,
        stop,
        nodes,
        sidecar,
        started: Instant::now(),
        step_time: time / (2 + 2 * kill_count),
        step_started: Instant::now(),
        pause_max: Duration::ZERO,
    };
    let tally = writes.during(|| {
        // Without nodes, no client waits for a reply.
        demo.play().inspect_err(|_| demo.nodes.clear())
    })?;
    let count = demo.read_back()?;
    let more = tally.as_ref().map(report_sidecar).unwrap_or_default();
    let printed = write!(
        std::io::stdout(),
        "{}{more}",
        report(&count, demo.pause_max)
    );
    // A closed output must not hide a loss behind the exit code 0.
    judge(&count, tally.and_then(|it| it.fault))?;
    printed?;
    Ok(ExitCode::SUCCESS)
}

impl Demo<'_> {
    /// Returns the results of the sidecar's clients.
    fn play(&mut self) -> Result<Option<Tally>, Failure> {
        self.say(format!(
            "{CLIENT_COUNT} clients write the keys demo:1, demo:2 and so on"
        ));
        if self.sidecar.is_some() {
            self.say("a producer, a worker and a subscriber use a sidecar, and never retry");
        }
        self.finish_step()?;

        let leaders = self.leaders()?;
        let leader = (1, leaders[&1]);
        self.kill_and_restart("the leader", |place| place == leader)?;

        let (shard, id) = self.leaders()?.pop_last().expect("a shard");
        let is_other = |place: (u16, u64)| place.0 == shard && place.1 != id && place != leader;
        let follower = self.kill_and_restart("a follower", is_other)?;

        if self.sidecar.is_some() {
            let others = self.plan.nodes.iter().map(|it| (it.shard, it.id));
            for other in others.filter(|it| ![leader, follower].contains(it)) {
                let leads = self.leaders()?[&other.0] == other.1;
                let role = if leads { "the leader" } else { "a follower" };
                self.kill_and_restart(role, |place| place == other)?;
            }
        }
        // The sidecar's promise needs a majority.
        let tally = self.sidecar.take().map(Sidecar::finish);

        self.nodes.iter_mut().for_each(Node::send_kill);
        self.nodes.clear();
        self.say("kill -9 all nodes at once, and start them again");
        for node in &self.plan.nodes {
            self.nodes.push(Node::start(node)?);
        }
        self.recover(1)?;
        self.finish_step()?;
        Ok(tally)
    }

    /// Runs two steps with the first node that `is_chosen` accepts by its shard and id. Returns those.
    fn kill_and_restart(
        &mut self,
        role: &str,
        is_chosen: impl Fn((u16, u64)) -> bool,
    ) -> Result<(u16, u64), Failure> {
        let position =
            (self.nodes.iter()).position(|it| is_chosen((it.plan().shard, it.plan().id)));
        let mut node = (self.nodes).remove(position.ok_or_else(|| {
            Failure::running("the members have changed, so the demo ends without a count")
        })?);
        node.kill();
        self.say(format!("kill -9 {}, {role}", node.name()));
        self.recover(node.plan().shard)?;
        self.finish_step()?;

        self.nodes.push(Node::start(node.plan())?);
        self.say(format!("start {} again", node.name()));
        self.leaders()?;
        self.finish_step()?;
        Ok((node.plan().shard, node.plan().id))
    }

    /// Waits until writes go on after a kill, and names the leader of `shard`.
    fn recover(&mut self, shard: u16) -> Result<(), Failure> {
        let id = self.leaders()?[&shard];
        self.wait_for_writes()?;
        let mut nodes = self.nodes.iter().map(Node::plan);
        let leader = nodes.find(|it| (it.shard, it.id) == (shard, id));
        self.say(format!(
            "  {} leads; writes paused for {}; {} are acknowledged so far",
            leader.expect("the leader runs").name,
            seconds(self.writes.pause_max()),
            grouped(self.writes.acknowledged_count() as u64)
        ));
        Ok(())
    }

    /// Lets the clients write for the rest of the step's time.
    fn finish_step(&mut self) -> Result<(), Failure> {
        self.wait_for_writes()?;
        while self.step_started.elapsed() < self.step_time {
            self.sleep()?;
        }
        self.step_started = Instant::now();
        self.pause_max = self.pause_max.max(self.writes.take_pause_max());
        Ok(())
    }

    /// Waits for leaders that run. The followers of a killed leader go on naming it for a moment.
    fn leaders(&mut self) -> Result<Leaders, Failure> {
        let started = Instant::now();
        while started.elapsed() < SERVE_TIMEOUT {
            let leaders =
                wait_for_leaders(&mut self.nodes, &self.plan.login, self.stop, || (), false)?;
            let leaders = leaders.ok_or_else(interrupted)?;
            let nodes = self.nodes.iter().map(Node::plan);
            if nodes.filter(|it| leaders[&it.shard] == it.id).count() == leaders.len() {
                return Ok(leaders);
            }
            self.sleep()?;
        }
        Err(gave_up("has no leader", &self.writes.last_error()))
    }

    fn wait_for_writes(&self) -> Result<(), Failure> {
        let goal = self.writes.acknowledged_count() + STEP_WRITES_MIN;
        let tally = || self.sidecar.as_ref().map(Sidecar::tally);
        let before = tally().unwrap_or_default().increments;
        // One increment may have been under way.
        let lags = |it: Tally| it.fault.is_none() && it.increments < before + 2;
        let started = Instant::now();
        while self.writes.acknowledged_count() < goal || tally().is_some_and(lags) {
            if started.elapsed() > SERVE_TIMEOUT {
                return Err(gave_up("takes no writes", &self.writes.last_error()));
            }
            self.sleep()?;
        }
        Ok(())
    }

    /// Asks every node, so that a write counts as lost if any copy lacks it. With shards, the nodes
    /// of the first shard relay the keys of the others.
    fn read_back(&self) -> Result<Count, Failure> {
        let nodes = self.plan.shards().next().expect("a shard");
        self.say(format!("read every key back through {} nodes", nodes.len()));
        self.writes.count(nodes, |waited, error| match error {
            Some(error) if waited > SERVE_TIMEOUT => Err(gave_up("answers no reads", error)),
            Some(_) => self.sleep(),
            None => self.check_stop(),
        })
    }

    fn sleep(&self) -> Result<(), Failure> {
        std::thread::sleep(POLL);
        self.check_stop()
    }

    fn check_stop(&self) -> Result<(), Failure> {
        match self.stop.load(Ordering::Relaxed) {
            true => Err(interrupted()),
            false => Ok(()),
        }
    }

    fn say(&self, line: impl Display) {
        let time = self.started.elapsed().as_secs_f64();
        // A panic over a closed pipe would leave the data behind.
        let _ = writeln!(std::io::stderr(), "{time:5.1} s  {line}");
    }
}

fn report(count: &Count, pause_max: Duration) -> String {
    let number = |count: usize| grouped(count as u64);
    format!(
        "\nacknowledged   {} writes\nlost           {}\n\
         uncertain      {} (no answer either way; {} of them took effect)\nlongest pause  {}\n",
        number(count.acknowledged),
        number(count.lost.len()),
        number(count.uncertain),
        number(count.uncertain_found),
        seconds(pause_max)
    )
}

fn report_sidecar(tally: &Tally) -> String {
    format!(
        "\nThrough the sidecar, while each node was killed in turn:\n\
         increments     {}\njobs           {}\nmessages       {}\nerrors         {}\nlongest wait   {}\n",
        grouped(tally.increments),
        grouped(tally.jobs),
        grouped(tally.messages),
        (tally.fault.as_deref()).unwrap_or("0, and nothing was doubled or missed"),
        seconds(tally.wait_max)
    )
}

fn judge(count: &Count, sidecar_fault: Option<String>) -> Result<(), Failure> {
    match count.lost.first() {
        Some(&number) => Err(Failure::running(format!(
            "acknowledged writes are lost, first that of the key {}; unless another client or an \
             eviction has changed these keys, please report this as a bug",
            writes::key(number)
        ))),
        None if count.acknowledged == 0 => Err(Failure::running("no write was acknowledged")),
        None => sidecar_fault.map_or(Ok(()), |fault| {
            Err(Failure::running(format!(
                "a client of the sidecar has failed ({fault}); unless another client has changed its \
                 keys, or the machine has stalled for seconds, please report this as a bug"
            )))
        }),
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

fn interrupted() -> Failure {
    Failure::running("the demo was interrupted before its count; its nodes and data are removed")
}

fn gave_up(fault: &str, error: &str) -> Failure {
    Failure::running(format!(
        "the cluster {fault} after {} s, so the demo ends without a count; the last error: {error}",
        SERVE_TIMEOUT.as_secs()
    ))
}
