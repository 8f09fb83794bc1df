"""The worker's interface, and the calls of its handler."""

import contextlib
import secrets
import socket
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any, Literal

from ._client import Client, claim_process
from ._clock import now
from ._errors import Error, log
from ._lease import Lease, Position
from ._link import stream_ref
from ._membership import Membership
from ._records import Gap, Record
from .v1 import consumer_groups_pb2 as pb

# The handler's speed is unknown at first.
_FIRST_BATCH_RECORDS = 25


class Worker:
    """A member of a consumer group. It calls its handler in the thread of `run`, in order for each shard.

    `name` must be unique among the running workers. `start` applies only to a new group. `lease_time` sets the seconds
    for the whole group, and a call of the handler should need less than two thirds of them.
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
        max_records: int = 500,
        unpack_aggregates: bool = True,
        on_gap: Callable[[Gap], object] = log.warning,
    ) -> None:
        if not 1 <= max_records <= 10_000:
            raise ValueError(f"max_records must be 1 to 10,000, not {max_records}")
        if not (start.tzinfo if isinstance(start, datetime) else start in ("oldest", "latest")):
            raise ValueError(f'start must be "oldest", "latest" or a datetime with a time zone, not {start!r}')
        self._request = pb.ConsumeRequest(
            group={"stream": stream_ref(stream), "name": group},
            worker_name=name,
            start={"timestamp": start} if isinstance(start, datetime) else {start: True},
            lease_time=None if lease_time is None else timedelta(seconds=lease_time),
            max_records=max_records,
        )
        self._membership = Membership(client or Client(), self._request, unpack_aggregates)
        self._keeper = self._membership.keeper
        self._on_gap = on_gap
        self._batch_records = _FIRST_BATCH_RECORDS

    def run(self, handler: Callable[[Record], object]) -> None:
        """Processes records until `stop`, a permanent `Error`, or an exception from the handler, which it raises.

        In each case it checkpoints the records whose handler has returned, and leaves the group.
        """
        self._run(lambda records: handler(records[0]), 1)

    def run_batches(self, handler: Callable[[list[Record]], object]) -> None:
        """Like `run`, with 1 to `max_records` records of one shard in each call."""
        self._run(handler, self._request.max_records)

    def stop(self) -> None:
        """Lets `run` return after the current call of the handler. Any thread or signal handler may call it."""
        self._membership.stop()

    def _run(self, handler: Callable[[list[Record]], object], records_max: int) -> None:
        claim_process()
        if self._keeper.thread.ident:
            raise RuntimeError("a worker runs only once: create another one")
        self._request.worker_name = self._request.worker_name or f"{socket.gethostname()[:64]}-{secrets.token_hex(6)}"
        self._keeper.thread.start()
        try:
            with contextlib.closing(self._membership.deliveries()) as deliveries:
                for delivery in deliveries:
                    if isinstance(delivery, Gap):
                        self._on_gap(delivery)
                    elif isinstance(delivery.content, Gap):
                        self._call(delivery.lease, self._on_gap, delivery.content, delivery.end)
                    else:
                        self._process(delivery.lease, handler, delivery.content, delivery.end, records_max)
        except BaseException as exception:
            try:
                self._keeper.close()
            except Error as error:
                exception.add_note(f"The last checkpoint failed too: {error}")
            raise
        self._keeper.close()

    def _process(
        self, lease: Lease, handler: Callable[[Any], object], records: list[Record], end: Position, records_max: int
    ) -> None:
        done = 0
        while done < len(records):
            batch = records[done : done + min(records_max, self._batch_records)]
            done += len(batch)
            position = end if done == len(records) else (batch[-1].sequence_number, batch[-1].sub_sequence_number)
            if not self._call(lease, handler, batch, position, len(batch)):
                return

    def _call(self, lease: Lease, handler: Callable[[Any], object], content: Any, end: Position, size: int = 1) -> bool:
        keeper = self._keeper
        started_at = now()
        if not keeper.enter(lease):
            return False
        result = handler(content)
        if hasattr(result, "__await__"):
            raise TypeError("a handler must finish its work before it returns: wrap an async one in asyncio.run")

        seconds = now() - started_at
        keeper.busy_seconds += seconds
        # A batch that outlasts its lease would otherwise repeat forever.
        if lease.check_overrun(keeper.lease_time):
            self._batch_records = max(int(size * keeper.lease_time / 3 / seconds), 1)
        elif size == self._batch_records and seconds < keeper.lease_time / 2:
            self._batch_records += size if seconds < keeper.lease_time / 6 else size // 8
        lease.exit(end)
        return True
