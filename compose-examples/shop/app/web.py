"""The shop's HTTP API. Products come from the database through the cache. Orders go to the queue."""

import json
import os
from collections.abc import AsyncIterator

import asyncpg
from aiohttp import web
from redis.asyncio import BlockingConnectionPool, Redis

CACHE_S = 30
# PostgreSQL accepts 100 connections, for all replicas and workers together.
DB_CONNECTIONS = 4

DB = web.AppKey("db", asyncpg.Pool)
cache = Redis(connection_pool=BlockingConnectionPool(host="cache"))
queue = Redis(connection_pool=BlockingConnectionPool(host="queue"))


async def find_product(request: web.Request) -> bytes:
    """Returns the product in the request's path as JSON."""
    number = int(request.match_info["id"])
    key = f"product:{number}"
    found: bytes | None = await cache.get(key)
    if found is None:
        row = await request.app[DB].fetchrow("SELECT id, name, cents FROM products WHERE id = $1", number)
        if row is None:
            raise web.HTTPNotFound(text=f"no product {number}\n")
        found = json.dumps(dict(row)).encode()
        await cache.set(key, found, ex=CACHE_S)
    return found


async def show(request: web.Request) -> web.Response:
    return web.Response(body=await find_product(request), content_type="application/json")


async def order(request: web.Request) -> web.Response:
    product = json.loads(await find_product(request))
    number = await queue.xadd("orders", {"product": product["id"], "cents": product["cents"]})
    return web.json_response({"order": number.decode()}, status=202)


async def sales(request: web.Request) -> web.Response:
    waiting = await queue.xlen("orders")
    row = await request.app[DB].fetchrow("SELECT count(*) AS orders, coalesce(sum(cents), 0) AS cents FROM orders")
    return web.json_response({**row, "waiting": waiting})


async def ready(_: web.Request) -> web.Response:
    return web.Response(text="ready\n")


async def database(app: web.Application) -> AsyncIterator[None]:
    async with asyncpg.create_pool(os.environ["DATABASE_URL"], min_size=1, max_size=DB_CONNECTIONS) as app[DB]:
        yield


def main() -> None:
    app = web.Application()
    app.cleanup_ctx.append(database)
    app.router.add_get(r"/products/{id:\d{1,9}}", show)
    app.router.add_post(r"/products/{id:\d{1,9}}/orders", order)
    app.router.add_get("/sales", sales)
    app.router.add_get("/ready", ready)
    web.run_app(app, port=8080, access_log=None)


if __name__ == "__main__":
    main()
