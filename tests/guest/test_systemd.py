"""The package, the tarball and the units on real systemd. The guest is the member n3."""

import json
import re
from pathlib import Path

import pytest
from machines import PROGRAM, ROOT, WORK, Peer, eventually, execute, shell
from manual import blocks

_, INSTALL_PACKAGE, _, CREATE_TICKET, START = blocks("docs/run.md", "On several hosts")
(INSTALL_TARBALL,) = blocks("deploy/README.md", "Without the package")
PURGE, REMOVE_TARBALL, DELETE_DATA = blocks("deploy/README.md", "Removing an agent")

CONFIG = "/etc/headcount/agent.toml"
PREVIOUS_RELEASE = (ROOT / "tests/released/previous").read_text()[:7]


class Cluster:
    """The guest, and the peers n1 and n2, which are the seeds of the ticket."""

    def __init__(self, guest):
        self.guest, self.peers = guest, []

    @property
    def peer(self):
        return self.peers[0]

    def restart_peers(self, flags=lambda name: []):
        self.stop_peers()
        self.peers = [Peer(name, host, "ticket", *flags(name)) for name, host in (("n1", 5), ("n2", 6))]

    def stop_peers(self):
        while self.peers:
            self.peers.pop().stop()

    def show(self, field, unit="headcount"):
        return self.guest.run(f"systemctl show --value --property={field} {unit}")

    def wait_until_joined(self):
        eventually(lambda: self.show("StatusText") == "3 members")
        self.wait_for_status("alive")

    def wait_for_status(self, status):
        eventually(lambda: self.peer.members().get("n3", {}).get("status") == status)


@pytest.fixture(scope="module")
def cluster(guest):
    for file in (*WORK.glob("*.deb"), *WORK.glob("*.tar.gz")):
        guest.put(file.name, file.read_bytes())
    guest.run("echo n3 >/etc/hostname; hostname n3; echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/yes")
    shell(f"PATH={PROGRAM.parent}:$PATH\n{CREATE_TICKET}")
    guest.put("ticket", (WORK / "ticket").read_bytes(), "600")
    cluster = Cluster(guest)
    yield cluster
    cluster.stop_peers()


@pytest.fixture
def installed(guest, cluster):
    """The package is installed, and its agent has joined with the default configuration."""
    cluster.restart_peers()
    guest.run(f"[ -e /usr/bin/headcount ] || {INSTALL_PACKAGE}")
    guest.run(f"systemctl stop headcount; cp /usr/share/headcount/agent.toml {CONFIG}\n{START}")
    cluster.wait_until_joined()
    return cluster


def test_the_tarball_installs_and_is_removed(guest, cluster):
    cluster.restart_peers()
    guest.run(INSTALL_TARBALL + START)
    cluster.wait_until_joined()
    guest.run(REMOVE_TARBALL + DELETE_DATA)
    cluster.wait_for_status("left")
    assert guest.run("find /etc /usr/local /var/lib -name 'headcount*'") == ""


def test_the_package_takes_over_from_a_manual_installation(guest, cluster):
    cluster.restart_peers()
    previous = Path.home() / ".cache/headcount" / PREVIOUS_RELEASE
    guest.put("/usr/local/bin/headcount", previous.read_bytes(), "755")
    old_unit = execute(["git", "show", f"{PREVIOUS_RELEASE}:deploy/systemd/headcount.service"], cwd=ROOT)
    guest.put("/etc/systemd/system/headcount.service", old_unit)
    # As the PostgreSQL installer adds it.
    guest.put("/etc/systemd/system/headcount.service.d/postgres.conf", "[Service]\nRestartSec=250ms\n")
    config = 'state = "/var/lib/headcount/state"\nzone = "east"'
    guest.put(CONFIG, config)
    guest.run(f"systemctl daemon-reload\n{START}")
    cluster.wait_for_status("alive")
    process = cluster.show("MainPID")

    printed = guest.run(INSTALL_PACKAGE)
    assert re.search(r"precedence.*\s+/usr/local/bin/headcount\s+/etc/systemd/system/headcount.service\s", printed)
    assert (guest.run(f"cat {CONFIG}"), cluster.show("MainPID")) == (config, process)

    # The old unit also runs the new binary.
    guest.run("install /usr/bin/headcount /usr/local/bin/; systemctl restart headcount")
    eventually(lambda: guest.run("headcount wait --members 3 --timeout 10s"))

    guest.run("\n".join(re.findall(r"^  \$ (.*?)\r?$", printed, re.MULTILINE)))
    cluster.wait_until_joined()
    assert guest.run(f"readlink /proc/{cluster.show('MainPID')}/exe") == "/usr/bin/headcount"
    assert (cluster.show("UnitFileState"), cluster.show("RestartUSec")) == ("enabled", "250ms")
    assert cluster.peer.members()["n3"]["zone"] == "east"
    assert cluster.peer.count("failed") == 0

    guest.run(PURGE)
    assert guest.run(f"cat {CONFIG}") == config
    guest.run(f"{DELETE_DATA}rm -r /etc/systemd/system/headcount.service.d")


def test_the_package_starts_nothing_and_the_agent_is_ready_before_it_joins(guest, cluster):
    cluster.stop_peers()
    guest.run(INSTALL_PACKAGE)
    assert (cluster.show("ActiveState"), cluster.show("UnitFileState")) == ("inactive", "disabled")
    assert "NOT JOINED" in guest.run(f"{START}headcount members", fails=True)
    assert cluster.show("StatusText").startswith("1 member; not joined")
    cluster.restart_peers()
    cluster.wait_until_joined()


def test_a_restart_is_no_failure_and_a_killed_agent_returns(guest, installed):
    guest.run("systemctl restart headcount")
    installed.wait_until_joined()
    assert installed.peer.count("failed") == 0
    guest.run("systemctl kill --signal=KILL headcount")
    eventually(lambda: installed.peer.count("failed") == 1)
    installed.wait_until_joined()


def test_only_a_restart_is_announced_and_only_a_crash_keeps_the_drain(guest, installed):
    def leave_after(command):
        guest.run(f"systemctl {command} headcount", fails=command == "restart")
        installed.wait_for_status("left")
        return installed.peer.members()["n3"]["tags"]

    guest.run("headcount drain; headcount tag set pool=spare; systemctl kill --signal=KILL headcount")
    eventually(lambda: installed.peer.count("failed") == 1)
    installed.wait_until_joined()
    assert installed.peer.members()["n3"]["serving"] == "draining"
    assert leave_after("stop") == {"pool": "spare"}

    guest.run("systemctl start headcount")
    installed.wait_until_joined()
    # The invalid setting keeps the agent away, so that its leave can be read.
    guest.run(f"echo 'zoen = \"a\"' >>{CONFIG}")
    assert leave_after("restart") == {"headcount.restart": "1"}


def test_a_hung_agent_is_restarted(guest, installed):
    process = installed.show("MainPID")
    guest.run(f"kill -STOP {process}")
    eventually(lambda: installed.show("MainPID") not in (process, "0"), timeout_s=60)
    assert "Watchdog timeout (limit 30s)" in guest.run("journalctl --unit=headcount")
    installed.wait_until_joined()


def test_an_invalid_configuration_fails_the_start_which_is_retried(guest, installed):
    guest.run(f"echo 'zoen = \"a\"' >>{CONFIG}")
    guest.run("systemctl restart headcount", fails=True)
    assert "zoen" in guest.run("journalctl --unit=headcount --lines=20")
    guest.run(f"sed -i s/zoen/zone/ {CONFIG}")
    eventually(lambda: installed.peer.members()["n3"].get("zone") == "a")


def test_the_unit_lets_the_agent_find_its_address_in_a_subnet(guest, installed):
    guest.run(f"echo 'advertise = \"10.0.0.0/24\"' >>{CONFIG}; systemctl restart headcount")
    installed.wait_until_joined()
    assert installed.peer.members()["n3"]["address"] == "10.0.0.7:7946"


def test_a_reload_applies_tags_and_names_what_a_ticket_needs(guest, installed):
    guest.run(f"echo 'tag = {{ role = \"db\" }}' >>{CONFIG}; systemctl reload headcount")
    eventually(lambda: installed.peer.members()["n3"]["tags"] == {"role": "db"})
    eventually(lambda: "a changed ticket needs a restart" in guest.run("journalctl --unit=headcount --lines=5"))


def test_a_key_is_rotated_without_a_restart(guest, installed):
    (use_key_file,) = blocks("docs/security.md", "Key files under systemd")
    shell(f"umask 077; {PROGRAM} ticket --from ticket >keys")
    installed.restart_peers(lambda _: ["--key-file", "keys"])
    guest.run(use_key_file)
    installed.wait_until_joined()
    process = installed.show("MainPID")

    def distribute(keys):
        (WORK / "keys").write_text(keys)
        guest.run("cat >/etc/headcount/keys", input=keys.encode())

    old, new = (WORK / "keys").read_text(), guest.run("headcount keygen --key-file /etc/headcount/keys") + "\n"
    distribute(new + old)

    def keys():
        return json.loads(guest.run("headcount keys --json"))["keys"]

    eventually(lambda: {(key["used_by"], key["removable"]) for key in keys()} == {(3, False), (0, True)})
    distribute(new)
    eventually(lambda: len(keys()) == 1)
    assert (installed.show("MainPID"), installed.peer.count("failed")) == (process, 0)
    # A member that has only the new key can reach the agent.
    node = ["--node", "10.0.0.7:7946", "--cluster", "production", "--key-file", "keys"]
    assert "n3" in execute([PROGRAM, "members", *node])
    guest.run("systemctl stop headcount; userdel headcount")


def test_an_upgrade_restarts_nothing_by_itself(guest, installed):
    install_and_restart, wait = blocks("docs/routines.md", "Rolling upgrade")
    install, restart = install_and_restart.splitlines()
    shell("""
        dpkg-deb --raw-extract headcount_*.deb next
        sed -i '/^Version:/s/$/+next/' next/DEBIAN/control
        dpkg-deb -Znone --build next next.package
    """)
    guest.put("next/headcount_next.deb", (WORK / "next.package").read_bytes())
    process = installed.show("MainPID")
    assert "Nothing was restarted" in guest.run(f"cd next\n{install}")
    assert installed.show("MainPID") == process
    guest.run(f"{restart}\n{wait}")
    assert installed.show("MainPID") != process
    assert installed.peer.count("failed") == 0


def test_watch_keeps_the_list_of_nginx_and_all_survives_a_reboot(guest, installed):
    (start_watch,) = blocks("deploy/README.md", "Load balancer lists")
    installed.restart_peers(lambda _: ["--tag", "role=api", "--tag", "http=:8080"])
    guest.put("/etc/nginx/conf.d/api.conf", "upstream api { include api.servers; }\n")
    guest.run(f"{start_watch}systemctl enable --now nginx")

    def backends():
        return set(re.findall(r"^ *server (10\S+:8080)", guest.run("cat /etc/nginx/api.servers"), re.MULTILINE))

    eventually(lambda: backends() == {"10.0.0.5:8080", "10.0.0.6:8080"})
    installed.peer.ask("drain")
    eventually(lambda: backends() == {"10.0.0.6:8080"})
    eventually(lambda: "Reloaded nginx" in guest.run("journalctl --unit=nginx"))

    guest.run("headcount drain --persist; rm /etc/nginx/api.servers")
    guest.reboot()
    installed.wait_until_joined()
    assert installed.peer.members()["n3"]["serving"] == "draining"
    assert installed.peer.count("failed") == 0
    eventually(lambda: installed.show("ActiveState", "nginx") == "active" and backends() == {"10.0.0.6:8080"})
    guest.run("headcount undrain")


LEAD = "headcount-lead@cache"
HOOKS = {
    "check": "true",
    "fitness": "echo 1",
    "promote": "sleep infinity >/dev/null 2>&1 & echo $! >/root/service.pid",
    "demote": ": $HEADCOUNT_GROUP $HEADCOUNT_REASON $HEADCOUNT_TIME_LEFT_MS",
    "follow": "true",
    "fence": "true",
}


def hooks_run(guest):
    return guest.run("cat /root/hooks.log").split()


@pytest.fixture
def leading(guest, installed):
    """The guest leads the group `cache`, and has run no hook since its promotion."""
    settings, start_lead = blocks("deploy/README.md", "Leader election")
    voters = ["--voter=n1", "--voter=n2", "--voter=n3"]
    installed.restart_peers(lambda name: [*voters, "--arbiter", f"arbiter-{name}"])
    guest.run(f"cat >>{CONFIG}; systemctl restart headcount; : >hooks.log", input=settings.encode())
    for name, command in HOOKS.items():
        record = "" if name in ("check", "fitness") else f"echo {name} >>/root/hooks.log\n"
        guest.put(name, f"#!/bin/sh -u\n{command}\n{record}", "755")
    guest.run(start_lead)
    eventually(lambda: hooks_run(guest)[-1:] == ["promote"])
    guest.run(": >hooks.log")
    yield installed
    guest.run(f"systemctl stop {LEAD}")


@pytest.mark.parametrize("victims", ["main", "all"])
def test_the_service_is_demoted_when_lead_is_killed(guest, leading, victims):
    # Without a restart, because a new `lead` would also demote the service.
    guest.put(f"/run/systemd/system/{LEAD}.service.d/test.conf", "[Service]\nRestart=no\n")
    guest.run(f"systemctl daemon-reload; systemctl kill --kill-whom={victims} --signal=KILL {LEAD}")
    eventually(lambda: leading.show("ActiveState", LEAD) == "failed")
    assert set(hooks_run(guest)) == {"demote"}

    guest.run(f"rm -r /run/systemd/system/{LEAD}.service.d; systemctl daemon-reload; systemctl start {LEAD}")
    eventually(lambda: "promote" in hooks_run(guest))
    assert "fence" not in hooks_run(guest)
    assert "TWO PRIMARIES" not in guest.run(f"journalctl --unit={LEAD}")


def test_an_unfinished_hook_ends_when_lead_is_killed_and_a_service_does_not(guest, leading):
    hangs_once = "#!/bin/sh\n[ -e /root/hook.pid ] || { echo $$ >/root/hook.pid; sleep infinity; }\n"
    guest.put("/etc/headcount/cache/promote", hangs_once, "755")
    guest.run(f"echo COMMAND_TIMEOUT=4m >>/etc/headcount/cache/lead.env; systemctl restart {LEAD}")
    eventually(lambda: guest.run("test -s hook.pid"))
    # The leader of the hook's process group is `headcount lead-hook`.
    runner = guest.run("ps -o pgid= -p $(cat hook.pid)").strip()
    parents = f"{leading.show('MainPID', LEAD)} {guest.run(f'ps -o ppid= -p {runner}')}"
    guest.run(f": >hooks.log; kill -STOP {parents}; kill -KILL {runner} {parents}")
    eventually(lambda: "demote" in hooks_run(guest))
    guest.run(f"pgrep --pgroup {runner} --runstates D,R,S,T", fails=True)
    guest.run("kill -0 $(cat service.pid)")


@pytest.mark.parametrize("setting", ["LEASE=15x", "COMMAND_TIMEOUT=soon"])
def test_an_invalid_setting_fails_the_start_of_lead(guest, leading, setting):
    guest.run(f"systemctl stop {LEAD}; echo {setting} >/etc/headcount/cache/lead.env")
    guest.run(f"systemctl start {LEAD}", fails=True)
    eventually(lambda: setting.split("=")[1] in guest.run(f"journalctl --unit={LEAD}"))


def test_a_restart_of_lead_in_a_pause_leaves_the_service_alone(guest, leading):
    assert "--lease 15s" in guest.run(f"ps -ww -o args= -p {leading.show('MainPID', LEAD)}")
    guest.run(f"headcount pause cache; systemctl restart {LEAD}")
    eventually(lambda: guest.run("headcount resume cache"))
    guest.run("kill -0 $(cat service.pid)")
    assert hooks_run(guest) == []

    guest.run(f"systemctl stop {LEAD}; rm /etc/headcount/cache/fence")
    assert hooks_run(guest) == ["demote"]
    guest.run(f"systemctl start {LEAD}", fails=True)
    assert "/etc/headcount/cache/fence" in guest.run(f"systemctl status {LEAD}", fails=True)


def test_a_purge_stops_all_units_and_keeps_what_cannot_be_made_again(guest, leading):
    guest.run(f"echo key >/etc/headcount/keys; cp /usr/share/headcount/agent.toml {CONFIG}\n{PURGE}")
    leading.wait_for_status("left")
    assert hooks_run(guest) == ["demote"]
    guest.run("pgrep --exact headcount", fails=True)
    assert guest.run("find /etc/systemd /usr -name '*headcount*'") == ""
    guest.run(f"test -s /etc/headcount/ticket; test -s /etc/headcount/keys; test ! -e {CONFIG}")
    assert guest.run("find /var/lib/headcount/arbiter -type f -size +0") != ""
    # The fixture stops this unit.
    guest.run(INSTALL_PACKAGE)
