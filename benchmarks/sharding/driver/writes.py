"""Confirmed writes to a shared map of three agents, beside three members of etcd."""

import json
import subprocess
import time
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from statistics import median

from .processes import Process, Rate, Setting, address, figure, print_head, print_row, ratio, read_rate, until

SECONDS = 2
# New agents wait this long for an older cluster.
SETTLE_S = 5


def start_agents(stack: ExitStack, setting: Setting, program: Path, is_encrypted: bool) -> tuple[list[Process], str]:
    gossip, http = ([address() for _ in range(3)] for _ in range(2))
    security = ("--key-file", setting.folder / "keys") if is_encrypted else ("--plain",)
    agents = []
    for number in range(3):
        state = setting.folder / f"agent-{gossip[number]}"
        options = (f"--name=n{number}", f"--bind={gossip[number]}", f"--http={http[number]}", f"--seed={gossip[0]}")
        command = (program, "agent", *options, "--socket=off", f"--state={state}", *security)
        agents.append(Process(stack, *command, log=Path(f"{state}.log")))
    subprocess.run(
        [program, "wait", "--members=3", "--timeout=1m", f"--agent={http[0]}"], check=True, capture_output=True
    )
    time.sleep(SETTLE_S)
    return agents, http[0]


def start_etcd(stack: ExitStack, setting: Setting) -> tuple[list[Process], str]:
    """The address is that of the Raft leader."""
    peers, clients = ([f"http://{address()}" for _ in range(3)] for _ in range(2))
    cluster = ",".join(f"e{number}={peer}" for number, peer in enumerate(peers))
    members = []
    for number, (peer, client) in enumerate(zip(peers, clients, strict=True)):
        data = setting.folder / f"etcd-{number}"
        urls = [f"--{name}-peer-urls={peer}" for name in ("listen", "initial-advertise")]
        urls += [f"--{name}-client-urls={client}" for name in ("listen", "advertise")]
        command = ("etcd", f"--name=e{number}", f"--data-dir={data}", f"--initial-cluster={cluster}", *urls)
        members.append(Process(stack, *command, log=Path(f"{data}.log")))

    def leaders() -> list[str]:
        command = ["etcdctl", f"--endpoints={','.join(clients)}", "endpoint", "status", "--write-out=json"]
        statuses = json.loads(subprocess.run(command, capture_output=True).stdout or "null") or []
        return [it["Endpoint"] for it in statuses if it["Status"].get("leader") == it["Status"]["header"]["member_id"]]

    until("etcd has a leader", leaders, interval_s=0.2)
    return members, leaders()[0].removeprefix("http://")


def write(setting: Setting, kind: str, cluster: tuple[list[Process], str], writers: int) -> Rate:
    servers, endpoint = cluster
    with ExitStack() as stack:
        return read_rate(Process(stack, setting.programs / "store-client", kind, endpoint, writers, SECONDS), servers)


def measure(setting: Setting, program: Path) -> None:
    print_head("encrypted", "writers", "CPU time for each write, µs", "ratio", "writes per second")
    with ExitStack() as stack:
        etcd = start_etcd(stack, setting)
        agents = {is_encrypted: start_agents(stack, setting, program, is_encrypted) for is_encrypted in (False, True)}
        for is_encrypted, writers in product(agents, (1, 32)):
            rounds = [
                (write(setting, "agent", agents[is_encrypted], writers), write(setting, "etcd", etcd, writers))
                for _ in range(setting.rounds)
            ]
            own, theirs = (Rate(*map(median, zip(*rates, strict=True))) for rates in zip(*rounds, strict=True))
            rate = f"**{figure(own.per_s)}**" if own.per_s < theirs.per_s else figure(own.per_s)
            cpu = f"{figure(own.cpu_us)} / {figure(theirs.cpu_us)}"
            cells = (cpu, ratio(own.cpu_us, theirs.cpu_us, 0.5), f"{rate} / {figure(theirs.per_s)}")
            print_row("yes" if is_encrypted else "no", writers, *cells)
