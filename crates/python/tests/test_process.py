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
                            refused += "post_worker_init" in str(error)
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


def test_a_child_keeps_the_files_of_the_application_in_a_voters_directory(script, tmp_path):
    subject = script(f"""
        os.chdir({str(tmp_path)!r})
        with headcount.blocking.Node(cluster="own", name="a", voters="a", arbiter="."):
            os.mkdir("logs")
            files = [open(name, "wb", 0) for name in ["orders", "logs/today", "arbiter.redb.copy"]]
            backup = open("arbiter.redb", "rb", 0)
            if os.fork() == 0:
                unrelated = open("unrelated", "wb", 0)
                print([file.write(b"order") for file in files], len(backup.read(4)))
                os._exit(0)
            os.wait()
    """)
    assert subject.stdout.read() == "[5, 5, 5] 4\n"
    assert [(tmp_path / name).read_text() for name in ["orders", "unrelated"]] == ["order", ""]


def test_without_proc_an_orphan_keeps_neither_port_nor_directory(script, tmp_path):
    options = {"cluster": "own", "name": "a", "bind": free_address(), "voters": ["a"], "arbiter": str(tmp_path)}
    subject = script(f"""
        import socket, types
        # The runtime cannot list its sockets, as on macOS.
        pause = headcount._native.pause
        headcount._native.pause = lambda: types.SimpleNamespace(sockets=[], held=pause())
        own = socket.create_server(("127.0.0.1", 0))
        socket.setdefaulttimeout(1)
        headcount.blocking.Node(**{options}).start()
        if os.fork() == 0:
            print("forked", own.getsockname()[0], os.get_blocking(own.fileno()), socket.getdefaulttimeout())
        time.sleep(600)
    """)
    assert subject.expect("forked") == "forked 127.0.0.1 True 1.0"
    subject.kill()
    subject.wait()
    headcount.blocking.Node(**options).start().close()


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
    # Nothing shows when a will has been given, and a busy watcher does nothing. So it gets several chances.
    deaths = (death_of_a_parent(script, observer, seconds, name=f"n{seconds}") for seconds in range(2, 12))
    assert any(member.is_proven_dead for member in deaths)


def test_an_orphan_keeps_neither_port_nor_directory_from_a_successor(script, observer, tmp_path):
    options = {"bind": free_address(), "voters": ["subject"], "arbiter": str(tmp_path)}
    assert not death_of_a_parent(script, observer, 2, will=False, **options).is_proven_dead
    with headcount.blocking.Node(cluster="other", name="subject", **options) as successor:
        assert successor.address == options["bind"]


@pytest.mark.parametrize("options", ["--preload", "--worker-class gevent"])
def test_gunicorn_has_a_node_in_each_worker(python, observer, tmp_path, options):
    (tmp_path / "shop.py").write_text(f"""
import headcount
node = headcount.blocking.Node(cluster="test", seeds=["{observer.address}"])
if {options == "--preload"}:
    node.start(serving="not_serving")
def post_worker_init(worker):
    node.start()
def app(environ, start_response):
    start_response("200 OK", [])
    return [node.name.encode()]
""")
    address = free_address()
    command = f"-m gunicorn {options} --no-control-socket --workers 2 --bind {address} --config python:shop shop:app"
    server = python(*command.split(), PYTHONPATH=str(tmp_path))
    until_blocking(lambda: len(observer.members.serving()) == 3)
    workers = [member.name for member in observer.members.others() if member.is_serving]
    assert http(f"http://{address}").text in workers
    server.terminate()
    assert server.wait() == 0
    until_blocking(lambda: not observer.members.others())
    assert [observer.members[name].status for name in workers] == ["left", "left"]
    assert "Traceback" not in server.log()


def test_eventlet_is_refused_with_a_reason(monkeypatch):
    monkeypatch.delattr("select.poll")  # As eventlet.monkey_patch() does.
    with pytest.raises(headcount.HeadcountError, match="eventlet"):
        headcount.blocking.Node(cluster="demo").start()


def test_the_log_goes_on_after_a_filter_has_raised(script):
    subject = script("""
        import logging
        logging.basicConfig(level=logging.INFO, stream=sys.stdout)
        errors = [ValueError("first"), TimeoutError("second"), EOFError("third")]
        def broken(record):
            if errors:
                raise errors.pop()
            return True
        logging.getLogger("headcount").addFilter(broken)
        with headcount.blocking.Node(**OPTIONS) as node:
            node.wait_for(2)
            while errors:
                headcount.blocking.Node(cluster="other").start().close()
            headcount.blocking.Node(cluster="other").start()
            input()
    """)
    subject.expect("INFO:headcount:")
    until_blocking(lambda: all(word in subject.log() for word in ["first", "second", "third"]))
