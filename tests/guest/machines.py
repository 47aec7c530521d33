"""The guest, and the processes beside it. The guest is 10.0.0.7; this side has 10.0.0.1, .5 and .6."""

import json
import os
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CACHE = Path.home() / ".cache/headcount/guest"
WORK = Path(os.environ["GUEST_WORK"])
# The unpacked tarball.
RELEASE = WORK / "release"
PROGRAM = RELEASE / "headcount"

TIMEOUT_S = 300

SSH = [
    *("ssh", "-F", "/dev/null", "-i", CACHE / "ssh-key", "-o", "LogLevel=error", "-o", "ConnectTimeout=5"),
    *("-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-o", "ServerAliveInterval=10"),
    *("-o", "ControlMaster=auto", "-o", "ControlPath=/run/guest-ssh", "-o", "ControlPersist=yes", "root@10.0.0.7"),
]


def execute(command, *, input=b"", fails=False, cwd=WORK):
    """Runs a command, and returns its standard output and standard error."""
    done = subprocess.run(
        command, input=input, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=TIMEOUT_S, cwd=cwd
    )
    output = done.stdout.decode(errors="replace").strip()
    assert (done.returncode != 0) == fails, f"{command[-1]}\nexited with {done.returncode}:\n{output}"
    return output


def shell(script, **options):
    """Runs a script beside the guest."""
    return execute(["bash", "-e", "-o", "pipefail", "-c", script], **options)


def eventually(check, timeout_s=120):
    """Repeats a function until its assertions hold and it does not return False."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            assert check() is not False, "the condition is false"
            return
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(1)


class Process:
    """A server beside the guest."""

    def __init__(self, name, *command, env=None):
        self.path = WORK / f"{name}.log"
        with self.path.open("w") as log:
            self.child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=WORK, env=env)

    def log(self):
        return self.path.read_text()

    def stop(self):
        self.child.terminate()
        self.child.wait(timeout=30)


class Peer(Process):
    """An agent beside the guest, which tells how the cluster sees the guest's agents."""

    def __init__(self, name, host, ticket, *flags):
        self.api = f"127.0.0.{host}:7947"
        addresses = ["--bind", f"10.0.0.{host}:7946", "--http", self.api, "--socket", "off"]
        options = ["--name", name, "--ticket-file", ticket, "--log-format", "json", *addresses, *flags]
        super().__init__(name, PROGRAM, "agent", *options)
        eventually(lambda: "listening" in self.log())

    def ask(self, *arguments):
        return execute([PROGRAM, *arguments, "--agent", self.api])

    def members(self):
        return {member["name"]: member for member in json.loads(self.ask("members", "--all", "--json"))["members"]}

    def alive(self):
        return {name for name, member in self.members().items() if member["status"] == "alive"}

    def count(self, event):
        """How many events of this kind the peer has logged."""
        lines = [json.loads(line) for line in self.log().splitlines() if line.startswith("{")]
        return sum(line.get("event") == event for line in lines)


class Guest:
    """A freshly booted guest. Its changes to the disk are discarded."""

    def __init__(self):
        qemu = CACHE / "qemu"
        libraries = qemu / "usr/lib/x86_64-linux-gnu"
        self.process = Process(
            "qemu",
            qemu / "usr/bin/qemu-system-x86_64",
            *("-L", qemu / "usr/share/qemu", "-L", qemu / "usr/share/seabios", "-nodefaults", "-display", "none"),
            *("-accel", "tcg,thread=multi", "-cpu", "Nehalem", "-smp", "2", "-m", "4G", "-serial", "stdio"),
            *("-kernel", CACHE / "kernel", "-initrd", CACHE / "initrd"),
            *("-append", "root=/dev/vda rw console=ttyS0 quiet mitigations=off"),
            *("-drive", f"file={CACHE}/disk,format=raw,if=virtio,snapshot=on", "-device", "virtio-rng-pci"),
            *("-netdev", "tap,id=net,ifname=tap0,script=no,downscript=no"),
            *("-device", "virtio-net-pci,netdev=net,romfile="),
            env={"LD_LIBRARY_PATH": f"{libraries}:{qemu}/lib/x86_64-linux-gnu", "QEMU_MODULE_DIR": libraries / "qemu"},
        )
        eventually(lambda: self.run("true"), TIMEOUT_S)

    def run(self, script, **options):
        """Runs a script as root, in /root."""
        return execute([*SSH, f"set -e -o pipefail\n{script}"], **options)

    def put(self, path, content, mode="644"):
        content = content.encode() if isinstance(content, str) else content
        self.run(f"install -D -m {mode} /dev/stdin {path}", input=content)

    def reboot(self):
        before = self.run("cat /proc/sys/kernel/random/boot_id; systemd-run --quiet --no-block systemctl reboot")
        eventually(lambda: self.run("cat /proc/sys/kernel/random/boot_id") != before, TIMEOUT_S)
