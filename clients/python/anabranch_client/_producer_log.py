"""A producer's log lines. Its thread never writes them, because a logging handler may be waiting for that thread."""

import threading
from collections import deque

from ._clock import now
from ._errors import Error, log

_INTERVAL_SECONDS = 1
_WAITING_RETRIES_MAX = 16
# How long `write` waits for a line in another thread, which may need a handler's lock that the caller holds.
_WRITE_SECONDS = 1


class ProducerLog:
    """Joins the failures of one second in one line."""

    def __init__(self, stream: str) -> None:
        self._stream = stream
        # Held while lines are written, so that the process does not exit meanwhile.
        self._writing = threading.RLock()
        self._lock = threading.RLock()
        self._retries: deque[str] = deque(maxlen=_WAITING_RETRIES_MAX)
        self._count = 0
        self._first: Error | None = None
        self._quiet_until = 0.0
        self._has_timer = False

    def retry(self, line: str) -> None:
        with self._lock:
            self._retries.append(line)
        self._schedule()

    def record(self, count: int, first: Error) -> None:
        with self._lock:
            self._count += count
            self._first = self._first or first
        self._schedule()

    def write(self) -> None:
        """Writes the waiting lines in the current thread."""
        is_held = self._writing.acquire(timeout=_WRITE_SECONDS)
        try:
            with self._lock:
                retries, count, first = list(self._retries), self._count, self._first
                self._retries.clear()
                self._count = 0
                self._first = None
                self._quiet_until = now() + _INTERVAL_SECONDS
            for line in retries:
                log.warning("%s", line)
            if first:
                log.error("records for %s have failed: %d, the first with %s", self._stream, count, first)
        finally:
            if is_held:
                self._writing.release()

    def _schedule(self) -> None:
        with self._lock:
            if self._has_timer or not (self._first or self._retries):
                return
            self._has_timer = True
        timer = threading.Timer(self._quiet_until - now(), self._write_on_time)
        timer.daemon = True
        try:
            timer.start()
        except RuntimeError:
            # The process is at its limit of threads. A later line, or the exit, writes these too.
            self._has_timer = False

    def _write_on_time(self) -> None:
        try:
            self.write()
        finally:
            self._has_timer = False
            self._schedule()
