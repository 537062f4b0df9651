//! The runs in which `canaries --quick` looks for each mistake.
//!
//! Most seeds cannot expose a given mistake: they have no full disk, say, or no waiting client. The
//! quick form skips them. It names conditions instead of seeds, because any change of the product
//! changes the run of a seed.

use buggify::{Canary, Point};

use crate::features::Feature::*;
use crate::report::FaultClass as F;
use crate::world::condition::Condition::{self, *};

/// Runs in which nodes are killed during blocking pops, and replay those pops afterwards.
const KILLED_CONSUMERS: &[Condition] = &[
    Consumers,
    BusyClients,
    SlowNetwork,
    LongLogs,
    Every(3, F::Crash),
    Without(F::CrashAll),
];

/// Runs in which the log that the archive lacks outgrows its bound.
const OVERFULL_HOLDS: &[Condition] = &[
    ShortHold,
    ShortLogs,
    BusyClients,
    Every(5, F::StoreAbsent),
    Without(F::Buggify),
];

/// Runs in which shards fail over while slots move.
const MOVING_FAILOVERS: &[Condition] = &[
    Has(Shards),
    Has(Moves),
    Has(Regions),
    Has(Failover),
    Lacks(Loans),
    Lacks(Held),
    Lacks(Eviction),
    Lacks(Spilling),
];

/// Runs with shards in which nothing holds the moves up, so there are many.
const STEADY_MOVES: &[Condition] = &[
    CalmShards,
    Without(F::StruckInMove),
    Without(F::ShardsCut),
    Without(F::ShardDown),
    Without(F::ShardLost),
    Without(F::ShardRestored),
    Without(F::ShardSkewed),
];

/// Runs with shards in which clients wait at the slots that move, and no node fails.
const WAITING_CLIENTS: &[Condition] = &[
    CalmShards,
    Consumers,
    Without(F::StruckInMove),
    Without(F::ShardDown),
    Without(F::ShardLost),
    Without(F::ShardRestored),
];

/// Runs with shards whose leaders often fail in a move.
const STRUCK_MOVES: &[Condition] = &[
    CalmShards,
    With(F::StruckInMove),
    Without(F::ShardLost),
    Without(F::ShardRestored),
];

/// Runs with many moves, in which messages between shards often arrive again.
const DOUBLED_MESSAGES: &[Condition] = &[
    CalmShards,
    With(F::ShardMessageDoubled),
    Without(F::ShardsCut),
    Without(F::ShardLost),
    Without(F::ShardRestored),
];

/// The same, with clients that leave elements behind.
const DOUBLED_NOTICES: &[Condition] = &[
    CalmShards,
    Consumers,
    With(F::ShardMessageDoubled),
    Without(F::ShardSkewed),
    Without(F::ShardLost),
    Without(F::ShardRestored),
];

/// Runs with many short loans, in which no node or shard fails.
const STEADY_LOANS: &[Condition] = &[
    CalmLoans,
    RarePath(Point::LoanEndsEarly),
    Without(F::StruckInMove),
    Without(F::ShardDown),
    Without(F::ShardLost),
    Without(F::ShardRestored),
];

/// Runs with many loans, in which messages between shards are often lost.
const LOSSY_LOANS: &[Condition] = &[
    CalmLoans,
    With(F::ShardMessageLost),
    Without(F::ShardLost),
    Without(F::ShardRestored),
];

/// Runs with many loans between shards whose clocks differ.
const SKEWED_LOANS: &[Condition] = &[
    CalmLoans,
    With(F::ShardSkewed),
    Without(F::ShardLost),
    Without(F::ShardRestored),
];

/// A selection of runs in which a mistake is likely to show.
#[derive(Clone, Copy, Debug)]
pub struct Focus {
    pub conditions: &'static [Condition],
    /// The longest time for which faults are injected.
    pub duration_us: u64,
    /// The property that must break. `None` accepts any.
    property: Option<&'static str>,
}

impl Focus {
    /// Selects every run, at full length.
    pub const NONE: Focus = Focus {
        conditions: &[],
        duration_us: u64::MAX,
        property: None,
    };

    pub fn of(canary: Canary) -> Focus {
        match canary {
            Canary::LearnerRefusesVote => Focus::new(
                30,
                &[
                    Nodes(3),
                    Every(3, F::NodeAdded),
                    RarePath(Point::ResignUnasked),
                ],
            ),
            Canary::StandbyHoldsLease | Canary::DemotionEndsBound => Focus::new(10, &[Has(Leases)]),
            Canary::AdditionOverflows | Canary::CacheMiscounted => {
                Focus::new(5, &[]).caught_by("panic")
            }
            Canary::MoveFinishesEarly => Focus::new(30, MOVING_FAILOVERS).caught_by("wait"),
            _ if canary.row() == 102 => Focus::new(10, &[]),
            _ if canary.row() == 101 => Focus::of_spilling(canary),
            _ if matches!(canary.row(), 98..=100) => Focus::of_distance(canary),
            Canary::LowerTermLeaderIgnored | Canary::LiveLeaderDeposed => {
                Focus::new(1, &[Nodes(5), FixedMembers, Without(F::Buggify)])
            }
            Canary::TransferBeforeMatch
            | Canary::ProposeDuringTransfer
            | Canary::TransferNeverEnds => Focus::new(
                30,
                &[
                    Nodes(3),
                    RarePath(Point::ResignUnasked),
                    ManyPackets(F::Loss),
                ],
            ),
            Canary::StoppingNodeTakesOver => Focus::new(
                30,
                &[
                    Nodes(3),
                    Every(8, F::GracefulStop),
                    ManyPackets(F::Duplicate),
                ],
            )
            .caught_by("stopping_leaders"),
            Canary::HungDiskLeads | Canary::LargeAppendResent => {
                Focus::new(1, &[Nodes(3), LongLogs])
            }
            Canary::SilentPeerBlocksOthers | Canary::LostAppendNotRepaired => {
                Focus::new(10, &[Nodes(3), ManyPackets(F::Loss), Without(F::Buggify)])
            }
            Canary::ReadRequestsShareAName
            | Canary::ReadAtOwnCommit
            | Canary::ReadBeforeApplied => Focus::new(
                20,
                &[
                    Nodes(3),
                    ManyPackets(F::Duplicate),
                    BusyClients,
                    SlowNetwork,
                ],
            ),
            Canary::SkewCountsAsDowntime => {
                Focus::new(30, &[Every(10, F::ClockJump), Without(F::ClockDrift)])
                    .caught_by("time_to_live")
            }
            Canary::WipedNodeTakenBack => {
                Focus::new(20, &[Nodes(3), FixedMembers, Every(8, F::WipedDisk)])
                    .caught_by("one_history")
            }
            Canary::SecondClusterFounded => Focus::new(
                30,
                &[Nodes(3), Every(8, F::Unmounted), Every(2, F::NodeAdded)],
            )
            .caught_by("one_history"),
            Canary::SnapshotProgressStuck => Focus::new(
                20,
                &[
                    With(F::FailedTransfer),
                    ShortLogs,
                    Every(3, F::LearnerAdded),
                    Without(F::Buggify),
                ],
            )
            .caught_by("liveness"),
            Canary::ChangeBeforeOwnTermCommit
            | Canary::TwoChangesAtOnce
            | Canary::RemovedLeaderCountsItself
            | Canary::PeerDroppedBeforeCommit
            | Canary::LearnerCounts => Focus::new(
                20,
                &[Nodes(5), Every(3, F::TwoAdmins), Every(3, F::LeaderRemoved)],
            ),
            Canary::AutoLeaveForgotten => Focus::new(
                30,
                &[
                    With(F::KilledInJoint),
                    Every(3, F::MemberReplaced),
                    SlowNetwork,
                    Nodes(3),
                    Without(F::Buggify),
                ],
            )
            .caught_by("liveness"),
            Canary::SnapshotKeepsOldConf => Focus::new(20, &[ShortLogs, Every(3, F::NodeAdded)]),
            Canary::SnapshotRollsBack => Focus::new(
                30,
                &[
                    Nodes(5),
                    FixedMembers,
                    RarePath(Point::SnapshotUnasked),
                    RarePath(Point::ResignUnasked),
                    RarePath(Point::SnapshotSentUnneeded),
                ],
            ),
            Canary::RepairCutsBeforeSnapshot | Canary::RepairKeepsDamagedSegment => {
                Focus::new(20, &[Nodes(1), FixedMembers, Every(8, F::BitFlip)])
            }
            Canary::RepairWaitsForFollowers => {
                Focus::new(40, &[Every(8, F::BitFlip), Every(5, F::StoreAbsent)])
            }
            Canary::DamagedLogBegunAnew => Focus::new(
                20,
                &[Nodes(3), FixedMembers, Every(8, F::BitFlip), LargeValues],
            ),
            Canary::RepairCutsLog
            | Canary::RepairDropsMatchingTail
            | Canary::RepairTakesShortSnapshot
            | Canary::RepairKeepsOtherTail
            | Canary::RepairGuessesVote => {
                Focus::new(20, &[FixedMembers, Every(8, F::BitFlip), ShortLogs])
            }
            Canary::DamageCutAsTornTail => Focus::new(
                20,
                &[
                    Nodes(3),
                    FixedMembers,
                    Every(8, F::BitFlip),
                    RarePath(Point::ResignUnasked),
                ],
            ),
            Canary::TornTailRefused => {
                Focus::new(20, &[Every(3, F::CrashInDisk), LargeValues]).caught_by("wal_recovery")
            }
            Canary::ChecksumNotCompared => Focus::new(
                20,
                &[
                    Nodes(3),
                    FixedMembers,
                    Every(3, F::BitFlip),
                    LargeValues,
                    BusyClients,
                ],
            ),
            Canary::LimitForEachTurn => Focus::new(
                30,
                &[Nodes(3), RarePath(Point::LongCommandPaused), BusyClients],
            ),
            Canary::OrderByHistory => {
                Focus::new(30, &[Nodes(3), Keys(b'S'), ShortLogs, Every(8, F::Crash)])
            }
            Canary::PickByLocalState => Focus::new(20, &[Nodes(3), Keys(b'U'), BusyClients]),
            Canary::FullDiskIgnored => Focus::new(
                20,
                &[
                    Every(8, F::DiskFull),
                    RarePath(Point::SegmentFullEarly),
                    BusyClients,
                ],
            ),
            Canary::CursorSkipsAfterSplit => Focus::new(30, &[Keys(b'S'), BusyClients]),
            Canary::UnclaimedElementLost => {
                Focus::new(20, &[Consumers, LeavingClients, SlowNetwork]).caught_by("nothing lost")
            }
            Canary::ReceiptIgnored => Focus::new(20, KILLED_CONSUMERS).caught_by("nothing lost"),
            Canary::ReplyWithoutReceipt | Canary::PopReturnedAgain => {
                Focus::new(20, KILLED_CONSUMERS).caught_by("nothing twice")
            }
            Canary::DeliveredElementReturned | Canary::NewestWaitServed | Canary::WaitEndsEarly => {
                Focus::new(10, &[Consumers])
            }
            Canary::ChargeDependsOnNode => Focus::new(30, &[Nodes(3), FewSteps, BusyClients]),
            Canary::UndoForgetsKey | Canary::UndoKeepsNewKey => {
                Focus::new(20, &[FewSteps, FewBytes, BusyClients])
            }
            Canary::StoppedWritePublishes => {
                Focus::new(20, &[FewSteps, FewBytes, BusyClients]).caught_by("published order")
            }
            Canary::FullStoreGrows | Canary::FullStoreRefusesDeletion => {
                Focus::new(20, &[Maxmemory, BusyClients]).caught_by("maxmemory")
            }
            Canary::UndoneWriteFed => {
                Focus::new(20, &[Has(Feeds), FewSteps, BusyClients]).caught_by("feed")
            }
            Canary::EvictionNotFed => {
                Focus::new(30, &[Has(Feeds), Has(Eviction), BusyClients]).caught_by("feed")
            }
            Canary::ExpiryNotFed | Canary::FeedEndsUnitEarly | Canary::FeedTrimsTooMuch => {
                Focus::new(10, &[Has(Feeds)]).caught_by("feed")
            }
            Canary::FlushDropsFeed => Focus::new(20, &[Has(Feeds)]),
            Canary::SnapshotForgetsFeeds => {
                Focus::new(20, &[Has(Feeds), ShortLogs, Every(8, F::Crash)])
            }
            Canary::UncommittedEntryArchived => {
                Focus::new(10, &[Has(Archive), Nodes(3), SlowNetwork, BusyClients])
                    .caught_by("archive_objects")
            }
            Canary::FailedUploadCounts => {
                Focus::new(20, &[Every(5, F::StoreFull)]).caught_by("archive_status")
            }
            Canary::TimelineSkipsHole => Focus::new(20, OVERFULL_HOLDS).caught_by("archive_status"),
            Canary::ListedTimelineIgnored => {
                Focus::new(20, &[Has(Archive), Every(3, F::CrashAll)]).caught_by("archive_gap")
            }
            Canary::FollowerDropsUnarchivedLog => Focus::new(
                10,
                &[Has(Archive), Nodes(3), ShortLogs, Without(F::Buggify)],
            )
            .caught_by("archive_log"),
            Canary::ArchiveHoldsLogWithoutBound => {
                Focus::new(20, OVERFULL_HOLDS).caught_by("archive_log")
            }
            Canary::BaseSnapshotExpires => {
                Focus::new(20, &[ShortKeep]).caught_by("archive_retention")
            }
            Canary::ForeignObjectExpires => Focus::new(20, &[ShortKeep, Every(5, F::StoreShared)])
                .caught_by("archive_retention"),
            Canary::OverlapReplayedAgain => Focus::new(20, &[Has(Archive), ShortLogs]),
            Canary::RestoreCutsLate => {
                Focus::new(20, &[Has(Archive), Nodes(3), ShortLogs]).caught_by("archive_restore")
            }
            Canary::UndoNotIndexed
            | Canary::BuildLosesWrite
            | Canary::QueryOvertakesChanges
            | Canary::ExpiredDocumentFound => {
                Focus::new(20, &[Has(Indexes), BusyClients]).caught_by("search")
            }
            Canary::ReadyWithoutProgress
            | Canary::ReadyWithoutCommits
            | Canary::ElectionEndsReadiness
            | Canary::HungVoterCounts
            | Canary::CutOffNodeKeepsWaiters => {
                Focus::new(1, &[Nodes(3), FixedMembers, Without(F::Buggify)]).caught_by("readiness")
            }
            _ => Focus::among_shards(canary),
        }
    }

    fn among_shards(canary: Canary) -> Focus {
        let (conditions, property): (&[Condition], _) = match canary {
            Canary::AbortAfterDepart | Canary::DueRangeDropped => (STRUCK_MOVES, None),
            Canary::FinishBeforeOpen => (&[CalmShards], Some("one owner")),
            Canary::ClosedShardOpensItself => (
                &[CalmShards, With(F::ShardRestored), Without(F::ShardLost)],
                Some("one owner"),
            ),
            Canary::RoundMissesDeletion
            | Canary::RoundMissesHiddenChange
            | Canary::ArrivalLosesExpiry => (STEADY_MOVES, Some("hand-over")),
            Canary::OldPieceCounts => (DOUBLED_MESSAGES, None),
            Canary::NoticeAppliedTwice => (DOUBLED_NOTICES, Some("queues")),
            Canary::OpenIgnoresTime | Canary::FinishIgnoresTime => {
                (&[With(F::ShardSkewed)], Some("log time of a move"))
            }
            Canary::ReadRoutedOnArrival => (STEADY_MOVES, Some("linearizable")),
            Canary::WriteRoutedOnArrival => (STEADY_MOVES, None),
            Canary::WatchSurvivesMove => (STEADY_MOVES, Some("watch")),
            Canary::TransitKeysCounted => (STEADY_MOVES, Some("whole keyspace")),
            Canary::DepartKeepsParcel | Canary::LateReturnStaysBehind => {
                (WAITING_CLIENTS, Some("queues"))
            }
            Canary::DepartKeepsWaits => (STEADY_MOVES, Some("liveness")),
            Canary::ListenerResumesLate => (&[CalmShards, With(F::ShardMessageLost)], None),
            Canary::UsersAnsweredEarly => (&[With(F::ShardsCut)], Some("users")),
            Canary::FeedOvertakesMove => (
                &[CalmShards, Has(Feeds), With(F::ShardMessageLost)],
                Some("feed"),
            ),
            Canary::RelayRepeatsWrite => (STRUCK_MOVES, None),
            Canary::ReplyKeptOnlyAtIntake => (STRUCK_MOVES, Some("pauses")),
            Canary::RelayedBatchIgnoresEpoch => (STEADY_MOVES, None),
            Canary::RelayKeepsPop => (WAITING_CLIENTS, Some("queues")),
            Canary::RelaySkipsMovingRange => (STEADY_MOVES, Some("whole keyspace")),
            Canary::DepartedMoveNotResumed => (STRUCK_MOVES, Some("liveness")),
            Canary::HomeServesAbsentLoan | Canary::RangeDepartsWithLoans => {
                (STEADY_LOANS, Some("one server"))
            }
            Canary::JointReadUnconfirmed
            | Canary::ReadNotConfirmed
            | Canary::ConfirmationOverlooksAbsentKey => (
                &[
                    CalmLoans,
                    With(F::ShardsCut),
                    Without(F::ShardLost),
                    Without(F::ShardRestored),
                ],
                None,
            ),
            Canary::PieceTakenTwice | Canary::PieceDroppedUnconfirmed => (LOSSY_LOANS, None),
            Canary::LoanLosesExpiry => (STEADY_LOANS, Some("hand-over")),
            Canary::TakeIgnoresTime => (SKEWED_LOANS, Some("log time of a loan")),
            Canary::ConfirmIgnoresTime => (SKEWED_LOANS, Some("bank at a cut")),
            Canary::MissKeepsWrite | Canary::CommandPassesMiss => (STEADY_LOANS, None),
            Canary::WatchSurvivesLoan => (STEADY_LOANS, Some("linearizable")),
            Canary::LendKeepsParcel => (STEADY_LOANS, Some("queues")),
            Canary::LendKeepsWaits | Canary::ReturnKeepsWaits | Canary::IdleLoansStay => {
                (STEADY_LOANS, Some("liveness"))
            }
            Canary::JourneyAddsNoWeight | Canary::BacklogHasNoWeight => (
                &[CalmLoans, Backlogs, Without(F::ShardLost)],
                Some("settling"),
            ),
            Canary::ChangedCopyIsRead => (&[CalmLoans, With(F::ShardDown)], None),
            Canary::FlushMissesLoans => (&[CalmLoans, FinalFlush], Some("whole keyspace")),
            Canary::RelaySkipsLentKeys | Canary::ListedKeysNotChecked => {
                (STEADY_LOANS, Some("whole keyspace"))
            }
            Canary::LoanOvertakesFeed => (
                &[CalmLoans, Has(Feeds), With(F::ShardMessageLost)],
                Some("feed"),
            ),
            Canary::NewHomeIgnoresLoans => (
                &[CalmLoans, With(F::ShardRestored), With(F::StruckInMove)],
                None,
            ),
            Canary::ArrivalNotIndexed
            | Canary::BorrowedKeySearched
            | Canary::LentKeyNotSearched => (
                &[
                    CalmLoans,
                    Has(Indexes),
                    Without(F::ShardLost),
                    Without(F::ShardRestored),
                ],
                Some("search"),
            ),
            Canary::RelayStaysAtStalledNode => (STEADY_MOVES, Some("readiness")),
            _ => return Focus::NONE,
        };
        Focus {
            conditions,
            property,
            ..Focus::NONE
        }
    }

    /// Returns the focus for a mistake of leases, priorities, or commits by followers.
    fn of_distance(canary: Canary) -> Focus {
        const LEASES: Condition = Has(Leases);
        let conditions: &[Condition] = match canary {
            Canary::AnnouncedBeforeSync
            | Canary::FollowerCommitsUnsynced
            | Canary::ReadIgnoresAnnounced => &[Nodes(3), FarMembers, Lacks(Leases), BusyClients],
            Canary::LearnerCommits => &[Nodes(5), FarMembers, Lacks(Leases), BusyClients],
            Canary::AnnouncedBesideLeases => &[Nodes(3), FarMembers, LEASES, BusyClients],
            Canary::DeclineIgnored => &[Nodes(3), FarMembers, Lacks(Leases), Without(F::Buggify)],
            Canary::HandoverIgnoresPriority => &[Nodes(5), Priorities, Without(F::Buggify)],
            Canary::NewLeaderIgnoresLeases | Canary::HandoverReleasesHolder => {
                &[LEASES, Nodes(5), RarePath(Point::ResignUnasked)]
            }
            Canary::LeaseWithoutQuorum | Canary::LeaseSurvivesTerm => {
                &[LEASES, RarePath(Point::ResignUnasked), ManyPackets(F::Loss)]
            }
            Canary::LeaseCountsFromGrant => &[LEASES, With(F::LongDelay), BusyClients],
            Canary::NewLeaderForgetsLearners | Canary::LeaseSurvivesChange => &[
                LEASES,
                Every(3, F::NodeAdded),
                RarePath(Point::ResignUnasked),
            ],
            Canary::CompactionEndsBound => &[LEASES, BusyClients, ShortLogs],
            Canary::ResetReleasesLease => &[LEASES, BusyClients, With(F::CorruptFrame)],
            Canary::ClockStopsInPause => &[LEASES, BusyClients, Every(3, F::Pause)],
            _ => &[LEASES, SlowNetwork, BusyClients],
        };
        Focus::new(30, conditions)
    }

    fn of_spilling(canary: Canary) -> Focus {
        let at_end = |property| {
            Focus::new(1, &[Has(Spilling), Nodes(3), Without(F::Buggify)]).caught_by(property)
        };
        match canary {
            Canary::RealReadsCharged | Canary::GateTakesSteps => {
                Focus::new(20, &[Has(Spilling), Nodes(3), FewSteps, BusyClients])
            }
            Canary::FailedReadOnlyUnwinds => {
                Focus::new(20, &[Has(Spilling), Every(8, F::SpillFailing)])
                    .caught_by("spill damage")
            }
            Canary::WaitingReadOvertaken | Canary::RepackingRestoresOldValue => {
                Focus::new(20, &[Has(Spilling), BusyClients, Every(8, F::SpillSlow)])
            }
            Canary::BaleNotChecked => Focus::new(20, &[Has(Spilling), Every(8, F::SpillLostWrite)])
                .caught_by("spill damage"),
            Canary::PagesFreedEarly | Canary::PagesKept => at_end("spill pages"),
            Canary::FetchCountsAsBusy => at_end("spill health"),
            Canary::DeletionFetches | Canary::ServedWaitSkipsGate => at_end("spill reads"),
            Canary::ApplyOutrunsWriter | Canary::ReaderKeepsBales => at_end("spill memory"),
            _ => Focus::new(20, &[Has(Spilling), Nodes(3), BusyClients]),
        }
    }

    /// Returns true if a violation of this property counts as a catch.
    pub fn accepts(&self, property: &str) -> bool {
        self.property.is_none_or(|expected| expected == property)
    }

    fn new(seconds: u64, conditions: &'static [Condition]) -> Focus {
        Focus {
            conditions,
            duration_us: seconds * 1_000_000,
            property: None,
        }
    }

    fn caught_by(self, property: &'static str) -> Focus {
        Focus {
            property: Some(property),
            ..self
        }
    }
}
