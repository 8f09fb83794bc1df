"""What a worker passes to the application."""

from datetime import datetime
from typing import NamedTuple


class Record(NamedTuple):
    """A stored record, or with `sub_sequence_number` a part of one. `epoch` is the fencing token of the lease."""

    partition_key: str
    data: bytes
    shard_id: str
    sequence_number: str
    sub_sequence_number: int | None
    arrival: datetime
    epoch: int


class Gap(NamedTuple):
    """Unread records up to the arrival time `until` were trimmed. Without a sequence number, some may have expired."""

    shard_id: str
    until: datetime
    last_sequence_number: str | None

    def __str__(self) -> str:
        cause = f"were trimmed, up to {self.last_sequence_number}" if self.last_sequence_number else "may have expired"
        return f"unread records of {self.shard_id} that arrived by {self.until:%Y-%m-%dT%H:%M:%SZ} {cause}"
