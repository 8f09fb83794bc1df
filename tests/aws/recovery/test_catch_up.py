"""A node that returns or joins receives little more than what it lacks.

The log's quota, buckets and flushes are scaled down, so that a few dozen megabytes behave like many gigabytes.
"""

import clients
import pytest
import servers
from bulk import Bulk
from cluster import free_address, wait_until
from load import Load
from places import Place

BULK = "bulk"
MIB = 1 << 20
# A quota of 16 MiB keeps 8 MiB for a node that is down.
SMALL = {"log_quota_bytes": 16 * MIB, "storage_bucket_bytes": 4 * MIB, "memory_memtable_bytes": 8 * MIB}
SNAPSHOT = "anabranch_consensus_snapshot_received_bytes_total"
REUSED = "anabranch_consensus_snapshot_reused_bytes_total"
ENTRIES = "anabranch_consensus_entry_received_bytes_total"
SENT = "anabranch_consensus_snapshot_sent_bytes_total"


def _three_nodes(make_cluster, **settings):
    """A cluster with a stream of one shard, and the group of that shard."""
    cluster = make_cluster()
    variables = {f"ANABRANCH_SERVER_{key.upper()}": str(value) for key, value in (SMALL | settings).items()}
    members = servers.of_one_list(cluster, {number: (free_address(), free_address(), []) for number in (1, 2, 3)})
    for member in members.values():
        member.place = Place(member.data.name, member.data, environment=variables)
    servers.start(cluster, list(members.values()))
    cluster.wait_settled()
    client = clients.kinesis(cluster.apis()[0], attempts=5)
    client.create_stream(StreamName=BULK, ShardCount=1)
    client.get_waiter("stream_exists").wait(StreamName=BULK, WaiterConfig={"Delay": 1, "MaxAttempts": 120})
    (group,) = wait_until(lambda: set(cluster.shard_groups(BULK).values()), "the shard")
    return cluster, group


def _follower(cluster, group):
    leader = cluster.leader(group)
    return next(member for member in cluster.running() if member is not leader)


def _miss(cluster, bulk, member, mib):
    """Writes up to `mib` while `member` is down, and starts it again. Returns the bytes that it missed."""
    cluster.wait_settled(lag_entries_max=0)
    member.kill()
    before = bulk.mib()
    bulk.fill_to(cluster.apis(), mib)
    member.start()
    return (bulk.mib() - before) * MIB


def a_node_that_missed_a_fifth_of_the_data_receives_it_from_the_log(make_cluster):
    (cluster, group), bulk = _three_nodes(make_cluster, log_quota_bytes=160 * MIB), Bulk(BULK)
    bulk.fill_to(cluster.apis(), 80)
    # The next leader was a follower while the earlier entries were purged.
    member = cluster.leader(group)
    missed = _miss(cluster, bulk, member, 100)
    cluster.wait_settled(lag_entries_max=0)
    assert member.metric(REUSED) == 0 and member.metric(SNAPSHOT) < MIB
    assert missed / 2 < member.metric(ENTRIES) <= 1.5 * missed
    bulk.check(member.api)


def a_node_that_missed_more_than_the_quota_receives_only_what_it_missed(make_cluster):
    (cluster, group), bulk = _three_nodes(make_cluster), Bulk(BULK)
    bulk.fill_to(cluster.apis(), 120)
    member = _follower(cluster, group)
    missed = _miss(cluster, bulk, member, 150)
    cluster.wait_settled(lag_entries_max=0)
    assert member.metric(REUSED) > 100 * MIB
    assert member.metric(SNAPSHOT) + member.metric(ENTRIES) <= 1.5 * missed
    bulk.check(member.api)


def a_pull_resumes_after_the_receiver_and_then_the_sender_is_killed(make_cluster):
    (cluster, group), bulk = _three_nodes(make_cluster, cluster_snapshot_bytes_per_second=8 * MIB), Bulk(BULK)
    member = _follower(cluster, group)
    missed = _miss(cluster, bulk, member, 100)
    wait_until(lambda: member.metric(SNAPSHOT) > 30 * MIB, "a third of the snapshot")
    received = member.metric(SNAPSHOT)
    member.kill()
    member.start()
    wait_until(lambda: member.metric(SNAPSHOT) > 20 * MIB, "the pull to resume")
    sender = cluster.leader(group)
    assert sender.metric(SENT) > 0 and member.metric(REUSED) == 0, "the pull is not over"
    sender.kill()
    sender.start()
    cluster.wait_settled(lag_entries_max=0)
    # A pull that started over after either kill would receive at least 20 MiB twice.
    assert received + member.metric(SNAPSHOT) < missed + 16 * MIB
    bulk.check(member.api)


@pytest.mark.alone
def a_rate_limited_copy_finishes_under_writes_that_outlast_the_log(make_cluster):
    (cluster, group), bulk = _three_nodes(make_cluster, cluster_snapshot_bytes_per_second=4 * MIB), Bulk(BULK)
    member = _follower(cluster, group)
    _miss(cluster, bulk, member, 32)
    # The copy takes eight seconds, in which these writes fill three times what the log keeps.
    with Load(cluster, BULK, writers=2, batch=10, record_bytes=32 << 10, calls_per_second=5) as load:
        wait_until(lambda: member.metric(SNAPSHOT) >= 32 * MIB, "the first round")
        cluster.wait_settled(lag_entries_max=10)
    assert load.acknowledged() > 0
    cluster.wait_settled(lag_entries_max=0)
