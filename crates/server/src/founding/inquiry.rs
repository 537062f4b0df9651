//! Lets a tool ask a node's peer port which cluster it belongs to. The question changes nothing.

use std::fmt::Display;

use group::founding::Answer;

use crate::config::Config;
use crate::net::tls_failures;
use crate::peer::question::Connection;
use crate::ports::tls;

/// The reason why a peer port gave no answer.
#[derive(Debug)]
pub struct Unanswered {
    /// True if one side has refused the other's certificate.
    pub is_refusal: bool,
    pub reason: String,
}

/// Asks a peer address as a node with these settings, and without data, would.
///
/// # Errors
/// Fails if the node does not answer within a few seconds, or if TLS fails.
pub fn ask_peer(config: &Config, address: &str) -> Result<Answer, Unanswered> {
    let tls = tls::peer_port(config).map_err(failed)?;
    let question = super::question(config).map_err(failed)?;
    let client = tls.as_ref().and_then(|tls| tls.client.as_ref());
    let answer = Connection::dial(address, client).and_then(|mut it| it.ask(question));
    answer.map_err(|error| match tls_failures::reason(&error) {
        Some(reason) => Unanswered {
            is_refusal: true,
            reason,
        },
        None => failed(error),
    })
}

fn failed(error: impl Display) -> Unanswered {
    Unanswered {
        is_refusal: false,
        reason: error.to_string(),
    }
}
