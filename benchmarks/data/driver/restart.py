"""Measures how long two agents with saved maps take to restart, and what they send meanwhile."""

import time
from contextlib import ExitStack
from pathlib import Path

from .operations import progress
from .servers import HOST, TIMEOUT_S, Agent, key, until

# Traffic is counted for this time after an agent is ready, to include a transfer that begins late.
AFTER_READY_S = 2
# A restarted agent takes a younger peer for part of a new cluster, and waits for older peers.
PEER_AGE_S = 10


def loopback_bytes() -> int:
    return int(Path("/proc/net/dev").read_text().partition("lo:")[2].split()[0])


def start(stack: ExitStack, program: str, folder: Path, number: int) -> Agent:
    seeds = [f"--seed={HOST}:{7000 + seed}" for seed in (1, 2)]
    state = f"--state={folder}/n{number}.state"
    return Agent(stack, program, folder, number, state, *seeds, "--bootstrap-expect=1", waits=False)


def await_entry(agent: Agent, number: int) -> None:
    until("the agent has the map", lambda: agent.answers("/readyz") and agent.answers(f"/v1/maps/m/{key(number)}"))


def stop(*agents: Agent) -> None:
    for agent in agents:
        agent.process.terminate()
    for agent in agents:
        agent.process.wait(TIMEOUT_S)


def measure(program: str, folder: Path, entries: int) -> list[str]:
    """Returns the cells of one row."""
    progress(f"saving {entries:,} entries")
    with ExitStack() as stack:
        agents = [start(stack, program, folder, number) for number in (1, 2)]
        until("the agents are ready", lambda: all(agent.answers("/readyz") for agent in agents))
        agents[0].fill(range(entries))
        until("the peer has the map", lambda: agents[1].has_entries(entries))
        time.sleep(PEER_AGE_S)

        cells = []
        for numbers in ([2], [1, 2]):
            stop(*(agents[number - 1] for number in numbers))
            began_s, before_bytes = time.monotonic(), loopback_bytes()
            for number in numbers:
                agents[number - 1] = start(stack, program, folder, number)
            for agent in agents:
                await_entry(agent, entries - 1)
            ready_s = time.monotonic() - began_s
            time.sleep(AFTER_READY_S)
            cells.append(f"{ready_s:.1f} s, {(loopback_bytes() - before_bytes) / 1e3:,.0f} kB")
            if not all(agent.has_entries(entries) for agent in agents):
                raise OSError("entries are missing after the restart")
        return [f"{entries:,}", f"{(folder / 'n2.state.maps').stat().st_size / 1e6:.1f} MB", *cells]


def print_restarts(program: str, folder: Path, sizes: list[int]) -> None:
    print("| entries | maps file | one agent restarts | both restart |\n|---|---|---|---|")
    for entries in sizes:
        (own_folder := folder / str(entries)).mkdir()
        print(f"| {' | '.join(measure(program, own_folder, entries))} |", flush=True)
