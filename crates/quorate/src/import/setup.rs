//! Restores the feeds of a backup or an archive, and names all else that the cluster lacks.
//!
//! Users and settings are only named. They belong to the cluster that runs, and an old one could undo
//! a revoked right or a raised limit.

use std::collections::BTreeMap;

use kv::export::{SavedFeed, Setup, Survey};
use kv::glob;
use rdb::SearchIndex;
use resp::Value;

use super::tally::{FEED, FEED_IN_PLACE};
use super::target::{Answer, Existing, Target};
use super::{definitions, indexes};
use crate::failure::Failure;

const OUT_OF_SCOPE: &str = "an import without --match and --prefix brings it";

/// The names of each feed's consumer groups, by the key of its stream.
pub(super) type FeedGroups = BTreeMap<Vec<u8>, Vec<Vec<u8>>>;

/// Returns the feeds whose entries stay behind, each with the reason. An ordinary stream keeps a feed of
/// its name from being created, so the entries arrive only if the user asks for them.
pub(super) fn skipped_streams(
    target: &mut Target,
    survey: &Survey,
) -> Result<BTreeMap<Vec<u8>, &'static str>, Failure> {
    let mut skipped = BTreeMap::new();
    for (name, feed) in &survey.setup().feeds {
        if target.selection.renames()
            || (asks_for_entries(survey, name, feed) && !has_feed(target, name)?)
        {
            continue;
        }
        let is_named = target.selection.patterns().contains(name);
        let is_loss = is_named && target.existing() != Existing::Keep;
        skipped.insert(name.clone(), if is_loss { FEED_IN_PLACE } else { FEED });
    }
    Ok(skipped)
}

/// Returns true if a pattern is the feed's name, or matches it and aims only at feeds.
///
/// A pattern such as `shop:*` moves an application, whose reader creates the feed again. It matches
/// ordinary keys too, or the keys that the feed would show.
fn asks_for_entries(survey: &Survey, name: &[u8], feed: &SavedFeed) -> bool {
    survey.match_counts().any(|(pattern, key_count)| {
        let matches = |text: &[u8]| glob::matches(pattern, text);
        let feed_count = survey.setup().feeds.keys().filter(|it| matches(it)).count();
        let covers_feed = (feed.options.windows(2)).any(|it| it[0] == b"MATCH" && matches(&it[1]));
        let takes_data = pattern == b"*" || key_count > feed_count as u64 || covers_feed;
        pattern == name || (matches(name) && !takes_data)
    })
}

/// Sends or names all that a state has beside its keys. Call it after the keys.
pub(super) fn send(
    target: &mut Target,
    survey: &Survey,
    groups: &FeedGroups,
) -> Result<(), Failure> {
    let libraries = Vec::from_iter(survey.libraries().map(Vec::from));
    match target.selection.is_everything() {
        true => definitions::send_libraries(target, &libraries)?,
        false => definitions::name_absent_libraries(target, &libraries)?,
    }
    match target.selection.takes_whole_databases() {
        true => indexes::send(target, &survey.search_indexes())?,
        false => name_absent_indexes(target, survey)?,
    }
    for (name, feed) in &survey.setup().feeds {
        if target.selection.has_database(feed.database.into()) {
            send_feed(
                target,
                name,
                feed,
                groups.get(name).map_or(&[], Vec::as_slice),
                asks_for_entries(survey, name, feed),
            )?;
        }
    }
    name_absent_users(target, survey.setup())?;
    name_other_settings(target, survey.setup())?;
    if target.was_denied {
        target.tally.doubt_left_out();
    }
    Ok(())
}

/// Names the missing indexes of the databases that have got keys.
fn name_absent_indexes(target: &mut Target, survey: &Survey) -> Result<(), Failure> {
    let counts = survey.key_counts();
    for index in survey.search_indexes() {
        if counts.contains_key(&index.database)
            && target.selection.has_database(index.database.into())
        {
            target.select(index.database.into())?;
            if indexes::look_up(target, &index.name)?.is_none() {
                let what = SearchIndex::title(&index.name);
                target.tally.leave_out(format!("{what}: {OUT_OF_SCOPE}"));
            }
        }
    }
    Ok(())
}

fn has_feed(target: &mut Target, name: &[u8]) -> Result<bool, Failure> {
    let feeds = list(target, &[b"QUORATE", b"FEED", b"LIST"])?;
    let mut names = feeds
        .iter()
        .filter_map(|it| it.as_slice()?.get(1)?.as_bytes());
    Ok(names.any(|it| it == name))
}

/// Creates a feed and its groups, unless they exist. It gets no entries, because only the cluster writes those.
fn send_feed(
    target: &mut Target,
    name: &[u8],
    feed: &SavedFeed,
    groups: &[Vec<u8>],
    is_asked_for: bool,
) -> Result<(), Failure> {
    let what = format!("the change feed \"{}\"", name.escape_ascii());
    let exists = has_feed(target, name)?;
    if exists && !target.selection.takes_whole_databases() {
        return Ok(());
    }
    if (feed.is_limited && !exists) || !target.selection.takes_whole_databases() {
        let is_stream = is_asked_for && !target.selection.renames();
        let reason = match feed.is_limited {
            _ if is_stream => {
                "its entries are an ordinary stream; rename or delete that before you create the feed"
            }
            true => "it shows only one shard or some databases, so its reader must create it",
            false => OUT_OF_SCOPE,
        };
        target.tally.leave_out(format!("{what}: {reason}"));
        return Ok(());
    }
    target.select(feed.database.into())?;
    let mut words: Vec<&[u8]> = vec![b"QUORATE", b"FEED", b"CREATE", name];
    words.extend(feed.options.iter().map(Vec::as_slice));
    if !exists && let Answer::Refused(reason) = target.define(&words)? {
        let line = format!("{what}: {reason}");
        match (reason.starts_with("BUSYKEY"), target.existing()) {
            (true, Existing::Keep) => target.tally.leave_out(line),
            _ => target.tally.omit(line),
        }
        return Ok(());
    }
    target.tally.feeds += u64::from(!exists);
    for group in groups {
        match target.define(&[b"XGROUP", b"CREATE", name, group, b"0"])? {
            Answer::Refused(reason) if !reason.starts_with("BUSYGROUP") => {
                let group = group.escape_ascii();
                target
                    .tally
                    .omit(format!("the group \"{group}\" of {what}: {reason}"));
            }
            _ => {}
        }
    }
    Ok(())
}

fn name_absent_users(target: &mut Target, setup: &Setup) -> Result<(), Failure> {
    let users = list(target, &[b"ACL", b"USERS"])?;
    for name in setup
        .user_names
        .iter()
        .filter(|it| *it != kv::users::DEFAULT_NAME)
    {
        if !users.iter().any(|it| it.as_bytes() == Some(name)) {
            let name = name.escape_ascii();
            target
                .tally
                .leave_out(format!("the user {name}: create it with ACL SETUSER"));
        }
    }
    Ok(())
}

fn name_other_settings(target: &mut Target, setup: &Setup) -> Result<(), Failure> {
    for (name, value) in &setup.settings {
        let own = list(target, &[b"CONFIG", b"GET", name.as_bytes()])?;
        if own.get(1).and_then(Value::as_bytes) != Some(value.as_bytes()) {
            target.tally.leave_out(format!(
                "the setting {name} \"{value}\": set it with CONFIG SET"
            ));
        }
    }
    Ok(())
}

/// Returns the elements of a reply. A refusal has none, so all that this user may not see gets named.
fn list(target: &mut Target, words: &[&[u8]]) -> Result<Vec<Value>, Failure> {
    Ok(match target.insist(words)? {
        Answer::Reply(Value::Array(elements)) => elements,
        _ => Vec::new(),
    })
}
