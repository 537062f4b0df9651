//! A link that another node has dialled. It brings messages, and takes receipts back.

use std::io;
use std::net::SocketAddr;

use tracing::{debug, warn};

use crate::net::tokens::Source;
use crate::peer::codec::{self, Greeting};
use crate::peer::frame::{FrameError, begin_frame, finish_frame};
use crate::peer::handshake::{Hello, judge_protocol};
use crate::peer::stream::{Fill, Stream, invalid_data};
use crate::peer::{PeerContext, PeerEvent};

use super::{IDLE_US, greeting};

/// The least interval between two receipts.
const RECEIPT_US: u64 = 250_000;

#[derive(Debug)]
pub(super) struct Accepted {
    stream: Stream,
    origin: SocketAddr,
    /// The dialler's peer address.
    address: String,
    heard_us: u64,
    /// The time of the last receipt, and the count of bytes that had arrived by then.
    receipt: (u64, u64),
}

impl Accepted {
    /// Answers the dialler's greeting. The error is the reason for a refusal.
    pub(super) fn new(
        context: &PeerContext,
        (mut stream, origin): (Stream, SocketAddr),
        index: usize,
        hello: &Hello,
        now_us: u64,
    ) -> io::Result<Accepted> {
        let ours = greeting(context);
        if let Err(refused) = judge_protocol(&ours, hello) {
            let error = invalid_data(refused.text.clone());
            codec::encode_greeting(&Greeting::Refused(refused), true, stream.out());
            return stream.flush().and(Err(error));
        }
        let (registry, token) = (context.registry(), Source::AcceptedLink(index).token());
        stream.transport.deregister(registry)?;
        stream.transport.register(registry, token)?;
        codec::encode_greeting(&Greeting::Welcome(ours), true, stream.out());
        stream.flush()?;
        Ok(Accepted {
            receipt: (now_us, stream.received_bytes),
            stream,
            origin,
            address: hello.peer_addr.clone(),
            heard_us: now_us,
        })
    }

    pub(super) fn stream(&mut self) -> &mut Stream {
        &mut self.stream
    }

    /// Reads one turn's input. Returns true if there may be more. An error ends the link.
    pub(super) fn drive(
        &mut self,
        now_us: u64,
        bytes_max: usize,
        scratch: &mut [u8],
        deliver: &mut impl FnMut(Vec<u8>),
    ) -> io::Result<bool> {
        let received_before = self.stream.received_bytes;
        let fill = self.stream.fill(scratch)?;
        if self.stream.received_bytes > received_before {
            self.heard_us = now_us;
        }
        self.stream.reader.set_body_bytes_max(bytes_max);
        while let Some(body) = self.stream.reader.next_body().map_err(invalid_data)? {
            deliver(body.into());
        }
        if fill == Fill::End {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.stream.flush()?;
        Ok(fill == Fill::More)
    }

    /// Returns an event if this turn has brought a part of a frame.
    pub(super) fn sending(&self, now_us: u64) -> Option<PeerEvent> {
        let bytes = self.stream.reader.unfinished_bytes()?;
        (self.heard_us == now_us).then(|| PeerEvent::LinkSending(self.address.clone(), bytes))
    }

    /// Sends a receipt if one is due. Returns false if the link has ended.
    pub(super) fn tick(&mut self, now_us: u64) -> bool {
        let (at_us, count) = self.receipt;
        let is_due = self.stream.received_bytes > count && now_us >= at_us + RECEIPT_US;
        // A dialler that reads nothing gets no further receipts.
        if is_due && self.stream.queued_bytes() == 0 {
            self.receipt = (now_us, self.stream.received_bytes);
            let start = begin_frame(self.stream.out());
            finish_frame(self.stream.out(), start);
            return self.stream.flush().is_ok();
        }
        now_us < self.heard_us + 2 * IDLE_US
    }

    /// Logs the error that has ended the link.
    pub(super) fn report(&self, error: &io::Error, is_sharded: bool) {
        let origin = self.origin;
        match error.get_ref().and_then(|it| it.downcast_ref()) {
            Some(FrameError::TooLarge { bytes, .. }) if is_sharded => warn!(
                %origin, bytes,
                "another shard's message is too large: give all nodes the same max-entry-size"
            ),
            _ => debug!(%origin, %error, "a link from another node has ended"),
        }
    }
}
