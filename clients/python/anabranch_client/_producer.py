"""The producer's interface, and the thread that repeats its calls."""

import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from functools import cached_property
from typing import Self

from . import _client, _exit, _gevent
from ._batch import BATCH_BYTES, BATCH_RECORDS, RECORD_OVERHEAD_BYTES
from ._client import PATIENT_PING, Client, claim_process, is_forked
from ._clock import now, pause
from ._errors import Error
from ._handler_puts import watched
from ._link import Link, stream_ref
from ._outbox import RESEND_SECONDS_MAX, Outbox, Rejection
from ._produce_call import RECORD_SECONDS, ProduceCall
from ._result import Result, Stored
from ._timers import Patience
from .v1 import records_pb2 as pb

_RECORD_BYTES_MAX = 10 << 20
# How long `close` waits for its thread. That may need a lock of the code that a signal handler has interrupted.
_THREAD_END_SECONDS = 2
_PROBE_SECONDS = 2
_PROBE_PAUSE_SECONDS = 1
# Without these probes, a `put` that cannot wait would report an error that has ended long ago.
_IDLE_PROBE_PAUSE_SECONDS = 10


class Producer:
    """Stores each record once, in order for each partition key. Threads can share it.

    A record waits `linger` seconds for a batch, and fails after `retry_timeout` seconds of retries without progress.
    A thread that waits for its result ends the linger, as soon as no earlier batch is in flight. A callback does not.

    Creating a producer does not block, because it connects at the first `put`. Close it, or use it in `with`, to learn
    whether its last records were stored.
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
        self._opening = pb.ProduceOpen(stream=stream_ref(stream), unique_numbers=True, packed=True)
        self._opening.record_timeout.seconds = RECORD_SECONDS
        self._stream = stream
        self._client = client or Client()
        self._linger = linger
        self._buffer_bytes = buffer_bytes
        self._retry_timeout = retry_timeout
        self._thread: threading.Thread | None = None
        # A plain attribute is faster than the property.
        self._used_outbox: Outbox | None = None

    @cached_property
    def _outbox(self) -> Outbox:
        """Created at the first use, because gunicorn's `--preload` gives locks to gevent only after the import."""
        outbox: Outbox = vars(self).setdefault("_outbox", Outbox(self._stream))
        self._used_outbox = outbox
        return outbox

    def put(
        self, partition_key: str, data: bytes, *, explicit_hash_key: int | None = None, timeout: float | None = None
    ) -> Future[Stored]:
        """Queues a record, and returns before it is sent. The future gets its durable location, or its `Error`.

        It blocks while `buffer_bytes` are in use, until earlier records have their results. That is how a throttled or
        unavailable stream slows its producer. `timeout` limits only that wait. A queued record cannot be withdrawn, so
        the future's `cancel` returns False. Its callbacks run in the producer's thread, and must not wait for it.

        In the thread of a worker's handler, the record holds the worker's checkpoint until it is stored. See `Worker`.

        Raises, and queues nothing:
            TimeoutError: The buffer is still full after `timeout` seconds.
            Error: The producer is closed, or has had a permanent failure such as a missing stream. That error repeats
                until its cause has ended, and `put` waits up to 2 s to find that out.
            TypeError, ValueError: The key is no str, the data is not bytes, or both together exceed 10 MiB.
        """
        if _client.has_seen_fork:
            claim_process()
        if not isinstance(partition_key, str) or not isinstance(data, bytes):
            raise TypeError(f"put needs a str and bytes, not {type(partition_key).__name__} and {type(data).__name__}")
        key = partition_key.encode()
        size = len(key) + len(data)
        if size > _RECORD_BYTES_MAX:
            raise ValueError(f"the record has {size} bytes, and no stream accepts more than {_RECORD_BYTES_MAX}")
        hash_key = None if explicit_hash_key is None else str(explicit_hash_key)
        outbox = self._used_outbox or self._outbox
        try:
            caller = outbox.flushes.local.caller
        except AttributeError:
            caller = outbox.flushes.caller()

        with outbox.lock:
            while not (batch := outbox.newest).is_open or outbox.bytes >= self._buffer_bytes or outbox.is_closed:
                self._admit(timeout)
            # This paragraph has no call and no loop, where Python could run a signal handler.
            number = batch.end
            batch.fields += (key, data, caller)
            if hash_key is not None:
                batch.hash_keys[number] = hash_key
            batch.size += size
            outbox.bytes += size + RECORD_OVERHEAD_BYTES
            batch.end = number + 1

            if batch.size >= BATCH_BYTES or batch.end - batch.first >= BATCH_RECORDS:
                outbox.seal(batch)
            result = Result(batch, number)
            # Under a tracer, a signal handler can close the producer between any two lines.
            if outbox.is_finished and not result.done():
                raise _closed()
            if watched and (handler_puts := watched.get(threading.get_ident())):
                handler_puts.note(result, outbox)
                batch.watchers[number] = result
                result.is_settled = number in batch.outcomes
        return result

    def flush(self, timeout: float | None = None) -> None:
        """Sends the queued records at once, and blocks until all that were put before it have their results.

        In an outage, that lasts until they time out, after about `retry_timeout`.

        Raises:
            Error: The first failure since the last flush. Even if other threads flush too, it raises the failure of a
                record that it has waited for, or that its own thread has put.
            TimeoutError: Some records have no result after `timeout` seconds. They are still sent, as they are after a
                KeyboardInterrupt, and the next flush reports their failures.
        """
        claim_process()
        outbox = self._outbox
        with outbox.changed:
            flush = outbox.flushes.begin(outbox.newest.end)
            try:
                self._wait(lambda: outbox.settled_below() >= flush.end, timeout)
            finally:
                outbox.flushes.waiting.remove(flush)
            if error := outbox.flushes.report(flush):
                if (handler_puts := watched.get(threading.get_ident())) and handler_puts.call:
                    handler_puts.call.take_failures(outbox)
                raise error

    def close(self, timeout: float | None = None) -> None:
        """Rejects further puts, blocks and raises as `flush` does, and disconnects. A signal handler may call it.

        After `timeout` seconds, the records without a result fail with the code `Closed`, although those in flight may
        be stored. The end of a `with` block sets no timeout, except for 5 s after a KeyboardInterrupt.
        """
        if is_forked():
            return
        with self._outbox.changed:
            self._outbox.is_closed = True
            self._outbox.hurry()
        # The thread then sends the buffer by itself, and the exit waits for it.
        if not self._thread or _gevent.cannot_wait_for(self._thread):
            return
        try:
            self.flush(timeout)
        finally:
            self._halt()
            self._await_thread()
            _exit.forget(self._outbox)
            self._outbox.log.write()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _type: object, exception: BaseException | None, _traceback: object) -> None:
        try:
            self.close(_exit.seconds_to_send(exception))
        except (Error, TimeoutError) as error:
            if not exception or _exit.is_normal_end(exception):
                raise
            exception.add_note(f"The producer did not store all records: {error}")

    def _admit(self, timeout: float | None) -> None:
        """Waits for free space, and opens a batch if none is open."""
        claim_process()
        outbox = self._outbox
        if outbox.bytes >= self._buffer_bytes:
            self._wait(lambda: outbox.bytes < self._buffer_bytes or outbox.is_closed, timeout)
        if outbox.rejection and not outbox.is_closed:
            self._probe(outbox.rejection, timeout)
        if outbox.rejection:
            raise Error(*outbox.rejection.error.args)
        if outbox.is_closed:
            raise _closed()
        if not self._thread:
            self._start()
        if not outbox.newest.is_open:
            outbox.open_batch()

    def _wait(self, is_ready: Callable[[], bool], timeout: float | None) -> None:
        if threading.current_thread() is self._thread:
            raise RuntimeError("a callback cannot wait for its own producer: pass the work to another thread")
        self._outbox.hurry()
        if not self._outbox.changed.wait_for(is_ready, timeout):
            raise TimeoutError(f"{self._outbox.count_missing()} records have no result after {timeout} s")

    def _probe(self, rejection: Rejection, timeout: float | None) -> None:
        outbox = self._outbox
        if now() >= rejection.next_probe_at:
            rejection.probes_until = now() + _PROBE_SECONDS
            rejection.next_probe_at = rejection.probes_until + _PROBE_PAUSE_SECONDS
            outbox.changed.notify_all()
        if threading.current_thread() is not self._thread:
            seconds = min(rejection.probes_until - now(), _PROBE_SECONDS if timeout is None else timeout)
            outbox.changed.wait_for(lambda: outbox.rejection is not rejection, seconds)

    def _await_thread(self) -> None:
        """Unlike a join, it releases the lock of a `put` that a signal handler has interrupted."""
        outbox = self._outbox
        deadline = now() + _THREAD_END_SECONDS
        while not outbox.is_finished and now() < deadline and threading.current_thread() is not self._thread:
            # The thread may be about to open another connection.
            self._link.close()
            with outbox.changed:
                outbox.changed.wait_for(lambda: outbox.is_finished, 0.1)

    def _start(self) -> None:
        # Chosen this late, so that each fork of an unused producer is a writer of its own.
        self._opening.writer_id = os.urandom(16)
        self._link = Link(self._client, "sending", PATIENT_PING, warn=self._outbox.log.retry)
        self._thread = threading.Thread(target=self._run, name="anabranch-producer", daemon=True)
        try:
            self._thread.start()
        except RuntimeError:
            # The process is at its limit of threads, so the next `put` tries again.
            self._thread = None
            raise
        _exit.watch(self._outbox)

    def _halt(self) -> None:
        with self._outbox.changed:
            self._outbox.is_closed = True
            self._outbox.is_halted = True
            self._outbox.changed.notify_all()

    def _run(self) -> None:
        try:
            while True:
                with _gevent.exit_in_main_greenlet():
                    self._repeat_calls()
                    return
                self._outbox.settle()
        finally:
            self._finish()

    def _repeat_calls(self) -> None:
        failures = 0
        patience = Patience()
        while self._wait_for_work():
            try:
                has_failed = ProduceCall(self._outbox, self._opening, self._linger, patience).run(self._link)
            except Error as error:
                self._reject(error)
                has_failed = False
            failures = failures + 1 if has_failed else 0
            if has_failed and not self._outbox.is_halted:
                pause(failures)
            self._fail_overdue()

    def _wait_for_work(self) -> bool:
        outbox = self._outbox

        def is_probing() -> bool:
            return outbox.rejection is not None and now() < outbox.rejection.probes_until

        with outbox.changed:
            outbox.unsent.clear()
            seconds = _IDLE_PROBE_PAUSE_SECONDS if outbox.rejection else None
            outbox.changed.wait_for(lambda: outbox.pending or outbox.is_closed or is_probing(), seconds)
            return not outbox.is_halted and (bool(outbox.pending) or not outbox.is_closed)

    def _reject(self, error: Error) -> None:
        with self._outbox.changed:
            self._outbox.rejection = Rejection(error, now() + _PROBE_PAUSE_SECONDS)
            self._outbox.fail_all(error)
        self._outbox.settle()
        self._link.close()

    def _finish(self) -> None:
        outbox = self._outbox
        self._halt()
        try:
            with outbox.changed:
                outbox.fail_all(_closed())
            outbox.settle()
        finally:
            self._link.close()
            with outbox.changed:
                # A callback that raises SystemExit leaves its records here.
                outbox.abandon()
                outbox.is_finished = True
                outbox.changed.notify_all()

    def _fail_overdue(self) -> None:
        time = now()
        outbox = self._outbox
        with outbox.changed:
            for batch in outbox.pending:
                # One record of an unavailable shard must not keep its whole batch in the buffer.
                outbox.bytes -= batch.shrink()
                for number, retry in sorted(batch.retries.items()):
                    is_overdue = time - retry.failing_since > self._retry_timeout
                    if is_overdue or time - retry.unknown_since > RESEND_SECONDS_MAX:
                        message = f"not acknowledged after {time - batch.put_at:.0f} s: {retry.cause}"
                        outbox.fail(batch, number, Error("TimedOut", message))
        outbox.settle()


def _closed() -> Error:
    return Error("Closed", "the producer is closed")
