"""A client that only checks replies for errors, so that it keeps up with the nodes."""

from nodes import Closed, Connection, Refusal

# A busy machine can cause these errors.
PASSING_ERRORS = (b"-TRYAGAIN", b"-UNCERTAIN", b"-NOQUORUM", b"-LOADING")
# The first bytes of RESP's strings, lists, maps and errors.
STRINGS, LISTS, MAP, ERROR = b"$=", b"*~>", ord("%"), ord("-")


class Client(Connection):
    def skip(self, count: int) -> int:
        """Reads this many replies in RESP2 or RESP3. Returns the number of errors that may pass, and raises a Refusal for any other."""
        read_line, read, error_count = self.replies.readline, self.replies.read, 0
        while count:
            count -= 1
            if not (line := read_line()):
                raise Closed(f"{self.label} has closed the connection")
            kind = line[0]
            if kind in STRINGS:
                if (length := int(line[1:])) >= 0:
                    read(length + 2)
            elif kind in LISTS:
                count += max(int(line[1:]), 0)
            elif kind == MAP:
                count += 2 * int(line[1:])
            elif kind == ERROR:
                if not line.startswith(PASSING_ERRORS):
                    raise Refusal(f"{self.label} replied {line[1:].decode(errors='replace').strip()}")
                error_count += 1
        return error_count
