"""Decides which flushes report a record that has failed permanently."""

import threading
from dataclasses import dataclass

from ._errors import Error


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
        # Has `caller`, once its thread has used that method.
        self.local = threading.local()

    def caller(self) -> Caller:
        """The current thread. This needs no lock."""
        try:
            caller: Caller = self.local.caller
        except AttributeError:
            caller = self.local.caller = Caller()
        return caller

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

    def report(self, flush: Flush) -> Error | None:
        """Returns the error of a flush that has ended, and counts it as reported."""
        caller = self.caller()
        error = caller.error or flush.error
        caller.error = None
        if flush.error and self._unreported:
            # A record that was put after this flush began still needs a flush of its own.
            self._unreported = self._newest if self._newest_number >= flush.end else None
        return error
