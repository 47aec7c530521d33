"""One fault, or a series of random ones, on a new cluster. Runs as a process of its own in the sandbox."""

import json
import os
import shutil
import subprocess
import sys
import time
from dataclasses import asdict, dataclass
from datetime import datetime
from pathlib import Path
from random import Random

from . import chaos, hosts
from .cluster import Cluster, Manager
from .faults import FAULTS
from .figures import Figures, outage_s, two_primaries_s
from .headcount import Headcount
from .patroni import Patroni

SYSTEMS = ("headcount-1s", "headcount-5s", "patroni", "patroni-fast")
RANDOM = "random"
# Patroni's default loop: each member has seen the cluster after this time, and a fault falls anywhere within it.
LOOP_S = 10


@dataclass(frozen=True)
class Trial:
    system: str
    replication: str
    fault: str
    seed: int
    minutes: float
    program: str
    results: str

    @property
    def folder(self) -> Path:
        fault = f"{RANDOM}-{self.minutes:g}m" if self.fault == RANDOM else self.fault
        return Path(self.results, f"{self.system}_{self.replication}_{fault}_{self.seed}")

    def figures(self) -> Figures | None:
        file = self.folder / "figures.json"
        return Figures(**json.loads(file.read_text())) if file.exists() else None

    def spawn(self) -> subprocess.Popen[bytes]:
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir(parents=True)
        command = [*hosts.SANDBOX, sys.executable, "-Bm", __name__, json.dumps(asdict(self))]
        return subprocess.Popen(command, cwd=Path(__file__).parents[1], stdout=sys.stderr, process_group=0)

    def manager(self, three: list[hosts.Host]) -> Manager:
        name, _, variant = self.system.partition("-")
        if name == "patroni":
            return Patroni(three, self.replication == "sync", fast=variant == "fast")
        # Each timeline begins a WAL file, and random faults cause hundreds.
        wal_file_mb = 1 if self.fault == RANDOM else 16
        return Headcount(three, self.replication == "sync", variant, Path(self.program), wal_file_mb)


def figures_since(began: float, cluster: Cluster, rejoin_s: float, faults: int) -> Figures:
    writes = sorted(cluster.writers.writes.copy(), key=lambda write: write.acknowledged)
    return Figures(
        outage_s=outage_s([write for write in writes if write.acknowledged > began]),
        rows_lost=len(cluster.lost(writes)),
        two_primaries_s=two_primaries_s(writes),
        rejoin_s=rejoin_s,
        rows=len(writes),
        faults=faults,
        load=os.getloadavg()[0],
    )


def one_fault(trial: Trial, cluster: Cluster) -> Figures:
    cluster.start(writers_per_host=1)
    time.sleep(Random(trial.folder.name).uniform(LOOP_S, 2 * LOOP_S))
    primary, began = cluster.wait_until_protected(), time.monotonic()
    cluster.wait_until_whole()
    (trial.folder / "fault.log").write_text(f"{datetime.now()} {primary.name} {trial.fault}\n")
    FAULTS[trial.fault](cluster, primary)
    rejoin_s = cluster.wait_until_whole()
    # A manager may still react to the fault.
    time.sleep(LOOP_S)
    cluster.wait_until_whole()
    return figures_since(began, cluster, rejoin_s, faults=1)


def random_faults(trial: Trial, cluster: Cluster) -> Figures:
    cluster.start(writers_per_host=4)
    random, began, faults, rejoin_s = Random(trial.seed), time.monotonic(), 0, 0.0
    while time.monotonic() < began + trial.minutes * 60:
        checked = len(cluster.writers.writes)
        faults += chaos.burst(cluster, random)
        seconds = cluster.wait_until_whole()
        rejoin_s = max(rejoin_s, seconds)
        # What is kept aside before a rewind or a copy would fill the memory.
        for kept in [*hosts.ROOT.glob("*/data.diverged-*"), *hosts.ROOT.glob("*/data.old-*")]:
            shutil.rmtree(kept)
        writes = cluster.writers.writes[checked:]
        harm = (
            f"{len(cluster.lost(writes))} of {len(writes)} rows lost, two primaries for {two_primaries_s(writes):g} s"
        )
        chaos.say(f"whole after {seconds:.1f} s, {harm}; {faults} faults so far")
    return figures_since(began, cluster, rejoin_s, faults)


def run(trial: Trial) -> None:
    three = hosts.create(trial.folder)
    cluster = Cluster(three, trial.manager(three), trial.replication == "sync")
    try:
        figures = (random_faults if trial.fault == RANDOM else one_fault)(trial, cluster)
        (trial.folder / "figures.json").write_text(json.dumps(asdict(figures)))
    except hosts.Stuck as stuck:
        sys.exit(f"{trial.folder.name}: {stuck}")
    finally:
        for log in hosts.ROOT.glob("log/*.log"):
            shutil.copy(log, trial.folder)


if __name__ == "__main__":
    run(Trial(**json.loads(sys.argv[1])))
