"""The producer's interface, and the thread that repeats its calls."""

import atexit
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Self

from ._client import Client, claim_process, is_forked
from ._clock import now, pause
from ._errors import Error, log
from ._link import Link, stream_ref
from ._outbox import RECORD_OVERHEAD_BYTES, RESEND_SECONDS_MAX, Outbox, Pending, Stored
from ._produce_call import BATCH_RECORDS, ProduceCall
from .v1 import records_pb2 as pb

_RECORD_BYTES_MAX = 10 << 20
# How long the server retries a record. After a failure, the other shards wait for up to this time.
_RECORD_TIMEOUT = {"seconds": 5}
_INTERRUPTED_CLOSE_SECONDS = 5


class Producer:
    """Stores each record once, in order for each partition key. Threads can share it.

    A record waits `linger` seconds for a batch, and fails after `retry_timeout` seconds of retries without progress.
    """

    def __init__(
        self,
        stream: str,
        *,
        client: Client | None = None,
        linger: float = 0.02,
        buffer_bytes: int = 32 << 20,
        retry_timeout: float = 90,
    ) -> None:
        if not (linger >= 0 and buffer_bytes > 0 and retry_timeout > 0):
            raise ValueError(f"{buffer_bytes=} and {retry_timeout=} must be positive, and {linger=} at least 0")
        self._opening = pb.ProduceOpen(stream=stream_ref(stream), record_timeout=_RECORD_TIMEOUT, unique_numbers=True)
        self._link = Link(client or Client(), "sending")
        self._linger = linger
        self._buffer_bytes = buffer_bytes
        self._retry_timeout = retry_timeout
        self._outbox = Outbox()
        self._thread: threading.Thread | None = None

    def put(
        self, partition_key: str, data: bytes, *, explicit_hash_key: int | None = None, timeout: float | None = None
    ) -> Future[Stored]:
        """Queues a record, and blocks while the buffer is full. The future's callbacks run in the producer's thread."""
        claim_process()
        if not isinstance(partition_key, str) or not isinstance(data, bytes):
            raise TypeError(f"put needs a str and bytes, not {type(partition_key).__name__} and {type(data).__name__}")
        size = len(partition_key.encode()) + len(data)
        if size > _RECORD_BYTES_MAX:
            raise ValueError(f"the record has {size} bytes, and no stream accepts more than {_RECORD_BYTES_MAX}")
        entry = pb.PutEntry(partition_key=partition_key, data=data)
        if explicit_hash_key is not None:
            entry.explicit_hash_key = str(explicit_hash_key)
        record = Pending(entry.SerializeToString(), size)

        outbox = self._outbox
        with outbox.changed:
            if outbox.bytes >= self._buffer_bytes:
                self._wait(lambda: outbox.bytes < self._buffer_bytes or outbox.is_closed, timeout)
            if outbox.is_closed:
                raise Error(*outbox.fatal.args) if outbox.fatal else Error("Closed", "the producer is closed")
            if not self._thread:
                self._start()
            record.number = outbox.next_number
            record.put_at = now()
            outbox.next_number += 1
            outbox.bytes += size + RECORD_OVERHEAD_BYTES
            outbox.pending[record.number] = record
            outbox.unsent.append(record)
            if len(outbox.unsent) in (1, BATCH_RECORDS):
                outbox.changed.notify_all()
        return record

    def flush(self, timeout: float | None = None) -> None:
        """Waits for the results of all earlier records. Raises the first `Error` since the last flush."""
        claim_process()
        with self._outbox.changed:
            end = self._outbox.next_number
            self._wait(lambda: self._outbox.settled_below() >= end, timeout)
            if error := self._outbox.unreported:
                self._outbox.unreported = None
                raise error

    def close(self, timeout: float | None = None) -> None:
        """Flushes and disconnects. The records that have no result after `timeout` fail."""
        if is_forked():
            return
        with self._outbox.changed:
            self._outbox.is_closed = True
        if not self._thread:
            return
        try:
            self.flush(timeout)
        finally:
            self._halt(Error("Closed", "the producer is closed"))
            # The thread may be about to open another connection.
            while self._thread.is_alive():
                self._link.close()
                self._thread.join(0.1)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _type: object, exception: BaseException | None, _traceback: object) -> None:
        try:
            self.close(_INTERRUPTED_CLOSE_SECONDS if isinstance(exception, KeyboardInterrupt) else None)
        except (Error, TimeoutError) as error:
            if not exception:
                raise
            exception.add_note(f"The producer did not store all records: {error}")

    def _wait(self, is_ready: Callable[[], bool], timeout: float | None) -> None:
        if threading.current_thread() is self._thread:
            raise RuntimeError("a callback cannot wait for its own producer: pass the work to another thread")
        self._outbox.urgent_below = self._outbox.next_number
        self._outbox.changed.notify_all()
        if not self._outbox.changed.wait_for(is_ready, timeout):
            raise TimeoutError(f"{len(self._outbox.pending)} records have no result after {timeout} s")

    def _start(self) -> None:
        # Chosen this late, so that each fork of an unused producer is a writer of its own.
        self._opening.writer_id = os.urandom(16)
        self._thread = threading.Thread(target=self._run, name="anabranch-producer", daemon=True)
        self._thread.start()
        atexit.register(self._report_unclosed)

    def _report_unclosed(self) -> None:
        if self._outbox.pending and not is_forked():
            log.error("%d records have no result at exit: close the producer first", len(self._outbox.pending))

    def _halt(self, error: Error) -> Error:
        with self._outbox.changed:
            self._outbox.is_closed = True
            self._outbox.fatal = self._outbox.fatal or error
            self._outbox.changed.notify_all()
            return self._outbox.fatal

    def _run(self) -> None:
        failures = 0
        try:
            while self._wait_for_records():
                has_failed = ProduceCall(self._outbox, self._opening, self._linger).run(self._link)
                failures = failures + 1 if has_failed else 0
                if has_failed and not self._outbox.fatal:
                    pause(failures)
                self._fail_overdue()
        except Error as error:
            self._halt(error)
        finally:
            cause = self._halt(Error("Closed", "the producer is closed"))
            self._outbox.settle([(record, cause) for record in self._outbox.pending.values() if not record.done()])
            self._link.close()
            atexit.unregister(self._report_unclosed)
            with self._outbox.changed:
                # A callback that raises SystemExit leaves its records here.
                self._outbox.pending.clear()
                self._outbox.changed.notify_all()

    def _wait_for_records(self) -> bool:
        with self._outbox.changed:
            self._outbox.unsent.clear()
            self._outbox.changed.wait_for(lambda: self._outbox.pending or self._outbox.is_closed)
            return bool(self._outbox.pending) and not self._outbox.fatal

    def _fail_overdue(self) -> None:
        time = now()
        with self._outbox.changed:
            overdue = [
                (record, Error("TimedOut", f"not acknowledged after {time - record.put_at:.0f} s: {record.cause}"))
                for record in self._outbox.pending.values()
                if time - record.failing_since > self._retry_timeout or time - record.unknown_since > RESEND_SECONDS_MAX
            ]
        self._outbox.settle(overdue)
