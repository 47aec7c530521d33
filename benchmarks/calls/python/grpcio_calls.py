"""An asyncio server or client of grpcio with default settings. Messages are bytes, so protobuf costs nothing."""

import asyncio

import grpc
import load


async def echo(body: bytes, context: object) -> bytes:
    return body


async def run_server() -> None:
    methods = {"Echo": grpc.unary_unary_rpc_method_handler(echo)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("calls.Echo", methods)])
    if load.SECRETS:
        identity = ((load.SECRETS / "key.pem").read_bytes(), (load.SECRETS / "cert.pem").read_bytes())
        server.add_secure_port(load.SERVER, grpc.ssl_server_credentials([identity]))
    else:
        server.add_insecure_port(load.SERVER)
    await server.start()
    await load.serve()
    await server.stop(None)


async def run_client() -> None:
    if load.SECRETS:
        credentials = grpc.ssl_channel_credentials((load.SECRETS / "cert.pem").read_bytes())
        channel = grpc.aio.secure_channel(load.SERVER, credentials, [("grpc.ssl_target_name_override", "server")])
    else:
        channel = grpc.aio.insecure_channel(load.SERVER)
    async with channel:
        await load.run(channel.unary_unary("/calls.Echo/Echo"))


asyncio.run(run_server() if load.IS_SERVER else run_client())
