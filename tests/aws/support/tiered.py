"""Tiered streams, and a store in memory whose faults a test controls."""

import contextlib
import glob
import os
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self
from urllib.parse import parse_qsl, unquote

import clients
import reading
from cluster import page, wait_until
from data_commands import Commands

LOCAL = "--tier-local-retention=1s"
KEYS = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}
RECORDS_KEY = re.compile(r"/\d{12}$")
# The sequence number of each payload.
Records = dict[bytes, str]


def put(api: str, stream: str, count: int = 20, size: int = 300, **more: Any) -> Records:
    payloads = [os.urandom(size) for _ in range(count)]
    records = [{"PartitionKey": str(key), "Data": data, **more} for key, data in enumerate(payloads)]
    response = clients.kinesis(api, attempts=10).put_records(StreamName=stream, Records=records)
    return {data: result["SequenceNumber"] for data, result in zip(payloads, response["Records"], strict=True)}


def payloads(records: list[Any]) -> Records:
    found = {record["Data"]: record["SequenceNumber"] for record in records}
    assert len(found) == len(records), "a record was returned twice"
    return found


def read(api: str, stream: str) -> Records:
    shards = reading.stream_to_tip(clients.kinesis(api, attempts=10), stream).values()
    return payloads([record for shard in shards for record in shard])


def storage(api: str, stream: str) -> Any:
    return Commands(api, **KEYS).json("stream", "describe", stream).get("storage") or {}


def metric(api: str, name: str) -> float:
    """The sum over its labels."""
    return sum(map(float, re.findall(rf"^{name}\S* (.*)", page(api, "/metrics") or "", re.MULTILINE)))


def wait_for_release(api: str, stream: str) -> None:
    """Returns once only the tier has the stream's records."""

    def is_released() -> bool:
        own = storage(api, stream)
        return own.get("stored_bytes") == 0 and bool(own.get("tier", {}).get("tiered_bytes"))

    wait_until(is_released, lambda: f"the release of {storage(api, stream)}")


def put_object(api: str, stream: str, **more: Any) -> Records:
    """Gives each shard that it writes to one more object, and waits for the release."""
    records = put(api, stream, **more)
    wait_for_release(api, stream)
    return records


def objects(tier: Path) -> list[Path]:
    """The objects in a directory, ordered by stream, shard and number."""
    # A node may delete a folder meanwhile, which fails `Path.glob`.
    return sorted(tier / name for name in glob.glob("*/*/*/*/" + "[0-9]" * 12, root_dir=tier))


def in_tier(tier: Path, records: Records) -> Records:
    """The records of which an object has a part. Compression leaves random bytes as they are."""
    stored = b""
    for path in objects(tier):
        with contextlib.suppress(FileNotFoundError):
            stored += path.read_bytes()
    return {data: number for data, number in records.items() if data[100:116] in stored}


class Store(ThreadingHTTPServer):
    """Calls `before` and `after` with the method and the key of each request for records. They may block."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.is_down = self.denies_records = False
        self.objects: dict[str, bytes] = {}
        self.before = self.after = lambda _method, _key: None
        self.variables = {
            "ANABRANCH_TIER": "s3://records/tier",
            "ANABRANCH_S3_ENDPOINT": f"http://127.0.0.1:{self.server_address[1]}",
            "ANABRANCH_S3_ACCESS_KEY_ID": "STOREKEY",
            "ANABRANCH_S3_SECRET_ACCESS_KEY": "store-secret",
        }

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.01,)).start()
        return self

    def __exit__(self, *_failure: object) -> None:
        self.shutdown()
        self.server_close()

    def handle_error(self, *_request: object) -> None:
        """A killed node closes its connections."""


class _Handler(BaseHTTPRequestHandler):
    server: Store
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_PUT(self) -> None:
        size = int(self.headers["Content-Length"])
        body = self.rfile.read(size)
        if len(body) == size and self.begin():
            self.server.objects[unquote(self.path)] = body
            self.respond(200)

    def do_GET(self) -> None:
        if not self.begin():
            return
        if "list-type=" in self.path:
            self.list_objects()
            return
        body = self.server.objects.get(unquote(self.path))
        if body is None:
            self.respond(404)
            return
        first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
        part = body[first : last + 1]
        self.respond(206, part, {"Content-Range": f"bytes {first}-{first + len(part) - 1}/{len(body)}"})

    def list_objects(self) -> None:
        bucket, _, text = self.path.partition("?")
        query = dict(parse_qsl(text))
        prefix = query["prefix"]
        keys = sorted(path.removeprefix(bucket).lstrip("/") for path in list(self.server.objects))
        keys = [key for key in keys if key.startswith(prefix) and key > query.get("start-after", "")]
        if "delimiter" in query:
            names = {key.removeprefix(prefix).split("/")[0] for key in keys}
            items = [f"<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>" for name in names]
        else:
            details = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>"
            items = [f"<Contents><Key>{key}</Key>{details}</Contents>" for key in keys]
        self.respond(200, f"<ListBucketResult>{''.join(items)}</ListBucketResult>".encode())

    def do_DELETE(self) -> None:
        self.close_connection = True
        self.respond(403)

    do_POST = do_DELETE

    def begin(self) -> bool:
        if RECORDS_KEY.search(self.path):
            self.server.before(self.command, self.path)
            if self.server.denies_records:
                self.respond(403)
                return False
        is_down = self.server.is_down
        if is_down:
            self.respond(503)
        return not is_down

    def respond(self, status: int, body: bytes = b"", more: dict[str, str] | None = None) -> None:
        if RECORDS_KEY.search(self.path):
            self.server.after(self.command, self.path)
        self.send_response(status)
        headers = {"Content-Length": str(len(body)), "ETag": '"1"', "Last-Modified": self.date_time_string()}
        for name, value in (headers | (more or {})).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments: Any) -> None:
        pass
