#!/usr/bin/env python3
"""Pings an agent while many clients read a shared map of 28 MB, as a list and as a snapshot event. Linux only.

The agent has two worker threads. Fails if a ping takes 100 ms, or if the agent's peak memory grows by 100 MB.
"""

import argparse
import json
import os
import socket
import subprocess
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

HOST = "127.0.0.1"
GOSSIP_PORT = 19500
HTTP_PORT = 20500
TIMEOUT_SECONDS = 60
PING_LIMIT_MS = 100
GROWTH_LIMIT_MB = 100
# A ping for any process of the cluster "headcount".
PING = bytes.fromhex("48019c65aa152e291be3068c80a50a0909070000000000000012050d05000000")


def fill(entries: int, value: str) -> None:
    with closing(HTTPConnection(HOST, HTTP_PORT, timeout=TIMEOUT_SECONDS)) as connection:
        for number in range(entries):
            connection.request("PUT", f"/v1/maps/m/k{number}", value)
            if refusal := connection.getresponse().read():
                sys.exit(f"a write was refused: {refusal.decode()}")


def read(path: str) -> int:
    """Returns the size of the list, or of the first event."""
    with closing(HTTPConnection(HOST, HTTP_PORT, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("GET", path)
        answer = connection.getresponse()
        size, tail = 0, b""
        while tail != b"\n\n" and (piece := answer.read1(1 << 20)):
            size, tail = size + len(piece), (tail + piece[-2:])[-2:]
        return size


def ping_ms() -> float:
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(TIMEOUT_SECONDS)
        sent = time.monotonic()
        udp.sendto(PING, (HOST, GOSSIP_PORT))
        udp.recv(2000)
        return (time.monotonic() - sent) * 1000


def peak_mb(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024 / 1e6


def slowest_ping_ms(path: str, readers: int, least_bytes: int) -> float:
    # The readers have a low priority, so that the pings measure the agent and not the wait for a core.
    with ProcessPoolExecutor(readers, initializer=os.nice, initargs=(10,)) as pool:
        reads = [pool.submit(read, path) for _ in range(readers)]
        slowest = ping_ms()
        while not all(reading.done() for reading in reads):
            time.sleep(0.02)
            slowest = max(slowest, ping_ms())

    if short := [size for reading in reads if (size := reading.result()) < least_bytes]:
        sys.exit(f"{path}: slowest ping {slowest:.0f} ms; refused or incomplete answers, in bytes: {short}")
    return slowest


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--headcount", default="target/release/headcount", help="the program. Default: %(default)s")
    parser.add_argument("--readers", type=int, default=32)
    parser.add_argument("--entries", type=int, default=3000)
    parser.add_argument("--records", type=int, default=220, help="JSON records of about 40 bytes in each value")
    args = parser.parse_args()
    if not Path(args.headcount).is_file():
        parser.error(f"{args.headcount} is missing: cargo build --release")
    value = json.dumps([{"id": number, "host": f"web-{number}", "on": True} for number in range(args.records)])

    http = f"{HOST}:{HTTP_PORT}"
    command = [args.headcount, "agent", "--name", "a", "--bind", f"{HOST}:{GOSSIP_PORT}", "--http", http]
    environment = os.environ | {"TOKIO_WORKER_THREADS": "2"}
    agent = subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        time.sleep(2)
        if agent.poll() is not None:
            sys.exit(f"the agent did not start: free the ports {GOSSIP_PORT} and {HTTP_PORT}")
        fill(args.entries, value)

        before_mb, has_failed = peak_mb(agent.pid), False
        for path in ("/v1/maps/m", "/v1/map-changes?map=m"):
            slowest_ms = slowest_ping_ms(path, args.readers, args.entries * len(value))
            growth_mb = peak_mb(agent.pid) - before_mb
            print(f"{path}: slowest ping {slowest_ms:.0f} ms; peak memory grew by {growth_mb:.0f} MB", flush=True)
            has_failed |= slowest_ms >= PING_LIMIT_MS or growth_mb >= GROWTH_LIMIT_MB
    finally:
        agent.kill()
        agent.wait()
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
