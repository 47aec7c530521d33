"""Runs an unchanged example for life_cycle.py, with a probe in each process.

An observing member would change what is tested, such as a scale to one. So the probe uses files in $PROBES: it writes
its node's view to PID.json, and forgets the members that the file `forget` names.
"""

import asyncio
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import headcount

PROBES = Path(os.environ["PROBES"])


def probe(find_node: Callable[[], Any], held_keys: Callable[[], list[str]] = list) -> None:
    def report(node: Any) -> None:
        for name in (PROBES / "forget").read_text().split():
            with suppress(headcount.UnknownMemberError, headcount.ConfigError):
                if node.health().missing and (forgetting := node.forget(name)):
                    asyncio.run(forgetting)
        view = {
            "name": node.name,
            "group": os.getpgrp(),
            "serving": [member.name for member in node.members.serving()],
            "doubt": node.doubt,
            "level": node.health().level,
            "missing": node.health().missing,
            "keys": held_keys(),
        }
        draft = PROBES / f"{os.getpid()}.draft"
        draft.write_text(json.dumps(view))
        draft.replace(draft.with_suffix(".json"))

    def run() -> None:
        while True:
            with suppress(headcount.NotRunningError):
                if node := find_node():
                    report(node)
            time.sleep(0.2)

    threading.Thread(target=run, daemon=True).start()


def web_app() -> Any:
    """Return the web service with a route that fails."""
    from web_service import app

    @app.get("/fail")
    async def fail() -> None:
        raise RuntimeError("planted fault")

    probe(lambda: getattr(app.state, "headcount", None))
    return app


def run_cache(zone: str) -> None:
    """Run the sharded cache. Its next hand-over fails if the file `fail-PID` exists."""
    import sharded_cache

    class Cache(sharded_cache.Cache):
        def __init__(self, node: headcount.blocking.Node) -> None:
            super().__init__(node)
            probe(lambda: node, self.replicated_keys)

        def replicated_keys(self) -> list[str]:
            """Leave out a copy that arrived after its key had moved on. The cache keeps it until the next change."""
            assignment = self.node.assignment(**sharded_cache.TAGS)
            return [key for key in list(self.values) if self.node.own in assignment.replicas(key, sharded_cache.COPIES)]

        def hand_over(self, change: headcount.AssignmentChange) -> None:
            if (fault := PROBES / f"fail-{os.getpid()}").exists():
                fault.unlink()
                raise RuntimeError("planted fault")
            super().hand_over(change)

    sharded_cache.Cache = Cache
    with suppress(KeyboardInterrupt):
        sharded_cache.main(zone)


if __name__ == "__main__":
    run_cache(sys.argv[1])
