"""Draws the results as SVG."""

import html
import math
from collections.abc import Iterable

from . import clusters, cpu, works
from .ratios import printed, quartiles, rate
from .systems import SYSTEMS

COLOURS = {"quorate": "#0072b2", "redis": "#d55e00", "valkey": "#cc79a7", "waitaof": "#e69f00", "etcd": "#009e73"}
# The picture's width, and the left edge and the width of the area for data.
WIDTH, LEFT, AREA = 860, 235, 520
TOP = 72


def text(x: float, y: float, words: str, anchor: str = "start", size: int = 12) -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" font-size="{size}" fill="#222">{html.escape(words)}</text>'


def box(x: float, y: float, width: float, height: float, colour: str) -> str:
    return f'<rect x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" height="{height:.1f}" fill="{colour}"/>'


def picture(title: str, legend: dict[str, str], height: float, shapes: list[str]) -> str:
    """Returns the file, with a title and a legend above the shapes. The legend has the colour of each label."""
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" '
    parts = [head + 'font-family="sans-serif">', box(0, 0, WIDTH, height, "white"), text(14, 24, title, size=15)]
    x = LEFT
    for label, colour in legend.items():
        parts += [box(x, 38, 12, 12, colour), text(x + 17, 48, label)]
        x += 40 + 7 * len(label)
    return "\n".join([*parts, *shapes, "</svg>"]) + "\n"


def legend_of(systems: Iterable[str]) -> dict[str, str]:
    return {SYSTEMS[name].label: COLOURS[name] for name in systems}


def throughput(results: dict[str, clusters.Turns]) -> str:
    """Draws a group of bars for each workload. Each group has its own scale, because the workloads differ a hundredfold."""
    shapes, y = [], TOP
    for work, turns in results.items():
        spreads = {name: quartiles(clusters.values(own, "throughput")) for name, own in turns.items()}
        scale = AREA / max(high for _, _, high in spreads.values())
        shapes.append(text(LEFT - 10, y + len(turns) * 8 + 4, works.BY_NAME[work].title, "end"))
        for name, (low, median, high) in spreads.items():
            shapes.append(box(LEFT, y, max(median * scale, 1), 14, COLOURS[name]))
            shapes.append(box(LEFT + low * scale, y + 6, (high - low) * scale, 2, "#222"))
            shapes.append(text(LEFT + high * scale + 6, y + 11, rate(median)))
            y += 16
        y += 16
    systems = [name for name in COLOURS if any(name in turns for turns in results.values())]
    return picture("Commands a second, three nodes: median and quartiles", legend_of(systems), y, shapes)


def processor_time(times: cpu.Times) -> str:
    """Draws our ratio to each peer for each workload, on a logarithmic axis."""
    columns = {peer: cpu.ratios(times, peer) for peer in cpu.peers_of(times)}
    names = [name for name in times if any(name in column for column in columns.values())]
    every = [printed(ratio) for column in columns.values() for ratio in column.values()]
    lowest = min(math.floor(math.log2(min(every, default=1))), -1)
    highest = max(math.ceil(math.log2(max(every, default=1))), 1)

    def x(ratio: float) -> float:
        return LEFT + (math.log2(ratio) - lowest) / (highest - lowest) * AREA

    bottom = TOP + 18 * len(names)
    shapes = [box(LEFT, TOP + 18 * row, AREA, 18, "#f3f3f3") for row in range(0, len(names), 2)]
    for power in range(lowest, highest + 1):
        shapes.append(box(x(2.0**power), TOP, 1, bottom - TOP, "#ccc" if power else "#222"))
        shapes.append(text(x(2.0**power), bottom + 16, f"{2.0**power:g}", "middle"))
    shapes += [text(x(1) - 8, TOP - 6, "Quorate needs less", "end"), text(x(1) + 8, TOP - 6, "Quorate needs more")]
    for row, name in enumerate(names):
        shapes.append(text(LEFT - 10, TOP + 18 * row + 13, cpu.TITLES[name], "end"))
        for place, (peer, column) in enumerate(columns.items()):
            y = TOP + 18 * row + 5 + 8 * place
            shapes.append(f'<circle cx="{x(printed(column[name])):.1f}" cy="{y}" r="3.5" fill="{COLOURS[peer]}"/>')
    title = "Quorate's processor time divided by the peer's, one node"
    return picture(title, legend_of(columns), bottom + 28, shapes)
