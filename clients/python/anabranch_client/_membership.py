"""Keeps a worker in its group, and turns the events of its Consume calls into work for the handler."""

import contextlib
import math
from collections.abc import Generator, Iterator, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

import grpc

from ._aggregates import ALL_HASH_KEYS, MAGIC, unpack
from ._client import Client
from ._clock import now, pause
from ._errors import Error, log
from ._keeper import Keeper
from ._lease import Lease, Position
from ._link import Link
from ._records import Gap, Record
from .v1 import consumer_groups_pb2 as pb
from .v1 import records_pb2, streams_pb2
from .v1.consumer_groups_pb2_grpc import ConsumerGroupsStub
from .v1.streams_pb2_grpc import StreamsStub

# A proxy responds to keepalive pings even if its node is frozen.
_SILENCE_SECONDS = 20
# A recovery or a delayed join can also end a membership early, but not this often in a row.
_EVICTIONS_MAX = 3
_STABLE_SECONDS = 60
_SHORTEST_RETENTION_MS = 3_600_000
_EXPIRY_CHECK_SECONDS = 60
_LISTINGS_MAX = 6


class Delivery(NamedTuple):
    lease: Lease
    content: list[Record] | Gap
    end: Position


class Membership:
    def __init__(self, client: Client, request: pb.ConsumeRequest, unpacks: bool) -> None:
        self.keeper = Keeper(client, self._end_silent_call)
        self._link = Link(client, "joining")
        self._request = request
        self._unpacks = unpacks
        self._call: grpc.Call | None = None
        self._waiting_since = math.inf
        self._expiry_checked_at = -math.inf
        self._evictions = 0

    def stop(self) -> None:
        self.keeper.is_stopping = True
        if self._call:
            self._call.cancel()

    def deliveries(self) -> Generator[Delivery | Gap, None, None]:
        failures = 0
        with contextlib.closing(self._link):
            while not self.keeper.is_stopping:
                joined_at = now()
                self.keeper.link.prefer(self._link)
                try:
                    # A new membership continues at the checkpoints.
                    self.keeper.retry(self.keeper.drop_leases)
                    yield from self._consume()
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

    def _end_silent_call(self) -> None:
        if self._call and now() - self._waiting_since > self.keeper.lease_time + _SILENCE_SECONDS:
            self._call.cancel()

    def _events(self) -> Iterator[pb.ConsumeResponse]:
        with self._link.attempt() as channel:
            self.keeper.renewed_at = self._waiting_since = now()
            self._call = call = ConsumerGroupsStub(channel).Consume(self._request)
            try:
                while not self.keeper.is_stopping:
                    self._waiting_since = now()
                    event = next(call)
                    self._waiting_since = math.inf
                    yield event
            except StopIteration:
                raise Error("UNAVAILABLE", "the server ended the call", "UNAVAILABLE") from None
            except grpc.RpcError:
                if not self.keeper.is_stopping:
                    raise

    def _consume(self) -> Iterator[Delivery | Gap]:
        leases = self.keeper.leases
        for index, event in enumerate(self._events()):
            if event.HasField("heartbeat"):
                self.keeper.heartbeat(event.heartbeat)
            if index == 0 or event.records.millis_behind_latest > _SHORTEST_RETENTION_MS:
                yield from self._expiry_gaps()

            match event.WhichOneof("event"):
                case "granted":
                    leases[event.granted.lease.epoch] = Lease(event.granted)
                case "records" if not (lease := leases[event.records.lease.epoch]).has_ended:
                    stored = event.records.records
                    yield Delivery(lease, list(self._records(lease, stored)), (stored[-1].sequence_number, None))
                case "trimmed":
                    lease = leases[event.trimmed.lease.epoch]
                    last = event.trimmed.gap.last_sequence_number
                    gap = Gap(lease.id.shard_id, event.trimmed.gap.last_arrival.ToDatetime(UTC), last)
                    yield Delivery(lease, gap, (last, None))
                case "revoked":
                    self._release(leases[event.revoked.epoch], pb.RELEASE_HAND_OVER)
                case "shard_ended":
                    self._release(leases[event.shard_ended.epoch], pb.RELEASE_FINISH)
                case "released":
                    leases.pop(event.released.epoch).lose()
                case "unreadable":
                    log.error("%s", event.unreadable.error.message)

    def _release(self, lease: Lease, release: pb.Release) -> None:
        # FINISH is safe: the handler skips records only if their lease has ended, or if no further event is read.
        lease.release = release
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

    def _records(self, lease: Lease, stored: Sequence[records_pb2.Record]) -> Iterator[Record]:
        shard_id = lease.id.shard_id
        epoch = lease.id.epoch
        resumed = lease.start.sequence_number if self._unpacks else None
        for record in stored:
            data = record.data
            number = record.sequence_number
            time = record.arrival
            arrival = datetime.fromtimestamp(time.seconds + time.nanos / 1e9, UTC)
            parts = unpack(data, self._hash_keys(lease)) if self._unpacks and data.startswith(MAGIC) else None
            if parts is None and number != resumed:
                yield Record(record.partition_key, data, shard_id, number, None, arrival, epoch)
            for index, key, part in parts or ():
                if number != resumed or index > lease.start.sub_sequence_number:
                    yield Record(key, part, shard_id, number, index, arrival, epoch)

    def _hash_keys(self, lease: Lease) -> range:
        lease.hash_keys = lease.hash_keys or self._list_hash_keys(lease.id.shard_id)
        return lease.hash_keys

    def _list_hash_keys(self, shard_id: str) -> range:
        request = streams_pb2.ListShardsRequest(stream=self._request.group.stream, max_results=1)
        if number := int(shard_id.removeprefix("shardId-")):
            request.filter.after_shard_id = f"shardId-{number - 1:012}"
        # A node may not know a new shard yet. One that stays missing has expired.
        for listings in range(_LISTINGS_MAX):
            for shard in self.keeper.retry(lambda: self.keeper.call("ListShards", request, StreamsStub)).shards:
                if shard.shard_id == shard_id:
                    return range(int(shard.hash_key_range.start), int(shard.hash_key_range.end) + 1)
            pause(listings)
        return ALL_HASH_KEYS
