//! The output of a turn. [`crate::Replica::drain`] fills it, and the shell carries it out.

use gateway::{BackupRequest, ClientId, FullCopy, Gateway, MigrateRequest, Shutdown, Witness};
use group::admission::Refused;
use group::{Applied, Group, Membership, PeerMessage, Snapshot, Write};
use raft::{NodeId, ReadEntries, SendSnapshot};

/// Everything one turn produced. The caller keeps it and passes it in again, so that its vectors
/// are allocated once.
#[derive(Debug, Default)]
pub struct Output {
    /// Messages to send now, in order per peer.
    pub messages: Vec<(NodeId, PeerMessage)>,
    /// Messages to other shards, each with a peer address. Pass them to [`Gateway::link_message`] of the
    /// node there. They may be lost.
    pub links: Vec<(String, Vec<u8>)>,
    /// Log writes, in order. Report each with [`crate::Replica::persisted`] once it is durable.
    pub writes: Vec<Write>,
    /// Entries to read back from the log on disk, answered by [`Group::entries_read`].
    pub entry_reads: Vec<ReadEntries>,
    /// A snapshot to write in the background. Report the result with
    /// [`crate::Replica::snapshot_written`], once it is durable under its final name, or with
    /// [`Group::snapshot_failed`].
    pub snapshot: Option<Snapshot>,
    /// Followers that need the newest snapshot. Report each outcome with
    /// [`Group::snapshot_sent`].
    pub send_snapshots: Vec<SendSnapshot>,
    /// Work in the archive's store. [`Group::archive_done`] answers each request.
    pub archive: Vec<archive::Request>,
    /// Keys to send to other servers. [`Gateway::answer_migration`] answers each request.
    pub migrations: Vec<MigrateRequest>,
    /// Requests for snapshot files. [`Gateway::answer_backup`] answers each.
    pub backups: Vec<BackupRequest>,
    /// Copies to write in the background. Pass each piece to [`Gateway::copy_produced`], and then
    /// call [`Gateway::copy_ended`].
    pub copies: Vec<FullCopy>,
    /// Work on search indexes. Run each job on any thread, and pass it to [`gateway::Node::end_search_job`].
    pub searches: Vec<kv::SearchJob>,
    /// Clients that have output to be written.
    pub flush: Vec<ClientId>,
    /// Clients to disconnect once their output is written.
    pub close: Vec<ClientId>,
    /// Clients whose sockets may be read again after [`Gateway::client_wants_input`] said no.
    pub resumed: Vec<ClientId>,
    /// The members, in the first turn and after each change.
    pub membership: Option<Membership>,
    /// A client asked this node to stop.
    pub shutdown: Option<Shutdown>,
    /// A fatal error. Report it and exit without sending anything more.
    pub fatal: Option<String>,
    /// Proof that this node has lost entries that it acknowledged. It must stop for good, and send nothing more.
    pub outdated: Option<Refused>,
    /// The log positions of this turn's replies, in order. Empty unless [`buggify::ENABLED`].
    pub witnesses: Vec<Witness>,
    /// The steps that this turn has applied. Empty unless [`buggify::ENABLED`].
    pub applied: Vec<Applied>,
}

impl Output {
    /// Takes the messages and orders that a turn has queued.
    pub(crate) fn collect(&mut self, gateway: &mut Gateway, group: &mut Group) {
        group.messages().append(&mut gateway.errands.messages);
        group.take_messages(&mut self.messages);
        group.take_archive_requests(&mut self.archive, &mut self.entry_reads);
        self.outdated = group.take_outdated();
        let orders = gateway.end_turn(group, &mut self.links);
        self.flush.append(&mut orders.flush);
        self.close.append(&mut orders.close);
        self.resumed.append(&mut orders.resumed);
        self.witnesses.append(&mut orders.witnesses);
        let errands = &mut gateway.errands;
        self.backups.append(&mut errands.backups);
        self.migrations.append(&mut errands.migrations.unsent);
        self.applied.append(&mut errands.applied);
        self.shutdown = errands.shutdown.take();
        let fatal = group.fatal().or(group.repair_stop());
        self.fatal = fatal.map(str::to_owned).or(gateway.sharded.fatal.take());
    }

    pub(crate) fn clear(&mut self) {
        self.messages.clear();
        self.links.clear();
        self.writes.clear();
        self.entry_reads.clear();
        self.snapshot = None;
        self.send_snapshots.clear();
        self.archive.clear();
        self.migrations.clear();
        self.backups.clear();
        self.copies.clear();
        self.searches.clear();
        self.flush.clear();
        self.close.clear();
        self.resumed.clear();
        self.membership = None;
        self.shutdown = None;
        self.fatal = None;
        self.outdated = None;
        self.witnesses.clear();
        self.applied.clear();
    }
}
