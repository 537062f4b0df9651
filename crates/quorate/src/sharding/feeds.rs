//! Keeps the first `add-shard` from dividing a change feed in silence.

use procedures::admin::{Admin, text};
use server::config::Address;

use crate::{client::Info, failure::Failure, login::Login};

/// Fails if the cluster has a feed, and its feature level gives each shard a stream of its own.
pub(super) fn refuse_if_split(seeds: &[Address], login: &Login) -> Result<(), Failure> {
    let mut admin = Admin::new(seeds.to_vec(), login);
    let mut ask = |request: &[&str]| {
        admin.ask(request, true).map_err(|reason| {
            Failure::usage(format!(
                "cannot look for change feeds: {reason}. --force skips this check. Nothing was changed"
            ))
        })
    };
    let info = Info::of(&ask(&["INFO", "all"])?);
    let level = info.field("feature_level").and_then(|it| it.parse().ok());
    if level.is_none_or(|it| !(levels::SHARDS..levels::MERGED_FEEDS).contains(&it)) {
        return Ok(());
    }
    let list = ask(&["QUORATE", "FEED", "LIST"])?;
    let mut feeds = list.as_slice().unwrap_or_default().iter();
    match feeds.find_map(|feed| text(feed, "name")) {
        None => Ok(()),
        Some(name) => Err(Failure::usage(format!(
            "below feature level {}, the feed '{}' would lack the changes of the new shard; upgrade all \
             nodes first, or add --force and read each shard's stream. Nothing was changed",
            levels::MERGED_FEEDS,
            name.escape_debug()
        ))),
    }
}
