//! Feature levels.
//!
//! A feature level is a version of the rules for applying log entries. All replicas must apply an
//! entry by the same rules, or their states differ. During a rolling upgrade the nodes run
//! different releases, so a new release does not use its new rules at once. The cluster's level is
//! stored in the log: the bootstrap record sets the first one, and a special entry raises it. Every
//! replica switches to the new rules when it applies that entry.
//!
//! # Raising the level
//! The leader raises the level by itself once every member, learners included, is connected and has
//! reported in its handshake that it supports a higher level. A member that is offline might come
//! back with an old release. It therefore holds the level back until it returns or is removed.
//! (etcd's `monitorVersions` and CockroachDB's automatic finalization follow the same rule.)
//!
//! The level never falls, because entries written under it keep their meaning. Until it is raised,
//! every node can go back to the previous release. Operators who want to keep that option set
//! `feature-level-hold` or `feature-level-max`.
//!
//! A shard that waits for its enrolment rises only to the level of its cluster, so a new one begins at
//! the floor.
//!
//! # The floor
//! A node serves only from [`levels::OLDEST_SERVED`] on, so the code that serves knows two levels. Older data replays by
//! its own rules. Until a node has applied the floor, it sends no batch, runs no read, and ignores other shards.
//! The leader raises the level to the floor with a majority, whatever the operator holds. Otherwise one absent member,
//! or the hold that the package sets, would keep old data from ever serving.
//!
//! # Programs that are too old
//! A program that does not support the cluster's level must not apply entries, acknowledge them or
//! vote. It is refused when it joins, when it starts on a data directory at that level, and when it
//! connects to a peer at that level. If it receives an entry that raises the level beyond what it
//! supports, it stops before it writes the entry. A program that does not know the floor is refused
//! at any level.

use bytes::Bytes;
use raft::NodeId;

use crate::entry::command::{MalformedCommand, Reader};

/// The version of an entry that raises the level.
const VERSION: u8 = 1;

/// The range of feature levels that a program supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureLevels {
    pub least: u32,
    pub newest: u32,
}

impl FeatureLevels {
    /// The levels that this release supports.
    pub const OF_THIS_RELEASE: FeatureLevels = FeatureLevels {
        least: 1,
        newest: kv::FEATURE_LEVEL,
    };

    /// Returns an error if this program does not support `level`. Level 0 is always accepted: it
    /// means that the log has no level yet.
    pub fn check(self, level: u32) -> Result<(), FeatureLevelError> {
        let FeatureLevels { least, newest } = self;
        match level {
            0 => Ok(()),
            level if level > newest => Err(FeatureLevelError::Newer { level, newest }),
            level if level < least => Err(FeatureLevelError::Older { level, least }),
            _ => Ok(()),
        }
    }

    /// Names a level with its release, as in "level 8 (release 0.6.0)".
    pub fn name(level: u64) -> String {
        match FeatureLevels::release(level) {
            Some(release) => format!("level {level} (release {release})"),
            None => format!("level {level}"),
        }
    }

    /// Returns the first release that has a level, unless that is later than this one.
    pub fn release(level: u64) -> Option<&'static str> {
        let place = usize::try_from(level.checked_sub(1)?).ok()?;
        levels::RELEASES.get(place).copied()
    }

    /// Returns the lowest level at which this program serves. Only a test that poses as an old release has a lower
    /// one than [`levels::OLDEST_SERVED`].
    #[inline]
    pub fn floor(self) -> u32 {
        self.newest.min(levels::OLDEST_SERVED)
    }

    /// Returns the first level of a new cluster: the newest that is not above `max`, but at least the floor.
    /// A `max` of 0 means no limit.
    pub(crate) fn first_level(self, max: u32) -> u32 {
        limit(max).clamp(self.floor(), self.newest)
    }
}

/// The reason why this program cannot run at a cluster's feature level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FeatureLevelError {
    /// The cluster's level is newer than this program.
    #[error(
        "this cluster runs at feature level {level}, this program knows {newest}: install a newer Quorate"
    )]
    Newer { level: u32, newest: u32 },
    /// The cluster's level is older than this program supports.
    #[error(
        "this cluster runs at feature level {level}, this program needs {least}: run the previous release \
         on all nodes until the level has risen"
    )]
    Older { level: u32, least: u32 },
    /// The entry that raises the level uses a later release's encoding.
    #[error(
        "a change of the feature level is written in version {0}, this program knows {VERSION}: install a \
         newer Quorate"
    )]
    Encoding(u8),
    /// The entry that raises the level is damaged.
    #[error("a change of the feature level is malformed at byte {at}")]
    Malformed { at: usize },
}

impl From<MalformedCommand> for FeatureLevelError {
    fn from(error: MalformedCommand) -> Self {
        FeatureLevelError::Malformed { at: error.at }
    }
}

/// The payload of an entry that raises the level: `u8 version | u32 level`, little-endian.
pub(crate) fn encode(level: u32) -> Bytes {
    let mut out = vec![VERSION];
    out.extend_from_slice(&level.to_le_bytes());
    Bytes::from(out)
}

/// Decodes a payload written by [`encode`].
pub(crate) fn decode(payload: &[u8]) -> Result<u32, FeatureLevelError> {
    let mut reader = Reader::new(payload);
    match reader.u8()? {
        VERSION => {}
        newer => return Err(FeatureLevelError::Encoding(newer)),
    }
    let level = reader.u32()?;
    reader.finish()?;
    Ok(level)
}

/// Returns the highest level that all members support, if it is above `level`. A member's `None`
/// means that its level is unknown. `max` is the operator's limit, or 0.
pub(crate) fn next_level(
    level: u32,
    max: u32,
    members: impl IntoIterator<Item = Option<u32>>,
) -> Option<u32> {
    let known = members.into_iter().map(Option::unwrap_or_default);
    let next = known.min()?.min(limit(max));
    (next > level).then_some(next)
}

/// A member's release and level, for explaining why a command is refused.
pub struct MemberLevel<'a> {
    pub id: NodeId,
    /// The release that it runs.
    pub version: &'a str,
    /// The highest level that it knows; `None` while it is not connected.
    pub known: Option<u32>,
}

/// Explains why the cluster has not reached the level `needed`. `max` is this node's limit, or 0.
pub fn waits_for<'a>(
    needed: u32,
    max: u32,
    members: impl IntoIterator<Item = MemberLevel<'a>>,
) -> String {
    let holds_back = |member: MemberLevel<'_>| match member.known {
        None => Some(format!("node {} is away", member.id.0)),
        Some(known) if known < needed => Some(format!(
            "node {} runs an older one ({})",
            member.id.0, member.version
        )),
        Some(_) => None,
    };
    let reasons: Vec<String> = members.into_iter().filter_map(holds_back).collect();
    match reasons.is_empty() {
        true if limit(max) < needed => format!(
            "feature-level-max {max} holds it back, CONFIG SET feature-level-max 0 on every node lets it rise"
        ),
        true => "it rises by itself when all nodes run this release".to_owned(),
        false => format!(
            "it rises by itself when all nodes run this release; {}",
            reasons.join(", ")
        ),
    }
}

fn limit(max: u32) -> u32 {
    match max {
        0 => u32::MAX,
        max => max,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_rises_to_what_all_members_know_and_the_operator_allows() {
        let next = |level, max, members: &[Option<u32>]| next_level(level, max, members.to_vec());
        assert_eq!(next(1, 0, &[Some(2), Some(2), Some(2)]), Some(2));
        assert_eq!(next(1, 0, &[Some(4), Some(3), Some(5)]), Some(3));
        assert_eq!(next(1, 0, &[Some(2), Some(1), Some(2)]), None);
        assert_eq!(next(1, 0, &[Some(2), None, Some(2)]), None, "one is away");
        assert_eq!(next(1, 1, &[Some(2), Some(2)]), None, "held back");
        assert_eq!(next(1, 2, &[Some(3), Some(3)]), Some(2));
        assert_eq!(next(3, 2, &[Some(3), Some(3)]), None, "it never falls");
        assert_eq!(next(3, 0, &[Some(2)]), None);
        assert_eq!(next(1, 0, &[]), None);
    }

    #[test]
    fn a_refused_command_is_told_what_the_cluster_waits_for() {
        let told = |max, known: [Option<u32>; 3]| {
            let members = (1..).zip(known).map(|(id, known)| MemberLevel {
                id: NodeId(id),
                version: "0.1.0",
                known,
            });
            waits_for(2, max, members)
        };
        let rises = "it rises by itself when all nodes run this release";
        assert_eq!(told(0, [Some(2); 3]), rises);
        assert_eq!(
            told(1, [Some(2), Some(1), None]),
            format!("{rises}; node 2 runs an older one (0.1.0), node 3 is away")
        );
        assert!(told(1, [Some(2); 3]).starts_with("feature-level-max 1 holds it back"));
    }

    #[test]
    fn a_level_is_known_between_two_bounds_and_otherwise_named_with_what_to_do() {
        let levels = FeatureLevels {
            least: 2,
            newest: 3,
        };
        assert_eq!(levels.check(0), Ok(()));
        assert_eq!(levels.check(2), Ok(()));
        assert_eq!(levels.check(3), Ok(()));
        let newer = levels.check(4).expect_err("too new").to_string();
        assert_eq!(
            newer,
            "this cluster runs at feature level 4, this program knows 3: install a newer Quorate"
        );
        let older = levels.check(1).expect_err("too old").to_string();
        assert!(older.contains("needs 2"), "{older}");
    }

    #[test]
    fn a_new_cluster_begins_between_the_floor_and_the_newest_level() {
        let levels = FeatureLevels {
            least: 1,
            newest: 12,
        };
        let first = [0, 4, 10, 11, 99].map(|max| levels.first_level(max));
        assert_eq!(first, [12, 10, 10, 11, 12]);
    }

    #[test]
    fn an_entry_reads_back_as_it_was_written_and_nothing_else_is_one() {
        let bytes = encode(7);
        assert_eq!(decode(&bytes), Ok(7));
        for length in 0..bytes.len() {
            let outcome = decode(&bytes[..length]);
            assert!(matches!(outcome, Err(FeatureLevelError::Malformed { .. })));
        }
        assert!(decode(&[&bytes[..], &[0]].concat()).is_err());
        assert_eq!(decode(&[2]), Err(FeatureLevelError::Encoding(2)));
    }
}
