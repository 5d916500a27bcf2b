"""The warehouse's robot. The cluster sends it every message of `orders.*`, and retries until it gets a 2xx."""

import os

from fastapi import APIRouter, HTTPException, Request
from standardwebhooks import Webhook, WebhookVerificationError

from . import orders
from .database import Database

router = APIRouter()
webhook = Webhook(os.environ["HOOK_SECRET"])


@router.post("/hooks/orders", status_code=204)
async def pack(request: Request, db: Database) -> None:
    try:
        body = webhook.verify(await request.body(), dict(request.headers))
    except (WebhookVerificationError, ValueError):
        raise HTTPException(401, "The signature is not valid.") from None

    for item in body["items"]:
        if item["type"] == "gap":
            # Messages expired while this route was down, but the database knows what is left to do.
            for order in await orders.unpacked(db):
                await orders.advance(db, order.id, "packed")
        elif item.get("event") == "placed":
            await orders.advance(db, item["data"]["order"], "packed")
