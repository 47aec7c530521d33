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
    """The status of each member in the view of an agent."""
    view = json.loads(ask(guest, process, "members --all --json"))
    return {member["name"]: member["status"] for member in view["members"]}


def ask(guest, process, arguments):
    """Runs a command of the CLI against an agent. `docker exec` would take seconds under emulation."""
    return guest.run(f"nsenter --net --target {process} headcount {arguments}")


def write_to_map(guest, key):
    ask(guest, min(agents(guest).values()), f"state set --map settings {key} kept")


def assert_map_has(guest, key):
    for process in agents(guest).values():
        assert ask(guest, process, f"state get --map settings {key}") == "kept"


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


def test_the_maps_survive_an_up_that_replaces_all_agents(guest, started):
    for key in ("first-up", "second-up"):
        write_to_map(guest, key)
        before = agents(guest)
        guest.run(f"{WITH_TICKET}{COMPOSE} up --detach --force-recreate headcount")
        wait_for_cluster(guest, 3)
        assert not agents(guest).keys() & before.keys()
        assert_map_has(guest, key)
        for process in agents(guest).values():
            eventually(lambda process=process: "3 of 3" in ask(guest, process, "health"))
    assert_map_has(guest, "first-up")


def test_the_maps_survive_a_stop(guest, started):
    for key, start in (("first-stop", "start"), ("second-stop", "up --detach")):
        write_to_map(guest, key)
        guest.run(f"cd repository; {COMPOSE} stop headcount")
        assert guest.run("docker ps --quiet --filter name=headcount") == ""
        guest.run(f"{WITH_TICKET}{COMPOSE} {start} headcount")
        wait_for_cluster(guest, 3)
        assert_map_has(guest, key)


def test_down_loses_the_maps(guest, started):
    write_to_map(guest, "before-down")
    assert guest.run(f"cd repository; {COMPOSE} down >/dev/null 2>&1; docker ps --all --quiet") == ""
    guest.run(f"{WITH_TICKET}{COMPOSE} up --detach headcount")
    wait_for_cluster(guest, 3)
    write_to_map(guest, "after-down")
    listed = ask(guest, min(agents(guest).values()), "state list --map settings")
    assert "after-down" in listed and "before-down" not in listed


def test_down_with_volumes_deletes_the_saved_maps(guest, started):
    volumes = guest.run("docker inspect --format '{{range .Mounts}}{{.Name}}{{end}}' $(docker ps -qf name=headcount)")
    assert len(set(volumes.split())) == 3
    guest.run(f"cd repository; {COMPOSE} down --volumes")
    assert not set(volumes.split()) & set(guest.run("docker volume ls --quiet").split())
