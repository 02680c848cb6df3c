"""Servers and clients of streams.rs: `serve`, and `check HTTP_PORT HTTPS_PORT QUIET_SECONDS SERVER_PID`.

Each stream gets a message at once and another after the quiet time, and then stays open until its server is killed.
"""

import asyncio
import json
import os
import signal
import socket
import ssl
import sys
from pathlib import Path

import grpc
import httpx
import uvicorn
import websockets
from httpx_sse import aconnect_sse
from sse_starlette import EventSourceResponse
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route, WebSocketRoute

# The default of ASP.NET. grpcio has no limit.
STREAMS_MAX = 100
TIMEOUT = 120


async def messages(quiet):
    yield "first"
    await asyncio.sleep(float(quiet))
    yield "second"
    await asyncio.Future()


async def rpc(quiet, _context):
    async for message in messages(quiet):
        yield message.encode()


async def web_socket(client):
    await client.accept()
    async for message in messages(await client.receive_text()):
        await client.send_text(message)


async def serve():
    server = grpc.aio.server(options=[("grpc.max_concurrent_streams", STREAMS_MAX)])
    methods = {"Watch": grpc.unary_stream_rpc_method_handler(rpc)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(it, methods) for it in ("Plain", "Secure")])
    keys = grpc.ssl_server_credentials([(Path("site.key").read_bytes(), Path("site.pem").read_bytes())])
    listener = socket.create_server(("127.0.0.1", 0))
    ports = [server.add_insecure_port("127.0.0.1:0"), server.add_secure_port("127.0.0.1:0", keys)]
    await server.start()
    routes = [
        WebSocketRoute("/socket", web_socket),
        Route("/events", lambda request: EventSourceResponse(messages(request.query_params["quiet"]))),
        Route("/Web/Call", lambda _: PlainTextResponse("grpc-web"), methods=["POST"]),
    ]
    web = uvicorn.Server(uvicorn.Config(Starlette(routes=routes), log_level="warning"))
    print(json.dumps([*ports, listener.getsockname()[1]]), flush=True)
    await asyncio.wait(
        [asyncio.create_task(web.serve([listener])), asyncio.create_task(asyncio.to_thread(sys.stdin.read))],
        return_when=asyncio.FIRST_COMPLETED,
    )
    os._exit(0)


async def check(http, https, quiet, server):
    tls = ssl.create_default_context(cafile="site.pem")
    trust = grpc.ssl_channel_credentials(Path("site.pem").read_bytes())
    secure = grpc.aio.secure_channel(f"127.0.0.1:{https}", trust, [("grpc.ssl_target_name_override", "a.test")])
    plain = grpc.aio.insecure_channel(f"127.0.0.1:{http}", [("grpc.default_authority", "b.test")])
    # The default timeout of httpx is shorter than the pings of sse-starlette.
    client = httpx.AsyncClient(verify=tls, base_url=f"https://127.0.0.1:{https}", timeout=None, trust_env=False)
    site = {"extensions": {"sni_hostname": "a.test"}}

    async def calls(channel, service):
        async for message in channel.unary_stream(f"/{service}/Watch")(quiet.encode()):
            yield message.decode()

    async def frames(url, port, **options):
        async with websockets.connect(url, host="127.0.0.1", port=int(port), proxy=None, **options) as connection:
            await connection.send(quiet)
            async for message in connection:
                yield message

    async def events():
        async with aconnect_sse(client, "GET", f"/events?quiet={quiet}", headers={"host": "a.test"}, **site) as source:
            async for event in source.aiter_sse():
                yield event.data

    headers = {"host": "a.test", "content-type": "application/grpc-web+proto"}
    assert (await client.post("/Web/Call", headers=headers, content=bytes(5), **site)).text == "grpc-web"
    streams = [
        *(calls(secure, "Plain") for _ in range(STREAMS_MAX + 20)),
        calls(secure, "Secure"),
        calls(plain, "Plain"),
        frames("wss://a.test/socket", https, ssl=tls),
        frames("ws://b.test/socket", http),
        events(),
    ]
    for expected in ("first", "second"):
        assert set(await asyncio.gather(*map(anext, streams))) == {expected}
    os.kill(int(server), signal.SIGKILL)
    for end in await asyncio.gather(*map(anext, streams), return_exceptions=True):
        assert isinstance(end, grpc.RpcError | websockets.ConnectionClosedError | httpx.TransportError), repr(end)


if sys.argv[1] == "serve":
    asyncio.run(serve())
else:
    asyncio.run(asyncio.wait_for(check(*sys.argv[2:]), float(sys.argv[4]) + TIMEOUT))
