"""`python grpc_app.py PORT`: gRPC over h2c, with the method /test/Echo."""

import asyncio
import sys

from grpclib.const import Cardinality, Handler
from grpclib.encoding.base import CodecBase
from grpclib.server import Server


class Bytes(CodecBase):
    __content_subtype__ = "proto"

    def encode(self, message, _):
        return message

    decode = encode


class Echo:
    def __mapping__(self):
        return {"/test/Echo": Handler(self.echo, Cardinality.STREAM_STREAM, bytes, bytes)}

    async def echo(self, stream):
        async for message in stream:
            await stream.send_message(message)


async def main():
    server = Server([Echo()], codec=Bytes())
    await server.start("0.0.0.0", int(sys.argv[1]))
    await server.wait_closed()


if __name__ == "__main__":
    asyncio.run(main())
