"""The pages of the shop and of the warehouse, and the tokens with which they subscribe."""

import os
import uuid
from typing import Annotated, Literal

from fanfare_client import grant
from fastapi import Depends, FastAPI, Form, HTTPException, Path, Request, Response
from fastapi.responses import FileResponse, PlainTextResponse
from fastapi.staticfiles import StaticFiles
from fastapi.templating import Jinja2Templates
from starlette.middleware.sessions import SessionMiddleware

from . import orders, webhook
from .database import Database, lifespan

SECRET = os.environ["FANFARE_AUTH__SECRET"]
PRODUCTS = {
    "Morning blend": "Hazelnut and cocoa",
    "Highland filter": "Jasmine and peach",
    "Night decaf": "Caramel and fig",
}

app = FastAPI(lifespan=lifespan)
app.add_middleware(SessionMiddleware, secret_key=os.environ["SESSION_SECRET"], session_cookie="shop")
app.include_router(webhook.router)
app.mount("/static", StaticFiles(directory="app/static"))
app.mount("/fanfare", StaticFiles(directory="vendor/js"))
templates = Jinja2Templates("app/templates")
templates.env.globals.update(nodes=os.environ["NODES"], states=orders.STATES, products=PRODUCTS)


def current_customer(request: Request) -> str:
    """Makes each browser a customer. Replace this with your login."""
    if "customer" not in request.session:
        request.session["customer"] = uuid.uuid4().hex
    return str(request.session["customer"])


def current_staff() -> str:
    """Lets everybody into the warehouse. Replace this with a check of your own."""
    return "staff"


Customer = Annotated[str, Depends(current_customer)]
Staff = Annotated[str, Depends(current_staff)]


@app.get("/")
async def shop(request: Request, customer: Customer, db: Database) -> Response:
    context = {"topic": orders.topic_of(customer), "orders": await orders.of_customer(db, customer)}
    return templates.TemplateResponse(request, "shop.html", context)


@app.get("/token")
async def customer_token(customer: Customer) -> Response:
    return PlainTextResponse(grant(SECRET, customer, {"subscribe": [orders.topic_of(customer)]}))


@app.post("/orders", status_code=204)
async def place(product: Annotated[str, Form()], customer: Customer, db: Database) -> None:
    if product not in PRODUCTS:
        raise HTTPException(422, "There is no such product.")
    await orders.place(db, customer, product)


@app.get("/warehouse")
async def warehouse(request: Request, _: Staff, db: Database) -> Response:
    context = {"topic": "orders.*", "orders": await orders.undelivered(db)}
    return templates.TemplateResponse(request, "warehouse.html", context)


@app.get("/warehouse/token")
async def staff_token(staff: Staff) -> Response:
    return PlainTextResponse(grant(SECRET, staff, {"subscribe": ["orders.*"]}))


@app.post("/warehouse/{order_id}/{state}", status_code=204)
async def advance(
    order_id: Annotated[int, Path(gt=0, lt=2**63)], state: Literal["shipped", "delivered"], _: Staff, db: Database
) -> None:
    await orders.advance(db, order_id, state)


@app.get("/fanfare-sw.js")
async def service_worker() -> Response:
    return FileResponse("vendor/js/push-worker.js")
