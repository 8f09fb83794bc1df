"""The future of a put."""

import logging
import threading
from bisect import bisect
from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, NamedTuple

from ._batch import Batch, Outcome
from ._errors import Error
from ._records import SEQUENCE_STEP

if TYPE_CHECKING:
    from ._handler_puts import Call

_new_tuple = tuple.__new__
# As for any other future.
logger = logging.getLogger("concurrent.futures")
_CALLBACK_FAILED = "exception calling callback for %r"


class Stored(NamedTuple):
    """The location of a durable record."""

    shard_id: str
    sequence_number: str


class Result(Future[Stored]):
    """A number in a batch. A whole `Future` costs more than the rest of a put, so its fields appear at the first wait.

    `concurrent.futures` and `asyncio` read `_condition`, `_waiters`, `_state`, `_result` and `_exception`.
    """

    # The call of a worker's handler that has put it. Only such a record needs `is_settled`.
    call: Call | None = None
    is_settled = False
    has_callback = False
    _state = "PENDING"
    _callbacks: tuple[Callable[[Future[Stored]], object], ...] = ()
    _waiting: tuple[threading.Condition, list[Any]] | None = None

    def __init__(self, batch: Batch, number: int) -> None:
        self._batch = batch
        self._number = number

    @property
    def failure(self) -> Error | None:
        outcome = self._batch.outcomes.get(self._number)
        return outcome if isinstance(outcome, Error) else None

    def cancel(self) -> bool:
        return False

    cancelled = running = cancel

    def done(self) -> bool:
        return self._number in self._batch.outcomes

    def result(self, timeout: float | None = None) -> Stored:
        outcome = self._batch.outcomes.get(self._number) or self._wait(timeout)
        if not isinstance(outcome, tuple):
            self.exception()
            raise outcome
        shard_id, first, numbers = outcome
        # The numbers ascend, unless the server has retried a record.
        if numbers[index := bisect(numbers, self._number) - 1] != self._number or index < 0:
            index = numbers.index(self._number)
        return _new_tuple(Stored, (shard_id, f"{int(first) + index * SEQUENCE_STEP}"))

    def exception(self, timeout: float | None = None) -> BaseException | None:
        outcome = self._batch.outcomes.get(self._number) or self._wait(timeout)
        if isinstance(outcome, tuple):
            return None
        if self.call:
            self.call.take_failure(self)
        return outcome

    def add_done_callback(self, fn: Callable[[Future[Stored]], object]) -> None:
        self.has_callback = True
        batch = self._batch
        with batch.outbox.lock:
            if self._number not in batch.outcomes:
                self._callbacks += (fn,)
                batch.watchers[self._number] = self
                return
        try:
            fn(self)
        except Exception:
            logger.exception(_CALLBACK_FAILED, self)

    def announce(self) -> None:
        """Passes the outcome to all that wait for it. It may be repeated, and runs no callback twice."""
        if self._waiting:
            self._publish(*self._waiting)
        callbacks = self._callbacks
        self._callbacks = ()
        for callback in callbacks:
            try:
                callback(self)
            except Exception:
                logger.exception(_CALLBACK_FAILED, self)
        if self.call:
            self.report_to_call()

    def report_to_call(self) -> None:
        if self.call:
            self.is_settled = True
            self.call.settle(self)

    def _wait(self, timeout: float | None) -> Outcome:
        if timeout is None or timeout > 0:
            self._batch.outbox.expect(self._batch)
            with (condition := self._condition):
                condition.wait_for(self.done, timeout)
        if not self.done():
            raise TimeoutError
        return self._batch.outcomes[self._number]

    @property
    def _condition(self) -> threading.Condition:  # type: ignore[override]
        waiting = self._watch()
        if self.done():
            self._publish(*waiting)
        return waiting[0]

    @property
    def _waiters(self) -> list[Any]:  # type: ignore[override]
        """Only `wait` and `as_completed` use it."""
        if not self.done():
            self._batch.outbox.expect(self._batch)
        return self._watch()[1]

    def _watch(self) -> tuple[threading.Condition, list[Any]]:
        if self._waiting:
            return self._waiting
        with self._batch.outbox.lock:
            self._waiting = self._waiting or (threading.Condition(), [])
            if not self.done():
                self._batch.watchers[self._number] = self
            return self._waiting

    def _publish(self, condition: threading.Condition, waiters: list[Any]) -> None:
        with condition:
            if self._state == "PENDING":
                self._exception = failure = self.failure
                self._result = None if failure else self.result()
                self._state = "FINISHED"
                for waiter in waiters:
                    (waiter.add_exception if failure else waiter.add_result)(self)
                condition.notify_all()
