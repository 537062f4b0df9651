"""The chart's guard for upgrades. Helm asks a stand-in for the API server, which knows only pods."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import yaml
from support import Case
from test_chart import render, template


def resources(group_version, *kinds):
    listed = [{"name": kind.lower() + "s", "kind": kind, "namespaced": True, "verbs": ["get"]} for kind in kinds]
    return {"kind": "APIResourceList", "groupVersion": group_version, "resources": listed}


def group(name):
    version = {"groupVersion": f"{name}/v1", "version": "v1"}
    return {"name": name, "versions": [version], "preferredVersion": version}


DISCOVERY = {
    "/version": {"major": "1", "minor": "31", "gitVersion": "v1.31.0"},
    "/api": {"kind": "APIVersions", "versions": ["v1"]},
    "/apis": {"kind": "APIGroupList", "groups": [group("apps"), group("batch"), group("policy")]},
    "/api/v1": resources("v1", "Pod", "Service"),
    "/apis/apps/v1": resources("apps/v1", "StatefulSet"),
    "/apis/batch/v1": resources("batch/v1", "Job"),
    "/apis/policy/v1": resources("policy/v1", "PodDisruptionBudget"),
}


class Api(BaseHTTPRequestHandler):
    def do_GET(self):
        found = self.server.objects.get(self.path.partition("?")[0])
        body = json.dumps(found or {"apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404})
        self.send_response(200 if found else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


class Guard(Case):
    def setUp(self):
        super().setUp()
        self.api = ThreadingHTTPServer(("127.0.0.1", 0), Api)
        threading.Thread(target=self.api.serve_forever, daemon=True).start()
        self.addCleanup(self.api.server_close)
        self.addCleanup(self.api.shutdown)
        config = self.directory / "kubeconfig"
        config.write_text(yaml.dump({
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{self.api.server_port}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}], "current-context": "test"}))
        config.chmod(0o600)
        self.flags = ["--dry-run=server", "--is-upgrade", "--disable-openapi-validation", f"--kubeconfig={config}"]

    def set_pods(self, states):
        """`states` has a letter for each pod: Ready, Broken, Pending, Terminating or Missing."""
        objects = self.api.objects = dict(DISCOVERY)
        if states:
            objects["/apis/apps/v1/namespaces/shop/statefulsets/quorate"] = {
                "apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"replicas": len(states)}}
        for ordinal, state in enumerate(states):
            conditions = [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": str(state != "B")}]
            if state != "M":
                objects[f"/api/v1/namespaces/shop/pods/quorate-{ordinal}"] = {
                    "apiVersion": "v1", "kind": "Pod", "status": {} if state == "P" else {"conditions": conditions},
                    "metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"} if state == "T" else {}}

    def test_no_pod_stops_while_a_lower_one_is_down(self):
        for states, named in [("BRR", "0"), ("RBR", "1"), ("RPR", "1"), ("TRR", "0"), ("RMR", "1"), ("BRB", "0"), ("RRRBR", "3")]:
            self.set_pods(states)
            self.assertIn(f"is not ready: quorate-{named}.", template(*self.flags, code=1, replicas=len(states)), states)

    def test_a_first_start_a_broken_highest_pod_and_scaling_pass(self):
        for states, replicas in [("", 3), ("PPP", 3), ("BBB", 3), ("RRR", 3), ("RRB", 3), ("RRR", 5), ("RRRBR", 3)]:
            self.set_pods(states)
            strategy = render(*self.flags, replicas=replicas)["StatefulSet"]["updateStrategy"]
            self.assertEqual(strategy["type"], "RollingUpdate", states)

    def test_the_advice_repairs_a_pod_and_stops_no_other(self):
        self.set_pods("BRR")
        refusal = template(*self.flags, code=1, memory="2Gi")
        self.assertIn("add --set updateStrategy=OnDelete, run `kubectl -n shop delete pod quorate-0`", refusal)
        held = render(*self.flags, "--set=updateStrategy=OnDelete", memory="2Gi")["StatefulSet"]
        self.assertEqual(held["updateStrategy"], {"type": "OnDelete", "rollingUpdate": None})
        self.set_pods("RRR")
        resumed = render(*self.flags, "--set=updateStrategy=RollingUpdate", memory="2Gi")["StatefulSet"]
        self.assertEqual(resumed["template"], held["template"], "the repaired pod does not restart again")

    def test_only_a_removed_shard_is_deleted(self) -> None:
        self.set_pods("RRR")
        for shard, ready in [(2, 0), (3, 3)]:
            self.api.objects[f"/apis/apps/v1/namespaces/shop/statefulsets/quorate-s{shard}"] = {
                "apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"replicas": 3}, "status": {"readyReplicas": ready}}
        for count in (0, 1, 2):
            self.assertIn("would delete quorate-s3, which still serves", template(*self.flags, code=1, shards=count))
        self.assertIn("StatefulSet-s3", render(*self.flags, shards=3))
        self.api.objects["/apis/apps/v1/namespaces/shop/statefulsets/quorate-s3"]["status"] = {}
        self.assertNotIn("StatefulSet-s3", render(*self.flags, shards=2))
