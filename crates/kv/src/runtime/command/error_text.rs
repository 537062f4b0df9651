//! The errors that come before a command is executed, in the words of Redis.
//!
//! Clients match these texts: several fall back to an older dialect when they see `unknown command`.

use super::spec::CommandSpec;

/// The most bytes of an unknown name that an error quotes.
const NAME_BYTES_MAX: usize = 128;
/// The most bytes of arguments that an error quotes.
const ARGUMENT_BYTES_MAX: usize = 128;

/// Returns the error for an unknown command, quoting its name and first arguments.
#[must_use]
pub fn unknown_command(args: &[&[u8]]) -> Vec<u8> {
    let name = args.first().copied().unwrap_or_default();
    let mut text = b"ERR unknown command '".to_vec();
    text.extend_from_slice(shown(name, NAME_BYTES_MAX));
    text.push(b'\'');
    if args.len() > 1 {
        text.extend_from_slice(b", with args beginning with: ");
    }
    let arguments_start = text.len();
    for argument in args.iter().skip(1) {
        let used = text.len() - arguments_start;
        if used >= ARGUMENT_BYTES_MAX {
            break;
        }
        text.push(b'\'');
        text.extend_from_slice(shown(argument, ARGUMENT_BYTES_MAX - used));
        text.extend_from_slice(b"' ");
    }
    text
}

/// The error for a container whose second argument is none of its subcommands.
#[must_use]
pub fn unknown_subcommand(args: &[&[u8]]) -> Vec<u8> {
    let container = args.first().copied().unwrap_or_default();
    let name = args.get(1).copied().unwrap_or_default();
    let mut text = b"ERR unknown subcommand '".to_vec();
    text.extend_from_slice(shown(name, NAME_BYTES_MAX));
    text.extend_from_slice(b"'. Try ");
    text.extend_from_slice(&container.to_ascii_uppercase());
    text.extend_from_slice(b" HELP.");
    text
}

/// The error for a request with too few or too many arguments.
#[must_use]
pub fn wrong_number_of_arguments(spec: &CommandSpec) -> String {
    crate::syntax::wrong_number_of_arguments(&spec.full_name())
}

/// Returns the error for an unsupported Redis command.
#[must_use]
pub fn refused(spec: &CommandSpec) -> Option<String> {
    let reason = spec.refusal?;
    let name = spec.full_name().replace('|', " ").to_ascii_uppercase();
    Some(format!("ERR {name} is not supported: {reason}"))
}

/// The error for a request that needs a higher feature level than the cluster's.
#[must_use]
pub fn feature_level(spec: &CommandSpec, args: &[&[u8]], level: u32) -> String {
    let name = spec.full_name().replace('|', " ").to_ascii_uppercase();
    let subject = match spec.feature_level > level {
        true => format!("{name} needs"),
        false => format!("these arguments of {name} need"),
    };
    let needed = spec.level_of(args);
    format!("ERR {subject} feature level {needed}, this cluster runs at {level}")
}

/// Cuts `bytes` at `bytes_max` or the first NUL, like C's `%.*s`.
fn shown(bytes: &[u8], bytes_max: usize) -> &[u8] {
    let bytes = &bytes[..bytes.len().min(bytes_max)];
    let end = bytes
        .iter()
        .position(|&byte| byte == 0)
        .unwrap_or(bytes.len());
    &bytes[..end]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lookup;
    use crate::lookup_request;

    #[test]
    fn an_unknown_command_is_repeated_with_the_beginning_of_its_arguments() {
        assert_eq!(
            unknown_command(&[b"X", b"a", b"b"]),
            b"ERR unknown command 'X', with args beginning with: 'a' 'b' "
        );
        assert_eq!(unknown_command(&[b"x\0y"]), b"ERR unknown command 'x'");
        let long = vec![b'a'; 500];
        let text = unknown_command(&[&long, &long, b"b"]);
        let expected = format!(
            "ERR unknown command '{}', with args beginning with: '{}' ",
            "a".repeat(128),
            "a".repeat(128)
        );
        assert_eq!(text, expected.as_bytes());
    }

    #[test]
    fn an_unknown_subcommand_points_to_help() {
        assert_eq!(
            unknown_subcommand(&[b"client", b"Nope", b"x"]),
            b"ERR unknown subcommand 'Nope'. Try CLIENT HELP."
        );
    }

    #[test]
    fn wrong_arity_names_container_and_subcommand() {
        let get = lookup(b"GET").expect("a command");
        assert_eq!(
            wrong_number_of_arguments(get),
            "ERR wrong number of arguments for 'get' command"
        );
        let load = lookup_request(&[b"SCRIPT", b"LOAD"]).expect("a command");
        assert_eq!(
            wrong_number_of_arguments(load),
            "ERR wrong number of arguments for 'script|load' command"
        );
    }

    #[test]
    fn a_refusal_says_what_to_do_instead() {
        let meet = &crate::runtime::row::subcommand(716, "cluster", "meet", -4)
            .refused("start the new node with \"quorate serve --join\"");
        assert_eq!(
            refused(meet).as_deref(),
            Some(
                "ERR CLUSTER MEET is not supported: start the new node with \"quorate serve --join\""
            )
        );
        assert_eq!(refused(lookup(b"get").expect("a command")), None);
    }
}
