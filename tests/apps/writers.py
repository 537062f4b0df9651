"""The applications that keep writing while nodes restart. README.md describes their variables and their output."""

import dataclasses

from libraries import GO_PROGRAM, HERE, java_command
from outcomes import DEATHS, KILL, MACHINE_FAULTS, REMOVAL, RESTART, RETURN, Faults
from setups import Setup


@dataclasses.dataclass(frozen=True)
class Writer:
    language: str
    # The ways that the manual recommends, apart from the sidecar. They run the probes, and must have no silent fault.
    recommended: tuple[str, ...]
    # The routes apart from the sidecar's, which every writer has.
    routes: tuple[str, ...] = ("direct", "sentinel", "cluster")
    # The options of a setup that the application does not support.
    lacks: tuple[str, ...] = ()
    # A job queue may run a job twice.
    is_queue: bool = False
    # The manual says that a crash can lose a job.
    loses_in_crash: bool = False
    # The library checks each connection before use, so a planned stop must fail no round.
    checks_connections: bool = False
    # The recommended ways in which the library leaves a silent machine in time. The manual warns of its other ways.
    recovers: tuple[str, ...] = ("balancer",)
    # The errors of probes that come from a timeout below three seconds, which no setting raises.
    early_timeouts: tuple[str, ...] = ()

    def command(self, name: str) -> list[str]:
        return {
            "go": [str(GO_PROGRAM)],
            "java": java_command(HERE / "java", "apps.Main"),
            "python": ["python", str(HERE / "python/probes.py")],
            "node": ["node", str(HERE / "node/probes.js")],
            "php": ["php", str(HERE / "php/probe.php")],
            "ruby": ["ruby", str(HERE / ("ruby/sidekiq_probe.rb" if name == "sidekiq" else "ruby/probe.rb"))],
        }[self.language] + [name]

    def runs_in(self, setup: Setup) -> bool:
        return setup.route in (*self.routes, "sidecar") and setup.options.isdisjoint(self.lacks)

    def is_recommended(self, setup: Setup) -> bool:
        return setup.way in (*self.recommended, "sidecar") or (setup.way == "follower" and "balancer" in self.recommended)

    def tolerated(self, setup: Setup) -> Faults:
        """Returns the faults that are only counted. A follower's own node never stops, and a session hides every fault."""
        if setup.way in ("follower", "sidecar"):
            return {(phase, text) for phase in DEATHS for text in self.early_timeouts}
        kinds = ["error", "failed", *(["doubled"] if self.is_queue or not self.is_recommended(setup) else [])]
        faults = {(phase, kind) for phase in (RESTART, REMOVAL, KILL, *MACHINE_FAULTS, RETURN) for kind in kinds}
        if self.checks_connections and self.is_recommended(setup) and "redis" not in setup.options:
            faults -= {(RESTART, "error"), (REMOVAL, "error")}
        # Redis has no drain, so its restart is a crash for its clients.
        crashes = [RESTART] if "redis" in setup.options else [KILL, *MACHINE_FAULTS]
        return faults | {(crash, "wrong") for crash in crashes if self.loses_in_crash}


BALANCER, BOTH = ("balancer",), ("balancer", "sentinel")
NO_CLUSTER = ("direct", "sentinel")

WRITERS = {
    "spring": Writer("java", BOTH, NO_CLUSTER),
    "lettuce": Writer("java", BOTH),
    "jedis": Writer("java", BOTH, checks_connections=True),
    "redisson": Writer("java", BALANCER),
    "go-redis": Writer("go", BOTH),
    "rueidis": Writer("go", (*BOTH, "cluster"), lacks=("cluster-mode",)),
    "asynq": Writer("go", BALANCER, NO_CLUSTER, is_queue=True),
    "redsync": Writer("go", BALANCER, NO_CLUSTER),
    "redis-py": Writer("python", BOTH, recovers=BOTH),
    "celery": Writer("python", BOTH, NO_CLUSTER, is_queue=True, loses_in_crash=True),
    # GLIDE gives a blocking command only half a second beyond its own timeout.
    "glide": Writer("python", BALANCER, ("direct", "cluster"), lacks=("cluster-mode",),
                    early_timeouts=("wait: TimeoutError('timed out')",)),
    "ioredis": Writer("node", BOTH, recovers=BOTH),
    "node-redis": Writer("node", BALANCER),
    "predis": Writer("php", BALANCER, ("direct",)),
    "redis-rb": Writer("ruby", BOTH, NO_CLUSTER),
    # These run only through sidecars.
    "channels": Writer("python", (), (), recovers=()),
    "bullmq": Writer("node", (), (), recovers=()),
    "sidekiq": Writer("ruby", (), (), recovers=()),
}
QUICK_WRITERS = ["jedis", "go-redis"]
# The faults of a machine run beside the restarts in a quick run, so their writer must need little processor time.
QUICK_FAULT_WRITERS = ["go-redis"]
QUICK_SIDECAR_WRITERS = ["go-redis", "channels"]
