import pytest

pytest.register_assert_rewrite("machines")

from machines import RELEASE, Guest, shell  # noqa: E402


@pytest.fixture(scope="session")
def guest():
    assert shell("ip -brief link").count("\n") == 0, "run tests/guest/run, which creates a network namespace"
    shell(f"""
        sha256sum --check SHA256SUMS
        mkdir {RELEASE}
        tar --extract --file headcount-*.tar.gz --directory {RELEASE} --strip-components=1
        mount -t tmpfs tmpfs /run
        ip link set lo up
        ip tuntap add tap0 mode tap
        for host in 1 5 6; do ip address add 10.0.0.$host/24 dev tap0; done
        ip link set tap0 up
    """)
    guest = Guest()
    assert guest.run("ip route show default") == shell("ip route show default") == ""
    yield guest
    # pytest shows this if a test has failed.
    print(guest.run("journalctl --lines=40 --no-pager --no-hostname | cut -c -300"))
    guest.process.stop()
