//! QUORATE SHARD, which adds, removes and describes shards. The node's agent carries out the changes.

use group::entry::roster::is_address;
use shards::loans::Entry;
use shards::{Known, Overview, Request, Shard, ShardId, SlotRange};

use crate::commands::prelude::*;
use crate::connection::blocked::Awaited;
use crate::node::Gateway;

pub(super) const SHARD: CommandSpec = subcommand(787, "quorate", "shard", -3)
    .in_group(Group::Cluster, "7.0.0")
    .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI])
    .docs(
        "Adds, removes and describes shards: see \"quorate add-shard\". RECALL calls this shard's lent keys home, and counts them.",
        "O(N), N being the number of shards",
        "<ADD peer-address [REPLACE shard] [ACCEPT-LOSS] | RECALL | REMOVE shard | STATUS>",
    )
    .like(Equivalent::MoveSlots)
    .shards(kv::ShardRule::Status)
    .facts(&audited_by(super::quorate::kind_of_step))
    .session(&deferred(begin));

const FOLLOWS: &str = "ERR a cluster that follows another server cannot add a shard, nothing was changed; \
     end that with REPLICAOF NO ONE first";

fn begin(node: &mut Node, deferred: Deferred) {
    if matches!(deferred.args()[2..], [name] if is(name, "recall")) {
        let count = recall(node);
        return node
            .gateway
            .answer(deferred, |out| out.integer(count as i64));
    }
    if let [name, words @ ..] = &deferred.args()[2..]
        && is(name, "resume")
    {
        let result = resume(node, words);
        return node.gateway.answer(deferred, |out| match result {
            Ok(()) => out.ok(),
            Err(text) => out.error(text),
        });
    }
    match parse(&deferred.args()[2..]) {
        Ok(Some(Request::Add { .. })) if !node.group.store().sources().is_empty() => {
            node.gateway.answer(deferred, |out| out.error(FOLLOWS));
        }
        Ok(Some(request)) => {
            let (now_us, is_anonymous) = (node.gateway.now.mono_us, node.is_unguarded());
            (node.gateway.sharded).request(deferred.client, request, is_anonymous, now_us);
            node.gateway.wait_for(deferred, Awaited::Agent, None);
        }
        Ok(None) => {
            let (mut reply, protocol) = (Vec::new(), node.connection(deferred.client).protocol);
            status(node, &mut Encoder::new(&mut reply, protocol));
            node.gateway.answer(deferred, |out| out.raw(&reply));
        }
        Err(text) => node.gateway.answer(deferred, |out| out.error(text)),
    }
}

/// Asks for this shard's lent keys, and returns their number. They arrive later.
fn recall(node: &mut Node) -> usize {
    let store = node.group.store();
    let own = store.shards().number();
    let count = store.loans().filter(|it| Some(it.home) == own).count();
    if count > 0 {
        let entry = Entry::Recall(SlotRange::ALL.into());
        node.gateway.push_step(kv::SHARD_LOAN.id, &entry.encode());
    }
    count
}

/// `RESUME origin [shard life removed ...]`, by which `quorate failover` tells a shard what the others know. The reply
/// does not wait for the log, because the tool watches the shard.
fn resume(node: &mut Node, words: &[&[u8]]) -> Result<(), &'static str> {
    let numbers = words.iter().map(|it| integer(it));
    let numbers = numbers.collect::<Option<Vec<i64>>>().ok_or(SYNTAX)?;
    let (origin, numbers) = numbers.split_first().ok_or(SYNTAX)?;
    let (shards, []) = numbers.as_chunks() else {
        return Err(SYNTAX);
    };
    let known = shards.iter().map(|&[number, life, is_removed]| {
        Some(Known {
            number: ShardId(u32::try_from(number).ok().filter(|it| *it > 0)?),
            life: u16::try_from(life).ok()?.into(),
            is_removed: is_removed != 0,
        })
    });
    let known = known.collect::<Option<Vec<Known>>>().ok_or(SYNTAX)?;
    if node.group.last_fork().is_none() || !node.group.is_current() || *origin == 0 {
        return Err("ERR this node has not applied a failover, nothing was changed");
    }
    let state = node.group.store().shards();
    for step in state.steps_to_resume(origin.cast_unsigned(), &known) {
        node.gateway.push_step(kv::SHARD_STEP.id, &step.encode());
    }
    Ok(())
}

impl Gateway {
    pub(crate) fn answer_shard_request(&mut self, token: u64, result: Result<ShardId, String>) {
        if let Some(client) = self.sharded.askers.remove(&token)
            && matches!(self.awaited(client), Some(Awaited::Agent))
        {
            self.answer_blocked(client, |out| match result {
                Ok(number) => out.integer(number.0.into()),
                Err(text) => out.error(text),
            });
        }
    }
}

/// Returns `None` for STATUS. The error is the reply's text.
fn parse(args: &[&[u8]]) -> Result<Option<Request>, &'static str> {
    let shard = |word: &[u8]| {
        let number = str::from_utf8(word).ok().and_then(|it| it.parse().ok());
        number
            .map(ShardId)
            .ok_or("ERR the number of a shard is a positive integer")
    };
    let (address, mut options) = match args {
        [name] if is(name, "status") => return Ok(None),
        [name, number] if is(name, "remove") => return Ok(Some(Request::Remove(shard(number)?))),
        [name, address, options @ ..] if is(name, "add") => (address, options),
        _ => return Err(SYNTAX),
    };
    let address = str::from_utf8(address).ok().filter(|it| is_address(it));
    let address = address.ok_or("ERR a peer address has the form host:port")?;
    let (mut replaces, mut accepts_loss) = (None, false);
    while !options.is_empty() {
        match options {
            [name, number, rest @ ..] if is(name, "replace") => {
                (replaces, options) = (Some(shard(number)?), rest);
            }
            [name, rest @ ..] if is(name, "accept-loss") => (accepts_loss, options) = (true, rest),
            _ => return Err(SYNTAX),
        }
    }
    Ok(Some(Request::Add {
        address: address.to_owned(),
        replaces,
        accepts_loss,
    }))
}

/// Replies a map. Flags are 0 or 1, and slots are ranges with commas between them.
///
/// | field | value |
/// |---|---|
/// | `standing`, `shard` | `unsharded`, `closed`, `open` or `retired`; this shard's number, or 0 |
/// | `enrolled` | 0 for a new, recovered or restored shard that no cluster has taken yet |
/// | `origin` | the identity that the cluster keeps through restores and failovers |
/// | `resting`, `lacking` | see [`Overview`] |
/// | `shards` | a map for each shard that is not removed |
/// | `removed` | the same for each removed shard |
/// | `late-notices` | the returned elements that this shard, once removed, has not passed on yet |
/// | `moves` | maps with `from`, `to`, `slots` and `departed` |
/// | `waiting` | the peer addresses of new shards that name this node in `shard-of` |
fn status(node: &Node, out: &mut Encoder<'_>) {
    let (state, unknown) = (node.group.store().shards(), Overview::default());
    let overview = node.gateway.shards_overview().unwrap_or(&unknown);
    out.map(11);
    text_field(out, "standing", state.standing().name());
    integer_field(out, "shard", state.number().map_or(0, |number| number.0));
    integer_field(out, "enrolled", state.cluster() != 0);
    integer_field(out, "origin", state.origin().cast_signed());
    integer_field(out, "resting", overview.is_resting);
    text_field(out, "lacking", overview.lacking.to_string());
    key(out, "shards");
    out.array(state.roster().shards().count());
    for shard in state.roster().shards() {
        describe_shard(state, shard, overview, out);
    }
    key(out, "removed");
    out.array(state.roster().removed().count());
    for shard in state.roster().removed() {
        describe_shard(state, shard, &unknown, out);
    }
    integer_field(out, "late-notices", state.late_notice_count() as i64);
    key(out, "moves");
    out.array(overview.moves.len());
    for moving in &overview.moves {
        out.map(4);
        integer_field(out, "from", moving.from.0);
        integer_field(out, "to", moving.to.0);
        text_field(out, "slots", moving.range.to_string());
        integer_field(out, "departed", moving.has_departed);
    }
    key(out, "waiting");
    let gateway = &node.gateway;
    bulks(out, gateway.sharded.agent.waiting(gateway.now.mono_us));
}

/// The fields from `silent-ms` on are missing if this shard's leader has not heard the shard.
fn describe_shard(
    state: &shards::State,
    (id, shard): (ShardId, &Shard),
    overview: &Overview,
    out: &mut Encoder<'_>,
) {
    let view = overview.shards.iter().find(|view| view.number == id);
    let slots = state.map().slots_of(id);
    out.map(7 + view.map_or(0, |_| 7));
    integer_field(out, "shard", id.0);
    text_field(out, "status", shard.status.name());
    integer_field(out, "life", shard.life.cast_signed());
    text_field(out, "slots", slots.to_string());
    integer_field(out, "slot-count", slots.count());
    integer_field(out, "leader", shard.contact.leader.cast_signed());
    key(out, "nodes");
    out.array(shard.contact.members.len());
    for member in &shard.contact.members {
        out.map(4);
        integer_field(out, "id", member.id.cast_signed());
        text_field(out, "peer-address", &member.peer_address);
        text_field(out, "client-address", &member.client_address);
        text_field(out, "direct-address", &member.direct_address);
    }
    let Some(view) = view else { return };
    integer_field(out, "silent-ms", view.silent_ms.cast_signed());
    integer_field(out, "keys", view.key_count.cast_signed());
    integer_field(out, "bytes", view.bytes.cast_signed());
    integer_field(out, "has-room", view.has_room);
    integer_field(out, "feature-level", view.level);
    integer_field(out, "common-version", view.common_version.cast_signed());
    integer_field(out, "clock-off-ms", view.clock_off_ms);
}
