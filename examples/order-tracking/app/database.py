"""The connections to PostgreSQL. A route gets one with a parameter of the type `Database`."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

from fastapi import Depends, FastAPI
from psycopg import AsyncConnection
from psycopg_pool import AsyncConnectionPool

# With autocommit, `db.transaction()` commits at the end of its block, and so before the response.
pool = AsyncConnectionPool(
    os.environ["DATABASE_URL"], open=False, kwargs={"autocommit": True}, check=AsyncConnectionPool.check_connection
)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with pool:
        yield


async def connection() -> AsyncIterator[AsyncConnection]:
    async with pool.connection() as db:
        yield db


Database = Annotated[AsyncConnection, Depends(connection)]
