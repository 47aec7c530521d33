"""Measures the time from `kill -9` until the last member tells its program. Needs Linux with user namespaces.

With --compare, it also measures the start, the idle cost, a tag change, a graceful leave, a join, a dead host, stalls,
a zone outage, and a return after partitions.
"""

import argparse
import asyncio
import itertools
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from dataclasses import asdict
from pathlib import Path

from . import compare
from .cluster import Stuck
from .gates import reserve_priority
from .measure import WARM_UP_S, Result, measure
from .systems import COMPARED, NAMES, System, built_member, fetch_dependencies, prepare

RELEASE = Path(__file__).resolve().parents[3] / "target/release/headcount"


def named_program(text: str) -> tuple[str, str]:
    name, _, program = text.partition("=")
    if not name or not program:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=FILE")
    return name, program


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    systems = f"measured one after the other. Default: {', '.join(NAMES)}; with --compare: {', '.join(COMPARED)}"
    add("--compare", action="store_true", help="measures all rows, in rounds")
    add("--systems", nargs="+", metavar="NAME", help=systems)
    program = "runs this member program for the system NAME, and builds none. A new name adds a system to choose from"
    add("--program", action="append", default=[], type=named_program, metavar="NAME=FILE", help=program)
    rows = f"with --compare, what is measured, always with the start. Default: {', '.join(compare.STEPS)}"
    add("--rows", nargs="+", choices=compare.STEPS, metavar="ROW", help=rows)
    add("--members", type=int, default=50, help="processes in the cluster. Default: 50")
    add("--rounds", type=int, help="with --compare, how often each system gets a new cluster. Default: 3")
    add("--kills", type=int, help="victims, each replaced. Default: 50; with --compare: 1 for each row and round")
    add("--idle", type=int, metavar="SECONDS", help="how long idle cost is measured. Default: 60; with --compare: 30")
    warm_up = f"with --compare, the pause after the start. Default: {WARM_UP_S}"
    add("--warm-up", type=int, metavar="SECONDS", help=warm_up)
    rate = "with --compare, how many launched members are released per second; 0 releases all at once. Default: 100"
    add("--start-rate", type=int, metavar="COUNT", help=rate)
    add("--gate", action="store_const", const=0, dest="start_rate", help="the same as --start-rate 0")
    add("--stalls", type=int, default=7, help="with --compare, the stalls of each round. Default: 7")
    add("--headcount", type=Path, default=RELEASE, metavar="FILE", help="the agent. Default: target/release/headcount")
    add("--json", action="store_true", help="prints each measurement instead of a table")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    if parser.parse_args().compare:
        parser.set_defaults(systems=COMPARED, rows=compare.STEPS, rounds=3, kills=1, idle=30, warm_up=WARM_UP_S)
        parser.set_defaults(start_rate=100)
    else:
        parser.set_defaults(systems=NAMES, kills=50, idle=60)
    args = parser.parse_args()
    if args.members < 3 or args.kills < 1 or args.idle < 1:
        parser.error("give at least 3 members, 1 kill and 1 idle second")
    if args.rounds is not None and (args.rounds < 1 or not args.compare):
        parser.error("--rounds needs --compare, and a number of at least 1")
    if args.rows and not args.compare:
        parser.error("--rows needs --compare")
    if args.start_rate is not None and (args.start_rate < 0 or not args.compare):
        parser.error("--start-rate and --gate need --compare, and the rate must be at least 0")
    if args.warm_up is not None and (args.warm_up < 0 or not args.compare):
        parser.error("--warm-up needs --compare, and a number of at least 0")
    if args.stalls < 1:
        parser.error("give at least 1 stall")
    known = dict.fromkeys([*NAMES, *COMPARED, *dict(args.program)])
    if unknown := [name for name in args.systems if name not in known]:
        parser.error(f"{unknown[0]} is no system: choose from {', '.join(known)}, or add it with --program")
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
    reserve_priority()
    results = [compare.Samples(name) for name in systems]
    for number, samples in itertools.product(range(1, args.rounds + 1), results):
        print(f"{samples.system}: round {number} of {args.rounds}", file=sys.stderr)
        system = systems[samples.system]
        # The member that uses kinship's Python package takes no requests.
        steps = [row for row in args.rows if samples.system != "kinship" or row not in compare.CHANGES]
        plan = compare.Plan(steps, args.members, args.kills, args.stalls, args.warm_up, args.idle, args.start_rate)
        try:
            asyncio.run(compare.run_round(system, plan, samples))
        except Stuck as stuck:
            print(f"{samples.system}: {stuck}", file=sys.stderr)
        except KeyboardInterrupt:
            break
    print(json.dumps(results, default=asdict, indent=2) if args.json else compare.table(results))
    return all(samples.completed_rounds == args.rounds for samples in results)


def main() -> None:
    args = arguments()
    programs = dict(args.program)
    if not args.isolated:
        fetch_dependencies([name for name in args.systems if name not in programs])
        isolate()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # Each member takes up to six file descriptors here.
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with tempfile.TemporaryDirectory() as folder:
        systems = {
            name: built_member(name, programs[name])
            if name in programs
            else prepare(name, args.headcount.resolve(), Path(folder, name))
            for name in dict.fromkeys(args.systems)
        }
        is_complete = (compare_systems if args.compare else measure_kills)(systems, args)
    sys.exit(0 if is_complete else 1)
