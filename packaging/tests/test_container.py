"""The Containerfile and the compose file, interpreted by `image.py`."""

import re

import yaml

from image import Container, Image
from store import ADDRESS, Store
from support import PACKAGING, QUORATE, Case, Host, attempt, check_notices, run, wait_for, wait_for_text


class Containers(Case):
    def setUp(self):
        super().setUp()
        self.image = Image(self.directory)

    def wait_until_healthy(self, container):
        wait_for(lambda: attempt(*container.enter, *self.image.healthcheck), lambda result: result.returncode == 0)

    def test_the_labels_name_the_release_and_the_commit(self):
        labels = dict(label.removeprefix("org.opencontainers.image.").replace('"', "").split("=") for label in self.image.all("LABEL"))
        self.assertEqual("quorate {version} (commit {revision})\n".format(**labels), run(QUORATE, "--version"))

    def test_the_image_carries_the_notices(self):
        check_notices((self.image.root / "usr/share/doc/quorate/NOTICES").read_text())

    def test_any_user_id_runs_the_image_but_not_without_a_password(self):
        self.assertEqual(self.image.all("RUN") + self.image.all("ADD"), [], "the build needs no network")
        mounts = [(self.image.volume(self.directory / "data", "/data"), "/data", "rw")]
        for words in (["serve"], ["serve", "--check"], ["--bind", "0.0.0.0:6380"], ["--appendonly", "yes"]):
            self.assertIn("QUORATE_REQUIREPASS", Container(self, self.image, "open", {}, mounts).quorate(*words, code=2))
        environment = {"QUORATE_REQUIREPASS": "secret", "QUORATE_PORT": "tcp://192.0.2.1:6379"}
        container = Container(self, self.image, "single", environment, mounts, user="1000710000:0").start()
        self.wait_until_healthy(container)
        self.assertIn("1 of 1 voters answer", container.quorate("status"))
        container.stop()
        run(*container.enter, *self.image.healthcheck, code=1)

    def test_the_image_runs_a_sidecar_with_its_health_check(self) -> None:
        mounts = [(self.image.volume(self.directory / "data", "/data"), "/data", "rw")]
        node = Container(self, self.image, "node", {"QUORATE_REQUIREPASS": "secret"}, mounts).start()
        sidecar = Container(self, self.image, "sidecar", {"QUORATE_SIDECAR_ADMIN_BIND": "127.0.0.1:8479"}, [],
                            ["sidecar", "--cluster", f"{node.host.address}:6379"]).start()
        self.wait_until_healthy(sidecar)
        self.assertEqual(sidecar.quorate("cli", "-u", "redis://:secret@127.0.0.1", "incr", "visits").split()[-1], "1")
        self.assertIn("refused", attempt(QUORATE, "cli", "-h", sidecar.host.address, "ping").stdout)
        node.stop()
        wait_for_text(lambda: attempt(*sidecar.enter, *self.image.healthcheck).stdout, "no node serves")
        sidecar.stop()

    def test_the_command_lines_of_other_images_start_a_node(self):
        for number, line in enumerate(["--requirepass secret", "redis-server --save 60 1 --requirepass secret"]):
            mounts = [(self.image.volume(self.directory / f"data-{number}", "/data"), "/data", "rw")]
            container = Container(self, self.image, "habit", {}, mounts, line.split()).start()
            self.wait_until_healthy(container)
            self.assertIn("cluster_enabled:0", run(*container.enter, "redis-cli", "-a", "secret", "info", "cluster"))
            container.stop()

    def test_dev_listens_for_other_machines_only_with_a_password(self):
        mounts = [(self.image.volume(self.directory / "data", "/data"), "/data", "rw")]
        for environment, reply in [({}, "refused"), ({"QUORATE_REQUIREPASS": "secret"}, "NOAUTH")]:
            container = Container(self, self.image, "dev", environment, mounts, ["dev"]).start()
            wait_for_text(container.log, "Ctrl-C stops")
            self.wait_until_healthy(container)
            self.assertEqual("set QUORATE_REQUIREPASS" in container.log(), not environment)
            self.assertEqual(container.quorate("cli", "ping"), "PONG\n")
            for port in (6379, 7001, 7003):
                self.assertIn(reply, attempt(QUORATE, "cli", "-h", container.host.address, "-p", port, "ping").stdout)
            container.stop()

    def test_a_base_without_authorities_reaches_http_and_explains_https(self):
        host = Host()
        store = Store(self, host)
        mounts = [(self.image.volume(self.directory / "data", "/data"), "/data", "rw")]
        environment = {"QUORATE_REQUIREPASS": "secret", "QUORATE_ARCHIVE": ADDRESS} | store.variables
        container = Container(self, self.image, "archived", environment, mounts, host=host).start()
        store.wait_for_archive()
        self.assertIn("good", container.quorate("backup", ADDRESS))
        environment["AWS_ENDPOINT_URL"] = environment["AWS_ENDPOINT_URL"].replace("http", "https")
        tool = Container(self, self.image, "tool", environment, [], host=host)
        self.assertIn("install the package ca-certificates", tool.quorate("backup", "verify", ADDRESS, code=2))

    def service(self, name, service):
        self.assertIn(":" + run(QUORATE, "--version").split()[1], service["image"])
        volumes = [(volume + ":rw").split(":")[:3] for volume in service["volumes"]]
        mounts = [(self.image.volume(self.directory / source, target), target, mode) for source, target, mode in volumes]
        container = Container(self, self.image, name, service.get("environment", {}), mounts, service.get("command"))
        self.image.publish(name, container.host.address)
        return container.start()

    def test_compose_cluster_survives_a_restart_at_new_addresses(self):
        text = re.sub(r"\$\{QUORATE_PASSWORD.*?}", "secret", (PACKAGING / "container/compose.yaml").read_text())
        services = yaml.safe_load(text)["services"]
        certificates = services.pop("certificates")
        for starts in ("1", "2"):
            job = self.service("certificates", certificates)
            self.assertEqual(job.process.wait(), 0, job.log())
            nodes = [self.service(*service) for service in services.items()]
            self.assertIn("3 of 3 voters answer", nodes[0].quorate("status", "--wait", "caught-up"))
            self.wait_until_healthy(nodes[1])
            self.assertEqual(nodes[2].quorate("cli", "-a", "secret", "incr", "starts").split()[-1], starts)
            for node in nodes:
                node.stop()
