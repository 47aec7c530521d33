"""An agent and examples/postgres on each host. They share their files, so each has its own Debian cluster."""

import shutil
import subprocess
from pathlib import Path

from .clients import PASSWORD
from .hosts import ROOT, ROUTER, Host, postgres_programs, wait_for

EXAMPLE = Path(__file__).resolve().parents[3] / "examples/postgres"


class Headcount:
    def __init__(self, hosts: list[Host], synchronous: bool, lease: str, program: Path, wal_file_mb: int) -> None:
        self.hosts = hosts
        # The user postgres may not reach the originals.
        shutil.copy(program, ROOT / "headcount")
        shutil.copytree(EXAMPLE, ROOT / "example")
        replace_system_files(hosts)
        keys = subprocess.check_output([program, "keygen"], text=True)
        for host in hosts:
            settings = {
                "HOSTS": " ".join(each.name for each in hosts),
                "NAME": host.name,
                "CLUSTER": create_empty_cluster(host),
                "PASSWORD": PASSWORD,
                "LEASE": lease,
                "SYNC": int(synchronous),
                "INITDB": f"--locale=C.UTF-8 --wal-segsize={wal_file_mb}",
            }
            write_secret(host.folder / "postgres.conf", "".join(f"{key}='{it}'\n" for key, it in settings.items()))
            write_secret(host.folder / "keys", keys)

    def start(self, host: Host) -> None:
        host.start(
            "agent",
            *("headcount", "agent", f"--name={host.name}", f"--bind={host.address}:7946"),
            *("--key-file=keys", "--state=state", "--arbiter=arbiter", "--socket=agent.sock"),
            *(f"--voter={each.name}" for each in self.hosts),
            *(f"--seed={each.address}:7946" for each in self.hosts),
        )
        configuration = f"HEADCOUNT_POSTGRES_CONFIG={host.folder}/postgres.conf"
        host.start("lead", "env", configuration, ROOT / "example/headcount-postgres", "run")

    def admit_clients(self) -> None:
        statement = f"SET synchronous_commit = local; ALTER ROLE postgres PASSWORD '{PASSWORD}'"
        first = self.hosts[0]
        wait_for("the database", lambda: first.succeeds("psql", "--host", first.folder, "--command", statement))

    def switch_over(self, primary: Host, successor: Host) -> bool:
        return primary.succeeds("headcount", "resign", "db", "--to", successor.name)


def write_secret(file: Path, text: str) -> None:
    file.touch(mode=0o600)
    file.write_text(text)
    shutil.chown(file, "postgres")


def replace_system_files(hosts: list[Host]) -> None:
    """Only the sandbox sees this."""
    (ROOT / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{host.address} {host.name}\n" for host in hosts))
    for folder in (ROOT / "etc", ROOT / "log", Path("/run/postgresql")):
        folder.mkdir()
        shutil.chown(folder, "postgres", "postgres")
    for ours, theirs in (("hosts", "/etc/hosts"), ("etc", "/etc/postgresql"), ("log", "/var/log/postgresql")):
        subprocess.run(["mount", "--bind", ROOT / ours, theirs], check=True)


def create_empty_cluster(host: Host) -> str:
    version = postgres_programs().parent.name
    key, certificate = host.folder / "tls.key", host.folder / "tls.crt"
    is_created = host.succeeds(
        *("openssl", "req", "-x509", "-nodes", "-subj", f"/CN={host.name}", "-keyout", key, "-out", certificate)
    ) and host.succeeds(
        *("pg_createcluster", version, host.name, "--port=5432", "--datadir", host.data, "--socketdir", host.folder),
        *("--createclusterconf=/usr/share/postgresql-common/createcluster.conf", "--locale=C.UTF-8"),
    )
    if not is_created:
        raise SystemExit(f"cannot create the cluster of {host.name}: see {host.logs}")
    shutil.rmtree(host.data)
    settings = Path("/etc/postgresql", version, host.name)
    (settings / "conf.d/tls.conf").write_text(f"ssl = on\nssl_key_file = '{key}'\nssl_cert_file = '{certificate}'\n")
    with open(settings / "pg_hba.conf", "a") as rules:
        rules.write(f"host all postgres {ROUTER}/32 scram-sha-256\n")
    return f"{version}/{host.name}"
