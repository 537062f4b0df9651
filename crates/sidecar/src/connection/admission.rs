//! Applies a node's limits to a client that has not logged in.
//!
//! Only a node knows if a client needs a login, and its replies show that. So a connection begins with the small
//! limits. If a request exceeds them before such a reply has come, the parsing waits while the sidecar asks the node.

use resp::{Limits, ProtocolError, RequestParser};

use super::Connection;
use super::restore::is_passing;
use crate::context::Context;
use crate::frames;
use crate::request::{Class, Effect, Request};

/// A request without effect that needs a login.
pub(super) const LOGIN_CHECK: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Returns true if a request would be valid after a login.
pub(super) fn needs_login(error: ProtocolError) -> bool {
    matches!(
        error,
        ProtocolError::UnauthenticatedBulkLength | ProtocolError::UnauthenticatedMultibulkLength
    )
}

impl Connection {
    /// Stops the parsing, until a reply shows whether the next request is too large.
    #[cold]
    pub(super) fn check_login(&mut self, error: ProtocolError, context: &Context) {
        (self.parser, self.takes_requests) = (RequestParser::new(), false);
        self.requests.push_back(Request {
            length: 0,
            class: Class::Harmless,
            effect: Effect::LoginCheck(error),
            number: 0,
            arrived_us: context.now_us,
            blocks: false,
            is_narrow: false,
            is_queued: false,
            pops: false,
            is_silent: false,
            is_repeated: false,
            has_bounced: false,
        });
    }

    /// Drops the check, which is the first request, and lets the parsing go on.
    pub(super) fn end_login_check(&mut self, context: &mut Context) {
        (self.state.is_admitted, self.takes_requests) = (true, true);
        self.end_request(b"", context);
    }

    /// Learns from a reply to a client that is not admitted yet. Returns true if it has answered a check.
    #[cold]
    pub(super) fn take_early_reply(&mut self, frame: &[u8], context: &mut Context) -> bool {
        let code = frames::error_code(frame);
        let Effect::LoginCheck(error) = self.requests[0].effect else {
            // A node gives most other errors to strangers too.
            self.state.is_admitted = matches!(code, None | Some(b"NOPERM" | b"OOM" | b"WRONGTYPE"));
            return false;
        };
        match code {
            Some(b"NOAUTH") => {
                self.requests[0].effect = Effect::Malformed(error);
                self.answer_locally(context);
            }
            Some(code) if code != b"BUSY" && is_passing(frame) => {
                let error = frames::error_text(frame);
                self.give_up(&format!("the node cannot serve: {error}"), context);
            }
            _ => self.end_login_check(context),
        }
        true
    }

    #[inline]
    pub(super) fn limits(&self) -> Limits {
        match self.state.is_admitted {
            true => Limits::AUTHENTICATED,
            false => Limits::UNAUTHENTICATED,
        }
    }
}
