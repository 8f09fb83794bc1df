"""Nodes that outlive all that is done to them: shards keep their limits whoever leads (I8), and nothing piles up.

Nodes are stopped in their tracks, cut off and slowed, and never killed, while writers want three times what two shards
take: one by records, the other by bytes. It lasts a sixth of ANABRANCH_CHAOS_SECONDS (`chaos.py`), 400 s at the most.
"""

import dataclasses
import threading
from concurrent.futures import ThreadPoolExecutor

import chaos
import cluster as clusters
import figures
import history as histories
import leftovers
import pytest
from data_commands import Commands

# What is written is read back at 2 MiB a second, within `history.TIP_SECONDS_MAX`.
SECONDS = min(chaos.SECONDS / 6, 400)
STREAM = "limited"
MIB = 1 << 20
# Of a shard. Source: AWS quotas and limits.
RECORDS_PER_SECOND, BYTES_PER_SECOND = 1_000, MIB
# Of each shard. One that is refused waits a twentieth of a second, and so goes on wanting one limit's worth.
WRITERS = 3
# What a record has beside its filler, at the most: the number of its put, and its key.
RECORD_HEAD_BYTES = 60
# Nodes connect to each other when they first have something to say.
DESCRIPTORS_MORE_MAX = 8
# The budget and the block cache of a node. Source: docs/internals/design/memory.md.
GROWTH_BYTES_MAX = 448 * MIB


@dataclasses.dataclass(frozen=True)
class Load:
    """The calls of a shard's writers."""

    hash_key: int
    records: int
    filler_bytes: int


SMALL, LARGE = Load(0, 50, 0), Load(2**128 - 1, 5, 10_000)


class Greedy(histories.Writer):
    """Keeps to one shard."""

    def __init__(self, history, cluster, number, load):
        super().__init__(history, cluster, STREAM, number, chaos.SEED)
        self.load, self.was_throttled = load, False

    def run(self, stop):
        while not stop.is_set():
            self.write_at(self.load.hash_key, self.load.records, self.load.filler_bytes)
        self.connections.close()

    def _told(self, op, record):
        self.was_throttled |= record is not None and record.get("ErrorCode") == histories.THROTTLED
        return super()._told(op, record)


class Throttled(histories.Reader):
    """Reads a shard that has limits."""

    refusals = histories.Reader.refusals | {histories.THROTTLED}


def _limit(per_second, of_a_call):
    """A second's worth, and two calls of each writer: one that was admitted and has yet to get its time, and one that
    a gateway repeats. Source: docs/guarantees.md."""
    return {"per_second": per_second, "burst": per_second + 2 * WRITERS * of_a_call}


def _held(cluster):
    return {member.id: leftovers.held(member.pid, member.data) for member in cluster.running()}


def _check_nothing_has_piled_up(cluster, before):
    def is_flat():
        return all(held.descriptors <= before[node].descriptors + DESCRIPTORS_MORE_MAX for node, held in _held(cluster).items())

    clusters.wait_until(is_flat, lambda: f"nodes to hold what they held before, {before}: {_held(cluster)}")
    after = _held(cluster)
    print(figures.table([(f"node {node} holds", f"{before[node]}, then {after[node]}") for node in after]), flush=True)
    assert all(after[node].resident_bytes <= before[node].resident_bytes + GROWTH_BYTES_MAX for node in after)


@pytest.mark.parametrize("divisor", [1, 2], ids=["default-limits", "own-limits"])
def shards_keep_their_limits_and_nodes_their_size_in_chaos(start_at_places, tmp_path, divisor):
    cluster, lacking = start_at_places(f"{STREAM}:2")
    records_max, bytes_max = RECORDS_PER_SECOND // divisor, BYTES_PER_SECOND // divisor
    if divisor > 1:
        # A node responds once it has seen the change.
        for api in cluster.apis():
            Commands(api).output("stream", "limits", STREAM, "--write-records", records_max, "--write-bytes", bytes_max)
    print(f"\nchaos that kills nobody for {SECONDS:.0f} s, seed {chaos.SEED}", flush=True)
    before, groups = _held(cluster), sorted(set(cluster.shard_groups(STREAM).values()))
    history = histories.History(tmp_path / "history.jsonl")
    large_call_bytes = LARGE.records * (LARGE.filler_bytes + RECORD_HEAD_BYTES)
    history.tell(event="limits", records=_limit(records_max, SMALL.records), bytes=_limit(bytes_max, large_call_bytes))
    writers = [Greedy(history, cluster, nth, load) for nth, load in enumerate([SMALL] * WRITERS + [LARGE] * WRITERS)]
    harm = chaos.Chaos(cluster, groups, lacking, [kind for kind in chaos.KINDS if not kind.kills])
    stop = threading.Event()
    with ThreadPoolExecutor(len(writers)) as pool:
        running = [pool.submit(writer.run, stop) for writer in writers]
        try:
            clusters.wait_until(lambda: all(writer.was_throttled for writer in writers), "every writer to meet its limit")
            harm.run(SECONDS, running, stop)
        finally:
            stop.set()
    cluster.wait_settled()
    history.tell(event="final")
    readers = [Throttled(history, cluster, STREAM, 0, shard, chaos.SEED) for shard in range(2)]
    for reader in readers:
        reader.to_tip()
        reader.connections.close()
    history.close()
    print(figures.table([*harm.rows(), ("judged", history.judged())]), flush=True)
    _check_nothing_has_piled_up(cluster, before)
