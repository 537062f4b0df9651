"""Rewrites and checks the links of the manual's site. docs/build runs both steps.

`rewrite` is a preprocessor of mdBook. The site has only the pages of docs/, so a link to any other file must lead to the repository.
`check SITE` fails if a page is missing from the site, or if a link, an anchor or a picture there is broken.
"""

import json
import os
import re
import sys
import tomllib
from html.parser import HTMLParser
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
REPOSITORY = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["repository"]
SOURCES = f"{REPOSITORY}/blob/main/"
SITE_SUFFIXES = {".md", ".svg", ".png", ".json"}
# Code matches first, so that text within it is never taken for a link.
CODE_OR_LINK = re.compile(r"```.*?```|`[^`\n]*`|\]\((?P<link>[^)\s]+)\)", re.DOTALL)


def link_on_site(link: str, page: Path) -> str:
    """Returns the form that a link of a Markdown page needs on the site."""
    url = urlsplit(link)
    if url.scheme or not url.path:
        return link
    target = Path(os.path.normpath(page.parent / url.path))
    if target.is_relative_to(DOCS) and target.suffix in SITE_SUFFIXES:
        # mdBook renames README.md, but not the links to it.
        return link.replace("README.md", "index.md")
    return SOURCES + target.relative_to(ROOT).as_posix() + link.removeprefix(url.path)


def rewrite_page(text: str, page: Path) -> str:
    return CODE_OR_LINK.sub(lambda found: f"]({link_on_site(found['link'], page)})" if found["link"] else found[0], text)


def rewrite_chapters(items: list[Any]) -> None:
    for item in items:
        if isinstance(item, dict) and (chapter := item.get("Chapter")):
            chapter["content"] = rewrite_page(chapter["content"], DOCS / chapter["source_path"])
            rewrite_chapters(chapter["sub_items"])


class Page(HTMLParser):
    """The links and anchors of a built page."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.links: list[str] = []
        self.anchors: set[str] = set()
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                self.links.append(value)


def resolves(link: str, path: Path, site: Path, pages: dict[Path, Page]) -> bool:
    """Returns true if the target of a link exists. Links to other sites are not followed."""
    url = urlsplit(link)
    if link.startswith(SOURCES):
        return (ROOT / unquote(link.removeprefix(SOURCES).partition("#")[0])).exists()
    if url.scheme or url.netloc:
        return True
    target = (path.parent / unquote(url.path)).resolve() if url.path else path
    if url.fragment:
        return target in pages and unquote(url.fragment) in pages[target].anchors
    return target.is_relative_to(site) and target.exists()


def find_problems(site: Path) -> list[str]:
    problems = []
    for source in sorted(DOCS.rglob("*.md")):
        name = source.relative_to(DOCS)
        built = site / name.with_name(name.name.replace("README", "index")).with_suffix(".html")
        if name != Path("SUMMARY.md") and not built.exists():
            problems.append(f"docs/SUMMARY.md does not list {name}")
    pages = {path: Page(path) for path in sorted(site.rglob("*.html"))}
    # These two repeat other pages, or have links that depend on the site's address.
    generated = {site / "print.html", site / "404.html"}
    for path, page in pages.items():
        if path not in generated:
            problems += [f"{path.relative_to(site)}: broken link {link}" for link in page.links if not resolves(link, path, site, pages)]
    return problems


def main() -> None:
    match sys.argv[1:]:
        case ["rewrite", "supports", _]:
            pass
        case ["rewrite"]:
            _, book = json.load(sys.stdin)
            rewrite_chapters(book["items"])
            json.dump(book, sys.stdout)
        case ["check", site]:
            if problems := find_problems(Path(site).resolve()):
                sys.exit("\n".join(problems))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
