"""Helpers of the tests. They wait without a limit; pytest's timeout ends a test that hangs."""

import asyncio
import itertools
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

import httpx

EXAMPLES = Path(__file__).parent.parent / "examples"
# `check` runs a copy of the tests outside the checkout.
REPOSITORY = Path(os.environ.get("HEADCOUNT_REPOSITORY") or Path(__file__).parents[3]).resolve()
GUIDE = REPOSITORY / "docs/python.md"
README = REPOSITORY / "crates/python/README.md"

# Below the ports that the kernel hands out.
_ports = (21000 + number % 1000 for number in itertools.count(os.getpid() * 50))


def free_address():
    for port in _ports:
        with socket.socket() as probe, suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return f"127.0.0.1:{port}"


def http(url):
    with httpx.Client(transport=httpx.HTTPTransport(retries=8), timeout=None, trust_env=False) as client:
        return client.get(url)


async def until(condition):
    while not (value := condition()):
        await asyncio.sleep(0.01)
    return value


def until_blocking(condition):
    while not (value := condition()):
        time.sleep(0.01)
    return value


async def first(stream, kind):
    async for item in stream:
        if isinstance(item, kind):
            return item
    raise AssertionError(f"the stream ended without {kind}")


class Process(subprocess.Popen):
    """Python in a process group of its own. `launcher` is a command that runs it, such as `nsenter`."""

    def __init__(self, *arguments, launcher=(), **variables):
        self._log = tempfile.TemporaryFile("a+")  # noqa: SIM115
        super().__init__(
            [*launcher, sys.executable, "-u", *map(str, arguments)],
            env=os.environ | {"HEADCOUNT_TICKET": ""} | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log,
            text=True,
            start_new_session=True,
        )

    def expect(self, *words):
        """Return the next line that has all these words."""
        for line in self.stdout:
            if all(word in line for word in words):
                return line.strip()
        raise AssertionError(f"the process ended without {words}: {self.log()}")

    def say(self, line=""):
        print(line, file=self.stdin, flush=True)

    def log(self):
        self._log.seek(0)
        return self._log.read()

    def __exit__(self, *exception):
        with suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        super().__exit__(*exception)
        print(self.log())
        self._log.close()
