"""A node serves catch-up reads from its own replica, and counts them once."""

import time

import clients
import corruption
import reading
from cluster import STATUS_AGE_MAX, wait_until
from corruption import RECORDS, SHARD

STREAM = "orders"


def _wait_applied(cluster):
    """The leader serves the records that a follower has logged but not applied."""
    current_from = time.monotonic() + STATUS_AGE_MAX

    def agree():
        own = [{row["id"]: row["applied"] for row in status["groups"]} for status in cluster.statuses().values()]
        return own and own == [own[0]] * len(cluster.nodes)

    wait_until(lambda: time.monotonic() > current_from and agree(), "each node to apply every put")


def every_node_returns_the_same_backlog_from_its_own_replica(start_cluster):
    cluster = start_cluster(groups=1)
    kinesis = clients.kinesis(cluster.apis()[0], attempts=5)
    kinesis.create_stream(StreamName=STREAM, ShardCount=1)
    numbers = corruption.fill(kinesis, STREAM)
    _wait_applied(cluster)
    stored_bytes = sum(1_700 + len(str(at)) for at in range(RECORDS))

    for member in cluster.nodes.values():
        kinesis = clients.kinesis(member.api, attempts=10)
        page = kinesis.get_records(ShardIterator=reading.iterator(kinesis, STREAM, SHARD))
        assert ([record["SequenceNumber"] for record in page["Records"]], page["MillisBehindLatest"]) == (numbers, 0)

    def metric(name):
        return sorted(member.metric(f"anabranch_storage_{name}_total") for member in cluster.nodes.values())

    wait_until(lambda: metric("read_bytes") == [stored_bytes] * 3, "each node to count one read")
    assert metric("follower_read_bytes") == [0, stored_bytes, stored_bytes]
