"""One connection, which moves to the next endpoint after a temporary failure."""

import contextlib
import threading
from collections import deque
from collections.abc import Callable, Iterator

import grpc

from ._client import Client
from ._errors import Error, call_error, log

# A proxy ends a call with UNKNOWN or CANCELLED.
TEMPORARY = {"UNAVAILABLE", "INTERNAL", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED", "UNKNOWN", "CANCELLED"}


def stream_ref(stream: str) -> dict[str, str]:
    return {"arn" if stream.startswith("arn:") else "name": stream}


class Link:
    def __init__(
        self, client: Client, activity: str, *options: tuple[str, int], warn: Callable[[str], None] = log.warning
    ) -> None:
        self._warn = warn
        self._client = client
        self._activity = activity
        self._options = options
        self._endpoints = deque(client.endpoints)
        self._channel: grpc.Channel | None = None
        self._lock = threading.Lock()

    def is_temporary(self, error: Error) -> bool:
        is_renewable = error.code == "ExpiredTokenException" and callable(self._client._credentials)
        return error.status in TEMPORARY or is_renewable

    @contextlib.contextmanager
    def attempt(self) -> Iterator[grpc.Channel]:
        """Lends the channel, and turns the failure of a call into an `Error`."""
        channel = self._channel or self._connect()
        try:
            yield channel
        except (grpc.RpcError, Error) as failure:
            error = failure if isinstance(failure, Error) else call_error(failure)
            if self.is_temporary(error):
                self.leave(channel, error)
            raise error from None
        except ValueError:
            if channel is self._channel:
                raise
            raise Error("CANCELLED", "another thread has closed the channel", "CANCELLED") from None

    def leave(self, channel: grpc.Channel, error: Error) -> None:
        """Cancels the calls on `channel`, and selects the next endpoint. It does so only once for each channel."""
        with self._lock:
            if channel is self._channel:
                self.report_retry(error)
                self._endpoints.rotate(-1)
                self._disconnect()

    def report_retry(self, error: Error) -> None:
        self._warn(f"{self._activity} again: {self._endpoints[0]}: {error}")

    def close(self) -> None:
        """Cancels the open calls, whose failures are then not reported."""
        self._disconnect()

    def abandon(self) -> None:
        """For a channel that could not start its thread, because closing it would never end."""
        self._channel = None

    def _connect(self) -> grpc.Channel:
        with self._lock:
            self._channel = self._channel or self._client._open(self._endpoints[0], *self._options)
            return self._channel

    def _disconnect(self) -> None:
        if channel := self._channel:
            self._channel = None
            channel.close()
