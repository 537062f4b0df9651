"""A strict platform, in a real cluster: only IPv6, three binding zones, and a certificate for every client."""

from kube.control_plane import Object
from kube.release import Release
from store import ADDRESS
from support import run

ZONE = "topology.kubernetes.io/zone"


class StrictPlatform(Release):
    def test_pods_jobs_and_shards_work_without_ipv4(self) -> None:
        self.start_cluster()
        self.restrict()
        store = self.start_store()
        self.move_machine_to("b")
        self.install(ipFamily="IPv6", requireThreeZones=True, shards=1, s3={"existingSecret": "s3"}, archive={"address": ADDRESS},
                     backup={"address": ADDRESS}, service={"port": 6380, "trafficDistribution": "PreferClose"},
                     tls={"existingSecret": "quorate", "clients": True, "requireClientCertificate": True},
                     serviceAccount={"create": True}, networkPolicy={"enabled": True}, settings={"read-lease": False})

        self.step("the third pod waits for a third zone")
        self.api.wait("a pending pod", lambda: "didn't match pod topology spread" in str(self.api.items("pods")))
        self.move_machine_to("c")
        self.settle()
        self.assertEqual(run("ip", "-n", self.kubelet.pods["quorate-0"].host.name, "-4", "address", "show", "eth0"), "")
        self.quorate("cli", "mset", "a", "1", "b", "2")
        endpoints = self.api.wait("the endpoints", lambda: self.network.endpoints("quorate"), lambda found: len(found) == 3)
        self.assertEqual({it["zone"]: it["hints"]["forZones"] for it, _ in endpoints}, {zone: [{"name": zone}] for zone in "abc"})
        login = ("cli", "--cluster=quorate.shop.svc.cluster.local:6380", "--cacert=/certs/ca.crt", "--pass-file=/auth/password")
        self.assertIn("certificate", self.kubelet.pods["quorate-0"].quorate(*login, "ping", code=1).lower())

        self.step("a pod and a shard join")
        self.upgrade("--wait", "--wait-for-jobs", shards=2, replicas=4)
        self.api.wait("four voters", lambda: self.status("resting")["voters"] == 4)
        self.assertEqual(self.quorate(*login, "--cert=/certs/tls.crt", "--key=/certs/tls.key", "mget", "a", "b").split(), ["1", "2"])
        self.assertIn("good", self.back_up("first"))
        store.wait_for_archive()
        self.check_network_policy()

    def check_network_policy(self) -> None:
        """Nothing enforces the policy here, so this compares it with the pods' sockets. The server evaluates its selectors."""
        policy = self.api.call("GET", "networkpolicies/quorate")["spec"]
        pods = self.api.items("pods")
        nodes = {name for name, pod in pods.items() if "hostname" in pod["spec"]}
        self.assertEqual(self.select(policy["podSelector"]), nodes)
        self.assertLess(nodes, set(pods))
        sockets = "".join(run(*self.kubelet.pods[name].host.enter, "ss", "-Hltn") for name in nodes)
        ports = {int(line.split()[3].rpartition(":")[2]) for line in sockets.splitlines()}
        admitted: dict[int, set[str]] = {port: set() for port in ports}
        for rule in policy["ingress"]:
            for port in [it["port"] for it in rule.get("ports", [])] or ports:
                admitted[port].update(*(self.select(it["podSelector"]) for it in rule["from"]))
        self.assertEqual(admitted, {6379: set(pods), 7379: nodes, 8379: set(pods), 9379: set(pods)})

    def select(self, selector: Object) -> set[str]:
        terms = [f"{key}={value}" for key, value in selector.get("matchLabels", {}).items()]
        terms += [f"{it['key']} {it['operator'].lower()} ({','.join(it['values'])})" for it in selector.get("matchExpressions", [])]
        return set(self.api.kubectl("get", "pods", f"--selector={','.join(terms)}", "--output=jsonpath={.items[*].metadata.name}").split())

    def move_machine_to(self, zone: str) -> None:
        self.api.call("PATCH", "nodes/c", {"metadata": {"labels": {ZONE: zone}}})
