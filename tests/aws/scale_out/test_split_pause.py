"""A split succeeds between distant nodes and on slow disks. Run with -s to see how long the puts took."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import clients
import places
import pytest
import splitting
from cluster import wait_until
from data_commands import Commands

STREAM = "paused"
SHARDS = 12
RECORDS = [
    {"PartitionKey": "key", "ExplicitHashKey": str(2**127 // SHARDS * (2 * nth + 1)), "Data": ""}
    for nth in range(SHARDS)
]


def _put_seconds(connection):
    began = time.monotonic()
    response = connection.call("PutRecords", {"StreamName": STREAM, "Records": RECORDS})
    assert response.status == 200 and response.json()["FailedRecordCount"] == 0, response.body
    return time.monotonic() - began


@pytest.fixture
def all_places(tmp_path):
    with places.places(tmp_path / "places", 3, {places.SYNCS, places.PROXY}) as (made, lacking):
        if lacking:
            pytest.skip(f"no link or sync can be slowed here: {lacking}")
        yield made


@pytest.mark.alone
@pytest.mark.parametrize(("round_trip_ms", "sync_ms"), [(0, 0), (150, 0), (0, 100), (50, 50)])
def no_put_fails_during_a_split(all_places, make_cluster, round_trip_ms, sync_ms):
    cluster = make_cluster().start_at(all_places, f"{STREAM}:{SHARDS}", "--no-limits")
    cluster.splits_groups = True
    api = cluster.apis()[0]
    all_places[0].proxy.shape(round_trip_ms=round_trip_ms)
    for place in all_places:
        place.syncs.take(sync_ms)

    with closing(clients.Kept(api)) as connection, ThreadPoolExecutor(1) as pool:
        took = [_put_seconds(connection) for _ in range(3)]
        split = pool.submit(splitting.split, api, 1)
        while not split.done():
            took.append(_put_seconds(connection))
        took.append(_put_seconds(connection))

    print(f"\nround trip {round_trip_ms} ms, sync {sync_ms} ms: puts took {min(took):.2f} to {max(took):.2f} s")
    wait_until(lambda: split.result() in cluster.shard_groups(STREAM).values(), "the child in the status")
    assert len(splitting.stored(api, STREAM)) == SHARDS * len(took)
    for place in all_places:
        place.syncs.heal()


@pytest.mark.alone
def a_member_that_is_far_behind_pauses_the_writes_at_most_three_times(all_places, make_cluster):
    cluster = make_cluster().start_at(all_places, f"{STREAM}:{SHARDS}", "--no-limits")
    cluster.splits_groups = True
    group = cluster.shard_groups(STREAM)["shardId-000000000000"]
    leaders = cluster.leaders()
    leader = cluster.nodes[leaders[group]]
    slow = next(node for node in cluster.nodes if node not in (leaders[0], leader.id))
    all_places[0].proxy.shape(leader.id, slow, mbit_per_second=2)
    client = clients.kinesis(leader.api)
    # The link needs a minute for these.
    for _ in range(150):
        client.put_record(StreamName=STREAM, PartitionKey="key", ExplicitHashKey="0", Data=os.urandom(100_000))

    assert f"node {slow} cannot keep up" in Commands(leader.api).error("group", "split", group)
    assert leader.metric("anabranch_storage_split_holds_total") == 3
    all_places[0].proxy.heal()
    splitting.split(leader.api, group)
