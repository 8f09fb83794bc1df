"""A node starts from a copy of its directory without any command, and readers return with later positions."""

import shutil
import time
from dataclasses import dataclass
from typing import Any

import clients
import grpc_stubs
import pytest
import reading
from cluster import wait_until
from data_commands import Commands
from grpc_stubs import pb

STREAM = "orders"
SHARD = "shardId-000000000000"
LOST = 40


@dataclass
class Restored:
    """`kept` is the last number in the copy. `lost` and `iterator` are at the end of the lost records."""

    api: str
    client: Any
    kept: str
    lost: str
    iterator: str


def _put(client: Any, count: int) -> list[str]:
    return [client.put_record(StreamName=STREAM, PartitionKey="k", Data=b"x")["SequenceNumber"] for _ in range(count)]


def _pass_second(number: str) -> None:
    second = int(number) >> 36 & (1 << 36) - 1
    wait_until(lambda: time.time() > second + 1, "a later second of arrival")


def _numbers(records: list[dict[str, Any]]) -> list[str]:
    return [record["SequenceNumber"] for record in records]


def _iterator(client: Any, kind: str, number: str) -> Any:
    return reading.iterator(client, STREAM, SHARD, f"{kind}_SEQUENCE_NUMBER", StartingSequenceNumber=number)


def _read(client: Any, kind: str, number: str) -> list[str]:
    return _numbers(reading.to_tip(client, _iterator(client, kind, number)))


@pytest.fixture
def restored(start_node, tmp_path):
    node = start_node("--no-limits", "--groups", "1", "--stream", f"{STREAM}:1")
    client = clients.kinesis(node.api)
    _pass_second(client.list_shards(StreamName=STREAM)["Shards"][0]["SequenceNumberRange"]["StartingSequenceNumber"])
    kept = _put(client, 3)[-1]
    node.stop()
    shutil.copytree(node.data_dir, tmp_path / "copy")

    client = clients.kinesis(node.restart().api)
    lost = _put(client, LOST)[-1]
    iterator = _iterator(client, "AFTER", lost)
    node.stop()
    shutil.rmtree(node.data_dir)
    (tmp_path / "copy").rename(node.data_dir)
    _pass_second(lost)
    node.restart()
    return Restored(node.api, clients.kinesis(node.api), kept, lost, iterator)


@pytest.mark.parametrize("count", [3, 2 * LOST], ids=["beyond the tip", "overtaken"])
def a_lost_checkpoint_gets_exactly_the_new_records_in_every_api(restored, count):
    client = restored.client
    early = _iterator(client, "AFTER", restored.lost)
    new = _put(client, count)
    assert new[0] < restored.lost and (new[-1] > restored.lost) == (count > LOST)

    assert _numbers(reading.to_tip(client, early)) == new
    assert _read(client, "AT", restored.lost) == new
    assert _read(client, "AFTER", restored.lost) == new
    assert _read(client, "AT", restored.kept) == [restored.kept, *new]
    assert _read(client, "AFTER", new[1]) == new[2:]

    arn = client.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamARN"]
    consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName="fan")["Consumer"]["ConsumerARN"]
    start = {"Type": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": restored.lost}
    events = client.subscribe_to_shard(ConsumerARN=consumer, ShardId=SHARD, StartingPosition=start)["EventStream"]
    assert _numbers(next(iter(events))["SubscribeToShardEvent"]["Records"]) == new
    events.close()

    assert Commands(restored.api).output("tail", STREAM, "--after", restored.lost, "--exit-at-end") == b"x\n" * count


def an_iterator_from_before_the_restore_gets_the_new_records(restored):
    new = _put(restored.client, 3)
    assert _numbers(reading.to_tip(restored.client, restored.iterator)) == new


def a_consumer_group_with_a_lost_checkpoint_gets_the_new_records(restored):
    stub = grpc_stubs.consumer_groups(restored.api)
    events = stub.Consume(pb.ConsumeRequest(group={"stream": {"name": STREAM}, "name": "billing"}), timeout=120)
    worker = next(events).heartbeat.worker
    lease = next(event for event in events if event.HasField("granted")).granted.lease
    stub.Checkpoint(pb.CheckpointRequest(lease=lease, position={"sequence_number": restored.lost}))
    stub.Leave(pb.LeaveRequest(worker=worker))
    events.cancel()

    new = _put(restored.client, 1)
    record = Commands(restored.api).json("consume", STREAM, "--group", "billing", "--count", 1)
    assert [record["sequence_number"]] == new
