"""Hosts made of namespaces, on a network of their own. Needs root, `ip`, `unshare` and `nsenter`.

A process holds each namespace, and ends when its input closes. So nothing outlives the test, and nothing changes in the
machine's own network.
"""

import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

_GET = """
import http.client, sys
connection = http.client.HTTPConnection(sys.argv[1], timeout=10)
connection.request("GET", sys.argv[2])
response = connection.getresponse()
print(response.status, response.read().decode())
"""
_HOSTS_FILE_BYTES = 1024
_DNS_LAG_S = 5


class Namespace:
    def __init__(self, stack: ExitStack) -> None:
        kinds = ["--net", "--uts", "--mount"]
        command = ["unshare", *kinds, "sh", "-c", "echo ready && exec cat"]
        holder = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert holder.stdout and holder.stdout.readline() == b"ready\n", "cannot make namespaces; run this as root"
        self.pid = holder.pid
        self.launcher = ["nsenter", f"--target={holder.pid}", *kinds]
        self.run("ip", "link", "set", "lo", "up")

    def run(self, *command: str) -> None:
        subprocess.run([*self.launcher, *command], check=True, timeout=60)


class Network:
    """Host 7 is called h7 and has the address 10.0.0.7. The DNS name lists the hosts that existed 5 s ago."""

    def __init__(self, stack: ExitStack, directory: Path, dns_name: str) -> None:
        self.hosts: dict[int, Namespace] = {}
        self._stack = stack
        self._dns_name = dns_name
        self._hosts_file = directory / "hosts"
        self._hosts_file.touch()
        self._registry = stack.enter_context(ThreadPoolExecutor(1))
        self._switch = Namespace(stack)
        self._switch.run("ip", "link", "add", "switch", "up", "type", "bridge")
        self._switch.run("ip", "address", "add", "10.0.0.250/24", "dev", "switch")

    def add(self, number: int) -> None:
        host = Namespace(self._stack)
        self._switch.run(*f"ip link add port{number} type veth peer name eth0 netns {host.pid}".split())
        self._switch.run(*f"ip link set port{number} master switch up".split())
        host.run(*f"ip address add 10.0.0.{number}/24 dev eth0".split())
        host.run("ip", "link", "set", "eth0", "up")
        host.run("hostname", f"h{number}")
        host.run("mount", "--bind", str(self._hosts_file), "/etc/hosts")
        self.hosts[number] = host
        self._update_dns()

    def unplug(self, number: int) -> None:
        """Drop all packets of a host without an answer. The DNS name goes on listing it."""
        self._switch.run("ip", "link", "set", f"port{number}", "nomaster")

    def remove(self, number: int) -> None:
        self.unplug(number)
        del self.hosts[number]
        self._update_dns()

    def get(self, number: int, path: str) -> tuple[int, str]:
        """Return the status and the body from a host's port 8080, or 0 and the error."""
        command = [*self._switch.launcher, sys.executable, "-c", _GET, f"10.0.0.{number}:8080", path]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=60)
        status, _, body = ended.stdout.partition(" ")
        return int(status or 0), body or ended.stderr

    def _update_dns(self) -> None:
        lines = ["127.0.0.1 localhost", *(f"10.0.0.{number} {self._dns_name}" for number in self.hosts)]
        self._registry.submit(self._write_hosts_file, time.monotonic() + _DNS_LAG_S, lines)

    def _write_hosts_file(self, due: float, lines: list[str]) -> None:
        time.sleep(max(0, due - time.monotonic()))
        # In place because of the bind mounts, and at one length so that no lookup finds an empty file.
        with self._hosts_file.open("r+") as file:
            file.write("\n".join(lines).ljust(_HOSTS_FILE_BYTES, "\n"))
