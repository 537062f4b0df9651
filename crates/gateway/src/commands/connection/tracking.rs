//! CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;

use crate::commands::prelude::*;
use crate::connection::Connections;
use crate::connection::tracker::{Mode, Tracker};

/// The options of a CLIENT TRACKING request.
#[derive(Default)]
struct Options<'a> {
    redirect: Option<(ClientId, u64)>,
    prefixes: Vec<&'a [u8]>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    no_loop: bool,
}

/// `CLIENT TRACKING <ON | OFF> [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`
pub(super) fn tracking(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let options = match Options::parse(&args[3..], &node.gateway.connections) {
        Ok(options) => options,
        Err(error) => return out.error(error),
    };
    let gateway = &mut *node.gateway;
    match switch(args[2], "on", "off") {
        None => return out.error(SYNTAX),
        Some(false) => gateway
            .watchers
            .stop_tracking(&mut gateway.connections, client),
        Some(true) => match options.into_tracker(gateway.connection(client).tracker.as_deref()) {
            Ok(tracker) => gateway.watchers.start_tracking(
                &mut gateway.connections,
                gateway.now,
                client,
                tracker,
            ),
            Err(error) => return out.error(error),
        },
    }
    out.ok();
}

impl<'a> Options<'a> {
    fn parse(words: &[&'a [u8]], connections: &Connections) -> Result<Self, &'static str> {
        let mut options = Options::default();
        let mut words = words.iter().copied();
        while let Some(word) = words.next() {
            match &word.to_ascii_lowercase()[..] {
                b"bcast" => options.broadcast = true,
                b"optin" => options.opt_in = true,
                b"optout" => options.opt_out = true,
                b"noloop" => options.no_loop = true,
                b"prefix" => options.prefixes.push(words.next().ok_or(SYNTAX)?),
                b"redirect" => {
                    let id = words.next().ok_or(SYNTAX)?;
                    if options.redirect.is_some() {
                        return Err("ERR A client can only redirect to a single other client");
                    }
                    let id = integer(id).ok_or(NOT_AN_INTEGER)?.cast_unsigned();
                    let found = connections.find_by_id(id);
                    let (receiver, _) =
                        found.ok_or("ERR The client ID you want redirect to does not exist")?;
                    options.redirect = Some((receiver, id));
                }
                _ => return Err(SYNTAX),
            }
        }
        Ok(options)
    }

    /// Combines the options with those in force. Prefixes add up, and the rest is replaced.
    fn into_tracker(self, current: Option<&Tracker>) -> Result<Tracker, String> {
        let mode = self.mode(current.map(|tracker| tracker.mode))?;
        let mut prefixes = current.map(|it| it.prefixes.clone()).unwrap_or_default();
        let mut added = BTreeSet::new();
        for prefix in &self.prefixes {
            if let Some(other) = overlapping(&prefixes, prefix) {
                return Err(overlap_error(prefix, "an existing", other));
            }
            if let Some(other) = overlapping(&added, prefix) {
                return Err(overlap_error(other, "another provided", prefix));
            }
            added.insert(Bytes::copy_from_slice(prefix));
        }
        prefixes.append(&mut added);
        if self.broadcast && self.prefixes.is_empty() {
            prefixes.insert(Bytes::new());
        }
        Ok(Tracker {
            mode,
            no_loop: self.no_loop,
            redirect: self.redirect,
            prefixes,
            ..Tracker::default()
        })
    }

    fn mode(&self, current: Option<Mode>) -> Result<Mode, String> {
        let cannot_switch = |what| {
            format!(
                "ERR You can't switch {what} before disabling tracking for this client, and then \
                 re-enabling it with a different mode."
            )
        };
        if !self.broadcast && !self.prefixes.is_empty() {
            return Err("ERR PREFIX option requires BCAST mode to be enabled".into());
        }
        if current.is_some_and(|mode| (mode == Mode::Broadcast) != self.broadcast) {
            return Err(cannot_switch("BCAST mode on/off"));
        }
        match (self.broadcast, self.opt_in, self.opt_out) {
            (true, false, false) => Ok(Mode::Broadcast),
            (true, ..) => Err("ERR OPTIN and OPTOUT are not compatible with BCAST".into()),
            (_, true, true) => Err("ERR You can't use both OPTIN and OPTOUT".into()),
            (_, false, false) => Ok(Mode::Reads),
            (_, true, _) if current != Some(Mode::OptOut) => Ok(Mode::OptIn),
            (_, _, true) if current != Some(Mode::OptIn) => Ok(Mode::OptOut),
            _ => Err(cannot_switch("OPTIN/OPTOUT mode")),
        }
    }
}

/// Finds a prefix that overlaps a new one. Only its two neighbours and the empty prefix can.
fn overlapping<'a>(prefixes: &'a BTreeSet<Bytes>, new: &[u8]) -> Option<&'a Bytes> {
    let before = prefixes
        .range::<[u8], _>((Bound::Unbounded, Bound::Excluded(new)))
        .next_back();
    let after = prefixes
        .range::<[u8], _>((Bound::Included(new), Bound::Unbounded))
        .next();
    let mut candidates = [prefixes.first(), before, after].into_iter().flatten();
    candidates.find(|other| other.starts_with(new) || new.starts_with(other))
}

fn overlap_error(prefix: &[u8], kind: &str, other: &[u8]) -> String {
    format!(
        "ERR Prefix '{}' overlaps with {kind} prefix '{}'. Prefixes for a single client must not overlap.",
        String::from_utf8_lossy(prefix),
        String::from_utf8_lossy(other),
    )
}

/// `CLIENT CACHING <YES | NO>`
pub(super) fn caching(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(tracker) = &mut node.gateway.connection(client).tracker else {
        return out.error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
             OPTOUT mode enabled",
        );
    };
    let (word, mode, name) = match args[2] {
        word if is(word, "yes") => ("YES", Mode::OptIn, "OPTIN"),
        word if is(word, "no") => ("NO", Mode::OptOut, "OPTOUT"),
        _ => return out.error(SYNTAX),
    };
    if tracker.mode != mode {
        return out.error(format!(
            "ERR CLIENT CACHING {word} is only valid when tracking is enabled in {name} mode."
        ));
    }
    tracker.is_reversed = true;
    out.ok();
}

/// `CLIENT TRACKINGINFO`
pub(super) fn info(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let tracker = node.gateway.connection(client).tracker.as_deref();
    let flags = tracker.map_or(vec!["off"], flags);
    out.map(3);
    key(out, "flags");
    out.set(flags.len());
    flags.iter().for_each(|flag| out.bulk(flag.as_bytes()));
    integer_field(out, "redirect", Tracker::redirect_id(tracker));
    key(out, "prefixes");
    bulks(out, tracker.iter().flat_map(|tracker| &tracker.prefixes));
}

fn flags(tracker: &Tracker) -> Vec<&'static str> {
    let mut flags = match (tracker.mode, tracker.is_reversed) {
        (Mode::Reads, _) => vec!["on"],
        (Mode::Broadcast, _) => vec!["on", "bcast"],
        (Mode::OptIn, false) => vec!["on", "optin"],
        (Mode::OptIn, true) => vec!["on", "optin", "caching-yes"],
        (Mode::OptOut, false) => vec!["on", "optout"],
        (Mode::OptOut, true) => vec!["on", "optout", "caching-no"],
    };
    flags.extend(tracker.no_loop.then_some("noloop"));
    flags.extend(tracker.is_redirect_broken.then_some("broken_redirect"));
    flags
}

/// `CLIENT GETREDIR`
pub(super) fn getredir(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.integer(Tracker::redirect_id(
        node.gateway.connection(client).tracker.as_deref(),
    ));
}
