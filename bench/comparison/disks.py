"""The kinds of disk that a workload can run on."""

import contextlib
import tempfile
from collections.abc import Iterator

# The test bed delays each sync by this time, as the round trip to a network disk does.
SLOW_SYNC_MS = 2


@contextlib.contextmanager
def prepared(disk: str, folder: str = "") -> Iterator[tuple[str, float]]:
    """Yields the directory for servers on this kind of disk, and the delay of their syncs in milliseconds."""
    if disk == "tmpfs":
        with tempfile.TemporaryDirectory(prefix="quorate-bench-", dir="/dev/shm") as in_memory:
            yield in_memory, 0
    else:
        yield folder, SLOW_SYNC_MS if disk == "slow" else 0
