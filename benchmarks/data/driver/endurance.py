"""Runs the largest sizes together, and checks that the protocol is not held up."""

import json
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from .operations import TEN, progress
from .servers import HOST, LEASE_S, TIMEOUT_S, Agent, read_until, until

ENTRIES = 1_000_000
SESSIONS = 200
GROUPS = 1_000
DURATION_S = 300
BURST_WRITES = 2_000
ROUND_S = LEASE_S / 4


def get(agent: Agent, path: str) -> None:
    with closing(HTTPConnection(HOST, agent.port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        while response.read(1 << 20):
            pass
        if response.status != 200:
            raise OSError(f"GET {path}: {response.status}")


def watch(agent: Agent, prefix: str) -> None:
    with agent.stream("GET", f"/v1/map-changes?map=m&prefix={prefix}") as events:
        read_until(events, b"]}\n\n")


def repeat(end: float, request: Callable[[], None]) -> int:
    count = 0
    while time.monotonic() < end:
        request()
        count += 1
    return count


def suspicions(agents: list[Agent]) -> int:
    return sum(json.loads(agent.send("GET", "/v1/report?last=0"))["cluster"]["suspicions"] for agent in agents)


def prepare(stack: ExitStack, program: str, folder: Path) -> list[Agent]:
    options = ["--voter=n1,n2,n3", f"--seed={HOST}:7001"]
    agents = [Agent(stack, program, folder, it, *options, f"--arbiter={folder}/arbiter{it}") for it in (1, 2, 3)]
    progress(f"{ENTRIES:,} entries, {SESSIONS} sessions and {GROUPS:,} groups")
    agents[1].fill(range(ENTRIES))
    for agent in agents:
        until("the map has spread", partial(agent.has_entries, ENTRIES))
    for number in range(SESSIONS):
        agents[0].send("PUT", f"/v1/sessions/s{number}", '{"ttl": "1h"}')
    for number in range(GROUPS):
        agents[0].add_group(number)
    return agents


def endure(program: str, folder: Path) -> bool:
    """The first agent has the sessions, the leaders and the readers. The second gets bursts of writes."""
    with ExitStack() as stack:
        agents = prepare(stack, program, folder)
        agent, log = agents[0], folder / "lead.log"
        command = agent.command("lead", "--group=probe", f"--state={folder / 'lead'}")
        lead = stack.enter_context(subprocess.Popen(command, stderr=stack.enter_context(log.open("w"))))
        stack.callback(lead.terminate)
        until("lead leads", lambda: "leads with token" in log.read_text())

        progress(f"four readers for {DURATION_S} s")
        before, end = suspicions(agents), time.monotonic() + DURATION_S
        readers = {
            "lists of all entries": partial(get, agent, "/v1/maps/m"),
            "lists of ten entries": partial(get, agent, f"/v1/maps/m?prefix={TEN}"),
            "watches of all entries": partial(watch, agent, ""),
            "watches of ten entries": partial(watch, agent, TEN),
        }
        with ThreadPoolExecutor(len(readers)) as pool:
            counts = {name: pool.submit(repeat, end, request) for name, request in readers.items()}
            while (begun := time.monotonic()) < end:
                agents[1].fill(range(BURST_WRITES), f"{begun:10.0f}")
                for number in range(GROUPS):
                    agent.claim(number)
                time.sleep(max(0, min(end, begun + ROUND_S) - time.monotonic()))

        suspected, demotions = suspicions(agents) - before, log.read_text().count("leads no more")
        for name, count in counts.items():
            print(f"{name}: {count.result():,}")
        print(f"suspicions: {suspected}\ndemotions: {demotions}")
        return suspected == demotions == 0
