"""Patroni and a member of etcd on each host."""

import json
from http.client import HTTPConnection

from .clients import PASSWORD
from .hosts import SUBNET, Host

# The least values that Patroni accepts.
FAST = {"ttl": 20, "loop_wait": 1, "retry_timeout": 3, "primary_start_timeout": 0}


class Patroni:
    def __init__(self, hosts: list[Host], synchronous: bool, fast: bool) -> None:
        self.hosts = hosts
        self.settings = {
            **(FAST if fast else {}),
            "synchronous_mode": "quorum" if synchronous else False,
            "synchronous_mode_strict": synchronous,
            "postgresql": {"use_pg_rewind": True},
        }

    def start(self, host: Host) -> None:
        members = ",".join(f"{each.name}=http://{each.address}:2380" for each in self.hosts)
        peers, clients = f"http://{host.address}:2380", f"http://{host.address}:2379"
        host.start(
            "etcd",
            *("etcd", "--pre-vote", f"--name={host.name}", f"--initial-cluster={members}"),
            *(f"--listen-peer-urls={peers}", f"--initial-advertise-peer-urls={peers}"),
            *(f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}"),
        )
        (host.folder / "patroni.yml").write_text(json.dumps(self.configuration(host)))
        host.start("patroni", "patroni", "patroni.yml")

    def configuration(self, host: Host) -> dict[str, object]:
        return {
            "scope": "benchmark",
            "name": host.name,
            "restapi": {"listen": f"{host.address}:8008", "connect_address": f"{host.address}:8008"},
            "etcd3": {"hosts": [f"{each.address}:2379" for each in self.hosts]},
            "bootstrap": {"dcs": self.settings, "initdb": ["data-checksums"]},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": f"{host.address}:5432",
                "connect_address": f"{host.address}:5432",
                "data_dir": str(host.data),
                "parameters": {"unix_socket_directories": str(host.folder)},
                "pg_hba": [f"host all,replication all {SUBNET}.0/24 scram-sha-256"],
                "authentication": {
                    "superuser": {"username": "postgres", "password": PASSWORD},
                    "replication": {"username": "replicator", "password": PASSWORD},
                },
            },
        }

    def admit_clients(self) -> None:
        """Patroni takes the password from its configuration."""

    def switch_over(self, primary: Host, successor: Host) -> bool:
        api = HTTPConnection(primary.address, 8008, timeout=60)
        api.request("POST", "/switchover", json.dumps({"leader": primary.name, "candidate": successor.name}))
        return api.getresponse().status == 200
