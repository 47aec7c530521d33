"""Random faults that overlap: on up to three hosts, in any role, also during a failover or a rewind."""

import signal
import time
from collections.abc import Callable
from random import Random

from .cluster import Cluster
from .faults import boot
from .hosts import Host

KINDS = ("dies", "loses PostgreSQL", "hangs", "is cut off", "shuts down")


def say(text: str) -> None:
    print(time.strftime("%T"), text, flush=True)


def inflict(cluster: Cluster, host: Host, kind: str) -> Callable[[], None]:
    """Returns what ends the fault."""
    say(f"{host.name} {kind}")
    match kind:
        case "dies":
            host.die()
            return lambda: boot(cluster, host)
        case "hangs":
            host.signal(signal.SIGSTOP)
            return lambda: host.signal(signal.SIGCONT)
        case "is cut off":
            host.cut_off()
            return host.reconnect
        case "shuts down":
            host.shut_down()
            return lambda: cluster.manager.start(host)
        case _:
            host.kill_postgres()
            return lambda: None


def burst(cluster: Cluster, random: Random) -> int:
    """Begins with a whole cluster, ends all its faults, and returns their number."""
    primary = cluster.wait_until_protected()
    hosts = [primary, *cluster.others(primary)]
    say(f"{primary.name} is the primary")
    switches, successor = random.random() < 0.2, random.choice(hosts[1:])
    if switches:
        say(f"switchover to {successor.name}")
        cluster.manager.switch_over(primary, successor)
    faults, remedies = 0, dict[Host, Callable[[], None]]()

    def end_fault(host: Host) -> None:
        say(f"the fault of {host.name} ends")
        remedies.pop(host)()

    for host in random.choices(hosts, weights=(2, 1, 1), k=random.randint(1, 6)):
        if host in remedies:
            end_fault(host)
        else:
            remedies[host] = inflict(cluster, host, random.choice(KINDS))
            faults += 1
        time.sleep(random.expovariate(1 / 2))
    for host in random.sample(list(remedies), len(remedies)):
        time.sleep(random.uniform(0, 3))
        end_fault(host)
    return faults
