"""One release gains and loses pods and shards in a real cluster, as the manual describes. No step loses an acknowledged write."""

import re

from kube.control_plane import Refusal, is_true
from kube.kubelet import Probe
from kube.release import TIMEOUT, Client, Release
from store import ADDRESS
from support import get


class Scaling(Release):
    def test_the_release_keeps_its_data(self) -> None:
        self.start_cluster()
        self.restrict()
        self.store = self.start_store()
        self.install("--wait", tls={"existingSecret": "quorate", "clients": True}, s3={"existingSecret": "s3"},
                     archive={"address": ADDRESS}, backup={"address": ADDRESS})
        self.assertEqual(len({pod["spec"]["nodeName"] for pod in self.api.items("pods").values()}), 3, "the pods spread")
        client = Client(self, uses_tls=True)
        for step in (self.back_up_and_archive, self.change_a_setting, self.drain, self.swap_addresses, self.restart_all,
                     self.lose_a_volume, self.repair_a_pod, self.add_pods, self.remove_pods, self.add_shards, self.remove_a_shard,
                     self.enlarge_the_volumes):
            self.step(step.__name__)
            step()
            self.settle()
            client.check()

    def members(self) -> dict[str, int]:
        """Waits until all pods of the first shard vote, and returns their ids."""
        self.settle()
        count = self.api.call("GET", "statefulsets/quorate")["spec"]["replicas"]
        status = self.api.wait("the voters", self.status, lambda it: it["voters"] == len(it["nodes"]) == count)
        return {node["address"].partition(".")[0]: node["node"] for node in status["nodes"]}

    def delete_claims(self, *pods: str) -> None:
        self.api.kubectl("delete", "pvc", *(f"data-{pod}" for pod in pods))

    def back_up_and_archive(self) -> None:
        self.assertIn("good", self.back_up("plain"))
        self.assertEqual(self.store.backup_count(), 1)
        self.store.wait_for_archive()

    def change_a_setting(self) -> None:
        with self.rolling():
            self.upgrade(memory="2Gi")
            self.api.kubectl("rollout", "status", "statefulset/quorate", TIMEOUT)

    def drain(self) -> None:
        machine = self.api.call("GET", "pods/quorate-0")["spec"]["nodeName"]
        # The pod cannot return while all machines are closed, so the budget stays used up.
        self.api.kubectl("cordon", "--selector=kubernetes.io/hostname")
        self.api.kubectl("drain", machine, TIMEOUT)
        with self.assertRaisesRegex(Refusal, "disruption budget"):
            self.api.create("pods/quorate-1/eviction", "quorate-1", apiVersion="policy/v1", kind="Eviction")
        self.api.kubectl("uncordon", "--selector=kubernetes.io/hostname")

    def swap_addresses(self) -> None:
        """Two pods swap their addresses while the third remembers the old ones. No probe may restart the third meanwhile."""
        first, second, third = (self.kubelet.pods[f"quorate-{ordinal}"] for ordinal in range(3))
        self.kubelet.reserved = {second.name: third.host, third.name: second.host}
        self.api.kubectl("cordon", "--selector=kubernetes.io/hostname")
        self.api.kubectl("delete", "pods", second.name, third.name)
        self.api.wait("the last pod to be unready", lambda: not is_true(self.api.call("GET", "pods/quorate-0"), "Ready"))
        for kind in ("startupProbe", "livenessProbe"):
            self.assertEqual(get(Probe(first.main, kind, first.host.address).url)[0], 200)
        self.api.kubectl("uncordon", "--selector=kubernetes.io/hostname")
        self.settle()
        self.assertEqual(first.exit_codes, [])

    def restart_all(self) -> None:
        self.api.kubectl("delete", "pods", "quorate-0", "quorate-1", "quorate-2")
        self.assertEqual(self.members(), {"quorate-0": 1, "quorate-1": 2, "quorate-2": 3})

    def lose_a_volume(self) -> None:
        self.api.kubectl("delete", "pvc/data-quorate-1", "pod/quorate-1")
        self.assertIn("quorate replace-node 2", self.wait_for_exit("quorate-1", 2))
        self.quorate("replace-node", "2", "--no-wait")
        self.assertEqual(self.members(), {"quorate-0": 1, "quorate-1": 4, "quorate-2": 3})

    def repair_a_pod(self) -> None:
        self.upgrade(updateStrategy="OnDelete", settings={"log-format": "mistyped"})
        self.api.kubectl("delete", "pod", "quorate-0")
        self.wait_for_exit("quorate-0", 2)
        self.assertIn("is not ready: quorate-0.", self.upgrade(updateStrategy="RollingUpdate", settings={"log-format": "text"}, code=1))
        self.upgrade(updateStrategy="OnDelete", settings={"log-format": "text"})
        self.api.kubectl("delete", "pod", "quorate-0")
        self.api.wait("the repaired pod", lambda: is_true(self.api.items("pods").get("quorate-0", {}), "Ready"))
        repaired = self.kubelet.pods["quorate-0"]
        self.upgrade(updateStrategy="RollingUpdate")
        self.settle()
        self.assertIs(self.kubelet.pods["quorate-0"], repaired)

    def add_pods(self) -> None:
        old = dict(self.kubelet.pods)
        self.upgrade("--wait", replicas=5)
        self.assertEqual(sorted(self.members().values()), [1, 3, 4, 5, 6])
        self.assertLessEqual(old.items(), self.kubelet.pods.items(), "no pod restarts")

    def remove_pods(self) -> None:
        members = self.members()
        for pod in ("quorate-3", "quorate-4"):
            self.assertIn(f"would delete {pod}, which is still a member", self.upgrade(replicas=3, code=1))
            self.quorate("remove-node", str(members.pop(pod)))
            self.wait_for_exit(pod, 3)
        self.upgrade("--wait", replicas=3)
        self.delete_claims("quorate-3", "quorate-4")
        self.assertEqual(self.members(), members)

    def add_shards(self) -> None:
        with self.rolling():
            self.upgrade(shards=3)
        self.api.wait("the Job", lambda: self.jobs("quorate-add-shards", "Complete"))
        self.assertEqual([shard["slots"] > 0 for shard in self.status("resting")["sharding"]["shards"]], [True] * 3)
        nodes = self.quorate("cli", "--cluster=quorate-all.shop.svc.cluster.local:9379", "--cacert=/certs/ca.crt",
                             "--pass-file=/auth/password", "cluster", "nodes")
        self.assertIn("quorate-s3-0.quorate-peers.shop.svc.cluster.local:9379", nodes)
        self.assertIn("good", self.back_up("sharded"))

    def remove_a_shard(self) -> None:
        self.assertIn("would delete quorate-s3, which still serves", self.upgrade(shards=2, code=1))
        self.quorate("remove-shard", "3")
        self.api.wait("the shard to be unready", lambda: not self.api.call("GET", "statefulsets/quorate-s3")["status"].get("readyReplicas"))
        self.upgrade("--wait", "--wait-for-jobs", shards=2)
        self.delete_claims("quorate-s3-0", "quorate-s3-1", "quorate-s3-2")
        self.assertEqual(sum(shard["slots"] for shard in self.status("resting")["sharding"]["shards"]), 16384)

    def enlarge_the_volumes(self) -> None:
        old = dict(self.kubelet.pods)
        for _ in self.api.items("statefulsets"):
            [advice] = re.findall("`kubectl (.*?)`", self.upgrade(storage={"size": "16Gi"}, code=1))
            self.api.kubectl(*advice.split())
        self.upgrade("--wait", storage={"size": "16Gi"})
        self.settle()
        self.assertLessEqual(old.items(), self.kubelet.pods.items(), "no pod restarts")
