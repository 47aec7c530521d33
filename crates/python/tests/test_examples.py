"""The examples, run as their first lines say."""

import ast
import select
import signal
import socket

import headcount
from support import EXAMPLES, free_address, http, until_blocking


def test_three_terminals(python):
    seed = free_address()
    terminals = [python(EXAMPLES / "three_terminals.py", seed) for _ in range(3)]
    names = [terminal.expect("I am").split()[-1] for terminal in terminals]
    for terminal in terminals:
        terminal.expect(*(f"{name} alive" for name in names))
    terminals[0].kill()
    for terminal in terminals[1:]:
        terminal.expect(f"{names[0]} failed")


def test_the_sharded_cache_survives_the_loss_of_one_zone_after_another(python):
    seed, keys = free_address(), [f"key{number}" for number in range(40)]
    caches = [(zone, python(EXAMPLES / "sharded_cache.py", zone, seed)) for zone in "aabbc"]
    for _, cache in caches:
        cache.expect("5 serving")
    client = caches[-1][1]

    def copies():
        client.say()
        counts = ast.literal_eval(client.expect("keys per member").partition(": ")[2].partition("}")[0] + "}")
        return sum(map(int, counts.values()))

    for key in keys:
        client.say(f"{key} value of {key}")
        client.expect(f"{key} is on")
    for lost in "ab":
        until_blocking(lambda: copies() == 2 * len(keys))
        for zone, cache in caches:
            if zone == lost:
                cache.kill()
                cache.wait()
        for key in keys:
            client.say(key)
            assert f"value of {key}" in client.expect(f"{key} =")


def test_the_sharded_cache_hands_its_keys_over_and_leaves_on_sigterm(python):
    ticket = headcount.new_ticket(cluster="cache", seeds=[free_address()])
    cache = python(EXAMPLES / "sharded_cache.py", "a", HEADCOUNT_TICKET=ticket)
    cache.expect("1 serving")
    cache.say("key value")
    name = cache.expect("key is on").split("'")[1]
    copies = []
    with headcount.blocking.Node(ticket=ticket, tags={"role": "cache"}, serving="starting") as peer:
        peer.serve("set", lambda call: copies.append(call.body))
        peer.set_serving("serving")
        cache.expect("2 serving")
        copies.clear()
        cache.terminate()
        assert cache.wait() == 0
        assert len(copies) == 1
        until_blocking(lambda: peer.members[name].status == "left")


def test_one_job_leaves_on_sigterm(python, tmp_path):
    seed = free_address()
    with headcount.blocking.Node(cluster="jobs", bind=seed, voters=["a", "b", "c"]) as peer:
        job = python(EXAMPLES / "one_job.py", "a", tmp_path, seed)
        job.expect("waits")  # A start that is cancelled does not leave gracefully.
        peer.wait_for(2)
        job.terminate()
        assert job.wait() == 0
        until_blocking(lambda: peer.members["a"].status == "left")


def test_one_job(python, tmp_path):
    seed = free_address()
    jobs = {job.stdout: job for job in (python(EXAMPLES / "one_job.py", name, tmp_path, seed) for name in "abc")}
    tokens = [0]
    while len(jobs) > 1:
        output = select.select(jobs, [], [])[0][0]
        line = next(output)
        if "bills" in line and (token := int(line.split()[-1])) > tokens[-1]:
            tokens.append(token)
            jobs.pop(output).kill()
    assert len(tokens) == 3


def test_web_service(python):
    ticket, address = headcount.new_ticket(cluster="web", seeds=[free_address()]), free_address()
    url, port = f"http://{address}", address.split(":")[1]
    with headcount.blocking.Node(ticket=ticket) as client:
        server = python(
            "-m", "uvicorn", "web_service:app", "--app-dir", EXAMPLES, "--port", port, HEADCOUNT_TICKET=ticket, URL=url
        )
        (worker,) = until_blocking(lambda: client.members.serving(role="web"))
        assert http(f"{url}/workers").json() == {worker.name: url}
        server.terminate()
        server.wait()
        until_blocking(lambda: client.members[worker.name].status == "left")


def test_devices(python):
    port = int(free_address().split(":")[1])
    monitor = python(EXAMPLES / "devices.py", port, 0.05)
    monitor.expect("listening")
    with socket.socket(type=socket.SOCK_DGRAM) as device:
        device.sendto(b"sensor-17\n", ("127.0.0.1", port))
    monitor.expect("sensor-17 failed")
    monitor.send_signal(signal.SIGINT)
    assert "failures=1" in monitor.expect("Reliability")
