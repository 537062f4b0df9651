"""The status page in a browser, and `quorate status` beside it, while a real cluster is broken."""

import json

from browser import Browser
from support import QUORATE, Case, LocalNode, attempt, run, wait_for, wait_for_text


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
        self.assertLess(len(files), 30_000)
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
