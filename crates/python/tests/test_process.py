"""The GIL, signals, exit and fork."""

import signal

import pytest

import headcount
from headcount import events
from support import free_address, http, until_blocking


def fate(stream):
    return next(event.kind for event in stream if isinstance(event, events.Failed | events.Left))


def test_a_gil_held_for_twice_the_detection_time_fails_nobody(script, observer):
    stream = observer.events()
    subject = script("""
        import ctypes
        async def main():
            async with headcount.Node(**OPTIONS) as node:
                await node.wait_for(2)
                assert ctypes.PyDLL(None).sleep(10) == 0  # PyDLL keeps the GIL
                assert node.members["observer"].is_live
        asyncio.run(main())
    """)
    assert (subject.wait(), fate(stream)) == (0, "left")


BLOCKING = """
    with headcount.blocking.Node(**OPTIONS) as node:
        node.wait_for(2)
        print("waiting")
        node.wait_for(3)
"""
ASYNCIO = """
    async def main():
        async with headcount.Node(**OPTIONS) as node:
            await node.wait_for(2)
            print("waiting")
            while True:
                await asyncio.sleep(0.1)
    asyncio.run(main())
"""


@pytest.mark.parametrize("code", [BLOCKING, ASYNCIO], ids=["blocking", "asyncio"])
def test_ctrl_c_says_goodbye(script, observer, code):
    stream, subject = observer.events(), script(code)
    subject.expect("waiting")
    observer.wait_for(2)
    subject.send_signal(signal.SIGINT)
    assert (subject.wait(), fate(stream)) == (-signal.SIGINT, "left")


def test_exit_with_events_flowing_is_clean_and_says_goodbye(script, observer):
    stream = observer.events()
    subject = script("""
        import logging, threading
        logging.basicConfig(level=logging.DEBUG)
        node = headcount.blocking.Node(**OPTIONS).start()
        node.serve("echo", lambda call: call.body)
        threading.Thread(target=list, args=(node.events(),), daemon=True).start()
        for number, _ in enumerate(node.watch()):
            if number == 5:
                sys.exit(7)
    """)
    changes = iter(range(10**9))
    until_blocking(lambda: observer.change_tags(n=str(next(changes))) or subject.poll() is not None)
    assert (subject.returncode, fate(stream)) == (7, "left")
    assert "INFO:headcount:" in subject.log() and "Traceback" not in subject.log()


def test_a_hundred_forks_leave_the_parent_alone(script, observer):
    observer.serve("echo", lambda call: call.body)
    stream = observer.events()
    subject = script("""
        with headcount.blocking.Node(**OPTIONS) as node:
            node.wait_for(2)
            events, store = node.events(), node.store
            for number in range(100):
                if os.fork() == 0:
                    refused = 0
                    for use in node.watch, events.get, store.prefix:
                        try:
                            use()
                        except headcount.ForkedError as error:
                            refused += "post_fork" in str(error)
                    if number % 10:
                        os._exit(refused)
                    headcount.blocking.Node(cluster="child").start().ready()
                    sys.exit(refused)
                assert os.waitstatus_to_exitcode(os.wait()[1]) == 3
                assert node.call("observer", "echo", b"hi", repeatable=True) == b"hi"
    """)
    assert (subject.wait(), fate(stream)) == (0, "left")


@pytest.mark.parametrize("tcp_only", [False, True])
def test_a_child_has_the_sockets_of_the_application_and_none_of_a_node(script, tcp_only):
    subject = script(f"""
        import contextlib, socket, threading
        def internet_sockets():
            for descriptor in map(int, os.listdir("/proc/self/fd")):
                with contextlib.suppress(OSError):
                    found = socket.socket(fileno=descriptor)
                    if found.family != socket.AF_UNIX:
                        yield descriptor
                    found.detach()
        def open_streams():
            while not done:
                b.call(a.name, "echo")

        own, done = socket.create_server(("127.0.0.1", 0)), False
        a = headcount.blocking.Node(cluster="pair", tcp_only={tcp_only}).start()
        b = headcount.blocking.Node(cluster="pair", tcp_only={tcp_only}, seeds=[a.address]).start()
        a.serve("echo", lambda call: call.body)
        b.wait_for(2)
        b.call(a.name, "echo", repeatable=True)
        threading.Thread(target=open_streams).start()
        for _ in range(20):
            if os.fork() == 0:
                print([it for it in internet_sockets() if it != own.fileno()], own.getsockname()[0])
                os._exit(0)
            os.wait()
        done = True
    """)
    assert subject.stdout.readlines() == ["[] 127.0.0.1\n"] * 20


def death_of_a_parent(script, observer, seconds, **options):
    """Return how the observer sees a process that ran for some time, forked, and was killed."""
    stream = observer.events()
    subject = script(f"""
        headcount.blocking.Node(**OPTIONS | {options}).start().wait_for(2)
        time.sleep({seconds})
        if os.fork() == 0:
            print("forked")
        time.sleep(600)
    """)
    subject.expect("forked")
    observer.wait_for(2)
    subject.kill()
    subject.wait()
    return next(event.member for event in stream if isinstance(event, events.Failed))


def test_an_orphan_does_not_hold_back_the_will_of_its_parent(script, observer):
    # Nothing shows when a will has been given, and a busy executor does nothing. So it gets several chances.
    deaths = (death_of_a_parent(script, observer, seconds, name=f"n{seconds}") for seconds in range(2, 12))
    assert any(member.is_proven_dead for member in deaths)


def test_an_orphan_keeps_neither_port_nor_directory_from_a_successor(script, observer, tmp_path):
    options = {"bind": free_address(), "voters": ["subject"], "arbiter": str(tmp_path)}
    assert not death_of_a_parent(script, observer, 2, will=False, **options).is_proven_dead
    with headcount.blocking.Node(cluster="other", name="subject", **options) as successor:
        assert successor.address == options["bind"]


def test_gunicorn_with_preload_has_a_node_in_each_worker(python, observer, tmp_path):
    (tmp_path / "shop.py").write_text(f"""
import headcount
node = headcount.blocking.Node(cluster="test", seeds=["{observer.address}"]).start(serving="not_serving")
def post_worker_init(worker):
    node.start()
def app(environ, start_response):
    start_response("200 OK", [])
    return [node.name.encode()]
""")
    address = free_address()
    command = f"-m gunicorn --preload --no-control-socket --workers 2 --bind {address} --config python:shop shop:app"
    server = python(*command.split(), PYTHONPATH=str(tmp_path))
    workers = [member.name for member in observer.wait_for(4).others() if member.is_serving]
    assert len(workers) == 2
    assert http(f"http://{address}").text in workers
    server.terminate()
    assert server.wait() == 0
    until_blocking(lambda: not observer.members.others())
    assert [observer.members[name].status for name in workers] == ["left", "left"]
