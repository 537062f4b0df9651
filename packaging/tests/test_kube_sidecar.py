"""The sidecar container of the manual, in a restricted namespace and with TLS."""

import re

import yaml  # type: ignore[import-untyped]
from kube.addons import DOMAIN
from kube.release import TAINT, Release
from support import DOCS


class Sidecar(Release):
    def test_an_application_counts_on_one_connection_while_the_leaders_pod_is_deleted(self) -> None:
        self.start_cluster()
        self.restrict()
        self.install(tls={"existingSecret": "quorate", "clients": True})
        self.settle()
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
            text = log.read_text() if log.exists() else ""
            self.assertNotIn("disconnected a client", text)
            return [int(it) for it in re.findall(r"^(\d+)\n", text, re.M)]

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
