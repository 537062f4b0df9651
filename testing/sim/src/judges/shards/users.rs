//! A revoked password is refused on all shards once its change is answered.
//!
//! One client gives a user new passwords, each in the place of the last. A node that lags accepts a login
//! provisionally. So the client first sends `DBSIZE`, which makes the node catch up with its own shard.

use crate::history::History;
use crate::judges::Violation;
use crate::judges::shards::{broken, named, spans_loss, success};

/// Checks the logins against the changes `ACL SETUSER … >password`. A lost shard may take a change with it.
///
/// # Errors
/// If a login has succeeded with a password that was replaced before the read in front of it began.
pub fn check(history: &History, lost_us: Option<u64>) -> Result<(), Violation> {
    let changes = named(history, "ACL").filter_map(|(_, operation)| {
        let password = operation.commands[0].last()?.strip_prefix(b">")?;
        Some((password, operation.invoked_us, success(operation)?.1))
    });
    // A change of unknown outcome may take effect at any later time, so only the answered ones count.
    let changes: Vec<(&[u8], u64, u64)> = changes.collect();
    for (op, login) in named(history, "AUTH").filter(|(_, it)| success(it).is_some()) {
        let Some(&(.., set_us)) = changes.iter().find(|it| it.0 == login.commands[0][2]) else {
            continue;
        };
        let mut reads = named(history, "DBSIZE").map(|(_, it)| it);
        let Some(read) = reads.find(|it| it.process == login.process && success(it).is_some())
        else {
            continue;
        };
        let revokes = |&(_, from_us, to_us): &(_, u64, u64)| {
            let is_lost = spans_loss(lost_us, from_us, login.completed_us.unwrap_or(u64::MAX));
            set_us <= from_us && to_us <= read.invoked_us && !is_lost
        };
        if changes.iter().any(revokes) {
            return Err(broken("users", "the password was revoked", history, op));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judges::samples::history;

    #[test]
    fn an_old_password_works_only_until_the_change_is_answered() {
        let passes = |change, read, login| {
            let lines = ["1 1 2 ACL SETUSER u >a => OK", change, read, login];
            check(&history(&lines), Some(2)).is_ok()
        };
        let (change, old) = ("1 3 6 ACL SETUSER u >b => OK", "2 9 10 AUTH u a => OK");
        let (early, late) = ("2 5 8 DBSIZE => 0", "2 7 8 DBSIZE => 0");
        assert!(passes(change, early, old));
        assert!(passes(change, late, "2 9 10 AUTH u b => OK"));
        assert!(passes("1 3 6 ACL SETUSER u >b => info", late, old));
        assert!(!passes(change, late, old));
    }
}
