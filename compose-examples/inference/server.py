"""An HTTP service that tells the type of a file from its content."""

import asyncio
import socket
from collections.abc import AsyncIterator

from aiohttp import web
from batching import Batcher
from model import Model

FILE_MAX_BYTES = 1 << 20


class Service:
    def __init__(self) -> None:
        self.batcher: Batcher | None = None

    async def load(self) -> None:
        """Loads the model in the background, and then serves batches."""
        model = await asyncio.to_thread(Model)
        self.batcher = Batcher(model.predict)
        print(f"loaded the model {model.name}")
        await self.batcher.run()

    async def lifetime(self, _: web.Application) -> AsyncIterator[None]:
        task = asyncio.create_task(self.load())
        task.add_done_callback(exit_on_failure)
        yield
        task.cancel()

    def loaded(self) -> Batcher:
        if self.batcher is None:
            raise web.HTTPServiceUnavailable(text="the model is loading\n")
        return self.batcher

    async def ready(self, _: web.Request) -> web.Response:
        self.loaded()
        return web.Response(text="ready\n")

    async def identify(self, request: web.Request) -> web.Response:
        try:
            answer = await self.loaded().submit(await request.read())
        except asyncio.QueueFull:
            raise web.HTTPTooManyRequests(text="too many requests are waiting\n") from None
        return web.json_response({**answer, "replica": socket.gethostname()})


def exit_on_failure(task: asyncio.Task[None]) -> None:
    """Ends the program if the model fails, so that muster restarts the replica or rolls the update back."""
    if not task.cancelled():
        raise SystemExit(f"the model failed: {task.exception()!r}")


def main() -> None:
    service = Service()
    app = web.Application(client_max_size=FILE_MAX_BYTES)
    app.cleanup_ctx.append(service.lifetime)
    app.router.add_get("/ready", service.ready)
    app.router.add_post("/identify", service.identify)
    # On SIGTERM, this answers the requests in progress before it returns.
    web.run_app(app, port=8000, access_log=None)


if __name__ == "__main__":
    main()
