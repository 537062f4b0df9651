//! `quorate serve --join`: asks a cluster for the id of a new node.

use group::entry::features::FeatureLevels;
use wal::Charter;

use crate::admin::{Admin, charter::answered};
use crate::{outcome::Failure, regions};

/// A node that has no data yet.
#[derive(Clone, Copy, Debug)]
pub struct Newcomer<'a> {
    pub peer_addr: &'a str,
    /// Empty without the setting `region`.
    pub region: &'a str,
    /// The lost member whose place it takes.
    pub replace: Option<u64>,
    pub is_learner: bool,
    pub levels: FeatureLevels,
}

/// Completes a charter that has only its token. A repetition with that token gets the same id.
pub fn run(admin: &mut Admin, node: &Newcomer, charter: Charter) -> Result<Charter, Failure> {
    let token = format!("{:016x}", charter.token);
    let mut request = vec!["QUORATE", "JOIN", node.peer_addr, &token];
    let replaced = node.replace.map(|id| id.to_string());
    if let Some(replaced) = &replaced {
        request.extend(["REPLACE", replaced]);
    }
    if node.is_learner {
        request.push("LEARNER");
    }
    let levels = [node.levels.least, node.levels.newest].map(|level| level.to_string());
    request.extend(["LEVELS", &levels[0], &levels[1]]);
    if !node.region.is_empty() {
        regions::check_join(admin, node.region)?;
    } else if !node.is_learner {
        regions::check_join_without_region(admin)?;
    }
    let reply = admin.ask(&request, true)?;
    answered(&reply, charter, node.peer_addr).ok_or_else(|| {
        Failure::running(format!(
            "{} sent an unexpected reply: check which release it runs",
            admin.seed()
        ))
    })
}
