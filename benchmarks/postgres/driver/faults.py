"""The faults. Each returns when its cause is gone, and the cluster may become whole again."""

import signal
import time
from collections.abc import Callable
from functools import partial
from threading import Thread

from .cluster import Cluster
from .hosts import Host, wait_for


def host_dies(cluster: Cluster, primary: Host) -> None:
    primary.die()
    cluster.wait_for_successor(primary)
    time.sleep(5)
    boot(cluster, primary)


def boot(cluster: Cluster, host: Host) -> None:
    host.reconnect()
    cluster.manager.start(host)


def postgres_dies(cluster: Cluster, primary: Host) -> None:
    primary.kill_postgres()


def hangs(seconds: float, cluster: Cluster, primary: Host) -> None:
    primary.signal(signal.SIGSTOP)
    time.sleep(seconds)
    primary.signal(signal.SIGCONT)


def is_cut_off(seconds: float, cluster: Cluster, primary: Host) -> None:
    primary.cut_off()
    time.sleep(seconds)
    primary.reconnect()


def switches_over(cluster: Cluster, primary: Host) -> None:
    request = partial(cluster.manager.switch_over, primary, cluster.others(primary)[0])
    # The switchover ends with the successor's first row, however late the request is answered.
    Thread(target=wait_for, args=("the switchover to be accepted", request), daemon=True).start()
    cluster.wait_for_successor(primary)


def all_restart(cluster: Cluster, primary: Host) -> None:
    for host in (*cluster.others(primary), primary):
        cluster.wait_until_whole()
        cluster.wait_until_protected()
        time.sleep(5)
        host.shut_down()
        time.sleep(5)
        cluster.manager.start(host)


FAULTS: dict[str, Callable[[Cluster, Host], None]] = {
    "host-dies": host_dies,
    "postgres-dies": postgres_dies,
    "hangs-10s": partial(hangs, 10),
    "hangs-40s": partial(hangs, 40),
    "cut-off-15s": partial(is_cut_off, 15),
    "cut-off-45s": partial(is_cut_off, 45),
    "switchover": switches_over,
    "rolling-restart": all_restart,
}
