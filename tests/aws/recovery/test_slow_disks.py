"""A cluster stays available while the syncs of several nodes are slow. Run with -s to see the measured times."""

import re
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import clients
import cluster as clusters
import places
import pytest
import servers

STREAM, SHARD = "slow", "shardId-000000000000"
RECORD = {"StreamName": STREAM, "Data": "", "PartitionKey": "key"}
FAILOVER_SYNC_MS, STEADY_SYNC_MS = 300, 1000
# The number of puts that are acknowledged during the steady phase.
STEADY_PUTS = 5
LONG_ELECTION_TIMEOUT_MS = 2000


def _put(connection):
    """Returns once a put is acknowledged."""
    clusters.wait_until(lambda: connection.call("PutRecord", RECORD).status == 200, "an acknowledged put")


def _terms(cluster):
    return {group: claim["term"] for group, claim in cluster.claims().items()}


def _wait_balanced(cluster):
    """Waits until no leadership transfer is due."""
    cluster.wait_settled()
    even = {cluster.groups // len(cluster.nodes)}
    clusters.wait_until(lambda: {leads for _, leads in cluster.balance().values()} == even, "balanced leaders")
    cluster.wait_settled()


def _failover_seconds(cluster, group, sync_ms):
    """Kills the leader of `group`, and returns the time until a put is acknowledged. Then restores the cluster."""
    leader = cluster.leader(group)
    survivors = [member for member in cluster.running() if member is not leader]
    for member in survivors:
        member.place.syncs.take(sync_ms)
    began = time.monotonic()
    leader.kill()
    try:
        with closing(clients.Kept(survivors[0].api)) as connection:
            _put(connection)
        return time.monotonic() - began
    finally:
        for member in survivors:
            member.place.syncs.heal()
        leader.start()
        _wait_balanced(cluster)


def _read_seconds_during_puts(member):
    """Returns the duration of each GetRecords call while `STEADY_PUTS` puts are acknowledged."""
    done, took = threading.Event(), []

    def write():
        try:
            with closing(clients.Kept(member.api)) as connection:
                for _ in range(STEADY_PUTS):
                    _put(connection)
        finally:
            done.set()

    with closing(clients.Kept(member.api)) as connection, ThreadPoolExecutor(1) as pool:
        start = {"StreamName": STREAM, "ShardId": SHARD, "ShardIteratorType": "TRIM_HORIZON"}
        iterator = connection.call("GetShardIterator", start).json()["ShardIterator"]
        writing = pool.submit(write)
        while not done.wait(clusters.LOOK_EVERY_SECONDS):
            began = time.monotonic()
            response = connection.call("GetRecords", {"ShardIterator": iterator})
            took.append(time.monotonic() - began)
            assert response.status == 200 and response.json()["Records"], response.body
        writing.result()
    return took


def _sync_buckets(member):
    """The cumulative counts of the sync histogram, by upper bound."""
    lines = re.findall(r'anabranch_log_sync_seconds_bucket{le="(.+)"} (\d+)', clusters.page(member.api, "/metrics"))
    return {float(bound): int(count) for bound, count in lines}


@pytest.mark.alone
def slow_syncs_neither_prevent_elections_nor_depose_leaders_nor_delay_reads(tmp_path, make_cluster):
    with places.places(tmp_path / "places", 3, {places.SYNCS}) as (all_places, lacking):
        if lacking:
            pytest.skip(f"no sync can be slowed here: {lacking}")
        cluster = make_cluster().start_at(all_places, f"{STREAM}:1", "--no-limits")
        group = cluster.shard_groups(STREAM)[SHARD]
        _wait_balanced(cluster)
        for sync_ms in (0, FAILOVER_SYNC_MS):
            print(f"\nfailover with syncs {sync_ms} ms slower: {_failover_seconds(cluster, group, sync_ms):.2f} s")

        leader, terms = cluster.leader(group), _terms(cluster)
        for member in cluster.running():
            member.place.syncs.take(STEADY_SYNC_MS)
        began = time.monotonic()
        try:
            reads = _read_seconds_during_puts(leader)
        finally:
            for member in cluster.running():
                member.place.syncs.heal()
        print(f"syncs {STEADY_SYNC_MS} ms slower: {STEADY_PUTS} puts in {time.monotonic() - began:.1f} s")
        print(f"{len(reads)} reads: p50 {statistics.median(reads) * 1000:.0f} ms, max {max(reads) * 1000:.0f} ms")
        cluster.wait_settled()
        assert _terms(cluster) == terms
        assert statistics.median(reads) < STEADY_SYNC_MS / 1000 / 4

        buckets = _sync_buckets(leader)
        assert (min(buckets), sorted(buckets)[-2]) == (0.0001, 10)
        assert buckets[10] - buckets[1] >= STEADY_PUTS - 1 and buckets[1] > 0


def no_leader_is_elected_before_the_configured_election_timeout(make_cluster):
    cluster, free = make_cluster(), clusters.free_address
    members = list(servers.of_one_list(cluster, {number: (free(), free(), []) for number in (1, 2, 3)}).values())
    for member in members:
        # The file ends with the [cluster] table.
        with Path(member.start_command[-1]).open("a") as file:
            file.write(f"election_timeout_ms = {LONG_ELECTION_TIMEOUT_MS}\n")
    servers.start(cluster, members)
    cluster.wait_settled()
    leader = cluster.leader(0)
    began = time.monotonic()
    leader.kill()
    assert cluster.leader(0) is not leader
    assert time.monotonic() - began > 1.4 * LONG_ELECTION_TIMEOUT_MS / 1000
    leader.start()
