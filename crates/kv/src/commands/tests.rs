//! Compares the rows' facts with the lists of names by which release 0.6.0 has applied its log.

use super::DATA_COMMANDS;
use crate::runtime::facts::{Growth, Opens, Reach};
use crate::runtime::{CommandFlags, CommandId, CommandSpec, Group};

/// Returns the rows of feature levels up to 8. Later rows are free to state any fact.
fn released_rows() -> impl Iterator<Item = &'static CommandSpec> {
    let rows = (0..CommandId::LIMIT).filter_map(|id| DATA_COMMANDS.by_id(CommandId(id)));
    rows.filter(|it| it.feature_level <= 8)
}

#[test]
fn a_full_store_treats_each_released_row_as_before() {
    for spec in released_rows() {
        let growth = match spec.name {
            // QUORATE SET has the name of SET, but no script can call it.
            _ if spec.key_specs.is_empty() => Growth::ByFlag,
            "lmove" | "blmove" | "rpoplpush" | "brpoplpush" => Growth::Move,
            "set" => Growth::Lock,
            "expire" | "pexpire" | "expireat" | "pexpireat" => Growth::Expiry,
            "getex" => Growth::ExpiryOption,
            "hexpire" | "hpexpire" | "hexpireat" | "hpexpireat" => Growth::FieldExpiry,
            "hgetex" => Growth::FieldExpiryOption,
            "rename" | "renamenx" => Growth::Name,
            "smove" => Growth::Destination,
            "xclaim" | "xautoclaim" => Growth::Claim,
            "xnack" => Growth::Release,
            "xreadgroup" => Growth::Delivery,
            _ => Growth::ByFlag,
        };
        assert_eq!(spec.growth(), growth, "{}", spec.full_name());
        for level in 1..=8 {
            let is_refused = match spec.flags.contains(CommandFlags::DENYOOM) {
                true => level < 8 || growth != Growth::Move,
                false => level < levels::NEWER_OPTIONS && (1017..=1020).contains(&spec.id.0),
            };
            assert_eq!(spec.needs_memory(level), is_refused, "{}", spec.full_name());
        }
    }
}

#[test]
fn a_script_pays_for_the_disk_reads_of_each_released_row_as_before() {
    for spec in released_rows().filter(|it| !it.key_specs.is_empty()) {
        let opens = match spec.name {
            "exists" | "type" | "touch" | "persist" | "usage" | "idletime" | "freq" => Opens::Never,
            "ttl" | "pttl" | "expiretime" | "pexpiretime" => Opens::Never,
            "expire" | "pexpire" | "expireat" | "pexpireat" => Opens::Never,
            "delifeq" => Opens::Always,
            _ => Opens::ByAccess,
        };
        let seeks = matches!(spec.name, "lindex" | "lset" | "lrange")
            || (spec.group == Group::Stream
                && !matches!(spec.name, "xadd" | "xlen" | "xack" | "xtrim"));
        let stated = (spec.facts.opens, spec.reach() == Reach::Anywhere);
        assert_eq!(stated, (opens, seeks), "{}", spec.full_name());
    }
}
