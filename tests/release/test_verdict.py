"""Checks that only the listed failures pass the verdict."""

import unittest
from pathlib import Path
from xml.etree import ElementTree

from verdict import Exceptions, complaints, results_of

HEAD = 'release = "0.1.0"\nlevel = 1\nat_own_level = ["capped"]\n'
ENTRY = '[[corrected]]\ntest = "listed"\nfails_with = "left: 2"\nwrong_result = "It counted a key twice."\n'


def judge(name: str, content: str | None) -> list[str]:
    """Returns the complaints about one test, whose element in the report has this content, or is absent."""
    case = "" if content is None else f'<testcase name="{name}">{content}</testcase>'
    report = ElementTree.fromstring(f"<testsuites><testsuite>{case}</testsuite></testsuites>")
    return complaints([name], results_of(report), Exceptions.parse(HEAD + ENTRY))


class Verdict(unittest.TestCase):
    def test_an_unlisted_test_must_pass(self) -> None:
        for name in ("other", "capped"):
            self.assertEqual(judge(name, ""), [])
            for content in ("<failure>left: 2</failure>", "<failure/>", "<error/>"):
                self.assertEqual(judge(name, content), [f"{name} failed, and is not listed as a failure"])

    def test_a_listed_test_must_fail_with_its_text(self) -> None:
        self.assertEqual(judge("listed", "<failure/><system-err>left: 2</system-err>"), [])
        self.assertEqual(judge("listed", ""), ["listed passed, but is listed as a failure"])
        self.assertEqual(judge("listed", "<failure>no leader</failure>"), ["listed failed, but without the listed text 'left: 2'"])

    def test_each_test_must_run(self) -> None:
        for content in (None, "<skipped/>"):
            self.assertEqual(judge("other", content), ["other did not run"])

    def test_an_entry_needs_its_text_and_its_reason(self) -> None:
        wrong = [ENTRY.replace("left: 2", ""), ENTRY.replace("wrong_result", "compares"), ENTRY.replace("corrected", "flaky"), ENTRY * 2]
        for entries in wrong:
            self.assertRaises(ValueError, Exceptions.parse, HEAD + entries)

    def test_the_real_list_is_valid(self) -> None:
        Exceptions.parse(Path(__file__).with_name("exceptions.toml").read_text())
