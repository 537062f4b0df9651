//! Records the runs of peers on disk.

use wal::{KnownPeers, PeerRun};

use super::handshake::{Denial, Hello, RefusalReason, Refused};

/// Durably records a peer's new run before admitting it.
///
/// This blocks the reactor on the disk, once for each start of a peer. The record must be durable
/// before the reply, or this node could admit an older run after a power loss. Blocking also keeps
/// concurrent handshakes from overtaking each other.
///
/// On a full disk the peer is refused, with that reason.
pub(super) fn remember(
    known: &mut KnownPeers,
    ours: &Hello,
    run: Option<PeerRun>,
) -> Result<(), Denial> {
    let Some(run) = run else {
        return Ok(());
    };
    known.record(run).map_err(|error| {
        Denial::Refuse(Refused {
            reason: RefusalReason::NotRecorded,
            text: format!(
                "node {} cannot record that it has met node {}, so it refuses the connection: {error}",
                ours.node.0, run.node
            ),
        })
    })
}
