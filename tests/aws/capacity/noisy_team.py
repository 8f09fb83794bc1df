"""The ordinary mistakes of one team, for bench_isolation.py. Each runs in its own process, and counts its responses."""

import asyncio
import base64
import contextlib
import json
import multiprocessing
import os
import random
import socket
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from multiprocessing.connection import Connection
from urllib.parse import urlsplit

import clients
import h2.connection
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

USER = "noisy"
PIECE_BYTES = 1 << 15
# With loopback's own segments, the kernel would buffer whole responses for a client that does not read.
SEGMENT_BYTES = 1460
FREEZE_SECONDS = 15

Count = Counter[str]
# Calls its second argument once it has its full effect, and runs until it is cancelled.
Mistake = Callable[[Count, Callable[[], None]], Awaitable[None]]


def _headers(api: str, operation: str, body: bytes, secret: str = USER) -> dict[str, str]:
    request = AWSRequest(method="POST", url=f"{api}/", data=body, headers=clients.target(operation))
    SigV4Auth(Credentials(USER, secret), "kinesis", clients.REGION).add_auth(request)
    return {**request.headers, "Content-Length": str(len(body))}


def _request(api: str, operation: str, secret: str = USER, **fields: object) -> bytes:
    body = json.dumps(fields).encode()
    headers = {"Host": urlsplit(api).netloc, **_headers(api, operation, body, secret)}
    lines = ["POST / HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
    return "\r\n".join(lines).encode() + body


def _put_request(api: str, stream: str, size: int, secret: str = USER) -> bytes:
    record = {"PartitionKey": "key", "Data": base64.b64encode(bytes(size)).decode()}
    return _request(api, "PutRecords", secret, StreamName=stream, Records=[record])


async def _connect(api: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    address, tcp = urlsplit(api), socket.socket()
    tcp.setblocking(False)
    tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SEGMENT_BYTES)
    tcp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * PIECE_BYTES)
    await asyncio.get_running_loop().sock_connect(tcp, (address.hostname, address.port))
    return await asyncio.open_connection(sock=tcp, limit=PIECE_BYTES)


class Link:
    """A network link that several connections share."""

    def __init__(self, bytes_per_second: float = float("inf")) -> None:
        self.rate, self.idle_from = bytes_per_second, 0.0

    async def transfer(self, size: int) -> None:
        now = time.monotonic()
        self.idle_from = max(self.idle_from, now) + size / self.rate
        await asyncio.sleep(self.idle_from - now)


class Client:
    """One HTTP/1.1 connection, which is opened again after an error."""

    def __init__(self, api: str, count: Count, link: Link | None = None) -> None:
        self.api, self.count, self.link = api, count, link or Link()
        self.connection: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def call(self, request: bytes) -> bool:
        """Returns whether the status was 200. The response is read and dropped."""
        try:
            status = await self._exchange(request)
        except OSError, EOFError:
            self.close()
            status = "closed"
        self.count[status] += 1
        return status == "200"

    async def _exchange(self, request: bytes) -> str:
        reader, writer = self.connection = self.connection or await _connect(self.api)
        for start in range(0, len(request), PIECE_BYTES):
            if start:
                await self.link.transfer(PIECE_BYTES)
            writer.write(request[start : start + PIECE_BYTES])
            await writer.drain()
        status, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().strip().split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines)
        for left in range(int(headers["content-length"]), 0, -PIECE_BYTES):
            if left > PIECE_BYTES:
                await self.link.transfer(PIECE_BYTES)
            self.count["bytes received"] += len(await reader.readexactly(min(left, PIECE_BYTES)))
        if headers.get("connection") == "close":
            self.close()
        return status.split()[1]

    def close(self) -> None:
        if self.connection:
            self.connection[1].transport.abort()
            self.connection = None


async def _send_and_freeze(api: str, calls: list[tuple[str, dict[str, str], bytes]]) -> asyncio.StreamWriter:
    """Sends each path, headers and body on one HTTP/2 connection, which never gives the node more window."""
    http = h2.connection.H2Connection()
    http.initiate_connection()
    reader, writer = await _connect(api)
    writer.write(http.data_to_send())
    # The node's settings and window decide how much can be sent.
    http.receive_data(await reader.read(PIECE_BYTES))
    for path, headers, body in calls:
        stream, method = http.get_next_available_stream_id(), "POST" if body else "GET"
        target = {":method": method, ":scheme": "http", ":authority": urlsplit(api).netloc, ":path": path}
        http.send_headers(stream, [*target.items(), *headers.items()])
        http.send_data(stream, body, end_stream=True)
    writer.write(http.data_to_send())
    return writer


def _freezing(api: str, connections: int, calls: Callable[[], list[tuple[str, dict[str, str], bytes]]]) -> Mistake:
    """The clients start again from time to time, so that an eviction does not end the mistake."""

    async def run(count: Count, started: Callable[[], None]) -> None:
        while True:
            frozen = []
            for _ in range(connections):
                with contextlib.suppress(OSError):
                    frozen.append(await _send_and_freeze(api, sent := calls()))
                    count["unread responses"] += len(sent)
                await asyncio.sleep(FREEZE_SECONDS / connections / 2)
            started()
            await asyncio.sleep(FREEZE_SECONDS / 2)
            for writer in frozen:
                writer.transport.abort()

    return run


def _signed_call(api: str, operation: str, **fields: object) -> tuple[str, dict[str, str], bytes]:
    body = json.dumps(fields).encode()
    return "/", _headers(api, operation, body), body


def frozen_consumer(api: str, iterators: list[str]) -> Mistake:
    return _freezing(api, 1, lambda: [_signed_call(api, "GetRecords", ShardIterator=one) for one in iterators])


def frozen_dashboards(api: str, dashboards: int) -> Mistake:
    """A proxy shares its connections, so each has also carried a signed call."""
    pages = [("/status", {}, b""), ("/metrics", {}, b"")]
    return _freezing(api, dashboards, lambda: [_signed_call(api, "DescribeLimits"), *pages])


def _repeating(requests: list[tuple[str, bytes]], link: Link, pause: float, pause_after_error: float) -> Mistake:
    """Sends each request again and again, on a connection of its own to its endpoint."""

    async def repeat(client: Client, request: bytes) -> None:
        await asyncio.sleep(random.random())
        while True:
            await asyncio.sleep(pause if await client.call(request) else pause_after_error)

    async def run(count: Count, started: Callable[[], None]) -> None:
        started()
        await asyncio.gather(*(repeat(Client(api, count, link), request) for api, request in requests))

    return run


def replay(api: str, iterators: list[str], link: Link) -> Mistake:
    """Each shard's first page stands for a long backlog."""
    return _repeating([(api, _request(api, "GetRecords", ShardIterator=one)) for one in iterators], link, 0.2, 1)


def outdated_secret(apis: list[str], stream: str, producers: int, link: Link) -> Mistake:
    requests = [(api, _put_request(api, stream, 1_000_000, "outdated")) for api in apis]
    return _repeating([requests[nth % len(apis)] for nth in range(producers)], link, 1, 1)


def describe_loop(api: str, stream: str, pause: float) -> Mistake:
    return _repeating([(api, _request(api, "DescribeStreamSummary", StreamName=stream))], Link(), pause, pause)


def leaked_connections(api: str, stream: str, first: int, per_second: int) -> Mistake:
    """Opens a connection for each put of 100 kB, and closes none. The `first` ones are opened as fast as possible."""

    async def run(count: Count, started: Callable[[], None]) -> None:
        request, leaked = _put_request(api, stream, 100_000), []

        async def leak(connections: int) -> None:
            for _ in range(connections):
                leaked.append(client := Client(api, count))
                await client.call(request)

        await asyncio.gather(*(leak(first // 10) for _ in range(10)))
        started()
        while True:
            await asyncio.gather(leak(1), asyncio.sleep(1 / per_second))

    return run


def _serve(mistake: Mistake, parent: Connection) -> None:
    async def until_told() -> None:
        count, started, told = Count(), asyncio.Event(), asyncio.Event()
        asyncio.get_running_loop().add_reader(parent.fileno(), told.set)
        async with asyncio.TaskGroup() as tasks:
            running = tasks.create_task(mistake(count, started.set))
            await started.wait()
            parent.send(None)
            await told.wait()
            running.cancel()
        parent.send(count)

    # Real clients have their own machines.
    os.nice(19)
    asyncio.run(until_told())


@contextlib.contextmanager
def making(mistake: Mistake, count: Count) -> Iterator[None]:
    """Yields once the mistake has its full effect. Adds its responses to `count` at the end."""
    pipe, child = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=_serve, args=(mistake, child))
    process.start()
    child.close()
    try:
        pipe.recv()
        yield
        pipe.send(None)
        count.update(pipe.recv())
    finally:
        process.kill()
        process.join()
