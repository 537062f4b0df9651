//! The contents of pings: a status report, which serves monitoring only, and the extent of the sender's log.

use bytes::Bytes;
use gateway::report::Deferred;
use management::status::NodeInfo;
use prost::Message as _;
use raft::{LogIndex, NodeId, Raft};

use super::codec::encode_frame;
use super::wire::ReportingPing;
use super::{PeerContext, Peers, Reported};

/// Longer reports are ignored, because the reactor parses each one.
const REPORT_BYTES_MAX: usize = 64 * 1024;

/// The report of a peer's ping. `None` if the ping had no valid one.
pub(super) type PeerReport = Deferred<Option<NodeInfo>>;

impl Peers {
    /// Sets the report that this node's next pings carry.
    pub(crate) fn set_report(&mut self, report: Deferred<String>) {
        self.context.report = report;
    }

    /// Notes how far this node's log is on its disk, for the next pings and greetings.
    pub(crate) fn set_log(&mut self, raft: &Raft) {
        self.context.last_index = Some(raft.durable());
        self.context.kept_index = raft.durable().min(raft.commit());
    }

    /// Returns the address and the reason, if this node has just refused a peer's certificate.
    pub(crate) fn refused_peer(&self, now_us: u64) -> Option<&str> {
        let dialled = self.peers.iter().map(|it| &it.outbound.tls_failures);
        (dialled.chain([&self.tls_failures])).find_map(|it| it.refusal(now_us))
    }

    /// Returns a peer's latest report and the time of its last frame, if it is connected both ways.
    /// The report is `None` if the peer has sent none.
    pub(crate) fn report_of(&self, id: u64) -> Option<(Option<&NodeInfo>, u64)> {
        let node = NodeId(id);
        if self.peers[self.place(node)?].reported != Reported::Connected {
            return None;
        }
        let inbound = self
            .inbound
            .iter()
            .flatten()
            .find(|it| it.node() == Some(node))?;
        Some((Option::as_ref(&inbound.report), inbound.last_heard_us))
    }
}

/// Appends a ping that carries this node's report.
pub(super) fn encode_ping(context: &PeerContext, ping: u64, out: &mut Vec<u8>) {
    let frame = ReportingPing {
        cluster: context.scope.cluster.0,
        group: context.scope.group.0,
        report: Bytes::copy_from_slice(context.report.as_bytes()),
        kept_index: context.kept_index.0,
        ping,
    };
    encode_frame(&frame, out);
}

/// Returns a ping's report and kept index. The report is a copy, so that it does not pin the connection's buffer.
pub(super) fn of_ping(body: Bytes) -> (PeerReport, LogIndex) {
    match ReportingPing::decode(body) {
        Ok(ping) if ping.report.len() <= REPORT_BYTES_MAX => {
            (parsed(ping.report.to_vec()), LogIndex(ping.kept_index))
        }
        _ => (parsed(Vec::new()), LogIndex(0)),
    }
}

/// Returns a report that is parsed when the status first needs it.
pub(super) fn parsed(text: Vec<u8>) -> PeerReport {
    let parse = move || NodeInfo::parse(&String::from_utf8_lossy(&text));
    Deferred::new(Box::new(parse))
}
