//! Checks the layout of the source: modules form layers, and every test file is compiled.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, Ident, TokenStream, TokenTree};

/// The crates whose top-level modules must form no circle.
const LAYERED_CRATES: &[&str] = &["gateway", "group", "kv", "quorate", "relay", "server"];

#[test]
fn top_level_modules_form_no_circle() {
    for name in LAYERED_CRATES {
        let imports = imports(&root().join("crates").join(name).join("src"));
        assert!(!imports.is_empty(), "found no import in crate {name}");
        if let Some(circle) = find_circle(&imports) {
            panic!("the modules of crate {name} import each other in a circle:\n{circle}");
        }
    }
}

#[test]
fn the_duties_of_a_gateway_see_no_connection() {
    let imports = imports(&root().join("crates/gateway/src"));
    let mut reached = BTreeSet::from(["duties"]);
    while let Some(import) =
        (imports.iter()).find(|it| reached.contains(&*it.from) && !reached.contains(&*it.to))
    {
        assert_ne!(import.to, "connection", "{}", import.place);
        reached.insert(&import.to);
    }
    assert!(reached.contains("outbox"), "{reached:?}");
}

#[test]
fn a_planted_circle_is_reported_with_its_imports() {
    let check = |last: &str| {
        let source = tempfile::tempdir().unwrap();
        let files = [
            ("lib.rs", "mod a; mod b; mod c; pub use a::{A as Top};"),
            ("a.rs", "use crate::{b::B, c};"),
            ("b/mod.rs", "mod inner;"),
            ("b/inner.rs", "use super::a;\nuse super::super::c::C;"),
            ("c.rs", last),
        ];
        fs::create_dir(source.path().join("b")).unwrap();
        for (name, text) in files {
            fs::write(source.path().join(name), text).unwrap();
        }
        find_circle(&imports(source.path()))
    };
    assert_eq!(
        check("\nfn f() { assert!(crate::Top::new()); }").unwrap(),
        "a -> b at a.rs:1: use crate::{b::B, c};\n\
         b -> c at b/inner.rs:2: use super::super::c::C;\n\
         c -> a at c.rs:2: fn f() { assert!(crate::Top::new()); }\n"
    );
    for closing in ["use super::a;", "mod inner { use super::super::b::B; }"] {
        assert!(check(closing).is_some(), "{closing}");
    }
    for harmless in [
        "/// [`crate::a`]\npub(crate) const TEXT: &str = \"crate::a\"; // crate::a",
        "#[cfg(test)] mod tests { use crate::a; }",
        "#[cfg(test)] use crate::{a, b};",
        "mod inner { use super::a; }",
    ] {
        assert_eq!(check(harmless), None, "{harmless}");
    }
}

/// Cargo does not find test files by itself where `autotests` is off.
#[test]
fn every_test_file_is_listed_in_its_main() {
    let packages = ["crates", "testing"].map(|folder| entries(&root().join(folder)));
    let mut checked_count = 0;
    for package in packages.concat() {
        let Ok(main) = fs::read_to_string(package.join("tests/main.rs")) else {
            continue;
        };
        for path in entries(&package.join("tests")) {
            let name = path.file_stem().unwrap().to_str().unwrap();
            let is_module = path.extension().is_some_and(|extension| extension == "rs")
                || path.join("mod.rs").exists();
            if is_module && name != "main" {
                let is_listed = main.lines().any(|line| line == format!("mod {name};"));
                assert!(is_listed, "main.rs does not list {}", path.display());
                checked_count += 1;
            }
        }
    }
    assert!(checked_count > 0, "found no test file");
}

fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap()
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// One use of a top-level module by another.
struct Import {
    from: String,
    to: String,
    /// The file, the line's number and its text.
    place: String,
}

/// Describes a circle, one import a line. The last import closes it.
fn find_circle(imports: &[Import]) -> Option<String> {
    fn visit<'a>(
        module: &'a str,
        imports: &'a [Import],
        path: &mut Vec<&'a Import>,
        visited: &mut BTreeSet<&'a str>,
    ) -> Option<String> {
        if let Some(start) = path.iter().position(|import| import.from == module) {
            let describe = |it: &&Import| format!("{} -> {} at {}\n", it.from, it.to, it.place);
            return Some(path[start..].iter().map(describe).collect());
        }
        if !visited.insert(module) {
            return None;
        }
        let mut own = imports.iter().filter(|import| import.from == module);
        own.find_map(|import| {
            path.push(import);
            let circle = visit(&import.to, imports, path, visited);
            path.pop();
            circle
        })
    }
    let mut visited = BTreeSet::new();
    let mut modules = imports.iter().map(|import| &import.from);
    modules.find_map(|module| visit(module, imports, &mut Vec::new(), &mut visited))
}

/// Returns the imports between the top-level modules of the crate in `source`.
fn imports(source: &Path) -> Vec<Import> {
    let mut scanner = Scanner {
        source,
        owners: BTreeMap::new(),
        imports: Vec::new(),
    };
    let roots = ["lib.rs", "main.rs"].map(|name| source.join(name));
    scanner.scan_file(roots.iter().find(|it| it.exists()).unwrap(), &[]);
    let resolve = |import: Import| {
        let to = scanner.owners.get(&import.to)?.clone();
        (to != import.from).then_some(Import { to, ..import })
    };
    scanner.imports.into_iter().filter_map(resolve).collect()
}

/// Reads tokens instead of syntax trees, so that it also sees the paths in macro calls.
struct Scanner<'a> {
    source: &'a Path,
    /// The top-level module behind each name in the crate's root.
    owners: BTreeMap<String, String>,
    /// Imports whose `to` is still a name in the crate's root.
    imports: Vec<Import>,
}

impl Scanner<'_> {
    fn scan_file(&mut self, file: &Path, module: &[String]) {
        let text = fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
        let name = file.strip_prefix(self.source).unwrap().display();
        let lines: Vec<&str> = text.lines().collect();
        let place = |line: usize| format!("{name}:{line}: {}", lines[line - 1].trim());
        self.scan(text.parse().unwrap(), module, &place);
    }

    fn scan(&mut self, tokens: TokenStream, module: &[String], place: &dyn Fn(usize) -> String) {
        use TokenTree::{Group, Ident};
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        let mut rest = &tokens[..];
        while let [first, after @ ..] = rest {
            rest = after;
            match (first, after) {
                (Group(attribute), _)
                    if attribute.to_string().replace(' ', "") == "[cfg(test)]" =>
                {
                    let end = after.iter().position(ends_item);
                    rest = end.map_or(&[], |end| &after[end + 1..]);
                }
                (Group(group), _) => self.scan(group.stream(), module, place),
                (Ident(word), [Ident(name), body, after @ ..]) if word == "mod" => {
                    let inner = [module, &[name.to_string()]].concat();
                    self.owners.insert(inner[0].clone(), inner[0].clone());
                    let stem = self.source.join(inner.join("/"));
                    match body {
                        Group(body) => self.scan(body.stream(), &inner, place),
                        _ if stem.join("mod.rs").exists() => {
                            self.scan_file(&stem.join("mod.rs"), &inner);
                        }
                        _ => self.scan_file(&stem.with_extension("rs"), &inner),
                    }
                    rest = after;
                }
                (Ident(word), _) if word == "use" && module.is_empty() => {
                    let end = after.iter().position(|it| is_sign(it, ';')).unwrap();
                    let path = strip_segment(&after[..end], "crate").unwrap_or(&after[..end]);
                    for name in last_names(path) {
                        self.owners.entry(name).or_insert(path[0].to_string());
                    }
                }
                (Ident(_), _) if !module.is_empty() => {
                    let path = &tokens[tokens.len() - after.len() - 1..];
                    let by_super =
                        || (module.iter()).try_fold(path, |p, _| strip_segment(p, "super"));
                    if let Some(from_root) = strip_segment(path, "crate").or_else(by_super) {
                        self.imports
                            .extend(first_names(from_root).iter().map(|name| Import {
                                from: module[0].clone(),
                                to: name.to_string(),
                                place: place(name.span().start().line),
                            }));
                    }
                }
                _ => {}
            }
        }
    }
}

/// Returns the tokens after `segment::`, if `path` begins with that.
fn strip_segment<'a>(path: &'a [TokenTree], segment: &str) -> Option<&'a [TokenTree]> {
    match path {
        [TokenTree::Ident(name), a, b, rest @ ..] if name == segment => {
            (is_sign(a, ':') && is_sign(b, ':')).then_some(rest)
        }
        _ => None,
    }
}

/// Returns `a` for `a::b`, and `a` and `c` for `{a::b, c}`.
fn first_names(path: &[TokenTree]) -> Vec<Ident> {
    match path.first() {
        Some(TokenTree::Ident(name)) => vec![name.clone()],
        Some(TokenTree::Group(list)) => each_path(list.stream(), first_names),
        Some(glob) => panic!("`{glob}` in a path from the crate's root hides what it imports"),
        None => Vec::new(),
    }
}

/// Returns the names that a `use` defines: `b` and `d` for `a::{b, c as d}`.
fn last_names(path: &[TokenTree]) -> Vec<String> {
    match path.last() {
        Some(TokenTree::Ident(name)) => vec![name.to_string()],
        Some(TokenTree::Group(list)) => each_path(list.stream(), last_names),
        Some(glob) => panic!("`{glob}` in a `use` of lib.rs hides what it exports"),
        None => Vec::new(),
    }
}

fn each_path<T>(list: TokenStream, names: fn(&[TokenTree]) -> Vec<T>) -> Vec<T> {
    let tokens: Vec<TokenTree> = list.into_iter().collect();
    let paths = tokens.split(|token| is_sign(token, ','));
    paths.flat_map(names).collect()
}

/// Returns true for the last token of an item, a statement or a field.
fn ends_item(token: &TokenTree) -> bool {
    let is_block = matches!(token, TokenTree::Group(it) if it.delimiter() == Delimiter::Brace);
    is_block || is_sign(token, ';') || is_sign(token, ',')
}

fn is_sign(token: &TokenTree, sign: char) -> bool {
    matches!(token, TokenTree::Punct(it) if it.as_char() == sign)
}
