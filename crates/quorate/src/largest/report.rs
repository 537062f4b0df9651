//! Formats a ranking as tables or as JSON.

use serde_json::{Value, json};

use super::ranking::Ranking;
use crate::progress::{bytes_text, grouped};

/// The most characters of a name in a table.
const SHOWN_COUNT_MAX: usize = 200;

/// The data that the user may not read.
#[derive(Clone, Copy, Default)]
pub(super) struct Omitted {
    pub(super) key_count: u64,
    pub(super) has_databases: bool,
}

pub(super) fn text(ranking: &Ranking, omitted: Omitted) -> String {
    let total = ranking.total;
    let mut lines = vec![format!(
        "Measured {} with {}.",
        keys_text(total.key_count),
        bytes_text(total.bytes)
    )];
    if omitted.key_count > 0 {
        lines.push(format!(
            "This omits {} that the user may not read.",
            keys_text(omitted.key_count)
        ));
    }
    if omitted.has_databases {
        lines.push("This covers only database 0, because the user may not run SELECT.".into());
    }
    if ranking.error_bytes > 0 {
        lines.push(format!(
            "There are too many prefixes to count exactly: each may have up to {} more.",
            bytes_text(ranking.error_bytes)
        ));
    }
    if total.key_count == 0 {
        return lines.join("\n");
    }
    let size = |bytes| {
        format!(
            "{:>10}  {:>5.1} %",
            bytes_text(bytes),
            100.0 * bytes as f64 / total.bytes.max(1) as f64
        )
    };
    lines.push("\n    MEMORY    SHARE         KEYS     EXPIRING  DB  PREFIX".into());
    for (database, name, sum) in ranking.prefixes() {
        let [count, expiring] = [sum.key_count, sum.expiring_count].map(grouped);
        lines.push(format!(
            "{}  {count:>11}  {expiring:>11}  {database:>2}  {}*",
            size(sum.bytes),
            shown(name)
        ));
    }
    lines.push("\n    MEMORY    SHARE         TYPE      EXPIRES  DB  KEY".into());
    for key in ranking.keys() {
        let (size, name) = (size(key.bytes), shown(&key.name));
        let expires = if key.expires { "yes" } else { "no" };
        lines.push(format!(
            "{size}  {:>11}  {expires:>11}  {:>2}  {name}",
            key.kind, key.database
        ));
    }
    lines.join("\n")
}

pub(super) fn json(ranking: &Ranking, omitted: Omitted) -> Value {
    let prefixes = ranking.prefixes().map(|(database, name, sum)| {
        json!({
            "prefix": escaped(name),
            "database": database,
            "bytes": sum.bytes,
            "keys": sum.key_count,
            "expiring": sum.expiring_count,
        })
    });
    let keys = ranking.keys().map(|key| {
        json!({
            "key": escaped(&key.name),
            "database": key.database,
            "bytes": key.bytes,
            "type": key.kind,
            "expires": key.expires,
        })
    });
    json!({
        "keys": ranking.total.key_count,
        "bytes": ranking.total.bytes,
        "forbidden_keys": omitted.key_count,
        "all_databases": !omitted.has_databases,
        "prefix_error_bytes": ranking.error_bytes,
        "largest_prefixes": Vec::from_iter(prefixes),
        "largest_keys": Vec::from_iter(keys),
    })
}

fn keys_text(count: u64) -> String {
    format!(
        "{} key{}",
        grouped(count),
        if count == 1 { "" } else { "s" }
    )
}

fn shown(name: &[u8]) -> String {
    let mut text = escaped(name);
    if let Some((end, _)) = text.char_indices().nth(SHOWN_COUNT_MAX) {
        text.replace_range(end.., "...");
    }
    text
}

/// Keeps printable UTF-8, and escapes backslashes and all other bytes as the prompt of `quorate cli` reads them.
fn escaped(name: &[u8]) -> String {
    let mut text = String::new();
    for chunk in name.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter.escape_debug().len() == 1 || matches!(letter, '"' | '\'') {
                true => text.push(letter),
                false => text.extend(letter.to_string().as_bytes().escape_ascii().map(char::from)),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_can_steer_a_terminal() {
        assert_eq!(shown("größe:用户 'a'".as_bytes()), "größe:用户 'a'");
        assert_eq!(shown(b"\x1b[2J\n\xff\\"), r"\x1b[2J\n\xff\\");
        assert_eq!(shown("\u{9b}\u{202e}".as_bytes()), r"\xc2\x9b\xe2\x80\xae");
        assert_eq!(shown("é".repeat(999).as_bytes()), "é".repeat(200) + "...");
    }
}
