"""The puts of a worker's handler, which hold the checkpoint until they are stored.

A producer's thread reports here without a lock. A signal handler that closes the producer waits for that thread, and may
have interrupted the holder of any lock.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from ._errors import Error

if TYPE_CHECKING:
    from ._outbox import Outbox
    from ._result import Result

# The shard of a call, and its first and last sequence number.
Origin = tuple[str, str, str]

# By the identity of the worker's thread. A thread-local would not follow gevent if it patches after the import.
watched: dict[int, HandlerPuts] = {}


class Call:
    """One call of the handler that has put records."""

    def __init__(self, on_failure: Callable[[Origin, Error], None]) -> None:
        # Without the stored ones, and without the failures that the application has taken.
        self.puts: dict[Result, Outbox] = {}
        # Set once the call has returned normally.
        self.origin: Origin | None = None
        self.has_failed = False
        self._on_failure = on_failure

    def settle(self, record: Result) -> None:
        """Takes the result of a put. It may get the same one twice."""
        # Read first, because the call may take the failure and return between any two of these lines.
        origin = self.origin
        if not record.failure or record.has_callback:
            self.puts.pop(record, None)
        elif origin and record in self.puts:
            self._on_failure(origin, record.failure)
            self.has_failed = True

    def take_failure(self, record: Result) -> None:
        if not self.origin:
            self.puts.pop(record, None)

    def take_failures(self, outbox: Outbox) -> None:
        for record, its_outbox in self.puts.copy().items():
            if its_outbox is outbox and record.failure:
                self.take_failure(record)


def hurry(calls: list[Call]) -> None:
    """Ends the linger of their puts."""
    for outbox in {outbox for call in calls for outbox in call.puts.copy().values()}:
        with outbox.changed:
            outbox.hurry()


class HandlerPuts:
    """Notes the puts in the thread of one worker."""

    def __init__(self, stop: Callable[[], None]) -> None:
        # Created at the first put, so that a call without one costs nothing.
        self.call: Call | None = None
        self.failure: tuple[Origin, Error] | None = None
        self._stop = stop

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        thread = threading.get_ident()
        outer = watched.get(thread)
        watched[thread] = self
        try:
            yield
        finally:
            if outer:
                watched[thread] = outer
            else:
                del watched[thread]

    def note(self, record: Result, outbox: Outbox) -> None:
        record.call = self.call = self.call or Call(self._fail)
        record.call.puts[record] = outbox

    def end_call(self, shard_id: str, first_number: str, last_number: str) -> Call | None:
        """Returns the call if it holds the checkpoint."""
        if not (call := self.call):
            return None
        self.call = None
        call.origin = (shard_id, first_number, last_number)
        for record in list(call.puts):
            if record.is_settled:
                call.settle(record)
        return call if call.puts else None

    def _fail(self, origin: Origin, error: Error) -> None:
        if not self.failure:
            self.failure = (origin, error)
            self._stop()
