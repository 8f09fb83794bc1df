"""The resident memory of idle connections, and the peak of a node whose clients leak the largest kind."""

import itertools
import resource
import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import clients
import h2.connection
import h2.events
import pytest
from node import Node, resident_bytes

MEASURED = 1_000
LEAKED = 10_200
LARGE_BYTES = 200_000
LIMIT_MIB = 1_024
# The allocator returns freed memory within ten seconds.
SETTLE_SECONDS = 14
KINDS = list(itertools.product(["HTTP/1.1", "HTTP/2", "gRPC"], ["plain", "TLS"], ["small", "large"]))


class Client:
    """Opens connections of one kind, makes one call on each, and leaves them open."""

    def __init__(self, node: Node, protocol: str, transport: str, size: str) -> None:
        self.protocol = protocol
        self.address = urlsplit(node.tls if transport == "TLS" else node.api)
        trust = node.data_dir / "tls/self-signed.crt"
        self.tls = ssl.create_default_context(cafile=trust) if transport == "TLS" else None
        self.sockets = ExitStack()
        padding = b" " * (LARGE_BYTES if size == "large" else 0)
        if protocol == "gRPC":
            # The padding is an unknown field, whose length is a varint of three bytes.
            length = bytes([len(padding) & 127 | 128, len(padding) >> 7 & 127 | 128, len(padding) >> 14])
            message = b"\x7a" + length + padding
            self.body = b"\0" + len(message).to_bytes(4, "big") + message
            self.path = "/anabranch.v1.Streams/ListStreams"
            self.headers = {"content-type": "application/grpc", "te": "trailers"}
        else:
            self.body = b"{}" + padding
            self.path = "/"
            self.headers = clients.signed_headers(self.address.geturl(), self.body, clients.target("ListStreams"))

    def leak(self, count: int) -> None:
        for _ in range(count):
            connection = socket.create_connection((self.address.hostname, self.address.port), clients.CALL_SECONDS_MAX)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self.tls:
                connection = self.tls.wrap_socket(connection, server_hostname=self.address.hostname)
            self.sockets.enter_context(connection)
            if self.protocol == "HTTP/1.1":
                self._call_http1(connection)
            else:
                self._call_http2(connection)

    def _call_http1(self, connection: socket.socket) -> None:
        headers = self.headers | {"Host": self.address.netloc, "Content-Length": str(len(self.body))}
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        connection.sendall(f"POST / HTTP/1.1\r\n{lines}\r\n".encode() + self.body)
        assert connection.recv(1 << 16).startswith(b"HTTP/1.1 200 ")

    def _call_http2(self, connection: socket.socket) -> None:
        state = h2.connection.H2Connection()
        state.initiate_connection()
        connection.sendall(state.data_to_send())
        # The node's settings allow larger frames.
        state.receive_data(connection.recv(1 << 16))
        head = {
            ":method": "POST",
            ":scheme": self.address.scheme,
            ":path": self.path,
            ":authority": self.address.netloc,
        }
        state.send_headers(1, list((head | self.headers).items()))
        rest = self.body
        events: list[h2.events.Event] = []
        while not any(isinstance(event, h2.events.StreamEnded) for event in events):
            while size := min(len(rest), state.local_flow_control_window(1), state.max_outbound_frame_size):
                state.send_data(1, rest[:size], end_stream=size == len(rest))
                rest = rest[size:]
            connection.sendall(state.data_to_send())
            received = connection.recv(1 << 16)
            assert received, "the node closed the connection"
            events += state.receive_data(received)
        fields = dict(field for event in events for field in getattr(event, "headers", []))
        assert (fields[b":status"], fields.get(b"grpc-status", b"0")) == (b"200", b"0"), fields


@contextmanager
def _client_of_new_node(directory: Path, *kind: str) -> Iterator[tuple[Client, int]]:
    """Also yields the node's process id."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    node = Node(directory / "data").start()
    try:
        client = Client(node, *kind)
        with client.sockets:
            yield client, node.process.pid
    finally:
        node.end()


@pytest.mark.parametrize("kind", KINDS, ids="-".join)
def the_memory_of_an_idle_connection(tmp_path: Path, kind: tuple[str, str, str]) -> None:
    with _client_of_new_node(tmp_path, *kind) as (client, pid):
        client.leak(50)
        time.sleep(SETTLE_SECONDS)
        before = resident_bytes(pid)
        client.leak(MEASURED)
        time.sleep(SETTLE_SECONDS)
        print(f"\n| {', '.join(kind)} | {(resident_bytes(pid) - before) / MEASURED / 1024:.0f} KiB |")


@pytest.mark.parametrize("protocol", ["HTTP/1.1", "gRPC"])
def leaked_connections_stay_within_the_default_allowances(tmp_path: Path, protocol: str) -> None:
    with _client_of_new_node(tmp_path, protocol, "TLS", "large") as (client, pid):
        client.leak(LEAKED)
        status = dict(line.split(":") for line in Path(f"/proc/{pid}/status").read_text().splitlines())
        peak_mib = int(status["VmHWM"].split()[0]) >> 10
        print(f"\n{protocol}: a peak of {peak_mib} MiB, {len(list(Path(f'/proc/{pid}/fd').iterdir()))} open files")
        assert peak_mib < LIMIT_MIB
