"""The status page in a browser, and `quorate status` beside it, while a real cluster is broken."""

import json
import signal

from browser import Browser
from support import QUORATE, Case, LocalNode, LocalShard, attempt, run, wait_for, wait_for_text


def essentials(text):
    """Returns the parts of a JSON status that do not change from one moment to the next."""
    status = json.loads(text)
    nodes = [(sorted(node), node["node"], node["address"], node.get("role")) for node in status["nodes"]]
    return sorted(status), nodes, [status[key] for key in ("summary", "healthy", "problems", "events")]


class Status(Case):
    def test_page_and_terminal_follow_an_incident(self):
        self.browser = Browser(self.directory)
        self.addCleanup(self.browser.close)
        nodes = [LocalNode(self, number) for number in (1, 2, 3)]
        leader = nodes.pop(nodes[0].settle()["leader"] - 1)
        self.seen, other = nodes
        self.url = f"http://{self.seen.admin}/"
        self.healthy()
        self.leader_killed(leader)
        self.other_devices()
        self.quorum_lost(other)
        leader.start()
        other.start()
        self.seen.settle()
        self.disks_full([leader, *nodes])
        self.seen.kill()
        wait_for_text(self.browser.text, "This node does not answer")
        self.browser.screenshot("unreachable")
        self.assertEqual(self.browser.errors, [])

    def expect(self, name, *parts):
        """Waits until the open page and the terminal show `parts`, and both JSON documents agree."""
        def terminal(*flags):
            return attempt(QUORATE, "status", "--cluster", self.seen.address, *flags).stdout

        wait_for_text(terminal, *parts)
        wait_for(lambda: [essentials(terminal("--json")), essentials(self.seen.get("/status.json"))],
                 lambda both: both[0] == both[1])
        wait_for_text(self.browser.text, *parts)
        self.browser.screenshot(name)

    def healthy(self):
        self.seen.tool("cli", input="set private-key private-value\n" * 50)
        self.browser.open(self.url)
        self.expect("healthy", "Serving: node", "3 of 3 voters answer, one may fail", "commands/s")
        wait_for_text(lambda: " ".join(self.browser.text().split()), "keys 1 data ", " clients ", "s ago now")
        files = "".join(self.seen.get(path) for path in ("/", "/status.css", "/status.js"))
        self.assertLess(len(files), 40_000)
        self.assertNotIn("private", files + self.seen.get("/status.json"))
        wait_for(lambda: self.browser.value("document.querySelectorAll('td a').length") == 3)
        wait_for(lambda: attempt(QUORATE, "health", "--admin", self.seen.admin).returncode == 0)

    def leader_killed(self, leader):
        watch = self.spawn("watch", [QUORATE, "status", "--watch", "--json", "--cluster", leader.address])
        wait_for_text(self.log("watch").read_text, "3 of 3 voters")
        leader.kill()
        self.expect("leader-killed", "2 of 3 voters answer, none may fail", f"quorate replace-node {leader.number}")
        wait_for_text(self.browser.text, "last heard", f"node {leader.number} stopped answering")
        wait_for_text(self.log("watch").read_text, "2 of 3 voters")
        watch.kill()
        self.seen.tool("status", "--wait", "ready")
        self.assertIn("gave up", self.seen.tool("status", "--wait", "caught-up", "--timeout", "300ms", code=1))
        self.assertIn("no answer", run(QUORATE, "health", "--live", "--admin", leader.admin, code=1))

    def other_devices(self):
        background = "getComputedStyle(document.body).backgroundColor"
        self.browser.open(self.url, width=360)
        self.assertLessEqual(self.browser.value("document.documentElement.scrollWidth"), 360)
        self.browser.screenshot("narrow")
        light = self.browser.value(background)
        self.browser.open(self.url, scheme="dark")
        self.assertNotEqual(self.browser.value(background), light)
        self.browser.screenshot("dark")
        self.browser.open(self.url, script=False)
        wait_for_text(self.browser.text, "2 of 3 voters answer", "commands/s", "Recent events")
        self.browser.screenshot("script-off")
        self.browser.open(self.url)

    def quorum_lost(self, other):
        other.kill()
        self.expect("quorum-lost", "Not serving, no quorum: 1 of 3 voters answer, 2 are needed", "no leader")
        self.assertEqual(self.browser.value("document.querySelector('h1').className"), "alarm")
        self.seen.tool("status", code=1)
        run(QUORATE, "health", "--admin", self.seen.admin, code=1)
        run(QUORATE, "health", "--live", "--admin", self.seen.admin)

    def disks_full(self, nodes):
        def write():
            for node in nodes:
                attempt("dd", "if=/dev/zero", f"of={node.disk}/filler", "bs=1M", "oflag=append", "conv=notrunc")
            attempt(QUORATE, "cli", "--cluster", self.seen.address, input=f"set key {'x' * 400_000}\n")
            return self.seen.get("/status.json")

        # A leader with a full disk hands over, so writes stop for good only when two disks are full.
        wait_for(write, lambda status: status.count('"state": "disk full"') >= 2)
        self.expect("disk-full", "Refusing writes for lack of disk space", "ALARM: the disk of node", "df -h")


class Shards(Case):
    def test_page_and_terminal_follow_the_shards(self) -> None:
        self.browser = Browser(self.directory)
        self.addCleanup(self.browser.close)
        self.first, second, third = (LocalShard(self, number) for number in (1, 2, 3))
        self.url = f"http://{self.first.admin}/"
        self.browser.open(self.url)
        self.first.tool("cli", "eval", "for i = 1, 3000 do redis.call('set', 'private' .. i, i) end", "0")
        self.expect("shards-waiting", f"quorate add-shard {second.peer}", f"quorate add-shard {third.peer}")
        # A new shard serves nothing, but must be reachable to be added.
        self.assertIn("this new shard is closed", second.tool("status", code=1))
        run(QUORATE, "health", "--admin", second.admin)

        for shard in (second, third):
            self.first.tool("add-shard", shard.peer, "--no-wait")
        self.first.tool("status", "--wait", "resting")
        self.expect("shards-balanced", "Serving all slots on 3 shards", "the shards are balanced")
        self.check_figures(second)

        third.process.send_signal(signal.SIGSTOP)
        self.expect("shards-silent", "Not serving 5,", "ALARM: shard 3 has been silent", f"status --cluster {third.address}")
        self.first.tool("status", code=1)
        self.assertIn("quorate_shards_silent 1", self.first.get("/metrics"))
        self.other_devices()
        third.process.send_signal(signal.SIGCONT)

        self.first.tool("remove-shard", "3")
        self.expect("shards-removed", "Serving all slots on 2 shards")
        wait_for_text(lambda: attempt(QUORATE, "health", "--admin", third.admin).stdout, "was removed")
        self.assertEqual(self.browser.errors, [])

    def expect(self, name: str, *parts: str) -> None:
        wait_for_text(lambda: attempt(QUORATE, "status", "--cluster", self.first.address).stdout, *parts)
        wait_for_text(self.browser.text, *parts)
        self.browser.screenshot(name)

    def check_figures(self, other: LocalShard) -> None:
        """Addresses of two shards are no conflict, and the figures of all shards add up."""
        def totals() -> list[int]:
            status = json.loads(run(QUORATE, "status", "--json", "--cluster", f"{other.address},{self.first.address}"))
            shards = status["sharding"]["shards"]
            return [status["sharding"]["shard"], len(status["nodes"]), *(sum(it[key] for it in shards) for key in ("slots", "keys"))]

        wait_for(totals, lambda seen: seen == [1, 1, 16384, 3000])
        covered = "[...document.querySelectorAll('#shards rect')].reduce((sum, it) => sum + it.getBBox().width, 0)"
        band = self.browser.value("document.querySelector('#shards svg').clientWidth")
        self.assertAlmostEqual(self.browser.value(covered), band, delta=1)
        self.assertNotIn("private", self.first.get("/") + self.first.get("/status.json"))

    def other_devices(self) -> None:
        for width, scheme in [(360, "light"), (360, "dark"), (1100, "dark")]:
            self.browser.open(self.url, width=width, scheme=scheme)
            self.assertLessEqual(self.browser.value("document.documentElement.scrollWidth"), width)
            self.browser.screenshot(f"shards-{width}-{scheme}")
