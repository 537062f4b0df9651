//! CLIENT PAUSE and CLIENT UNPAUSE, which [every node](super::other_nodes) gets unless they end with LOCAL.
//!
//! A paused leader also stops active expiry. A read or write can still expire a key, because all nodes must give the
//! same answer.

use crate::commands::prelude::*;
use crate::connection::blocked::Inquiry;

use super::other_nodes;

const BAD_TIMEOUT: &str = "ERR timeout is not an integer or out of range";

/// Begins `CLIENT PAUSE timeout [WRITE | ALL] [LOCAL]` or `CLIENT UNPAUSE [LOCAL]`.
pub(super) fn begin(node: &mut Node, request: Deferred) {
    let args = request.args();
    let mut error = Vec::new();
    let out = &mut Encoder::new(&mut error, node.connection(request.client).protocol);
    if !apply(node, &args, out) {
        return node.gateway.answer(request, |out| out.raw(&error));
    }
    if is_local(&args) {
        return node.gateway.answer(request, |out| out.ok());
    }
    let inquiry = other_nodes::ask(node, &request, &args, Vec::new(), |_| true);
    match inquiry.unanswered.is_empty() {
        true => finish(node, request, &inquiry),
        false => other_nodes::wait(node, request, inquiry),
    }
}

/// Either command in a transaction, which cannot wait for other nodes.
pub(super) fn in_transaction(
    node: &mut Node,
    client: ClientId,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    if !apply(node, args, out) {
        return;
    }
    match is_local(args) || !other_nodes::exist(node, client) {
        true => out.ok(),
        false => out.error(other_nodes::ONLY_HERE),
    }
}

/// Follows the request of another node. Returns `None` if it is malformed.
pub(super) fn answer_peer(node: &mut Node, args: &[&[u8]]) -> Option<Vec<u8>> {
    apply(node, args, &mut Encoder::discard(resp::Protocol::Resp2)).then(Vec::new)
}

/// Replies once the other nodes have answered, or have had their time.
pub(super) fn finish(node: &mut Node, request: Deferred, inquiry: &Inquiry) {
    let verb = match request.spec.name {
        "pause" => "begun",
        _ => "ended",
    };
    node.gateway
        .answer(request, |out| match inquiry.absent_in_words() {
            None => out.ok(),
            Some(nodes) => out.error(format!(
                "UNCERTAIN the pause has {verb} at all nodes but {nodes}, from which no answer has come; \
                 repeat the command there with LOCAL, or without it at a node before 0.9.0"
            )),
        });
}

/// Begins or ends this node's pause. Returns false after writing an error.
fn apply(node: &mut Node, args: &[&[u8]], out: &mut Encoder<'_>) -> bool {
    let words = &args[..args.len() - usize::from(is_local(args))];
    let outcome = match words[2..] {
        [] if is(args[1], "unpause") => {
            node.gateway.unpause_clients();
            Ok(())
        }
        _ if is(args[1], "unpause") => {
            Err("ERR wrong number of arguments for 'client|unpause' command")
        }
        [] => Err(BAD_TIMEOUT),
        [timeout] => pause(node, timeout, b"all"),
        [timeout, mode] => pause(node, timeout, mode),
        _ => {
            wrong_arguments(out, args);
            return false;
        }
    };
    outcome.map_err(|error| out.error(error)).is_ok()
}

fn pause(node: &mut Node, timeout: &[u8], mode: &[u8]) -> Result<(), &'static str> {
    let writes_only =
        switch(mode, "write", "all").ok_or("ERR CLIENT PAUSE mode must be WRITE or ALL")?;
    let timeout_ms = integer(timeout).ok_or(BAD_TIMEOUT)?;
    let timeout_ms = u64::try_from(timeout_ms).map_err(|_| "ERR timeout is negative")?;
    node.gateway.pause_clients(timeout_ms, writes_only);
    Ok(())
}

fn is_local(args: &[&[u8]]) -> bool {
    args[2..].last().is_some_and(|word| is(word, "local"))
}
