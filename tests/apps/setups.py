"""The ways in which an application reaches its servers. README.md describes each."""

import dataclasses

from nodes import Failure
from outcomes import MACHINE_FAULTS

# Each way, and the value of ROUTE that an application gets for it.
ROUTES = {"follower": "direct", "balancer": "direct", "sentinel": "sentinel", "cluster": "cluster", "sidecar": "sidecar"}
OPTIONS = ("redis", "shards", "cluster-mode", "removal")
# The parts of a run. Each gets its own cluster. The name of a machine's fault leads to its phase.
FAULTS = {fault.replace(" ", "-"): fault for fault in MACHINE_FAULTS}
PARTS = ["restarts", *FAULTS, "deaths"]


@dataclasses.dataclass(frozen=True)
class Setup:
    way: str
    options: frozenset[str]

    @staticmethod
    def parse(name: str) -> Setup:
        """Parses a name such as `sentinel+shards`."""
        way, *options = name.split("+")
        if way not in ROUTES or not set(options) <= set(OPTIONS):
            raise Failure(f"no setup is named {name}: choose from {', '.join(ROUTES)}, and append any of +{', +'.join(OPTIONS)}")
        if "redis" in options and len(options) > 1:
            raise Failure(f"no setup is named {name}: +redis takes no other option")
        if way == "sidecar" and not set(options) <= {"shards"}:
            raise Failure(f"no setup is named {name}: sidecar takes only +shards")
        return Setup(way, frozenset(options))

    @property
    def route(self) -> str:
        return ROUTES[self.way]

    def has_part(self, part: str) -> bool:
        return (self.way == "sidecar") == (part == "deaths")


# A full run. The controls come first.
SETUPS = [
    "balancer+redis",
    "sentinel+redis",
    "cluster+redis",
    "follower",
    "balancer",
    "sentinel",
    "cluster",
    "sidecar",
    "sidecar+shards",
    "balancer+shards",
    "sentinel+shards",
    "cluster+shards",
    "balancer+cluster-mode",
    "sentinel+cluster-mode",
    "balancer+removal",
    "sentinel+removal",
]
