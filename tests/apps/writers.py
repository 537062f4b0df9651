"""The applications that keep writing while nodes restart. README.md describes their variables and their output."""

import dataclasses

from libraries import GO_PROGRAM, HERE, java_command
from setups import Setup


@dataclasses.dataclass(frozen=True)
class Writer:
    language: str
    # The ways for which the manual promises that a planned stop is invisible.
    recommended: tuple[str, ...]
    routes: tuple[str, ...] = ("direct", "sentinel", "cluster")
    # The options of a setup that the application does not support.
    lacks: tuple[str, ...] = ()

    def command(self, name: str) -> list[str]:
        return {
            "go": [str(GO_PROGRAM)],
            "java": java_command(HERE / "java", "apps.Main"),
            "python": ["python", str(HERE / "python/probes.py")],
            "node": ["node", str(HERE / "node/probes.js")],
            "php": ["php", str(HERE / "php/probe.php")],
            "ruby": ["ruby", str(HERE / "ruby/probe.rb")],
        }[self.language] + [name]

    def runs_in(self, setup: Setup) -> bool:
        return setup.route in self.routes and setup.options.isdisjoint(self.lacks)

    def is_promised(self, setup: Setup) -> bool:
        """Returns true if a planned stop must give no error and no doubled write. A follower's own node never stops."""
        return setup.way == "follower" or setup.way in self.recommended


BOTH = ("balancer", "sentinel")
NO_CLUSTER = ("direct", "sentinel")

WRITERS = {
    "spring": Writer("java", BOTH, NO_CLUSTER),
    "lettuce": Writer("java", BOTH),
    "jedis": Writer("java", BOTH),
    "redisson": Writer("java", ("balancer",)),
    "go-redis": Writer("go", ("balancer", "cluster")),
    "rueidis": Writer("go", ("sentinel", "cluster"), lacks=("default-mode",)),
    "asynq": Writer("go", ("balancer",), NO_CLUSTER),
    "redsync": Writer("go", ("balancer",), NO_CLUSTER),
    "redis-py": Writer("python", BOTH, lacks=("tls",)),
    "celery": Writer("python", BOTH, NO_CLUSTER, lacks=("tls",)),
    "glide": Writer("python", ("balancer",), ("direct", "cluster"), lacks=("tls", "default-mode")),
    "ioredis": Writer("node", BOTH, lacks=("tls",)),
    "node-redis": Writer("node", ("balancer",), lacks=("tls",)),
    "predis": Writer("php", ("sentinel",), NO_CLUSTER, lacks=("tls",)),
    "redis-rb": Writer("ruby", ("sentinel",), NO_CLUSTER, lacks=("tls",)),
}
QUICK_WRITERS = ["jedis", "go-redis"]
