"""Reports the records that have failed permanently: to the flushes, and to the log."""

import contextlib
import threading
from dataclasses import dataclass

from ._clock import now
from ._errors import Error, log

_LOG_INTERVAL_SECONDS = 1


class Caller:
    """A thread that puts records, and their first failure since its last flush."""

    error: Error | None = None


@dataclass(eq=False)
class Flush:
    """Waits for the records below the number `end`."""

    end: int
    error: Error | None


class Flushes:
    """The outbox's lock guards it."""

    def __init__(self) -> None:
        self.waiting: set[Flush] = set()
        # The first failure that no flush has raised.
        self._unreported: Error | None = None
        # The failure with the highest number.
        self._newest: Error | None = None
        self._newest_number = 0

    def begin(self, end: int) -> Flush:
        flush = Flush(end, self._unreported)
        self.waiting.add(flush)
        return flush

    def record(self, failures: list[tuple[int, Caller, Error]]) -> None:
        for number, caller, error in failures:
            caller.error = caller.error or error
            self._unreported = self._unreported or error
            if number > self._newest_number:
                self._newest = error
                self._newest_number = number

        oldest, _, error = min(failures, key=lambda failure: failure[0])
        for flush in self.waiting:
            if oldest < flush.end:
                flush.error = flush.error or error

    def report(self, flush: Flush, caller: Caller) -> Error | None:
        """Returns the error of a flush that has ended, and counts it as reported."""
        error = caller.error or flush.error
        caller.error = None
        if flush.error and self._unreported:
            # A record that was put after this flush began still needs a flush of its own.
            self._unreported = self._newest if self._newest_number >= flush.end else None
        return error


class FailureLog:
    """Joins the failures of one second in one line."""

    def __init__(self, stream: str) -> None:
        self._stream = stream
        # Held while a line is written, so that the process does not exit meanwhile.
        self._lock = threading.RLock()
        self._count = 0
        self._first: Error | None = None
        self._quiet_until = 0.0

    def record(self, count: int, first: Error) -> None:
        with self._lock:
            self._count += count
            if self._first:
                return
            self._first = first
            if now() >= self._quiet_until:
                self.write()
                return

        timer = threading.Timer(self._quiet_until - now(), self.write)
        timer.daemon = True
        # Some versions of Python start no thread during their exit, which writes the line anyway.
        with contextlib.suppress(RuntimeError):
            timer.start()

    def write(self) -> None:
        with self._lock:
            if self._first:
                log.error("records for %s have failed: %d, the first with %s", self._stream, self._count, self._first)
                self._count = 0
                self._first = None
                self._quiet_until = now() + _LOG_INTERVAL_SECONDS
