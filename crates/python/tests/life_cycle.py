"""The web service and the sharded cache through the ordinary life of a service, with the seeds of the guide.

This needs root and takes minutes, so it runs only when it is named: check test tests/life_cycle.py
It uses real processes, because `Cluster.add` gives each node live seeds, which hides seeds that have gone stale.
"""

import json
import os
import signal
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import headcount
from hosts import Network
from snippets import seeds_in_guide
from support import EXAMPLES, Process

WAIT_TIMEOUT_S = 120


class Service(ABC):
    """One instance on each host, whose nodes report through probed.py."""

    nodes_per_host = 1

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.network = Network(stack, directory, "shop.internal")
        self.instances: dict[int, Process] = {}
        self.directory = directory
        self._stack = stack
        self._ticket = headcount.new_ticket(cluster="shop", seeds=seeds_in_guide())
        self._dead: list[str] = []
        (directory / "forget").touch()

    @abstractmethod
    def arguments(self, host: int) -> list[str]:
        """Return the arguments of Python that start an instance."""

    @abstractmethod
    def does_its_job(self) -> bool: ...

    @abstractmethod
    def load(self) -> None:
        """Give a new cluster the data that it must keep."""

    @abstractmethod
    def fail_own_task(self) -> None: ...

    def start(self, *hosts: int) -> None:
        """Start instances, and wait as a deploy does: until they serve."""
        for host in hosts:
            if host not in self.network.hosts:
                self.network.add(host)
        for host in hosts:
            process = Process(
                *self.arguments(host),
                launcher=self.network.hosts[host].launcher,
                HEADCOUNT_TICKET=self._ticket,
                PROBES=str(self.directory),
                PYTHONPATH=f"{EXAMPLES}:{Path(__file__).parent}",
                RESOLV_MULTI="on",
                URL=f"http://10.0.0.{host}:8080",
            )
            self.instances[host] = self._stack.enter_context(process)
        self.wait("the instances serve", lambda: all(map(self._serves, hosts)))

    def stop(self, *hosts: int) -> None:
        for host in hosts:
            self.instances[host].terminate()
        for host in hosts:
            self.instances.pop(host).wait(WAIT_TIMEOUT_S)

    def retire(self, host: int) -> None:
        self.stop(host)
        self.network.remove(host)

    def deploy(self) -> None:
        for host in list(self.instances):
            self.stop(host)
            self.start(host)

    def kill(self, host: int) -> None:
        self._dead += [view["name"] for view in self.views(host)]
        os.killpg(self.instances[host].pid, signal.SIGKILL)
        self.instances.pop(host).wait(WAIT_TIMEOUT_S)

    def forget_the_dead(self) -> None:
        (self.directory / "forget").write_text(" ".join(self._dead))
        self.check("forgetting the dead")
        (self.directory / "forget").write_text("")
        self._dead.clear()

    def check(self, step: str, *, is_graceful: bool = True) -> None:
        self.wait(f"all nodes see each other after {step}", self._agrees)
        self.wait(f"the service does its job after {step}", self.does_its_job)
        if is_graceful:
            self.wait(f"the cluster is healthy after {step}", self._is_healthy)

    def views(self, *hosts: int) -> list[dict[str, Any]]:
        groups = {self.instances[host].pid for host in hosts or self.instances}
        views = [json.loads(path.read_text()) for path in self.directory.glob("*.json")]
        return [view for view in views if view["group"] in groups]

    def wait(self, expectation: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + WAIT_TIMEOUT_S
        while not condition():
            assert time.monotonic() < deadline, f"expected that {expectation}, but the nodes report {self.views()}"
            time.sleep(0.1)

    def _serves(self, host: int) -> bool:
        serving = [view for view in self.views(host) if view["name"] in view["serving"] and not view["doubt"]]
        return len(serving) == self.nodes_per_host

    def _agrees(self) -> bool:
        views = self.views()
        names = sorted(view["name"] for view in views)
        return all(view["serving"] == names and not view["doubt"] for view in views)

    def _is_healthy(self) -> bool:
        return all(view["level"] == "HEALTHY" and not view["missing"] for view in self.views())


class WebService(Service):
    def __init__(self, stack: ExitStack, directory: Path, workers: int) -> None:
        super().__init__(stack, directory)
        self.nodes_per_host = workers

    def arguments(self, host: int) -> list[str]:
        options = f"--host 10.0.0.{host} --port 8080 --workers {self.nodes_per_host} --no-access-log"
        return f"-m uvicorn --factory probed:web_app {options}".split()

    def does_its_job(self) -> bool:
        urls = {view["name"]: f"http://10.0.0.{host}:8080" for host in self.instances for view in self.views(host)}
        for host in self.instances:
            status, body = self.network.get(host, "/workers")
            if status != 200 or json.loads(body) != urls or self.network.get(host, "/ready")[0] != 200:
                return False
        return True

    def load(self) -> None:
        """The web service has no data."""

    def fail_own_task(self) -> None:
        assert [self.network.get(host, "/fail")[0] for host in self.instances] == [500] * len(self.instances)


class ShardedCache(Service):
    def __init__(self, stack: ExitStack, directory: Path) -> None:
        super().__init__(stack, directory)
        self._values: dict[str, str] = {}

    def arguments(self, host: int) -> list[str]:
        return ["-m", "probed", f"zone{host % 3}"]

    def does_its_job(self) -> bool:
        """Return whether every instance reads every value, and each value is on all its replicas."""
        for cache in self.instances.values():
            for key, value in self._values.items():
                cache.say(key)
                if cache.expect(f"{key} = ") != f"{key} = {value}":
                    return False
        copies = Counter(key for view in self.views() for key in view["keys"])
        return copies == dict.fromkeys(self._values, min(2, len(self.instances)))

    def load(self) -> None:
        cache = next(iter(self.instances.values()))
        self._values = {f"key{number}": f"value{number}" for number in range(100)}
        for key, value in self._values.items():
            cache.say(f"{key} {value}")
            cache.expect(f"{key} is on")

    def fail_own_task(self) -> None:
        """Make every hand-over to a further instance fail once."""
        for cache in self.instances.values():
            (self.directory / f"fail-{cache.pid}").touch()
        self.start(max(self.instances) + 1)
        self.wait("the hand-overs fail", lambda: not any(self.directory.glob("fail-*")))


SERVICES = {"web": partial(WebService, workers=1), "workers": partial(WebService, workers=2), "cache": ShardedCache}


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("kind", SERVICES)
def test_the_service_survives_its_ordinary_life(tmp_path: Path, kind: str) -> None:
    with ExitStack() as stack:
        service = SERVICES[kind](stack, tmp_path)

        service.start(1)
        service.load()
        service.check("the first start")
        service.start(2, 3)
        service.check("the start of its peers")

        service.deploy()
        service.check("a rolling deploy")

        service.kill(1)
        service.check("a kill", is_graceful=False)
        service.start(1)
        service.check("the restart after a kill", is_graceful=False)
        service.forget_the_dead()

        service.network.unplug(3)
        service.kill(3)
        service.check("the death of a host", is_graceful=False)
        service.start(4)
        service.network.remove(3)
        service.check("the replacement of a dead host", is_graceful=False)
        service.forget_the_dead()

        for old, new in (1, 5), (2, 6), (4, 7):
            service.start(new)
            service.retire(old)
        service.check("the replacement of every host")
        service.deploy()
        service.check("a deploy on the new hosts")

        service.retire(5)
        service.retire(6)
        service.check("a scale to one")
        service.start(8, 9)
        service.check("a scale back to three")

        service.stop(7, 8, 9)
        service.start(7, 8, 9)
        service.load()
        service.check("a full stop")

        service.fail_own_task()
        service.check("a failure of its own task")
