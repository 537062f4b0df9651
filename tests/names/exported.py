"""Reads the names that the libraries export from rustdoc's pages.

The group `kv::` has the items of a module. The group `kv::Store` has the fields, variants, constants, `methods()` and `+Traits` of a type.
`=N` counts the members that a user must name: the fields or variants of an exhaustive type, or the required items of a trait.
"""

import re
from collections.abc import Iterator
from pathlib import Path

from nodes import Failure


def names(docs: Path, source: Path) -> set[tuple[str, str]]:
    found: set[tuple[str, str]] = set()
    for library in source.glob("crates/*/src/lib.rs"):
        crate = library.parents[1]
        # Early releases kept their test tools among the crates.
        if crate.name in ("harness", "load", "micro", "mixed", "sim"):
            continue
        index = docs / crate.name / "index.html"
        if not index.exists():
            raise Failure(f"{index} is missing: run `cargo doc --no-deps`")
        found.update(module(index, crate.name))
    return found


def module(index: Path, path: str) -> Iterator[tuple[str, str]]:
    """Follows the links of a module's page, because the pages of removed items can stay on the disk."""
    for entry in re.findall(r"<dt[ >].*?</dt>", index.read_text()):
        links = re.findall(r'href="([^"#]+)', entry)
        alias = re.search(r'id="reexport\.(\w+)', entry)
        name = alias[1] if alias else re.sub("<.*?>", "", entry.partition("</a>")[0])
        yield f"{path}::", name
        if links and "://" not in links[-1]:
            page = index.parent / links[-1]
            if page.name == "index.html":
                yield from module(page, f"{path}::{name}")
            else:
                yield from ((f"{path}::{name}", member) for member in members(page))


def members(page: Path) -> Iterator[str]:
    html = page.read_text().partition('<h2 id="synthetic-implementations"')[0]
    own = re.split('<h2 id="(?:trait-implementations|deref-methods|foreign-impls|implementors)', html)[0]
    parts = re.findall(r' id="(method|tymethod|variant|structfield|associatedconstant|associatedtype)\.([\w.]+)', own)
    parts = [(kind, name) for kind, name in parts if not re.fullmatch(r"\w+\.fields", name)]
    yield from (name.replace(".field.", ".") + "()" * kind.endswith("method") for kind, name in parts)
    traits = html.partition('<h2 id="trait-implementations"')[2]
    yield from (f"+{name}" for name in re.findall(r' id="impl-(\w+)', traits) if name != "StructuralPartialEq")

    declaration = own.partition('class="rust item-decl"')[2].partition("</pre>")[0]
    # A hidden member breaks a user's literal or `match` as any other does, so a type that has one loses its count.
    has_unseen = re.search(r"private fields|variants omitted|[( ]_[,)]", declaration)
    is_open = "non_exhaustive" in declaration.partition("pub ")[0] or has_unseen
    kinds = [kind for kind, name in parts if "." not in name]
    match page.name.partition(".")[0]:
        case "struct" if not is_open:
            yield f"={kinds.count('structfield')}"
        case "enum":
            if not is_open:
                yield f"={kinds.count('variant')}"
            owners = [name.partition(".")[0] for _, name in parts if ".field." in name]
            open_variants = re.findall(r"non_exhaustive\]\s*(\w+)", re.sub("<.*?>", "", declaration))
            yield from (f"{owner}={owners.count(owner)}" for owner in owners if owner not in open_variants)
        case "trait":
            yield f"={kinds.count('tymethod')}"
