//! The copy that a replica gets first: an RDB file within the frame of Redis's replication.

use std::ops::ControlFlow;

use kv::export::{Contents, Export, Sink, Survey, Target};
use tracing::{info, warn};

use super::origin::{Fetch, Origin};
use super::{Handshake, Recording};
use crate::client::ClientId;

/// The only reason for which a pass over this node's own state fails.
const VIEW_REVOKED: &str = "this node ran short of memory for the values that changed during the \
    copy, or had to load a snapshot; try again with fewer writes, more memory, or free disk space \
    for a temporary file";

/// A state that a client has asked for. The shell calls [`FullCopy::write_fetching`] on another thread, and
/// passes the pieces back.
#[derive(Debug)]
pub struct FullCopy {
    pub(super) client: ClientId,
    pub(super) address: String,
    pub(super) origin: Origin,
    pub(super) contents: Contents,
    pub(super) format: Format,
    /// The text before and after the file. Without it, the length comes first.
    pub(super) end_mark: Option<String>,
}

/// The rule that selects a copy's target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// The data decides, because the file may be loaded anywhere.
    Widest,
    /// The replica decides. It gets no copy if it would lose an expiry.
    Required(Target),
    /// The operator has decided, and accepts the loss.
    Chosen(Target),
}

impl FullCopy {
    pub fn client(&self) -> ClientId {
        self.client
    }

    /// Returns the client's address, for the log.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Like [`FullCopy::write_fetching`], for a shell that cannot fetch. It refuses a copy of all shards.
    pub fn write(self, sink: Sink<'_>) -> ControlFlow<()> {
        self.write_fetching(sink, &mut || {
            Err("this program reads no other shard".to_owned())
        })
    }

    /// Produces the bytes for the client. Breaks if the sink breaks, if a shard fails, or after the sink has
    /// taken an error reply. An empty piece only asks whether the client is still there.
    ///
    /// `fetch` waits for the next result of [`Gateway::take_copy_input`](crate::Gateway::take_copy_input).
    pub fn write_fetching(
        self,
        sink: Sink<'_>,
        fetch: &mut dyn FnMut() -> Result<Vec<u8>, String>,
    ) -> ControlFlow<()> {
        self.write_buffered(sink, fetch, &mut || ControlFlow::Continue(()))
    }

    /// Like [`FullCopy::write_fetching`], for a sink that keeps bytes back. `flush` sends those, after
    /// the frozen state has been dropped.
    pub fn write_buffered(
        self,
        sink: Sink<'_>,
        fetch: &mut dyn FnMut() -> Result<Vec<u8>, String>,
        flush: &mut dyn FnMut() -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let (survey, target, head) = match self.prepare(sink, fetch) {
            Ok(prepared) => prepared?,
            Err(error) => return refuse(&self.address, &error, sink),
        };
        let (client, readers) = (self.address, target.readers());
        let index = match &self.origin {
            Origin::Own(frozen) => Some(frozen.applied()),
            Origin::Shards(..) => None,
        };
        // Until the first piece, an error can still take the place of the file.
        let mut head = Some(head);
        let mut after_head = |piece: &[u8]| {
            if let Some(head) = head.take_if(|_| !piece.is_empty()) {
                sink(head.as_bytes())?;
            }
            sink(piece)
        };
        let is_own = index.is_some();
        let keys = match write_file(&survey, target, self.origin, &mut after_head, fetch) {
            Ok(keys) => keys?,
            Err(reason) if head.is_some() => {
                return refuse(&client, &unsent(is_own, &reason), sink);
            }
            Err(reason) => {
                // The client misses the end of the file, and so reports a failure.
                let reason = if is_own { VIEW_REVOKED } else { &reason };
                warn!(client, "an RDB file is cut off, because {reason}");
                return ControlFlow::Break(());
            }
        };
        sink(self.end_mark.unwrap_or_default().as_bytes())?;
        drop(survey);
        flush()?;
        info!(client, keys, index, "sent an RDB file for {readers}");
        ControlFlow::Continue(())
    }

    /// Makes the passes before the first byte, and returns the text before the file. The error is the reply.
    fn prepare(
        &self,
        sink: Sink<'_>,
        fetch: Fetch<'_>,
    ) -> Result<ControlFlow<(), (Survey, Target, String)>, String> {
        let is_own = matches!(self.origin, Origin::Own(_));
        let survey = self.origin.survey(self.contents, fetch);
        let survey = survey.map_err(|reason| unsent(is_own, &reason))?;
        let target = self.target(&survey).map_err(|it| format!("ERR {it}"))?;
        if let Some(mark) = &self.end_mark {
            return Ok(ControlFlow::Continue((
                survey,
                target,
                format!("$EOF:{mark}\r\n"),
            )));
        }
        let mut length = 0;
        let mut measure = |piece: &[u8]| {
            length += piece.len();
            sink(&[])
        };
        let measured = write_file(&survey, target, self.origin.clone(), &mut measure, fetch);
        let measured = measured.map_err(|reason| unsent(is_own, &reason))?;
        Ok(measured.map_continue(|_| (survey, target, format!("${length}\r\n"))))
    }

    /// Selects the target, and logs what it cannot hold. The error is the reason to send no copy.
    fn target(&self, survey: &Survey) -> Result<Target, String> {
        let target = match self.format {
            Format::Widest => survey.widest_target(),
            Format::Required(target) | Format::Chosen(target) => target,
        };
        let (client, name) = (&self.address, target.name());
        match (survey.lost_field_expiries(target), self.format) {
            (None, _) => {}
            (Some(hashes), Format::Chosen(_)) => warn!(
                client,
                "the fields of {hashes} lose their expiries, because rdb-target is {name}"
            ),
            (Some(hashes), _) => {
                return Err(format!(
                    "no copy was sent: the fields of {hashes} have expiries, which {name} cannot \
                     hold; CONFIG SET rdb-target to redis-7.4 or valkey-9 if all replicas of this \
                     node are that new, or to {name} to drop the expiries"
                ));
            }
        }
        for (keys, value, module) in [
            (survey.json_documents(), "JSON", "a JSON module"),
            (survey.bloom_filters(), "a Bloom filter", "RedisBloom"),
        ] {
            match (keys, self.format.has_modules()) {
                (None, _) => {}
                (Some(keys), true) => warn!(
                    client,
                    "the copy has {value} in {keys}, so only a server with {module} can load it"
                ),
                (Some(keys), false) => {
                    return Err(format!(
                        "no copy was sent: there is {value} in {keys}, which only a server with \
                         {module} can load; CONFIG SET rdb-target to {name} if all replicas of \
                         this node have the module"
                    ));
                }
            }
        }
        if let Some(indexes) = survey.lost_search_indexes() {
            warn!(client, "the copy lacks {indexes}; it has only the keys");
        }
        if let Some(streams) = survey.lost_producers() {
            warn!(
                client,
                "the copy lacks the ids of XADD IDMP in {streams}, which {name} cannot hold"
            );
        }
        if let Some(streams) = survey.lost_active_times(target) {
            info!(
                client,
                "the consumers of {streams} lose their inactive times, which {name} cannot hold"
            );
        }
        Ok(target)
    }
}

fn write_file(
    survey: &Survey,
    target: Target,
    origin: Origin,
    sink: Sink<'_>,
    fetch: Fetch<'_>,
) -> Result<ControlFlow<(), u64>, String> {
    let mut export = Export::new(survey, target, &mut *sink);
    Ok(match origin.export(&mut export, fetch)? {
        ControlFlow::Continue(()) => export.finish(),
        ControlFlow::Break(()) => ControlFlow::Break(()),
    })
}

/// Logs an error, and sends it in place of the file.
fn refuse(client: &str, error: &str, sink: Sink<'_>) -> ControlFlow<()> {
    let reason = error.split_once(' ').map_or("", |(_, reason)| reason);
    warn!(client, "{reason}");
    sink(format!("-{error}\r\n").as_bytes())?;
    ControlFlow::Break(())
}

/// Returns the reply for a failed pass over this node's own state, or over those of all shards.
fn unsent(is_own: bool, reason: &str) -> String {
    match is_own {
        true => format!("OOM no copy was sent: {VIEW_REVOKED}"),
        false => incomplete(reason),
    }
}

/// Returns the reply to a client whose copy would lack a shard.
pub(super) fn incomplete(reason: &str) -> String {
    format!(
        "CLUSTERDOWN no copy was sent: it needs all shards at once, but {reason}; try again, or see \
         \"quorate status\""
    )
}

impl Format {
    /// Applies the setting `rdb-target`, or else the client's word. A replica that names no version
    /// counts as Redis 7.0, because it would drop its data before it finds that it cannot load a file.
    pub(super) fn choose(handshake: &Handshake, chosen: Option<Target>) -> Format {
        match (chosen, handshake.target) {
            (Some(target), _) => Format::Chosen(target),
            (None, Some(target)) => Format::Required(target),
            (None, None) if handshake.is_copy_only => Format::Widest,
            (None, None) => Format::Required(Target::Redis70),
        }
    }

    /// Returns true if the client gets JSON documents and Bloom filters. No replica names its modules,
    /// and one that lacks one drops its data and then fails to load the copy. Redis 8 comes with both.
    pub(super) fn has_modules(self) -> bool {
        !matches!(self, Format::Required(target) if target != Target::Redis74)
    }

    /// Returns the changes that a replica of this format can take.
    pub(super) fn recording(self) -> Recording {
        let has_field_times = match self {
            Format::Widest => false,
            Format::Required(target) | Format::Chosen(target) => target.has_field_expiries(),
        };
        Recording { has_field_times }
    }

    /// Fits the copy to the changes that follow it. Returns false if the replica cannot take them.
    pub(super) fn follow(&mut self, recording: Recording) -> bool {
        // Expiries that no change keeps up to date would remove the wrong fields.
        if self.recording().has_field_times && !recording.has_field_times {
            *self = Format::Required(Target::Redis72);
        }
        self.recording() == recording
    }
}

#[cfg(test)]
mod tests {
    use kv_testing::support::Replica;

    use super::*;

    /// Writes a copy whose view is revoked at that call of the sink, or at once. Returns the client's bytes.
    fn revoked_at(call: usize, end_mark: Option<&str>) -> String {
        let mut node = Replica::new();
        for number in 0..2_000 {
            node.run(&format!(
                "SET key:{number} {}",
                format!("{number:x}-").repeat(200)
            ));
        }
        let frozen = node.store.freeze();
        let (lease, mut bytes, mut count) = (frozen.lease(), Vec::new(), 0);
        let copy = FullCopy {
            client: crate::client::NOBODY,
            address: String::new(),
            origin: Origin::Own(frozen),
            contents: Contents::ALL,
            format: Format::Widest,
            end_mark: end_mark.map(str::to_owned),
        };
        if call == 0 {
            lease.revoke();
        }
        let written = copy.write(&mut |piece| {
            count += 1;
            if count == call {
                lease.revoke();
            }
            bytes.extend_from_slice(piece);
            ControlFlow::Continue(())
        });
        assert!(written.is_break());
        String::from_utf8_lossy(&bytes).into_owned()
    }

    #[test]
    fn a_revoked_view_gives_an_error_before_the_first_byte_and_no_end_mark_after_it() {
        let error = format!("-OOM no copy was sent: {VIEW_REVOKED}\r\n");
        assert_eq!(revoked_at(0, Some("MARK")), error);
        // Without an end mark, the first calls belong to the pass that measures the length.
        assert_eq!(revoked_at(1, None), error);
        let begun = revoked_at(1, Some("MARK"));
        assert!(begun.starts_with("$EOF:MARK\r\nREDIS") && !begun.ends_with("MARK"));
    }
}
