"""Three hosts as network namespaces around a router. They stop and die with all of their processes."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

# A trial has namespaces of its own, so the kernel removes its processes, links and data however it ends.
# The shell is the first process there, and reaps orphans.
SANDBOX = (
    *("setpriv", "--pdeathsig", "KILL"),
    *("unshare", "--net", "--ipc", "--pid", "--mount-proc", "--kill-child"),
    *("sh", "-c", '"$@"; exit', "sh"),
)
ROOT = Path("/run/trial")
SUBNET = "10.77.0"
ROUTER = f"{SUBNET}.254"
WITH_OWN_SHM = ("sh", "-c", 'mkdir -p -m 1777 shm && mount --bind shm /dev/shm && exec "$@"', "sh")
AS_POSTGRES = ("setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups")


class Stuck(Exception):
    """The cluster did not do in time what the trial waited for."""


def wait_for(what: str, find: Callable[[], T | None], seconds: float = 180) -> T:
    until = time.monotonic() + seconds
    while not (found := find()):
        if time.monotonic() > until:
            raise Stuck(f"waited {seconds} s for {what}")
        time.sleep(0.1)
    return found


def ip(words: str) -> None:
    subprocess.run(["ip", *words.split()], check=True)


def postgres_programs() -> Path:
    return max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name))


class Host:
    def __init__(self, number: int, logs: Path) -> None:
        self.name, self.address, self.logs = f"db{number}", f"{SUBNET}.{number}", logs
        self.folder = ROOT / self.name
        self.data = self.folder / "data"
        self.services: list[subprocess.Popen[bytes]] = []
        self.folder.mkdir(parents=True)
        shutil.chown(self.folder, "postgres", "postgres")
        ip(f"netns add {self.name}")
        ip(f"link add {self.name} up type veth peer name eth0 netns {self.name}")
        ip(f"address add {ROUTER} peer {self.address} dev {self.name}")
        ip(f"-n {self.name} address add {self.address}/24 dev eth0")
        ip(f"-n {self.name} link set eth0 up")
        ip(f"-n {self.name} link set lo up")
        ip(f"-n {self.name} route add {SUBNET}.0/25 via {ROUTER}")

    def spawn(self, log_name: str, *command: str | Path) -> subprocess.Popen[bytes]:
        with open(self.logs / f"{self.name}-{log_name}.log", "ab") as log:
            return subprocess.Popen(
                ["ip", "netns", "exec", self.name, *WITH_OWN_SHM, *AS_POSTGRES, *command],
                env={"PATH": f"{ROOT}:{postgres_programs()}:{os.environ['PATH']}", "HOME": str(self.folder)},
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def start(self, log_name: str, *command: str | Path) -> None:
        self.services.append(self.spawn(log_name, *command))

    def succeeds(self, *command: str | Path) -> bool:
        return self.spawn("commands", *command).wait() == 0

    def pids(self) -> set[int]:
        namespace, found = Path("/run/netns", self.name), set()
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if namespace.samefile(process / "ns/net"):
                    found.add(int(process.name))
        return found

    def signal(self, number: signal.Signals) -> None:
        """Also reaches processes that are forked meanwhile."""
        reached: set[int] = set()
        while pids := self.pids() - reached:
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, number)
            reached |= pids

    def die(self) -> None:
        """Loses power: no process notices, and no peer sees a connection close."""
        self.signal(signal.SIGSTOP)
        self.drop(f"{SUBNET}.0/24")
        self.power_off()

    def power_off(self) -> None:
        self.signal(signal.SIGSTOP)
        self.signal(signal.SIGKILL)
        while self.services:
            self.services.pop().wait()
        shutil.rmtree(self.folder / "shm", ignore_errors=True)
        (self.folder / ".s.PGSQL.5432.lock").unlink(missing_ok=True)

    def shut_down(self) -> None:
        """Ends the services in reverse order, as systemd does before a reboot."""
        while self.services:
            self.services[-1].terminate()
            wait_for(f"the end of a service of {self.name}", lambda: self.services[-1].poll() is not None)
            self.services.pop()
        # A server that is left gets a fast shutdown.
        with suppress(OSError, IndexError):
            postmaster = int((self.data / "postmaster.pid").read_text().split()[0])
            if postmaster in self.pids():
                os.kill(postmaster, signal.SIGINT)
                wait_for(f"the end of the server of {self.name}", lambda: postmaster not in self.pids())
        self.power_off()

    def kill_postgres(self) -> None:
        for pid in sorted(self.pids()):
            with suppress(ProcessLookupError, FileNotFoundError):
                if Path(f"/proc/{pid}/comm").read_text() == "postgres\n":
                    os.kill(pid, signal.SIGKILL)

    def cut_off(self) -> None:
        """Loses the other hosts, but not the clients."""
        self.drop(f"{SUBNET}.1-{SUBNET}.3")

    def drop(self, peers: str) -> None:
        """Drops packets at the router, so that senders get no error."""
        rules = f"ip saddr {self.address} ip daddr {peers} drop; ip saddr {peers} ip daddr {self.address} drop;"
        chain = f"chain lost {{ type filter hook prerouting priority 0; {rules} }};"
        subprocess.run(["nft", f"table ip {self.name} {{ {chain} }}"], check=True)

    def reconnect(self) -> None:
        subprocess.run(["nft", f"delete table ip {self.name}"], check=True)


def create(logs: Path) -> list[Host]:
    """Needs to run within SANDBOX, whose own network namespace is that of the router and the clients."""
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    ip("link set lo up")
    return [Host(number, logs) for number in (1, 2, 3)]
