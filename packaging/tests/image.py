"""Runs the image without a container engine.

The root holds the build context and the program's libraries, which stand in for the base image. A
container is a process in that read-only root, with the user and environment of the Containerfile.
"""

import json
import re
import shlex
import shutil

from support import PACKAGING, QUORATE, Host, copy_libraries, run


class Image:
    def __init__(self, directory, program=QUORATE):
        context, self.root = directory / "context", directory / "image"
        run(PACKAGING / "container/build", program, context)
        self.instructions = re.findall(r"^([A-Z]+) (.*)", (context / "Containerfile").read_text(), re.M)
        self.root.mkdir()
        for copy in self.all("COPY"):
            *flags, source, target = copy.split()
            for flag in flags:
                run("chown", "-R", flag.removeprefix("--chown="), context / source)
            run("cp", "-al", *(context / source).iterdir(), f"{self.root}{target}")
        copy_libraries(program, self.root)
        for name in ("etc", "proc", "auth", "dev"):
            (self.root / name).mkdir()
        # Every engine supplies these devices, and a static program may draw its random numbers from them.
        run("cp", "-a", "/dev/random", "/dev/urandom", self.root / "dev")
        (self.root / "etc/nsswitch.conf").write_text("hosts: files\n")
        self.publish_only({})
        self.entrypoint = json.loads(self.all("ENTRYPOINT")[0])
        self.healthcheck = json.loads(self.all("HEALTHCHECK")[0].split("CMD")[1])

    def all(self, instruction):
        return [rest for name, rest in self.instructions if name == instruction]

    def publish(self, name, address):
        """Makes a name resolve in all containers, running ones included."""
        self.publish_only(self.names | {name: address})

    def publish_only(self, names):
        self.names = {"localhost": "127.0.0.1"} | names
        new = self.root / "etc/hosts.new"
        new.write_text("".join(f"{address} {name}\n" for name, address in self.names.items()))
        new.rename(self.root / "etc/hosts")

    def volume(self, path, target):
        """Creates a volume like Docker does: with the owner and mode of its target in the image."""
        if not path.exists():
            run("cp", "-a", f"{self.root}{target}", path)
        return path


class Container:
    def __init__(self, case, image, name, environment, mounts, arguments=None, user=None, host=None):
        """`mounts` are triples of source, target, and "ro" or "rw"."""
        self.case, self.name, self.host = case, name, host or Host()
        self.command = image.entrypoint + (arguments or json.loads(image.all("CMD")[0]))
        steps = [["hostname", name]]
        for source, target, mode in [(image.root, "", "ro"), ("/proc", "/proc", "ro"), *mounts]:
            steps.append(["mount", "--bind", "-o", mode, str(source), f"{image.root}{target}"])
        script = "; ".join(map(shlex.join, steps)) + '; exec "$@"'
        variables = image.all("ENV") + [f"{key}={value}" for key, value in environment.items()]
        self.enter = [*self.host.enter, "unshare", "--mount", "--uts", "sh", "-ec", script, "sh", "env", "-i", *variables,
                      shutil.which("chroot"), f"--userspec={user or image.all('USER')[0]}", image.root]

    def start(self):
        self.process = self.case.spawn(self.name, self.enter + self.command)
        return self

    def stop(self):
        self.process.terminate()
        assert self.process.wait(30) == 0, self.log()

    def log(self):
        return self.case.log(self.name).read_text()

    def quorate(self, *arguments, **options):
        return run(*self.enter, "quorate", *arguments, **options)
