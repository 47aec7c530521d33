"""Times sharded state beside tonic, Valkey, etcd and the previous release. Linux only.

Each member is a process on loopback, with default settings. Bodies and values have 100 bytes. Figures are medians of
the rounds, in which the systems take turns. A wait is the longest of all rounds, and the jobs run once. CPU times
include the kernel's share. For calls, they are those of the client and all servers. For moves and writes, they are
those of the servers. A move excludes their idle cost, but includes a question for their size every 5 ms.

Valkey and etcd run unencrypted in all rows. Valkey saves nothing, and moves slots by atomic slot migration. The waits
come from moves of their own. Each kind of key gets a request every 5 ms, or with Valkey 5 ms after the last reply.
The agents and etcd sync their files to the disk of the temporary folder. etcd's client writes to the Raft leader.
"""

import argparse
import base64
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from . import calls, jobs, moves, writes
from .processes import Setting

REPOSITORY = Path(__file__).resolve().parents[3]
PACKAGE = Path("benchmarks/calls/rust")
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")).resolve()
# The tools that each table needs.
TABLES = {"calls": ["valkey-server"], "moves": ["valkey-server"], "jobs": [], "writes": ["etcd", "etcdctl"]}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--tables", nargs="+", choices=TABLES, default=list(TABLES), help="Default: all")
    add("--rounds", type=int, choices=range(1, 100), default=3, metavar="COUNT", help="Default: 3")
    add("--programs", type=Path, metavar="FOLDER", help=f"has the programs of {PACKAGE}. Default: builds them")
    add("--headcount", type=Path, metavar="FILE", help="the agent. Default: builds it")
    add("--previous-worker", type=Path, metavar="FILE", help="`worker` of the previous release. Default: builds it")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def build(folder: Path, target: Path, *selection: str) -> Path:
    if subprocess.call(["cargo", "build", "--release", f"--target-dir={target}", *selection], cwd=folder):
        sys.exit("the build has failed: see the errors above")
    return target / "release"


def build_previous_worker() -> Path:
    """Builds today's program with the library of the previous release."""
    source = TARGET / "previous-release"
    source.mkdir(parents=True, exist_ok=True)
    commit = (REPOSITORY / "tests/released/previous").read_text().strip()
    archive = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, check=True, stdout=subprocess.PIPE).stdout
    subprocess.run(["tar", "--extract"], cwd=source, input=archive, check=True)
    shutil.copytree(REPOSITORY / PACKAGE, source / PACKAGE, ignore=shutil.ignore_patterns("target"), dirs_exist_ok=True)
    return build(source / PACKAGE, source / "target", "--quiet", "--bin=worker") / "worker"


def isolate(args: argparse.Namespace) -> None:
    """Builds the programs. Then starts again with a loopback of its own, as a first process, whose end ends all."""
    for tool in ["ip", "openssl", *(tool for table in args.tables for tool in TABLES[table])]:
        if not shutil.which(tool):
            sys.exit(f"{tool} is missing; docs/measurements/ownership.md says how to install it")
    built = [f"--programs={args.programs or build(REPOSITORY / PACKAGE, TARGET / 'calls')}"]
    if "writes" in args.tables and not args.headcount:
        built.append(f"--headcount={build(REPOSITORY, TARGET, '--package=headcount-cli') / 'headcount'}")
    if "jobs" in args.tables and not args.previous_worker:
        built.append(f"--previous-worker={build_previous_worker()}")
    unshare = ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]
    os.execvp("unshare", [*unshare, sys.executable, *sys.argv, *built, "--isolated"])


def write_secrets(folder: Path) -> None:
    (folder / "keys").touch(mode=0o600)
    (folder / "keys").write_bytes(base64.b64encode(os.urandom(32)))
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem"
        " -subj /CN=server -addext subjectAltName=DNS:server -addext basicConstraints=critical,CA:FALSE"
    )
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)


def main() -> None:
    args = arguments()
    if not args.isolated:
        isolate(args)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with tempfile.TemporaryDirectory() as folder:
        setting = Setting(args.programs.resolve(), Path(folder), args.rounds)
        write_secrets(setting.folder)
        if "calls" in args.tables:
            calls.measure(setting)
        if "moves" in args.tables:
            moves.measure(setting)
        if "jobs" in args.tables:
            jobs.measure(setting, args.previous_worker.resolve())
        if "writes" in args.tables:
            writes.measure(setting, args.headcount.resolve())
