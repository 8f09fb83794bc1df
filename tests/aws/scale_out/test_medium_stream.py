"""A stream that starts in one group spreads to added nodes, while writers without retries see no error."""

import base64
import itertools
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import clients
import pytest
from cluster import wait_until
from data_commands import Commands

STREAM, SHARDS, WRITERS = "orders", 32, 6
# Up to 10 MB a second, which is well above the threshold for balancing by traffic.
RECORD_BYTES, CALL_EVERY_SECONDS = 5_000, 0.1


def _write(api, stop):
    """Returns the number of calls, and the responses of those that failed in whole or in part."""
    keys = ({"PartitionKey": "k", "ExplicitHashKey": str(2**128 // SHARDS * shard)} for shard in range(SHARDS))
    records = [key | {"Data": base64.b64encode(os.urandom(RECORD_BYTES)).decode()} for key in keys]
    body = json.dumps({"StreamName": STREAM, "Records": records}).encode()
    failures = []
    for calls in itertools.count():
        if stop.wait(CALL_EVERY_SECONDS):
            return calls, failures
        response = clients.post(api, "PutRecords", body).json()
        if response.get("FailedRecordCount") != 0:
            failures.append(next((record for record in response.get("Records", []) if "ErrorCode" in record), response))


@pytest.mark.slow
@pytest.mark.alone
def a_busy_stream_grows_from_one_node_to_three_and_spreads_to_five_without_a_failed_call(make_cluster):
    cluster = make_cluster(groups=2)
    cluster.splits_groups = True
    first = cluster.add(f"--stream={STREAM}:{SHARDS}", first=True)

    def leaders():
        by_group = cluster.leaders()
        return {by_group.get(group) for group in cluster.shard_groups(STREAM).values()}

    def stored_bytes():
        return Commands(first.api).json("stream", "describe", STREAM)["storage"]["stored_bytes"]

    stop = threading.Event()
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(_write, first.api, stop) for _ in range(WRITERS)]
        try:
            wait_until(lambda: stored_bytes() > 100 << 20, "records for the new nodes to copy")
            for _ in range(2):
                cluster.add()
                cluster.add()
                cluster.wait_settled(seconds=600)
            wait_until(lambda: leaders() == set(cluster.nodes), lambda: f"five leaders, not {leaders()}", seconds=600)
        finally:
            stop.set()

    results = [writer.result() for writer in writers]
    assert [failure for _, failures in results for failure in failures] == []
    assert stored_bytes() == pytest.approx(sum(calls for calls, _ in results) * SHARDS * RECORD_BYTES, rel=0.01)
