#!/usr/bin/env python3
"""Cuts the slow link between two sites of agents for 20 s, and measures whether the cluster calms down afterwards.

Exits with 1 unless, in the second minute after the outage, no member fails, all members are live, and the traffic is
under twice the idle rate. Needs root, iproute2 and nftables. Everything runs in new network namespaces.
"""

import argparse
import base64
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

SITES = (1, 2)
SEED = "10.9.1.1"
BURST_BYTES = 3200
IN_NAMESPACE = "CONGESTION_IN_NAMESPACE"


def run(*command: str, check: bool = True) -> str:
    return subprocess.run(command, check=check, stdout=subprocess.PIPE, text=True, timeout=60).stdout


def shell(script: str) -> None:
    run("sh", "-ec", script)


def set_forwarding(is_on: bool) -> None:
    Path("/proc/sys/net/ipv4/ip_forward").write_text(str(int(is_on)))


def create_sites() -> None:
    """This namespace is the router, so that a full queue does not block the sender's socket."""
    shell("mount -t tmpfs none /run")
    set_forwarding(True)
    for site in SITES:
        shell(f"""
            ip netns add s{site}
            ip link add name r{site} up type veth peer name eth netns s{site}
            ip address add 10.9.{site}.254/24 dev r{site}
            ip -n s{site} link set lo up
            ip -n s{site} link set eth up gso_max_segs 1
            ip -n s{site} address add 10.9.{site}.253/24 dev eth
            ip -n s{site} route add default via 10.9.{site}.254 congctl cubic""")


def limit_link(kbit_per_s: int, queue_ms: int) -> None:
    for site in SITES:
        if queue_ms > 0:
            shell(f"tc qdisc add dev r{site} root tbf rate {kbit_per_s}kbit burst {BURST_BYTES} latency {queue_ms}ms")
        else:
            run("nft", "add table ip link; add chain ip link police { type filter hook forward priority 0; }")
            run("nft", f"add rule ip link police oifname r{site} limit rate over {kbit_per_s * 125} bytes/second drop")


def offered_kbit_per_s(seconds: int) -> float:
    """The mean of both directions, including what the link drops."""

    def received_bytes() -> int:
        links = json.loads(run("ip", "-json", "-statistics", "link", "show", "type", "veth"))
        return sum(link["stats64"]["rx"]["bytes"] for link in links)

    before = received_bytes()
    time.sleep(seconds)
    return (received_bytes() - before) * 8 / 1000 / len(SITES) / seconds


class Cluster:
    """Encrypted agents of Headcount or Serf with default settings. They end with `stack`."""

    def __init__(self, program: str, is_serf: bool, stack: ExitStack) -> None:
        self.program, self.is_serf, self.stack = program, is_serf, stack
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.key = base64.b64encode(secrets.token_bytes(32)).decode() if is_serf else run(program, "keygen").strip()

    def spawn(self, site: int, log_name: str, arguments: list[str]) -> None:
        command = ["ip", "netns", "exec", f"s{site}", self.program, *arguments]
        with (self.folder / f"{log_name}.log").open("w") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, env={**os.environ, "HEADCOUNT_KEYS": self.key})
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

    def start(self, site: int, number: int) -> None:
        name, address = f"s{site}-{number}", f"10.9.{site}.{number}"
        shell(f"ip -n s{site} address add {address}/24 dev eth")
        if self.is_serf:
            flags = [f"-node={name}", f"-bind={address}", f"-rpc-addr=127.0.0.1:{7000 + number}"]
            flags += [f"-retry-join={SEED}", "-retry-interval=1s", f"-encrypt={self.key}"]
        else:
            flags = [f"--name={name}", f"--bind={address}:7946", f"--socket={self.folder / name}"]
            flags += [f"--seed={SEED}", "--http=off", f"--zone=s{site}"]
        self.spawn(site, name, ["agent", *flags])

    def follow_events(self) -> None:
        """Headcount's log sums up bursts of failures, so they are counted in the event stream."""
        if not self.is_serf:
            self.spawn(1, "events", ["events", "--follow", "--json", f"--agent=unix:{self.folder}/s1-1"])

    def failures(self) -> int:
        """How often the first agent has reported a member as failed."""
        if self.is_serf:
            return (self.folder / "s1-1.log").read_text().count("EventMemberFailed")
        complete_lines = (self.folder / "events.log").read_text().split("\n")[:-1]
        return sum(json.loads(line)["event"] == "failed" for line in complete_lines)

    def live_at(self, site: int) -> int:
        """The number of live members that the first agent of a site lists."""
        flags = ["--json", f"--agent=unix:{self.folder}/s{site}-1"]
        if self.is_serf:
            flags = ["-format=json", "-rpc-addr=127.0.0.1:7001"]
        # An agent that is outside its cluster prints its view, but the command fails.
        answer = json.loads(run("ip", "netns", "exec", f"s{site}", self.program, "members", *flags, check=False))
        return sum(member["status"] in ("alive", "suspect") for member in answer["members"])


def measure(cluster: Cluster, members_per_site: int, kbit_per_s: int, queue_ms: int) -> bool:
    size = members_per_site * len(SITES)
    for site in SITES:
        for number in range(1, members_per_site + 1):
            cluster.start(site, number)
    time.sleep(20)
    if min(map(cluster.live_at, SITES)) < size:
        sys.exit("error: the cluster did not form within 20 s; use fewer members or an idle machine")
    cluster.follow_events()
    idle = offered_kbit_per_s(10)
    limit_link(kbit_per_s, queue_ms)
    set_forwarding(False)
    time.sleep(20)
    set_forwarding(True)
    first = offered_kbit_per_s(60)
    earlier_failures = cluster.failures()
    if earlier_failures == 0:
        sys.exit("error: the first agent reported no failure during the outage, so failures cannot be counted")
    second = offered_kbit_per_s(60)
    failures, live = cluster.failures() - earlier_failures, min(map(cluster.live_at, SITES))
    print(f"offered kbit/s: idle {idle:.0f}, first minute {first:.0f}, second minute {second:.0f}")
    print(f"failures in the second minute: {failures}; live at the end: {live} of {size}")
    return failures == 0 and live == size and second < 2 * idle


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--headcount", default="target/release/headcount", help="the binary. Default: %(default)s")
    parser.add_argument("--serf", action="store_true", help="measures Serf instead")
    parser.add_argument("--members", type=int, default=10, help="at each site, 2 to 250. Default: %(default)s")
    parser.add_argument("--kbit", type=int, default=64, help="the rate of the link each way. Default: %(default)s")
    parser.add_argument("--queue-ms", type=int, default=2000, help="0 drops without queueing. Default: %(default)s")
    args = parser.parse_args()
    program = "serf" if args.serf else args.headcount
    if not 2 <= args.members <= 250 or args.kbit < 1 or args.queue_ms < 0:
        parser.error("--members must be 2 to 250, --kbit at least 1, and --queue-ms at least 0")
    if os.geteuid() != 0:
        parser.error("network namespaces need root")
    for tool in (program, "unshare", "ip", "tc", "nft"):
        if not shutil.which(tool):
            parser.error(f"{tool} is missing; build or install it")
    if IN_NAMESPACE not in os.environ:
        os.environ[IN_NAMESPACE] = "1"
        os.execvp("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.argv])
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    create_sites()
    with ExitStack() as stack:
        is_calm = measure(Cluster(program, args.serf, stack), args.members, args.kbit, args.queue_ms)
    sys.exit(0 if is_calm else 1)


if __name__ == "__main__":
    main()
