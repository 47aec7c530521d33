"""A FastAPI service whose workers know each other, and that drains before it stops.

export HEADCOUNT_TICKET=$(python -m headcount ticket --cluster web --seed 127.0.0.1:7946)
URL=http://127.0.0.1:8001 uvicorn web_service:app --port 8001 --workers 3
URL=http://127.0.0.1:8002 uvicorn web_service:app --port 8002 --workers 3
curl --noproxy '*' http://127.0.0.1:8001/workers

On several hosts, make the seed one DNS name that lists all instances, also those that are not ready. An instance that
finds only itself there starts a cluster.
"""

import os

from fastapi import FastAPI

import headcount
from headcount.fastapi import CurrentNode, lifespan, router

tags = {"role": "web", "url": os.environ["URL"]}
app = FastAPI(lifespan=lifespan(headcount.Node(ticket=os.environ["HEADCOUNT_TICKET"], bootstrap_expect=1, tags=tags)))
app.include_router(router)  # GET /ready: 200 while this worker has joined, has the cluster's data, and serves


@app.get("/workers")
async def workers(node: CurrentNode) -> dict[str, str]:
    return {member.name: member.tags["url"] for member in node.members.serving(role="web")}
