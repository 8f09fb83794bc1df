"""The received records that the handler has not got yet. It joins them into batches, and chooses the next shard."""

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from ._lease import Lease, Position
from ._records import Gap, Record

_RECORD_OVERHEAD_BYTES = 400
_BYTES_MAX = 8 << 20
_WAITING_BYTES_MAX = 64 << 20


class Delivery(NamedTuple):
    """Without content, the shard has ended, and the handler has had all its records. A list can be empty."""

    lease: Lease
    content: list[Record] | Gap | None
    end: Position


@dataclass(slots=True)
class Encoded:
    """Records that are decoded just before their delivery, so that the handler finds them in the CPU's cache."""

    decode: Callable[[], tuple[list[Record], Position]]
    records: int
    size: int


class _Event(NamedTuple):
    content: list[Record] | Encoded | Gap | None
    end: Position
    size: int
    read_at: float


class _Shard:
    def __init__(self, queued_at: float) -> None:
        self.events: deque[_Event] = deque()
        # The time of its first event or of its last delivery.
        self.queued_at = queued_at
        self.size = 0
        self.records = 0
        # The gaps and the shard's end. No batch continues across one, so the records before it do not wait.
        self.breaks = 0


def _size(records: list[Record]) -> int:
    return sum([len(record.data) for record in records]) + len(records) * _RECORD_OVERHEAD_BYTES


class Backlog:
    def __init__(self, max_records: int, max_wait: float) -> None:
        self._max_records = max_records
        self._max_wait = max_wait
        self._size_max = _WAITING_BYTES_MAX if max_wait else _BYTES_MAX
        self._size = 0
        self._shards: dict[Lease, _Shard] = {}
        # `take` returns nothing before this time. It saves a pass over all shards for each event.
        self.due_at = math.inf

    def is_full(self) -> bool:
        return self._size > self._size_max

    def add(self, lease: Lease, content: list[Record] | Encoded | Gap | None, end: Position, read_at: float) -> None:
        if isinstance(content, Encoded) and self._max_wait:
            # A batch that waits to be full must count the parts of its aggregates.
            content, end = content.decode()
            if not content:
                return
        shard = self._shards.get(lease) or self._shards.setdefault(lease, _Shard(read_at))
        if isinstance(content, Encoded):
            size = content.size + content.records * _RECORD_OVERHEAD_BYTES
        elif isinstance(content, list):
            size = _size(content)
            shard.records += len(content)
        else:
            size = 0
            shard.breaks += 1
        shard.events.append(_Event(content, end, size, read_at))
        shard.size += size
        self._size += size
        self.due_at = min(self.due_at, read_at if self.is_full() else self._due_at(shard))

    def drop(self, lease: Lease) -> None:
        if shard := self._shards.pop(lease, None):
            self._size -= shard.size

    def take(self, records_max: int, time: float) -> Delivery | None:
        """Serves in turn the shards that need not wait. If memory is short, the largest batch stops waiting."""
        if time < self.due_at:
            return None
        shards = self._shards
        due = [lease for lease in shards if self._due_at(shards[lease]) <= time] if self._max_wait else shards
        if due:
            lease = min(due, key=lambda lease: shards[lease].queued_at)
        elif self.is_full():
            lease = max(shards, key=lambda lease: shards[lease].size)
        else:
            self.due_at = min(map(self._due_at, shards.values()), default=math.inf)
            return None

        shard = shards[lease]
        shard.queued_at = time
        if isinstance(content := shard.events[0].content, (list, Encoded)):
            delivery = Delivery(lease, *self._join(shard, records_max))
        else:
            shard.breaks -= 1
            delivery = Delivery(lease, content, shard.events.popleft().end)
        if not shard.events:
            self.drop(lease)
        if not shards:
            self.due_at = math.inf
        return delivery

    def _due_at(self, shard: _Shard) -> float:
        is_complete = shard.breaks or shard.records >= self._max_records
        return shard.events[0].read_at + (0 if is_complete else self._max_wait)

    def _join(self, shard: _Shard, records_max: int) -> tuple[list[Record], Position]:
        batch: list[Record] = []
        events = shard.events
        while events and len(batch) < records_max and isinstance(records := events[0].content, (list, Encoded)):
            _, end, size, read_at = events.popleft()
            if isinstance(records, Encoded):
                records, end = records.decode()
                shard.records += len(records)
            count = records_max - len(batch)
            if count < len(records):
                rest = records[count:]
                rest_size = size * len(rest) // len(records)
                records = records[:count]
                events.appendleft(_Event(rest, end, rest_size, read_at))
                end = (records[-1].sequence_number, records[-1].sub_sequence_number)
                size -= rest_size
            batch += records
            shard.size -= size
            self._size -= size
        shard.records -= len(batch)
        return batch, end
