"""An operator who splits the replication groups of a stream during the faults."""

import contextlib
import random
import subprocess
from collections import Counter
from pathlib import Path

import operators
from cluster import Cluster
from events import Events

STEP_SECONDS = 1
# The split continues without its command.
COMMAND_SECONDS_MAX = 5
# Groups never merge, and a node is sized for 32 replicas.
GROUPS_MAX = 32
# A run needs one committed split for each such period.
SECONDS_PER_SPLIT_MAX = 30


class Splitter:
    """Also lets `events` hit the leaders of the new groups."""

    def __init__(self, cluster: Cluster, stream: str, events: Events, seed: int) -> None:
        self.cluster = cluster
        self.stream = stream
        self.events = events
        self.rng = random.Random(f"splitter {seed}")
        cluster.splits_groups = True

    def step(self) -> None:
        """Requests one split, which may be rejected or cancelled."""
        member = self.rng.choice(list(self.cluster.nodes.values()))
        status = member.status()
        if not status:
            return
        shards = Counter(shard["group"] for shard in status["shards"] if shard["stream"] == self.stream)
        self.events.groups = sorted(shards) or self.events.groups
        divisible = [group for group, count in shards.items() if count > 1]
        if divisible and len(status["groups"]) <= GROUPS_MAX:
            with contextlib.suppress(subprocess.TimeoutExpired):
                operators.ask(member.api, "group", "split", str(self.rng.choice(divisible)), seconds=COMMAND_SECONDS_MAX)

    def check(self, seconds: float) -> None:
        """Counts by the nodes' log, because their metrics end with each kill."""
        log = Path(self.cluster.log.name).read_bytes()
        committed = log.count(b"group split committed")
        print(f"group splits: {committed} committed, {log.count(b'group split cancelled')} cancelled", flush=True)
        assert committed >= seconds // SECONDS_PER_SPLIT_MAX, f"only {committed} groups were split in {seconds:.0f} s"
