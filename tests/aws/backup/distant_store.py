"""Serves a directory as the distant bucket `backups`. A real store would compete with the nodes for the CPU."""

import contextlib
import re
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

LATENCY_SECONDS = 0.05


class _Server(ThreadingHTTPServer):
    request_queue_size = 1024
    root: Path
    latency: Callable[[], float]

    def handle_error(self, *_request: object) -> None:
        """A killed client closes its connections."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def parse_request(self) -> bool:
        time.sleep(self.server.latency())
        return super().parse_request()

    def file(self) -> Path:
        return self.server.root / unquote(self.path).removeprefix("/backups/")

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def do_PUT(self) -> None:
        self.file().parent.mkdir(parents=True, exist_ok=True)
        self.file().write_bytes(self.body())
        self.respond(200)

    def do_DELETE(self) -> None:
        self.file().unlink(missing_ok=True)
        self.respond(204)

    def do_POST(self) -> None:
        items = []
        for key in re.findall(r"<Key>([^<]+)", self.body().decode()):
            (self.server.root / key).unlink(missing_ok=True)
            items.append(f"<Deleted><Key>{key}</Key></Deleted>")
        self.respond_with("DeleteResult", items)

    def do_HEAD(self) -> None:
        self.respond(200 if self.file().exists() else 404)

    def do_GET(self) -> None:
        if query := dict(parse_qsl(urlsplit(self.path).query)):
            paths = (self.server.root / query["prefix"]).glob("*" if "delimiter" in query else "**/*")
            after = self.server.root / query.get("start-after", "")
            listed = [path for path in sorted(paths) if path > after and ("delimiter" in query or path.is_file())]
            self.respond_with("ListBucketResult", [self.entry(path) for path in listed])
        elif self.file().exists() and "Range" in self.headers:
            first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
            body = self.file().read_bytes()
            part = body[first : last + 1]
            self.respond(206, len(part), f"bytes {first}-{first + len(part) - 1}/{len(body)}")
            self.wfile.write(part)
        elif self.file().exists():
            self.respond(200, self.file().stat().st_size)
            with self.file().open("rb") as file:
                self.connection.sendfile(file)
        else:
            self.respond(404)

    def entry(self, path: Path) -> str:
        if path.is_dir():
            return f"<CommonPrefixes><Prefix>{path.relative_to(self.server.root)}/</Prefix></CommonPrefixes>"
        modified = datetime.fromtimestamp(path.stat().st_mtime, UTC).isoformat()
        details = f"<Size>{path.stat().st_size}</Size><LastModified>{modified}</LastModified>"
        return f"<Contents><Key>{path.relative_to(self.server.root)}</Key>{details}</Contents>"

    def respond_with(self, element: str, items: list[str]) -> None:
        document = f"<{element}>{''.join(items)}</{element}>".encode()
        self.respond(200, len(document))
        self.wfile.write(document)

    def respond(self, status: int, size: int = 0, content_range: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(size))
        if content_range:
            self.send_header("Content-Range", content_range)
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()

    def log_message(self, *_arguments: Any) -> None:
        pass


@contextlib.contextmanager
def distant_store(root: Path, latency: Callable[[], float] = lambda: LATENCY_SECONDS) -> Iterator[dict[str, str]]:
    """Yields the variables that the backup commands need."""
    with _Server(("127.0.0.1", 0), _Handler) as server:
        server.root = root
        server.latency = latency
        threading.Thread(target=server.serve_forever).start()
        try:
            yield {
                "ANABRANCH_S3_ENDPOINT": f"http://127.0.0.1:{server.server_port}",
                "ANABRANCH_S3_ACCESS_KEY_ID": "STOREKEY",
                "ANABRANCH_S3_SECRET_ACCESS_KEY": "store-secret",
            }
        finally:
            server.shutdown()
