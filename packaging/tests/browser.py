"""Headless Chromium, driven through the DevTools protocol on a pair of pipes."""

import base64
import json
import os
import subprocess

from support import OUTPUT, wait_for

FLAGS = """--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking
--disable-component-update --disable-sync --no-proxy-server --hide-scrollbars --remote-debugging-pipe""".split()


class Browser:
    def __init__(self, directory):
        flags = [*FLAGS, f"--user-data-dir={directory}/profile"] + ["--no-sandbox"] * (os.geteuid() == 0)
        self.process = subprocess.Popen(
            ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 >&2', "sh", *flags],
            env={**os.environ, "HOME": str(directory), "TMPDIR": str(directory)},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.received, self.session, self.errors = b"", {}, []
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        self.call("Log.enable")
        self.call("Runtime.enable")

    def close(self):
        with self.process:
            self.process.terminate()

    def call(self, method, **params):
        request = {"id": 1, "method": method, "params": params, **self.session}
        self.process.stdin.write(json.dumps(request).encode() + b"\0")
        self.process.stdin.flush()
        while "id" not in (message := self.receive()):
            is_violation = message["params"].get("entry", {}).get("source") == "security"
            if is_violation or message["method"] == "Runtime.exceptionThrown":
                self.errors.append(message)
        # A page that reloads itself fails an evaluation; the caller then sees no value.
        assert "result" in message or method == "Runtime.evaluate", message
        return message.get("result", {})

    def receive(self):
        while b"\0" not in self.received:
            more = self.process.stdout.read1()
            assert more, "Chromium has ended"
            self.received += more
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def open(self, url, width=1100, scheme="light", script=True):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=860 if width > 600 else 1300,
                  deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.call("Emulation.setScriptExecutionDisabled", value=not script)
        self.value("window.isOld = true")
        self.call("Page.navigate", url=url)
        wait_for(lambda: self.value("!window.isOld && document.readyState == 'complete'"))

    def value(self, expression):
        return self.call("Runtime.evaluate", expression=expression).get("result", {}).get("value")

    def text(self):
        return self.value("document.body.innerText") or ""

    def screenshot(self, name):
        (OUTPUT / f"{name}.png").write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
