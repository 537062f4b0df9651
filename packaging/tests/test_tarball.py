"""The tarballs. The built program stands in for the cross-compiled ones."""

import json
import os
import tomllib

from support import PACKAGING, QUORATE, Case, check_notices, run


class Tarball(Case):
    def build(self, target, **options):
        run("install", "-D", "--strip", QUORATE, self.directory / target / "dist/quorate")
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

    def test_a_dynamic_program_is_not_packed_as_static(self):
        self.assertIn("is not static", self.build("x86_64-unknown-linux-musl", code=1))

    def test_the_sbom_lists_the_locked_versions_of_the_linked_crates(self):
        sbom = json.loads(run(PACKAGING / "notices/build", "--sbom"))
        self.assertEqual(sbom["metadata"]["component"]["version"], run(QUORATE, "--version").split()[1])
        locked = {it["name"]: it["version"] for it in tomllib.loads((PACKAGING.parent / "Cargo.lock").read_text())["package"]}
        listed = {it["name"]: it["purl"] for it in sbom["components"]}
        self.assertEqual(listed["rustls"], f"pkg:cargo/rustls@{locked['rustls']}")
        self.assertIn("proptest", locked.keys() - listed.keys())


class Release(Case):
    def test_the_draft_has_every_file_with_its_checksum(self) -> None:
        """Wrappers of the program stand in for the two builds, and scripts for rustup, Docker and GitHub's client."""
        version, machine = run(QUORATE, "--version").split()[1], os.uname().machine
        tools, files = self.directory / "tools", self.directory / "files"
        tools.mkdir()
        for name in ("rustup", "musl-gcc", "docker", "gh"):
            (tools / name).write_text('#!/bin/sh\necho "$@"\ncat >/dev/null\n')
            (tools / name).chmod(0o755)
        for target, flag in {f"{machine}-unknown-linux-musl": "-static", "old-glibc": "-pie"}.items():
            (self.directory / target / "pgo").mkdir(parents=True)
            run("cc", flag, "-xc", "-", "-o", self.directory / target / "pgo/quorate",
                input=f'#include <unistd.h>\nint main(int count, char **words) {{ return execv("{QUORATE}", words); }}')
        environment = os.environ | {"PATH": f"{tools}:{os.environ['PATH']}", "BUILD_PROGRAM": "true",
                                    "CARGO_TARGET_DIR": str(self.directory), "IMAGE": "", "ENGINE": "docker"}
        self.assertIn("nothing was built", run(PACKAGING / "release/build", "v0.0.0", files, env=environment, input="", code=2))
        run(PACKAGING / "release/build", f"v{version}", files, env=environment, input="")
        request = run(PACKAGING / "release/publish", f"v{version}", files, env=environment, input="")

        checked = run("sha256sum", "--check", "SHA256SUMS", cwd=files).replace(": OK", "").split()
        self.assertEqual(sorted(name.rpartition(".")[2] for name in checked), ["deb", "gz", "gz", "json", "json"])
        self.assertEqual({it for it in request.split() if it.startswith("/")}, {str(files / it) for it in [*checked, "SHA256SUMS"]})
        for package in [*files.glob("*.deb"), *files.glob("*-musl.tar.gz")]:
            unpacked = self.directory / package.suffix
            self.assertEqual(run(run(PACKAGING / "release/unpack", package, unpacked).strip(), "--version"), run(QUORATE, "--version"))
        for library in ("musl", "gnu"):
            sbom = json.loads((files / f"quorate-{version}-{machine}-unknown-linux-{library}.cdx.json").read_text())
            self.assertIn("rustls", [it["name"] for it in sbom["components"]])
