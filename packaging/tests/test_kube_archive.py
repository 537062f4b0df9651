"""A release with an archive loses all its volumes, in a real cluster. The manual's steps bring its keys back."""

import re
import time

from kube.release import Client, Release
from store import ADDRESS
from support import get

STORE = {"s3": {"existingSecret": "s3"}}


class LostVolumes(Release):
    def setUp(self) -> None:
        super().setUp()
        self.start_cluster()
        self.start_store()

    def write_and_lose_all(self) -> Client:
        client = Client(self, uses_tls=False)
        self.api.wait("some writes", lambda: len(client.acknowledged) > 20)
        client.stop()
        stopped = time.time()
        pods = [name for name, pod in self.api.items("pods").items() if "hostname" in pod["spec"]]
        for pod in pods:
            self.wait_for_archive(pod, stopped)
        self.lose_volumes(*pods)
        return client

    def wait_for_archive(self, pod: str, moment: float) -> None:
        def archived() -> float:
            # The time of an idle log stands still.
            self.quorate("cli", "incr", "clock")
            metrics = get(f"http://{self.kubelet.pods[pod].host.address}:8379/metrics")[1]
            return float(re.findall(r"^quorate_archive_restorable_to_timestamp_seconds (.*)", metrics, re.M)[0])

        self.api.wait("the archive", archived, lambda until: until > moment + 1)

    def lose_volumes(self, *pods: str) -> None:
        # No pod returns before all have ended.
        self.api.kubectl("cordon", "--selector=kubernetes.io/hostname")
        self.api.kubectl("delete", *(f"pvc/data-{pod}" for pod in pods), *(f"pod/{pod}" for pod in pods))
        self.api.kubectl("uncordon", "--selector=kubernetes.io/hostname")

    def test_a_single_pod_restores_itself_or_starts_empty(self) -> None:
        self.install("--wait", replicas=1, founders=1, archive={"address": ADDRESS, "emptyStart": "restore"}, **STORE)
        client = self.write_and_lose_all()
        self.settle()
        client.check_keys()

        with self.rolling():
            self.upgrade(archive={"emptyStart": "stop"})
        self.lose_volumes("quorate-0")
        self.assertIn("the archive has data", self.wait_for_exit("quorate-0", 2))
        self.upgrade(archive={"emptyStart": "allow"})
        self.api.kubectl("delete", "pod", "quorate-0", "--ignore-not-found")
        self.settle()
        self.assertEqual(self.quorate("cli", "dbsize").split()[-1], "0")

    def test_two_shards_stop_and_a_new_installation_imports_them(self) -> None:
        self.install("--wait", "--wait-for-jobs", shards=2, archive={"address": ADDRESS}, **STORE)
        self.status("balanced")
        client = self.write_and_lose_all()
        self.api.wait("a refusal", lambda: any("the archive has data" in self.log(f"quorate-{it}").read_text() for it in range(3)))
        self.assertFalse(self.api.call("GET", "statefulsets/quorate")["status"].get("readyReplicas"))

        self.api.helm("uninstall", "quorate", "--wait")
        self.install("--wait", "--wait-for-jobs", shards=2, archive={"address": f"{ADDRESS}-2"}, createSecret={"enabled": False}, **STORE)
        self.quorate("import", ADDRESS)
        client.check_keys()
