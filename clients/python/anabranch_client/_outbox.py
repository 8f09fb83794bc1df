"""The records of a producer that have no result yet."""

import math
import threading
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from typing import NamedTuple

from ._errors import Error
from ._failures import Caller, Flushes
from ._handler_puts import Call
from ._producer_log import ProducerLog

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
    # Its final error. `exception()` returns it too, but takes a lock for each record.
    failure: Error | None = None
    # The call of a worker's handler that has put it. Only such a record needs `is_settled`.
    call: Call | None = None
    is_settled = False
    has_callback = False

    def __init__(self, entry: bytes, size: int, caller: Caller) -> None:
        super().__init__()
        self.entry = entry
        self.size = size
        self.caller = caller

    def cancel(self) -> bool:
        return False

    def result(self, timeout: float | None = None) -> Stored:
        try:
            return Future.result(self, timeout)
        except Error:
            self.exception()
            raise

    def exception(self, timeout: float | None = None) -> BaseException | None:
        error = Future.exception(self, timeout)
        if error and self.call:
            self.call.take_failure(self)
        return error

    def add_done_callback(self, fn: Callable[[Future[Stored]], object]) -> None:
        self.has_callback = True
        Future.add_done_callback(self, fn)


@dataclass(eq=False)
class Rejection:
    """The permanent failure of the last call. A probe, which is a call without records, finds its end."""

    error: Error
    next_probe_at: float
    probes_until: float = 0


class Outbox:
    """`changed` guards all fields but `log`."""

    def __init__(self, stream: str) -> None:
        self.changed = threading.Condition()
        self.pending: OrderedDict[int, Pending] = OrderedDict()
        self.bytes = 0
        self.next_number = 1
        # The pending records that the current call has yet to send.
        self.unsent: deque[Pending] = deque()
        # The records below this number do not wait for a full batch.
        self.urgent_below = 0
        self.is_closed = False
        # Whether the producer is to send no more, and whether its thread has then failed the remaining records.
        self.is_halted = False
        self.is_finished = False
        self.rejection: Rejection | None = None
        self.flushes = Flushes()
        self.log = ProducerLog(stream)

    def hurry(self) -> None:
        self.urgent_below = self.next_number
        self.changed.notify_all()

    def settled_below(self) -> int:
        return next(iter(self.pending), self.next_number)

    def settle(self, results: Sequence[tuple[Pending, Stored | Error]]) -> None:
        """Runs the application's callbacks, so the caller must not hold the lock."""
        for record, result in results:
            if isinstance(result, Stored):
                record.set_result(result)
            else:
                record.failure = Error(result.code, result.message, result.status, record.unknown_since < math.inf)
                record.set_exception(record.failure)
            record.entry = b""
        self._remove([record for record, _ in results])

    def finish_settling(self) -> None:
        """Removes the records that got their results in a `settle` that was interrupted."""
        with self.changed:
            done = [record for record in self.pending.values() if record.done()]
        self._remove(done)

    def abandon(self, error: Error) -> None:
        """Forgets the remaining records without their callbacks, so that no worker waits for them."""
        for record in self.pending.values():
            record.failure = record.failure if record.done() else error
            record.has_callback = False
        _report_to_calls(self.pending.values())
        self.pending.clear()

    def _remove(self, done: Sequence[Pending]) -> None:
        failures = [(record.number, record.caller, record.failure) for record in done if record.failure]
        if failures:
            self.log.record(len(failures), failures[0][2])
        _report_to_calls(done)
        with self.changed:
            if failures:
                self.flushes.record(failures)
            for record in done:
                del self.pending[record.number]
                self.bytes -= record.size + RECORD_OVERHEAD_BYTES
            self.changed.notify_all()


def _report_to_calls(records: Iterable[Pending]) -> None:
    for record in records:
        if record.call:
            record.is_settled = True
            record.call.settle(record)
