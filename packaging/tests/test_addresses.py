"""The addresses that a node listens on, and its answers to cluster clients."""

from support import QUORATE, Case, Host, LocalNode, attempt, run, wait_for_text


def ask(address, *command):
    return attempt(QUORATE, "cli", "--cluster", address, *command).stdout


class Addresses(Case):
    def serve(self, launcher, *flags):
        self.spawn(self._testMethodName, [*launcher, QUORATE, "serve", "--data-dir", self.directory / "data",
                                          "--wal-segment-size", "2MiB", "--max-entry-size", "1MiB", *flags])

    def test_a_node_on_all_addresses_names_the_one_that_was_dialled(self):
        host = Host()
        self.serve(host.enter, "--bind", "0.0.0.0:7001", "--protected-mode", "no", "--redis-mode", "cluster")
        self.assertIn(host.address, wait_for_text(lambda: ask(f"{host.address}:7001", "cluster", "slots"), "16383"))

    def test_localhost_may_resolve_to_one_address_twice(self):
        # Without IPv6, the resolver gives this answer for the usual two lines.
        hosts = self.directory / "hosts"
        hosts.write_text("127.0.0.1 localhost\n" * 2)
        run("mount", "--bind", hosts, "/etc/hosts")
        self.serve(["env", "RESOLV_MULTI=on"], "--bind", "localhost:7001")
        wait_for_text(lambda: ask("127.0.0.1:7001", "ping"), "PONG")

    def test_links_have_all_fields(self):
        nodes = [LocalNode(self, number, "--redis-mode", "cluster") for number in (1, 2, 3)]
        links = wait_for_text(lambda: ask(nodes[0].address, "cluster", "links"), "direction")
        self.assertEqual(links.split()[:12:2],
                         ["direction", "node", "create-time", "events", "send-buffer-allocated", "send-buffer-used"])

    def test_a_node_can_present_itself_as_standalone(self):
        self.serve(["env", "QUORATE_REDIS_MODE=standalone"], "--bind", "127.0.0.1:7001")
        wait_for_text(lambda: ask("127.0.0.1:7001", "info", "server"), "redis_mode:standalone")
