"""A node in each worker of a FastAPI application.

app = FastAPI(lifespan=lifespan(headcount.Node(ticket=ticket, bootstrap_expect=1, tags={"url": url})))
app.include_router(router)  # GET /ready

@app.get("/peers")
async def peers(node: CurrentNode) -> list[str]:
    return [member.name for member in node.members.serving()]
"""

import asyncio
import signal
import threading
from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from types import FrameType
from typing import Annotated, TypeAlias

from fastapi import APIRouter, Depends, FastAPI, Response
from fastapi.requests import HTTPConnection

from ._members import Serving
from ._node import Node
from .errors import NotRunningError

__all__ = ["CurrentNode", "get_node", "lifespan", "router", "serving"]

# A server listens only after the lifespan has started, and ASGI has no event for that.
_LISTEN_DELAY_S = 0.2

_NODE_ATTRIBUTE = "_headcount_node"


def lifespan(node: Node, *, drain: float = 2.0) -> Callable[[FastAPI], AbstractAsyncContextManager[None]]:
    """Return a lifespan that consists of `serving`."""
    return lambda app: serving(app, node, drain=drain)


@asynccontextmanager
async def serving(app: FastAPI, node: Node, *, drain: float = 2.0) -> AsyncGenerator[None, None]:
    """Let the node serve while the application does. In a lifespan of your own, make this the innermost block.

    It starts and closes the node, unless that runs already. On SIGTERM the jobs of `Node.run_jobs` end, with their
    grace. Then the node shows as draining for `drain` seconds before uvicorn learns of the signal, so that peers and
    balancers stop sending while the port is still open.
    This needs uvicorn, alone or as gunicorn's worker class. Other servers and Ctrl-C do not wait, but the node still
    leaves gracefully.

    Give the lifespan to the outermost application. `CurrentNode` then also works in mounted applications.
    """
    async with AsyncExitStack() as stack:
        if not node.is_running:
            await node.start(serving=Serving.STARTING)
            stack.push_async_callback(node.close)
        app.state.headcount = node
        # A request to a mounted application names only that application, but it keeps the outermost router.
        setattr(app.router, _NODE_ATTRIBUTE, node)
        stack.push_async_callback(_announce, node, Serving.DRAINING)
        stop_server = signal.getsignal(signal.SIGTERM)
        if callable(stop_server) and threading.current_thread() is threading.main_thread():
            loop, terminated = asyncio.get_running_loop(), asyncio.Event()
            signal.signal(signal.SIGTERM, lambda *_: loop.call_soon_threadsafe(terminated.set))
            stack.callback(signal.signal, signal.SIGTERM, stop_server)
            stack.callback(loop.create_task(_serve_until(terminated, node, drain, stop_server)).cancel)
        else:
            await node.set_serving(Serving.SERVING)
        yield


async def _serve_until(
    terminated: asyncio.Event, node: Node, drain: float, stop_server: Callable[[int, FrameType | None], object]
) -> None:
    await asyncio.sleep(_LISTEN_DELAY_S)
    await _announce(node, Serving.SERVING)
    await terminated.wait()
    await node._stop_jobs()
    await _announce(node, Serving.DRAINING)
    await asyncio.sleep(drain)
    stop_server(signal.SIGTERM, None)


async def _announce(node: Node, state: Serving) -> None:
    # The server must stop even if the application has closed its node.
    with suppress(NotRunningError):
        await node.set_serving(state)


async def get_node(connection: HTTPConnection) -> Node:
    """The dependency behind `CurrentNode`, for requests and WebSockets, also in mounted applications."""
    node: Node | None = getattr(connection.app.state, "headcount", None)
    node = node or getattr(connection.scope.get("router"), _NODE_ATTRIBUTE, None)
    if node is None:
        raise NotRunningError(
            "this application has no node; pass lifespan=headcount.fastapi.lifespan(node) to FastAPI, "
            "and enter a TestClient with `with`"
        )
    return node


CurrentNode: TypeAlias = Annotated[Node, Depends(get_node)]
"""The type of a parameter that gets the node of this worker."""

router = APIRouter()
"""Has `GET /ready`, for readiness probes."""


@router.get("/ready", responses={503: {"description": "Send this worker no requests."}})
async def ready(node: CurrentNode, response: Response) -> dict[str, str]:
    """Answers 200 while this worker is part of its cluster, has the cluster's data and serves, and 503 otherwise."""
    own = node.own if node.is_ready else None
    state: str = own.serving if own else "not_joined"
    if state == Serving.SERVING and not node.is_ready_with_data:
        state = "synchronizing"
    response.status_code = 200 if state == Serving.SERVING else 503
    return {"state": state}
