"""A link for calls with a short deadline.

A connection can take longer than that deadline, as when a name resolves slowly, and looks like a frozen node meanwhile.
So the link continues on the next endpoint in time, but keeps its earlier attempts. The first to get a response wins.
If that was slow, the link also connects to the next endpoint in advance, so that it can still leave a node in time.
"""

import contextlib
import queue
import threading

import grpc

from ._client import Client
from ._clock import now
from ._errors import Error
from ._link import TEMPORARY, Link

_CONNECT_SECONDS_MAX = 30
_SLOW_CONNECT_SECONDS = 1


class ControlLink(Link):
    def __init__(self, client: Client, timeout: float) -> None:
        super().__init__(client, "calling")
        self.timeout = timeout
        self._connecting = threading.Lock()
        # The endpoint and channel of each health check.
        self._probes: dict[grpc.Future, tuple[str, grpc.Channel]] = {}
        # With the seconds that each took.
        self._ended_probes: queue.SimpleQueue[tuple[grpc.Future, float]] = queue.SimpleQueue()
        # The probe of the selected endpoint.
        self._current: grpc.Future | None = None

    def prefer(self, other: Link) -> None:
        """Starts to connect to the endpoint of `other`, unless this link has a connection or waits for one."""
        if self._connecting.acquire(blocking=False):
            try:
                if not self._channel:
                    self._endpoints = other._endpoints.copy()
                    self._discard([probe for probe in self._probes if probe.done()])
                    self._current = self._start_probe(self._endpoints[0])
            finally:
                self._connecting.release()

    def close(self) -> None:
        self._discard(list(self._probes))
        super().close()

    def _connect(self) -> grpc.Channel:
        deadline = now() + self.timeout
        error = Error("DEADLINE_EXCEEDED", f"no connection after {self.timeout:.1f} s", "DEADLINE_EXCEEDED")
        if not self._connecting.acquire(timeout=self.timeout):
            raise error
        try:
            # A thread that has mostly waited for another one must not judge the next endpoint.
            if not self._channel and deadline - now() < self.timeout / 2:
                raise error
            with contextlib.suppress(queue.Empty):
                return self._channel or self._wait_for_probe(deadline)
            self.report_retry(error)
            self._endpoints.rotate(-1)
            self._current = None
            raise error
        finally:
            self._connecting.release()

    def _start_probe(self, endpoint: str) -> grpc.Future:
        started_at = now()
        channel = self._client._open(endpoint)
        probe = channel.unary_unary("/grpc.health.v1.Health/Check").future(b"", timeout=_CONNECT_SECONDS_MAX)
        self._probes[probe] = (endpoint, channel)
        ended = self._ended_probes
        probe.add_done_callback(lambda _: ended.put((probe, now() - started_at)))
        return probe

    def _wait_for_probe(self, deadline: float) -> grpc.Channel:
        """Also returns the failed channel of the selected endpoint, on which the call then reports the cause."""
        if not self._current:
            self._current = self._start_probe(self._endpoints[0])
        while True:
            probe, seconds = self._ended_probes.get(timeout=max(deadline - now(), 0))
            if probe not in self._probes:
                continue
            has_response = probe.code().name not in TEMPORARY
            if has_response or probe is self._current:
                break
            self._discard([probe])

        endpoint, channel = self._probes.pop(probe)
        self._current = None
        self._endpoints.rotate(-self._endpoints.index(endpoint))
        if has_response:
            self._discard(list(self._probes))
            if seconds > _SLOW_CONNECT_SECONDS and len(self._endpoints) > 1:
                self._start_probe(self._endpoints[1])
        self._channel = channel
        return channel

    def _discard(self, probes: list[grpc.Future]) -> None:
        for probe in probes:
            self._probes.pop(probe)[1].close()
        if not self._probes:
            self._ended_probes = queue.SimpleQueue()
