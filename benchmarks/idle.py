#!/usr/bin/env python3
"""Starts agents on loopback, and prints the memory, CPU time and wake-ups of each while idle. Linux only.

A wake-up is a voluntary context switch of any thread. Without voters, the target is at most one a second more than a
bare node.
"""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

GOSSIP_PORT = 19000
HTTP_PORT = 20000
SETTLE_SECONDS = 15
# The cluster that the example `embed` joins.
CLUSTER = "orders"


def start(program: str, number: int, voters: int, folder: str) -> subprocess.Popen[bytes]:
    command = [program, "agent", "--name", f"n{number}", "--seed", f"127.0.0.1:{GOSSIP_PORT}"]
    command += ["--bind", f"127.0.0.1:{GOSSIP_PORT + number}", "--http", f"127.0.0.1:{HTTP_PORT + number}"]
    command += ["--cluster", CLUSTER]
    command += [f"--voter=n{voter}" for voter in range(voters)]
    if number < voters:
        command += ["--arbiter", f"{folder}/{number}"]
    return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def processor_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / 100


def wake_ups(pid: int) -> int:
    threads = Path(f"/proc/{pid}/task").glob("*/status")
    return sum(int(status.read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0]) for status in threads)


def measure(pids: list[int], seconds: int) -> list[tuple[float, float]]:
    """Each process's share of a core, and its wake-ups a second."""
    before = [(pid, processor_seconds(pid), wake_ups(pid)) for pid in pids]
    time.sleep(seconds)
    return [((processor_seconds(pid) - cpu) / seconds, (wake_ups(pid) - woken) / seconds) for pid, cpu, woken in before]


def report(title: str, group: list[tuple[float, float]]) -> None:
    if group:
        shares, rates = zip(*group, strict=True)
        cpu = f"mean {statistics.mean(shares):.2%} of a core, at most {max(shares):.2%}"
        print(f"{title}: {cpu}; {statistics.mean(rates):.1f} voluntary context switches a second")


def pss_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/smaps_rollup").read_text().split("\nPss:")[1].split()[0]) / 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--headcount", default="target/release/headcount", help="the program. Default: %(default)s")
    parser.add_argument("--agents", type=int, default=50)
    parser.add_argument("--voters", type=int, default=0, help="how many of them grant leaders")
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--bare", help="adds a bare node to compare with: target/release/examples/embed")
    args = parser.parse_args()
    if not Path(args.headcount).is_file():
        parser.error(f"{args.headcount} is missing: cargo build --release")
    if args.bare and not Path(args.bare).is_file():
        parser.error(f"{args.bare} is missing: cargo build --release -p headcount --example embed")

    print(f"measuring for {SETTLE_SECONDS + args.seconds} s", file=sys.stderr)
    with tempfile.TemporaryDirectory() as folder:
        agents = [start(args.headcount, number, args.voters, folder) for number in range(args.agents)]
        processes = list(agents)
        try:
            if args.bare:
                processes.append(subprocess.Popen([args.bare, f"127.0.0.1:{GOSSIP_PORT}"], stdout=subprocess.DEVNULL))
            time.sleep(SETTLE_SECONDS)
            if any(process.poll() is not None for process in processes):
                sys.exit(f"a node did not start: free the ports from {GOSSIP_PORT} and {HTTP_PORT}, use 3 or 5 voters")

            usage = measure([process.pid for process in processes], args.seconds)
            print(f"memory (PSS): mean {statistics.mean(pss_mib(agent.pid) for agent in agents):.2f} MiB")
            report("voters", usage[: args.voters])
            report("others", usage[args.voters : args.agents])
            report("bare node", usage[args.agents :])
        finally:
            for process in processes:
                process.kill()
                process.wait()


if __name__ == "__main__":
    main()
