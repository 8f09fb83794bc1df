"""A shard has one limit, whoever leads it (I8).

ANABRANCH_LIMIT_SECONDS is for how long more than that is pushed.
"""

import base64
import http.client
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import clients
import cluster as clusters
import pytest
import reading

SECONDS = int(os.environ.get("ANABRANCH_LIMIT_SECONDS", "10"))
# What has to get through, as a share of the limit, and how the leader is lost meanwhile. A handover costs no
# time, so that a budget that the next leader had anew would be seen; after kill -9 nothing gets through for a
# moment, which the burst of a second makes up for. How much at the least, a slow machine cannot tell: it is
# judged at full size alone.
SHARE = (0.95, 1.02) if SECONDS >= 60 else (0.0, 1.10)
CHANGES = (clusters.Member.stop, clusters.Member.kill)[: 2 if SECONDS >= 60 else 1]
STREAM = "limited"
SHARD = "shardId-000000000000"
# AWS: 1 MiB/s and 1,000 records/s for a shard.
LIMIT_BYTES = 1 << 20
PUSHED = 3
RECORD_BYTES = 10_000
RECORDS_PER_CALL = 10
CALL_SECONDS_MAX = 20
# What a reader tries, waiting longer each time.
READ_ATTEMPTS = 20


class Pusher:
    """Pushes as many bytes as one shard takes through one node, or the next where it is down, whatever
    becomes of them."""

    def __init__(self, cluster, turn):
        self.cluster = cluster
        self.turn = turn
        self.stopping = threading.Event()
        self.refused = threading.Event()
        self.acknowledged_bytes = 0

    def run(self):
        connection, calls, began = None, 0, time.monotonic()
        while not self.stopping.is_set():
            if connection is None:
                apis = self.cluster.apis()
                connection = clients.Kept(apis[self.turn % len(apis)], CALL_SECONDS_MAX)
            try:
                self._call(connection, calls)
            except (OSError, http.client.HTTPException):
                connection = None
                self.turn += 1
            calls += 1
            # The pace is the test's: no faster than one limit's worth.
            due = began + calls * RECORDS_PER_CALL * RECORD_BYTES / LIMIT_BYTES
            self.stopping.wait(max(0.0, due - time.monotonic()))

    def _call(self, connection, call):
        data = base64.b64encode(os.urandom(RECORD_BYTES - len("key"))).decode()
        records = [{"Data": data, "PartitionKey": "key"}] * RECORDS_PER_CALL
        answer = connection.call("PutRecords", {"StreamName": STREAM, "Records": records})
        if answer.status != 200:
            assert answer.is_retryable(), answer.body
            return
        told = answer.json()["Records"]
        self.acknowledged_bytes += RECORD_BYTES * sum("SequenceNumber" in record for record in told)
        if any("ErrorCode" in record for record in told):
            self.refused.set()


@pytest.mark.alone
def a_shard_gets_its_limit_once_through_three_nodes_and_several_leaders(start_cluster):
    cluster = start_cluster("--stream", f"{STREAM}:1")
    group = cluster.shard_groups(STREAM)[SHARD]
    pushers = [Pusher(cluster, turn) for turn in range(PUSHED)]
    with ThreadPoolExecutor(PUSHED) as pool:
        running = [pool.submit(pusher.run) for pusher in pushers]
        try:
            # The burst that a new shard has is used up then.
            clusters.wait_until(lambda: all(pusher.refused.is_set() for pusher in pushers), "a refusal")
            term = cluster.claims()[group]["term"]
            began, before = time.time(), sum(pusher.acknowledged_bytes for pusher in pushers)
            for nth, change in enumerate(CHANGES, 1):
                # As long with each leader.
                pushers[0].stopping.wait(max(0.0, began + nth * SECONDS / (len(CHANGES) + 1) - time.time()))
                leader = cluster.leader(group)
                change(leader)
                leader.start()
            pushers[0].stopping.wait(max(0.0, began + SECONDS - time.time()))
            ended, after = time.time(), sum(pusher.acknowledged_bytes for pusher in pushers)
        finally:
            for pusher in pushers:
                pusher.stopping.set()
        for each in running:
            each.result()
    cluster.wait_settled()
    assert cluster.claims()[group]["term"] >= term + len(CHANGES), "the leader did not change"
    client = clients.kinesis(cluster.apis()[0], attempts=READ_ATTEMPTS)
    records = reading.shard_to_tip(client, STREAM, SHARD)
    written = sum(
        len(record["Data"]) + len(record["PartitionKey"])
        for record in records
        if began <= record["ApproximateArrivalTimestamp"].timestamp() <= ended
    )
    share = written / (ended - began) / LIMIT_BYTES
    told = (after - before) / (ended - began) / LIMIT_BYTES
    print(f"\n{share:.1%} of the limit written in {ended - began:.1f} s, {told:.1%} acknowledged, {PUSHED}00 % pushed", flush=True)
    assert SHARE[0] <= share <= SHARE[1]
