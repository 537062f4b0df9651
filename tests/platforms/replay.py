"""Writes a log with one program, and replays it with another: replay.py WRITER REPLAYER...

The log holds the writer's hashes of its state, which `quorate archive verify` compares with its own.
The writes store results that could depend on the processor: floats, NaNs, hashes and random draws.
"""

import json
import random
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from nodes import Failure, Process, fields, request, wait_until

FIXTURES = Path(__file__).resolve().parents[2] / "crates/quorate/tests/fixtures"
ROUND_COUNT = 100
SCRIPT = """
local x, nan = tonumber(ARGV[1]), 0 / 0
local numbers = {math.sin(x), math.exp(x / 99), math.log(x), math.sqrt(x), x ^ 1.7, x % 7.3, math.random(), -nan, 1 / 0 - 1 / 0}
for _, it in ipairs(numbers) do
  redis.call('RPUSH', KEYS[1], struct.pack('>d', it), cmsgpack.pack(it), tostring(it), string.format('%d', it * 1e19))
end
redis.call('RPUSH', KEYS[1], bit.tobit(x * 1e9), cjson.encode({x / 3}), redis.call('PFCOUNT', 'visitors'))
"""


def writes(draw: random.Random) -> list[list[str]]:
    """Returns the writes of one round."""
    number, name = repr(draw.uniform(-1000, 1000)), f"m{draw.randrange(300)}"
    place = [repr(draw.uniform(-179, 179)), repr(draw.uniform(-80, 80))]
    return [
        ["INCRBYFLOAT", "float", number],
        ["HINCRBYFLOAT", "floats", name, number],
        ["ZINCRBY", "scores", number, name],
        ["ZUNIONSTORE", "sums", "2", "scores", "sums", "WEIGHTS", number, draw.choice(["0", "0.3", "inf", "-inf"])],
        ["SORT", "scores", "ALPHA", "STORE", "sorted"],
        ["GEOADD", "places", *place, name],
        ["GEOSEARCHSTORE", f"near:{name}", "places", "FROMLONLAT", *place, "BYRADIUS", "9000", "km", "STOREDIST"],
        ["PFADD", "visitors", *(f"{name}:{number}:{it}" for it in range(60))],
        ["BF.MADD", "seen", name, number],
        ["JSON.SET", name, "$", json.dumps({"x": float(number), "list": [1.5, 2]})],
        ["JSON.NUMMULTBY", name, "$..x", number],
        ["SADD", "set", *(f"{name}:{it}" for it in range(5))],
        ["SPOP", "set", "2"],
        ["BITFIELD", "bits", "OVERFLOW", "WRAP", "INCRBY", "i13", str(draw.randrange(99)), str(draw.randrange(9999))],
        ["XADD", "stream", "MAXLEN", "~", "20", "*", name, number],
        ["SET", f"brief:{name}", number, "PX", str(draw.randrange(1, 200))],
        ["EVAL", SCRIPT, "1", "results", number],
    ]


def archived_index(writer: str, archive: Path) -> int:
    listing = subprocess.run([writer, "archive", "verify", archive, "--json"], capture_output=True, check=False).stdout
    return max((int(it["to"]["index"]) for it in json.loads(listing or "{}").get("ranges", [])), default=0)


def is_ready(port: int) -> bool:
    try:
        return request(port, "BF.ADD", "seen", "start") == ":1"
    except OSError:
        return False


def write_archive(writer: str, folder: Path) -> Path:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    archive = folder / "archive"
    node = Process([writer, "serve", "--bind", f"127.0.0.1:{port}", "--data-dir", folder / "data", "--archive", archive,
                    "--state-check-entries", 20], folder / "log")
    try:
        wait_until("the node", lambda: is_ready(port))
        draw = random.Random(1)
        for _ in range(ROUND_COUNT):
            for words in writes(draw):
                if (reply := request(port, *words)).startswith("-") and not reply[1].isdigit():
                    raise Failure(f"{words[0]} failed: {reply}")
        applied = int(fields(request(port, "INFO", "raft"))["raft_applied_index"])
        wait_until("the archive", lambda: archived_index(writer, archive) >= applied, pause_seconds=0.3)
    finally:
        node.end()
    return archive


def main() -> None:
    writer, *replayer = sys.argv[1:]
    with tempfile.TemporaryDirectory() as folder:
        for archive in [write_archive(writer, Path(folder)), *sorted(FIXTURES.glob("archive-*"))]:
            run = subprocess.run([*replayer, "archive", "verify", archive, "--json"], stdout=subprocess.PIPE, check=False)
            result = json.loads(run.stdout or "{}")
            if run.returncode != 0 or not result["hashes_compared"]:
                raise Failure(f"the replay of {archive.name} exited with code {run.returncode}: {result}")
            print(f"{archive.name}: {result['hashes_compared']} hashes of the state are equal")


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"replay.py: {failure}")
