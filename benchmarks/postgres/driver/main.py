"""Measures the failover of PostgreSQL under Headcount and under Patroni. Needs Linux and root.

Exits with 1 if a trial did not finish, or if synchronous replication lost a row or had two primaries.
"""

import argparse
import itertools
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from . import report
from .faults import FAULTS
from .hosts import AS_POSTGRES
from .trial import RANDOM, SYSTEMS, Trial

TARGET = Path(__file__).resolve().parents[3] / "target"


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError("give a whole number of at least 1")
    return int(text)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS, metavar="NAME", help="1s and 5s are leases")
    add("--replication", nargs="+", choices=("async", "sync"), default=("async", "sync"), help="sync is ANY 1")
    add("--faults", nargs="+", choices=(*FAULTS, RANDOM), default=tuple(FAULTS), metavar="NAME", help=f"also {RANDOM}")
    add("--runs", type=positive, default=3, help="trials of each combination")
    add("--seed", type=int, default=1, help="of the first run")
    add("--minutes", type=positive, default=60, help="length of a trial with random faults")
    add("--jobs", type=positive, default=3, help="clusters that run side by side")
    add("--headcount", type=Path, default=TARGET / "release/headcount", metavar="FILE", help="the program")
    add("--results", type=Path, default=TARGET / "postgres", metavar="DIR", help="trials found there are not repeated")
    add("--json", action="store_true", help="prints each trial instead of tables")
    return parser.parse_args()


def check_machine(trials: list[Trial]) -> None:
    if os.geteuid() != 0:
        sys.exit("hosts are network namespaces: run this as root")
    needed = {"ip": "apt install iproute2", "nft": "apt install nftables", "pg_lsclusters": "apt install postgresql"}
    for trial in trials:
        if trial.system.startswith("patroni"):
            needed |= {"etcd": "apt install etcd-server", "patroni": "pip install 'patroni[etcd3]'"}
        else:
            needed[trial.program] = "cargo build --release"
    for program, remedy in needed.items():
        if not shutil.which(program):
            sys.exit(f"{program} is missing: {remedy}")
    if "patroni" in needed and subprocess.call([*AS_POSTGRES, "env", "patroni", "--version"], stdout=sys.stderr):
        sys.exit("the user postgres cannot run patroni: install it and its Python outside your home folder")


def run_all(trials: list[Trial], jobs: int) -> None:
    waiting, running = trials.copy(), dict[Trial, subprocess.Popen[bytes]]()
    print(f"trials to run: {len(trials)}; logs are in {trials[0].results}", file=sys.stderr)
    while waiting or running:
        if waiting and len(running) < jobs:
            trial = waiting.pop(0)
            running[trial] = trial.spawn()
        time.sleep(2)
        for trial in [trial for trial, process in running.items() if process.poll() is not None]:
            del running[trial]
            figures, done = trial.figures(), len(trials) - len(waiting) - len(running)
            outcome = f"{figures.outage_s:.2f} s, {figures.rows_lost} of {figures.rows} lost" if figures else "failed"
            print(f"{done}/{len(trials)} {trial.folder.name}: {outcome}", file=sys.stderr)


def passed(trial: Trial) -> bool:
    figures = trial.figures()
    return figures is not None and (trial.replication == "async" or figures.rows_lost == figures.two_primaries_s == 0)


def main() -> None:
    args = arguments()
    combinations = itertools.product(
        range(args.seed, args.seed + args.runs), args.faults, args.replication, args.systems
    )
    trials = [
        Trial(
            system, replication, fault, seed, args.minutes, str(args.headcount.resolve()), str(args.results.resolve())
        )
        for seed, fault, replication, system in dict.fromkeys(combinations)
    ]
    if missing := [trial for trial in trials if not trial.figures()]:
        check_machine(missing)
        try:
            run_all(missing, args.jobs)
        except KeyboardInterrupt:
            sys.exit("interrupted: the same command resumes")
    print(report.as_json(trials) if args.json else report.tables(trials))
    sys.exit(0 if all(map(passed, trials)) else 1)
