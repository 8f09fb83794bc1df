"""The state of a producer's records. It is kept for each batch, and only a failed record has state of its own."""

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from ._clock import now
from ._errors import Error
from ._failures import Caller

if TYPE_CHECKING:
    from ._outbox import Outbox
    from ._result import Result

BATCH_RECORDS = 1000
# Only results show that a link moves, so a larger batch would hide a stall for longer.
BATCH_BYTES = 128 << 10
# About the memory of a record without its data, once a thread waits for its result.
RECORD_OVERHEAD_BYTES = 2000

# A record's final error, or its stored range: the shard, the first sequence number, and the numbers of its records.
Outcome = tuple[str, str, list[int]] | Error


@dataclass(slots=True)
class Retry:
    cause: Error | None = None
    failing_since: float = math.inf
    # When it was first sent with an unknown outcome.
    unknown_since: float = math.inf


class Batch:
    """The records with the numbers from `first` to below `end`. The outbox's lock guards all changes."""

    def __init__(self, outbox: Outbox, first: int) -> None:
        self.outbox = outbox
        self.first = self.end = self.settled_below = first
        # The key, the data and the caller of each record in turn. A flat list gives the garbage collector no work.
        self.fields: list[Any] = []
        self.hash_keys: dict[int, str] = {}
        # The bytes of its keys and data.
        self.size = 0
        self._freed_records = 0
        self.is_open = True
        self.is_awaited = False
        self.put_at = self.sent_at = now()
        # The number of the request that has carried it last.
        self.request = 0
        self.outcomes: dict[int, Outcome] = {}
        self.retries: dict[int, Retry] = {}
        # The only futures that it knows are those that a callback, a thread or a worker waits for.
        self.watchers: dict[int, Result] = {}

    def count_missing(self) -> int:
        return self.end - self.first - len(self.outcomes)

    def missing(self) -> list[int]:
        """The numbers without an outcome."""
        return [number for number in range(self.settled_below, self.end) if number not in self.outcomes]

    def record(self, number: int) -> tuple[bytes, bytes, Caller]:
        at = 3 * (number - self.first)
        return self.fields[at], self.fields[at + 1], self.fields[at + 2]

    def keys_and_datas(self) -> tuple[list[bytes], list[bytes]]:
        end = 3 * (self.end - self.first)
        return self.fields[0:end:3], self.fields[1:end:3]

    def retry(self, number: int) -> Retry:
        self.is_open = False
        return self.retries.get(number) or self.retries.setdefault(number, Retry())

    def note_unknown(self, number: int) -> None:
        retry = self.retry(number)
        retry.unknown_since = min(retry.unknown_since, self.sent_at)

    def shrink(self) -> int:
        """Frees the records that have their outcomes, and returns their share of the buffer."""
        count = self.count_missing()
        for number in self.outcomes if count else ():
            at = 3 * (number - self.first)
            self.fields[at] = self.fields[at + 1] = b""
            self.retries.pop(number, None)
        if not count:
            self.fields = []
            self.hash_keys = {}
            self.retries = {}
            self.watchers = {}
        size = sum(sum(map(len, fields)) for fields in self.keys_and_datas())
        freed = self.size - size + (len(self.outcomes) - self._freed_records) * RECORD_OVERHEAD_BYTES
        self.size = size
        self._freed_records = len(self.outcomes)
        return freed
