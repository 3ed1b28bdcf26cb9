"""A slow link to the hosts: a relay on 127.0.0.1 that delays, limits and counts. It needs no root."""

import asyncio
import contextlib
import threading
import time
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

BITS_PER_SECOND = 100e6
DELAY_SECONDS = 0.02
CHUNK_BYTES = 64 << 10
# More than the link carries during its delay, so the queue does not limit it.
CHUNKS_QUEUED = 64


class Link:
    """All connections share the bandwidth, as over one VPN. Each direction has the delay."""

    def __init__(self) -> None:
        self.free_at = {True: 0.0, False: 0.0}
        self.sent_bytes = 0
        self.round_trips = 0

    def reset_counts(self) -> None:
        self.sent_bytes = self.round_trips = 0

    @contextlib.contextmanager
    def relay(self, ports: dict[int, int]) -> Generator[None, None, None]:
        """Forwards each port to another one."""
        is_listening, is_done = threading.Event(), threading.Event()

        async def serve() -> None:
            servers = [await asyncio.start_server(partial(self.forward, port=to), "127.0.0.1", port) for port, to in ports.items()]
            is_listening.set()
            await asyncio.to_thread(is_done.wait)
            for server in servers:
                server.close()

        with ThreadPoolExecutor(1) as pool:
            serving = pool.submit(asyncio.run, serve())
            serving.add_done_callback(lambda _: is_listening.set())
            is_listening.wait()
            try:
                if not serving.done():
                    yield
            finally:
                is_done.set()
            serving.result()

    async def forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, port: int) -> None:
        host_reader, host_writer = await asyncio.open_connection("127.0.0.1", port)
        is_answered = True

        async def carry(source: asyncio.StreamReader, target: asyncio.StreamWriter, is_to_host: bool) -> None:
            nonlocal is_answered
            queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(CHUNKS_QUEUED)

            async def deliver() -> None:
                nonlocal is_answered
                while (item := await queue.get())[1]:
                    await asyncio.sleep(item[0] - time.monotonic())
                    target.write(item[1])
                    is_answered |= not is_to_host
                target.close()

            delivering = asyncio.create_task(deliver())
            with contextlib.suppress(ConnectionError):
                while chunk := await source.read(CHUNK_BYTES):
                    now = time.monotonic()
                    if is_to_host:
                        # During a transfer, the sender does not wait for the answers.
                        self.round_trips += is_answered and queue.empty()
                        self.sent_bytes += len(chunk)
                        is_answered = False
                    self.free_at[is_to_host] = max(self.free_at[is_to_host], now) + len(chunk) * 8 / BITS_PER_SECOND
                    await queue.put((self.free_at[is_to_host] + DELAY_SECONDS, chunk))
            await queue.put((0, b""))
            await delivering

        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(carry(reader, host_writer, True), carry(host_reader, writer, False))
