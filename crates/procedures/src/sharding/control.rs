//! Finds the shard that takes a change of the shards, and talks to its nodes.

use std::time::Duration;

use management::config::Address;

use super::view::{FIRST, Shard, View};
use crate::console::{CONNECT_TIMEOUT, CallError, Console};
use crate::{admin::Admin, outcome::Failure};

/// The time for which a shard may give no answer while a command watches it.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(100);

/// A client of one shard.
pub struct Control<'a> {
    /// The client addresses of its nodes, with the one in use first. Invariant: not empty.
    addresses: Vec<Address>,
    pub(super) console: &'a dyn Console,
}

impl<'a> Control<'a> {
    /// Finds the first shard from any node. With `replaces_first`, finds another shard that runs.
    pub fn find(
        seeds: &[Address],
        console: &'a dyn Console,
        replaces_first: bool,
    ) -> Result<Self, Failure> {
        let (mut known, mut problem) = (seeds.to_vec(), None);
        let mut position = 0;
        while let Some(address) = known.get(position).cloned() {
            position += 1;
            let view = match ask_view(&address, console) {
                Ok(view) => view,
                Err(failure @ Failure::Usage(_)) => return Err(failure),
                Err(failure) => {
                    problem.get_or_insert(failure);
                    continue;
                }
            };
            if takes_change(&view, replaces_first) {
                let addresses = vec![address];
                let mut control = Control { addresses, console };
                control.learn(&view);
                return Ok(control);
            }
            problem = Some(Failure::running(why_not(&address, &view, replaces_first)));
            // A restored shard still lists the nodes of the backup's cluster, which may be running.
            let shards = view.shards.iter().filter(|_| view.is_enrolled);
            let wanted = shards.filter(|shard| (shard.number == FIRST) != replaces_first);
            add_new(&mut known, wanted.flat_map(|shard| &shard.addresses));
        }
        Err(problem.expect("there is at least one seed"))
    }

    /// Sends QUORATE SHARD with these arguments, and returns the shard's number.
    pub fn change(&self, args: &[&str]) -> Result<u32, Failure> {
        let mut admin = Admin::new(self.addresses.clone(), self.console);
        let reply = admin.ask(&[&["QUORATE", "SHARD"], args].concat(), true)?;
        let number = reply.as_integer().and_then(|it| it.try_into().ok());
        number.ok_or_else(|| {
            Failure::running(
                "the node sent an unexpected reply; check the result with `quorate status`",
            )
        })
    }

    /// Returns the view of a node, preferably of one that hears its leader.
    pub fn view(&mut self) -> Result<View, Failure> {
        let started = self.console.now();
        loop {
            let mut result = Err(Failure::running("no node answers"));
            for _ in 0..self.addresses.len() {
                match ask_view(&self.addresses[0], self.console) {
                    Ok(view) if view.is_fresh() => {
                        self.learn(&view);
                        return Ok(view);
                    }
                    other => result = result.or(other),
                }
                self.addresses.rotate_left(1);
            }
            if result.is_ok() || self.console.now() - started > PATIENCE {
                return result;
            }
            self.console.sleep(PAUSE);
        }
    }

    /// Returns true if a shard's leader says that it is closed. It learns of its slots a moment late.
    pub(super) fn is_closed(&self, shard: &Shard) -> bool {
        let leader = shard.addresses.first();
        leader.is_some_and(|it| ask_view(it, self.console).is_ok_and(|view| view.is_closed()))
    }

    /// Returns the view of one node of any shard, if it answers.
    pub(super) fn view_of(&self, address: &Address) -> Option<View> {
        ask_view(address, self.console).ok()
    }

    fn learn(&mut self, view: &View) {
        let own = view.shard(view.own).filter(|_| view.is_enrolled);
        add_new(&mut self.addresses, own.iter().flat_map(|it| &it.addresses));
    }
}

/// Asks one node for its view. A wrong login is a [`Failure::Usage`].
pub fn ask_view(address: &Address, console: &dyn Console) -> Result<View, Failure> {
    await_view(address, console, CONNECT_TIMEOUT)
}

/// Like [`ask_view`], with a timeout for the reply. A node that has just started answers once it has replayed its log.
pub(crate) fn await_view(
    address: &Address,
    console: &dyn Console,
    timeout: Duration,
) -> Result<View, Failure> {
    let request = ["QUORATE", "SHARD", "STATUS"];
    let reply = (console.exchange(address, &request, CONNECT_TIMEOUT, timeout))
        .map_err(CallError::into_cause)
        .map_err(|error| match error.is_of_the_login() {
            true => Failure::usage(error),
            false => Failure::running(error),
        })?;
    View::parse(&reply).ok_or_else(|| {
        let error = String::from_utf8_lossy(reply.as_error().unwrap_or_default());
        match error.split(' ').next() {
            Some("NOAUTH") => {
                Failure::usage(format!("{address} needs a password: give --pass-file"))
            }
            _ if error.is_empty() || error.contains("unknown") => {
                Failure::running(format!("{address} knows no shards: upgrade all its nodes"))
            }
            _ => Failure::running(format!("{address}: {error}")),
        }
    })
}

/// Returns true if the node that has this view should get the request.
fn takes_change(view: &View, replaces_first: bool) -> bool {
    let is_first = view.own == FIRST && (view.is_open() || view.is_closed());
    match replaces_first {
        _ if !view.is_sharded() => true,
        false => is_first,
        // A closed first shard that enrolled itself would begin a cluster of its own.
        true if is_first => view.shards.len() == 1 || (view.is_closed() && view.is_enrolled),
        true => view.is_open(),
    }
}

fn why_not(address: &Address, view: &View, replaces_first: bool) -> String {
    let advice = match (replaces_first, view.is_enrolled) {
        (true, true) => "no node of an open shard other than the first answers".to_owned(),
        (true, false) => format!(
            "{address} belongs to a closed shard: give --cluster a node of a shard that runs; after a \
             restore of all shards, enrol only the others"
        ),
        (false, true) => {
            "no node of the first shard answers: start it, or replace it with --replace 1"
                .to_owned()
        }
        (false, false) => format!(
            "{address} belongs to a shard that is not added yet: give --cluster a node of the first shard"
        ),
    };
    format!("{advice}. Nothing was changed")
}

fn add_new<'a>(known: &mut Vec<Address>, named: impl Iterator<Item = &'a Address>) {
    for address in named {
        if !known.contains(address) {
            known.push(address.clone());
        }
    }
}
