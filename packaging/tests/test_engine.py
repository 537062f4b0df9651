"""The manual's commands for containers, in a real engine."""

import re

from engine import EngineCase
from support import PACKAGING, attempt, get, guide, run, wait_for, wait_for_text
from workflow import VERSION

IMAGE = f"quorate:{VERSION}"
PASSWORD = "choose-one"


def ask(port, *command, login=("--no-auth-warning", "-a", PASSWORD)):
    return attempt("timeout", "10", "redis-cli", "-p", port, *login, *command).stdout


def logs(name):
    return run("docker", "logs", name)


class Engine(EngineCase):
    def follow(self, heading):
        """Runs the blocks of a section in one shell."""
        return run("bash", "-ec", "".join(guide(heading, "starting/install.md")), cwd=PACKAGING.parent)

    def wait_until_healthy(self, name):
        wait_for(lambda: attempt("docker", "healthcheck", "run", name), lambda result: result.returncode == 0)

    def test_one_node_is_a_plain_redis_and_keeps_its_data(self):
        for starts in (1, 2):
            self.follow("Containers")
            self.wait_until_healthy("quorate")
            self.assertIn("cluster_enabled:0", ask(6379, "info"))
            self.assertIn("NOAUTH", ask(6379, "ping", login=()))
            self.assertEqual(ask(6379, "incr", "starts"), f"{starts}\n")
            self.assertEqual(run("docker", "exec", "quorate", "redis-cli", "ping"), "PONG\n")
            run("docker", "stop", "quorate")
            self.assertEqual(run("docker", "inspect", "--format={{.State.ExitCode}}", "quorate"), "0\n")
            run("docker", "rm", "quorate")

    def test_a_start_without_a_password_names_the_variable(self):
        for words in ([], ["redis-server"], ["--appendonly", "yes"]):
            self.assertIn("QUORATE_REQUIREPASS", run("docker", "run", "--rm", IMAGE, *words, code=2))

    def test_the_command_line_of_another_image_starts_a_node(self):
        self.follow("Commands from the images of Redis and Valkey")
        self.wait_until_healthy("cache")
        self.assertIn("cluster_enabled:0", ask(6380, "info"))
        self.assertIn("--appendonly is not needed", logs("cache"))

    def test_dev_serves_its_published_ports(self):
        self.follow("Three nodes in one container")
        wait_for_text(lambda: logs("quorate-dev"), "Ctrl-C stops")
        self.wait_until_healthy("quorate-dev")
        self.assertEqual([ask(port, "incr", "count") for port in (7001, 7002, 7003)], ["1\n", "2\n", "3\n"])
        self.assertIn("NOAUTH", ask(7002, "ping", login=()))
        self.assertEqual(get("http://127.0.0.1:8379/readyz")[0], 200)
        self.assertIn("3 of 3 voters answer", run("docker", "exec", "quorate-dev", "quorate", "status", "--wait", "caught-up"))
        run("docker", "stop", "quorate-dev")
        self.assertEqual(run("docker", "inspect", "--format={{.State.ExitCode}}", "quorate-dev"), "0\n")
        run("docker", "start", "quorate-dev")
        wait_for_text(lambda: ask(7003, "get", "count"), "3\n")

    def test_dev_without_a_password_stays_in_its_container(self):
        run("docker", "run", "--detach", "--name=open", "--publish=127.0.0.1:7001:7001", IMAGE, "dev")
        wait_for_text(lambda: logs("open"), "set QUORATE_REQUIREPASS")
        self.assertEqual(run("docker", "exec", "open", "quorate", "cli", "ping"), "PONG\n")
        self.assertIn("Connection refused", ask(7001, "ping", login=()))

    def test_cluster_clients_reach_the_shards_of_dev(self):
        run("docker", "run", "--detach", "--name=shards", "--publish=127.0.0.1:10001-10002:10001-10002", IMAGE,
            "dev", "--nodes=1", "--shards=2", "--", "--requirepass", PASSWORD)
        wait_for_text(lambda: logs("shards"), "Ctrl-C stops")
        wait_for(lambda: set(re.findall(r"(\S+)@", ask(10001, "cluster", "nodes"))), {"127.0.0.1:10001", "127.0.0.1:10002"}.__eq__)
        self.assertEqual([ask(10001, "-c", "set", key, "x") for key in "ab"], ["OK\n"] * 2)

    def test_the_demo_runs(self):
        self.assertRegex(run("docker", "run", "--rm", IMAGE, "dev", "--demo", "5"), r"lost +0")

    def test_the_compose_file_starts_a_cluster(self):
        self.spawn("service", ["podman", "system", "service", "--time=0", f"unix://{self.directory}/socket"])
        wait_for((self.directory / "socket").exists)
        self.assertIn("3 of 3 voters answer", self.follow("Three nodes with Compose"))
        self.assertEqual([ask(port, "incr", "count") for port in (7001, 7002, 7003)], ["1\n", "2\n", "3\n"])
