"""Tests the parts of `bench/run capacity` that need no root: cgroups in a mock folder, the clients, and the table."""

import contextlib
import shutil
import socket
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from benchmarks import capacity
from comparison import quotas, reader, replay
from comparison.saturated import Interval
from nodes import Failure, wait_until


class Cgroups(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def nearest(self, own: str, mounts: dict[str, str], files: dict[str, str]) -> quotas.Cgroup:
        table = "".join(f"none {self.root / name} {kind} 0 0\n" for name, kind in mounts.items())
        for name, text in (files | {"proc/cgroup": own, "proc/mounts": table}).items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        return quotas.nearest(self.root / "proc")

    def written(self, parent: quotas.Cgroup) -> list[dict[str, str]]:
        """Returns a child's files during its limit and after an error, and checks that the error then removes the child."""
        seen = []
        # The kernel removes a cgroup together with its files.
        with mock.patch.object(Path, "rmdir", lambda it: shutil.rmtree(it)), self.assertRaises(KeyboardInterrupt), parent.child() as child:
            child.add(7)
            try:
                with child.limited(0.1):
                    seen.append({it.name: it.read_text() for it in child.folder.iterdir()})
                    raise KeyboardInterrupt
            finally:
                seen.append({it.name: it.read_text() for it in child.folder.iterdir()})
        self.assertEqual((child.folder.parent, child.folder.exists()), (parent.folder, False))
        return seen

    def test_version_1_is_found_beside_a_version_2_without_controllers(self) -> None:
        mounts = {"unified": "cgroup2 rw", "cpuset": "cgroup rw,cpuset", "cpu": "cgroup rw,cpu,cpuacct"}
        files = {"unified/cgroup.subtree_control": "", "cpu/cpu.cfs_quota_us": "-1", "cpu/own/cpu.cfs_quota_us": "-1"}
        parent = self.nearest("3:cpuset:/\n2:cpu,cpuacct:/own\n0::/\n", mounts, files)
        self.assertEqual(parent, quotas.Cgroup(self.root / "cpu/own", 1))
        expected = [{"cgroup.procs": "7", "cpu.cfs_period_us": "10000", "cpu.cfs_quota_us": it} for it in ("1000", "-1")]
        self.assertEqual(self.written(parent), expected)
        self.assertEqual(self.nearest("2:cpu,cpuacct:/docker/abc\n", mounts, {}).folder, self.root / "cpu")

    def test_version_2_takes_the_nearest_cgroup_that_passes_the_controller_on(self) -> None:
        passed_on = {"all": "cpu io", "all/user": "cpu memory", "all/user/one": "cpuset", "all/user/one/session": ""}
        files = {f"{folder}/cgroup.subtree_control": text for folder, text in passed_on.items()}
        parent = self.nearest("0::/user/one/session\n", {"all": "cgroup2 rw"}, files)
        self.assertEqual(parent, quotas.Cgroup(self.root / "all/user", 2))
        self.assertEqual(self.written(parent), [{"cgroup.procs": "7", "cpu.max": it} for it in ("1000 10000", "max")])

    def test_an_error_names_the_missing_controller_or_right(self) -> None:
        with self.assertRaisesRegex(Failure, "^needs the cpu controller.*$"):
            self.nearest("0::/\n", {"all": "cgroup2 rw"}, {"all/cgroup.subtree_control": "cpuset memory"})
        refusal = mock.patch.object(Path, "mkdir", side_effect=PermissionError)
        with refusal, self.assertRaisesRegex(Failure, "^needs root.*$"), quotas.Cgroup(self.root, 2).child():
            pass


class Clients(unittest.TestCase):
    def test_a_client_counts_whole_pipelines_and_ends_at_an_error(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        replay.build(folder / "replay")
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(60)
        operations = [replay.operation(it) for it in ("MULTI;MGET a b c;EXEC", "DEL a")]
        requests = b"".join(it.requests for it in operations)
        replies = b"+OK\r\n+QUEUED\r\n*2\r\n*3\r\n$-1\r\n$12\r\n\r\n-no\r\n*9\r\n-\r\n$0\r\n\r\n*0\r\n:-1\r\n"
        client = self.enterContext(replay.running([folder / "replay"], folder, listener.getsockname()[1], 1, operations, 2))
        connection = self.enterContext(contextlib.closing(listener.accept()[0]))
        connection.settimeout(60)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        received = self.enterContext(connection.makefile("rb"))
        for split in range(len(replies)):
            self.assertEqual((received.read(len(requests)), client.answered()), (requests, 2 * split))
            connection.sendall(replies[:split])
            connection.sendall(replies[split:])
        connection.sendall(b"-MOVED 1 elsewhere\r\n")
        wait_until("the client to end", client.process.poll)
        with self.assertRaisesRegex(Failure, "got the error MOVED 1 elsewhere$"):
            client.answered()


class Table(unittest.TestCase):
    @staticmethod
    def result(gain: float, *busy: float) -> capacity.Result:
        return capacity.Result([Interval(it, gain * it, list(busy)) for it in (4321, 4567, 4444)])

    def test_only_saturated_nodes_have_a_gain(self) -> None:
        results = {"plain": {2: [self.result(1.5, 1, 0.5, 0.9)], 8: [self.result(4, 1, 0.8, 0.89)]}, "web": {2: [self.result(1, 0.8, 1)]}}
        lines = capacity.table(results, 0)
        self.assertEqual(lines[2], "| plain clients | 2 | 128 | 4,440 [4,320–4,570] | 6,670 [6,480–6,850] | 1.50 | 100 / 50–90 |")
        page = "\n".join(lines) + "\n"
        self.assertEqual(([text for text, _ in reader.claims(page)], reader.mistakes(page)), (["1.50"], []))

    def test_the_control_must_gain_with_each_shard(self) -> None:
        faults = [capacity.fault("valkey", 8, self.result(it, 1, 1)) for it in (4, 7.8, 10)]
        self.assertEqual(list(map(bool, faults)), [True, False, True])


if __name__ == "__main__":
    unittest.main()
