"""Cheap Debian machines. Each runs systemd in a container, on an overlay of this machine's root.

The machines live in the namespaces of `run_isolated`, in memory, and on a bridge that has no route to anything else.
"""

import contextlib
import fcntl
import os
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from nodes import Failure, Process, in_namespaces, wait_until
from suites import TARGET, quiet

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]
TOOLS = TARGET / "first-year"
WORK = Path("/run/first-year")
CGROUPS = Path("/sys/fs/cgroup")
BALANCER, OPERATOR, STORE = "db.example.com", "desk", "s3.example.com"
NAMES = [STORE, BALANCER, OPERATOR, *(f"{kind}{number}" for kind in ("db", "big", "west") for number in range(1, 31))]
# The test itself has the address of the store.
ADDRESSES = {name: f"192.0.2.{number}" for number, name in enumerate(NAMES, 1)}
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# An S3 client without credentials asks a closed port of its own machine, and not the address of a cloud's metadata.
NO_METADATA = "AWS_METADATA_ENDPOINT=http://127.0.0.1:9"
UNITS = "usr/lib/systemd/system"
# A machine sees these folders of this machine as empty. So it starts only the journal, sshd and what you enable.
EMPTIED = ["root", "home", "var/log", "var/lib/dbus", "var/lib/systemd", "usr/local/bin", "etc/ssh", "etc/systemd/system",
           f"{UNITS}-generators",
           *(f"{UNITS}/{it}.target.wants" for it in ("sysinit", "local-fs", "sockets", "timers", "basic", "multi-user"))]


def install() -> None:
    """Installs the missing tools. Two servers are only unpacked, because their packages would start them."""
    apt = ["apt-get", "-qq", "-o", "DPkg::Lock::Timeout=300"]
    has_tools = all(shutil.which(it) for it in ("systemd-nspawn", "haproxy", "ip", "scp", "readelf", "strace"))
    has_sshd = (TOOLS / "ssh/usr/sbin/sshd").exists()
    if not has_tools or not has_sshd:
        quiet(*apt, "update", folder=TOOLS)
    if not has_tools:
        quiet("env", "DEBIAN_FRONTEND=noninteractive", *apt, "install", "-y", "--no-install-recommends",
              "systemd", "systemd-container", "haproxy", "iproute2", "openssh-client", "binutils", "strace", folder=TOOLS)
    if not has_sshd:
        for name in ("libwrap0", "openssh-server"):
            quiet(*apt, "download", name, folder=TOOLS)
            for package in TOOLS.glob(f"{name}_*.deb"):
                quiet("dpkg", "-x", package, "ssh", folder=TOOLS)
                package.unlink()
    os.environ["PATH"] = f"{TOOLS}/rclone/bin:{TARGET}/ci/rclone/bin:{os.environ['PATH']}"
    # Debian's rclone is too old to serve S3.
    if "--auth-key" not in subprocess.getoutput("rclone serve s3 --help"):
        quiet("micromamba", "create", "-qy", "-p", TOOLS / "rclone", "-c", "conda-forge", "rclone=1.73", folder=TOOLS)
    # The machines have no network, so this downloads the crates whose licences the package has.
    quiet(REPOSITORY / "packaging/notices/build", folder=TOOLS)


def is_isolated() -> bool:
    return os.environ.get("OUTER_NETWORK") not in (None, os.readlink("/proc/self/ns/net"))


def run_isolated(*arguments: object) -> int:
    """Runs this script again in new namespaces, which take all mounts, links and processes with them."""
    if os.geteuid() != 0:
        raise Failure("the machines need root")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with own_cgroup() as cgroup:
        # The shell reaps the orphans of killed commands. A machine cannot end while it has one.
        command = in_namespaces("unshare", "--cgroup", "--uts", "--ipc", "sh", "-c", '"$@"; exit', "sh",
                                sys.executable, "-B", sys.argv[0], *arguments)
        inside = subprocess.Popen(command, env=os.environ | {"OUTER_NETWORK": os.readlink("/proc/self/ns/net")},
                                  preexec_fn=lambda: (cgroup / "cgroup.procs").write_text("0"))
        try:
            return inside.wait()
        finally:
            inside.kill()
            inside.wait()


@contextlib.contextmanager
def own_cgroup() -> Iterator[Path]:
    """Makes a cgroup below ours, for the machines' systemd. No namespace removes it, so this also removes those of killed runs."""
    root = next((it for it in (CGROUPS, CGROUPS / "unified") if (it / "cgroup.controllers").exists()), None)
    if root is None:
        raise Failure(f"the machines need cgroups of version 2 in {CGROUPS}")
    parent = root / Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
    with locked(parent):
        for left in parent.glob("quorate-first-year-*"):
            with contextlib.suppress(OSError), locked(left, fcntl.LOCK_NB):
                remove_cgroup(left)
        cgroup = Path(tempfile.mkdtemp(prefix="quorate-first-year-", dir=parent))
        cgroup.chmod(0o755)
        in_use = os.open(cgroup, os.O_RDONLY)
        fcntl.flock(in_use, fcntl.LOCK_EX)
    try:
        yield cgroup
    finally:
        remove_cgroup(cgroup)
        os.close(in_use)


@contextlib.contextmanager
def locked(folder: Path, flags: int = 0) -> Iterator[None]:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | flags)
        yield
    finally:
        os.close(descriptor)


def remove_cgroup(cgroup: Path) -> None:
    wait_until(f"the end of the processes in {cgroup}", lambda: "populated 0" in (cgroup / "cgroup.events").read_text())
    for folder, _, _ in os.walk(cgroup, topdown=False):
        os.rmdir(folder)


def host(*command: object) -> None:
    quiet(*command, folder=Path("/"))


def prepare() -> None:
    """Sets up the namespaces of `run_isolated`."""
    if not is_isolated():
        raise Failure("the machines start only within run_isolated")
    os.umask(0o022)
    host("mount", "-t", "tmpfs", "-o", "mode=755,size=90%", "run", "/run")
    # From here on, the run's own cgroup is the root of all that a machine can see.
    host("mount", "-t", "tmpfs", "cgroups", CGROUPS)
    host("mount", "-t", "cgroup2", "cgroups", CGROUPS)
    host("ip", "link", "set", "lo", "up")
    host("ip", "link", "add", "hub", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    host("ip", "address", "add", f"{ADDRESSES[STORE]}/24", "dev", "hub")
    write_image(WORK / "image")
    for name in ("hosts", "nsswitch.conf"):
        host("mount", "--bind", WORK / "image/etc" / name, f"/etc/{name}")


def write_image(image: Path) -> None:
    """Writes the layer that lies between this machine's root and the files of each machine."""
    for name in EMPTIED:
        (image / name).mkdir(parents=True, exist_ok=True)
        os.setxattr(image / name, "trusted.overlay.opaque", b"y")
    shutil.copytree(HERE / "image", image, dirs_exist_ok=True)
    shutil.copytree(TOOLS / "ssh/usr", image / "usr", symlinks=True, dirs_exist_ok=True)
    # A container's image forbids packages to start services. This device hides that file.
    os.mknod(image / "usr/sbin/policy-rc.d", stat.S_IFCHR, 0)
    # Each installation would otherwise rebuild the index of manual pages, which takes longer than a task.
    (image / "var/lib/man-db").mkdir()
    os.mknod(image / "var/lib/man-db/auto-update", stat.S_IFCHR, 0)
    wanted = image / "etc/systemd/system/sockets.target.wants"
    wanted.mkdir()
    for unit in ("systemd-journald.service", "systemd-journald-dev-log.socket", "login.socket"):
        (wanted / unit).symlink_to(f"../{unit}")
    (image / "root/.ssh").mkdir(mode=0o700)
    for key in ("root/.ssh/id_ed25519", "etc/ssh/ssh_host_ed25519_key"):
        host("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", image / key)
    users = Path("/etc/passwd").read_text()
    files = {
        "root/.ssh/authorized_keys": (image / "root/.ssh/id_ed25519.pub").read_text(),
        "root/.ssh/known_hosts": "* " + (image / "etc/ssh/ssh_host_ed25519_key.pub").read_text(),
        "etc/passwd": users if "\nsshd:" in users else users + "sshd:x:65533:65534::/run/sshd:/usr/sbin/nologin\n",
        "etc/hosts": "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in ADDRESSES.items()),
        "etc/nsswitch.conf": "passwd: files\ngroup: files\nshadow: files\nhosts: files\n",
        "etc/resolv.conf": "nameserver 127.0.0.1\n",
        "etc/systemd/system.conf": f"[Manager]\nDefaultEnvironment={NO_METADATA}\n",
        "etc/machine-id": "",
    }
    for name, text in files.items():
        (image / name).write_text(text)


class Machine:
    """A running machine with an empty disk. `root` is its file system."""

    def __init__(self, name: str, memory_gib: int = 2) -> None:
        self.name, self.folder = name, WORK / name
        self.root, self.cgroup = self.folder / "root", CGROUPS / name
        for part in ("root", "disk", "work"):
            (self.folder / part).mkdir(parents=True)
        layers = f"lowerdir={WORK}/image:/,upperdir={self.folder}/disk,workdir={self.folder}/work"
        host("mount", "-t", "overlay", "-o", layers, name, self.root)
        (self.root / "etc/hostname").write_text(f"{name}\n")
        kib = memory_gib << 20
        (self.root / "etc/meminfo").write_text(f"MemTotal: {kib} kB\nMemFree: {kib * 9 // 10} kB\nMemAvailable: {kib * 9 // 10} kB\n")
        number = int(ADDRESSES[name].rpartition(".")[2])
        self.link = f"to{number}"
        host("ip", "netns", "add", name)
        host("ip", "link", "add", self.link, "up", "master", "hub", "type", "veth",
             "peer", "eth0", "address", f"02:00:00:00:00:{number:02x}", "netns", name)
        host("ip", "-n", name, "address", "add", f"{ADDRESSES[name]}/24", "dev", "eth0")
        host("ip", "-n", name, "link", "set", "lo", "up")
        self.boot()

    def __repr__(self) -> str:
        return self.name

    def boot(self) -> None:
        host("ip", "-n", self.name, "link", "set", "eth0", "up")
        self.cgroup.mkdir()
        # The container gets a /dev of its own, and cannot write to /sys and /proc/sys.
        self.container = Process(
            ["sh", "-c", 'echo 0 >"$0" && exec "$@"', self.cgroup / "cgroup.procs", "systemd-nspawn", "--quiet", "--boot",
             f"--directory={self.root}", f"--machine={self.name}", f"--network-namespace-path=/run/netns/{self.name}",
             "--register=no", "--keep-unit", "--settings=no", "--link-journal=no", "--resolv-conf=off", "--timezone=off",
             "--console=read-only", "systemd.unit=multi-user.target"], self.folder / "console.log")
        self.pid = int(wait_until(f"the systemd of {self}", self.first_process))
        wait_until(f"the boot of {self}", lambda: self.attempt("systemctl is-active basic.target").returncode == 0, pause_seconds=0.1)

    def first_process(self) -> str:
        self.container.check(self.name)
        with contextlib.suppress(FileNotFoundError):
            return (self.cgroup / "payload/init.scope/cgroup.procs").read_text().partition("\n")[0]
        return ""

    def cut_power(self) -> None:
        """Ends all processes at once. The other machines get no sign of it."""
        host("ip", "-n", self.name, "link", "set", "eth0", "down")
        os.kill(self.pid, signal.SIGKILL)
        self.container.wait()
        remove_cgroup(self.cgroup)

    def destroy(self) -> None:
        self.cut_power()
        host("ip", "link", "delete", self.link)
        host("ip", "netns", "delete", self.name)
        host("umount", "--lazy", self.root)
        shutil.rmtree(self.folder)

    def login(self) -> list[str]:
        """Returns the words that run a command as root, in root's home folder."""
        return ["nsenter", f"--target={self.pid}", "--all", "env", "--chdir=/root", "--ignore-environment",
                "HOME=/root", f"PATH={PATH}", "LANG=C.UTF-8", NO_METADATA]

    def start(self, script: str, tracer: Sequence[str] = ()) -> subprocess.Popen[str]:
        """Starts a script in a process group of its own. Its `stdout` includes standard error."""
        return subprocess.Popen([*tracer, *self.login(), "bash", "-e", "-c", script], text=True, errors="replace", start_new_session=True,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def attempt(self, script: str, seconds: float = 180) -> subprocess.CompletedProcess[str]:
        process = self.start(script)
        try:
            output = process.communicate(timeout=seconds)[0]
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            raise Failure(f"{self}# {script}\ndid not end within {seconds} s:\n{process.communicate()[0]}") from None
        return subprocess.CompletedProcess(script, process.returncode, output)

    def run(self, script: str) -> str:
        result = self.attempt(script)
        if result.returncode != 0:
            raise Failure(f"{self}# {script}\nexited with code {result.returncode}:\n{result.stdout}")
        return result.stdout

    def read(self, path: str) -> str:
        return (self.root / path.lstrip("/")).read_text()

    def install(self, package: Path) -> str:
        shutil.copy(package, self.root / "root")
        return self.run(f"dpkg --install {package.name} && rm {package.name}")


def build_package(program: Path, repository: Path = REPOSITORY, flags: Sequence[str] = ()) -> Path:
    """Packs a program with the repository's script. Compression would take longer than all else."""
    built = subprocess.run([repository / "packaging/debian/build", *flags, program, tempfile.mkdtemp(dir=WORK)], text=True,
                           stdout=subprocess.PIPE, env=os.environ | {"COMPRESSION": "none", "TMPDIR": str(WORK)})
    if built.returncode != 0:
        raise Failure(f"could not pack {program}, see above")
    return Path(built.stdout.strip())
