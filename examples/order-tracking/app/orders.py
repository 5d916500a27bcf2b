"""Orders in PostgreSQL. Each change and its message are committed together, so neither exists without the other."""

from dataclasses import dataclass
from typing import Literal

from fanfare_client import segment
from psycopg import AsyncConnection
from psycopg.rows import class_row
from psycopg.types.json import Json

State = Literal["placed", "packed", "shipped", "delivered"]
STATES: list[State] = ["placed", "packed", "shipped", "delivered"]
NEWS: dict[State, str] = {"packed": "is packed", "shipped": "is on its way", "delivered": "has arrived"}


@dataclass
class Order:
    id: int
    customer: str
    product: str
    state: State


def topic_of(customer: str) -> str:
    return f"orders.{segment(customer)}"


async def announce(db: AsyncConnection, order: Order) -> None:
    """Adds a message to the caller's transaction. The cluster publishes it once that has committed."""
    data: dict[str, object] = {"order": order.id}
    if news := NEWS.get(order.state):
        data["notification"] = {"title": f"Order {order.id} {news}", "body": order.product, "tag": str(order.id)}
    await db.execute(
        "INSERT INTO fanfare_outbox (topic, event, data) VALUES (%s, %s, %s)",
        [topic_of(order.customer), order.state, Json(data)],
    )


async def place(db: AsyncConnection, customer: str, product: str) -> None:
    async with db.transaction():
        insert = "INSERT INTO orders (customer, product) VALUES (%s, %s) RETURNING *"
        for order in await query(db, insert, customer, product):
            await announce(db, order)


async def advance(db: AsyncConnection, order_id: int, state: State) -> None:
    """Moves an order to `state` if it is in the one before. A double click or a repeated webhook changes nothing."""
    previous = STATES[STATES.index(state) - 1]
    async with db.transaction():
        update = "UPDATE orders SET state = %s WHERE id = %s AND state = %s RETURNING *"
        for order in await query(db, update, state, order_id, previous):
            await announce(db, order)


async def of_customer(db: AsyncConnection, customer: str) -> list[Order]:
    return await query(db, "SELECT * FROM orders WHERE customer = %s ORDER BY id DESC LIMIT 50", customer)


async def undelivered(db: AsyncConnection) -> list[Order]:
    return await query(db, "SELECT * FROM orders WHERE state <> 'delivered' ORDER BY id LIMIT 50")


async def unpacked(db: AsyncConnection) -> list[Order]:
    return await query(db, "SELECT * FROM orders WHERE state = 'placed' ORDER BY id")


async def query(db: AsyncConnection, statement: str, *values: object) -> list[Order]:
    async with db.cursor(row_factory=class_row(Order)) as cursor:
        await cursor.execute(statement, values)
        return await cursor.fetchall()
