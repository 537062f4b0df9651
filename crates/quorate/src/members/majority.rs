//! Checks that a cluster can have a leader, before a command waits long for one.
//!
//! The nodes' own connections count, because this machine may not reach every client port.

use std::{
    collections::BTreeSet,
    sync::mpsc::{Sender, channel},
    thread,
    time::Instant,
};

use procedures::{admin::Members, members::POLL_INTERVAL};
use resp::Value;
use server::config::Address;

use crate::{
    client::{CONNECT_TIMEOUT, ClientError, Connection},
    failure::Failure,
    login::Login,
};

/// A node's reply to QUORATE MEMBERS.
type Reply = (Address, Result<Value, ClientError>);

/// Asks all nodes at once, and returns the first that reaches a majority of the voters. Returns the
/// first seed if a node refuses to tell: the command itself may be allowed, or gets a better error.
pub(super) fn find_node(seeds: &[Address], login: &Login) -> Result<Address, Failure> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let (sender, replies) = channel();
    let (mut known, mut named) = (BTreeSet::new(), seeds.to_vec());
    let mut shortfall = None;
    let mut silence = ClientError::TimedOut {
        address: seeds[0].clone(),
        within: CONNECT_TIMEOUT,
    };
    while let Some(left) = deadline.checked_duration_since(Instant::now()) {
        for address in named.drain(..).filter(|it| known.insert(it.clone())) {
            keep_asking(address, login.clone(), sender.clone());
        }
        match replies.recv_timeout(left) {
            Ok((address, Ok(reply))) => {
                let Some(members) = Members::parse(&reply) else {
                    return Ok(seeds[0].clone());
                };
                shortfall = describe_shortfall(&members);
                if shortfall.is_none() {
                    return Ok(address);
                }
                named.extend(members.members.into_iter().filter_map(|it| it.client_addr));
            }
            Ok((_, Err(error))) if error.is_of_the_login() => return Ok(seeds[0].clone()),
            Ok((address, Err(error))) if address == seeds[0] => silence = error,
            Ok(_) | Err(_) => {}
        }
    }
    Err(Failure::running(shortfall.unwrap_or(silence.to_string())))
}

/// Asks a node in a thread until nobody listens.
fn keep_asking(address: Address, login: Login, replies: Sender<Reply>) {
    thread::spawn(move || {
        loop {
            let reply = Connection::open(&address, &login, CONNECT_TIMEOUT)
                .and_then(|mut node| node.call(&["QUORATE", "MEMBERS"], CONNECT_TIMEOUT));
            if replies.send((address.clone(), reply)).is_err() {
                return;
            }
            thread::sleep(POLL_INTERVAL);
        }
    });
}

/// Returns the error if a node reaches too few voters.
fn describe_shortfall(view: &Members) -> Option<String> {
    let voters = view.members.iter().filter(|member| member.is_voter);
    let (count, alive) = (
        voters.clone().count(),
        voters.filter(|it| it.is_alive).count(),
    );
    // A replacement lists both the old and the new voter, but each majority counts only one.
    let needed = count.checked_sub(usize::from(view.is_changing))? / 2 + 1;
    (count > 0 && alive < needed).then(|| {
        format!(
            "no quorum, nothing was changed: node {} reaches {alive} of {count} voters; start the \
             nodes that `quorate status` names",
            view.node
        )
    })
}
