"""A PostgreSQL group from the previous release's package is upgraded and rolled back, on real systemd.

The guest n3 is the only host with PostgreSQL, because emulation is slow. The voters n1 and n2 run beside it.
"""

import json
from pathlib import Path

import pytest
from machines import ROOT, WORK, Peer, eventually, shell
from manual import blocks

PREVIOUS_PROGRAM = Path.home() / ".cache/headcount" / (ROOT / "tests/released/previous").read_text()[:7]
DROP_INS = "/etc/systemd/system/headcount.service.d"
UPGRADE, WAIT = blocks("docs/routines.md", "Rolling upgrade")


@pytest.fixture(scope="module")
def peer(guest):
    """A voter. The guest is the primary, with the package and the kit of the previous release."""
    shell(f"""
        mkdir previous bin
        {ROOT}/tests/released/extract previous
        DPKG_DEB_COMPRESSOR_TYPE=none previous/deploy/package --binary {PREVIOUS_PROGRAM} old
        ln -s {PREVIOUS_PROGRAM} bin/headcount
        PATH=$PWD/bin:$PATH previous/examples/postgres/headcount-postgres new kit n1 n2 n3
        bin/headcount ticket --new --seed 10.0.0.5:7946 --seed 10.0.0.6:7946 >kit/ticket
        sed -i 's/^HOSTS="[^"]*"/HOSTS="n3"/; s/^SYNC=1/SYNC=0/; s/^LEASE=5s/LEASE=30s/' kit/postgres.conf
        rm kit/headcount
        tar --create --file kit.tar kit
    """)
    for folder, packages in (("old", WORK / "old"), ("new", WORK)):
        (package,) = packages.glob("*.deb")
        guest.put(f"{folder}/{package.name}", package.read_bytes())
    guest.run("echo n3 >/etc/hostname; hostname n3; echo '10.0.0.7 n3' >>/etc/hosts")
    guest.run("echo 'APT::Get::Assume-Yes true; APT::Get::allow-downgrades true;' >/etc/apt/apt.conf.d/yes")
    guest.run("tar --extract --no-same-owner", input=(WORK / "kit.tar").read_bytes())

    voters = ["--voter=n1", "--voter=n2", "--voter=n3"]
    peers = [Peer(name, host, "kit/ticket", *voters, "--arbiter", name) for name, host in (("n1", 5), ("n2", 6))]
    guest.run("apt install ./old/headcount_*.deb; kit/headcount-postgres join")
    eventually(lambda: guest.run("curl --silent --fail 127.0.0.1:7948/leads/db"), timeout_s=300)
    write(guest)
    yield peers[0]
    for peer in peers:
        peer.stop()


def write(guest):
    guest.run("runuser -u postgres -- psql -qc 'create table if not exists rows (); insert into rows default values'")


def primary(guest, peer):
    """The token of the lease and the process of the server. A failover or a demotion changes both."""
    (leader,) = json.loads(peer.ask("leaders", "--json"))
    return leader["token"], guest.run("head --lines=1 /var/lib/postgresql/*/main/postmaster.pid")


def stays_primary(guest, peer, before):
    """Outlasts one lease, which only renewals through the new agent can do."""
    guest.run("sleep 35")
    write(guest)
    assert primary(guest, peer) == before


def test_an_upgrade_and_a_rollback_need_no_manual_step_and_cause_no_failover(guest, peer):
    before = primary(guest, peer)
    guest.run(f"cd new\n{UPGRADE}{WAIT}")
    assert "HEADCOUNT_HTTP_USER=postgres" in guest.run(f"cat {DROP_INS}/*")
    stays_primary(guest, peer, before)
    assert "not_admitted" not in guest.run("curl --silent 127.0.0.1:7947/v1/view")

    refused = guest.run("runuser -u nobody -- headcount state set key value", fails=True)
    assert "--http-user nobody" in refused

    guest.run(f"cd old\n{UPGRADE}{WAIT}")
    assert guest.run("headcount --version") == shell(f"{PREVIOUS_PROGRAM} --version")
    stays_primary(guest, peer, before)
    assert peer.count("failed") == 0
