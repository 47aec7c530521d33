"""The results as Markdown tables, or as JSON."""

import json
from dataclasses import asdict
from statistics import median

from .trial import Trial

TABLES = (
    ("outage_s", ".1f", "Seconds without a writable primary"),
    ("rows_lost", ",.0f", "Acknowledged rows lost"),
    ("two_primaries_s", ".2f", "Seconds with two primaries"),
    ("rejoin_s", ".1f", "Seconds from the end of the fault until all hosts replicate"),
)


def cell(trials: list[Trial], field: str, form: str) -> str:
    values = [getattr(figures, field) for trial in trials if (figures := trial.figures())]
    words = [f"{median(values):{form}}"] if values else []
    if len(values) > 1 and max(values) > 0:
        words.append(f"({max(values):{form}})")
    if len(values) < len(trials):
        words.append(f"{len(trials) - len(values)} failed")
    return " ".join(words)


def tables(trials: list[Trial]) -> str:
    grid: dict[str, dict[str, list[Trial]]] = {}
    for trial in trials:
        grid.setdefault(trial.fault, {}).setdefault(f"{trial.system}, {trial.replication}", []).append(trial)
    lines = []
    for field, form, title in TABLES:
        rows = [["fault", *grid[trials[0].fault]]]
        rows += [[fault, *(cell(runs, field, form) for runs in row.values())] for fault, row in grid.items()]
        widths = [max(map(len, column)) for column in zip(*rows)]
        rows.insert(1, ["-" * width for width in widths])
        lines += [f"{title}, median (worst):", ""]
        lines += [f"| {' | '.join(map(str.ljust, row, widths))} |" for row in rows] + [""]
    return "\n".join(lines)


def as_json(trials: list[Trial]) -> str:
    names = ("system", "replication", "fault", "seed")
    runs = [{**{name: getattr(trial, name) for name in names}, "figures": trial.figures()} for trial in trials]
    return json.dumps(runs, default=asdict, indent=2)
