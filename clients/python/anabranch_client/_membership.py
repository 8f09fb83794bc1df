"""Keeps a worker in its group, and turns the events of its Consume calls into work for the handler."""

import contextlib
import functools
import math
from collections.abc import Generator, Iterator
from datetime import UTC, datetime

import grpc

from ._aggregates import MAGIC, unpack
from ._backlog import Backlog, Delivery, Encoded
from ._batch_size import BatchSize
from ._client import Client
from ._clock import now, pause
from ._errors import Error, log
from ._inbox import CHANNEL_OPTION, Event, Inbox
from ._keeper import Keeper
from ._lease import Lease, Position
from ._link import Link
from ._packed import Packed, records_of
from ._read_watch import ReadWatch
from ._records import Gap, Record
from .v1 import common_pb2, streams_pb2
from .v1 import consumer_groups_pb2 as pb
from .v1.streams_pb2_grpc import StreamsStub

# A recovery or a delayed join can also end a membership early, but not this often in a row.
_EVICTIONS_MAX = 3
_STABLE_SECONDS = 60
_SHORTEST_RETENTION_MS = 3_600_000
_EXPIRY_CHECK_SECONDS = 60


class Membership:
    def __init__(self, client: Client, request: pb.ConsumeRequest, unpacks: bool, max_call_time: float) -> None:
        self.keeper = Keeper(client, max_call_time, self._end_late_call)
        self._link = Link(client, "joining", CHANNEL_OPTION)
        self._request = request
        self._unpacks = unpacks
        self._inbox: Inbox | None = None
        self._expiry_checked_at = -math.inf
        self._evictions = 0
        self._watch = ReadWatch()
        self._shards: list[common_pb2.Shard] = []
        self._listed_ids: set[str] = set()

    def stop(self) -> None:
        self.keeper.is_stopping = True
        if inbox := self._inbox:
            inbox.cancel("the worker stops")

    def deliveries(self, size: BatchSize, max_wait: float) -> Generator[Delivery | Gap]:
        failures = 0
        with contextlib.closing(self._link):
            while not self.keeper.is_stopping:
                joined_at = now()
                self.keeper.link.prefer(self._link)
                try:
                    # A new membership continues at the checkpoints.
                    self.keeper.await_puts()
                    self.keeper.retry(self.keeper.drop_leases)
                    yield from self._consume(size, max_wait)
                except Error as error:
                    if self.keeper.is_stopping:
                        return
                    if now() - joined_at > _STABLE_SECONDS:
                        failures = self._evictions = 0
                    self._check_rejoin(error)
                    failures += 1
                    pause(failures)

    def _check_rejoin(self, error: Error) -> None:
        if error.status != "ABORTED":
            if not self._link.is_temporary(error) or error.code == "LimitExceededException":
                raise error
            return
        if now() - self.keeper.renewed_at < self.keeper.lease_time:
            cause = f"another worker has joined with the same name {self._request.worker_name!r}"
            error = Error("DuplicateWorkerName", f"{cause}: give each running worker its own name")
            self._evictions += 1
            if self._evictions == _EVICTIONS_MAX:
                raise error
        self._link.report_retry(error)

    def _end_late_call(self) -> None:
        if (inbox := self._inbox) and (finding := self._watch.finding(inbox, self.keeper.lease_time)):
            self._watch.check_on(None)
            inbox.cancel(finding)

    def _consume(self, size: BatchSize, max_wait: float) -> Iterator[Delivery | Gap]:
        try:
            with self._link.attempt() as channel, contextlib.closing(Inbox(channel, self._request)) as inbox:
                self._inbox = inbox
                try:
                    yield from self._deliver(channel, inbox, Backlog(self._request.max_records, max_wait), size)
                except grpc.RpcError, Error:
                    if not self.keeper.is_stopping:
                        raise
                finally:
                    self.keeper.is_joined = False
                    self._watch.check_on(None)
        finally:
            # Not earlier, because the link moves to the next endpoint only after a failure of its current channel.
            if self._inbox and self._inbox.closes_channel:
                self._link.close()

    def _deliver(
        self, channel: grpc.Channel, inbox: Inbox, backlog: Backlog, size: BatchSize
    ) -> Iterator[Delivery | Gap]:
        """Takes all events that have arrived before each delivery."""
        keeper = self.keeper
        keeper.renewed_at = now()
        is_first = True
        while not keeper.is_stopping:
            if not backlog.is_full() and (event := inbox.take(backlog.due_at - now())):
                self._accept(event, backlog)
                if is_first:
                    # Not earlier, because a slow lookup of the host would make the first check late.
                    self._watch.check_on(channel)
                if is_first or event.response.records.millis_behind_latest > _SHORTEST_RETENTION_MS:
                    is_first = False
                    yield from self._expiry_gaps()
            elif delivery := backlog.take(size.records, now()):
                if delivery.content is None:
                    self._release(delivery.lease, pb.RELEASE_FINISH)
                elif delivery.content:
                    yield delivery
                if delivery.lease.has_ended or delivery.lease.release:
                    backlog.drop(delivery.lease)

    def _accept(self, received: Event, backlog: Backlog) -> None:
        event = received.response
        read_at = received.read_at
        leases = self.keeper.leases
        match event.WhichOneof("event"):
            case "records" if not (lease := leases[event.records.lease.epoch]).has_ended and not lease.release:
                packed = received.packed
                count = packed.records if packed else len(event.records.records)
                decode = functools.partial(self._decode, lease, event.records, packed)
                backlog.add(lease, Encoded(decode, count, received.size), ("", None), read_at)
            case "heartbeat":
                self.keeper.heartbeat(event.heartbeat)
            case "granted":
                leases[event.granted.lease.epoch] = Lease(event.granted)
            case "trimmed":
                lease = leases[event.trimmed.lease.epoch]
                last = event.trimmed.gap.last_sequence_number
                gap = Gap(lease.id.shard_id, event.trimmed.gap.last_arrival.ToDatetime(UTC), last)
                backlog.add(lease, gap, (last, None), read_at)
            case "shard_ended":
                backlog.add(leases[event.shard_ended.epoch], None, ("", None), read_at)
            case "revoked":
                backlog.drop(lease := leases[event.revoked.epoch])
                self._release(lease, pb.RELEASE_HAND_OVER)
            case "released":
                backlog.drop(lease := leases.pop(event.released.epoch))
                lease.lose()
            case "unreadable":
                log.error("%s", event.unreadable.error.message)

    def _release(self, lease: Lease, release: pb.Release) -> None:
        # The handler skips the records of a revoked lease, so its handover must not become a finish.
        lease.release = lease.release or release
        self.keeper.retry(lambda: self.keeper.checkpoint(lease))

    def _expiry_gaps(self) -> list[Gap]:
        """Consume passes over expired records silently. A worker also runs without the right to describe its group."""
        if now() - self._expiry_checked_at < _EXPIRY_CHECK_SECONDS:
            return []
        self._expiry_checked_at = now()
        request = pb.DescribeConsumerGroupRequest(group=self._request.group)
        try:
            group = self.keeper.call("DescribeConsumerGroup", request)
        except Error as error:
            log.warning("cannot check for expired records: %s", error)
            return []
        return [Gap(gap.shard_id, gap.end.ToDatetime(UTC), None) for gap in group.gaps]

    def _decode(
        self, lease: Lease, event: pb.ConsumeResponse.Records, packed: Packed | None
    ) -> tuple[list[Record], Position]:
        if packed:
            stored, has_aggregate = records_of(packed, lease.id.shard_id, lease.id.epoch)
        else:
            stored = _plain(event)
            has_aggregate = any(record.data.startswith(MAGIC) for record in stored)
        has_parts = self._unpacks and (has_aggregate or lease.is_resuming)
        lease.is_resuming = False
        return self._parts(lease, stored) if has_parts else stored, (stored[-1].sequence_number, None)

    def _parts(self, lease: Lease, stored: list[Record]) -> list[Record]:
        resumed = lease.start.sequence_number
        shard_id = lease.id.shard_id
        epoch = lease.id.epoch
        records = []
        for record in stored:
            data = record.data
            number = record.sequence_number
            parts = unpack(data, shard_id, number, self._list_shards) if data.startswith(MAGIC) else None
            if parts is not None:
                arrival = record.arrival
                for index, key, part in parts:
                    if number != resumed or index > lease.start.sub_sequence_number:
                        records.append(Record(key, part, shard_id, number, index, arrival, epoch))
            elif number != resumed:
                records.append(record)
        return records

    def _list_shards(self, shard_id: str) -> list[common_pb2.Shard]:
        """Lists them at most once for `shard_id`. A worker also runs without that right."""
        if shard_id not in self._listed_ids:
            try:
                self._shards = self.keeper.retry(self._read_shard_pages)
                self._listed_ids = {shard.shard_id for shard in self._shards}
            except Error as error:
                if not self.keeper.is_stopping:
                    log.warning("cannot list the shards, so records of a reshard may repeat in %s: %s", shard_id, error)
            self._listed_ids.add(shard_id)
        return self._shards

    def _read_shard_pages(self) -> list[common_pb2.Shard]:
        shards: list[common_pb2.Shard] = []
        request = streams_pb2.ListShardsRequest(stream=self._request.group.stream)
        while True:
            page = self.keeper.call("ListShards", request, StreamsStub)
            shards += page.shards
            if not page.next_token:
                return shards
            request = streams_pb2.ListShardsRequest(next_token=page.next_token)


def _plain(event: pb.ConsumeResponse.Records) -> list[Record]:
    """The server may always send this form instead of chunks."""
    shard_id = event.lease.shard_id
    epoch = event.lease.epoch
    records = []
    arrival_seconds = None
    for record in event.records:
        time = record.arrival
        # The records of one put share their time.
        if (seconds := time.seconds + time.nanos / 1e9) != arrival_seconds:
            arrival_seconds = seconds
            arrival = datetime.fromtimestamp(seconds, UTC)
        records.append(
            Record(record.partition_key, record.data, shard_id, record.sequence_number, None, arrival, epoch)
        )
    return records
