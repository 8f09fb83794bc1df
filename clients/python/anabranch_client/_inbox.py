"""Reads the events of a Consume call while the handler works, because gRPC cannot report which ones have arrived."""

import math
import queue
import threading
from dataclasses import dataclass

import grpc

from ._clock import now
from ._errors import Error
from ._packed import READ_METADATA, Packed, decode
from .v1 import consumer_groups_pb2 as pb

# The inbox's thread then replaces one of gRPC's, so an event passes no more threads than without an inbox.
CHANNEL_OPTION = ("SingleThreadedUnaryStream", 1)
_BYTES_MAX = 2 << 20
_EVENT_OVERHEAD_BYTES = 150


@dataclass(slots=True)
class Event:
    response: pb.ConsumeResponse
    packed: Packed | None
    # With the chunks expanded.
    size: int
    read_at: float


class Inbox:
    def __init__(self, channel: grpc.Channel, request: pb.ConsumeRequest) -> None:
        # gRPC passes the events on encoded, which gives their size.
        consume = channel.unary_stream("/anabranch.v1.ConsumerGroups/Consume")
        self._call = consume(request.SerializeToString(), metadata=READ_METADATA)
        self._channel = channel
        # OpenTelemetry's instrumentation returns a plain generator, which ends only with its channel.
        self.closes_channel = not hasattr(self._call, "cancel")
        self.waiting_since = now()
        self._events: queue.SimpleQueue[Event | Exception] = queue.SimpleQueue()
        # Each counter has one writer.
        self.read_bytes = self._queued_bytes = self._taken_bytes = 0
        self._has_space = threading.Event()
        self._is_closed = False
        self._thread = threading.Thread(target=self._read, name="anabranch-events", daemon=True)
        self._thread.start()

    def take(self, timeout: float) -> Event | None:
        """Returns the next event, or `None` after `timeout`. It raises the end of the call."""
        if timeout <= 0 and self._events.empty():
            return None
        try:
            event = self._events.get(timeout=None if timeout > threading.TIMEOUT_MAX else max(timeout, 0))
        except queue.Empty:
            return None
        if isinstance(event, Exception):
            raise event

        taken_before = self._taken_bytes
        self._taken_bytes += event.size
        if self._queued_bytes - taken_before > _BYTES_MAX:
            self._has_space.set()
        return event

    def cancel(self, reason: str) -> None:
        """Any thread or signal handler may call it."""
        self._events.put(Error("UNAVAILABLE", reason, "UNAVAILABLE"))
        if not self.closes_channel:
            self._call.cancel()

    def close(self) -> None:
        self._is_closed = True
        self._has_space.set()
        if self.closes_channel:
            self._channel.close()
        else:
            self._call.cancel()
        self._thread.join()

    def _read(self) -> None:
        end: Exception = Error("UNAVAILABLE", "the server ended the call", "UNAVAILABLE")
        try:
            for encoded in self._call:
                self.waiting_since = read_at = now()
                self.read_bytes += len(encoded) + _EVENT_OVERHEAD_BYTES
                response, packed = decode(encoded)
                event = Event(
                    response, packed, (packed.size if packed else len(encoded)) + _EVENT_OVERHEAD_BYTES, read_at
                )
                self._queued_bytes += event.size
                self._events.put(event)
                while self._queued_bytes - self._taken_bytes > _BYTES_MAX and not self._is_closed:
                    self.waiting_since = math.inf
                    self._has_space.wait()
                    self._has_space.clear()
                    self.waiting_since = now()
        except (grpc.RpcError, Error) as error:
            end = error
        except ValueError:
            # A generator starts its call only here, when the channel may be closed already.
            if not self._is_closed:
                raise
        finally:
            self.waiting_since = math.inf
            self._events.put(end)
