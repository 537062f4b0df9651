"""The kinds of disk that a workload can run on."""

import contextlib
import pathlib
import subprocess
import tempfile

from .machine import Trouble

SLOW_SYNC_MS = 2
# Preloaded into the servers. It delays each sync, as the round trip to a network disk does.
SLOW_SYNC = f"""
#include <sys/syscall.h>
#include <unistd.h>
int fsync(int file) {{ usleep({SLOW_SYNC_MS * 1000}); return syscall(SYS_fsync, file); }}
int fdatasync(int file) {{ usleep({SLOW_SYNC_MS * 1000}); return syscall(SYS_fdatasync, file); }}
"""


@contextlib.contextmanager
def prepared(disk, folder):
    """Yields the directory and the environment variables for servers on this kind of disk."""
    if disk == "tmpfs":
        with tempfile.TemporaryDirectory(prefix="quorate-bench-", dir="/dev/shm") as in_memory:
            yield in_memory, {}
    elif disk == "slow":
        library = pathlib.Path(folder).resolve() / "slow-sync.so"
        command = ["cc", "-shared", "-fPIC", "-x", "c", "-o", library, "-"]
        try:
            subprocess.run(command, input=SLOW_SYNC, text=True, check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise Trouble(f"cannot build the slow disk ({error}): install a C compiler") from None
        yield folder, {"LD_PRELOAD": str(library)}
    else:
        yield folder, {}
