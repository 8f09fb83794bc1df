"""The load of the scale-out benchmark: incompressible records for all shards in turn, through random nodes."""

import base64
import http.client
import itertools
import json
import os
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Self

import clients

STREAM = "scale"
SHARDS = 48
# Twelve nodes share the CPU, and large records need the least of it per byte.
RECORD_BYTES = 128 << 10
# Enough to fill the links.
CALLS_PER_NODE = 8
CALL_SECONDS_MAX = 60
RESEND_AFTER_SECONDS = 0.2


def _body(shard: int) -> bytes:
    data = base64.b64encode(os.urandom(RECORD_BYTES)).decode()
    middle = ((2 * shard + 1) << 127) // SHARDS
    return json.dumps({"StreamName": STREAM, "Data": data, "PartitionKey": "k", "ExplicitHashKey": str(middle)}).encode()


class Load:
    """Puts within its `with` block, at most at `bytes_per_second`.

    It resends each record until it is accepted, so that a fast shard cannot make up for a slow one.
    """

    def __init__(self, apis: list[str], bytes_per_second: float = float("inf")) -> None:
        self.apis = apis
        self.interval = RECORD_BYTES / bytes_per_second
        self.bodies = itertools.cycle([_body(shard) for shard in random.sample(range(SHARDS), SHARDS)])
        self.due = 0.0
        self.lock = threading.Lock()
        self.ended = threading.Event()
        self.accepted_bytes = 0
        # Attempts by error code.
        self.rejected: Counter[str] = Counter()

    def __enter__(self) -> Self:
        count = CALLS_PER_NODE * len(self.apis)
        self.pool = ThreadPoolExecutor(count)
        self.writers = [self.pool.submit(self._write) for _ in range(count)]
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        self.pool.shutdown()
        for writer in self.writers:
            writer.result()

    def _write(self) -> None:
        while not self.ended.wait(self._pause()):
            body = next(self.bodies)
            while error := _put(random.choice(self.apis), body):
                with self.lock:
                    self.rejected[error] += 1
                if self.ended.wait(RESEND_AFTER_SECONDS):
                    return
            with self.lock:
                self.accepted_bytes += RECORD_BYTES

    def _pause(self) -> float:
        with self.lock:
            now = time.monotonic()
            self.due = max(self.due + self.interval, now)
            return self.due - now


def _put(api: str, body: bytes) -> str | None:
    """Returns the error code, unless the record is accepted."""
    client = clients.Kept(api, CALL_SECONDS_MAX)
    try:
        client.connection.request("POST", "/", body, clients.signed_headers(api, body, clients.target("PutRecord")))
        response = client.finish()
    except (OSError, http.client.HTTPException) as error:
        return type(error).__name__
    finally:
        client.close()
    return None if response.status == 200 else response.error()[0]
