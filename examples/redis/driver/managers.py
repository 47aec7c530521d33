"""What decides whose Redis is the primary: Headcount, or Redis Sentinel."""

import json
import socket
import subprocess
import time
from http.client import HTTPConnection
from pathlib import Path

from .hosts import Hosts, wait_for
from .redis import Redis, Refused

GROUP = "cache"
HOOKS = Path(__file__).resolve().parent.parent


class Agent(HTTPConnection):
    """HTTP over the socket of an agent."""

    def __init__(self, path):
        super().__init__("localhost", timeout=0.3)
        self.path = path

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self.path))


class Headcount(Hosts):
    """An agent and a `headcount lead` on each host."""

    title = "Headcount"

    def start(self):
        keys = subprocess.run([self.program, "keygen"], check=True, stdout=subprocess.PIPE).stdout
        (self.all[0].folder.parent / "keys").write_bytes(keys)
        for host in self.all:
            self.start_host(host)
        first_primary = self.all[-1]
        with Redis(first_primary.name, first_primary.redis, 5) as redis:
            redis.call("CONFIG", "SET", "replica-priority", 100)

    def start_host(self, host):
        # Nobody listens there. So Redis accepts no writes until it is promoted.
        # CONFIG REWRITE on a primary would delete this line from redis.conf, but does not change an included file.
        included = host.folder / "replica.conf"
        included.write_text("replicaof 127.0.0.1 1\n")
        host.start_redis(f"include {included}", "replica-priority 0")
        voters = [word for voter in self.all for word in ("--voter", voter.name)]
        host.start(
            self.program, "agent", "--key-file", host.folder.parent / "keys", "--name", host.name,
            "--bind", f"{host.name}:{host.gossip}", "--seed", f"{self.all[0].name}:{host.gossip}",
            "--http", "off", "--socket", host.socket, *voters, "--arbiter", host.folder / "arbiter",
        )
        wait_for(f"the agent of {host.name}", lambda: self.answers(host))
        host.start(
            self.program, "lead", "--group", GROUP, "--lease", f"{self.lease_ms}ms",
            "--check", HOOKS / "check.sh", "--fitness", HOOKS / "lag.sh", "--on-promote", HOOKS / "promote.sh",
            "--on-demote", HOOKS / "demote.sh", "--on-follow", HOOKS / "follow.sh",
            HEADCOUNT_AGENT=f"unix:{host.socket}",
            REDIS_HOST=host.name, REDIS_PORT=host.redis, MIN_REPLICAS=self.min_replicas,
        )

    def answers(self, host):
        try:
            self.ask_for_primary(host)
            return True
        except OSError:
            return False

    def ask_for_primary(self, host):
        agent = Agent(host.socket)
        agent.request("GET", "/v1/leaders")
        leaders = json.load(agent.getresponse())
        return next((leader["member"] for leader in leaders if leader["group"] == GROUP), None)

    def resign(self):
        agent = f"unix:{self.all[0].socket}"
        subprocess.run([self.program, "resign", "--agent", agent, GROUP], check=True, stdout=subprocess.DEVNULL)


class Sentinel(Hosts):
    """A Redis Sentinel on each host."""

    title = "Redis Sentinel"

    def start(self):
        for host in self.all:
            self.start_host(host)
        for host in self.all:
            wait_for(f"the sentinel of {host.name}", lambda: self.knows_all(host))

    def start_host(self, host):
        first = self.all[0]
        follows = [] if host is first else [f"replicaof {first.name} {first.redis}"]
        host.start_redis(f"min-replicas-to-write {self.min_replicas}", *follows)
        config = host.folder / "sentinel.conf"
        # Sentinel has written its own changes there.
        if not config.exists():
            config.write_text(
                f"bind {host.name}\nport {host.manager}\nsentinel announce-ip {host.name}\ndir {host.folder}\n"
                "protected-mode no\n"
                f"sentinel monitor {GROUP} {first.name} {first.redis} 2\n"
                f"sentinel down-after-milliseconds {GROUP} {self.lease_ms}\n"
                f"sentinel parallel-syncs {GROUP} 2\n"
            )
        host.start("redis-sentinel", config)

    def hand_over(self, host):
        # Sentinels refuse or abort this if they have just started.
        while self.primary() == host:
            try:
                self.resign()
            except (OSError, Refused):
                pass
            time.sleep(2)
        self.wait_for_primary()

    def knows_all(self, host):
        try:
            with Redis(host.name, host.manager, 0.3) as sentinel:
                facts = sentinel.call("SENTINEL", "MASTER", GROUP)
        except (OSError, Refused):
            return False
        facts = dict(zip(facts[::2], facts[1::2]))
        return facts["num-slaves"] == "2" and facts["num-other-sentinels"] == "2"

    def ask_for_primary(self, host):
        with Redis(host.name, host.manager, 0.3) as sentinel:
            return sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP)[0]

    def resign(self):
        with Redis(self.all[0].name, self.all[0].manager, 1) as sentinel:
            sentinel.call("SENTINEL", "FAILOVER", GROUP)
