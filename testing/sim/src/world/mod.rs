//! The world in one thread: nodes that run the production code, and everything outside of them.
//!
//! The world simulates only what lies outside the process: the network, the disk below the file
//! seam, the clocks, the clients, and the shell's threads as an event heap over virtual time.
//! `replica`, `raft`, `kv` and `wal` are the code that a server runs.
//!
//! A run has two phases. In the *safety phase* faults strike, clients work, and every step is judged.
//! In the *liveness phase* a random quorum is healed, the rest is frozen as failed, and progress is
//! demanded (`phases`). Then the history of the clients is judged as a whole.
//!
//! | file | what |
//! |---|---|
//! | `queue` | the event heap |
//! | `swarm`, `condition` | the options of a run |
//! | `node`, `process` | disks, clocks, processes, and the disk thread |
//! | `machines` | machines that get new members, lose their power, or stay cut off |
//! | `memory` | the free memory that nodes report |
//! | `snapshots`, `transfers` | snapshots of nodes, written, sent and installed |
//! | `repairs` | damage that running nodes find, and its repair |
//! | `searches` | the threads that work on search indexes |
//! | `spill` | the spill files and their threads |
//! | `archive` | the archive's store, and restores from it |
//! | `network`, `bandwidth`, `peers`, `handshake` | packets, connections, and what nodes say when they meet |
//! | `members` | dialling during membership changes, and stopping removed nodes |
//! | `founding` | nodes without data, and what they ask the others |
//! | `wrong_directory` | nodes on the wrong data directory |
//! | `operator` | the people who change the members |
//! | `gateways` | connections of clients |
//! | `nemesis` | faults, and their ends |
//! | `phases`, `stable_leader`, `order`, `readiness` | healing, and what must follow |
//! | `slowness` | runs whose links stay narrow and whose disks stay slow |
//! | `regions` | standbys, switchovers and failovers |
//! | `watch` | facts for the judges, and the trace |
//! | `shards` | several worlds as the shards of one cluster |

mod archive;
mod bandwidth;
pub mod condition;
mod cover;
mod founding;
mod gateways;
mod handshake;
mod leases;
mod machines;
mod members;
mod memory;
mod nemesis;
mod network;
mod node;
mod operator;
mod order;
mod peers;
mod phases;
mod placement;
mod process;
mod queue;
mod readiness;
mod regions;
mod repairs;
mod searches;
mod shards;
mod slowness;
mod snapshots;
mod spill;
mod stable_leader;
mod swarm;
mod transfers;
mod watch;
mod wrong_directory;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};

use crate::clients::{Action, Clients, Scene};
use crate::history::History;
use crate::judges::branches::Branches;
use crate::judges::outcomes::Outcomes;
use crate::judges::witness::Excuses;
use crate::judges::{Judges, Shadow, Violation};
use crate::report::{Failure, FaultClass, RunOptions, RunReport, TraceEvent};
use crate::tape::{Site, SiteKind, Tape};
use crate::world::archive::Archive;
use crate::world::gateways::Connection;
use crate::world::nemesis::Undo;
use crate::world::network::Network;
use crate::world::node::Node;
use crate::world::operator::Operator;
use crate::world::queue::{Event, Queue};
use crate::world::shards::Outside;
use crate::world::swarm::Swarm;
use crate::world::transfers::Transfer;

/// The whole state of a simulated run.
struct World {
    options: RunOptions,
    swarm: Swarm,
    tape: Tape,
    queue: Queue,
    now_us: u64,
    step: u64,
    nodes: Vec<Node>,
    /// For each id from 1 on, the index of its machine in `nodes`.
    machines: Vec<usize>,
    network: Network,
    /// Snapshots on their way, by number, until they have ended.
    transfers: Vec<Option<Transfer>>,
    archive: Option<Archive>,
    operator: Operator,
    clients: Clients,
    /// Indexed by client.
    connections: Vec<Connection>,
    /// The work for the cluster, if this world is one of its shards.
    outside: Vec<Outside>,
    history: History,
    shadow: Shadow,
    excuses: Excuses,
    outcomes: Outcomes,
    judges: Judges,
    /// Takes the place of those judges once the log may have two branches.
    branches: Option<Box<Branches>>,
    report: RunReport,
    trace: Vec<TraceEvent>,
    /// Faults that last, by number, until they are undone.
    faults: Vec<Option<Undo>>,
    /// Set once fault injection has stopped.
    is_healing: bool,
    /// The last time at which a leader has refused a follower's writes for a full disk.
    refused_full_us: u64,
    failure: Option<Failure>,
    // Kept so that a step does not allocate them anew.
    actions: Vec<Action>,
    answered: Vec<usize>,
}

/// Runs a seed. Never panics: a panic of the code under test is a failure of the run.
pub fn run(options: &RunOptions) -> RunReport {
    if options.profile.has_shards() {
        return shards::run(options);
    }
    let mut tape = tape_of(options);
    let swarm = Swarm::draw(options.profile, &mut tape);
    let points = swarm.points.clone();
    let mut world = World::new(options.clone(), swarm, tape);
    let (outcome, decisions) = armed(options, &points, |_| world.live());
    if let Err(violation) = outcome {
        world.fail(violation);
    }
    world.finish(decisions)
}

fn tape_of(options: &RunOptions) -> Tape {
    match &options.only {
        Some(kept) => Tape::only(options.seed, kept.clone()),
        None if options.record => Tape::record(options.seed),
        None => Tape::new(options.seed),
    }
}

/// Calls `live` with the run's canary and these points switched on. A panic becomes a violation.
/// `live` gets a function that names the points that must not fire from then on.
fn armed(
    options: &RunOptions,
    points: &[buggify::Point],
    live: impl FnOnce(&dyn Fn(&[buggify::Point])),
) -> (Result<(), Violation>, Decisions) {
    let decisions = Arc::new(Mutex::new(Decisions::new(options)));
    let shared = Arc::clone(&decisions);
    let decide = Box::new(move |point: buggify::Point| {
        let mut decisions = shared.lock().unwrap_or_else(PoisonError::into_inner);
        decisions.fires(point)
    });
    let armed = buggify::arm(options.canary, points, decide);
    let silence = |points: &[buggify::Point]| {
        let mut decisions = decisions.lock().unwrap_or_else(PoisonError::into_inner);
        decisions.silenced = points.to_vec();
    };
    let outcome = caught(|| live(&silence));
    drop(armed);
    let decisions = std::mem::take(&mut *decisions.lock().unwrap_or_else(PoisonError::into_inner));
    (outcome, decisions)
}

/// Turns a panic into a violation.
fn caught(live: impl FnOnce()) -> Result<(), Violation> {
    catch_unwind(AssertUnwindSafe(live)).map_err(|panic| Violation {
        property: "panic",
        detail: crate::panics::describe(panic.as_ref()),
    })
}

/// Decides which `buggify` points fire. Production code asks without access to the world, so this
/// has its own tape. The two tapes use disjoint sites.
#[derive(Debug, Default)]
struct Decisions {
    tape: Option<Tape>,
    fired: u64,
    /// The points that must not fire.
    silenced: Vec<buggify::Point>,
}

impl Decisions {
    fn new(options: &RunOptions) -> Decisions {
        Decisions {
            tape: Some(tape_of(options)),
            fired: 0,
            silenced: Vec::new(),
        }
    }

    fn fires(&mut self, point: buggify::Point) -> bool {
        if self.silenced.contains(&point) {
            return false;
        }
        if point == buggify::Point::LeaderKeepsOffice {
            return true;
        }
        let site = Site::new(SiteKind::Buggify, point as usize);
        let rate = match point {
            // Every other file would otherwise be a segment with a single record.
            buggify::Point::SegmentFullEarly => 20_000,
            buggify::Point::ForwardRefusedFull => 50_000,
            _ => 250_000,
        };
        let fires = self
            .tape
            .as_mut()
            .is_some_and(|tape| tape.chance(site, rate));
        self.fired += u64::from(fires);
        fires
    }
}

impl World {
    fn new(options: RunOptions, swarm: Swarm, mut tape: Tape) -> World {
        let nodes = (0..swarm.places)
            .map(|index| Node::new(index, &swarm, &mut tape))
            .collect();
        let mut clients = Clients::new(options.profile, swarm.places, &mut tape);
        if swarm.spill.is_some() {
            clients.fit_spilling();
        }
        World {
            network: Network::new(swarm.places),
            machines: (0..swarm.places).collect(),
            transfers: Vec::new(),
            archive: swarm.archive.map(|it| Archive::new(it, swarm.places)),
            connections: (0..clients.len()).map(|_| Connection::default()).collect(),
            report: RunReport {
                seed: options.seed,
                nodes: swarm.nodes,
                ..RunReport::default()
            },
            nodes,
            operator: Operator::default(),
            clients,
            swarm,
            options,
            tape,
            queue: Queue::new(),
            now_us: 0,
            step: 0,
            outside: Vec::new(),
            history: History::default(),
            shadow: Shadow::default(),
            excuses: Excuses::default(),
            outcomes: Outcomes::default(),
            judges: Judges::default(),
            branches: None,
            trace: Vec::new(),
            faults: Vec::new(),
            is_healing: false,
            refused_full_us: 0,
            failure: None,
            actions: Vec::new(),
            answered: Vec::new(),
        }
    }

    /// Runs all phases.
    fn live(&mut self) {
        self.begin();
        if self.options.profile == crate::profile::Profile::Slow {
            return self.live_slowly();
        }
        if self.swarm.has_regions {
            return self.live_in_regions();
        }
        self.with_clients(|clients, scene| clients.begin(scene));
        self.run_until(self.options.duration_us);
        if self.failure.is_none() {
            self.end_safely();
        }
    }

    /// Starts the nodes and the nemesis.
    fn begin(&mut self) {
        self.show_begin();
        for node in 0..self.nodes.len() {
            self.queue.push(self.now_us, Event::Start { node, life: 0 });
        }
        for one in 0..self.nodes.len() {
            for other in one + 1..self.nodes.len() {
                self.connect_later(one, other);
            }
        }
        self.set_initial_clocks();
        self.queue
            .push(self.now_us + swarm::NEMESIS_PERIOD_US, Event::Nemesis);
        self.audit_later();
    }

    /// Handles events until a time, or until a property breaks.
    fn run_until(&mut self, until_us: u64) {
        while self.failure.is_none() {
            let Some((at_us, event)) = self.queue.pop(until_us) else {
                self.now_us = self.now_us.max(until_us);
                return;
            };
            self.now_us = at_us;
            self.step += 1;
            self.handle(event);
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick { node, life } => self.tick(node, life),
            Event::Turn { node, life } => self.end_turn(node, life),
            Event::Deadline { node, life } => self.deadline_passes(node, life),
            Event::Arrive { packet } => self.arrive(packet),
            Event::Bytes {
                from,
                to,
                epoch,
                size,
            } => self.bytes_arrive(from, to, epoch, size),
            Event::DiskStart { node, life } => self.disk_starts(node, life),
            Event::DiskEnd { node, life } => self.disk_ends(node, life),
            Event::Snapshot { node, life } => self.snapshot_step(node, life),
            Event::Search { node, life, job } => self.run_search_job(node, life, job),
            Event::Spill {
                node,
                life,
                is_write,
            } => self.end_spill_call(node, life, is_write),
            Event::SendSnapshot {
                node,
                life,
                request,
            } => {
                if self.process(node, life).is_some() {
                    self.begin_transfer(node, request);
                }
            }
            Event::Transfer { transfer } => self.transfer_step(transfer),
            Event::Store { request } => self.store_step(request),
            Event::Audit => self.audit(),
            Event::Ask { node, life } => self.asks(node, life),
            Event::Question {
                node,
                life,
                address,
            } => self.question(node, life, &address),
            Event::Start { node, life } => self.start(node, life),
            Event::Connect { pair } => self.try_connect(pair),
            Event::Disconnected {
                node,
                life,
                peer,
                reason,
            } => self.peer_gone(node, life, peer, reason),
            Event::Nemesis => self.strike(),
            Event::Undo { fault } => self.undo(fault),
            Event::ClientConnect { client, epoch } => self.client_connects(client, epoch),
            Event::ClientUp { client, epoch } => self.client_is_up(client, epoch),
            Event::ClientBytes {
                client,
                epoch,
                bytes,
            } => self.client_sends(client, epoch, &bytes),
            Event::ClientReply {
                client,
                epoch,
                reply,
            } => self.client_hears(client, epoch, *reply),
            Event::ClientFinished { client, epoch } => self.client_finishes(client, epoch),
            Event::ClientReads { client, epoch } => self.client_reads(client, epoch),
            Event::ClientGone { client, epoch } => self.client_is_gone(client, epoch),
            Event::ClientLeft {
                node,
                life,
                session,
            } => self.client_left(node, life, session),
            Event::ClientWake { client } => {
                self.with_clients(|clients, scene| clients.wake(client, scene));
            }
        }
    }

    /// Lets clients act, and carries out what they want.
    fn with_clients(&mut self, act: impl FnOnce(&mut Clients, &mut Scene<'_>)) {
        let mut actions = std::mem::take(&mut self.actions);
        let mut answered = std::mem::take(&mut self.answered);
        let mut scene = Scene {
            now_us: self.now_us,
            tape: &mut self.tape,
            history: &mut self.history,
            faults: &mut self.report.faults,
            actions: &mut actions,
            answered: &mut answered,
        };
        act(&mut self.clients, &mut scene);
        for op in answered.drain(..) {
            self.show_answer(op);
        }
        for action in actions.drain(..) {
            self.carry_out_action(action);
        }
        self.actions = actions;
        self.answered = answered;
    }

    /// The first violation ends the run.
    fn fail(&mut self, violation: Violation) {
        if self.failure.is_none() {
            self.failure = Some(Failure {
                violation,
                step: self.step,
                at_us: self.now_us,
                nodes: Vec::new(),
            });
        }
    }

    /// Builds the run's report.
    fn finish(mut self, decisions: Decisions) -> RunReport {
        for _ in 0..decisions.fired {
            self.report.faults.add(FaultClass::Buggify);
        }
        self.report.events = self.step;
        self.report.simulated_us = self.now_us;
        self.report.operations = self.history.operations.len() as u64;
        self.report.changes = self.shadow.ledger().confs().count() as u64;
        if let Some(mut failure) = self.failure.take() {
            // The nodes are described only now, because the stepped node was out of its slot at the
            // failure.
            failure.nodes = self.describe_nodes();
            self.report.failure = Some(failure);
        }
        self.report.trace = std::mem::take(&mut self.trace);
        self.note(self.step, self.now_us);
        let mut choices = self.tape.into_recorded();
        choices.extend(decisions.tape.map(Tape::into_recorded).unwrap_or_default());
        self.report.choices = choices;
        if self.options.keep_history {
            self.report.history = Some(self.history);
        }
        self.report
    }
}
