"""The records of a producer that have no result yet."""

import math
import threading
from collections import OrderedDict, deque
from dataclasses import dataclass

from ._batch import Batch
from ._errors import Error
from ._failures import Caller, Flushes
from ._producer_log import ProducerLog
from ._result import Result

# A stream keeps its receipts for at least two minutes. A later resend could be stored again.
RESEND_SECONDS_MAX = 90


@dataclass(eq=False)
class Rejection:
    """The permanent failure of the last call. A probe, which is a call without records, finds its end."""

    error: Error
    next_probe_at: float
    probes_until: float = 0


class Outbox:
    """`lock` guards all fields but `log`. Only the producer's thread sets outcomes, and then calls `settle`."""

    def __init__(self, stream: str) -> None:
        self.lock = threading.RLock()
        self.changed = threading.Condition(self.lock)
        self.pending: OrderedDict[Batch, None] = OrderedDict()
        self.newest = Batch(self, 1)
        self.newest.is_open = False
        self.bytes = 0
        # The pending batches that the current call has yet to send.
        self.unsent: deque[Batch] = deque()
        # The records below this number do not wait for a full batch.
        self.urgent_below = 0
        self.is_closed = False
        # Whether the producer is to send no more, and whether its thread has then failed the remaining records.
        self.is_halted = False
        self.is_finished = False
        self.rejection: Rejection | None = None
        self.flushes = Flushes()
        self.log = ProducerLog(stream)
        # The batches, futures and failures with outcomes that are not settled yet.
        self.touched: set[Batch] = set()
        self.ready: deque[Result] = deque()
        self._failures: list[tuple[int, Caller, Error]] = []

    def open_batch(self) -> None:
        """It stays empty if its `put` is interrupted."""
        self.newest = batch = Batch(self, self.newest.end)
        self.pending[batch] = None
        self.unsent.append(batch)
        if len(self.unsent) == 1:
            self.changed.notify_all()

    def seal(self, batch: Batch) -> None:
        """Ends the linger of a full batch."""
        batch.is_open = False
        if len(self.unsent) == 1:
            self.changed.notify_all()

    def hurry(self) -> None:
        self.urgent_below = self.newest.end
        self.changed.notify_all()

    def expect(self, batch: Batch) -> None:
        """Notes that a thread waits for a record of `batch`."""
        if batch.is_open and not batch.is_awaited:
            with self.lock:
                batch.is_awaited = True
                self.changed.notify_all()

    def settled_below(self) -> int:
        return next(iter(self.pending)).settled_below if self.pending else self.newest.end

    def count_missing(self) -> int:
        return sum(batch.count_missing() for batch in list(self.pending))

    def fail(self, batch: Batch, number: int, error: Error) -> None:
        may_be_stored = batch.retry(number).unknown_since < math.inf
        failure = Error(error.code, error.message, error.status, may_be_stored)
        self._failures.append((number, batch.record(number)[2], failure))
        self.touched.add(batch)
        batch.outcomes[number] = failure
        if number in batch.watchers:
            self.ready.append(batch.watchers[number])

    def fail_all(self, error: Error) -> None:
        self.newest.is_open = False
        self.touched.update(self.pending)
        for batch in self.pending:
            for number in batch.missing():
                self.fail(batch, number, error)

    def settle(self) -> None:
        """Runs the application's callbacks, so the caller must not hold the lock. It resumes an interrupted run."""
        ready = self.ready
        while ready:
            ready[0].announce()
            ready.popleft()
        if self._failures:
            self.log.record(len(self._failures), self._failures[0][2])
        with self.lock:
            if self._failures:
                self.flushes.record(self._failures)
                self._failures = []
            for batch in self.touched:
                if batch.count_missing():
                    while batch.settled_below in batch.outcomes:
                        batch.settled_below += 1
                else:
                    self.remove(batch)
            self.touched.clear()
            self.changed.notify_all()

    def remove(self, batch: Batch) -> None:
        self.bytes -= batch.shrink()
        self.pending.pop(batch, None)

    def abandon(self) -> None:
        """Forgets the unsettled records without their callbacks, so that no worker waits for them."""
        for result in self.ready:
            result.has_callback = False
            result.report_to_call()
        self.pending.clear()
