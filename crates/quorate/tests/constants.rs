//! The manual lists each constant of INFO, MEMORY and CONFIG, and each parameter without effect.
//! These tests find them in the sources.

use std::collections::BTreeSet;

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).expect(path)
}

/// Returns files of the session commands, without their tests and white space.
fn sources(names: &[&str]) -> String {
    let code = |name| {
        let text = read(&format!("crates/gateway/src/commands/{name}.rs"));
        String::from_iter(
            text.split("#[cfg(test)]")
                .take(1)
                .flat_map(str::split_whitespace),
        )
    };
    names.iter().map(code).collect()
}

/// Returns each quoted name that follows `start`, if `selects` accepts the code after it.
fn names(code: &str, start: &str, selects: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let start = format!("{start}\"");
    let pairs = code
        .split(&start)
        .skip(1)
        .filter_map(|it| it.split_once('"'));
    pairs
        .filter(|it| selects(it.1))
        .map(|it| it.0.to_owned())
        .collect()
}

/// Checks the names against the patterns in the first column of a section's table.
fn assert_listed(heading: &str, names: &BTreeSet<String>) {
    let page = read("docs/reference/settings.md");
    let section = page
        .split("\n## ")
        .find(|it| it.starts_with(heading))
        .expect(heading);
    let cells = section.lines().filter_map(|it| it.split('|').nth(1));
    let patterns = Vec::from_iter(cells.flat_map(|it| it.split('`').skip(1).step_by(2)));
    let matches =
        |pattern: &str, name: &str| kv::glob::matches(pattern.as_bytes(), name.as_bytes());
    let missing = Vec::from_iter(
        names
            .iter()
            .filter(|name| !patterns.iter().any(|it| matches(it, name))),
    );
    let outdated = Vec::from_iter(
        patterns
            .iter()
            .filter(|it| !names.iter().any(|name| matches(it, name))),
    );
    assert!(
        missing.is_empty() && outdated.is_empty(),
        "\"{heading}\" lacks {missing:?}, and must lose {outdated:?}"
    );
}

#[test]
fn the_manual_lists_the_parameters_without_effect() {
    let code = sources(&["node/parameters"]);
    let all = &names(&code, "hint(", |_| true) | &names(&code, "overruled(", |_| true);
    assert_listed("CONFIG SET without effect", &all);
}

#[test]
fn the_manual_lists_the_constants() {
    let is_literal = |code: &str| {
        let value = code.split([')', ';']).next().unwrap_or_default();
        value.starts_with('"') || value.parse::<f64>().is_ok() || value.parse::<bool>().is_ok()
    };
    let is_literal_argument = |rest: &str| rest.strip_prefix(',').is_some_and(is_literal);
    let info = sources(&["node/info", "node/persistence", "replication/role"]);
    let mut all = names(&info, "fields.add(", is_literal_argument);
    // Each branch has its own literal for this.
    all.remove("role");
    all.extend(names(&info, "fields.add_bytes(", is_literal_argument));
    all.extend(names(&sources(&["node/memory"]), ",(", is_literal_argument));
    all.extend(names(&sources(&["node/status"]), ";", |rest| {
        rest.split_once('=').is_some_and(|it| is_literal(it.1))
    }));
    all.extend(names(&sources(&["node/parameters"]), "fixed(", |rest| {
        rest.starts_with(",|_|")
    }));
    assert_listed("Constants", &all);
}

#[test]
fn no_subcommand_of_memory_latency_or_config_is_an_empty_ok() {
    assert!(!sources(&["node/memory", "node/latency", "node/config"]).contains("NO_EFFECT"));
}
