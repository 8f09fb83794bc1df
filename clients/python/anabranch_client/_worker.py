"""The worker's interface, and the calls of its handler."""

import contextlib
import math
import secrets
import socket
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from types import AsyncGeneratorType, GeneratorType
from typing import Any, Literal

from ._backlog import Delivery
from ._batch_size import FIRST_RECORDS, BatchSize
from ._client import Client, claim_process
from ._clock import now
from ._errors import Error, log
from ._exit import is_normal_end, seconds_to_send
from ._handler_puts import HandlerPuts
from ._lease import Lease, Position
from ._link import stream_ref
from ._membership import Membership
from ._records import Gap, Record
from .v1 import consumer_groups_pb2 as pb

_MAX_CALL_TIME = 300
# Quick calls share one check of their lease for this long.
_RUN_SECONDS = 0.001


class Worker:
    """A member of a consumer group. It calls its handler in the thread of `run`, in order for each shard.

    `name` must be unique among the running workers. `start` applies only to a new group. `lease_time` sets the seconds
    for the whole group, after which a crashed worker loses its shards.

    The worker keeps its shards during a call of up to `max_call_time` seconds, and at least for the lease time. The
    default is 300, or the lease time if `lease_time` is set. A handover waits for such a call, but for at most 300 s
    or the lease time, whichever is longer.

    No checkpoint passes a call before the records that it has put in its own thread are stored. The next call does not
    wait for them. A failed put ends the worker, unless it has a callback, or that same call has taken the failure with
    `result`, `exception` or `flush`.

    `run_batches` waits up to `max_wait` seconds for `max_records` records of a shard. The wait ends early at the shard's
    end, and if 64 MiB are waiting. A stop or a handover drops the waiting records, and the next owner reads them again.
    """

    def __init__(
        self,
        stream: str,
        group: str,
        *,
        client: Client | None = None,
        name: str | None = None,
        start: Literal["oldest", "latest"] | datetime = "oldest",
        lease_time: float | None = None,
        max_call_time: float | None = None,
        max_records: int = 500,
        max_wait: float = 0,
        unpack_aggregates: bool = True,
        on_gap: Callable[[Gap], object] = log.warning,
    ) -> None:
        if not 1 <= max_records <= 10_000:
            raise ValueError(f"max_records must be 1 to 10,000, not {max_records}")
        if max_call_time is None:
            max_call_time = _MAX_CALL_TIME if lease_time is None else 0
        for setting, seconds in (("max_call_time", max_call_time), ("max_wait", max_wait)):
            if not seconds >= 0:
                raise ValueError(f"{setting} must be 0 or more seconds, not {seconds}")
        if not (start.tzinfo if isinstance(start, datetime) else start in ("oldest", "latest")):
            raise ValueError(f'start must be "oldest", "latest" or a datetime with a time zone, not {start!r}')
        self._request = pb.ConsumeRequest(
            group={"stream": stream_ref(stream), "name": group},
            worker_name=name,
            max_records=max_records,
        )
        # Protobuf 4 accepts no datetime or timedelta in a constructor.
        if isinstance(start, datetime):
            self._request.start.timestamp.FromDatetime(start)
        else:
            setattr(self._request.start, start, True)
        if lease_time is not None:
            self._request.lease_time.FromTimedelta(timedelta(seconds=lease_time))

        self._membership = Membership(client or Client(), self._request, unpack_aggregates, max_call_time)
        self._keeper = self._membership.keeper
        self._puts = HandlerPuts(self._membership.stop)
        self._on_gap = on_gap
        self._max_call_time = max_call_time
        self._max_wait = max_wait
        self._stream = stream

    def run(self, handler: Callable[[Record], object]) -> None:
        """Joins the group, and blocks while it calls `handler` with one record at a time. A worker runs only once.

        It keeps waiting while it has no shard, and retries without a limit while no node responds. `stop` ends it.
        However it ends, it waits for the puts of the calls that have returned. It then checkpoints those calls and leaves
        the group, within 10 s. A KeyboardInterrupt ends it too, but leaves the puts only 5 s, and the interrupted call of
        the handler repeats in the next worker.

        Raises:
            Exception: The handler's own, with a note that names the shard and the sequence number. The next worker gets
                that record again.
            Error: A permanent failure, such as a missing stream, a missing permission or `DuplicateWorkerName`. Or a put
                of the handler or the last checkpoint has failed, and the records since the previous one will repeat.
        """
        keeper = self._keeper
        puts = self._puts
        size = BatchSize(self._request.max_records, self._request.max_records, self._max_call_time)

        def call_each(lease: Lease, rest: Iterator[Record]) -> Record:
            """Returns the record of the last call."""
            ends_at = keeper.call_started_at + _RUN_SECONDS
            for record in rest:
                try:
                    result = handler(record)
                except Exception as exception:
                    self._add_notes(exception, "The handler", record.shard_id, *[record.sequence_number] * 2)
                    raise
                if result is not None:
                    _check_finished(result)
                if puts.call or keeper.is_stopping or now() > ends_at:
                    break
                lease.returned = record
            return record

        def process(lease: Lease, records: list[Record], end: Position) -> None:
            rest = iter(records)
            record = None
            while record is not records[-1] and keeper.enter(lease):
                keeper.call_started_at = started_at = now()
                try:
                    record = call_each(lease, rest)
                finally:
                    keeper.call_started_at = math.inf
                keeper.busy_seconds += (seconds := now() - started_at)
                if seconds > keeper.lease_time / 2:
                    lease.check_overrun(keeper.lease_time)
                done = end if record is records[-1] else (record.sequence_number, record.sub_sequence_number)
                lease.exit(done, puts.call and puts.end_call(record.shard_id, done[0], done[0]))

        self._run(process, size, 0)

    def run_batches(self, handler: Callable[[list[Record]], object]) -> None:
        """Like `run`, with the waiting records of one shard in each call, up to `max_records`."""
        keeper = self._keeper
        records_max = self._request.max_records
        # A program that waits for large batches has chosen their size.
        size = BatchSize(records_max if self._max_wait else FIRST_RECORDS, records_max, self._max_call_time)

        def process(lease: Lease, records: list[Record], end: Position) -> None:
            if keeper.enter(lease):
                # The handler may change its list.
                count = len(records)
                first_number = records[0].sequence_number
                seconds = self._call(handler, records, (records[0], records[-1]))
                size.learn(count, seconds, keeper.lease_time, lease.check_overrun(keeper.lease_time))
                lease.exit(end, self._puts.end_call(lease.id.shard_id, first_number, end[0]))

        self._run(process, size, self._max_wait)

    def stop(self) -> None:
        """Lets `run` return after the current call of the handler, which it does not interrupt, and after its puts.

        It does not wait for that. Any thread, the handler itself or a signal handler may call it.
        """
        self._membership.stop()

    def _run(self, process: Callable[[Lease, list[Record], Position], None], size: BatchSize, max_wait: float) -> None:
        claim_process()
        if self._keeper.thread.ident:
            raise RuntimeError("a worker runs only once: create another one")
        self._request.worker_name = self._request.worker_name or f"{socket.gethostname()[:64]}-{secrets.token_hex(6)}"
        self._keeper.thread.start()
        try:
            with self._puts.watching(), contextlib.closing(self._membership.deliveries(size, max_wait)) as deliveries:
                for delivery in deliveries:
                    # A logging handler or a signal handler can put in this thread between two calls.
                    self._puts.call = None
                    self._deliver(delivery, process)
        except BaseException as exception:
            try:
                self._close(seconds_to_send(exception))
            except Error as error:
                if is_normal_end(exception):
                    raise
                exception.add_note(f"The last checkpoint failed too: {error}")
            raise
        self._close()

    def _deliver(self, delivery: Delivery | Gap, process: Callable[[Lease, list[Record], Position], None]) -> None:
        if isinstance(delivery, Gap):
            self._call(self._on_gap, delivery, ())
        elif isinstance(delivery.content, list):
            process(delivery.lease, delivery.content, delivery.end)
        elif self._keeper.enter(lease := delivery.lease):
            self._call(self._on_gap, delivery.content, ())
            lease.exit(delivery.end, self._puts.end_call(lease.id.shard_id, delivery.end[0], delivery.end[0]))

    def _close(self, puts_seconds: float | None = None) -> None:
        try:
            self._keeper.close(puts_seconds)
        except Error:
            if not self._puts.failure:
                raise
        if self._puts.failure:
            origin, cause = self._puts.failure
            error = Error(*cause.args)
            self._add_notes(error, "A put of the handler", *origin)
            raise error

    def _call(self, handler: Callable[[Any], object], content: Any, bounds: tuple[Record, ...]) -> float:
        """Returns the seconds of the call. `bounds` has the first and the last record, if there are records."""
        keeper = self._keeper
        keeper.call_started_at = started_at = now()
        try:
            result = handler(content)
        except Exception as exception:
            if bounds:
                origin = (bounds[0].shard_id, bounds[0].sequence_number, bounds[-1].sequence_number)
                self._add_notes(exception, "The handler", *origin)
            raise
        finally:
            keeper.call_started_at = math.inf
        _check_finished(result)

        seconds = now() - started_at
        keeper.busy_seconds += seconds
        return seconds

    def _add_notes(self, exception: Exception, subject: str, shard_id: str, first: str, last: str) -> None:
        numbers = " to ".join(dict.fromkeys([first, last]))
        skip = f"anabranch consumer skip {self._stream} {self._request.group.name} --force --through"
        exception.add_note(f"{subject} failed in {shard_id}, at {numbers}. The next run repeats that call.")
        exception.add_note(
            f"Only if a record is the cause, drop the records from the checkpoint to there with `{skip} {last}`."
        )


def _check_finished(result: object) -> None:
    if hasattr(result, "__await__"):
        raise TypeError("a handler must finish its work before it returns: call an async one in an asyncio.Runner")
    if isinstance(result, GeneratorType | AsyncGeneratorType):
        raise TypeError("a handler must finish its work before it returns, so it cannot be a generator")
