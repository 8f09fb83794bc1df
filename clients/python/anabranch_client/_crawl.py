"""Finds a path that loses many packets.

Its events can keep arriving, while each shard waits long for its turn. A health check on the same connection shows the
delay, whatever the number of shards.
"""

import math
import threading

import grpc

from ._clock import now

# The pause between checks, and the time after which one is late.
_CHECK_SECONDS = 4
# If the next call crawls within this time, the link is slow, and leaving again would only repeat the transfer.
_SLOW_LINK_SECONDS = 30


class CrawlWatch:
    """It outlives a call. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._channel: grpc.Channel | None = None
        self._check: grpc.Future | None = None
        self._due_at = math.inf
        self._crawled_at = -math.inf

    def watch(self, channel: grpc.Channel | None) -> None:
        """Call it with `None` before the channel is closed."""
        with self._lock:
            if self._check:
                self._check.cancel()
            self._channel = channel
            self._check = None
            self._due_at = now() + _CHECK_SECONDS

    def should_leave(self) -> bool:
        """Starts or ends a check if that is due, without waiting."""
        with self._lock:
            if self._channel and not self._check and now() >= self._due_at:
                check = self._channel.unary_unary("/grpc.health.v1.Health/Check")
                self._check = check.future(b"", timeout=_CHECK_SECONDS)
            if not self._check or not self._check.done():
                return False

            is_late = self._check.code() == grpc.StatusCode.DEADLINE_EXCEEDED
            self._check = None
            self._due_at = now() + _CHECK_SECONDS
            if not is_late:
                return False

            is_slow_link = now() - self._crawled_at <= _SLOW_LINK_SECONDS
            self._crawled_at = now()
            self._channel = None
            return not is_slow_link
