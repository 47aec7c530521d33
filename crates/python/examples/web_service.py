"""A FastAPI service whose workers know each other, and that drains before it stops.

export HEADCOUNT_TICKET=$(python -m headcount ticket --cluster web --seed 127.0.0.1:7946)
URL=http://127.0.0.1:8001 uvicorn web_service:app --port 8001 --workers 3
URL=http://127.0.0.1:8002 uvicorn web_service:app --port 8002 --workers 3
curl --noproxy '*' http://127.0.0.1:8001/workers
"""

import os

from fastapi import FastAPI

import headcount
from headcount.fastapi import CurrentNode, lifespan, router

app = FastAPI(
    lifespan=lifespan(
        headcount.Node(ticket=os.environ["HEADCOUNT_TICKET"], tags={"role": "web", "url": os.environ["URL"]})
    )
)
app.include_router(router)


@app.get("/workers")
async def workers(node: CurrentNode) -> dict[str, str]:
    return {member.name: member.tags["url"] for member in node.members.serving(role="web")}
