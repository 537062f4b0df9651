//! A shard shows only the keys that it serves, and a watch does not outlast its slot's stay.

use kv::key_slot;

use crate::history::{History, Reply};
use crate::judges::Violation;
use crate::judges::shards::{Owners, broken, group_of, named, success};

/// Checks the replies to `KEYS`, `SCAN` and `DBSIZE`.
///
/// # Errors
/// If one shows a key that was arriving or had departed during the whole request.
pub fn check(history: &History, owners: &Owners) -> Result<(), Violation> {
    let requests = ["KEYS", "SCAN", "DBSIZE"].into_iter();
    for (op, operation) in requests.flat_map(|name| named(history, name)) {
        let Some((reply, completed_us)) = success(operation) else {
            continue;
        };
        let (group, times_us) = (group_of(operation), (operation.invoked_us, completed_us));
        let keys = match reply {
            Reply::Integer(count) => {
                let counts = owners.key_counts_between(group, times_us);
                if !counts.contains(&&(*count as usize)) {
                    let what = format!("the shard had {counts:?} keys");
                    return Err(broken("whole keyspace", &what, history, op));
                }
                continue;
            }
            Reply::List(page) if operation.commands[0][0] == b"SCAN" => &page[1],
            keys => keys,
        };
        let served = owners.served_between(group, times_us);
        let is_foreign = |key: &&[u8]| !served.iter().any(|it| it.contains(key_slot(key)));
        if let Some(key) = keys.texts().find(is_foreign) {
            let what = format!("the shard did not serve {}", key.escape_ascii());
            return Err(broken("whole keyspace", &what, history, op));
        }
    }
    Ok(())
}

/// Checks the transaction `op`, whose `WATCH` was answered at `watched_us`.
///
/// # Errors
/// If it was executed, although its slot was at another shard in between.
pub fn check_watch(
    history: &History,
    op: usize,
    watched_us: u64,
    owners: &Owners,
) -> Result<(), Violation> {
    let operation = &history.operations[op];
    let is_executed = success(operation).is_some_and(|(reply, _)| *reply != Reply::Null);
    let slot = key_slot(&operation.commands[0][1]);
    let served = owners.served_between(group_of(operation), (watched_us, operation.invoked_us));
    match is_executed && served.iter().any(|it| !it.contains(slot)) {
        true => Err(broken(
            "watch",
            "the slot was away after WATCH",
            history,
            op,
        )),
        false => Ok(()),
    }
}
