"""Results as Markdown: the tables and the check."""

import statistics

from .disks import SLOW_SYNC_MS
from .machine import ROOT, Trouble
from .works import ALL, KEYS, VALUE_BYTES, WORKS

DOCUMENT = ROOT / "docs/reference/benchmarks.md"
PLOTS_FOLDER = ROOT / "docs/reference/bench"
BEGIN = "<!-- bench/run: from here to the next mark, it writes this part anew -->"
END = "<!-- /bench/run -->"
METRICS = [
    "throughput", "p50", "p99", "p99.9", "max", "cpu_seconds", "generator_cpu_seconds", "commands", "written_bytes", "network_bytes",
]  # fmt: skip
# Counters that should be zero, with their descriptions.
FAULTS = [
    ("errors", "commands failed"),
    ("unanswered", "commands had no reply"),
    ("misses", "reads found no value"),
    ("leader_changes", "turns in which the leader changed"),
]
LABELS = {"quorate": "Quorate", "redis": "Redis", "valkey": "Valkey", "etcd": "etcd"}


def summary(turns):
    """The median of each metric over the rounds, with the lowest and highest throughput."""
    figures = {}
    for metric in METRICS:
        values = [turn[metric] for turn in turns if turn[metric] is not None]
        figures[metric] = statistics.median(values) if values else None
    rates = [turn["throughput"] for turn in turns]
    figures["rates"] = rates
    figures["lowest"], figures["highest"] = min(rates), max(rates)
    figures["curve"] = [
        [point[0], statistics.median(turn["curve"][at][1] for turn in turns)] for at, point in enumerate(turns[0]["curve"])
    ]
    for name in ("errors", "misses", "unanswered", "leader_changes"):
        figures[name] = sum(turn[name] for turn in turns)
    figures["first_error"] = next((turn["first_error"] for turn in turns if turn["first_error"]), None)
    checks = [turn["check"] for turn in turns if turn.get("check")]
    figures["check"] = checks[-1] if checks else None
    return figures


def summaries(results):
    """(work, system) -> figures, for what has been run."""
    return {
        (work, system): summary(turns)
        for work, systems in results["turns"].items()
        for system, turns in systems.items()
        if turns
    }


def number(value):
    """An integer, in groups of three."""
    return f"{value:,.0f}"


def milliseconds(microseconds):
    value = microseconds / 1000
    return f"{value:.2f}" if value < 10 else f"{value:.1f}" if value < 100 else f"{value:.0f}"


def per_command(total, commands):
    if total is None or not commands:
        return "–"
    value = total / commands
    return f"{value:.1f}" if value < 10 else number(value)


def works_done(figures):
    return [work for work in ALL if any(done == work.name for done, _ in figures)]


def table(head, rows, text_columns=1):
    """Returns the lines of a table. Columns after the first `text_columns` hold numbers."""
    rule = "|" + "---|" * text_columns + "---:|" * (len(head) - text_columns)
    first, *rest = ("| " + " | ".join(cells) + " |" for cells in [head, *rows])
    return [first, rule, *rest] if rest else []


def side_by_side(figures, work, systems, show):
    return [work.title] + [show(figures[work.name, name]) if (work.name, name) in figures else "" for name in systems]


def rate_table(figures, systems):
    rows = []
    for work in (work for work in works_done(figures) if work.connections > 1):
        ours, redis = (figures.get((work.name, name)) for name in ("quorate", "redis"))
        comparison = ["", ""]
        if ours and redis and redis["lowest"]:
            ratios = [mine / theirs for mine, theirs in zip(ours["rates"], redis["rates"])]
            ratio = ours["throughput"] / redis["throughput"]
            comparison = [f"{ratio:.2f}", f"{min(ratios):.2f}–{max(ratios):.2f}"]
        rows.append(side_by_side(figures, work, systems, lambda row: number(row["throughput"])) + comparison)
    return table(["commands a second", *(LABELS[name] for name in systems), "× Redis", "by round"], rows)


def latency_table(figures, systems):
    rows = []
    for work in (work for work in works_done(figures) if work.connections == 1):
        ours, redis = (figures.get((work.name, name)) for name in ("quorate", "redis"))
        comparison = [""]
        if ours and redis and redis["p50"]:
            comparison = [f"{ours['p50'] / redis['p50']:.2f}"]
        rows.append(side_by_side(figures, work, systems, lambda row: f"{row['p50'] / 1000:.3f}") + comparison)
    return table(["median latency, ms", *(LABELS[name] for name in systems), "× Redis"], rows)


def cost_table(figures, systems):
    rows = [
        [
            work.title if name == systems[0] else "",
            LABELS[name],
            *(milliseconds(row[percentile]) for percentile in ("p50", "p99", "p99.9")),
            *(per_command(total, row["commands"]) for total in (row["cpu_seconds"] * 1e6, row["written_bytes"], row["network_bytes"])),
        ]
        for work in works_done(figures)
        for name in systems
        if (row := figures.get((work.name, name)))
    ]
    return table(["workload", "system", "p50 ms", "p99 ms", "p99.9 ms", "CPU µs", "disk bytes", "network bytes"], rows, 2)


def of_strings(figures):
    """Returns the figures of SET and GET on the machine's own disk."""
    return {key: row for key, row in figures.items() if key[0] in (work.name for work in WORKS)}


def check_table(figures, systems):
    systems = [name for name in systems if name != "etcd"]

    def show(row):
        return number(row["check"]["throughput"]) if row["check"] else ""

    rows = [side_by_side(figures, work, systems, show) for work in works_done(figures)]
    return table(["commands a second", *(LABELS[name] for name in systems)], rows)


def faults(figures):
    """Returns a line for each workload with errors or a leader change."""
    lines = []
    titles = {work.name: work.title for work in ALL}
    for (work, system), row in figures.items():
        for name, words in FAULTS:
            if row[name]:
                first = f", the first: `{row['first_error']}`" if name == "errors" and row["first_error"] else ""
                lines.append(f"- {LABELS[system]}, {titles[work]}: {number(row[name])} {words}{first}.")
    return lines


def origin(machine, command):
    """The paragraph that says what wrote the figures, and where."""
    versions = ", ".join(f"{name} {version}" for name, version in machine["versions"].items())
    return paragraph(
        f"`{command}` measured commit {machine['commit']} on {machine['date']}. The machine had {machine['cores']} cores "
        f"({machine['processor']}), {machine['memory_gib']} GiB and Linux {machine['kernel']}. The data was on {machine['file_system']} "
        f"({machine['device']}), where `fdatasync` of 4 KiB took {machine['sync_us']} µs. Versions: {versions}; Rust {machine['rust']}. "
        f"The load average before was {machine['load_average']}."
    )


def markdown(results, plots):
    """The whole generated part."""
    form, systems = results["form"], results["systems"]
    figures = summaries(results)
    out = ["## Beside Redis, Valkey and etcd", ""]
    out += origin(results["machine"], form["command"])
    out += paragraph(
        "Each system runs as three nodes, which share the machine's cores with the load generator. Quorate and etcd acknowledge a write "
        "after a majority has synced it, and their reads are linearizable. Redis and Valkey run with `appendfsync always` and two replicas. "
        "They wait for no replica, so a failover can lose writes and a read can be stale."
    )
    out += paragraph(
        f"The systems take turns at each workload, for {form['rounds']} rounds with the same seeds. A turn warms up for {form['warm_up']:g} s "
        f"and measures for {form['seconds']:g} s. The next turn begins when all background writing has ended. A figure is the median of the "
        f"rounds. SET and GET use {number(KEYS)} keys, and the other commands use 1,000 keys and 50 connections. Values have {VALUE_BYTES} "
        "bytes. Clients connect to the leader unless the row says otherwise. With etcd, a pipeline of 16 means 16 concurrent requests on each "
        f"connection. The slow disk is emulated: a preloaded library adds {SLOW_SYNC_MS} ms to each sync."
    )
    out += [*latency_table(figures, systems), "", *rate_table(figures, systems), ""]
    out += [*faults(figures), ""] if faults(figures) else []
    out += ["### Latency and cost of a command", ""]
    out += paragraph(
        "CPU time is the sum of the three nodes. Disk bytes include the file system's metadata. Network bytes include clients, peers and "
        "packet headers."
    )
    out += [*cost_table(of_strings(figures), systems), ""]
    for plot, title in plots:
        out += [f"![{title}](bench/{plot})", ""]
    out += ["### redis-benchmark as a check", "", "One short run against the same servers, in the first round.", ""]
    out += check_table(of_strings(figures), systems)
    return "\n".join(out).rstrip() + "\n"


def paragraph(text, width=140):
    """Lines of a paragraph, as this repository wraps them."""
    lines, line = [], ""
    for word in text.split():
        if line and len(line) + 1 + len(word) > width:
            lines.append(line)
            line = word
        else:
            line = f"{line} {word}".strip()
    return [*lines, line, ""]


def write_part(document, part, begin_mark=BEGIN, end_mark=END):
    """Writes a generated part into a file that has marks for it."""
    try:
        document.write_text(replace_part(document.read_text(), part, begin_mark, end_mark))
    except ValueError as error:
        raise Trouble(f"{document} {error}") from None


def replace_part(document, part, begin_mark=BEGIN, end_mark=END):
    """The document with its generated part replaced; what people wrote stays."""
    begin, end = document.find(begin_mark), document.find(end_mark)
    if begin < 0 or end < begin:
        raise ValueError(f"has no lines '{begin_mark}' and '{end_mark}' to write between")
    return document[: begin + len(begin_mark)] + "\n\n" + part + "\n" + document[end:]
