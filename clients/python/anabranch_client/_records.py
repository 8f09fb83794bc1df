"""What a worker passes to the application."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, NamedTuple, Self

# The difference between the sequence numbers of neighbours in a chunk or a stored range.
SEQUENCE_STEP = 1 << 80


class Record:
    """A stored record, or with `sub_sequence_number` a part of one. `epoch` is the fencing token of the lease.

    It compares, unpacks and pickles like a named tuple, but computes most of its fields only when they are read.
    """

    __slots__ = ("_index", "_shared", "data", "partition_key")
    __match_args__ = ("partition_key", "data", "shard_id", "sequence_number", "sub_sequence_number", "arrival", "epoch")
    _fields = __match_args__

    partition_key: str
    data: bytes
    # Its place in a chunk, if it is from one.
    _index: int | None
    # The shard and the epoch. For a chunk, then the base of its numbers, its first counter and its arrival in
    # milliseconds. Otherwise, then the two numbers and the arrival.
    _shared: tuple[str, int, Any, Any, Any]

    def __new__(
        cls,
        partition_key: str,
        data: bytes,
        shard_id: str,
        sequence_number: str,
        sub_sequence_number: int | None,
        arrival: datetime,
        epoch: int,
    ) -> Self:
        record = object.__new__(cls)
        record.partition_key = partition_key
        record.data = data
        record._index = None
        record._shared = (shard_id, epoch, sequence_number, sub_sequence_number, arrival)
        return record

    @property
    def shard_id(self) -> str:
        return self._shared[0]

    @property
    def sequence_number(self) -> str:
        if self._index is None:
            return str(self._shared[2])
        _, _, base, counter, arrival_ms = self._shared
        return f"{base + (counter + self._index) * SEQUENCE_STEP + (arrival_ms // 1000 << 36)}"

    @property
    def sub_sequence_number(self) -> int | None:
        return self._shared[3] if self._index is None else None

    @property
    def arrival(self) -> datetime:
        return self._shared[4] if self._index is None else datetime.fromtimestamp(self._shared[4] / 1000, UTC)

    @property
    def epoch(self) -> int:
        return self._shared[1]

    def _asdict(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in self._fields}

    def _replace(self, **changes: Any) -> Self:
        return type(self)(**self._asdict() | changes)

    __replace__ = _replace

    def __iter__(self) -> Iterator[Any]:
        return iter(self._asdict().values())

    def __len__(self) -> int:
        return len(self._fields)

    def __getitem__(self, index: int | slice) -> Any:
        return tuple(self)[index]

    def __eq__(self, other: object) -> bool:
        return tuple(self) == tuple(other) if isinstance(other, Record) else NotImplemented

    def __hash__(self) -> int:
        return hash(tuple(self))

    def __reduce__(self) -> tuple[type[Self], tuple[Any, ...]]:
        return type(self), tuple(self)

    def __repr__(self) -> str:
        return f"Record({', '.join(f'{name}={value!r}' for name, value in self._asdict().items())})"


class Gap(NamedTuple):
    """Unread records up to the arrival time `until` were trimmed. Without a sequence number, some may have expired."""

    shard_id: str
    until: datetime
    last_sequence_number: str | None

    def __str__(self) -> str:
        cause = f"were trimmed, up to {self.last_sequence_number}" if self.last_sequence_number else "may have expired"
        return f"unread records of {self.shard_id} that arrived by {self.until:%Y-%m-%dT%H:%M:%SZ} {cause}"
