//! Keeps the replies to the steps of a deferred command, which runs them in its client's name.

use kv::export::Payload;
use resp::{Encoder, Protocol};

use crate::errors;

use super::{Connection, ReplyMode};

type Captured = (Vec<Vec<u8>>, Vec<Option<Payload>>);

/// The replies that a deferred command waits for.
#[derive(Debug)]
pub(crate) struct Capture {
    replies: Vec<Vec<u8>>,
    /// For each reply, the large value that it has left out.
    payloads: Vec<Option<Payload>>,
    /// That of the current reply.
    pub(crate) payload: Option<Payload>,
    /// The size of the replies.
    bytes: usize,
    expected_count: usize,
    /// The bytes that further replies may take.
    bytes_left: usize,
    /// The client's own mode, which must not silence these replies.
    reply_mode: ReplyMode,
}

impl Capture {
    /// Takes the reply at `start` out of a client's output. An error replaces one that exceeds the limit.
    #[cold]
    pub(crate) fn take_reply(&mut self, out: &mut Vec<u8>, start: usize) {
        let mut reply = match start {
            0 => std::mem::take(out),
            _ => out.split_off(start),
        };
        match self.bytes_left.checked_sub(reply.len()) {
            Some(left) => self.bytes_left = left,
            None => {
                reply = Vec::new();
                Encoder::new(&mut reply, Protocol::Resp2).error(errors::reply_too_large(false));
            }
        }
        self.bytes += reply.len();
        self.replies.push(reply);
        self.payloads.push(self.payload.take());
    }

    pub(crate) fn byte_count(&self) -> usize {
        self.bytes
    }
}

impl Connection {
    /// Keeps the next `count` replies from the client.
    pub(crate) fn begin_capture(&mut self, count: usize, bytes_max: usize) {
        self.capture = Some(Box::new(Capture {
            replies: Vec::new(),
            payloads: Vec::new(),
            payload: None,
            bytes: 0,
            expected_count: count,
            bytes_left: bytes_max,
            reply_mode: std::mem::take(&mut self.reply_mode),
        }));
    }

    /// Returns those replies and their payloads once all are there.
    pub(crate) fn take_captured(&mut self) -> Option<Captured> {
        let capture = self
            .capture
            .take_if(|it| it.replies.len() == it.expected_count)?;
        self.reply_mode = capture.reply_mode;
        Some((capture.replies, capture.payloads))
    }
}
