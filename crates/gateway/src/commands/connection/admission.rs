//! The commands that a connection may run in each state. The dispatcher checks this first.

use kv::{CommandFlags, CommandSpec};

/// The reply to a command that needs authentication first.
pub(crate) const NOAUTH: &str = "NOAUTH Authentication required.";

/// Returns true for AUTH, HELLO, QUIT and RESET.
pub(crate) fn allowed_without_authentication(spec: &CommandSpec) -> bool {
    spec.flags.contains(CommandFlags::NO_AUTH)
}

/// Returns true if a request is answered while others get BUSY. INFO gets BUSY as in Redis, unless it
/// names the section `status`, which describes the script.
pub(crate) fn allowed_while_busy(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    let is_status = |arg: &&[u8]| arg.eq_ignore_ascii_case(b"status");
    spec.flags.contains(CommandFlags::ALLOW_BUSY)
        || ((spec.container, spec.name) == ("", "info") && args.iter().any(is_status))
}

/// Returns true if a subscribed RESP2 client may run the command. Few qualify, because RESP2 cannot
/// distinguish replies from messages.
pub(crate) fn allowed_in_subscriber_mode(spec: &CommandSpec) -> bool {
    spec.container.is_empty()
        && matches!(
            spec.name,
            "ping"
                | "subscribe"
                | "ssubscribe"
                | "unsubscribe"
                | "sunsubscribe"
                | "psubscribe"
                | "punsubscribe"
                | "quit"
                | "reset"
        )
}

/// The reply to any other command of such a client.
pub(crate) fn subscriber_mode_error(spec: &CommandSpec) -> String {
    format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
         allowed in this context",
        spec.full_name()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(args: &[&[u8]]) -> &'static CommandSpec {
        crate::COMMANDS.lookup_request(args).expect("in the table")
    }

    #[test]
    fn only_four_commands_need_no_authentication() {
        let allowed: Vec<_> = crate::COMMANDS
            .all()
            .filter(|spec| allowed_without_authentication(spec))
            .map(|spec| spec.name)
            .collect();
        assert_eq!(allowed, ["auth", "hello", "quit", "reset"]);
    }

    #[test]
    fn subscribers_of_resp2_may_only_subscribe() {
        assert!(allowed_in_subscriber_mode(spec(&[b"PING"])));
        assert!(allowed_in_subscriber_mode(spec(&[b"sunsubscribe"])));
        assert!(!allowed_in_subscriber_mode(spec(&[b"GET"])));
        assert!(!allowed_in_subscriber_mode(spec(&[b"hello"])));
        assert_eq!(
            subscriber_mode_error(spec(&[b"PUBSUB", b"CHANNELS"])),
            "ERR Can't execute 'pubsub|channels': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / \
             QUIT / RESET are allowed in this context"
        );
    }
}
