"""Data directories that earlier builds wrote still open. docs/internals/formats.md lists the fixtures."""

import tarfile
from pathlib import Path

import boto3
import clients
import grpc_stubs
from grpc_stubs import pb

# The first group and item were flushed to RocksDB. The second ones are only in the log, because the node was killed.
LEVEL_9_CHECKPOINTS = {
    "flushed": ("49681495082522692530535239706086742503084885094506168322", 4),
    "logged": ("49681495082522692530535239864543067531613560350313545730", 9),
}


def a_directory_of_feature_level_9_keeps_its_items_and_checkpoints(start_node, tmp_path):
    with tarfile.open(Path(__file__).parent / "fixtures/level-9.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    node = start_node(data_dir=tmp_path / "data")
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    tables = boto3.client("dynamodb", endpoint_url=node.api, region_name=clients.REGION, **keys)
    groups = grpc_stubs.consumer_groups(node.api)
    for name, (sequence_number, epoch) in LEVEL_9_CHECKPOINTS.items():
        assert tables.get_item(TableName="leases", Key={"leaseKey": {"S": name}})["Item"]["leaseCounter"] == {"N": "7"}
        request = pb.DescribeConsumerGroupRequest(group={"stream": {"name": "orders"}, "name": name})
        [shard] = groups.DescribeConsumerGroup(request).shards
        checkpoint = pb.RecordPosition(sequence_number=sequence_number, sub_sequence_number=3)
        assert (shard.owner, shard.epoch, shard.checkpoint) == ("w", epoch, checkpoint)


def a_directory_of_feature_level_10_opens_with_its_named_node_and_deleted_streams(start_node, tmp_path):
    """The stream `flushed` was created and deleted before a flush, and `logged` after it."""
    with tarfile.open(Path(__file__).parent / "fixtures/level-10.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    client = clients.kinesis(start_node(data_dir=tmp_path / "data").api)
    assert client.list_streams()["StreamNames"] == ["orders"]
    assert client.put_record(StreamName="orders", PartitionKey="k", Data=b"x")["ShardId"] == "shardId-000000000000"
