"""The file in which all programs record their jobs, and its judges.

A line is `KIND JOB NODE`. Programs append whole lines, so the order of the lines is the order in time.
"""

import collections

from nodes import Failure

Event = collections.namedtuple("Event", "kind job node")


class Journal:
    def __init__(self, folder):
        self.path = folder / "journal"
        self.path.touch()

    def record(self, kind, node):
        """Records an event of a node or of its worker."""
        with open(self.path, "a") as file:
            file.write(f"{kind} 0 {node}\n")

    def events(self, *kinds):
        lines = map(str.split, self.path.read_text().split("\n")[:-1])
        return [Event(kind, int(job), int(node)) for kind, job, node in lines if kind in kinds]

    def missing(self, jobs):
        return set(jobs) - {event.job for event in self.events("end")}

    def held_at_kills(self):
        """Returns the last job that a worker received before each restart of its node, unless it was received again."""
        latest, held = {}, set()
        for event in self.events("received", "node-restarts"):
            if event.kind == "received":
                latest[event.node] = event.job
                held.discard(event.job)
            elif event.node in latest:
                held.add(latest.pop(event.node))
        return held

    def check_no_overlap(self):
        """Fails if a job began between the beginning and the end of another run of it."""
        running = {}
        latest_begin = {}
        for place, event in enumerate(self.events("begin", "end", "worker-gone")):
            if event.kind == "worker-gone":
                running = {(job, node): begin for (job, node), begin in running.items() if node != event.node}
            elif event.kind == "begin":
                running.setdefault((event.job, event.node), place)
                latest_begin[event.job] = place
            elif running.pop((event.job, event.node), None) != latest_begin.get(event.job):
                raise Failure(f"two workers ran job {event.job} at once")

    def repeated(self):
        """Returns the nodes of all runs of each job that ran more than once."""
        runs = collections.defaultdict(list)
        for event in self.events("begin", "end"):
            runs[event.kind, event.job].append(event.node)
        return {job: runs.get(("begin", job), nodes) for (_, job), nodes in runs.items() if len(nodes) > 1}
