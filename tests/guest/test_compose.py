"""The Dockerfile and the Compose file on real Docker."""

import json

import images
import pytest
from machines import PROGRAM, WORK, eventually
from manual import blocks

START, SCALE = blocks("deploy/README.md", "Docker")
COMPOSE = "docker compose --file deploy/docker/compose.yaml"
WITH_TICKET = "cd repository; export HEADCOUNT_TICKET=$(cat ../ticket)\n"


@pytest.fixture(scope="module")
def started(guest):
    """What the manual's four commands have printed."""
    guest.put("/usr/local/bin/headcount", PROGRAM.read_bytes(), "755")
    (tarball,) = WORK.glob("*.tar.gz")
    guest.run(
        "mkdir repository; tar -xz -C repository --strip-components=1 --wildcards '*/deploy' '*/LICENSE-*'",
        input=tarball.read_bytes(),
    )
    guest.run("systemctl start docker")
    images.load_runtime(guest)
    images.load_rust(guest)
    images.load_prometheus(guest)
    return guest.run(f"cd repository\n{START}echo $HEADCOUNT_TICKET >../ticket")


def agents(guest):
    """The process of each running agent, by its container's id, which is also its member name."""
    listed = guest.run("docker inspect --format '{{.Config.Hostname}} {{.State.Pid}}' $(docker ps -qf name=headcount)")
    return {name: process for name, process in map(str.split, listed.splitlines()) if process != "0"}


def members(guest, process):
    """The status of each member in the view of an agent. `docker exec` would take seconds under emulation."""
    view = json.loads(guest.run(f"nsenter --net --target {process} headcount members --all --json"))
    return {member["name"]: member["status"] for member in view["members"]}


def wait_for_cluster(guest, size):
    def is_formed():
        running = agents(guest)
        assert len(running) == size
        for process in running.values():
            assert {name for name, status in members(guest, process).items() if status == "alive"} == set(running)

    eventually(is_formed)


def test_the_four_commands_start_a_cluster_that_prometheus_scrapes(guest, started):
    assert "this node" in started
    wait_for_cluster(guest, 3)

    def target_health():
        targets = json.loads(guest.run("curl --silent --fail 127.0.0.1:9090/api/v1/targets"))["data"]["activeTargets"]
        return [target["health"] for target in targets]

    eventually(lambda: target_health() == ["up"] * 3)


def test_up_without_the_ticket_fails_and_leaves_the_agents_running(guest, started):
    before = agents(guest)
    assert "export HEADCOUNT_TICKET first" in guest.run(f"cd repository; {COMPOSE} up --detach", fails=True)
    assert agents(guest) == before


def test_scaling_adds_members_and_removes_them_gracefully(guest, started):
    before = agents(guest)
    guest.run(WITH_TICKET + SCALE)
    wait_for_cluster(guest, 5)
    guest.run(WITH_TICKET + SCALE.replace("=5", "=3"))
    wait_for_cluster(guest, 3)
    assert agents(guest) == before
    assert sorted(members(guest, min(before.values())).values()) == ["alive"] * 3 + ["left"] * 2


def test_a_killed_agent_returns(guest, started):
    name, process = agents(guest).popitem()
    guest.run(f"kill -KILL {process}")
    eventually(lambda: agents(guest).get(name, process) != process)
    wait_for_cluster(guest, 3)


def test_the_agents_return_after_a_restart_of_the_daemon(guest, started):
    before = agents(guest)
    guest.run("systemctl restart docker")
    wait_for_cluster(guest, 3)
    after = agents(guest)
    assert after.keys() == before.keys() and not set(after.values()) & set(before.values())
    assert guest.run(f"cd repository; {COMPOSE} down >/dev/null 2>&1; docker ps --all --quiet") == ""
