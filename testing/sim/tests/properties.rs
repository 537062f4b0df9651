//! The list of properties names every property that a judge can report.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use sim::canaries::properties;

/// The code that precedes the name of a property, without its spacing.
const LEADS: &[&str] = &[
    "property:",
    "PROPERTY:&str=",
    "DETERMINISM:&str=",
    "fnproperty(&self)->&'staticstr{",
    "broken(",
    "violation(",
    ".fail(",
    "demand_of(node,",
    "demand_reply(node,",
];

/// The exhaustive search has scenarios of its own, and the other two hold no judges.
const SKIPPED: &[&str] = &["src/model", "src/canaries", "src/cli"];

#[test]
fn each_property_of_a_judge_is_listed() {
    let mut found = BTreeSet::new();
    for path in ["src", "../checkers/src"]
        .map(Path::new)
        .map(sources)
        .concat()
    {
        found.extend(names_in(&fs::read_to_string(path).unwrap()));
    }
    let listed = BTreeSet::from_iter(properties::ALL.iter().map(|it| it.0.to_owned()));
    let (new, gone) = (&found - &listed, &listed - &found);
    assert!(
        new.is_empty(),
        "give {new:?} a mistake or a reason in src/canaries/properties.rs"
    );
    assert!(gone.is_empty(), "no judge reports {gone:?}");
}

#[test]
fn a_name_is_found_in_each_form() {
    let source = r#"
        // "a comment"
        const PROPERTY: &str = "a";
        fn one() { broken(
            "b c", "a detail"); }
        fn two() { let property = if it { "d" } else { "e" }; say("a text"); }
        fn three() { let (property, _) = match it { _ => ("f", "a detail") }; }
        #[cfg(test)]
        mod tests { fn four() { broken("made up"); } }
    "#;
    assert_eq!(names_in(source), ["a", "b c", "d", "e", "f"]);
}

fn sources(path: &Path) -> Vec<PathBuf> {
    let is_skipped = SKIPPED.iter().any(|it| path == Path::new(it));
    if is_skipped || path.file_stem().is_some_and(|it| it == "tests") {
        return Vec::new();
    }
    let Ok(entries) = fs::read_dir(path) else {
        let is_rust = path.extension().is_some_and(|it| it == "rs");
        return Vec::from_iter(is_rust.then(|| path.to_owned()));
    };
    (entries.flat_map(|it| sources(&it.unwrap().path()))).collect()
}

/// Returns the literals that follow a lead, or that a statement gives to the variable `property`.
fn names_in(source: &str) -> Vec<String> {
    let lines = source.lines().map(str::trim);
    let lines = lines.take_while(|it| !it.starts_with("mod tests {"));
    let code = String::from_iter(lines.filter(|it| !it.starts_with("//")));
    let code = code
        .replace(r"\\", "")
        .replace(r#"\""#, "")
        .replace(r#"'"'"#, "");
    let parts = Vec::from_iter(code.split('"'));
    let (mut before, mut names) = (String::new(), Vec::new());
    for pair in parts.as_chunks::<2>().0 {
        before.extend(pair[0].split_whitespace());
        let statement = before.rsplit(';').next().unwrap();
        let is_name = LEADS.iter().any(|it| before.ends_with(it))
            || statement.contains("letproperty=")
            || (statement.contains("let(property,") && before.ends_with("=>("));
        names.extend(is_name.then(|| pair[1].to_owned()));
        before += "\"\"";
    }
    names
}
