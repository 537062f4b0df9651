"""The short form of the suites kube_*: the chart is installed in a real cluster, serves a client and a sidecar, and writes a backup."""

import re

import yaml  # type: ignore[import-untyped]
from support import DOCS

from kube.addons import DOMAIN
from kube.release import TAINT, Client, Release


class Installation(Release):
    def test_a_restricted_namespace_runs_the_pods_and_the_jobs(self) -> None:
        self.start_cluster()
        self.restrict()
        self.create_claim("backups")
        self.install(tls={"existingSecret": "quorate", "clients": True}, backup={"existingClaim": "backups"})
        self.settle()
        self.assertEqual(self.status()["voters"], 3)
        Client(self, uses_tls=True).check()
        self.check_sidecar()
        self.assertIn("good", self.back_up("first"))
        self.assertIn("quorate-2, which is still a member", self.upgrade(replicas=2, founders=2, code=1))

    def check_sidecar(self) -> None:
        """Runs the manual's sidecar beside an application, which counts on one connection while the leader's pod is deleted."""
        section = (DOCS / "starting/kubernetes.md").read_text().split("## Connect the application\n")[1].split("\n## ")[0]
        section = section.replace("shop.svc.cluster.local", DOMAIN).replace("quorate-tls", "quorate")
        plain, tls = map(yaml.safe_load, re.findall(r"```yaml\n(.*?)```", section, re.S))
        [sidecar], [more] = plain["initContainers"], tls["initContainers"]
        node = self.kubelet.pods["quorate-0"]
        sidecar |= more | {"args": sidecar["args"] + more["args"], "image": node.main["image"]}
        password = node.secret("quorate")["password"].strip()
        application = {key: sidecar[key] for key in ("image", "resources", "securityContext")} | {
            "name": "application", "env": [{"name": "REDISCLI_AUTH", "value": password}],
            "args": ["cli", "-h", "127.0.0.1", "-r", "-1", "-i", "0.05", "incr", "visits"]}
        self.api.create("pods", "application", spec={
            "initContainers": [sidecar], "containers": [application], "volumes": tls["volumes"], "tolerations": [TAINT],
            "securityContext": node.spec["securityContext"], "automountServiceAccountToken": False, "restartPolicy": "Never"})

        def counts() -> list[int]:
            log = self.log("application")
            return [int(it) for it in re.findall(r"^(\d+)\n", log.read_text(), re.M)] if log.exists() else []

        self.api.wait("the application to count", counts)
        pod, leader = self.kubelet.pods["application"], f"quorate-{self.status()['leader'] - 1}"
        self.api.wait("the sidecar to leave the Service", lambda: f"using the node at {leader}." in pod.log.read_text())
        self.api.kubectl("delete", "pod", leader)
        before = len(counts())
        seen = self.api.wait("the application to count on", counts, lambda it: len(it) > before + 1)
        self.assertEqual(seen, list(range(1, len(seen) + 1)))
        self.assertEqual(pod.exit_codes, [])
        self.api.kubectl("delete", "pod", "application")
        self.assertEqual(pod.exit_codes[1:], [0], "the sidecar stops well, after the application")
        self.settle()
