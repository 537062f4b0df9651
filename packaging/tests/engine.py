"""Podman with a store of its own, under the name `docker`.

The tests have no registry to pull from, so the program's libraries stand in for the base image.
"""

import os
import shutil

from support import OUTPUT, PACKAGING, QUORATE, Case, attempt, copy_libraries, run

DOCKER = """#!/bin/sh
[ "$1" != compose ] || {{ shift; exec {compose} "$@"; }}
exec podman "$@"
"""
# Debian's crun refuses machines that have both versions of control groups. The default limits may exceed those of this machine.
SETTINGS = """[containers]
default_ulimits = []
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
tmp_dir = "{directory}/engine"
[network]
network_backend = "netavark"
network_config_dir = "{directory}/networks"
"""
STORAGE = '[storage]\ndriver = "overlay"\ngraphroot = "{directory}/store"\nrunroot = "{directory}/state"\n'


class EngineCase(Case):
    """A test whose engine has the image, as the manual builds it."""

    def setUp(self) -> None:
        super().setUp()
        tools, base = self.directory / "tools", self.directory / "base"
        run("install", "-D", "/dev/stdin", tools / "docker", input=DOCKER.format(compose=OUTPUT / "compose/bin/docker-compose"))
        for variable, text in {"CONTAINERS_CONF": SETTINGS, "CONTAINERS_STORAGE_CONF": STORAGE}.items():
            (self.directory / variable).write_text(text.format(directory=self.directory))
            os.environ[variable] = str(self.directory / variable)
        os.environ.update(PATH=f"{tools}:{os.environ['PATH']}", BASE="localhost/base", XDG_RUNTIME_DIR=str(self.directory),
                          DOCKER_HOST=f"unix://{self.directory}/socket", DOCKER_CONFIG=str(self.directory / "docker"))
        run("install", "-D", "/dev/stdin", self.directory / "docker/config.json", input="{}")
        # The suite has no systemd for the timers of health checks.
        os.environ["DISABLE_HC_SYSTEMD"] = "true"
        # Podman keeps a cache and its locks there, wherever its store is.
        for path in ("/var/lib/containers", "/dev/shm"):
            run("mount", "--mkdir", "-t", "tmpfs", "engine", path)
        self.addCleanup(attempt, "podman", "rm", "--all", "--force", "--volumes", "--time=0")

        run("install", "-d", "-m1777", base / "tmp")
        copy_libraries(QUORATE, base)
        self.base_archive = shutil.make_archive(str(base), "tar", base)
        run("podman", "import", self.base_archive, os.environ["BASE"])
        run(PACKAGING / "container/build", QUORATE)
