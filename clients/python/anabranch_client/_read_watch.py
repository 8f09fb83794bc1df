"""Decides when a worker leaves its Consume call for the next endpoint.

On a lossy path, events can keep arriving while each shard waits long for its turn. A health check on the same channel
shows that delay, whatever the number of shards.
"""

import math
import threading

import grpc

from ._clock import now
from ._inbox import Inbox
from ._timers import BYTES_PER_SECOND_MIN, CHECK_SECONDS, LATE_SECONDS, PATIENT_SECONDS, Patience

_LARGEST_RECORD_SECONDS = (10 << 20) / BYTES_PER_SECOND_MIN
# A check waits behind the bytes of an unfinished event: the node's 128 KiB that are unsent, a segment of 64 KiB by
# which the kernel can exceed that, as much in flight, and two frames.
_CHECK_SECONDS_MAX = (288 << 10) / BYTES_PER_SECOND_MIN


class ReadWatch:
    """It outlives a call. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._check_patience = Patience()
        self._event_patience = Patience()
        self._channel: grpc.Channel | None = None
        self._check: grpc.Future | None = None
        # When the running check began, or else when the last one ended.
        self._checked_at = math.inf
        self._read_before_check = 0
        self._reaches_node = False

    def check_on(self, channel: grpc.Channel | None) -> None:
        """Call it with `None` before the channel is closed."""
        with self._lock:
            if self._check:
                self._check.cancel()
            self._channel = channel
            self._check = None
            self._checked_at = now()
            self._reaches_node = channel is not None

    def finding(self, inbox: Inbox, lease_time: float) -> str | None:
        """The reason to leave, if there is one. It does not wait."""
        since = inbox.waiting_since
        limit = lease_time / 3 + LATE_SECONDS
        is_late = now() - since > limit
        with self._lock:
            # A proxy spreads the checks over its nodes, so it takes several to meet the faulty one.
            if self._crawls(inbox.read_bytes, 0 if is_late else CHECK_SECONDS):
                return "the connection delivers almost nothing"
            # gRPC does not show the bytes of an unfinished event. A node that responds must be sending a large one.
            longest = limit + _LARGEST_RECORD_SECONDS
            if self._reaches_node and now() - since < longest:
                return None
            if is_late and not self._event_patience.excuses(since, longest):
                return "the node's heartbeat is late"
        return None

    def _crawls(self, read_bytes: int, pause: float) -> bool:
        if self._check and self._check.done():
            # A proxy that names itself may keep a call on a node to which it sends no more checks.
            is_proxied = "server" in dict(self._check.initial_metadata() or ())
            self._reaches_node = self._check.code() == grpc.StatusCode.OK and not is_proxied
            self._check = None
            self._checked_at = now()
        seconds = now() - self._checked_at
        if self._check:
            is_slow = read_bytes - self._read_before_check < seconds * BYTES_PER_SECOND_MIN / 2
            is_late = seconds > _CHECK_SECONDS_MAX and is_slow
            return is_late and not self._check_patience.excuses(self._checked_at, PATIENT_SECONDS)

        if self._channel and seconds >= pause:
            self._check = self._channel.unary_unary("/grpc.health.v1.Health/Check").future(b"")
            self._checked_at = now()
            self._read_before_check = read_bytes
        return False
