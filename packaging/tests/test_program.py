"""The profile-guided build. These tests need no llvm-profdata, so the build itself checks that its profile is used."""

import os
import shutil
from pathlib import Path

from nodes import Failure
from support import PACKAGING, QUORATE, Case, run
from training.session import Session

PROGRAM = PACKAGING / "program"


class Training(Case):
    def changed_training(self, old, new):
        """Returns a copy of the training with one change in its mixes."""
        copy = shutil.copytree(PROGRAM, self.directory / "program")
        mixes = copy / "training/mixes.txt"
        self.assertIn(old, mixes.read_text())
        mixes.write_text(mixes.read_text().replace(old, new))
        return copy / "train"

    def test_the_program_accepts_every_request_and_has_no_other_family(self):
        run(PROGRAM / "train", "--quick", QUORATE, timeout=500)

    def test_a_request_with_an_error_fails_the_training(self):
        train = self.changed_training("DEL article:", "INCRBY article:")
        self.assertIn("the line was: INCRBY article:", run(train, "--quick", QUORATE, "search", code=1))

    def test_a_family_that_was_not_sent_is_named(self):
        session = Session(Path(QUORATE), self.directory, is_quick=True)
        session.sent.update(["BF.ADD", "PING"])
        self.assertRaisesRegex(Failure, "families: bitmap, cluster, generic", session.check_families)


class Build(Case):
    def test_a_wrong_llvm_profdata_ends_the_build_before_it_compiles(self):
        environment = os.environ | {"LLVM_PROFDATA": "true", "CARGO_TARGET_DIR": str(self.directory)}
        self.assertRegex(run(PROGRAM / "build", env=environment, code=1), r"\A.*no llvm-profdata of LLVM \d+; nothing was built\n\Z")

    def test_other_flags_compile_a_crate_again(self):
        (self.directory / "src").mkdir()
        (self.directory / "Cargo.toml").write_text('[package]\nname = "quorate"\nedition = "2024"\n[lib]\nname = "kv"\n[workspace]')
        (self.directory / "src/lib.rs").write_text("pub const HAS_FLAG: bool = cfg!(test);")
        (self.directory / "src/main.rs").write_text('fn main() { println!("{}", kv::HAS_FLAG) }')

        def output(flags):
            environment = os.environ | {"RUSTC_WORKSPACE_WRAPPER": str(PROGRAM / "rustc-wrapper"), "CARGO_TARGET_DIR": "target",
                                        "QUORATE_LIBRARY_FLAGS": flags, "QUORATE_PROGRAM_FLAGS": ""}
            text = run("cargo", "run", "--offline", env=environment, cwd=self.directory)
            return "Compiling" in text, text.split()[-1]

        outputs = [output(flags) for flags in ("", "", "--cfg\x1ftest")]
        self.assertEqual(outputs, [(True, "false"), (False, "false"), (True, "true")])
