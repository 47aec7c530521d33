#!/usr/bin/env python3
"""Runs three processes of the example `workers`, and prints for how long a job has no owner or two owners.

Needs root, iproute2 and nftables. Everything runs on loopback addresses in a new network namespace.
"""

# docs/measurements/ownership.md has the results. Each run gives the time of the job that was affected for longest.
#
# A job starts when a worker prints it. The example prints nothing when a job ends. So a job ends with the signal to its
# worker, or when `headcount view` first shows the change that takes the job away. That command takes a moment, so the
# times with two owners are upper bounds.

import argparse
import http.client
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import NamedTuple

# The example's only seed is the address of worker a.
HOSTS = {"a": "127.0.0.1", "b": "127.0.0.2", "c": "127.0.0.3"}
PORT = 7946
HTTP_PORT = 8080
JOBS = 12
# Every job is printed again after five seconds. By then, fast crash detection is set up too.
SETTLE_SECONDS = 6
TIMEOUT_SECONDS = 90
IN_NAMESPACE = "OWNERSHIP_IN_NAMESPACE"


class Line(NamedTuple):
    time_s: float
    worker: str
    job: str


class Result(NamedTuple):
    event: str
    no_owner_s: float
    two_owners_s: float


def run(*command: str) -> None:
    subprocess.run(command, check=True, timeout=TIMEOUT_SECONDS)


def wait_until(what: str, is_done: Callable[[], bool]) -> float:
    """Returns the time at which the condition was seen to hold."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            sys.exit(f"error: timed out waiting until {what}")
        time.sleep(0.002)
    return time.monotonic()


def succeeds(name: str, method: str, path: str) -> bool:
    connection = http.client.HTTPConnection(HOSTS[name], HTTP_PORT, timeout=TIMEOUT_SECONDS)
    with closing(connection), suppress(ConnectionError):
        connection.request(method, path)
        return connection.getresponse().status == 200
    return False


def cut(name: str) -> float:
    """Drops all packets between this worker and the other workers."""
    host, others = HOSTS[name], ", ".join(address for other, address in HOSTS.items() if other != name)
    rules = f"ip saddr {host} ip daddr {{ {others} }} drop; ip saddr {{ {others} }} ip daddr {host} drop;"
    run("nft", f"table ip cut {{ chain input {{ type filter hook input priority 0; {rules} }}; }}")
    return time.monotonic()


def heal() -> None:
    run("nft", "add table ip cut; delete table ip cut")


class Cluster:
    """Three workers with default settings. They end with `stack`."""

    def __init__(self, workers: str, headcount: str, stack: ExitStack) -> None:
        self.workers, self.headcount, self.stack = workers, headcount, stack
        self.processes: dict[str, subprocess.Popen[str]] = {}
        self.lines: list[Line] = []
        self.folder = stack.enter_context(tempfile.TemporaryDirectory())
        stack.callback(heal)
        for name in HOSTS:
            self.start(name)
            wait_until(f"{name} is ready", partial(succeeds, name, "GET", "/ready"))
        for number in range(JOBS):
            wait_until("a job is added", partial(succeeds, "a", "PUT", f"/jobs/job-{number}"))
        time.sleep(SETTLE_SECONDS)
        self.owners = {line.job: line.worker for line in self.lines}

    def start(self, name: str) -> None:
        command = [os.path.abspath(self.workers), name, f"{HOSTS[name]}:{PORT}", f"{HOSTS[name]}:{HTTP_PORT}"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=self.folder)
        self.processes[name] = process
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

        def read() -> None:
            for text in process.stdout or ():
                self.lines.append(Line(time.monotonic(), name, text.split(":")[0]))

        threading.Thread(target=read, daemon=True).start()

    def stop(self, name: str, how: signal.Signals) -> float:
        stopped = time.monotonic()
        self.processes[name].send_signal(how)
        self.processes[name].wait(TIMEOUT_SECONDS)
        return stopped

    def starts(self, owner: str, workers: str, since: float) -> list[float]:
        """Waits until these workers have started all jobs that `owner` had at first, and returns the times."""
        jobs = {job for job, worker in self.owners.items() if worker == owner}

        def first_lines() -> dict[str, float]:
            lines = [line for line in self.lines if line.time_s > since and line.worker in workers]
            return {line.job: line.time_s for line in reversed(lines) if line.job in jobs}

        wait_until(f"the jobs of {owner} have moved", lambda: len(first_lines()) == len(jobs))
        return list(first_lines().values())

    def view(self, name: str) -> dict[str, object]:
        command = [self.headcount, "view", "--json", "--node", f"{HOSTS[name]}:{PORT}"]
        # The command prints the view of an isolated node too, but then fails.
        output = subprocess.run(command, check=False, capture_output=True, timeout=TIMEOUT_SECONDS).stdout
        return dict(json.loads(output or "{}"))

    def all_are_live(self) -> float:
        """Waits until every worker lists all three, and so has given up the jobs of the other two."""
        return wait_until("all workers are live", lambda: all(self.view(name).get("live") == 3 for name in HOSTS))


def deploy(cluster: Cluster) -> Iterator[Result]:
    stopped = cluster.stop("c", signal.SIGTERM)
    yield Result("a deploy stops a worker", max(cluster.starts("c", "ab", stopped)) - stopped, 0)
    yield restart(cluster, "c", "a deploy starts it again")

    time.sleep(1)
    stopped = cluster.stop("a", signal.SIGTERM)
    cluster.starts("a", "bc", stopped)
    yield restart(cluster, "a", "the only seed starts again")


def restart(cluster: Cluster, name: str, event: str) -> Result:
    restarted = time.monotonic()
    cluster.start(name)
    starts = cluster.starts(name, name, restarted)
    # Upper bounds: its peers give up the jobs after the process has started, and before all views list it.
    return Result(event, max(starts) - restarted, cluster.all_are_live() - min(starts))


def kill(cluster: Cluster) -> Iterator[Result]:
    killed = cluster.stop("c", signal.SIGKILL)
    yield Result("a process is killed", max(cluster.starts("c", "ab", killed)) - killed, 0)


def dead_host(cluster: Cluster) -> Iterator[Result]:
    died = cut("c")
    cluster.stop("c", signal.SIGKILL)
    yield Result("a host dies", max(cluster.starts("c", "ab", died)) - died, 0)


def partition(cluster: Cluster) -> Iterator[Result]:
    # This script's own packets come from the address of worker a, so it can still ask that worker.
    began = cut("a")
    ended = wait_until("a is in doubt", lambda: bool(cluster.view("a").get("doubt")))
    starts = cluster.starts("a", "bc", began)
    yield Result("a partition cuts off one worker", max(0, max(starts) - ended), max(0, ended - min(starts)))


def summary(times_s: list[float]) -> str:
    return f"{statistics.median(times_s):.3f} s (at most {max(times_s):.3f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", default="target/release/examples/workers", help="Default: %(default)s")
    parser.add_argument("--headcount", default="target/release/headcount", help="Default: %(default)s")
    parser.add_argument("--runs", type=int, default=3, help="each takes about 40 s. Default: %(default)s")
    args = parser.parse_args()
    if args.runs < 1:
        parser.error("--runs must be at least 1")
    if os.geteuid() != 0:
        parser.error("network namespaces need root")
    for tool in (args.workers, args.headcount, "unshare", "ip", "nft"):
        if not shutil.which(tool):
            parser.error(f"{tool} is missing; build or install it")
    if IN_NAMESPACE not in os.environ:
        os.environ[IN_NAMESPACE] = "1"
        os.execvp("unshare", ["unshare", "--net", sys.executable, *sys.argv])
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    run("ip", "link", "set", "lo", "up")

    results: dict[str, list[Result]] = defaultdict(list)
    for number in range(1, args.runs + 1):
        print(f"run {number} of {args.runs}", file=sys.stderr)
        for scenario in (deploy, kill, dead_host, partition):
            with ExitStack() as stack:
                for result in scenario(Cluster(args.workers, args.headcount, stack)):
                    results[result.event].append(result)

    print(f"| median of {args.runs} runs | no owner | two owners |\n|---|---|---|")
    for event, runs in results.items():
        no_owner, two_owners = [it.no_owner_s for it in runs], [it.two_owners_s for it in runs]
        print(f"| {event} | {summary(no_owner)} | {summary(two_owners)} |")


if __name__ == "__main__":
    main()
