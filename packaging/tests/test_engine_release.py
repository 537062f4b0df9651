"""A release with the real Podman and Helm, into a registry with TLS and a password."""

import json
import os
import re

from engine import EngineCase
from support import QUORATE, run, wait_for
from workflow import VERSION, Workflow

REGISTRY = "127.0.0.1:5000"
# The user `user` with the password `secret`.
USERS = "user:$2b$04$hy67EeXQDG5HXgd/HW3sv.nzb6YHb9QerDwbGruvIWU.pxVXOqAKm\n"


class Release(EngineCase):
    def start_registry(self):
        here = self.directory
        run(QUORATE, "cert", "--dir", here / "certs", "--host", "127.0.0.1")
        os.environ["SSL_CERT_FILE"] = str(here / "certs/ca.crt")
        (here / "users").write_text(USERS)
        (here / "registry.yml").write_text(json.dumps({
            "version": 0.1, "storage": {"filesystem": {"rootdirectory": f"{here}/registry"}},
            "auth": {"htpasswd": {"realm": "test", "path": f"{here}/users"}},
            "http": {"addr": REGISTRY, "tls": {"certificate": f"{here}/certs/node.crt", "key": f"{here}/certs/node.key"}}}))
        self.spawn("registry", ["docker-registry", "serve", here / "registry.yml"])
        wait_for(lambda: REGISTRY in run("ss", "-ltn"))

    def save_images(self, files):
        """Writes the files of two machines. The base image stands in for that of the other processor."""
        own = run("dpkg", "--print-architecture").strip()
        other = {"amd64": "arm64", "arm64": "amd64"}[own]
        for architecture in (own, other):
            if architecture == other:
                run("podman", "import", f"--arch={other}", self.base_archive, f"quorate:{VERSION}")
            file = files / f"quorate-{VERSION}-image-{architecture}.tar.gz"
            run("bash", "-o", "pipefail", "-c", f"docker save quorate:{VERSION} | gzip -1 >{file}")
        run("podman", "rmi", "--all", "--force")

    def test_the_commands_in_the_notes_fetch_the_image_and_the_chart(self):
        self.start_registry()
        workflow = Workflow(self.directory, f"{REGISTRY}/Owner/Quorate")
        workflow.build()
        self.save_images(workflow.files)
        workflow.run_job("publish", code=125, REGISTRY_PASSWORD="wrong")
        self.assertFalse(workflow.releases.exists())
        workflow.run_job("publish")
        self.assertEqual(workflow.state(), "--draft=false --latest")
        run("podman", "rmi", "--all", "--force")

        image, release = f"{REGISTRY}/owner/quorate", workflow.releases / f"v{VERSION}"
        for tag in (VERSION, VERSION.rpartition(".")[0], "latest"):
            manifests = json.loads(run("podman", "manifest", "inspect", f"{image}:{tag}"))["manifests"]
            self.assertEqual(sorted(it["platform"]["architecture"] for it in manifests), ["amd64", "arm64"])
        commands = re.findall(r"```sh\n(.*?)```", (release / "notes").read_text(), re.S)[0]
        run("bash", "-ec", commands, cwd=self.directory, env=os.environ | workflow.variables)
        self.assertEqual(run("docker", "run", "--rm", f"{image}:{VERSION}", "--version"), run(QUORATE, "--version"))
        self.assertIn("health", run("docker", "image", "inspect", "--format={{.HealthCheck}}", f"{image}:{VERSION}"))
        chart = self.directory / f"quorate-{VERSION}.tgz"
        self.assertEqual(chart.read_bytes(), (release / "files" / chart.name).read_bytes())
        self.assertIn(f'"{image}:{VERSION}"', run("helm", "template", chart, "--set=auth.existingSecret=a,tls.existingSecret=t"))
