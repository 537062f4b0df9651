"""A minimal replacement for redis-cli, which tests/real/run uses if that is not installed.

client.py -p PORT --pipe             requests from standard input, then counts of replies
client.py -p PORT --raw              commands from standard input, a line each, then their replies
client.py -p PORT COMMAND [ARG...]   one command
"""

import shlex
import sys
import threading
from collections.abc import Iterable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from nodes import Connection, Failure, Refusal, encoded  # noqa: E402

MARKER = "end-of-data"


def pipe(connection: Connection) -> int:
    def send() -> None:
        while chunk := sys.stdin.buffer.read(1 << 16):
            connection.socket.sendall(chunk)
        connection.socket.sendall(encoded("ECHO", MARKER))

    threading.Thread(target=send, daemon=True).start()
    replies = errors = 0
    while True:
        try:
            if connection.read() == MARKER:
                break
        except Refusal as refusal:
            print(refusal, file=sys.stderr)
            errors += 1
        replies += 1
    print(f"errors: {errors}, replies: {replies}")
    return 1 if errors else 0


def show(reply: object) -> None:
    if isinstance(reply, list):
        for element in reply:
            show(element)
    else:
        sys.stdout.buffer.write(f"{'' if reply is None else reply}\n".encode(errors="surrogateescape"))


def main(arguments: list[str]) -> int:
    assert arguments[0] == "-p", __doc__
    connection = Connection(int(arguments[1]), seconds=None)
    words = [word for word in arguments[2:] if word != "--raw"]
    if words == ["--pipe"]:
        return pipe(connection)
    commands: Iterable[list[str]] = [words] if words else map(shlex.split, sys.stdin)
    for command in commands:
        show(connection.call(*command))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except Failure as failure:
        sys.exit(str(failure))
