"""Plants changes in a small library, and checks that `run` judges them."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
RELEASED = """
pub enum Closed { A, /*variant*/ }
pub struct Plain { pub a: u8, /*field*/ }
#[non_exhaustive] pub enum Open { A, /*open*/ }
/*item*/
"""


class Libraries(unittest.TestCase):
    def judge(self, **planted):
        """Returns the status and the output of the check, for the library with the planted code."""
        source = RELEASED
        for place, code in planted.items():
            source = source.replace(f"/*{place}*/", code)
        with tempfile.TemporaryDirectory() as folder:
            root = Path(folder)
            names, library = root / "tests/names", root / "crates/small/src/lib.rs"
            shutil.copytree(HERE, names, ignore=shutil.ignore_patterns("[0-9]*.txt"))
            shutil.copy(HERE.parent / "nodes.py", names.parent)
            (names / "0.1.0.txt").write_text("small::: Closed Open Plain\nsmall::Closed: =1 A\nsmall::Open: A\nsmall::Plain: =1 a\n")
            library.parent.mkdir(parents=True)
            library.write_text(source)
            subprocess.run(["rustdoc", "--crate-name", "small", "--out-dir", root / "doc", library], check=True, cwd=HERE)
            done = subprocess.run([names / "run", "--only", "libraries", "--docs", root / "doc"], capture_output=True, text=True)
        return done.returncode, done.stdout + done.stderr

    def test_hidden_items_pass(self):
        item = "#[doc(hidden)] pub mod internal { pub struct New; } impl Plain { #[doc(hidden)] pub fn new() {} }"
        self.assertEqual(self.judge(item=item, open="#[doc(hidden)] B"), (0, "all 8 names of 0.1.0 remain\n"))

    def test_visible_items_fail(self):
        status, output = self.judge(item="pub fn new() {}", open="B")
        self.assertEqual(status, 1)
        self.assertIn("No release lists these visible names:\nsmall::: new\nsmall::Open: B\n", output)
        self.assertIn("#[doc(hidden)]", output)

    def test_hidden_members_of_exhaustive_types_fail(self):
        status, output = self.judge(variant="#[doc(hidden)] B", field="#[doc(hidden)] pub b: u8")
        self.assertEqual(status, 1)
        self.assertIn("are gone:\nsmall::Closed: =1\nsmall::Plain: =1\n", output)
