"""A plugin for pytest. It leaves out the tests of left-out.toml, and fails any other test that skips itself."""

import os
import sys
import tomllib
from collections.abc import Generator
from fnmatch import fnmatchcase
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest.mock import Mock

import pytest

LIST = Path(__file__).resolve().parents[1] / "left-out.toml"
ENTRIES = tomllib.loads(LIST.read_text()).get(os.environ["SUITE"], [])
PATTERNS = [pattern for entry in ENTRIES if os.environ["HAS_SHARDS"] or not entry.get("only-with-shards") for pattern in entry["tests"]]

# RedisVL's tests start Redis through this module, and ask it for the address.
compose = ModuleType("testcontainers.compose")
vars(compose)["DockerCompose"] = lambda **_: Mock(get_service_host_and_port=lambda *_: ("127.0.0.1", int(os.environ["SERVER_PORT"])))
sys.modules[compose.__name__] = compose


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    return True if collection_path.name in PATTERNS else None


def pytest_collection_modifyitems(config: Any, items: list[Any]) -> None:
    left_out = [item for item in items if any(matches(item.nodeid, pattern) for pattern in PATTERNS)]
    config.hook.pytest_deselected(items=left_out)
    items[:] = [item for item in items if item not in left_out]


def matches(test: str, pattern: str) -> bool:
    """Compares a pattern with the end of a test's id. A pattern without parameters stands for all of them."""
    return any(fnmatchcase(form, f"*[/:]{pattern}") for form in (f"/{test}", f"/{test.partition('[')[0]}"))


def fail_if_skipped() -> Generator[None, Any, Any]:
    report = yield
    if report.skipped and not hasattr(report, "wasxfail"):
        report.outcome, report.longrepr = "failed", f"The test skipped itself, but {LIST.name} does not list it. {report.longrepr[2]}"
    return report


pytest_runtest_makereport = pytest_make_collect_report = pytest.hookimpl(wrapper=True, tryfirst=True)(fail_if_skipped)
