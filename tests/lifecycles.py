#!/usr/bin/env python3
"""Simulates every sequence of up to three operations on the seed n0 and on n1, among 2, 3 and 4 members.

The operations are 10 ms, 1 s or 8 s apart. Freezes and cuts that remain end 1, 8 or 20 s after the last one. Each of
nine rounds gives every sequence other gaps. Only the nodes' events and views are read, so no checker excuses anything.
$HEADCOUNT_PROGRAM names the binary, and SET="start.seeds=2 sealed=true" changes settings.
Exits with 1 if any of these faults occurs:

absent        at the end, a node gives no work to a running member that it can know of
ghost         at the end, a node gives work to a process that has ended
tags          at the end, a node has wrong tags for a running member
accused       a node fails a running process, although neither was cut off, and that process has not stalled for long
leave-failed  a node fails a process that has left, although nothing has kept the leave from it
leave-lost    at the end, a node shows a process as failed, although a connected node knows that it has left
false-leave   a node reports the leave of a process that has not left
false-udp     a node reports that only TCP reaches a member
stale-join    a node reports the arrival of a process that ended more than two detection times ago, except just
              after a freeze or a cut that has hidden that end from a node (see simulations/src/checkers/harm/mod.rs)
X-after-Y     event X is about a member in state Y, which the documentation of `Event` rules out
X-never-ends  a condition is over, but the event that `Events` documents as its end has not come
"""

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import product
from math import inf
from typing import NamedTuple

SEED_NODE = "n0"
TARGETS = (SEED_NODE, "n1")
GAPS_S = (0.01, 1.0, 8.0)
LAST_GAPS_S = (1.0, 8.0, 20.0)
FIRST_S, SETTLE_S, DETECTION_S = 10.0, 65.0, 5.0
HARMLESS_S = 4.0  # The longest stall that a member must survive.
EPOCH_MS = 1_893_456_000_000  # The generation of a process that starts at time 0.

# For each state of a process: the possible operations, and the states that they lead to.
ENDINGS = {"crash": "down", "power-off": "down", "restart": "up"}
OPERATIONS = {
    "up": {**ENDINGS, "leave": "down", "freeze": "frozen", "tag": "up"},
    "frozen": {**ENDINGS, "resume": "up"},
    "down": {"restart": "up"},
}

# For each event: the states of the member in which it may occur, and the next state.
LIVE = {"alive", "suspect"}
EVENTS: dict[str, tuple[set[str], str | None]] = {
    "joined": ({"unknown", "left"}, "alive"),
    "restarted": (LIVE | {"unknown", "failed", "left"}, "alive"),
    "recovered": ({"unknown", "failed"}, "alive"),
    "suspected": ({"alive"}, "suspect"),
    "refuted": ({"suspect"}, "alive"),
    "failed": (LIVE, "failed"),
    "left": (LIVE | {"failed"}, "left"),
    **dict.fromkeys(("updated", "unreachable", "reachable", "reachability_changed", "recovery_ended"), (LIVE, None)),
    **dict.fromkeys(("degrading", "steady", "datagrams_lost", "datagrams_pass"), (LIVE, None)),
}

# The events that begin a condition, and those that end it.
CONDITIONS = {
    "suspected": {"refuted"},
    "unreachable": {"reachable"},
    "degrading": {"steady"},
    "datagrams_lost": {"datagrams_pass"},
    "isolated": {"reconnected"},
    "cut_off": {"healed"},
    "diverged": {"agreed"},
}


class Step(NamedTuple):
    kind: str
    node: str
    gap_s: float  # Until the next step.


class Outage(NamedTuple):
    kind: str
    node: str
    start: float
    end: float


class Case(NamedTuple):
    nodes: int
    seed: int
    steps: tuple[Step, ...]

    def __str__(self) -> str:
        return " ".join([str(self.nodes), str(self.seed), *(f"{it.kind}:{it.node}:{it.gap_s:g}" for it in self.steps)])

    @staticmethod
    def parse(text: str) -> "Case":
        nodes, seed, *words = text.split()
        parts = (word.split(":") for word in words)
        return Case(int(nodes), int(seed), tuple(Step(kind, node, float(gap)) for kind, node, gap in parts))

    def time(self, index: int) -> float:
        return round(FIRST_S + sum(it.gap_s for it in self.steps[:index]), 3)

    def outages(self) -> Iterator[Outage]:
        for index, (kind, node, _) in enumerate(self.steps):
            if ends := {"freeze": set(OPERATIONS["frozen"]), "cut": {"heal"}}.get(kind):
                later = (at for at, it in enumerate(self.steps) if at > index and it.node == node and it.kind in ends)
                # The extra millisecond keeps a frozen process from running just before its crash.
                yield Outage(kind, node, self.time(index), self.time(next(later, len(self.steps))) + 0.001)

    def scenario(self) -> str:
        faults = []
        for index, (kind, node, _) in enumerate(self.steps):
            target = f'nodes=["{node}"]'
            options = dict.fromkeys(ENDINGS, target)
            options |= {"leave": f'{target}, deadline="3s"', "tag": f'{target}, tags.k="{index}"', "join": "count=1"}
            if kind in options:
                faults.append(f'kind="{kind}", at="{self.time(index)}s", {options[kind]}')
        for kind, node, start, end in self.outages():
            for key in ("from", "to") if kind == "cut" else ("nodes",):
                faults.append(f'kind="{kind}", at="{start}s", until="{end:.3f}s", {key}=["{node}"]')
        head = f'name="x"\nnodes={self.nodes}\nduration="{self.time(len(self.steps)) + SETTLE_S:.0f}s"\n'
        return head + "wills.enabled=true\nfaults=[\n" + "".join(f"  {{ {it} }},\n" for it in faults) + "]\n"


@dataclass
class Shown:
    """A member, as the events of one process describe it."""

    state: str = "unknown"
    process: "Process | None" = None
    is_unreachable: bool = False
    conditions: set[str] = field(default_factory=set)

    def gets_work(self) -> bool:
        return self.state in LIVE and not self.is_unreachable


@dataclass(eq=False)
class Process:
    node: str
    start: float
    end: float = inf
    leaves_at: float = inf
    tags: dict[str, str] = field(default_factory=dict)
    view: dict[str, Shown] = field(default_factory=dict)
    conditions: set[str] = field(default_factory=set)


def conditions_after(event: str, conditions: set[str]) -> set[str]:
    if event in ("failed", "left", "restarted"):
        return set()
    return {it for it in conditions if event not in CONDITIONS[it]} | ({event} & CONDITIONS.keys())


def sequences(length: int, states: dict[str, str], cut: frozenset[str]) -> Iterator[list[tuple[str, str]]]:
    if length == 0:
        yield []
        return
    choices = [("join", "new", states, cut)]
    for node, state in states.items():
        choices += [(kind, node, states | {node: after}, cut) for kind, after in OPERATIONS[state].items()]
        choices.append(("heal" if node in cut else "cut", node, states, cut ^ {node}))
    for kind, node, next_states, next_cut in choices:
        yield from ([(kind, node), *rest] for rest in sequences(length - 1, next_states, next_cut))


def cases(depth: int, rounds: int, seed: int) -> list[Case]:
    draw = random.Random(seed)
    by_round: list[list[Case]] = [[] for _ in range(rounds)]
    for length, nodes in product(range(1, depth + 1), (2, 3, 4)):
        for sequence in sequences(length, dict.fromkeys(TARGETS, "up"), frozenset()):
            timings = [(*gaps, draw.choice(LAST_GAPS_S)) for gaps in product(GAPS_S, repeat=length - 1)]
            seeded = [(draw.randrange(1, 1000), gaps) for gaps in draw.sample(timings, len(timings))]
            for batch, (run_seed, gaps) in zip(by_round, seeded, strict=False):
                steps = (Step(*it, gap) for it, gap in zip(sequence, gaps, strict=True))
                batch.append(Case(nodes, run_seed, tuple(steps)))
    return [case for batch in by_round for case in batch]


def simulate(case: Case, *command: str) -> str:
    with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
        file.write(case.scenario())
        file.flush()
        options = [f"--seed={case.seed}", *(f"--set={it}" for it in os.environ.get("SET", "").split())]
        arguments = [os.environ["HEADCOUNT_PROGRAM"], "sim", *command, file.name, *options]
        done = subprocess.run(arguments, capture_output=True, text=True, check=False)
    if not done.stdout:
        print(f"{case}: {done.stderr}")
        sys.exit(2)
    return done.stdout


class Judge:
    def __init__(self, case: Case) -> None:
        self.case = case
        self.outages = list(case.outages())
        self.processes: list[Process] = []
        self.faults: dict[str, str] = {}

    def run(self) -> dict[str, str]:
        """Returns the first example of each fault."""
        lines = [line.split() for line in simulate(self.case, "replay").splitlines()]
        self.read_truth(lines)
        for time, node, mark, kind, *rest in lines:
            if mark != "!!":
                continue
            observer = self.process(node, float(time))
            if not rest:
                observer.conditions = conditions_after(kind, observer.conditions)
            elif kind in EVENTS and rest[0] != node:
                born = (int(rest[1].split("/")[0]) - EPOCH_MS) / 1000
                self.follow(float(time), observer, kind, self.process(rest[0], born))
        running = [it for it in self.processes if it.end == inf]
        for observer in running:
            self.check_view(observer, connected(observer, running))
        if any(it.tags for it in running):
            self.check_tags(running)
        return self.faults

    def process(self, node: str, time: float) -> Process:
        return [it for it in self.processes if it.node == node and it.start <= time][-1]

    def read_truth(self, lines: list[list[str]]) -> None:
        for time, node, mark, kind, *_ in lines:
            if mark == "**" and kind == "starts":
                self.processes.append(Process(node, float(time)))
            elif mark == "**":
                self.process(node, float(time)).end = float(time)
        for index, (kind, node, _) in enumerate(self.case.steps):
            if kind == "leave":
                self.process(node, self.case.time(index)).leaves_at = self.case.time(index)
            elif kind == "tag":
                self.process(node, self.case.time(index)).tags = {"k": str(index)}

    def is_hindered(self, time: float, observer: Process, member: Process) -> bool:
        """Whether an outage may have hidden the member, or its leave, from the observer."""
        between = [
            it for it in self.outages if it.node == member.node or (it.node == observer.node and it.kind == "cut")
        ]
        lately = [it for it in between if it.start < time < it.end + DETECTION_S]
        hides_leave = any(it.start <= member.leaves_at and member.end <= it.end for it in between)
        return hides_leave or sum(min(time, it.end) - it.start for it in lately) > HARMLESS_S

    def follow(self, time: float, observer: Process, kind: str, member: Process) -> None:
        shown = observer.view.setdefault(member.node, Shown())
        allowed, after = EVENTS[kind]
        is_arrival = kind in ("joined", "restarted", "recovered")
        may_be_new = kind in ("joined", "restarted", "failed", "left")  # A node may miss the whole life of a process.
        is_blamed = kind == "failed" and not self.is_hindered(time, observer, member)
        was_hidden = any(
            it.start < member.end + DETECTION_S and -0.001 < time - it.end < DETECTION_S for it in self.outages
        )
        checks = {
            f"{kind}-after-{shown.state}": shown.state not in allowed,
            f"{kind}-after-same-process": kind in ("joined", "restarted") and shown.process is member,
            f"{kind}-after-other-process": not may_be_new and shown.process not in (None, member),
            f"{kind}-after-later-process": shown.process is not None and shown.process.start > member.start,
            f"{kind}-after-{kind}": kind == ("unreachable" if shown.is_unreachable else "reachable"),
            "accused": is_blamed and time < min(member.end, member.leaves_at),
            "leave-failed": is_blamed and time >= member.leaves_at,
            "false-leave": kind == "left" and time < member.leaves_at,
            "false-udp": kind == "datagrams_lost",
            "stale-join": is_arrival and time > member.end + 2 * DETECTION_S and not was_hidden,
        }
        self.record(checks, f"at {time:.3f} s, {observer.node} reports {kind} {member.node}")
        shown.state, shown.process = after or shown.state, member
        shown.conditions = conditions_after(kind, shown.conditions)
        shown.is_unreachable = kind == "unreachable" or (
            shown.is_unreachable and not is_arrival and kind != "reachable"
        )

    def check_view(self, observer: Process, peers: set[Process]) -> None:
        for node in sorted({it.node for it in self.processes} - {observer.node}):
            shown, member = observer.view.get(node, Shown()), self.process(node, inf)
            told = (it.view[node] for it in peers if node in it.view)
            is_leave_known = any(it.state == "left" and it.process is member for it in told)
            checks = {
                "absent": member in peers and not (shown.gets_work() and shown.process is member),
                "ghost": shown.gets_work() and shown.process is not None and shown.process.end < inf,
                "leave-lost": shown.state == "failed" and is_leave_known,
                **{f"{it}-never-ends": shown.gets_work() for it in sorted(shown.conditions)},
            }
            self.record(checks, f"at the end, {observer.node} shows {node} as {shown.state}")
        if not any(it.state in LIVE for it in observer.view.values()):
            observer.conditions.discard("diverged")
        is_whole = all(it.gets_work() or it.state == "left" for it in observer.view.values())
        self.record({f"{it}-never-ends": is_whole for it in sorted(observer.conditions)}, f"at {observer.node}")

    def check_tags(self, running: list[Process]) -> None:
        views = json.loads(simulate(self.case, "run", "--json"))["views"][-1]
        for group, member in product(views["groups"], running):
            row = {it["name"]: it for it in views["members"] + group["differences"]}.get(member.node)
            if row and row["status"] == "alive":
                example = f"at the end, {group['observers'][0]} shows {member.node} with {row['tags']}"
                self.record({"tags": row["tags"] != member.tags}, example)

    def record(self, checks: dict[str, bool], example: str) -> None:
        for fault, occurs in checks.items():
            if occurs:
                self.faults.setdefault(fault, example)


def connected(start: Process, running: list[Process]) -> set[Process]:
    """The processes that must find `start`: through the seed, or through a member that has not left."""

    def knows(one: Process, other: Process) -> bool:
        return other.node == SEED_NODE or one.view.get(other.node, Shown()).state not in ("unknown", "left")

    found = {start}
    for _ in running:
        found |= {it for it, known in product(running, found) if knows(it, known) or knows(known, it)}
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--depth", type=int, default=3, help="the most operations in a sequence")
    parser.add_argument("--rounds", type=int, default=1, help="9 covers all gaps; each takes about three CPU minutes")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--all", action="store_true", help="list every wrong case, not only the first of each fault")
    parser.add_argument("--case", type=Case.parse, help="print the scenario and events of one listed case")
    args = parser.parse_args()
    if "HEADCOUNT_PROGRAM" not in os.environ:
        parser.error("set HEADCOUNT_PROGRAM to the headcount binary")
    if args.case:
        print(args.case.scenario(), simulate(args.case, "replay"), sep="\n")
    chosen = [args.case] if args.case else cases(args.depth, args.rounds, args.seed)
    counts: Counter[str] = Counter()
    wrong = 0
    for case in chosen:
        faults = Judge(case).run()
        for fault, example in faults.items():
            if args.all or not counts[fault]:
                print(f'{fault}: "{case}": {example}', flush=True)
        counts.update(faults.keys())
        wrong += bool(faults)
    print(
        f"{wrong} of {len(chosen)} are wrong:", ", ".join(f"{fault} {count}" for fault, count in counts.most_common())
    )
    sys.exit(wrong > 0)


if __name__ == "__main__":
    main()
