"""Restarts three servers of three uvicorn workers in turn, under load. Exits with 1 if a request is lost.

The clients send each request to a serving member, and never repeat one.
"""

import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import headcount

EXAMPLES = Path(__file__).resolve().parents[2] / "crates/python/examples"
PORTS = [21891, 21892, 21893]
WORKERS = 3
CLIENTS = 8
PAUSE_SECONDS = 0.02
ROUNDS = 3
TICKET = headcount.new_ticket(cluster="web", seeds=["127.0.0.1:21890"])


def start(port):
    options = f"web_service:app --port {port} --workers {WORKERS} --log-level warning".split()
    variables = os.environ | {"HEADCOUNT_TICKET": TICKET, "URL": f"http://127.0.0.1:{port}"}
    return subprocess.Popen([sys.executable, "-m", "uvicorn", *options], cwd=EXAMPLES, env=variables)


def wait_for_all(node):
    changes = node.watch()
    while len(changes.get(timeout=120).serving(role="web")) < len(PORTS) * WORKERS:
        pass
    time.sleep(1)


def request_until(done, node):
    results = Counter()
    while not done.wait(PAUSE_SECONDS):
        url = random.choice(node.members.serving(role="web")).tags["url"]
        try:
            with closing(HTTPConnection(url.removeprefix("http://"), timeout=10)) as connection:
                connection.request("GET", "/workers")
                response = connection.getresponse()
                response.read()
                results[response.status] += 1
        except (OSError, HTTPException) as error:
            results[type(error).__name__] += 1
    return results


def main():
    servers, done = {port: start(port) for port in PORTS}, threading.Event()
    # A worker has the seed's port, so the seed restarts too.
    with headcount.blocking.Node(ticket=TICKET, bind="127.0.0.1:0") as node, ThreadPoolExecutor(CLIENTS) as pool:
        try:
            wait_for_all(node)
            clients = [pool.submit(request_until, done, node) for _ in range(CLIENTS)]
            for port in PORTS * ROUNDS:
                servers[port].terminate()
                servers[port].wait()
                servers[port] = start(port)
                wait_for_all(node)
        finally:
            done.set()
            for server in servers.values():
                server.terminate()
                server.wait()
    results = sum((client.result() for client in clients), Counter())
    answered = results.pop(200, 0)
    print(f"{len(PORTS) * ROUNDS} restarts: {answered:,} requests answered, {results.total()} lost", *results.items())
    sys.exit(bool(results))


if __name__ == "__main__":
    main()
