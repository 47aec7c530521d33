"""Measures the time from `kill -9` until the last member tells its program. Needs Linux with user namespaces.

With --compare, it also measures the start, the idle cost, a tag change, a graceful leave, a join, a dead host, a zone
outage, and a return after partitions.
"""

import argparse
import asyncio
import itertools
import json
import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import asdict
from pathlib import Path

from . import compare
from .cluster import Stuck
from .measure import Result, measure
from .systems import COMPARED, NAMES, System, fetch_dependencies, prepare

RELEASE = Path(__file__).resolve().parents[3] / "target/release/headcount"


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    systems = f"measured one after the other. Default: {', '.join(NAMES)}; with --compare: {', '.join(COMPARED)}"
    add("--compare", action="store_true", help="measures all rows, in rounds")
    add("--systems", nargs="+", choices=dict.fromkeys(NAMES + COMPARED), metavar="NAME", help=systems)
    rows = f"with --compare, what is measured after the start. Default: {', '.join(compare.STEPS)}"
    add("--rows", nargs="+", choices=compare.STEPS, metavar="ROW", help=rows)
    add("--members", type=int, default=50, help="processes in the cluster. Default: 50")
    add("--rounds", type=int, help="with --compare, how often each system gets a new cluster. Default: 3")
    add("--kills", type=int, help="victims, each replaced. Default: 50; with --compare: 1 for each row and round")
    add("--idle", type=int, metavar="SECONDS", help="how long idle cost is measured. Default: 60; with --compare: 30")
    add("--headcount", type=Path, default=RELEASE, metavar="FILE", help="the agent. Default: target/release/headcount")
    add("--json", action="store_true", help="prints each measurement instead of a table")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    if parser.parse_args().compare:
        parser.set_defaults(systems=COMPARED, rows=compare.STEPS, rounds=3, kills=1, idle=30)
    else:
        parser.set_defaults(systems=NAMES, kills=50, idle=60)
    args = parser.parse_args()
    if args.members < 3 or args.kills < 1 or args.idle < 1:
        parser.error("give at least 3 members, 1 kill and 1 idle second")
    if args.rounds is not None and (args.rounds < 1 or not args.compare):
        parser.error("--rounds needs --compare, and a number of at least 1")
    if args.rows and not args.compare:
        parser.error("--rows needs --compare")
    if args.compare and not shutil.which("nft"):
        sys.exit("nft is missing: apt install nftables")
    return args


def isolate() -> None:
    """Starts again with a loopback of its own, and as a first process, whose end ends all members."""
    if not shutil.which("ip"):
        sys.exit("ip is missing: apt install iproute2")
    unshare = ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]
    os.execvp("unshare", [*unshare, sys.executable, *sys.argv, "--isolated"])


def print_table(results: list[Result]) -> None:
    print(f"{'':20}{'median':>10}{'99th':>10}{'false failures':>16}{'idle bytes/s':>14}")
    for each in results:
        times = f"{each.median_s:8.3f} s{each.p99_s:8.3f} s"
        print(f"{each.system:20}{times}{each.false_failures:16}{each.idle_bytes_per_s:14.0f}")


def measure_kills(systems: dict[str, System], args: argparse.Namespace) -> bool:
    """Prints the results. Returns whether all systems were measured."""
    results = []
    for name, system in systems.items():
        try:
            results.append(asyncio.run(measure(name, system, args.members, args.kills, args.idle)))
        except Stuck as stuck:
            print(f"{name}: {stuck}", file=sys.stderr)
        except KeyboardInterrupt:
            break
    if args.json:
        print(json.dumps(results, default=asdict, indent=2))
    else:
        print_table(results)
    return len(results) == len(systems)


def compare_systems(systems: dict[str, System], args: argparse.Namespace) -> bool:
    """As `measure_kills`. The systems take turns, so that a change in the machine's speed affects all of them."""
    results = [compare.Samples(name) for name in systems]
    for number, samples in itertools.product(range(1, args.rounds + 1), results):
        print(f"{samples.system}: round {number} of {args.rounds}", file=sys.stderr)
        system = systems[samples.system]
        # The member that uses kinship's Python package takes no requests.
        steps = [row for row in args.rows if samples.system != "kinship" or row not in compare.CHANGES]
        try:
            asyncio.run(compare.run_round(system, steps, args.members, args.kills, args.idle, samples))
        except Stuck as stuck:
            print(f"{samples.system}: {stuck}", file=sys.stderr)
        except KeyboardInterrupt:
            break
    print(json.dumps(results, default=asdict, indent=2) if args.json else compare.table(results))
    return all(samples.completed_rounds == args.rounds for samples in results)


def main() -> None:
    args = arguments()
    if not args.isolated:
        fetch_dependencies(args.systems)
        isolate()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory() as folder:
        names = dict.fromkeys(args.systems)
        systems = {name: prepare(name, args.headcount.resolve(), Path(folder, name)) for name in names}
        is_complete = (compare_systems if args.compare else measure_kills)(systems, args)
    sys.exit(0 if is_complete else 1)
