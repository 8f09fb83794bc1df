"""Consumer groups through generated gRPC stubs."""

import contextlib
import json
import os
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import boto3
import clients
import cluster as clusters
import grpc
import grpc_stubs
import pytest
from grpc_stubs import pb

CALL_SECONDS_MAX = 120
SHARD_0 = "shardId-000000000000"


def _ref(stream, name="billing"):
    return pb.GroupRef(stream={"name": stream}, name=name)


class _Worker:
    """Reads one event at a time, so that a test decides when the worker responds."""

    def __init__(self, api, stream, name, group="billing", **request):
        self.stub = grpc_stubs.consumer_groups(api)
        request = pb.ConsumeRequest(group=_ref(stream, group), worker_name=name, **request)
        self.events = self.stub.Consume(request, timeout=CALL_SECONDS_MAX)
        self.worker = next(self.events).heartbeat.worker

    def next(self, kind):
        """The next event other than a heartbeat, which must be of this kind."""
        for event in self.events:
            if not event.HasField("heartbeat"):
                assert event.WhichOneof("event") == kind, event
                return getattr(event, kind)
            self.stub.Renew(pb.RenewRequest(worker=self.worker))
        raise AssertionError("the stream ended")

    def data(self):
        return [record.data for record in self.next("records").records]

    def checkpoint(self, lease, sequence_number=None, release=None, sub=None):
        position = sequence_number and pb.RecordPosition(sequence_number=sequence_number, sub_sequence_number=sub)
        return self.stub.Checkpoint(pb.CheckpointRequest(lease=lease, position=position, release=release))

    def end(self):
        """The status with which the stream ends."""
        return _error(list, self.events)[0]


def _error(call, *arguments, **named):
    with pytest.raises(grpc.RpcError) as raised:
        call(*arguments, **named)
    return raised.value.code().name, raised.value.details()


def _put(client, stream, data, hash_key=0):
    put = client.put_record(StreamName=stream, PartitionKey="key", ExplicitHashKey=str(hash_key), Data=data)
    return put["SequenceNumber"]


def _describe(api, stream, name="billing", kcl=False):
    return grpc_stubs.consumer_groups(api).DescribeConsumerGroup(
        pb.DescribeConsumerGroupRequest(group=_ref(stream, name), kcl=kcl)
    )


def the_old_owner_checkpoints_before_a_handover_and_is_fenced_after_it(node, client, new_name):
    stream = new_name()
    client.create_stream(StreamName=stream, ShardCount=2)
    first = _Worker(node.api, stream, "first")
    _, old = first.next("granted").lease, first.next("granted").lease
    processed = _put(client, stream, b"before", hash_key=2**127)
    assert first.data() == [b"before"] and not first.checkpoint(old).revoked

    second = _Worker(node.api, stream, "second")
    assert first.next("revoked") == old and first.checkpoint(old).revoked
    later = _put(client, stream, b"after", hash_key=2**127)
    first.checkpoint(old, processed, pb.RELEASE_HAND_OVER)

    granted = second.next("granted")
    assert (granted.lease.shard_id, granted.checkpoint.sequence_number) == (old.shard_id, processed)
    assert granted.lease.epoch > old.epoch and second.data() == [b"after"]
    assert first.next("released") == old
    assert _error(first.checkpoint, old, later)[0] == "ABORTED"


def a_renewal_accepts_a_handover_time_of_up_to_an_hour(node, stream):
    worker = _Worker(node.api, stream, "first")
    worker.stub.Renew(pb.RenewRequest(worker=worker.worker, handover_time={"seconds": 3600}))
    for seconds in (-1, 3601):
        code, details = _error(worker.stub.Renew, pb.RenewRequest(worker=worker.worker, handover_time={"seconds": seconds}))
        assert code == "INVALID_ARGUMENT" and "handover_time" in details


def a_silent_worker_loses_its_shard_and_nothing_after_a_latest_start_is_skipped(node, client, stream):
    _put(client, stream, b"too early")
    silent = _Worker(node.api, stream, "silent", start={"latest": True}, lease_time={"seconds": 2})
    _put(client, stream, b"never checkpointed")
    alive = _Worker(node.api, stream, "alive")
    assert not alive.next("granted").HasField("checkpoint")
    assert alive.data() == [b"never checkpointed"]
    assert silent.end() == "ABORTED"


def a_worker_that_leaves_frees_its_shard_and_a_partial_checkpoint_repeats_the_record(node, client, stream):
    aggregate = _put(client, stream, b"aggregate")
    first = _Worker(node.api, stream, "first", lease_time={"seconds": 3600})
    first.checkpoint(first.next("granted").lease, aggregate, sub=4)
    second = _Worker(node.api, stream, "")
    first.stub.Leave(pb.LeaveRequest(worker=first.worker))
    assert second.next("granted").checkpoint.sub_sequence_number == 4
    assert second.data() == [b"aggregate"]


def children_start_after_their_parent_is_finished(node, client, stream):
    _put(client, stream, b"parent")
    client.split_shard(StreamName=stream, ShardToSplit=SHARD_0, NewStartingHashKey=str(2**127))
    client.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1000})
    _put(client, stream, b"child")
    worker = _Worker(node.api, stream, "only")
    parent = worker.next("granted").lease
    assert worker.data() == [b"parent"] and worker.next("shard_ended") == parent
    assert [shard.owner for shard in _describe(node.api, stream).shards] == ["only", "", ""]

    worker.checkpoint(parent, release=pb.RELEASE_FINISH)
    assert worker.next("released") == parent
    children = [worker.next("granted").lease.shard_id for _ in range(2)]
    assert worker.data() == [b"child"]
    assert [shard.shard_id for shard in _describe(node.api, stream).shards] == children


def a_start_time_just_ahead_of_the_clock_skips_the_records_before_it(node, client, stream):
    start = datetime.now(UTC) + timedelta(minutes=1)
    worker = _Worker(node.api, stream, "only", start={"timestamp": start})
    lease = worker.next("granted").lease
    _put(client, stream, b"too early")
    client.split_shard(StreamName=stream, ShardToSplit=SHARD_0, NewStartingHashKey=str(2**127))
    assert worker.next("shard_ended") == lease
    client.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1000})


def a_reset_fences_the_owner_and_a_delete_ends_its_stream(node, client, stream):
    _put(client, stream, b"old")
    created = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamCreationTimestamp"]
    worker = _Worker(node.api, stream, "only", start={"latest": True})
    old = worker.next("granted").lease
    worker.stub.ResetConsumerGroup(pb.ResetConsumerGroupRequest(group=_ref(stream), start={"timestamp": created}))
    assert worker.next("released") == old and worker.next("granted").generation == 2
    assert worker.data() == [b"old"]
    assert _error(worker.checkpoint, old)[0] == "ABORTED"

    listing = pb.ListConsumerGroupsRequest(stream={"name": stream})
    [listed] = worker.stub.ListConsumerGroups(listing).groups
    assert (listed.name, listed.generation, listed.worker_count) == ("billing", 2, 1)
    worker.stub.DeleteConsumerGroup(pb.DeleteConsumerGroupRequest(group=_ref(stream)))
    assert worker.end() == "NOT_FOUND" and not worker.stub.ListConsumerGroups(listing).groups


def checkpoints_survive_kill_9_and_a_worker_takes_its_shard_back_by_name(own_node):
    client = clients.kinesis(own_node.api)
    client.create_stream(StreamName="orders", ShardCount=1)
    processed, _ = _put(client, "orders", b"processed"), _put(client, "orders", b"pending")
    before = _Worker(own_node.api, "orders", "a", lease_time={"seconds": 3600})
    old = before.next("granted").lease
    before.checkpoint(old, processed)
    own_node.kill()
    own_node.restart()
    after = _Worker(own_node.api, "orders", "a")
    assert after.next("granted").lease.epoch > old.epoch and after.data() == [b"pending"]


def a_worker_keeps_its_lease_and_checkpoint_when_the_coordination_leader_is_killed(start_cluster):
    cluster = start_cluster("--stream", "orders:1")
    processed = _put(clients.kinesis(cluster.apis()[0], attempts=10), "orders", b"processed")
    _Worker(cluster.apis()[0], "orders", "a", lease_time={"seconds": 3600}).events.cancel()
    coordination = cluster.coordination
    leader = cluster.leader(coordination)
    survivor = next(member for member in cluster.running() if member is not leader)
    worker = _Worker(survivor.api, "orders", "a")
    lease = worker.next("granted").lease
    assert worker.data() == [b"processed"]
    worker.checkpoint(lease, processed)

    leader.kill()
    pending = _put(clients.kinesis(survivor.api, attempts=10), "orders", b"pending")
    assert worker.data() == [b"pending"]
    [shard] = _describe(survivor.api, "orders").shards
    assert (shard.owner, shard.epoch, shard.checkpoint.sequence_number) == ("a", lease.epoch, processed)
    worker.checkpoint(lease, pending)
    leader.start()


def groups_take_nothing_from_the_shared_read_budget(own_node):
    client = clients.kinesis(own_node.api)
    client.create_stream(StreamName="orders", ShardCount=1)
    client.update_max_record_size(
        StreamARN=client.describe_stream(StreamName="orders")["StreamDescription"]["StreamARN"], MaxRecordSizeInKiB=4096
    )
    large = bytes(3 << 20)
    _put(client, "orders", large)
    start = {"StreamName": "orders", "ShardId": SHARD_0, "ShardIteratorType": "TRIM_HORIZON"}
    workers = [_Worker(own_node.api, "orders", "w", group=f"group-{nth}") for nth in range(3)]
    for worker in workers:
        worker.next("granted")
        assert worker.data() == [large]
    # Nine MiB against a shared 2 MiB/s would have put that budget in debt.
    assert len(client.get_records(ShardIterator=client.get_shard_iterator(**start)["ShardIterator"])["Records"]) == 1


def lag_is_described_and_reported_as_a_metric_without_any_worker(node, client, stream):
    worker = _Worker(node.api, stream, "only")
    lease = worker.next("granted").lease
    worker.checkpoint(lease, _put(client, stream, b"processed"), sub=0)
    [shard] = _describe(node.api, stream).shards
    assert shard.HasField("lag") and shard.lag.ToMilliseconds() == 0
    worker.stub.Leave(pb.LeaveRequest(worker=worker.worker))
    _put(client, stream, b"pending")
    assert _describe(node.api, stream).shards[0].lag.ToMilliseconds() > 0

    def lag():
        series = f'anabranch_consumer_group_lag_seconds{{stream="{stream}",group="billing"}} '
        return sum(
            float(line.removeprefix(series))
            for line in clusters.page(node.api, "/metrics").splitlines()
            if series in line
        )

    clusters.wait_until(lag, "a lag above 0")


def a_kcl_application_is_described_from_its_lease_table(node, client, stream):
    tables = boto3.client(
        "dynamodb", endpoint_url=node.api, region_name=clients.REGION, aws_access_key_id="a", aws_secret_access_key="a"
    )
    application = f"application-of-{stream}"
    assert _error(_describe, node.api, stream, application, kcl=True)[0] == "NOT_FOUND"
    tables.create_table(
        TableName=application,
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    processed = _put(client, stream, b"processed")
    lease = {"leaseOwner": {"S": "host-1"}, "leaseCounter": {"N": "7"}, "checkpoint": {"S": processed}}
    lease["checkpointSubSequenceNumber"] = {"N": "0"}
    for key in [SHARD_0, f"000000000000:another-stream:1:{SHARD_0}", "Leader"]:
        tables.put_item(TableName=application, Item={"leaseKey": {"S": key}, **lease})
    described = _describe(node.api, stream, application, kcl=True)
    [shard] = described.shards
    assert (described.workers, shard.epoch, shard.checkpoint.sequence_number) == (["host-1"], 7, processed)
    assert shard.HasField("lag") and shard.lag.ToMilliseconds() == 0


def invalid_requests_name_their_cause_and_change_nothing(node, client, new_name):
    stream = new_name()
    client.create_stream(StreamName=stream, ShardCount=2)
    earlier, later, foreign = _put(client, stream, b"1"), _put(client, stream, b"2"), _put(client, stream, b"3", 2**127)
    worker = _Worker(node.api, stream, "only")
    lease = worker.next("granted").lease
    worker.checkpoint(lease, later)
    for cause, call in {
        "before the current position": lambda: worker.checkpoint(lease, earlier),
        f"is not from {SHARD_0}": lambda: worker.checkpoint(lease, foreign),
        "position.sequence_number": lambda: worker.checkpoint(lease, "latest"),
        "is open": lambda: worker.checkpoint(lease, release=pb.RELEASE_FINISH),
        "group.name": lambda: _Worker(node.api, stream, "w", group="a b"),
        "worker_name": lambda: _Worker(node.api, stream, "a\nb"),
        "lease_time": lambda: _Worker(node.api, stream, "w", lease_time={"seconds": -1}),
        "timestamp": lambda: _Worker(node.api, stream, "w", group="new", start={"timestamp": {"seconds": 2**33}}),
        "start": lambda: worker.stub.ResetConsumerGroup(pb.ResetConsumerGroupRequest(group=_ref(stream))),
    }.items():
        code, message = _error(call)
        assert code == "INVALID_ARGUMENT" and cause in message, (cause, code, message)
    assert _error(_Worker, node.api, "no-such-stream", "w")[0] == "NOT_FOUND"
    described = _describe(node.api, stream)
    assert (described.workers, described.shards[0].checkpoint.sequence_number) == (["only"], later)


def a_policy_that_denies_reading_rejects_new_and_running_workers(node, client, stream):
    worker = _Worker(node.api, stream, "only", lease_time={"seconds": 3600})
    arn = client.describe_stream(StreamName=stream)["StreamDescription"]["StreamARN"]
    account = {"AWS": "arn:aws:iam::000000000000:root"}
    statement = {"Effect": "Deny", "Principal": account, "Action": "kinesis:GetRecords", "Resource": arn}
    client.put_resource_policy(ResourceARN=arn, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    assert _error(_Worker, node.api, stream, "new")[0] == "PERMISSION_DENIED"
    assert _error(worker.stub.Renew, pb.RenewRequest(worker=worker.worker))[0] == "PERMISSION_DENIED"
    _put(client, stream, b"denied")
    assert worker.end() == "PERMISSION_DENIED"


@contextlib.contextmanager
def _example(node, stream):
    program = grpc_stubs.ROOT / "examples/grpc-consumer/consumer.py"
    command = [sys.executable, program, node.api.removeprefix("http://"), stream, "billing", "worker-1"]
    environment = os.environ | {"PYTHONPATH": grpc_stubs.FOLDER}
    with subprocess.Popen(["timeout", str(CALL_SECONDS_MAX), *command], env=environment, stdout=subprocess.PIPE) as run:
        try:
            yield run.stdout
        finally:
            run.terminate()


def the_example_consumer_follows_a_split_and_resumes_after_its_checkpoint(node, client, stream):
    _put(client, stream, b"parent")
    with _example(node, stream) as output:
        assert output.readline() == b"key parent\n"
        client.split_shard(StreamName=stream, ShardToSplit=SHARD_0, NewStartingHashKey=str(2**127))
        client.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1000})
        last = _put(client, stream, b"child")
        assert output.readline() == b"key child\n"
        clusters.wait_until(
            lambda: _describe(node.api, stream).shards[0].checkpoint.sequence_number == last, "the checkpoint"
        )
    _put(client, stream, b"next")
    with _example(node, stream) as output:
        assert output.readline() == b"key next\n"
