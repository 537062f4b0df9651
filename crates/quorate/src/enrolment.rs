//! Tells the operator how a restored or recovered shard returns to service.

use shards::{ShardId, Standing, State};

/// Returns the line that follows the result of `restore` or `recover`, unless the state is unsharded.
/// `address` is the peer address of the new node.
pub(crate) fn advice(state: &State, address: &str) -> Option<String> {
    let enrol = format!("quorate add-shard {address}");
    Some(match (state.standing(), state.number()) {
        (Standing::Unsharded, _) => return None,
        (Standing::Retired, _) => {
            "This shard had been removed or replaced, so it will serve nothing; \
             choose an earlier state."
                .to_owned()
        }
        (_, None) => format!(
            "This shard had not been added yet. Once it runs: {enrol} --cluster NODE-OF-SHARD-1"
        ),
        (_, Some(ShardId::FIRST)) if state.roster().shards().count() == 1 => format!(
            "This is shard 1, and it serves nothing until it is enrolled. Once it runs: \
             {enrol} --replace 1 --cluster NODE-OF-SHARD-1"
        ),
        (_, Some(ShardId::FIRST)) => format!(
            "This is shard 1, and it serves nothing until it is enrolled. If the other shards still run: \
             {enrol} --replace 1 --cluster NODE-OF-ANOTHER-SHARD\n\
             If you restore all shards, run this for each other shard instead: \
             quorate add-shard ITS-PEER-ADDRESS --replace N --cluster NODE-OF-SHARD-1"
        ),
        (_, Some(number)) => format!(
            "This is shard {number}, and it serves nothing until it is enrolled. Once it runs: \
             {enrol} --replace {number} --cluster NODE-OF-SHARD-1"
        ),
    })
}
