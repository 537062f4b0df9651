"""The scripts of a release. Scripts stand in for rustup, the container engines, the registry and GitHub."""

import gzip
import json
import os
import shutil

from support import PACKAGING, QUORATE, Case, run
from workflow import VERSION, Workflow


class Release(Case):
    def setUp(self):
        super().setUp()
        self.workflow = Workflow(self.directory, "registry.example/Owner/Quorate")
        self.workflow.replace("podman", 'echo podman "$@"')
        self.workflow.replace("helm", f'[ "$1" != package ] || exec {shutil.which("helm")} "$@"; echo helm "$@"')

    def add_image(self, version):
        self.workflow.files.mkdir(exist_ok=True)
        (self.workflow.files / f"quorate-{version}-image-amd64.tar.gz").write_bytes(gzip.compress(b""))

    def test_a_tag_publishes_every_file_with_its_checksum(self):
        self.assertIn("nothing was built", self.workflow.build(code=2, GITHUB_REF_NAME="v0.0.0"))
        self.workflow.build()
        self.assertIn(f"quorate-{VERSION}.tgz oci://registry.example/owner/charts", self.workflow.run_job("publish"))
        self.assertEqual(self.workflow.state(), "--draft=false --latest")
        self.assertIn("is published already", self.workflow.run_job("publish", code=1))

        files = self.workflow.releases / f"v{VERSION}/files"
        self.assertNotRegex((files.parent / "notes").read_text(), r"\]\((?!https://|#)")
        checked = run("sha256sum", "--check", "SHA256SUMS", cwd=files).replace(": OK", "").split()
        self.assertEqual(sorted(name.rpartition(".")[2] for name in checked), ["deb", "deb", "gz", "gz", "json", "json", "tgz"])
        self.assertEqual({it.name for it in files.iterdir()}, {*checked, "SHA256SUMS"})
        for package in [*files.glob("*.deb"), *files.glob("*-musl.tar.gz")]:
            unpacked = self.directory / package.name
            self.assertEqual(run(run(PACKAGING / "release/unpack", package, unpacked).strip(), "--version"), run(QUORATE, "--version"))
        for library in ("musl", "gnu"):
            sbom = json.loads((files / f"quorate-{VERSION}-{os.uname().machine}-unknown-linux-{library}.cdx.json").read_text())
            self.assertIn("rustls", [it["name"] for it in sbom["components"]])
        template = ("helm", "template", files / f"quorate-{VERSION}.tgz", "--set=auth.existingSecret=a,tls.existingSecret=t")
        self.assertIn(f'image: "registry.example/owner/quorate:{VERSION}"', run(*template))
        self.assertIn(f'image: "mirror.example/owner/quorate:{VERSION}"', run(*template, "--set=global.imageRegistry=mirror.example"))

    def test_only_the_newest_release_moves_the_short_tags(self):
        for version, tags in {"1.10.1": "1.10.1 1.10 latest", "1.9.3": "1.9.3 1.9", "1.10.0": "1.10.0", "2.0.0-rc.1": "2.0.0-rc.1",
                              "1.10.2": "1.10.2 1.10 latest"}.items():
            self.add_image(version)
            lines = self.workflow.run_job("publish", GITHUB_REF_NAME=f"v{version}").splitlines()
            self.assertEqual([line.rpartition(":")[2] for line in lines if "manifest push" in line], tags.split())
            self.assertEqual("--latest" in self.workflow.state(version).split(), "latest" in tags)

    def test_a_failed_push_leaves_a_draft_that_a_second_run_publishes(self):
        self.add_image(VERSION)
        self.workflow.replace("podman", '[ "$2" != push ]')
        self.workflow.run_job("publish", code=1)
        self.assertIn("--draft", self.workflow.state().split())
        self.workflow.replace("podman")
        self.workflow.run_job("publish")
        self.assertIn("--draft=false", self.workflow.state())
