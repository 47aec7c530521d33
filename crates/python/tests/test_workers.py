"""Worker processes that share their settings, and that are replaced."""

import errno
import socket
from contextlib import suppress

import pytest

import headcount
from headcount import Node
from headcount.testing import BlockingCluster, Cluster
from support import free_address, until


def port_of(address):
    return int(address.rpartition(":")[2])


def is_listening(address):
    with suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port_of(address))):
        return True
    return False


def free_range(size):
    """Return the first and the last of some consecutive free ports."""
    ports = []
    while len(ports) < size:
        port = port_of(free_address())
        ports = [*ports, port] if ports[-1:] == [port - 1] else [port]
    return ports[0], ports[-1]


@pytest.mark.parametrize("tcp_only", [False, True])
async def test_the_seed_port_stays_open_after_its_worker_is_replaced(tcp_only):
    seed = free_address()
    options = {"ticket": headcount.new_ticket(cluster="shop", seeds=seed), "tcp_only": tcp_only}
    async with Node(**options) as old, Node(**options) as new:
        await new.ready()
        address = new.address
        await old.close()
        async with Node(bind="127.0.0.1:0", **options) as joining:
            assert new.name in await joining.wait_for(2)
        assert new.address == address
    assert not is_listening(seed)


async def test_the_first_worker_takes_the_port_of_a_name_that_does_not_list_its_host_yet():
    port = free_address().split(":")[1]
    ticket = headcount.new_ticket(cluster="shop", seeds=f"later.invalid:{port}")
    for bind in (None, f"127.0.0.1:{int(port) - 20}-{port}"):
        options = {"ticket": ticket, "bootstrap_expect": 1, "bind": bind}
        async with Node(**options) as first, Node(**options) as second:
            assert first.address.endswith(f":{port}") and not second.address.endswith(f":{port}")
    async with Node(ticket=ticket) as node:
        assert not node.address.endswith(f":{port}"), "the name may be that of an agent on this host"


async def test_separate_clusters_merge_through_a_seed_port_that_was_taken_over():
    seed = free_address()
    options = {"cluster": "shop", "detection_time": 1}
    async with Node(seeds=seed, **options) as old, Node(seeds=seed, **options) as new, Node(**options) as a:
        await new.ready()
        await old.close()
        async with Node(bind="127.0.0.1:0", seeds=a.address, **options) as b:
            await b.ready()
            await b.set_seeds(seed)
            await new.wait_for(3)


async def test_workers_leave_the_port_of_a_restarting_seed_alone():
    seed, other_seed = free_address(), free_address()
    async with Node(cluster="shop", bind=seed) as fixed, Node(cluster="shop", seeds=seed) as worker:
        await worker.ready()
        await fixed.close()
        # A takeover elsewhere, begun later, shows that the worker has had its chance.
        async with Node(cluster="other", seeds=other_seed) as old, Node(cluster="other", seeds=other_seed):
            await old.close()
            await until(lambda: is_listening(other_seed))
        await fixed.start()


async def test_workers_share_a_port_range():
    first, last = free_range(2)
    options = {"cluster": "shop", "bind": f"127.0.0.1:{first}-{last}", "seeds": f"127.0.0.1:{last}"}
    async with Node(**options) as a, Node(**options) as b:
        assert [port_of(a.address), port_of(b.address)] == [last, first]
        with pytest.raises(headcount.BindError, match=f"{first} to {last}") as raised:
            await Node(**options).start()
        assert raised.value.errno == errno.EADDRINUSE
        await a.close()
        await until(lambda: is_listening(options["seeds"]))


async def test_a_second_worker_on_a_fixed_port_is_told_about_ranges(observer):
    with pytest.raises(headcount.BindError, match="range"):
        await Node(cluster="shop", bind=observer.address).start()


async def test_a_forgotten_member_is_not_missing_anywhere():
    async with Cluster(3) as cluster:
        node = cluster["n0"]
        with pytest.raises(headcount.ConfigError, match="live"):
            await node.forget("n2")
        with pytest.raises(headcount.UnknownMemberError):
            await node.forget("n3")
        cluster.kill("n2")
        await cluster.until(lambda: all(it.health().missing and not it.members["n2"].is_live for it in cluster))
        await node.forget(node.members["n2"])
        await cluster.until(lambda: all(it.health()[:4] == ("HEALTHY", 2, 0, 0) for it in cluster))


async def test_forget_bans_nobody_and_evict_does():
    async with Cluster(2) as cluster:
        node = cluster["n0"]
        cluster.kill("n1")
        await cluster.until(lambda: node.health().missing and not node.members["n1"].is_live)
        await node.forget("n1")
        returned = cluster.add("n1")
        # A ban would last a minute.
        await cluster.until(lambda: returned.doubt is None and node.members["n1"].is_live, timeout=20)
        await node.evict("n1", duration=60)
        await cluster.until(lambda: returned.doubt == "excluded")


def test_a_blocking_node_forgets_a_member():
    with BlockingCluster(2) as cluster:
        node = cluster["n0"]
        cluster.kill("n1")
        cluster.until(lambda: node.health().missing and not node.members["n1"].is_live)
        node.forget("n1")
        cluster.until(lambda: not node.health().missing)
