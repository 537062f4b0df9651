//! Keeps a node that lists only itself from founding its cluster a second time.
//!
//! Such a node has nobody to ask, and the members that it has gained may be down or cut off.
//!
//! | the node | is held back by |
//! |---|---|
//! | has a peer address that other machines reach | the need for `serve --found`, because its whole machine may be new |
//! | has a loopback address, so all members share its machine | the note of growth beside its data directory |
//! | was installed by `quorate join`, which is a one-time command too | that note, and the one that `quorate invite` leaves beside its settings |

use super::{Start, StartOptions};
use crate::config::Config;
use crate::data_dir::growth::growth_note;
use crate::error::ServeError;

/// Checks the start that a node without data has chosen, after no other node has answered.
///
/// # Errors
/// Fails if the node may belong to a larger cluster.
pub fn check_lone_start(
    config: &Config,
    options: &StartOptions,
    start: Start,
) -> Result<(), ServeError> {
    // The archive keeps a restore of `restore-from` from happening twice.
    if !config.founds_alone() || start == Start::RestorePoint {
        return Ok(());
    }
    let dir = config.data_dir.display();
    let advice = "mount or restore the data; if it is lost, replace this node at another member";
    let places = std::iter::once(&config.data_dir).chain(&options.installed_settings);
    if let Some(note) = places.map(|it| growth_note(it)).find(|it| it.exists()) {
        return Err(ServeError::NotFounded(format!(
            "{dir} holds no data, but this node's cluster has other members, so nothing was started: \
             {advice}; to found a new cluster, delete {}",
            note.display()
        )));
    }
    // A template with `join`, such as the chart's, cannot run a command only once.
    let is_allowed =
        options.is_founding || options.installed_settings.is_some() || options.may_join;
    let is_reachable = config.serves_peers() && !config.reached_at().is_loopback();
    match start == Start::Serve && is_reachable && !is_allowed {
        true => Err(ServeError::NotFounded(format!(
            "{dir} holds no data, and other machines may hold this node's cluster, so nothing was \
             started: for a new cluster, run this command once with --found; otherwise {advice}"
        ))),
        false => Ok(()),
    }
}
