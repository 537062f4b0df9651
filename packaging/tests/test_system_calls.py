"""A node whose system calls fail for a while. strace injects the errors."""

from support import QUORATE, Case, attempt, get, run, wait_for, wait_for_text


class SystemCalls(Case):
    def serve(self, call, error, when):
        """Starts a node, and fails the calls with the numbers `when` in each of its threads."""
        trace = self.directory / "trace"
        # With -D the node stays our child, and strace ends with it.
        return self.spawn(call, ["strace", "-Df", "-o", trace, f"--trace={call}", f"--inject={call}:error={error}:when={when}",
                                 QUORATE, "serve", "--bind", "127.0.0.1:7001", "--data-dir", self.directory / "data",
                                 "--wal-segment-size", "2MiB", "--max-entry-size", "1MiB", "--request-timeout", "25s",
                                 "--admin-bind", "127.0.0.1:9001"])

    def serve_despite(self, call, error, when, counts=range(1, 101)):
        """Increments a counter while calls fail, and expects the replies `counts`."""
        node = self.serve(call, error, when)
        cli = [QUORATE, "cli", "-p", "7001"]

        def ask(*command):
            self.assertIsNone(node.poll(), self.log(call).read_text())
            return attempt(*cli, *command).stdout

        wait_for(lambda: ask("exists", "n") in ("0\n", "1\n"))
        for count in counts:
            self.assertEqual(wait_for(lambda: ask("incr", "n"), lambda reply: "DISKFULL" not in reply), f"{count}\n")
        self.assertIn("INJECTED", (self.directory / "trace").read_text())
        node.kill()
        node.wait()
        run(QUORATE, "wal", "verify", self.directory / "data")
        return self.log(call).read_text()

    def test_an_interrupted_allocation_is_repeated(self):
        self.serve_despite("fallocate", "EINTR", "1..2")

    def test_a_sync_without_space_waits(self):
        self.assertIn("the disk is full", self.serve_despite("fdatasync", "ENOSPC", "40..42"))

    def test_a_refused_accept_is_logged(self):
        self.assertIn("Permission denied", self.serve_despite("accept4", "EACCES", "1..3", [1]))

    def test_a_restart_without_space_waits_and_can_be_stopped(self):
        self.serve_despite("fdatasync", "EINTR", "1", [1])
        node = self.serve("fsync", "ENOSPC", "1+")
        wait_for_text(lambda: get("http://127.0.0.1:9001/readyz")[1], "the disk is full")
        self.assertEqual(get("http://127.0.0.1:9001/healthz")[0], 200)
        node.terminate()
        self.assertEqual(node.wait(), 0)
        self.assertIn("the start continues", self.serve_despite("fsync", "ENOSPC", "1..2", [2]))
