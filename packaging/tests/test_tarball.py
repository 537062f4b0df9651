"""The tarballs. The built program stands in for the cross-compiled ones."""

import json
import os
import tomllib

from support import PACKAGING, QUORATE, Case, check_notices, run, wrapper


class Tarball(Case):
    def build(self, target, program=QUORATE, **options):
        run("install", "-D", "--strip", program, self.directory / target / "dist/quorate")
        environment = os.environ | {"CARGO": "true", "CARGO_TARGET_DIR": str(self.directory)}
        return run(PACKAGING / "tarball/build", self.directory, target, env=environment, **options)

    def test_the_checksum_matches_and_the_unpacked_program_runs(self):
        self.build("x86_64-unknown-linux-gnu")
        version = run(QUORATE, "--version")
        name = f"quorate-{version.split()[1]}-x86_64-unknown-linux-gnu"
        self.assertEqual(run("sha256sum", "--check", "SHA256SUMS", cwd=self.directory), f"{name}.tar.gz: OK\n")
        run("tar", "xf", f"{name}.tar.gz", cwd=self.directory)
        self.assertEqual(run(self.directory / name / "quorate", "--version"), version)
        check_notices((self.directory / name / "NOTICES").read_text())
        for unit, command in {"quorate": "serve", "quorate-sidecar": "sidecar"}.items():
            self.assertIn(f"\nExecStart=/usr/bin/quorate {command} ", (self.directory / name / f"{unit}.service").read_text())

    def test_a_dynamic_program_is_not_packed_as_static(self):
        dynamic = wrapper(self.directory / "dynamic", "-pie")
        self.assertIn("is not static", self.build("x86_64-unknown-linux-musl", dynamic, code=1))

    def test_the_sbom_lists_the_locked_versions_of_the_linked_crates(self):
        sbom = json.loads(run(PACKAGING / "notices/build", "--sbom"))
        self.assertEqual(sbom["metadata"]["component"]["version"], run(QUORATE, "--version").split()[1])
        locked = {it["name"]: it["version"] for it in tomllib.loads((PACKAGING.parent / "Cargo.lock").read_text())["package"]}
        listed = {it["name"]: it["purl"] for it in sbom["components"]}
        self.assertEqual(listed["rustls"], f"pkg:cargo/rustls@{locked['rustls']}")
        self.assertIn("proptest", locked.keys() - listed.keys())
