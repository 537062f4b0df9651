//! Gets a snapshot from one member, before Raft starts. [`super::supply`] is the other end.

use std::sync::Arc;

use group::LoadedSnapshot;
use kv::Spill;
use snapshot::{Directory, Found, Receiver};
use wal::NeededSnapshot;

use super::channel::{Channel, Stop, TransferError};
use super::receive::{ProgressReporter, file_error, file_id, offered, receive_error, receive_rest};
use super::{ParallelLoader, position};
use crate::GROUP;
use crate::peer::codec::Scope;
use crate::peer::handshake::{Denial, Hello, MemberList, Refused, judge_welcome};
use crate::peer::transfer::Transfer;

/// A member to ask.
pub(crate) struct Supplier<'a> {
    pub(crate) address: &'a str,
    /// This node's greeting to it.
    pub(crate) hello: Hello,
    pub(crate) tls: Option<&'a Arc<rustls::ClientConfig>>,
}

/// The work whose bytes a report of progress counts.
pub(crate) enum FetchStage {
    Receiving,
    Loading,
}

/// The reason why a member gave no snapshot.
pub(crate) enum FetchError {
    /// The member refuses this node.
    Refused(Refused),
    /// The member's snapshot is from after a failover that this node's log has not followed.
    Forked,
    Failed(String),
}

impl From<TransferError> for FetchError {
    fn from(error: TransferError) -> FetchError {
        match error {
            TransferError::Refused(refused) => FetchError::Refused(refused),
            TransferError::GivenUp(text) => FetchError::Failed(text),
            TransferError::Connection(error) => FetchError::Failed(format!("no answer: {error}")),
            other => FetchError::Failed(other.to_string()),
        }
    }
}

/// Receives and loads a snapshot that meets `needed`. It is durable under its final name on return.
pub(crate) fn fetch(
    supplier: &Supplier<'_>,
    needed: NeededSnapshot,
    directory: &Directory,
    spill: &Arc<Spill>,
    mut on_progress: impl FnMut(FetchStage, u64, u64),
) -> Result<(LoadedSnapshot, Found), FetchError> {
    let (ours, stop) = (&supplier.hello, Stop::default());
    let scope = Scope {
        cluster: ours.cluster,
        group: GROUP,
    };
    let mut channel = Channel::connect(supplier.address, supplier.tls, scope, stop.clone())?;
    let welcome = channel.greet(ours)?;
    // This node promises the member nothing, so it need not record the member's run.
    match judge_welcome(
        ours,
        &MemberList::default(),
        ours.remembered,
        ours.target,
        &welcome,
    ) {
        Ok(_) => {}
        Err(Denial::Stop(refused)) => return Err(FetchError::Refused(refused)),
        Err(Denial::Refuse(refused)) => return Err(FetchError::Failed(refused.text)),
    }
    let last = position(needed.term, needed.index);
    channel.send(&Transfer::Holds {
        last,
        bytes: 0,
        checksum: 0,
    })?;
    let id = file_id(scope, &offered(&mut channel)?);
    if needed.is_across_fork(id.term) {
        channel.fail("the peer's log is from before a failover".into());
        return Err(FetchError::Forked);
    }
    if !needed.is_met_by(id.term, id.index) {
        return Err(TransferError::OutOfTurn("an older snapshot").into());
    }

    let mut telling = ProgressReporter::new(&mut channel, &stop);
    let begun =
        Receiver::begin_watched(directory, id, &mut |done, total| telling.hear(done, total));
    let (receiver, mut done) = begun.map_err(|error| file_error(&error))?;
    let received = receive_rest(&mut channel, receiver, |count| {
        done += count;
        on_progress(FetchStage::Receiving, done, id.bytes);
    })?;

    // The whole file is here, so a broken connection no longer matters.
    let mut telling = ProgressReporter::new(&mut channel, &stop);
    let begin = |meta: &_| ParallelLoader::begin_with(meta, spill);
    let loaded = received.load_with(begin, &mut |done, total| {
        telling.hear(done, total);
        on_progress(FetchStage::Loading, done, total);
        true
    });
    let loaded = loaded.map_err(receive_error)?;
    let _ = channel.send(&Transfer::Installed);
    channel.close();
    Ok(loaded)
}
