//! The first line of a script: `#!lua flags=no-writes`.

use script::Flags;

const WRITES_REFUSED: &str = "ERR Can not execute a script with write flag using *_ro command.";
const CLUSTER_REFUSED: &str = "ERR Can not run script on cluster, 'no-cluster' flag is set.";

/// Returns the error if a script with these flags may not run. `is_read_only` is true for the
/// commands that end in `_RO`.
///
/// Flags that allow stale data or keys of several slots have no effect here.
pub(crate) fn refusal(flags: Flags, is_read_only: bool) -> Option<&'static str> {
    if flags.contains(Flags::NO_CLUSTER) {
        return Some(CLUSTER_REFUSED);
    }
    let may_write = !flags.contains(Flags::NO_WRITES);
    (is_read_only && may_write).then_some(WRITES_REFUSED)
}

/// Returns the flags of the `#!` line, if there is one, and the program after it. The line break is
/// kept, so that line numbers stay correct.
///
/// # Errors
/// If the line is wrong: the reply.
pub(crate) fn parse_first_line(source: &[u8]) -> Result<(Option<Flags>, &[u8]), Vec<u8>> {
    if !source.starts_with(b"#!") {
        return Ok((None, source));
    }
    // As for the C string that Redis reads, a NUL ends the line without a line end.
    let end = source.iter().position(|byte| matches!(byte, b'\n' | 0));
    let Some(end) = end.filter(|end| source[*end] == b'\n') else {
        return Err(b"ERR Invalid script shebang".into());
    };
    let (line, program) = source.split_at(end);
    let words = resp::split_args(line).unwrap_or_default();
    let [engine, options @ ..] = &words[..] else {
        return Err(b"ERR Invalid engine in script shebang".into());
    };
    if engine != b"#!lua" {
        return Err([b"ERR Unexpected engine in script shebang: ", &engine[..]].concat());
    }
    let mut flags = Flags::default();
    for option in options {
        let Some(names) = option.strip_prefix(b"flags=") else {
            return Err([b"ERR Unknown lua shebang option: ", &option[..]].concat());
        };
        let names = names.split(|byte| *byte == b',');
        for name in names.filter(|_| option.len() > 6) {
            let Some(flag) = Flags::named(name) else {
                return Err([b"ERR Unexpected flag in script shebang: ", name].concat());
            };
            flags = flags.with(flag);
        }
    }
    Ok((Some(flags), program))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_declares_flags_and_keeps_its_end() {
        assert_eq!(parse_first_line(b"return 1"), Ok((None, &b"return 1"[..])));
        let none = Some(Flags::default());
        for source in [&b"#!lua\nreturn 1"[..], b"#!lua flags=\nreturn 1"] {
            assert_eq!(parse_first_line(source), Ok((none, &b"\nreturn 1"[..])));
        }
        let (flags, _) = parse_first_line(b"#!lua flags=no-writes,allow-stale\n1").expect("flags");
        let names: Vec<&str> = flags.expect("flags").names().collect();
        assert_eq!(names, ["no-writes", "allow-stale"]);
        for (source, error) in [
            ("#!lua", "ERR Invalid script shebang"),
            ("#!lua\0\n", "ERR Invalid script shebang"),
            ("#!lua 'x\n1", "ERR Invalid engine in script shebang"),
            ("#!js\n1", "ERR Unexpected engine in script shebang: #!js"),
            (
                "#!lua flags=x\n1",
                "ERR Unexpected flag in script shebang: x",
            ),
            (
                "#!lua flags=no-writes,\n1",
                "ERR Unexpected flag in script shebang: ",
            ),
            ("#!lua y\n1", "ERR Unknown lua shebang option: y"),
        ] {
            assert_eq!(parse_first_line(source.as_bytes()), Err(error.into()));
        }
    }
}
