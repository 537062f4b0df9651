//! The work that a node does for its cluster, and that no client has asked for.
//!
//! A duty reads the group, and writes to the [`Outbox`] or to peers. It cannot see a connection.
//!
//! | module | job |
//! |---|---|
//! | `configured/` | writes the cluster's settings from the leader's configuration into the log |
//! | `eviction` | reports reads, and writes the leader's victims |
//! | `defrag` | decides when the node compacts its memory |
//! | `passwords` | keeps `masterauth` out of the log |
//! | `upgrade` | limits the feature level |

mod configured;
mod defrag;
mod eviction;
mod passwords;
mod restored;
mod upgrade;

use group::{Config, Group, Now};
use kv::{CommandId, MemoryRoom, Relief};

use crate::outbox::Outbox;

use self::configured::Configured;
use self::defrag::Defragmenter;
use self::eviction::VictimWriter;
use self::passwords::SourcePasswords;
use self::upgrade::Upgrade;

pub(crate) use self::configured::Review;
pub use self::restored::kept_bytes_max;

/// The command that changes settings of the cluster.
pub(crate) const QUORATE_SET: CommandId = CommandId(760);

/// The state of a node's duties. None of it is replicated.
#[derive(Debug)]
pub struct Duties {
    pub configured: Configured,
    pub defrag: Defragmenter,
    pub passwords: SourcePasswords,
    pub(crate) upgrade: Upgrade,
    pub(crate) victims: VictimWriter,
    /// The number of the last batch that carries the members' free memory.
    room_sequence: u64,
}

impl Duties {
    pub(crate) fn new(config: &Config, now: Now, upgraded_ms: Option<u64>) -> Self {
        Duties {
            configured: Configured::new(config.cluster_settings.clone()),
            defrag: Defragmenter::default(),
            passwords: SourcePasswords::new(config, now),
            upgrade: Upgrade {
                since_ms: upgraded_ms.unwrap_or(now.wall_ms),
            },
            victims: VictimWriter::default(),
            room_sequence: 0,
        }
    }

    /// As the leader, writes a changed room and relief into the log, unless the last ones are still on their way.
    pub(crate) fn write_memory_orders(
        &mut self,
        group: &Group,
        outbox: &mut Outbox,
        room: Option<MemoryRoom>,
        is_paused: bool,
    ) {
        // A lower limit would evict during CLIENT PAUSE.
        let relief = group.changed_relief().filter(|_| !is_paused);
        if outbox.is_under_way(self.room_sequence) || group.consensus().disk_full {
            return;
        }
        let room = room.map(|it| group.store().room_args(it));
        let orders = [
            relief.map(Relief::to_args),
            room,
            group.changed_spill_room(),
        ];
        for args in orders.iter().flatten() {
            self.room_sequence = outbox.next_sequence();
            outbox.push_own(QUORATE_SET, args.iter().map(Vec::as_slice));
        }
    }
}
