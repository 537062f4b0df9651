"""A node whose system calls fail for a while. strace injects the errors."""

from support import QUORATE, Case, attempt, run, wait_for


class SystemCalls(Case):
    def serve_despite(self, call, error, when):
        """Fails the calls with the numbers `when` in each thread, and counts to 100 meanwhile."""
        trace = self.directory / "trace"
        # With -D the node stays our child, and strace ends with it.
        node = self.spawn(call, ["strace", "-Df", "-o", trace, f"--trace={call}", f"--inject={call}:error={error}:when={when}",
                                 QUORATE, "serve", "--bind", "127.0.0.1:7001", "--data-dir", self.directory / "data",
                                 "--wal-segment-size", "2MiB", "--max-entry-size", "1MiB", "--request-timeout", "25s"])
        cli = [QUORATE, "cli", "-p", "7001"]

        def ask(*command):
            self.assertIsNone(node.poll(), self.log(call).read_text())
            return attempt(*cli, *command).stdout

        wait_for(lambda: ask("exists", "n") == "0\n")
        for count in range(1, 101):
            self.assertEqual(wait_for(lambda: ask("incr", "n"), lambda reply: "DISKFULL" not in reply), f"{count}\n")
        self.assertIn("INJECTED", trace.read_text())
        node.kill()
        node.wait()
        run(QUORATE, "wal", "verify", self.directory / "data")
        return self.log(call).read_text()

    def test_an_interrupted_allocation_is_repeated(self):
        self.serve_despite("fallocate", "EINTR", "1..2")

    def test_a_sync_without_space_waits(self):
        self.assertIn("the disk is full", self.serve_despite("fdatasync", "ENOSPC", "40..42"))
