"""One task for each owned key."""

import asyncio
import functools
import sys
import time
from contextlib import nullcontext, suppress

import pytest
import uvloop

import headcount
from headcount.testing import Cluster
from support import until

KEYS = sorted(f"job-{number}" for number in range(100))
# Longer than the timeout of a test.
FOREVER = 3600


@pytest.fixture
async def node():
    async with Cluster(1) as cluster:
        yield cluster["n0"]


async def idle(job):
    await job.stopping()


class Stubborn:
    """Work that ignores `stopping`, and ends its cleanup only when the test lets it."""

    def __init__(self):
        self.steps = []
        self.jobs = []
        self.may_end = asyncio.Event()

    async def __call__(self, job):
        self.steps.append("start")
        self.jobs.append(job)
        try:
            await asyncio.Event().wait()
        finally:
            self.steps.append("cancelled")
            await self.may_end.wait()
            self.steps.append("end")


async def replace_keys(jobs, keys, marker):
    """Returns when the runner has acted on the new keys. It starts the jobs in the order of their keys."""
    jobs.set_keys([*keys, marker])
    await until(lambda: marker in jobs.running())


@pytest.mark.parametrize("ignores_notice", [False, True])
async def test_the_next_owner_starts_after_the_cleanup_and_has_its_write(ignores_notice):
    async with Cluster(2) as cluster:
        seen = []

        async def work(node, job):
            positions = node.store.map("positions")
            seen.append((node.name, positions.get(job.key)))
            try:
                await (asyncio.Event().wait() if ignores_notice else job.stopping())
            finally:
                await asyncio.sleep(0.2)
                positions[job.key] = node.name

        first, second = cluster["n0"], cluster["n1"]
        await second.set_serving("starting")
        async with (
            first.run_jobs(["job"], functools.partial(work, first), tags={}, grace=0.5),
            second.run_jobs(["job"], functools.partial(work, second), tags={}, grace=0.5),
        ):
            await until(lambda: seen)
            await first.set_serving("draining")
            await second.set_serving("serving")
            await until(lambda: len(seen) == 2)
            assert seen == [("n0", None), ("n1", b"n0")]


async def test_the_jobs_follow_the_tagged_members():
    tags = {"role": "worker"}
    async with Cluster(2) as cluster:
        node = cluster["n0"]
        await node.set_tags(tags)
        async with node.run_jobs(KEYS, idle, tags=tags) as jobs:
            await until(lambda: jobs.running() == KEYS)
            await cluster["n1"].set_tags(tags)
            async with cluster["n1"].run_jobs(iter(KEYS), idle, tags=tags) as others:
                await until(lambda: others.running() and sorted(jobs.running() + others.running()) == KEYS)
                assert jobs.running() == [key for key in KEYS if node.owns(key, **tags)] != []
            await cluster["n1"].close()
            await until(lambda: jobs.running() == KEYS)
        assert jobs.running() == []


async def test_a_node_that_is_cut_off_runs_jobs_only_if_it_goes_on_alone_and_needs_no_quorum():
    async with Cluster(3, voters=["n0", "n1", "n2"]) as cluster:
        run = functools.partial(cluster["n0"].run_jobs, KEYS, idle, tags={})
        async with (
            run() as stopping,
            run(go_on_alone_after=0) as going_on,
            run(go_on_alone_after=0, require_quorum=True) as with_quorum,
        ):
            await until(lambda: stopping.running() and with_quorum.running())
            cluster.cut(["n0"])
            await until(lambda: (stopping.running(), going_on.running(), with_quorum.running()) == ([], KEYS, []))


async def test_a_job_starts_again_however_it_ends(node, caplog):
    endings = [ValueError("no database"), asyncio.CancelledError(), None]

    async def work(job):
        if not endings:
            await job.stopping()
        elif error := endings.pop(0):
            raise error

    async with node.run_jobs(["mail"], work, tags={}) as jobs:
        await until(lambda: not endings and jobs.running())
    (failure,) = [record for record in caplog.records if record.exc_info]
    assert (failure.name, failure.getMessage()) == ("headcount", "the job mail failed")
    assert "raise error" in caplog.text and "ValueError: no database" in caplog.text
    await until(lambda: "has failed: ValueError" in caplog.text)


@pytest.mark.parametrize("drains", [False, True])
async def test_a_job_is_asked_to_stop_if_its_key_moves_and_cancelled_if_it_is_removed(node, drains):
    endings = []

    async def work(job):
        try:
            await job.stopping()
            endings.append("asked")
        except asyncio.CancelledError:
            endings.append("cancelled")
            raise

    async with node.run_jobs(KEYS, work, tags={}) as jobs:
        await until(lambda: jobs.running() == KEYS)
        if drains:
            await node.set_serving("draining")
        else:
            jobs.set_keys([])
        await until(lambda: not jobs.running())
    assert endings == ["asked" if drains else "cancelled"] * len(KEYS)


async def test_a_successor_waits_for_the_cancelled_task(node):
    mail = Stubborn()

    async def work(job):
        await (mail if job.key == "mail" else idle)(job)

    async with node.run_jobs(["mail"], work, tags={}, grace=0) as jobs:
        await until(jobs.running)
        # The first successor is itself cancelled while it waits.
        for number in range(2):
            await replace_keys(jobs, [], f"without-{number}")
            await replace_keys(jobs, ["mail"], f"with-{number}")
        steps, running = list(mail.steps), jobs.running()
        mail.may_end.set()
        assert steps == ["start", "cancelled"] and "mail" in running
        await until(lambda: len(mail.steps) > 3)
        assert mail.steps == ["start", "cancelled", "end", "start"]
        assert [job.is_stopping for job in mail.jobs] == [True, False]


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
@pytest.mark.parametrize("error", [None, KeyError, TimeoutError])
def test_the_jobs_get_their_grace_however_the_block_ends(run, error):
    steps = []

    async def work(job):
        steps.append(job.is_stopping)
        await job.stopping()
        await asyncio.sleep(0.01)
        steps.append(job.is_stopping)

    async def block(node):
        async with asyncio.timeout(None) as limit, node.run_jobs(["mail"], work, tags={}, grace=FOREVER) as jobs:
            await until(jobs.running)
            if error is TimeoutError:
                limit.reschedule(0)
                await asyncio.Event().wait()
            if error:
                raise error

    async def main():
        async with Cluster(1) as cluster:
            with pytest.raises(error) if error else nullcontext():
                await block(cluster["n0"])
            assert steps == [False, True]
            assert asyncio.all_tasks() == {asyncio.current_task()}

    run(main())


async def test_no_job_starts_after_the_block(node):
    started = []

    async def work(job):
        started.append(job.key)

    for _ in range(10):
        async with node.run_jobs(KEYS, work, tags={}):
            # Blocks the event loop while the runner hands over the jobs.
            time.sleep(0.03)
    assert started == []


@pytest.mark.parametrize("cancellations", [0, 2])
async def test_the_exit_waits_for_a_job_that_is_cancelled_when_the_grace_ends_or_is_cut_short(node, cancellations):
    work = Stubborn()

    async def block():
        async with node.run_jobs(["mail"], work, tags={}, grace=FOREVER if cancellations else 0.01) as jobs:
            await until(jobs.running)

    task = asyncio.create_task(block())
    task.add_done_callback(lambda _: work.steps.append("exit"))
    await until(lambda: work.jobs and work.jobs[0].is_stopping)
    for _ in range(cancellations):
        task.cancel()
        await until(lambda: "cancelled" in work.steps)
    await until(lambda: "cancelled" in work.steps)
    await asyncio.wait([task], timeout=0.05)
    work.may_end.set()
    await asyncio.wait([task])
    assert work.steps == ["start", "cancelled", "end", "exit"]
    assert task.cancelled() if cancellations else task.result() is None


@pytest.mark.parametrize("body_waits", [True, False])
async def test_the_block_raises_if_the_node_stops(body_waits):
    work = Stubborn()
    work.may_end.set()
    async with Cluster(1) as cluster:
        with pytest.raises(headcount.NotRunningError, match="the node has stopped"):
            async with cluster["n0"].run_jobs(["mail"], work, tags={}, grace=FOREVER) as jobs:
                await until(jobs.running)
                cluster.kill("n0")
                if body_waits:
                    await asyncio.Event().wait()
        assert work.steps == ["start", "cancelled", "end"]
        assert asyncio.current_task().cancelling() == 0


async def test_the_block_raises_if_the_application_cancels_all_other_tasks(node):
    earlier = asyncio.all_tasks()
    with pytest.raises(headcount.NotRunningError, match="cancelled"):
        async with node.run_jobs(["mail"], idle, tags={}) as jobs:
            await until(jobs.running)
            for task in asyncio.all_tasks() - earlier:
                task.cancel()
            await asyncio.Event().wait()


async def test_wrong_arguments_are_refused(node):
    wrong = [("keys", keys) for keys in ["mail", b"mail", b"", [b"mail"], [7], None]]
    wrong += [("work", work) for work in [print, lambda job: None, Stubborn, None]]
    wrong += [("tags", None), ("tags", "worker"), ("grace", -1), ("go_on_alone_after", -1)]
    for name, value in wrong:
        with pytest.raises(headcount.ConfigError, match=f"^{name}: "):
            async with node.run_jobs(**{"keys": [], "work": idle, "tags": {}, name: value}):
                pytest.fail(f"{name}={value!r} is accepted")
    async with node.run_jobs([], functools.partial(Stubborn().__call__), tags={}) as jobs:
        with pytest.raises(headcount.ConfigError, match=r"^keys: "):
            jobs.set_keys("mail")


def test_a_forked_child_leaves_the_block_and_the_jobs_of_its_parent_alone(script):
    subject = script("""
        async def main():
            started = asyncio.Queue()

            async def work(job):
                started.put_nowait(job)
                await job.stopping()

            async with headcount.Node(cluster="jobs") as node, node.run_jobs(["mail"], work, tags={}) as jobs:
                job = await started.get()
                if os.fork() == 0:
                    try:
                        jobs.set_keys([])
                    except headcount.ForkedError:
                        sys.exit(7)
                print("child:", os.waitstatus_to_exitcode(os.wait()[1]))
                jobs.set_keys(["mail", "reports"])
                print("parent:", (await started.get()).key, job.is_stopping)

        async def exit_at_once():
            # The child must not close the event loop, which shares its selector with the parent's.
            try:
                await main()
            except SystemExit as exit:
                os._exit(exit.code)

        asyncio.run(exit_at_once())
    """)
    assert (subject.expect("child:"), subject.expect("parent:")) == ("child: 7", "parent: reports False")
    assert subject.wait() == 0


async def test_a_job_that_has_lost_its_cancellation_is_reported_and_cancelled_again_under_3_11(node, caplog):
    may_end = asyncio.Event()

    async def work(job):
        with suppress(asyncio.CancelledError):
            await asyncio.Future()
        await may_end.wait()

    async with node.run_jobs(["job"], work, tags={}, grace=0) as jobs:
        await until(jobs.running)
        jobs.set_keys([])
        try:
            await until(lambda: "the job job still runs 1 s after its cancellation" in caplog.text)
            await asyncio.sleep(0.1)
            assert jobs.running() == ([] if sys.version_info < (3, 12) else ["job"])
        finally:
            may_end.set()


async def test_the_jobs_follow_a_shared_map(node):
    steps, feeds = [], node.store.map("feeds")

    async def work(job):
        steps.append((job.key, job.value))
        await job.stopping()
        await asyncio.sleep(0.01)
        steps.append("committed")

    feeds["news"] = "old"
    async with node.run_jobs(feeds, work, tags={}, grace=FOREVER) as jobs:
        await until(lambda: steps)
        feeds["news"] = "new"
        await until(lambda: len(steps) == 3)
        del feeds["news"]
        await until(lambda: not jobs.running())
        with pytest.raises(headcount.ConfigError, match="shared map"):
            jobs.set_keys(["other"])
    assert steps == [("news", b"old"), "committed", ("news", b"new")]


async def test_a_job_whose_wait_for_always_has_its_result_ends_with_its_key(node):
    may_end = False

    async def work(job):
        queue = asyncio.Queue()
        while not may_end:
            queue.put_nowait(1)
            await asyncio.wait_for(queue.get(), 5)
            # From 3.12 on, `wait_for` does not yield if it has its result, so this loop would block the event loop.
            if sys.version_info >= (3, 12):
                await asyncio.sleep(0)

    async with node.run_jobs(["job"], work, tags={}, grace=0) as jobs:
        await until(jobs.running)
        jobs.set_keys([])
        try:
            await until(lambda: not jobs.running())
        finally:
            may_end = True


async def test_the_errors_of_a_task_group_do_not_cancel_its_job(node):
    runs = []

    async def fail():
        raise ConnectionError

    async def work(job):
        runs.append(0)
        try:
            while runs[-1] < 10:
                with suppress(ExceptionGroup):
                    async with asyncio.TaskGroup() as group:
                        group.create_task(fail())
                await asyncio.sleep(0)
                runs[-1] += 1
        except asyncio.CancelledError:
            runs.append(10)
            raise
        await job.stopping()

    async with node.run_jobs(["job"], work, tags={}):
        await until(lambda: 10 in runs)
    assert runs == [10]


async def test_the_map_of_a_stopped_node_is_refused(node):
    async def work(job):
        await job.stopping()

    async with headcount.Node(cluster="other", name="other", bind="127.0.0.1:0") as other:
        outdated = other.store.map("work")
    with pytest.raises(headcount.NotRunningError):
        async with node.run_jobs(outdated, work, tags={}):
            pass


async def test_jobs_take_requests_only_while_the_node_serves(start):
    async def work(job):
        await job.stopping()

    node = await start("a")
    async with node.run_jobs(["mail"], work, tags={}) as jobs:
        await until(lambda: jobs.takes_requests)
        await node.set_serving("draining")
        assert not jobs.takes_requests
