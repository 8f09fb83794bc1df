"""No worker, shard or record holds up the others."""

import time

import clients
import grpc
import grpc_stubs
import pytest
from botocore.exceptions import ClientError
from cluster import Member, wait_until
from data_commands import SECONDS_MAX, Commands
from queue_client import Queue, numbers, pb


def _in_shard(shard, shards=4):
    return {"ExplicitHashKey": str((shard << 128) // shards + 99)}


def _share_of_memory_in_use(node):
    return Member.metric(node, "anabranch_memory_requests_bytes") / Member.metric(
        node, "anabranch_memory_requests_bytes_max"
    )


def the_read_ahead_of_many_queues_leaves_memory_to_puts(start_node):
    node = start_node("--no-limits", "--stream", "other:1")
    client = clients.kinesis(node.api)
    client.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})
    arns = []
    for stream in ("jobs", "mails", "scans", "bills"):
        source = Queue(node.api, stream)
        arns += [source.create(name=f"{stream}-{nth}").arn for nth in range(50)]
        for _ in range(30):
            source.put([0], Data=bytes(20_000), **_in_shard(0))

    waiting = [pb.ReceiveQueueRecordsRequest(queue_arn=arn, limit=1) for arn in arns]

    def all_have_received():
        receives = [(request, source.grpc.ReceiveQueueRecords.future(request)) for request in waiting]
        waiting[:] = [request for request, receive in receives if not receive.result().records]
        client.put_records(StreamName="other", Records=[{"PartitionKey": "k", "Data": bytes(1_000_000)}] * 8)
        return not waiting

    wait_until(all_have_received, lambda: f"a record from {len(waiting)} queues")
    assert not Member.metric(node, "anabranch_memory_refused_total")


def stalled_workers_of_consumer_groups_free_their_read_ahead_and_miss_nothing(start_node):
    shards = 64
    node = start_node("--no-limits", "--stream", f"scans:{shards}")
    client = clients.kinesis(node.api)
    for shard in range(shards):
        client.put_record(StreamName="scans", PartitionKey=str(shard), Data=bytes(800_000), **_in_shard(shard, shards))
    # A window that grows would move the records to the client.
    with grpc.insecure_channel(node.api.removeprefix("http://"), [("grpc.http2.bdp_probe", 0)]) as channel:
        group = {"stream": {"name": "scans"}, "name": "app"}
        request = grpc_stubs.pb.ConsumeRequest(group=group, start={"oldest": True}, lease_time={"seconds": SECONDS_MAX})
        events = grpc_stubs.rpc.ConsumerGroupsStub(channel).Consume(request, timeout=SECONDS_MAX)
        wait_until(lambda: Member.metric(node, "anabranch_storage_records_read_total") >= shards, "the read-ahead")
        wait_until(lambda: 0.1 < _share_of_memory_in_use(node) <= 0.5, "free memory", 30)
        keys = (int(record.partition_key) for event in events for record in event.records.records)
        assert sorted(next(keys) for _ in range(shards)) == list(range(shards))


@pytest.mark.parametrize("period_seconds", [2, 5], ids=["steady", "idle-between-calls"])
def a_periodic_worker_gets_every_shard_in_turn(own_node, period_seconds):
    queue = Queue(own_node.api).create()
    for shard in range(4):
        queue.put([shard] * 200, **_in_shard(shard))
    shards = set()
    for _ in range(4):
        # The worker's pace is the subject of the test.
        time.sleep(period_seconds)
        records = queue.receive(Limit=1)
        assert queue.acknowledge(records) == []
        shards.update(numbers(records))
    assert shards == set(range(4))


def records_under_a_disabled_key_are_passed_and_delivered_once_it_is_enabled(own_node):
    queue = Queue(own_node.api).create(receives=1)
    keys = own_node.data_dir / "master-keys"
    for key, values in {"old": range(205), "new": range(205, 300)}.items():
        Commands(own_node.api).output("key", "new", "--file", keys, "--id", key, "--alias", f"alias/{key}")
        queue.kinesis.start_stream_encryption(StreamName=queue.stream, EncryptionType="KMS", KeyId=f"alias/{key}")
        wait_until(lambda: queue.summary()["StreamStatus"] == "ACTIVE", "the new key")
        queue.put(values, **_in_shard(0))
    enabled = keys.read_text()
    own_node.stop()
    keys.write_text(enabled.replace("key old enabled", "key old disabled"))
    own_node.restart()
    queue.connect(own_node.api)

    readable = queue.take(95, WaitTimeSeconds=20)
    assert numbers(readable) == list(range(205, 300)) and queue.acknowledge(readable) == []
    with pytest.raises(ClientError, match="KMSDisabledException"):
        queue.receive(WaitTimeSeconds=3)
    assert queue.counts() == (205, 0, 0)
    wait_until(lambda: queue.metric("UnreadableQueueRecords") >= 205, "the metric")

    keys.write_text(enabled)
    recovered = queue.take(205, WaitTimeSeconds=20)
    assert numbers(recovered) == list(range(205)) and {record["ReceiveCount"] for record in recovered} == {1}
