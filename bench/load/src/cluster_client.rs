//! Generates RESP load as a cluster client: each command goes to the master of its key's slot.
//!
//! Each master gets `--connections` connections. All share one sequence of commands, so a
//! seed gives the same commands for any number of shards. A command that gets `MOVED` is sent again, and its
//! latency counts from the first attempt. A broken connection ends the run.

mod slots;
mod socket;

use std::{collections::VecDeque, os::fd::AsRawFd, time::Duration};

use mio::{Events, Interest, Poll, Token, event::Event, unix::SourceFd};

use self::{slots::SLOT_COUNT, socket::Socket};
use crate::{
    commands::{Command, Commands, RespEncoder, ValuePool},
    measure::{Outcome, Recorder, Started},
    options::Plan,
    reply::scan,
    report::Run,
    schedule::{Clock, OpenLoop, Window},
    timer::Timer,
};

const EVENTS_MAX: usize = 1024;
/// The redirects after which a command fails, as in most cluster clients.
const REDIRECTS_MAX: u8 = 16;
/// The commands that may wait for one master, beyond a pipeline for each of its connections.
const BACKLOG_MAX: usize = 4096;
/// Connections have their own number as token.
const TIMER: Token = Token(usize::MAX);

/// Runs the plan. An error is one line, and means that nothing was measured.
pub(crate) fn run(plan: &Plan) -> Result<Run, String> {
    let pool = ValuePool::new(plan.seed, plan.value_bytes);
    let mut driver = Driver::new(plan, &pool)?;
    driver.run()?;
    let longest = driver.masters.into_iter().map(|it| (it.name, it.longest));
    driver.recorder.longest_by_master = longest.collect();
    Ok(Run {
        recorder: driver.recorder,
        elapsed: driver.clock.now(),
        traffic: None,
    })
}

struct Driver<'a> {
    plan: &'a Plan,
    pool: &'a ValuePool,
    poll: Poll,
    timer: Timer,
    clock: Clock,
    window: Window,
    /// `None` in a closed loop.
    schedule: Option<OpenLoop>,
    commands: Commands,
    encoder: RespEncoder,
    /// The place in `masters` of each slot's owner.
    owners: Vec<usize>,
    masters: Vec<Master<'a>>,
    connections: Vec<Connection<'a>>,
    /// Commands that were sent, and have no final reply.
    open_count: usize,
    recorder: Recorder,
}

struct Master<'a> {
    name: String,
    /// Commands that wait for a connection. Redirected ones stand first.
    backlog: VecDeque<Request<'a>>,
    /// Its connections that wait for no reply, the longest idle first.
    idle: VecDeque<usize>,
    /// The longest latency of a command that it has answered.
    longest: u64,
}

struct Connection<'a> {
    socket: Socket,
    master: usize,
    in_flight: VecDeque<Request<'a>>,
}

struct Request<'a> {
    command: Command<'a>,
    /// The time of the first attempt. In an open loop, the time at which that was due.
    sent_at: u64,
    redirects: u8,
}

impl<'a> Driver<'a> {
    /// Reads the map of slots from the first target, and connects to all masters.
    fn new(plan: &'a Plan, pool: &'a ValuePool) -> Result<Self, String> {
        let window = Window::new(plan);
        let one_sequence = Plan {
            connections: 1,
            ..plan.clone()
        };
        let mut driver = Driver {
            plan,
            pool,
            poll: Poll::new().map_err(|error| format!("cannot poll: {error}"))?,
            timer: Timer::new().map_err(|error| format!("cannot make a timer: {error}"))?,
            clock: Clock::start(),
            window,
            schedule: plan.rate.map(|rate| OpenLoop::new(rate, &window)),
            commands: Commands::new(&one_sequence, 0),
            encoder: RespEncoder::new(plan.value_bytes, &[]),
            owners: vec![0; SLOT_COUNT],
            masters: Vec::new(),
            connections: Vec::new(),
            open_count: 0,
            recorder: Recorder::new(window),
        };
        let timer = &mut SourceFd(&driver.timer.as_raw_fd());
        (driver
            .poll
            .registry()
            .register(timer, TIMER, Interest::READABLE))
        .map_err(|error| format!("cannot poll the timer: {error}"))?;
        for (range, name) in slots::fetch(plan.target(0, 0))? {
            let master = driver.master(&name)?;
            driver.owners[range].fill(master);
        }
        driver.clock = Clock::start();
        Ok(driver)
    }

    /// Returns the place of the master at an address, and connects to it if it is new.
    fn master(&mut self, name: &str) -> Result<usize, String> {
        if let Some(known) = self.masters.iter().position(|it| it.name == name) {
            return Ok(known);
        }
        let (master, first) = (self.masters.len(), self.connections.len());
        let numbers = first..first + self.plan.connections;
        for number in numbers.clone() {
            let socket = Socket::open(name, number, self.poll.registry());
            self.connections.push(Connection {
                socket: socket.map_err(|error| format!("cannot connect to {name}: {error}"))?,
                master,
                in_flight: VecDeque::new(),
            });
        }
        self.masters.push(Master {
            name: name.to_owned(),
            backlog: VecDeque::new(),
            idle: numbers.collect(),
            longest: 0,
        });
        Ok(master)
    }

    fn run(&mut self) -> Result<(), String> {
        let mut events = Events::with_capacity(EVENTS_MAX);
        loop {
            while self.dispatch()? {}
            let left = self.give_up_at().saturating_sub(self.clock.now());
            let due = self.schedule.as_ref().and_then(OpenLoop::next_due);
            if (self.open_count == 0 && due.is_none()) || left == 0 {
                break;
            }
            if let Some(due) = due {
                let set = self.timer.set(due.saturating_sub(self.clock.now()));
                set.map_err(|error| format!("cannot set the timer: {error}"))?;
            }
            let timeout = Duration::from_nanos(left);
            match self.poll.poll(&mut events, Some(timeout)) {
                Err(error) if error.kind() != std::io::ErrorKind::Interrupted => {
                    return Err(format!("cannot poll: {error}"));
                }
                _ => {}
            }
            let mut of_sockets = events.iter().filter(|it| it.token() != TIMER);
            of_sockets.try_for_each(|event| self.serve(event))?;
        }
        let now = self.clock.now();
        let backlogs = self.masters.iter().flat_map(|it| &it.backlog);
        let in_flight = self.connections.iter().flat_map(|it| &it.in_flight);
        let is_started = |it: &&Request<'_>| it.redirects > 0 || self.schedule.is_some();
        for request in backlogs.filter(is_started).chain(in_flight) {
            self.recorder.abandoned(request.started(), now);
        }
        Ok(())
    }

    /// Gives each idle connection a pipeline. Returns true if it has sent any.
    fn dispatch(&mut self) -> Result<bool, String> {
        let now = self.clock.now();
        let is_open_loop = self.schedule.is_some();
        if is_open_loop {
            self.generate_due(now);
        } else if now < self.window.until {
            self.generate();
        } else {
            for master in &mut self.masters {
                master.backlog.retain(|it| it.redirects > 0);
            }
        }
        let (pipeline, mut has_sent) = (self.plan.pipeline, false);
        for master in &mut self.masters {
            // Short pipelines would make a master with spare time pay more for each command.
            while let Some(first) = master.backlog.front()
                && (master.backlog.len() >= pipeline
                    || first.redirects > 0
                    || is_open_loop
                    || self.commands.is_over())
                && let Some(number) = master.idle.pop_front()
            {
                let connection = &mut self.connections[number];
                for mut request in master.backlog.drain(..pipeline.min(master.backlog.len())) {
                    if request.redirects == 0 {
                        request.sent_at = if is_open_loop { request.sent_at } else { now };
                        self.open_count += 1;
                    }
                    let output = connection.socket.output();
                    self.encoder.write(output, &request.command);
                    connection.in_flight.push_back(request);
                }
                let flushed = connection.socket.flush();
                flushed.map_err(|error| format!("{}: {error}", master.name))?;
                has_sent = true;
            }
        }
        Ok(has_sent)
    }

    /// Adds commands to the backlogs until one is full.
    fn generate(&mut self) {
        let full = self.plan.connections * self.plan.pipeline + BACKLOG_MAX;
        let mut is_full = self.masters.iter().any(|it| it.backlog.len() >= full);
        while !is_full && let Some(command) = self.commands.next(self.pool) {
            is_full = self.queue(command, 0) >= full;
        }
    }

    /// Adds the commands that are due in an open loop.
    fn generate_due(&mut self, now: u64) {
        while let Some(schedule) = &mut self.schedule
            && schedule.next_due().is_some_and(|due| due <= now)
            && let Some((due, command)) = schedule.take().zip(self.commands.next(self.pool))
        {
            self.queue(command, due);
        }
    }

    /// Adds a command to the backlog of its master. Returns the length of that.
    fn queue(&mut self, command: Command<'a>, sent_at: u64) -> usize {
        let backlog = &mut self.masters[self.owners[slots::of(&command.key)]].backlog;
        backlog.push_back(Request {
            command,
            sent_at,
            redirects: 0,
        });
        backlog.len()
    }

    /// Handles an event of a socket.
    fn serve(&mut self, event: &Event) -> Result<(), String> {
        let number = event.token().0;
        let Connection { socket, master, .. } = &mut self.connections[number];
        let master = *master;
        let received = socket.flush().and_then(|()| socket.receive());
        let mut input =
            received.map_err(|error| format!("{}: {error}", self.masters[master].name))?;
        let (now, mut position) = (self.clock.now(), 0);
        while let Some((outcome, bytes)) = scan(&input[position..]).map_err(|it| it.to_string())? {
            let in_flight = &mut self.connections[number].in_flight;
            let request = in_flight.pop_front();
            let request = request.ok_or("a reply came that nobody asked for")?;
            if in_flight.is_empty() {
                self.masters[master].idle.push_back(number);
            }
            self.take_reply(request, master, outcome, now)?;
            position += bytes;
        }
        input.drain(..position);
        self.connections[number].socket.keep(input);
        Ok(())
    }

    fn take_reply(
        &mut self,
        mut request: Request<'a>,
        master: usize,
        outcome: Outcome<'_>,
        now: u64,
    ) -> Result<(), String> {
        if let Outcome::Failed(error) = outcome
            && let Some((slot, name)) = slots::redirect(error)
            && request.redirects < REDIRECTS_MAX
        {
            let owner = self.master(name)?;
            self.owners[slot] = owner;
            request.redirects += 1;
            self.masters[owner].backlog.push_front(request);
            return Ok(());
        }
        let longest = &mut self.masters[master].longest;
        if self.window.contains(request.sent_at) {
            *longest = (now - request.sent_at).max(*longest);
        }
        self.open_count -= 1;
        self.recorder.ended(request.started(), now, outcome);
        Ok(())
    }

    fn give_up_at(&self) -> u64 {
        let patience = u64::try_from(self.plan.patience.as_nanos()).unwrap_or(u64::MAX);
        match self.plan.is_fill {
            true => self.recorder.last_reply.saturating_add(patience),
            false => self.window.give_up,
        }
    }
}

impl Request<'_> {
    fn started(&self) -> Started {
        Started {
            at: self.sent_at,
            is_read: self.command.value.is_none(),
        }
    }
}
