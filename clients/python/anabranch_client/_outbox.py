"""The records of a producer that have no result yet."""

import math
import threading
from collections import OrderedDict, deque
from collections.abc import Sequence
from concurrent.futures import Future
from typing import NamedTuple

from ._errors import Error

# A stream keeps its receipts for at least two minutes. A later resend could be stored again.
RESEND_SECONDS_MAX = 90
# About the memory of a pending record, without its data.
RECORD_OVERHEAD_BYTES = 2000


class Stored(NamedTuple):
    """The location of a durable record."""

    shard_id: str
    sequence_number: str


class Pending(Future[Stored]):
    number: int
    put_at: float
    sent_at: float
    # When it was first sent with an unknown outcome.
    unknown_since = math.inf
    failing_since = math.inf
    cause: Error | None = None

    def __init__(self, entry: bytes, size: int) -> None:
        super().__init__()
        self.entry = entry
        self.size = size

    def cancel(self) -> bool:
        return False


class Outbox:
    """`changed` guards all fields."""

    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.pending: OrderedDict[int, Pending] = OrderedDict()
        self.bytes = 0
        self.next_number = 1
        # The pending records that the current call has yet to send.
        self.unsent: deque[Pending] = deque()
        # The records below this number do not wait for a full batch.
        self.urgent_below = 0
        self.is_closed = False
        # Why the producer has stopped sending.
        self.fatal: Error | None = None
        self.unreported: Error | None = None

    def settled_below(self) -> int:
        return next(iter(self.pending), self.next_number)

    def settle(self, results: Sequence[tuple[Pending, Stored | Error]]) -> None:
        """Runs the application's callbacks, so the caller must not hold the lock."""
        first_error = None
        for record, result in results:
            record.entry = b""
            if isinstance(result, Stored):
                record.set_result(result)
            else:
                error = Error(result.code, result.message, result.status, record.unknown_since < math.inf)
                first_error = first_error or error
                record.set_exception(error)

        with self.changed:
            self.unreported = self.unreported or first_error
            for record, _ in results:
                del self.pending[record.number]
                self.bytes -= record.size + RECORD_OVERHEAD_BYTES
            self.changed.notify_all()
