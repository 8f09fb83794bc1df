"""What one client has done with a steady flow of numbered records, and what is wrong with that."""

from collections import defaultdict
from dataclasses import dataclass, field

SHARDS = 6
# Each shard gets one record in this time.
TICK_SECONDS = 1


@dataclass
class Timeline:
    """Record `n` is due at `began` plus `n // SHARDS` ticks.

    `rewind_seconds` is how much of its work the client may repeat, and `None` permits no repeat. It may never
    repeat a record up to one of its `checkpoints`, which are by shard.
    """

    name: str
    began: float
    rewind_seconds: float | None = None
    is_ordered: bool = True
    first: dict = field(default_factory=dict)
    shards: dict = field(default_factory=lambda: defaultdict(list))
    checkpoints: dict = field(default_factory=dict)
    # All records below this number have arrived.
    complete: int = 0
    repeats: int = 0
    problems: list = field(default_factory=list)

    def due(self, number):
        return self.began + number // SHARDS * TICK_SECONDS

    def note(self, time, shard, number):
        earlier = self.shards[shard]
        if number in self.first:
            self._note_repeat(shard, number, earlier[-1][0] if earlier else time)
            return

        if self.is_ordered and earlier and earlier[-1][1] > number:
            self.problems.append(f"record {number} came after {earlier[-1][1]}")
        self.first[number] = time
        earlier.append((time, number))
        while self.complete in self.first:
            self.complete += 1

    def _note_repeat(self, shard, number, newest):
        self.repeats += 1
        rewind = newest - self.first[number]
        if number <= self.checkpoints.get(shard, -1):
            self.problems.append(f"record {number} was repeated after its checkpoint")
        elif self.rewind_seconds is None or rewind > self.rewind_seconds:
            self.problems.append(f"record {number} was repeated, with {rewind:.0f} s of work after it")

    def has_all(self, until):
        return self.due(self.complete) > until

    def pause(self, since, now):
        """The longest time after `since` in which a shard had a record waiting, and got none."""
        longest = 0
        for arrivals in self.shards.values():
            oldest = float("inf")
            for index in reversed(range(len(arrivals))):
                time, number = arrivals[index]
                if time < since:
                    break
                oldest = min(oldest, self.due(number))
                previous = arrivals[index - 1][0] if index else since
                longest = max(longest, time - max(previous, oldest, since))

        # A pause that has not ended has no arrival to show it.
        stalled = min((arrivals[-1][0] for arrivals in self.shards.values() if arrivals), default=since)
        return max(longest, now - max(stalled, self.due(self.complete), since))
