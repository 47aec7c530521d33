"""Measures the time from `kill -9` until the last member tells its program. Needs Linux with user namespaces."""

import argparse
import asyncio
import json
import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import asdict
from pathlib import Path

from .cluster import Stuck
from .measure import Result, measure
from .systems import NAMES, prepare

RELEASE = Path(__file__).resolve().parents[3] / "target/release/headcount"


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--systems", nargs="+", choices=NAMES, default=NAMES, metavar="NAME", help="measured one after the other")
    add("--members", type=int, default=50, help="processes in the cluster")
    add("--kills", type=int, default=50, help="each victim is replaced")
    add("--idle", type=int, default=60, metavar="SECONDS", help="how long traffic is counted before the kills")
    add("--headcount", type=Path, default=RELEASE, metavar="FILE", help="the program")
    add("--json", action="store_true", help="prints each kill instead of a table")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.members < 3 or args.kills < 1 or args.idle < 1:
        parser.error("give at least 3 members, 1 kill and 1 idle second")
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


def main() -> None:
    args = arguments()
    if not args.isolated:
        isolate()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    results = []
    with tempfile.TemporaryDirectory() as folder:
        names = dict.fromkeys(args.systems)
        systems = {name: prepare(name, args.headcount.resolve(), Path(folder, name)) for name in names}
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
    sys.exit(0 if len(results) == len(systems) else 1)
