"""A collector that receives spans over OTLP, with gRPC or HTTP. The field numbers are those of trace.proto."""

import gzip
import ssl
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple, Self

import grpc
from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet

# Values of SpanKind.
SERVER, CLIENT, PRODUCER, CONSUMER = 2, 3, 4, 5
_STATUS_ERROR = 2


@dataclass
class Span:
    trace: str
    id: str
    parent: str
    name: str
    kind: int
    error: str | None
    resource: dict[str, str | int]
    attributes: dict[str, str | int]
    # The ids of the linked spans.
    links: list[str]
    # In nanoseconds.
    start: int
    end: int


def _all(message: bytes, number: int) -> list[Any]:
    return [field.data for field in UnknownFieldSet(Empty.FromString(message)) if field.field_number == number]


def _one(message: bytes, number: int, default: object = b"") -> Any:
    return next(iter(_all(message, number)), default)


def _attributes(pairs: list[bytes]) -> dict[str, str | int]:
    """A value that is neither a string nor an integer is empty."""
    values = {_one(pair, 1).decode(): _one(pair, 2) for pair in pairs}
    return {name: _one(value, 3, _one(value, 1).decode()) for name, value in values.items()}


def _spans(request: bytes) -> Iterator[Span]:
    for of_resource in _all(request, 1):
        resource = _attributes(_all(_one(of_resource, 1), 1))
        for span in (span for scope in _all(of_resource, 2) for span in _all(scope, 2)):
            status = _one(span, 15)
            yield Span(
                trace=_one(span, 1).hex(),
                id=_one(span, 2).hex(),
                parent=_one(span, 4).hex(),
                name=_one(span, 5).decode(),
                kind=_one(span, 6, 0),
                error=_one(status, 2).decode() if _one(status, 3, 0) == _STATUS_ERROR else None,
                resource=resource,
                attributes=_attributes(_all(span, 9)),
                links=[_one(link, 2).hex() for link in _all(span, 13)],
                start=_one(span, 7),
                end=_one(span, 8),
            )


class MutualTls(NamedTuple):
    certificate: Path
    key: Path
    client_authority: Path


class Collector:
    """Serves on a free port of loopback. `headers` has those of all requests, and for HTTP also `:path`."""

    def __init__(self, protocol: str = "grpc", tls: MutualTls | None = None) -> None:
        self.spans: list[Span] = []
        self.headers: dict[str, str] = {}
        port = self._serve_grpc(tls) if protocol == "grpc" else self._serve_http(tls)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{port}"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stop()

    def accept(self, spans: list[Span]) -> None:
        self.spans += spans

    def named(self, name: str, trace: str | None = None) -> list[Span]:
        return [span for span in self.spans if span.name == name and trace in (None, span.trace)]

    def ancestry(self, span: Span) -> list[Span]:
        """The span and its ancestors, innermost first."""
        parents = [other for other in self.spans if other.id == span.parent]
        return [span, *(self.ancestry(parents[0]) if parents else [])]

    def _serve_grpc(self, tls: MutualTls | None) -> int:
        def export(request: bytes, context: grpc.ServicerContext) -> bytes:
            self.headers |= dict(context.invocation_metadata())
            self.accept(list(_spans(request)))
            return b""

        server = grpc.server(ThreadPoolExecutor(2))
        methods = {"Export": grpc.unary_unary_rpc_method_handler(export)}
        service = "opentelemetry.proto.collector.trace.v1.TraceService"
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, methods)])
        if tls:
            certificate, key, authority = (path.read_bytes() for path in tls)
            credentials = grpc.ssl_server_credentials([(key, certificate)], authority, require_client_auth=True)
            port = server.add_secure_port("127.0.0.1:0", credentials)
        else:
            port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        self._stop = lambda: server.stop(0)
        return port

    def _serve_http(self, tls: MutualTls | None) -> int:
        collector = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                collector.headers |= {name.lower(): value for name, value in self.headers.items()}
                collector.headers[":path"] = self.path
                body = self.rfile.read(int(self.headers["Content-Length"]))
                is_compressed = self.headers["Content-Encoding"] == "gzip"
                collector.accept(list(_spans(gzip.decompress(body) if is_compressed else body)))
                self.send_response(200)
                self.send_header("Content-Length", "0")
                self.end_headers()

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if tls:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tls.client_authority)
            context.load_cert_chain(tls.certificate, tls.key)
            context.verify_mode = ssl.CERT_REQUIRED
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self._stop = lambda: (server.shutdown(), server.server_close())
        return server.server_port
