//! Runs subscription commands at the prompt.

use std::time::Duration;

use resp::encode_request;

use super::{line::Command, output::Format, session::Session};
use crate::{client::ClientError, failure::Failure};

/// Subscribes and prints messages until Ctrl-C. If the node dies, resubscribes at another and warns
/// that messages may have been missed.
pub(super) fn run(session: &mut Session, command: &Command) -> Result<(), Failure> {
    if session.style().format == Format::Terminal {
        session.notice("reading messages, Ctrl-C to stop");
    }
    let ended = session.interruptible(|session, interrupted| {
        loop {
            if let Err(error) = session.connect() {
                let text = session.unreachable_text(&error);
                return session.print_failure(&text);
            }
            let mut request = Vec::new();
            encode_request(&mut request, command);
            let mut failure = None;
            if let Some(connection) = session.cluster_mut().connection() {
                failure = connection.send(&request).err();
            }
            while failure.is_none() {
                let Some(connection) = session.cluster_mut().connection() else {
                    break;
                };
                match connection.receive(None, Some(interrupted)) {
                    Ok(value) => {
                        let is_error = value.as_error().is_some();
                        session.print_value(&value)?;
                        std::io::Write::flush(&mut std::io::stdout())?;
                        if is_error {
                            return Ok(());
                        }
                    }
                    Err(error) => failure = Some(error),
                }
            }
            match failure {
                Some(ClientError::Interrupted) => return Ok(()),
                Some(error) => {
                    session.lose_connection(&format!("{error}; messages may have been missed"));
                }
                None => {}
            }
        }
    });
    // A connection that has subscriptions takes no other commands in RESP2.
    session.cluster_mut().close();
    if session.style().format == Format::Terminal {
        // Reconnect so the prompt can show an address. On failure, the next command tries again.
        let _ = session.cluster_mut().connect(Duration::ZERO);
    }
    ended
}
