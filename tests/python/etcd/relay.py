"""Passes connections from one local port to another, and delays their bytes: relay.py FROM TO SECONDS."""

import asyncio
import contextlib
import sys

READ_BYTES = 1 << 16


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay: float) -> None:
    later = asyncio.get_running_loop().call_later

    with contextlib.suppress(OSError):
        while data := await reader.read(READ_BYTES):
            later(delay, writer.write, data)
    later(delay, writer.close)


async def relay(port: int, target: int, delay: float) -> None:
    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            answers, requests = await asyncio.open_connection("127.0.0.1", target)
        except OSError:
            writer.close()
        else:
            await asyncio.gather(copy(reader, requests, delay), copy(answers, writer, delay))

    server = await asyncio.start_server(accept, "127.0.0.1", port)
    print("relays", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(relay(int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3])))
