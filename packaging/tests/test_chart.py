"""The Helm chart: its rendered objects, and real processes started from its pod template."""

import os
import re
import shutil

import yaml

from image import Container, Image
from support import PACKAGING, QUORATE, Case, get, json_of, run, wait_for

CHART = PACKAGING / "helm/quorate"
REQUIRED = {"image": {"repository": "quorate"}, "auth": {"existingSecret": "auth"}, "tls": {"existingSecret": "tls"}}
SERVICE = "quorate.shop.svc.cluster.local"


def template(*flags, code=0, **values):
    return run("helm", "template", "quorate", CHART, "--namespace=shop", "--kube-version=1.31.0", "--values=-",
               *flags, input=yaml.dump(REQUIRED | values), code=code)


def render(*flags, **values):
    """Returns the `spec` of each object, by its kind and the suffix of its name."""
    objects = filter(None, yaml.safe_load_all(template(*flags, **values)))
    return {it["kind"] + it["metadata"]["name"].removeprefix("quorate"): it.get("spec", it) for it in objects}


def container_of(objects):
    return objects["StatefulSet"]["template"]["spec"]["containers"][0]


def job_name(objects: dict) -> str:
    return next(name for name in objects if name.startswith("Job-add-shards"))


def job_commands(objects: dict) -> list[list[str]]:
    pod = objects[job_name(objects)]["template"]["spec"]
    return [container["args"] for container in pod.get("initContainers", []) + pod["containers"]]


class Rendering(Case):
    def test_defaults_protect_the_quorum(self):
        run("helm", "lint", "--strict", CHART, "--values=-", input=yaml.dump(REQUIRED))
        objects = render()
        self.assertEqual(set(objects), {"StatefulSet", "Service", "Service-peers", "PodDisruptionBudget"})
        pods, container = objects["StatefulSet"], container_of(objects)
        self.assertEqual((pods["replicas"], pods["podManagementPolicy"]), (3, "Parallel"))
        self.assertTrue(objects["Service-peers"]["publishNotReadyAddresses"])
        self.assertNotIn("publishNotReadyAddresses", objects["Service"])
        self.assertEqual(objects["PodDisruptionBudget"]["maxUnavailable"], 1)
        self.assertEqual(container["image"], "quorate:" + run(QUORATE, "--version").split()[1])

    def test_every_selector_matches_the_pods(self):
        objects = render(podMonitor={"enabled": True, "labels": {"release": "prometheus"}})
        self.assertIn("PodMonitor", objects)
        for spec in objects.values():
            self.assertEqual(spec["selector"].get("matchLabels", spec["selector"]),
                             objects["StatefulSet"]["template"]["metadata"]["labels"])

    def test_a_stopping_pod_has_time_to_hand_over(self):
        objects = render(shutdownTimeoutSeconds=60)
        sleep = container_of(objects)["lifecycle"]["preStop"]["sleep"]["seconds"]
        self.assertGreater(objects["StatefulSet"]["template"]["spec"]["terminationGracePeriodSeconds"], 60 + sleep)
        self.assertNotIn("lifecycle", container_of(render("--kube-version=1.28.0")))

    def test_scaling_restarts_no_pod(self):
        self.assertEqual(render()["StatefulSet"]["template"], render(replicas=5)["StatefulSet"]["template"])

    def test_numbers_keep_their_digits(self):
        container = container_of(render(memory="10Gi", settings={"max-entry-size": 8388608}))
        self.assertIn("--max-entry-size=8388608", container["args"])
        self.assertIn({"name": "QUORATE_MAXMEMORY", "value": "4096MiB"}, container["env"])

    def test_the_job_makes_every_file_of_the_secret(self):
        objects = render(createSecret={"enabled": True, "kubectlImage": "kubectl"}, auth={"existingSecret": "tls"})
        self.assertEqual(objects["Role-secret"]["rules"][0]["verbs"], ["create"])
        pod = objects["Job-secret"]["template"]["spec"]
        generate, store = ([word.replace("/certs", str(self.directory)) for word in pod[kind][0]["args"]]
                           for kind in ("initContainers", "containers"))
        run(QUORATE, *generate)
        files = dict(word.split("=")[1:] for word in store)
        self.assertEqual({key for key, path in files.items() if os.path.getsize(path)},
                         {"password", "ca.crt", "tls.crt", "tls.key"})

    def test_the_pods_and_the_backups_share_the_store(self):
        objects = render(archive={"address": "s3://b/a", "keep": "2w"}, backup={"address": "s3://b/c", "keep": "30d"},
                         s3={"existingSecret": "keys"}, serviceAccountName="role")
        job = objects["CronJob-backup"]["jobTemplate"]["spec"]["template"]["spec"]
        for pod in (objects["StatefulSet"]["template"]["spec"], job):
            self.assertEqual(pod["serviceAccountName"], "role")
            self.assertEqual(pod["containers"][0]["envFrom"], [{"secretRef": {"name": "keys"}}])
        self.assertEqual(job["containers"][0]["args"][:3], ["backup", "s3://b/c", "--keep=30d"])
        for volumes in (job["volumes"], job["containers"][0]["volumeMounts"]):
            self.assertEqual([it["name"] for it in volumes], ["certs", "auth"])
        self.assertEqual(container_of(objects)["args"][2:], ["--archive=s3://b/a", "--archive-keep=2w"])

    def test_the_values_of_the_last_release_delete_no_backup(self):
        # `helm upgrade --reuse-values` omits the new defaults.
        objects = render(archive=None, s3=None, backup={"existingClaim": "b", "address": None, "keep": None})
        self.assertIn("--keep=forever", str(objects["CronJob-backup"]))

    def test_mistakes_are_named(self):
        for values, message in [({"auth": {}}, "auth.existingSecret"), ({"tls": {}}, "tls.issuerRef"),
                                ({"replicas": 1}, "founders"), ({"memory": "1G"}, "memory"), ({"replica": 5}, "replica"),
                                ({"archive": {"address": "/data/a"}}, "address"), ({"backup": {"keep": 0}}, "keep"),
                                ({"shards": -1}, "shards"),
                                ({"backup": {"address": "s3://b", "existingClaim": "b"}}, "one place")]:
            self.assertIn(message, template(code=1, **values))


class Shards(Case):
    def test_each_selector_finds_its_own_pods(self) -> None:
        objects = render(shards=3, podMonitor={"enabled": True})
        pods = {suffix: objects["StatefulSet" + suffix]["template"]["metadata"]["labels"] for suffix in ("", "-s2", "-s3")}
        pods["old"] = render()["StatefulSet"]["template"]["metadata"]["labels"]

        def selected(name: str) -> set[str]:
            selector = objects[name]["selector"]
            return {key for key, labels in pods.items() if selector.get("matchLabels", selector).items() <= labels.items()}

        for kind in ("StatefulSet", "Service", "PodDisruptionBudget"):
            self.assertEqual([selected(kind + suffix) for suffix in ("", "-s2", "-s3")], [{"", "old"}, {"-s2"}, {"-s3"}])
        self.assertEqual(selected("Service-peers"), set(pods))
        for name in ("Service-all", "PodMonitor"):
            self.assertEqual(selected(name), {"", "-s2", "-s3"})

    def test_the_first_shard_keeps_its_pods_and_volumes(self) -> None:
        old, new = render()["StatefulSet"], render(shards=2)["StatefulSet"]
        self.assertEqual(old | {"template": None}, new | {"template": None})
        self.assertEqual(render(shards=None), render())
        self.assertEqual(render(shards=1)["StatefulSet"], new)
        self.assertEqual(render(shards=4)["StatefulSet-s2"], render(shards=2)["StatefulSet-s2"])

    def test_a_new_job_adds_the_shards_in_order(self) -> None:
        run("helm", "lint", "--strict", CHART, "--values=-", input=yaml.dump(REQUIRED | {"shards": 4}))
        names = [job_name(render(**values)) for values in ({"shards": 2}, {"shards": 4}, {"shards": 4, "forceShards": True})]
        self.assertEqual(len(set(names)), 3)
        commands = job_commands(render(shards=4, forceShards=True))
        self.assertEqual([command[1].split(".")[0] for command in commands], ["quorate-s2-0", "quorate-s3-0", "quorate-s4-0"])
        self.assertIn("--force", commands[0])


class Kubelet(Case):
    """Plays the kubelet, the DNS and cert-manager."""

    def setUp(self):
        super().setUp()
        self.image, self.pods = Image(self.directory), {}
        self.objects = render(tls={"issuerRef": {"name": "ca"}, "clients": True}, settings={"max-entry-size": 8388608})
        self.container = container_of(self.objects)
        certificate = self.objects["Certificate"]
        certs, auth = self.directory / certificate["secretName"], self.directory / "auth"
        run(QUORATE, "cert", "--dir", certs, *(f"--host={name}" for name in certificate["dnsNames"]))
        for suffix in ("crt", "key"):
            (certs / f"node.{suffix}").rename(certs / f"tls.{suffix}")
        auth.mkdir()
        (auth / "password").write_text("secret")
        run("chmod", "-R", "a+rX", certs, auth)

    def start(self, ordinal, host=None, shard=""):
        name, pods = f"quorate{shard}-{ordinal}", self.objects["StatefulSet" + shard]
        spec = pods["template"]["spec"]
        container = spec["containers"][0]
        ids = spec["securityContext"]
        environment = {}
        for variable in container["env"]:
            value = variable.get("value") or {"metadata.name": name}[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            environment[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda match: environment[match[1]], value)
        claim = self.directory / f"data-{name}"
        (claim / "lost+found").mkdir(parents=True, exist_ok=True)
        os.chown(claim, 0, ids["fsGroup"])
        claim.chmod(0o2775)
        volumes = {it["name"]: self.directory / it["secret"]["secretName"] for it in spec["volumes"]}
        volumes[pods["volumeClaimTemplates"][0]["metadata"]["name"]] = claim
        mounts = [(volumes[it["name"]], it["mountPath"], "ro" if it.get("readOnly") else "rw")
                  for it in container["volumeMounts"]]
        pod = Container(self, self.image, name, environment, mounts, container["args"],
                        f"{ids['runAsUser']}:{ids['runAsGroup']}", host).start()
        if not shard:
            self.pods[ordinal] = pod
        self.image.publish(f"{name}.{pods['serviceName']}.shop.svc.cluster.local", pod.host.address)
        self.image.publish(SERVICE, self.pods[0].host.address)
        return pod

    def wait_for_probe(self, pod, probe, status):
        request = self.container[probe]["httpGet"]
        port = next(it["containerPort"] for it in self.container["ports"] if it["name"] == request["port"])

        def look():
            self.assertIsNone(pod.process.poll(), pod.log())
            return get(f"http://{pod.host.address}:{port}{request['path']}")

        wait_for(look, lambda answer: answer[0] == status)


class Pods(Kubelet):
    def check(self, ids, count):
        """Waits for a whole cluster of these ids, and checks that no earlier write is lost."""
        for pod in self.pods.values():
            self.wait_for_probe(pod, "readinessProbe", 200)
        status = json_of(self.pods[0].quorate("status", "--wait", "caught-up", "--json"))
        self.assertEqual(([node["node"] for node in status["nodes"]], status["voters"]), (ids, len(ids)))
        reply = self.pods[1].quorate("cli", "--cluster", f"{SERVICE}:6379", "--tls", "--cacert", "/certs/ca.crt",
                                     "-a", "secret", "incr", "checks")
        self.assertEqual(reply.split()[-1], str(count))

    def check_backup(self):
        """Runs the CronJob's command twice in a pod, which has the same mounts."""
        job = render(tls={"issuerRef": {"name": "ca"}, "clients": True}, backup={"existingClaim": "b"})["CronJob-backup"]
        arguments = job["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["args"]
        for _ in range(2):
            self.assertIn("good", self.pods[1].quorate(*arguments))

    def test_one_template_serves_every_start(self):
        # The first pod waits for the others, and no probe may kill it meanwhile.
        self.start(0)
        for probe, status in [("startupProbe", 200), ("livenessProbe", 200), ("readinessProbe", 503)]:
            self.wait_for_probe(self.pods[0], probe, status)
        self.start(1)
        self.start(2)
        self.check([1, 2, 3], 1)

        # Two pods swap their addresses while the third remembers the old ones.
        second, third = self.pods[1], self.pods[2]
        second.stop()
        third.stop()
        self.wait_for_probe(self.pods[0], "readinessProbe", 503)
        self.wait_for_probe(self.pods[0], "livenessProbe", 200)
        self.start(1, third.host)
        self.start(2, second.host)
        self.check([1, 2, 3], 2)

        # All pods die, and start in parallel at new addresses.
        for pod in self.pods.values():
            pod.process.end()
        for ordinal in range(3):
            self.start(ordinal)
        self.check([1, 2, 3], 3)

        # A pod with a lost volume stays out until an operator lets it in.
        self.pods[1].stop()
        shutil.rmtree(self.directory / "data-quorate-1")
        self.assertEqual(self.start(1).process.wait(60), 2)
        self.assertIn("quorate replace-node 2", self.pods[1].log())
        self.pods[0].quorate("replace-node", "2", "--no-wait")
        self.start(1)
        self.check([1, 3, 4], 4)

        # Two more pods join at once, although the id of the first one's ordinal is taken.
        self.start(3)
        self.start(4)
        self.check([1, 3, 4, 5, 6], 5)
        self.check_backup()


class Growth(Kubelet):
    def test_a_release_becomes_the_first_shard_with_its_data_and_certificate(self) -> None:
        values = {"tls": {"issuerRef": {"name": "ca"}, "clients": True}, "replicas": 1, "founders": 1}
        cli = ["cli", "--cluster", f"{SERVICE}:6379", "--tls", "--cacert", "/certs/ca.crt", "-a", "secret"]
        self.objects = render(**values)
        self.wait_for_probe(self.start(0), "readinessProbe", 200)
        for key in "abcd":
            self.pods[0].quorate(*cli, "set", key, key)
        self.pods[0].stop()

        self.objects = render(shards=2, **values)
        first, second = self.start(0), self.start(0, shard="-s2")
        # A shard is ready before it is added, or `helm --wait` and joining pods would wait for ever.
        for pod in (first, second):
            self.wait_for_probe(pod, "readinessProbe", 200)
        for command in job_commands(self.objects) * 2:
            self.assertIn("shard 2", first.quorate(*command))
        shards = json_of(first.quorate("status", "--wait", "balanced", "--json"))["sharding"]["shards"]
        self.assertEqual([shard["slots"] > 0 for shard in shards], [True, True])
        self.assertIn("quorate-s2-0.quorate-peers.shop.svc.cluster.local:9379", first.quorate(*cli, "cluster", "nodes"))
        wait_for(lambda: json_of(second.quorate("status", "--json"))["sharding"]["shards"],
                 lambda shards: sum(shard["keys"] or 0 for shard in shards) == 4)
