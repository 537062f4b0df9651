"""Two releases are the regions of a sharded cluster. They share one real Kubernetes cluster."""

import json

from kube.addons import DOMAIN
from kube.release import CHART, TIMEOUT, VALUES, Client, Release
from support import QUORATE, run

SHARED = {"shards": 2, "replicas": 1, "founders": 1, "createSecret": {"enabled": False},
          "tls": {"existingSecret": "quorate", "clients": True, "peerNames": [f"*.{name}-peers.{DOMAIN}" for name in ("quorate", "west")]}}


def first_pods(name: str) -> list[str]:
    return [f"{name}{shard}-0.{name}-peers.{DOMAIN}:6379" for shard in ("", "-s2")]


class Regions(Release):
    def test_two_shards_switch_over_and_fail_back(self) -> None:
        self.start_cluster()
        self.create_secret()
        self.install("--wait", "--wait-for-jobs", region="east", **SHARED)
        name = self.status("resting")["cluster"]
        client = Client(self, uses_tls=True)
        west = {"fullnameOverride": "west", "region": "west", "clusterName": name, "join": first_pods("quorate")}
        self.api.helm("install", "west", CHART, "--wait", TIMEOUT, "--values=-", input=json.dumps(VALUES | SHARED | west))
        self.assertEqual([job for job in self.api.items("jobs") if job.startswith("west")], [])
        self.wait_for_standbys()

        self.quorate("switchover", "west")
        client.check()
        client.stop()
        for pod in ("west-0", "west-s2-0"):
            self.assertIn("raft_role:leader", self.quorate("cli", "info", "raft", pod=pod))
        self.wait_for_standbys()

        self.api.helm("uninstall", "west", "--wait", "--cascade=foreground", TIMEOUT)
        self.quorate("failover", "east", "--yes", "--accept-loss", f"--cluster={','.join(first_pods('quorate'))}",
                     "--cacert=/certs/ca.crt", "--pass-file=/auth/password")
        client.check_keys()

    def create_secret(self) -> None:
        folder = self.directory / "secrets"
        hosts = [f"--host={host}.{DOMAIN}" for host in ("*.quorate-peers", "*.west-peers", "quorate")]
        run(QUORATE, "cert", f"--dir={folder}", "--with-password", *hosts)
        files = {"password": "password", "ca.crt": "ca.crt", "tls.crt": "node.crt", "tls.key": "node.key"}
        self.api.create("secrets", "quorate", stringData={key: (folder / file).read_text() for key, file in files.items()})

    def wait_for_standbys(self) -> None:
        for pod in ("quorate-0", "quorate-s2-0"):
            self.status("standby", pod)
