//! The options and the report of a run.

use std::collections::HashSet;

use buggify::Canary;
use raft::{NodeId, Role};

use crate::features::Pairs;
use crate::judges::Violation;
use crate::profile::Profile;
use crate::tape::Choice;

/// The options of a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The seed: with the options below it decides everything.
    pub seed: u64,
    /// The faults allowed.
    pub profile: Profile,
    /// A deliberate bug that the judges should detect.
    pub canary: Option<Canary>,
    /// How long the run takes, in simulated time.
    pub duration_us: u64,
    /// Make only these choices, and benign ones elsewhere.
    pub only: Option<HashSet<Choice>>,
    /// Note the choices that are not benign.
    pub record: bool,
    /// Keep a readable trace.
    pub trace: bool,
    /// Keep the history of all clients.
    pub keep_history: bool,
}

impl RunOptions {
    /// A plain run of a seed.
    pub fn new(seed: u64, profile: Profile) -> RunOptions {
        RunOptions {
            seed,
            profile,
            canary: None,
            duration_us: profile.duration_us(),
            only: None,
            record: false,
            trace: false,
            keep_history: false,
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct RunReport {
    /// The seed.
    pub seed: u64,
    /// How many nodes there were.
    pub nodes: usize,
    /// Events handled.
    pub events: u64,
    /// Simulated time that passed.
    pub simulated_us: u64,
    /// Operations of clients that were asked.
    pub operations: u64,
    /// Operations that were answered by a result, and checked.
    pub answered: u64,
    /// Partitions of the history whose check was given up.
    pub inconclusive: u64,
    /// Faults injected, by class.
    pub faults: FaultCounts,
    /// Elections won.
    pub elections: u64,
    /// Transfers of snapshots that were begun.
    pub transfers: u64,
    /// Snapshots of others that took the place of a node's state.
    pub installs: u64,
    /// Starts on a damaged log that a snapshot covers.
    pub healed_starts: u64,
    /// Snapshots that damaged nodes got from members before they started.
    pub fetched_snapshots: u64,
    /// Repairs of a log that running nodes have completed.
    pub log_repairs: u64,
    /// Changes of members that were committed, those that leave a joint configuration included.
    pub changes: u64,
    /// The writes that met a limit.
    pub limits: LimitCounts,
    /// The reads of change feeds.
    pub feeds: FeedCounts,
    /// The queries of search indexes.
    pub searches: SearchCounts,
    /// The work of the spill disks.
    pub spill: SpillCounts,
    /// The work of the archive.
    pub archive: ArchiveCounts,
    /// The moves and loans between shards.
    pub shards: ShardCounts,
    /// The work of the sidecars.
    pub sidecars: SidecarCounts,
    /// The features that were at work together.
    pub pairs: Pairs,
    /// The failure, if any.
    pub failure: Option<Failure>,
    /// The choices that were not benign, if they were recorded.
    pub choices: Vec<Choice>,
    /// The trace, if it was kept.
    pub trace: Vec<TraceEvent>,
    /// The history of all clients, if it was kept.
    pub history: Option<crate::history::History>,
    /// A hash of everything that happened: equal seeds must have equal ones.
    pub fingerprint: u64,
}

/// The effects of the budget and of the memory limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitCounts {
    /// Commands, transactions and scripts of the log that exceeded their budget.
    pub stopped: u64,
    /// Writes that a full store refused, in the log or at their gateway.
    pub refused: u64,
    /// Keys that were evicted.
    pub evicted: u64,
}

impl LimitCounts {
    /// Adds those of another run.
    pub fn merge(&mut self, other: LimitCounts) {
        self.stopped += other.stopped;
        self.refused += other.refused;
        self.evicted += other.evicted;
    }
}

/// The reads of change feeds that were checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FeedCounts {
    /// Entries that followers got.
    pub entries: u64,
    /// Reads that showed a follower that it had fallen behind the bound.
    pub gaps: u64,
}

impl FeedCounts {
    /// Adds those of another run.
    pub fn merge(&mut self, other: FeedCounts) {
        self.entries += other.entries;
        self.gaps += other.gaps;
    }
}

/// The queries of search indexes that were checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SearchCounts {
    /// Queries that got a result.
    pub queries: u64,
    /// The documents and groups in those results.
    pub rows: u64,
}

impl SearchCounts {
    /// Adds those of another run.
    pub fn merge(&mut self, other: SearchCounts) {
        self.queries += other.queries;
        self.rows += other.rows;
    }
}

/// The work of the sidecars.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SidecarCounts {
    /// Requests that got a result through a sidecar.
    pub answered: u64,
    /// Requests that a sidecar sent again on another link.
    pub repeated: u64,
    /// Sessions that were resumed.
    pub resumed: u64,
    /// Connections that got an error or were closed, although their sidecar lived.
    pub failures: u64,
}

impl SidecarCounts {
    /// Adds those of another run.
    pub fn merge(&mut self, other: SidecarCounts) {
        self.answered += other.answered;
        self.repeated += other.repeated;
        self.resumed += other.resumed;
        self.failures += other.failures;
    }
}

/// The work of the spill disks, and the pauses of apply for memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpillCounts {
    /// The writes of the writing threads.
    pub writes: u64,
    /// The reads that the reading threads were asked for.
    pub reads: u64,
    /// The processes that a lost block or a hung disk has ended.
    pub stops: u64,
    /// The ticks in which apply was paused while more could spill.
    pub pauses_for_disk: u64,
    /// The other such ticks, in which it waited for a snapshot.
    pub pauses_for_snapshot: u64,
}

impl SpillCounts {
    /// Adds those of another run.
    pub fn merge(&mut self, other: SpillCounts) {
        self.writes += other.writes;
        self.reads += other.reads;
        self.stops += other.stops;
        self.pauses_for_disk += other.pauses_for_disk;
        self.pauses_for_snapshot += other.pauses_for_snapshot;
    }
}

/// The work of the archive, and its audits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ArchiveCounts {
    /// Segments that were stored.
    pub segments: u64,
    /// Snapshots that were stored.
    pub snapshots: u64,
    /// Objects that were deleted.
    pub deleted: u64,
    /// Timelines that were begun because the leader's log did not reach the archive's end.
    pub gaps: u64,
    /// Requests that failed.
    pub failed: u64,
    /// Requests that reached the store after their node had died or given up.
    pub late: u64,
    /// Restores that were compared with a state of the cluster.
    pub restores: u64,
    /// Entries that restores have replayed.
    pub replayed: u64,
    /// Runs whose cluster was watched while it was idle.
    pub idle: u64,
}

impl ArchiveCounts {
    /// Adds those of another run.
    pub fn merge(&mut self, other: ArchiveCounts) {
        self.segments += other.segments;
        self.snapshots += other.snapshots;
        self.deleted += other.deleted;
        self.gaps += other.gaps;
        self.failed += other.failed;
        self.late += other.late;
        self.restores += other.restores;
        self.replayed += other.replayed;
        self.idle += other.idle;
    }
}

/// The moves and loans between shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardCounts {
    /// Ranges that a target has opened.
    pub moves: u64,
    /// Moves that ended before their range departed.
    pub aborted: u64,
    /// Attempts that began after their range had departed.
    pub resumed: u64,
    /// Keys and hash fields that were compared at a hand-over.
    pub items: u64,
    /// Returned elements that had to follow their slot.
    pub notices: u64,
    /// `MOVED` replies.
    pub redirects: u64,
    /// Requests on keys that a relay has answered.
    pub relayed: u64,
    /// Entries of a feed across the shards.
    pub fed: u64,
    /// Keys that the first shard has borrowed.
    pub loans: u64,
    /// Requests on several slots that have got a result.
    pub crossings: u64,
    /// Cuts of all logs at which the bank's total was checked.
    pub cuts: u64,
    /// Runs in which clients have competed for keys without any fault.
    pub contests: u64,
    /// Keys that a shard has evicted.
    pub evicted: u64,
    /// Requests that a full shard has refused.
    pub refused: u64,
}

impl ShardCounts {
    /// Adds those of another run.
    pub fn merge(&mut self, other: ShardCounts) {
        self.moves += other.moves;
        self.aborted += other.aborted;
        self.resumed += other.resumed;
        self.items += other.items;
        self.notices += other.notices;
        self.redirects += other.redirects;
        self.relayed += other.relayed;
        self.fed += other.fed;
        self.loans += other.loans;
        self.crossings += other.crossings;
        self.cuts += other.cuts;
        self.contests += other.contests;
        self.evicted += other.evicted;
        self.refused += other.refused;
    }
}

/// The failure of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The property that broke.
    pub violation: Violation,
    /// The number of the event in which it broke.
    pub step: u64,
    /// When, in simulated time.
    pub at_us: u64,
    /// The state of each node then, a line each.
    pub nodes: Vec<String>,
}

/// Declares the classes of faults.
macro_rules! fault_classes {
    ($($(#[doc = $doc:literal])+ $name:ident = $label:literal;)+) => {
        /// The classes of faults that the world injects.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum FaultClass {
            $($(#[doc = $doc])+ $name,)+
        }

        impl FaultClass {
            /// All classes.
            pub const ALL: &[FaultClass] = &[$(FaultClass::$name),+];

            /// A short name.
            pub fn label(self) -> &'static str {
                match self {
                    $(FaultClass::$name => $label,)+
                }
            }
        }
    };
}

fault_classes! {
    /// A packet is lost.
    Loss = "packet lost";
    /// A packet arrives twice (the connection was replaced in between).
    Duplicate = "packet doubled";
    /// A packet takes much longer than others.
    LongDelay = "packet very late";
    /// A packet from an earlier run of its sender arrives.
    Replay = "old packet replayed";
    /// A frame is damaged on its way: it must be dropped, and the connection with it.
    CorruptFrame = "frame damaged";
    /// A connection between two nodes is reset.
    Reset = "connection reset";
    /// A link holds everything back for a while, then delivers it at once.
    Clog = "link clogged";
    /// All links of some nodes clog one after the other, and clear in another order.
    Swizzle = "swizzle clog";
    /// A link loses everything one way.
    CutOneWay = "one-way cut";
    /// A link loses everything both ways.
    CutBothWays = "two-way cut";
    /// One node is cut off.
    Isolate = "node isolated";
    /// The cluster falls into two parts.
    Halves = "split in two";
    /// Each node sees a majority, no two the same one.
    MajorityRing = "ring of majorities";
    /// One node alone sees both halves.
    Bridge = "bridge";
    /// Each node sees only its neighbours.
    Chain = "chain";
    /// A link is slow.
    SlowLink = "slow link";
    /// A process is killed.
    Crash = "process killed";
    /// A process is killed in the middle of a disk operation, and the power fails.
    CrashInDisk = "crash in a disk operation";
    /// Processes are killed again and again.
    CrashStorm = "crash storm";
    /// All processes end at once.
    CrashAll = "all killed";
    /// The power fails, and unsynced writes are lost.
    PowerLoss = "power lost";
    /// The power fails, and some unsynced writes survive.
    TornWrite = "torn writes";
    /// A process stands still, and goes on with a clock that jumped.
    Pause = "process paused";
    /// A node is asked to stop, hands over, and ends.
    GracefulStop = "graceful stop";
    /// A node comes back with an empty disk under its old id.
    WipedDisk = "disk wiped";
    /// A node comes back with an older copy of its disk.
    OldDisk = "disk rolled back";
    /// A disk is slow.
    SlowDisk = "slow disk";
    /// A disk hangs.
    HungDisk = "hung disk";
    /// A write fails.
    WriteError = "write error";
    /// A sync fails, and its writes are lost.
    SyncError = "sync error";
    /// A read fails.
    ReadError = "read error";
    /// A write takes only a part of its bytes.
    ShortWrite = "short write";
    /// A disk is full for a while.
    DiskFull = "disk full";
    /// A bit of a file flips.
    BitFlip = "bit flipped";
    /// A sector of a file turns to zeros.
    ZeroedSector = "sector zeroed";
    /// A write lands in another place.
    MisdirectedWrite = "write misdirected";
    /// A write is acknowledged and never done: later reads see what was there before.
    LostWrite = "write lost by the disk";
    /// A clock runs fast or slow.
    ClockDrift = "clock drift";
    /// A wall clock jumps.
    ClockJump = "clock jump";
    /// A wall clock stands still.
    ClockFrozen = "clock frozen";
    /// A client's connection breaks.
    ClientDisconnect = "client cut off";
    /// A client gives up waiting and asks elsewhere.
    ClientTimeout = "client gave up";
    /// A client does not read its replies for a while.
    SlowReader = "slow reader";
    /// Clients send much at once.
    Burst = "burst";
    /// A point of `buggify` fired.
    Buggify = "rare path taken";
    /// The power fails while a snapshot gets its name.
    CrashInSnapshot = "crash in a snapshot";
    /// A bit of a snapshot flips, or a sector turns to zeros.
    DamagedSnapshot = "snapshot damaged";
    /// The transfer of a snapshot breaks.
    FailedTransfer = "snapshot transfer broken";
    /// An operator adds a voter.
    NodeAdded = "node added";
    /// An operator adds a learner.
    LearnerAdded = "learner added";
    /// An operator has a learner vote.
    LearnerPromoted = "learner promoted";
    /// An operator makes a voter a learner.
    VoterDemoted = "voter demoted";
    /// An operator removes a member.
    MemberRemoved = "member removed";
    /// An operator removes the leader.
    LeaderRemoved = "leader removed";
    /// A voter is gone, perhaps with its disk, and another machine takes its place.
    MemberReplaced = "member replaced";
    /// An operator moves the leadership.
    LeadershipMoved = "leadership moved";
    /// Two operators change members at once.
    TwoAdmins = "two operators at once";
    /// A leader that is cut off is asked to remove the others.
    IslandAsked = "island asked to go on alone";
    /// A leader is killed when it has begun a joint configuration.
    KilledInJoint = "killed in a joint conf";
    /// A node that was removed is started again.
    RemovedReturns = "removed node started";
    /// An operator tries to promote a dead learner.
    DeadPromoted = "dead learner promoted";
    /// A node is started on an empty data directory for a while, as if its disk were not mounted.
    Unmounted = "disk not mounted";
    /// Two nodes are started on each other's data directories.
    DirectoriesSwapped = "directories swapped";
    /// A node has little or no free memory for a while.
    MemoryShort = "memory short";
    /// The archive's store is slow for a while.
    StoreSlow = "store slow";
    /// The store refuses all requests for a while.
    StoreAbsent = "store absent";
    /// The store refuses new objects for a while.
    StoreFull = "store full";
    /// Requests to the store take effect, but fail.
    StoreAnswerLost = "store's answers lost";
    /// Requests to the store time out, and take effect much later.
    StoreLate = "store's requests late";
    /// Another cluster writes to the archive's address.
    StoreShared = "store shared";
    /// A message between shards is lost.
    ShardMessageLost = "shard message lost";
    /// A message between shards arrives twice, the second time perhaps much later.
    ShardMessageDoubled = "shard message doubled";
    /// A message between shards is overtaken by later ones.
    ShardMessageLate = "shard message late";
    /// The links between two shards are cut, or hold everything back for a while.
    ShardsCut = "shards cut apart";
    /// All clocks of a shard are ahead.
    ShardSkewed = "shard skewed";
    /// The leader of either shard of a move or a loan fails just after a step.
    StruckInMove = "leader fails in a move";
    /// All nodes of a shard are down for a while.
    ShardDown = "shard down";
    /// An operator adds a shard.
    ShardAdded = "shard added";
    /// An operator removes a shard.
    ShardRemoved = "shard removed";
    /// A shard is lost, and an empty one takes its place.
    ShardLost = "shard lost";
    /// A shard is lost, and an earlier state of it takes its place.
    ShardRestored = "shard restored";
    /// An operator takes the removal of a shard back.
    ShardKept = "shard kept";
    /// A spill disk answers late.
    SpillSlow = "spill disk slow";
    /// A spill disk does not answer.
    SpillHung = "spill disk hung";
    /// A spill disk has no room.
    SpillFull = "spill disk full";
    /// The reads and writes of a spill disk fail.
    SpillFailing = "spill disk failing";
    /// A spill disk confirms writes, but keeps the earlier pages.
    SpillLostWrite = "spill write lost";
    /// A bit of a spill file flips.
    SpillBitFlip = "spill bit flipped";
    /// A machine stays off until somebody starts it.
    MachineOff = "machine off";
    /// A machine loses its data for good.
    DiskLost = "disk lost";
    /// A spill disk stays full, also through restarts.
    SpillStaysFull = "spill disk stays full";
    /// The machines of a region cannot reach each other.
    Firewall = "firewall in a region";
    /// The two regions of a shard cannot reach each other.
    RegionsApart = "regions apart";
    /// All machines of a region are off.
    RegionOff = "region off";
    /// An operator starts old copies of a shard's volumes at other addresses.
    CopyStarted = "copy of volumes started";
    /// An operator ends a tool before it is done.
    ToolInterrupted = "tool interrupted";
    /// An operator takes a step of a procedure again.
    StepRepeated = "step repeated";
    /// An operator takes a step too early or too late.
    StepMisplaced = "step misplaced";
    /// An operator leaves out the rest of a procedure.
    ProcedureAbandoned = "procedure abandoned";
}

/// How often each class of faults was injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultCounts([u64; FaultClass::ALL.len()]);

impl Default for FaultCounts {
    fn default() -> FaultCounts {
        FaultCounts([0; FaultClass::ALL.len()])
    }
}

impl FaultClass {
    /// Returns true if it changes the members, or happens only while they change.
    pub fn is_of_members(self) -> bool {
        (FaultClass::NodeAdded..=FaultClass::DeadPromoted).contains(&self)
    }

    /// Returns true if it strikes the archive's store.
    pub fn is_of_store(self) -> bool {
        (FaultClass::StoreSlow..=FaultClass::StoreShared).contains(&self)
    }

    /// Returns true if it strikes a spill disk.
    pub fn is_of_spill(self) -> bool {
        (FaultClass::SpillSlow..=FaultClass::SpillBitFlip).contains(&self)
    }

    /// Returns true for the outages and the mistakes that only the profile `all` has.
    pub fn is_of_deployment(self) -> bool {
        self >= FaultClass::MachineOff
    }

    /// Returns true if it needs several shards.
    pub fn is_of_shards(self) -> bool {
        (FaultClass::ShardMessageLost..=FaultClass::ShardKept).contains(&self)
    }
}

impl FaultCounts {
    /// Counts one fault.
    pub fn add(&mut self, class: FaultClass) {
        self.0[class as usize] += 1;
    }

    /// Returns the count for a class.
    pub fn of(&self, class: FaultClass) -> u64 {
        self.0[class as usize]
    }

    /// Returns the sum over all classes.
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Adds those of another run.
    pub fn merge(&mut self, other: &FaultCounts) {
        for (mine, theirs) in self.0.iter_mut().zip(other.0) {
            *mine += theirs;
        }
    }
}

/// The beginning of each [`TraceKind::Phase`] that tells a step of the operator.
pub const OPERATOR_PREFIX: &str = "operator: ";

/// An event in the readable trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceEvent {
    /// The number of the event of the run in which it happened.
    pub step: u64,
    /// The simulated time.
    pub at_us: u64,
    /// The event's kind and details.
    pub kind: TraceKind,
}

/// The kinds of trace events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceKind {
    /// A message was sent.
    Sent {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// When it will arrive; `None` if it is lost.
        arrives_us: Option<u64>,
        /// A summary of the message.
        text: String,
    },
    /// A message arrived.
    Arrived {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// A summary of the message.
        text: String,
    },
    /// A node's role or term changed.
    Role {
        /// The node.
        node: NodeId,
        /// The new role.
        role: Role,
        /// The current term.
        term: u64,
    },
    /// A process started.
    Started {
        /// The node.
        node: NodeId,
        /// How often it has been started.
        incarnation: u64,
    },
    /// A process ended.
    Ended {
        /// The node.
        node: NodeId,
        /// The reason.
        text: String,
    },
    /// A write became durable.
    Persisted {
        /// The node.
        node: NodeId,
        /// A summary of the write.
        text: String,
    },
    /// A fault was injected.
    Fault {
        /// Its class.
        class: FaultClass,
        /// The nodes it strikes.
        nodes: Vec<NodeId>,
        /// A description of the fault.
        text: String,
    },
    /// A client asked or was answered.
    Client {
        /// The client.
        client: usize,
        /// The node it talks to.
        node: NodeId,
        /// The request or reply.
        text: String,
    },
    /// The run entered another phase.
    Phase {
        /// A description of the phase.
        text: String,
    },
}
