"""Measures the CPU time of each operation on a shared map, on groups and on the history, beside etcd. Linux only.

Each figure is the mean of half a second of requests in a row. For HTTP, it is the CPU time of the server; etcd answers
through its JSON gateway. For the CLI, the command's time is added. Rust and Python members have the data themselves, so
their figure is their own CPU time, and is compared with that of etcd's server for the HTTP request. Both servers run
alone, unencrypted, with their files in memory.
"""

import argparse
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from .endurance import endure
from .operations import Comparison, Programs, measure_history
from .restart import print_restarts
from .timing import Results

REPOSITORY = Path(__file__).resolve().parents[3]
ENTRIES = [10_000, 100_000, 1_000_000]
GROUPS = [10, 100, 1_000]
MEMBERS = [160, 1_600, 16_000]
INTERFACES = ["HTTP", "CLI", "Rust", "Python"]
# The goal is at most this share of etcd's time.
GOAL = 0.5


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--headcount", metavar="FILE", help="the agent and the CLI. Default: builds them")
    add("--rust-member", metavar="FILE", help="the program crates/lead/benches/data.rs. Default: builds it")
    add("--python", default=sys.executable, metavar="FILE", help="an interpreter that has the package headcount")
    add("--sizes", type=int, choices=[1, 2, 3], default=3, help="how many of the sizes are measured. Default: 3")
    add("--endure", action="store_true", help="runs the largest sizes together for five minutes instead")
    add("--restart", action="store_true", help="measures restarts with saved maps instead")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def build(*target: str) -> str:
    command = ["cargo", "build", "--release", "--message-format=json-render-diagnostics", *target]
    result = subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.PIPE)
    if result.returncode:
        sys.exit("the build has failed: see the errors above")
    return str(next(path for line in result.stdout.splitlines() if (path := json.loads(line).get("executable"))))


def isolate(args: argparse.Namespace) -> None:
    """Builds the programs. Then starts again with a loopback of its own, as a first process, whose end ends all."""
    programs = ["--headcount", args.headcount or build("--package=headcount-cli")]
    is_comparison = not args.endure and not args.restart
    for tool in ["ip", "etcd", "etcdctl"] if is_comparison else ["ip"]:
        if not shutil.which(tool):
            sys.exit(f"{tool} is missing: apt install iproute2 etcd-server etcd-client")
    if is_comparison:
        if subprocess.call([args.python, "-c", "import headcount"], stderr=subprocess.DEVNULL):
            sys.exit(f"{args.python} lacks the package headcount: pip install ./crates/python, or pass --python")
        programs += ["--rust-member", args.rust_member or build("--package=headcount-lead", "--bench=data")]
    unshare = ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]
    os.execvp("unshare", [*unshare, sys.executable, *sys.argv, *programs, "--isolated"])


def duration(seconds: float) -> str:
    unit, size = ("s", 1.0) if seconds >= 1 else ("ms", 1e-3) if seconds >= 1e-3 else ("µs", 1e-6)
    return f"{float(f'{seconds / size:.2g}'):g} {unit}"


def print_table(unit: str, sizes: list[int], results: Results) -> None:
    """Each cell has the share of etcd's time in parentheses, in bold if it misses the goal."""
    print(f"\n| operation | through | {' | '.join(f'{size:,} {unit}' for size in sizes)} |")
    print("|---" * (2 + len(sizes)) + "|")
    for operation in dict.fromkeys(operation for operation, _, _ in results.headcount):
        for interface in (it for it in INTERFACES if (operation, it, sizes[0]) in results.headcount):
            cells = []
            for size in sizes:
                own = results.headcount[operation, interface, size]
                theirs = results.etcd.get((operation, "CLI" if interface == "CLI" else "HTTP", size))
                share = "" if theirs is None else "<0.01" if own < theirs / 100 else f"{own / theirs:.2f}"
                share = f"**{share}**" if theirs is not None and own > theirs * GOAL else share
                cells.append(f"{duration(own)} ({share})" if share else duration(own))
            print(f"| {operation} | {interface} | {' | '.join(cells)} |", flush=True)


def compare(programs: Programs, folder: Path, count: int) -> None:
    with ExitStack() as stack:
        comparison = Comparison(stack, programs, folder, Results())
        comparison.measure_map(ENTRIES[:count])
        print_table("entries", ENTRIES[:count], comparison.results)
    with ExitStack() as stack:
        # Without the map, whose transfer to each new member would take most of the time.
        (folder / "groups").mkdir()
        comparison = Comparison(stack, programs, folder / "groups", Results())
        comparison.measure_groups(GROUPS[:count])
        print_table("groups", GROUPS[:count], comparison.results)

    history = Results()
    for size in MEMBERS[:count]:
        measure_history(programs, folder, size, history)
    print_table("members", MEMBERS[:count], history)


def main() -> None:
    args = arguments()
    if not args.isolated:
        isolate(args)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        if args.endure:
            sys.exit(0 if endure(args.headcount, Path(folder)) else 1)
        if args.restart:
            print_restarts(args.headcount, Path(folder), ENTRIES[: args.sizes])
        else:
            compare(Programs(args.headcount, args.rust_member, args.python), Path(folder), args.sizes)
