"""The metrics of a real cluster, and the alerts, dashboard and documentation that name them."""

import json
import re

import yaml

from support import DOCS, PACKAGING, QUORATE, Case, LocalNode, LocalShard, attempt, get, run, wait_for, wait_for_text


def names_in(text):
    return set(re.findall(r"\b(?:quorate|process)_[a-z_]+", text))


def samples(node):
    lines = (line.rsplit(" ", 1) for line in node.get("/metrics").splitlines() if not line.startswith("#"))
    return {series: float(value) for series, value in lines}


class Metrics(Case):
    def test_metrics_are_true_and_complete(self):
        certs = self.directory / "certs"
        run(QUORATE, "cert", "--dir", certs, "--host", "127.0.0.1")
        tls = ["--peer-tls-ca", certs / "ca.crt", "--peer-tls-cert", certs / "node.crt", "--peer-tls-key", certs / "node.key"]
        archive = ["--archive", self.directory / "archive"]
        node, _, last = [LocalNode(self, number, *tls, *archive) for number in (1, 2, 3)]
        node.settle()
        self.check_commands(node)
        self.check_names(node)

        backup = "quorate_last_backup_timestamp_seconds"
        self.assertEqual(samples(node)[backup], 0)
        node.tool("backup", self.directory / "backup")
        wait_for(lambda: samples(node), lambda seen: seen[backup] >= seen["process_start_time_seconds"])

        node.tool("cli", "config", "set", "maxmemory", "1")
        wait_for_text(lambda: node.get("/status.json"), "maxmemory is 1B", "quorate cli config set maxmemory")

        wait_for_text(lambda: node.get("/metrics"), "quorate_failures_tolerated 1", '{cluster="orders",node="1"}')
        last.kill()
        wait_for_text(lambda: node.get("/metrics"),
                      "quorate_failures_tolerated 0", "quorate_voters 3", "quorate_voters_connected 2")

    def check_commands(self, node):
        attempt(QUORATE, "cli", "--cluster", node.address,
                input="set a 1\nget a\nget a\nlpush a 1\neval \"return redis.error_reply('INVENTED x')\" 0\n")
        seen = wait_for(lambda: samples(node), lambda seen: seen['quorate_command_errors_total{code="other"}'])
        self.assertNotIn("INVENTED", str(seen))
        for series, value in [
            ('errors_total{code="WRONGTYPE"}', 1),
            ('calls_total{command="get"}', 2),
            ('duration_seconds_count{kind="read"}', 2),
            ('duration_seconds_bucket{le="+Inf",kind="write"}', 3),
        ]:
            self.assertEqual(seen["quorate_command_" + series], value, series)
        self.assertGreater(seen['quorate_command_duration_seconds_sum{kind="write"}'], 0)

    def check_names(self, node):
        self.assertNotIn("shard", node.get("/metrics"))
        first, second = LocalShard(self, 1), LocalShard(self, 2)
        first.tool("add-shard", second.peer)
        sharded = wait_for_text(lambda: first.get("/metrics"), "quorate_shards 2", "quorate_shards_balanced 1")
        self.spawn("sidecar", [QUORATE, "sidecar", "--cluster", first.address, "--admin-bind", "127.0.0.1:8479"])
        sidecar = wait_for_text(lambda: get("http://127.0.0.1:8479/metrics")[1], "quorate_sidecar_degraded 1")
        section = (DOCS / "operating/monitoring.md").read_text().split("## Sidecars\n")[1].split("\n## ")[0]
        self.assertLessEqual(names_in(section), names_in(sidecar))
        existing = names_in(" ".join(samples(node) | samples(first)) + " " + sidecar)
        for file in ("alerts.yaml", "dashboard.json"):
            used = names_in((PACKAGING / "monitoring" / file).read_text())
            self.assertEqual(used - existing, set(), file)
        self.assertIn("# TYPE quorate_commands counter", node.get("/metrics", accept="application/openmetrics-text"))
        text = node.get("/metrics")
        documented = names_in((DOCS / "reference/metrics.md").read_text())
        self.assertEqual(documented - names_in(text + sharded + sidecar) - {"quorate_sidecar_"}, set())
        for page in (text, sharded, sidecar):
            run("promtool", "check", "metrics", input=page)

    def test_dashboard_queries_parse(self):
        panels = json.loads((PACKAGING / "monitoring/dashboard.json").read_text())["panels"]
        self.assertEqual(sum(panel["type"] == "row" for panel in panels), 8)
        queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
        rules = [{"record": f"query{index}", "expr": query.replace("$__rate_interval", "1m")}
                 for index, query in enumerate(queries)]
        file = self.directory / "queries.yaml"
        file.write_text(yaml.dump({"groups": [{"name": "dashboard", "rules": rules}]}))
        self.assertIn(f"{len(queries)} rules found", run("promtool", "check", "rules", file))
