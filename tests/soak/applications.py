"""The clients of the soak. They are those of the chaos tests, but keep no memory per record and expect expiry."""

import math
import random
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

import history
import subscriber
from chaos import SEED
from deployment import Endpoints

RETENTION_SECONDS = 3_600
# The checker learns the time of expiry once in this period, and one period ahead.
EXPIRY_STEP_SECONDS = 1
VISIBILITY_SECONDS = 10
# The share of its records that a worker does not acknowledge, so that the queue delivers them again.
DROPPED_SHARE = 0.02
NOT_FOUND = "ResourceNotFoundException"


class History(history.History):
    """Counts its events, and declares which records may have expired."""

    def __init__(self, path: Path) -> None:
        self.counts: Counter[str] = Counter()
        self.declared_until = 0.0
        self.declaring = threading.Lock()
        super().__init__(path)

    def tell(self, **event: Any) -> None:
        with self.declaring:
            self.counts[event["event"]] += len(event["records"]) if "records" in event else 1
            if event["event"] == "seen" and time.time() > self.declared_until:
                self.declared_until = time.time() + EXPIRY_STEP_SECONDS
                super().tell(event="expired", before_ms=math.ceil((self.declared_until - RETENTION_SECONDS) * 1000))
        super().tell(**event)

    def note_stored(self, began: float, shards: set[int]) -> None:
        """The chaos tests keep each call, which would grow without a bound here."""


class Poller(history.Reader):
    """A missing shard reads as an empty one, which the checker accepts only if all its records have expired."""

    refusals = history.Reader.refusals | {history.THROTTLED, NOT_FOUND}

    def __init__(self, told: History, endpoints: Endpoints, stream: str, number: int, shard: int) -> None:
        super().__init__(told, endpoints, stream, number, shard, SEED)
        self.at_tip = time.monotonic()
        self.is_missing = False

    def read(self) -> bool | None:
        is_at_tip = super().read()
        if self.is_missing:
            self.is_missing, is_at_tip = False, True
            op = self.history.next_op()
            self.history.tell(event="read", op=op, reader=self.number, shard=self.shard, after=self.last)
            self.history.tell(event="seen", op=op, records=[], tip=True)
        if is_at_tip:
            self.at_tip = time.monotonic()
        if self.has_ended():
            self.connections.close()
        return is_at_tip

    def _iterator(self, **where: Any) -> str | None:
        request = {"StreamName": self.stream, "ShardId": f"shardId-{self.shard:012}", **where}
        response = self.connections.call("GetShardIterator", request)
        if response is None or response.status == 200:
            return response and response.json()["ShardIterator"]
        self.is_missing = response.error()[0] == NOT_FOUND
        return None

    def to_tip(self) -> None:
        super().to_tip()
        self.connections.close()


class Subscriber(subscriber.Subscriber):
    """After the stop, each subscription ends with its first event."""

    listens_seconds = 10, 90

    def __init__(
        self, told: History, endpoints: Endpoints, consumer: str, number: int, stop: threading.Event, shard: int
    ) -> None:
        super().__init__(told, endpoints, consumer, number, shard, SEED)
        self.stop = stop
        self.at_tip = time.monotonic()

    def read(self) -> bool | None:
        is_at_tip = super().read()
        if is_at_tip:
            self.at_tip = time.monotonic()
        self.heard = []
        del self.reasons[:-5]
        return is_at_tip

    def _note(self, message: dict[str, Any], at: float) -> str | None:
        return super()._note(message, at) or ("stopped" if self.heard and self.stop.is_set() else None)


class Worker:
    """Receives from a queue, and acknowledges."""

    def __init__(self, told: History, endpoints: Endpoints, queue: str, number: int) -> None:
        self.history = told
        self.queue = queue
        self.rng = random.Random(f"worker {number} {SEED}")
        self.connections = history.Connections(endpoints, self.rng, number)

    def step(self) -> None:
        op = self.history.next_op()
        timeout_ms = VISIBILITY_SECONDS * 1000
        self.history.tell(event="receive", op=op, at_ms=now_ms(), timeout_ms=timeout_ms, dead_letters=False)
        response = self._call(
            "ReceiveQueueRecords", Limit=10, WaitTimeSeconds=1, VisibilityTimeoutSeconds=VISIBILITY_SECONDS
        )
        if response is None:
            return
        records = [_delivered(record) for record in response["QueueRecords"]]
        self.history.tell(event="received", op=op, at_ms=now_ms(), records=records)

        handles = (record["ReceiptHandle"] for record in response["QueueRecords"])
        pairs = zip(handles, records, strict=True)
        if puts := {handle: record["put"] for handle, record in pairs if self.rng.random() > DROPPED_SHARE}:
            self._acknowledge(op, puts)

    def _acknowledge(self, receive: int, puts: dict[str, int]) -> None:
        for put in puts.values():
            self.history.tell(event="settle", receive=receive, put=put, at_ms=now_ms(), settlement="acknowledge")
        response = self._call("AcknowledgeQueueRecords", Entries=[{"ReceiptHandle": handle} for handle in puts])
        for entry in response["Successful"] + response["Failed"] if response else []:
            if entry.get("ErrorCode") != "InternalFailureException":
                put = puts[entry["ReceiptHandle"]]
                self.history.tell(event="settled", receive=receive, put=put, accepted="ErrorCode" not in entry)

    def _call(self, operation: str, **request: Any) -> Any:
        response = self.connections.call(operation, {"QueueARN": self.queue, **request})
        if response is not None and response.status == 200:
            return response.json()
        assert response is None or response.is_retryable(), response.error()
        self.connections.close()
        time.sleep(history.BACKOFF_SECONDS)
        return None


def now_ms() -> int:
    return int(time.monotonic() * 1000)


def _delivered(record: dict[str, Any]) -> dict[str, Any]:
    seen = history.seen(record | {"SequenceNumber": None})
    return {
        "put": seen["op"],
        "id": record["RecordId"],
        "key": seen["key"],
        "digest": seen["digest"],
        "receive_count": record["ReceiveCount"],
    }
