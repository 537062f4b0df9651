"""Results as SVG, written by hand: bars of throughput and CPU, curves of latency."""

import math
import statistics

from .report import LABELS, milliseconds, number, works_done

COLOURS = {"quorate": "#0072b2", "redis": "#d55e00", "etcd": "#009e73", "valkey": "#cc79a7"}
FONT = 'font-family="sans-serif" font-size="12"'


def start(width, height):
    return [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}" {FONT}>',
        '<rect width="100%" height="100%" fill="white"/>',
    ]


def text(x, y, words, anchor="start", colour="#222", size=12):
    words = words.replace("&", "&amp;").replace("<", "&lt;")
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" fill="{colour}" font-size="{size}">{words}</text>'


def legend(names, x, y, labels=LABELS, colours=COLOURS):
    out = []
    for name in names:
        out.append(f'<rect x="{x}" y="{y - 10}" width="12" height="12" fill="{colours[name]}"/>')
        out.append(text(x + 17, y, labels[name]))
        x += 90
    return out


def bars(figures, systems, title, value, show):
    """One panel a work, one bar a system; each panel has its own scale, since works differ a hundredfold."""
    works = works_done(figures)
    left, width, bar, gap = 255, 470, 17, 26
    panel = len(systems) * (bar + 3) + gap
    out = start(left + width + 145, 56 + len(works) * panel)
    out.append(text(14, 24, title, size=15))
    out += legend(systems, left + width + 140 - len(systems) * 90, 24)
    for row, work in enumerate(works):
        top = 48 + row * panel
        values = {system: value(figures[(work.name, system)]) for system in systems if (work.name, system) in figures}
        most = max(values.values()) or 1
        out.append(text(left - 10, top + panel / 2 - gap / 2 + 4, work.title, anchor="end"))
        for place, (system, amount) in enumerate(values.items()):
            y, length = top + place * (bar + 3), amount / most * width
            out.append(f'<rect x="{left}" y="{y}" width="{max(length, 1):.1f}" height="{bar}" fill="{COLOURS[system]}"/>')
            out.append(text(left + length + 6, y + bar - 4, show(amount)))
        out.append(f'<line x1="{left}" x2="{left}" y1="{top - 3}" y2="{top + panel - gap + 1}" stroke="#999"/>')
    return "\n".join([*out, "</svg>"]) + "\n"


def throughput(figures, systems):
    return bars(figures, systems, "Commands per second", lambda row: row["throughput"], lambda value: number(value) + "/s")


def cpu(figures, systems):
    def per_command(row):
        return row["cpu_seconds"] * 1e6 / row["commands"] if row["commands"] else 0

    return bars(figures, systems, "CPU of the three nodes, µs per command", per_command, lambda value: f"{value:.1f} µs")


def latency(figures, systems):
    panels = [
        (work.title, {system: figures[(work.name, system)] for system in systems if (work.name, system) in figures})
        for work in works_done(figures)
    ]
    return latency_panels(panels, systems)


def latency_panels(panels, names, labels=LABELS, colours=COLOURS):
    """Latency over percentile, both stretched so that the tail can be seen. A panel has a title, and figures by name."""
    ticks = [(0, "0"), (90, "90"), (99, "99"), (99.9, "99.9"), (99.99, "99.99")]
    columns, width, height, left, top = 2, 360, 190, 62, 66
    step_x, step_y = width + left + 26, height + 74
    rows = math.ceil(len(panels) / columns)
    out = start(columns * step_x + 10, top + rows * step_y)
    out.append(text(14, 24, "Latency by percentile, ms", size=15))
    out += legend(names, columns * step_x - max(len(names), 3) * 93, 24, labels, colours)
    nines_max = nines(99.99)
    for at, (title, rows_by_name) in enumerate(panels):
        x0, y0 = left + at % columns * step_x, top + at // columns * step_y
        curves = {
            name: [(percent, max(value, 1)) for percent, value in row["curve"] if percent <= 99.99]
            for name, row in rows_by_name.items()
        }
        values = [value for curve in curves.values() for _, value in curve]
        low, high = math.floor(math.log10(min(values))), math.ceil(math.log10(max(values)))
        high = max(high, low + 1)

        def place(percent, value):
            x = x0 + nines(percent) / nines_max * width
            return x, y0 + height - (math.log10(value) - low) / (high - low) * height

        out.append(text(x0, y0 - 8, title))
        out.append(f'<rect x="{x0}" y="{y0}" width="{width}" height="{height}" fill="none" stroke="#bbb"/>')
        for power in range(low, high + 1):
            _, y = place(0, 10**power)
            out.append(f'<line x1="{x0}" x2="{x0 + width}" y1="{y:.1f}" y2="{y:.1f}" stroke="#eee"/>')
            out.append(text(x0 - 6, y + 4, f"{10.0 ** (power - 3):g}", anchor="end", colour="#555"))
        for percent, label in ticks:
            x, _ = place(percent, 10**low)
            out.append(f'<line x1="{x:.1f}" x2="{x:.1f}" y1="{y0}" y2="{y0 + height}" stroke="#eee"/>')
            out.append(text(x, y0 + height + 16, label, anchor="middle", colour="#555"))
        for name, curve in curves.items():
            points = " ".join("{:.1f},{:.1f}".format(*place(percent, value)) for percent, value in curve)
            out.append(f'<polyline points="{points}" fill="none" stroke="{colours[name]}" stroke-width="2"/>')
        p50s = ", ".join(f"{labels[name]} {milliseconds(row['p50'])}" for name, row in rows_by_name.items())
        out.append(text(x0, y0 + height + 34, f"p50: {p50s}", colour="#555", size=11))
    return "\n".join([*out, "</svg>"]) + "\n"


def distributions(title, panels, systems):
    """One panel for each (title, values in milliseconds by system): how many of a hundred are no longer than what is on the axis."""
    width, height, gap, left, top = 250, 190, 40, 48, 66
    step = width + gap
    everything = [value for _, values in panels for system in systems for value in values[system]]
    low, high = math.floor(math.log10(min(everything))), math.ceil(math.log10(max(everything)))
    out = start(left + len(panels) * step, top + height + 50)
    out.append(text(14, 24, title, size=15))
    out += legend(systems, left + len(panels) * step - len(systems) * 90 - gap, 24)
    for at, (panel, values) in enumerate(panels):
        x0 = left + at * step
        out.append(text(x0, top - 8, panel))
        out.append(f'<rect x="{x0}" y="{top}" width="{width}" height="{height}" fill="none" stroke="#bbb"/>')
        for percent in range(0, 101, 25):
            y = top + height * (1 - percent / 100)
            out.append(f'<line x1="{x0}" x2="{x0 + width}" y1="{y:.1f}" y2="{y:.1f}" stroke="#eee"/>')
            if at == 0:
                out.append(text(x0 - 6, y + 4, f"{percent} %", anchor="end", colour="#555"))
        for power in range(low, high + 1):
            x = x0 + (power - low) / (high - low) * width
            out.append(f'<line x1="{x:.1f}" x2="{x:.1f}" y1="{top}" y2="{top + height}" stroke="#eee"/>')
            label = f"{10.0 ** (power - 3):g} s" if power >= 3 else f"{10.0**power:g} ms"
            out.append(text(x, top + height + 16, label, anchor="middle", colour="#555"))
        for system in systems:
            points, share = [], 0
            for value in sorted(values[system]):
                x = x0 + (math.log10(value) - low) / (high - low) * width
                for share in (share, share + 1 / len(values[system])):
                    points.append(f"{x:.1f},{top + height * (1 - share):.1f}")
            out.append(f'<polyline points="{" ".join(points)}" fill="none" stroke="{COLOURS[system]}" stroke-width="2"/>')
        medians = ", ".join(f"{LABELS[name]} {milliseconds(statistics.median(values[name]) * 1000)} ms" for name in systems)
        out.append(text(x0, top + height + 34, f"median: {medians}", colour="#555", size=11))
    return "\n".join([*out, "</svg>"]) + "\n"


def lines(title, x_title, series):
    """Lines by label, of points in millions across and from 0 up."""
    width, height, left, top = 700, 230, 50, 64
    colours = dict(zip(series, COLOURS.values()))
    points = [point for line in series.values() for point in line]
    x_max, y_max = max(x for x, _ in points) / 1e6, max(y for _, y in points) * 1.15
    out = start(left + width + 24, top + height + 48)
    out.append(text(14, 24, title, size=15))
    for place, (label, colour) in enumerate(colours.items()):
        out.append(f'<rect x="{left + place * 220}" y="{top - 22}" width="12" height="12" fill="{colour}"/>')
        out.append(text(left + place * 220 + 17, top - 12, label))
    out.append(f'<rect x="{left}" y="{top}" width="{width}" height="{height}" fill="none" stroke="#bbb"/>')
    for value in ticks(y_max):
        y = top + height * (1 - value / y_max)
        out.append(f'<line x1="{left}" x2="{left + width}" y1="{y:.1f}" y2="{y:.1f}" stroke="#eee"/>')
        out.append(text(left - 6, y + 4, f"{value:g}", anchor="end", colour="#555"))
    for value in ticks(x_max):
        out.append(text(left + value / x_max * width, top + height + 16, f"{value:g}", anchor="middle", colour="#555"))
    out.append(text(left + width / 2, top + height + 36, x_title, anchor="middle", colour="#555"))
    for label, line in series.items():
        placed = " ".join(f"{left + x / 1e6 / x_max * width:.1f},{top + height - y / y_max * height:.1f}" for x, y in line)
        out.append(f'<polyline points="{placed}" fill="none" stroke="{colours[label]}" stroke-width="2"/>')
    return "\n".join([*out, "</svg>"]) + "\n"


def ticks(highest):
    """Round numbers from 0 up, five to ten of them."""
    power = 10 ** math.floor(math.log10(highest))
    step = next(power * part for part in (0.2, 0.5, 1) if highest / (power * part) < 10)
    return [round(number * step, 12) for number in range(int(highest / step) + 1)]


def nines(percent):
    """0 -> 0, 90 -> 1, 99 -> 2: each nine as wide as the one before."""
    return -math.log10(max(1 - percent / 100, 1e-9))


PLOTS = [
    ("throughput.svg", "Commands per second of each system at each work", throughput),
    ("latency.svg", "Latency by percentile of each system at each work", latency),
    ("cpu.svg", "CPU of the servers per command", cpu),
]
