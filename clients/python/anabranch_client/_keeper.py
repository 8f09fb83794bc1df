"""Checkpoints and renews a worker's leases, on a connection that carries no records.

It renews between the calls of the handler, and during a call within its limit. A worker whose handler hangs therefore
loses its shards to the others.
"""

import contextlib
import itertools
import math
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ._client import Client
from ._clock import now, pause
from ._control_link import ControlLink
from ._errors import Error
from ._lease import Lease
from .v1 import consumer_groups_pb2 as pb
from .v1.consumer_groups_pb2_grpc import ConsumerGroupsStub

_CONCURRENT_CHECKPOINTS = 16
_CLOSE_SECONDS = 10


def _timeout(lease_time: float) -> float:
    """Short enough to leave a frozen node within the lease time."""
    return min(max(lease_time / 3, 1), 5)


class Keeper:
    def __init__(self, client: Client, max_call_time: float, each_round: Callable[[], None]) -> None:
        self.leases: dict[int, Lease] = {}
        self.lease_time = 10.0
        self.renewed_at = -math.inf
        self.busy_seconds = 0.0
        self.call_started_at = math.inf
        self.is_joined = False
        self.is_stopping = False
        self.link = ControlLink(client, _timeout(self.lease_time))
        self._max_call_time = max_call_time
        self._each_round = each_round
        self._member: pb.Worker | None = None
        self._is_awaiting_puts = False
        self._is_closed = False
        self._wake = threading.Event()
        self.thread = threading.Thread(target=self._run, name="anabranch-leases", daemon=True)

    def heartbeat(self, heartbeat: pb.ConsumeResponse.Heartbeat) -> None:
        self._member = heartbeat.worker
        self.is_joined = True
        lease_time = heartbeat.lease_time.ToTimedelta().total_seconds()
        if lease_time != self.lease_time:
            self.lease_time = lease_time
            self.link.timeout = _timeout(lease_time)
            self._wake.set()

    def enter(self, lease: Lease) -> bool:
        """Lets the handler start with at least two thirds of the lease time left, or returns false."""
        while not lease.has_ended and not self.is_stopping:
            if lease.enter(min(self.lease_time / 3, 5)):
                return True
            started_at = now()
            is_revoked = bool(lease.release)
            try:
                self.retry(lambda: self.checkpoint(lease))
            except Error:
                if not self.is_stopping:
                    raise
            # Its release may still wait for puts.
            if is_revoked:
                break
            # With many shards these round trips add up. A busy worker confirms all its leases at once instead.
            self.busy_seconds += now() - started_at
        return False

    def call(self, method: str, request: object, stub: type = ConsumerGroupsStub) -> Any:
        with self.link.attempt() as channel:
            return getattr(stub(channel), method)(request, timeout=self.link.timeout)

    def retry(self, attempt: Callable[[], Any], at_least_until: float = 0) -> Any:
        """Continues until the worker stops. Leases outlast an outage, so giving up earlier would repeat records."""
        for failures in itertools.count():
            try:
                return attempt()
            except Error as error:
                if not self.link.is_temporary(error) or (self.is_stopping and now() > at_least_until):
                    raise
            pause(failures)

    def checkpoint(self, lease: Lease) -> None:
        lease.checkpoint(self.link)
        self.renewed_at = max(self.renewed_at, lease.confirmed_at)

    def await_puts(self, seconds: float | None = None) -> None:
        """Renews the leases until no checkpoint waits for a put. The producers' retry time limits that."""
        deadline = math.inf if seconds is None else now() + seconds
        self._is_awaiting_puts = True
        try:
            for checks in itertools.count():
                if not sum(lease.hurry_puts() for lease in self.leases.values()) or now() > deadline:
                    return
                pause(checks)
        finally:
            self._is_awaiting_puts = False

    def drop_leases(self) -> None:
        """Stores all progress first."""
        with ThreadPoolExecutor(_CONCURRENT_CHECKPOINTS, "anabranch-checkpoint") as pool:
            self._checkpoint_all(pool, [lease for lease in self.leases.values() if lease.is_due()])
        self.leases = {}

    def close(self, puts_seconds: float | None = None) -> None:
        self.is_stopping = True
        try:
            self.await_puts(puts_seconds)
        finally:
            self._leave()

    def _leave(self) -> None:
        self._is_closed = True
        self._wake.set()
        self.thread.join()
        deadline = now() + _CLOSE_SECONDS
        with contextlib.closing(self.link):
            self.retry(self.drop_leases, deadline)
            # If this fails, the leases expire.
            with contextlib.suppress(Error):
                if self._member:
                    self.retry(lambda: self.call("Leave", pb.LeaveRequest(worker=self._member)), deadline)

    def _run(self) -> None:
        with ThreadPoolExecutor(_CONCURRENT_CHECKPOINTS, "anabranch-checkpoint") as pool:
            while not self._is_closed:
                interval = min(self.lease_time / 6, 1)
                # A lasting failure also reaches the handler's thread, through Consume or `enter`.
                with contextlib.suppress(Error):
                    self._round(pool, interval)
                self._wake.wait(interval)
                self._wake.clear()

    def _round(self, pool: ThreadPoolExecutor, interval: float) -> None:
        self._each_round()
        leases = list(self.leases.values())
        for lease in leases:
            lease.check_overrun(self.lease_time)

        # The last renewal lasts until the limit.
        call_seconds = now() - self.call_started_at
        renewed_seconds = self._max_call_time - self.lease_time
        is_in_long_call = renewed_seconds > 0 and interval / 2 < call_seconds < renewed_seconds + interval
        # Not only after a heartbeat, which can wait behind a large record.
        is_due = now() + interval - self.renewed_at > self.lease_time / 3
        if is_due and self.is_joined and (is_in_long_call or call_seconds < 0):
            sent_at = now()
            with contextlib.suppress(Error):
                self.call("Renew", pb.RenewRequest(worker=self._member))
                self.renewed_at = sent_at

        # The events of a busy worker wait behind records, so only a checkpoint reveals a revoked lease in time.
        is_busy = is_in_long_call or self._is_awaiting_puts or self.busy_seconds > interval / 2
        self.busy_seconds = 0
        self._checkpoint_all(pool, [lease for lease in leases if is_busy or lease.is_due()])

    def _checkpoint_all(self, pool: ThreadPoolExecutor, due: list[Lease]) -> None:
        try:
            results = pool.map(self.checkpoint, due)
        except RuntimeError:
            # A pool accepts no work once the main thread has ended.
            results = map(self.checkpoint, due)
        list(results)
