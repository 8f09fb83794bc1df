"""How the Python worker joins events into batches, and how large those may be."""

import random
from types import SimpleNamespace

import pytest
from python_library import library

Backlog = library._backlog.Backlog
BatchSize = library._batch_size.BatchSize
LEASE_SECONDS = 10


def _records(first, count, size=0):
    return [library.Record("key", bytes(size), "", str(number), None, None, 0) for number in range(first, first + count)]


@pytest.mark.parametrize("max_wait", [0, 20])
def each_shard_is_delivered_in_order_in_time_and_never_joined_across_a_gap(max_wait):
    for seed in range(50):
        chance = random.Random(seed)
        backlog = Backlog(10, max_wait)
        shards = {name: SimpleNamespace(added=[], taken=[]) for name in "abc"}
        read_at = {}
        for time in range(200 + max_wait):
            name = chance.choice("abc")
            added = shards[name].added
            if time < 200:
                is_gap = chance.random() < 0.05
                items = [library.Gap(name, None, str(time))] if is_gap else _records(len(added), chance.randint(1, 12))
                backlog.add(name, items[0] if is_gap else items, (str(len(added) + len(items) - 1), None), time)
                added += items
                read_at |= {(name, item): time for item in items}

            while delivery := backlog.take(10, time):
                shard = shards[delivery.lease]
                batch = delivery.content if isinstance(delivery.content, list) else [delivery.content]
                shard.taken += batch
                assert delivery.end == (str(len(shard.taken) - 1), None), seed
                waited = time - read_at[delivery.lease, batch[0]]
                is_cut = any(isinstance(item, library.Gap) for item in shard.added[len(shard.taken) - 1 :][:2])
                assert len(batch) <= 10 and waited <= max_wait, seed
                assert len(batch) == 10 or waited == max_wait or is_cut, seed
        assert all(shard.taken == shard.added for shard in shards.values()), seed


def the_largest_batch_stops_waiting_when_memory_is_short():
    backlog = Backlog(1000, 60)
    backlog.add("small", _records(0, 1, 1 << 20), ("0", None), 0)
    backlog.add("large", _records(0, 62, 1 << 20), ("61", None), 1)
    assert backlog.take(1000, 2) is None
    backlog.add("small", _records(1, 1, 1 << 20), ("1", None), 2)
    assert backlog.take(1000, 2).lease == "large"
    assert backlog.take(1000, 2) is None


def a_quiet_shard_waits_for_one_batch_of_a_busy_one():
    backlog = Backlog(10, 0)
    backlog.add("busy", _records(0, 100), ("99", None), 0)
    backlog.add("quiet", _records(0, 1), ("0", None), 1)
    assert [backlog.take(10, time).lease for time in (2, 3, 4)] == ["busy", "quiet", "busy"]


def _sizes(call_seconds, record_seconds, is_renewed=True, first_call=None):
    size = BatchSize(25, 500, 300 if is_renewed else 0)
    if first_call:
        size.learn(*first_call, LEASE_SECONDS, has_lapsed=False)
    sizes = []
    for _ in range(8):
        sizes.append(size.records)
        seconds = call_seconds + size.records * record_seconds
        size.learn(size.records, seconds, LEASE_SECONDS, has_lapsed=not is_renewed and seconds > LEASE_SECONDS)
    return sizes


def batches_shrink_to_fit_the_lease_time_unless_that_saves_no_time():
    assert _sizes(0, 1)[:3] == [25, 3, 5]
    assert _sizes(0, 12) == [25, 1, 1, 1, 1, 1, 1, 1]
    assert _sizes(12, 0) == [25, 6, 25, 50, 100, 200, 400, 500]
    assert _sizes(12, 0, is_renewed=False) == [25, 6, 1, 1, 1, 1, 1, 1]
    assert _sizes(6, 0) == [25, 12, 25, 50, 100, 200, 400, 500]
    assert _sizes(6, 0, is_renewed=False) == [25] * 8


def batches_grow_again_after_one_slow_call_and_after_a_first_call_with_one_record():
    assert _sizes(2, 0, first_call=(25, 30)) == [2, 4, 8, 16, 32, 64, 128, 256]
    assert _sizes(4.5, 0, first_call=(25, 200)) == [1, 2, 3, 4, 5, 6, 7, 8]
    assert _sizes(12, 0, first_call=(1, 12)) == [2, 1, 2, 4, 8, 16, 32, 64]
    assert _sizes(0, 12, first_call=(1, 12)) == [2, 1, 1, 1, 1, 1, 1, 1]


def no_growth_takes_a_steady_handler_past_the_lease_time():
    for seed in range(500):
        chance = random.Random(seed)
        call_seconds = chance.uniform(0, 7)
        record_seconds = 10 ** chance.uniform(-4, 0) * (LEASE_SECONDS - call_seconds) / 25
        largest = max(_sizes(call_seconds, record_seconds, is_renewed=seed % 2))
        assert call_seconds + largest * record_seconds <= LEASE_SECONDS, seed
