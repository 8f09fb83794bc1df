"""A new node receives only the records of the groups that move to it."""

import os

import clients
from cluster import wait_until
from data_commands import Commands
from splitting import split

RECORDS = 256
RECORD_BYTES = 16 << 10


def a_move_after_a_split_copies_only_the_half_that_stayed(start_cluster):
    cluster = start_cluster("--stream", "orders:8")
    cluster.splits_groups = True
    api = cluster.nodes[1].api
    anabranch = Commands(api)
    anabranch.output("balance", "pause")
    records = [{"Data": os.urandom(RECORD_BYTES), "PartitionKey": str(nth)} for nth in range(RECORDS)]
    assert clients.kinesis(api).put_records(StreamName="orders", Records=records)["FailedRecordCount"] == 0
    [parent] = wait_until(lambda: set(cluster.shard_groups("orders").values()), "the stream's group")
    split(api, parent)

    def has_flushed():
        groups = [group for status in cluster.statuses().values() for group in status["groups"]]
        return all(group["flushed"] for group in groups if group["id"] == parent)

    wait_until(has_flushed, "a flush of the parent")
    new = cluster.add()
    anabranch.output("group", "move", parent, "--from", 3, "--to", new.id, "--wait")
    received = sum(new.metric(f"anabranch_consensus_{kind}_received_bytes_total") for kind in ("entry", "snapshot"))
    assert 0.3 < received / (RECORDS * RECORD_BYTES) < 0.7
