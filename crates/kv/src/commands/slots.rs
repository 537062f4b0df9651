//! The keys of a hash slot: the two CLUSTER subcommands that look at the data set.

use resp::Encoder;

use crate::data::SLOT_COUNT;
use crate::runtime::users::HiddenDatabases;
use crate::runtime::{ReadContext, State};
use crate::syntax::{errors, or_reply, parse_integer};

/// `CLUSTER COUNTKEYSINSLOT slot`
pub(crate) fn countkeysinslot(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let number = or_reply!(out, parse_integer(args[2]).ok_or(errors::NOT_AN_INTEGER));
    let state = context.state();
    match slot(number) {
        Some(slot) => out.integer(state.count_keys_in_slot(slot, hidden(state)) as i64),
        None => out.error("ERR Invalid slot"),
    }
}

/// `CLUSTER GETKEYSINSLOT slot count`
pub(crate) fn getkeysinslot(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (Some(number), Some(count)) = (parse_integer(args[2]), parse_integer(args[3])) else {
        return out.error(errors::NOT_AN_INTEGER);
    };
    let (Some(slot), Ok(count_max)) = (slot(number), usize::try_from(count)) else {
        return out.error("ERR Invalid slot or number of keys");
    };
    let state = context.state();
    let keys = state.keys_in_slot(slot, count_max, hidden(state));
    out.array(keys.len());
    for key in &keys {
        out.bulk(key);
    }
}

/// Returns the databases that the caller must not see. In a script or a transaction, the reply and its charge are part
/// of the log's meaning.
fn hidden(state: &State) -> HiddenDatabases {
    let is_logged = state.is_in_script() || state.is_in_transaction();
    match is_logged && state.feature_level() < levels::HIDDEN_DATABASES {
        true => HiddenDatabases::default(),
        false => state.hidden_databases(),
    }
}

fn slot(number: i64) -> Option<u16> {
    u16::try_from(number).ok().filter(|&slot| slot < SLOT_COUNT)
}
