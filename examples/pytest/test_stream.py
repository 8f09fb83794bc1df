"""Tests that use the fixtures of conftest.py."""

import subprocess
from typing import Any

import boto3


def read(kinesis: Any, stream: str) -> list[bytes]:
    """The first page of the stream's only shard."""
    shard = kinesis.list_shards(StreamName=stream)["Shards"][0]["ShardId"]
    start = kinesis.get_shard_iterator(StreamName=stream, ShardId=shard, ShardIteratorType="TRIM_HORIZON")
    return [record["Data"] for record in kinesis.get_records(ShardIterator=start["ShardIterator"])["Records"]]


def test_a_client_without_settings_writes_to_the_node(kinesis: Any, stream: str) -> None:
    client = boto3.client("kinesis")
    assert client.meta.endpoint_url == kinesis.meta.endpoint_url

    client.put_record(StreamName=stream, PartitionKey="key", Data=b"hello")
    assert read(kinesis, stream) == [b"hello"]


def test_a_trim_resets_a_stream(kinesis: Any, stream: str) -> None:
    kinesis.put_record(StreamName=stream, PartitionKey="key", Data=b"old")
    subprocess.run(["anabranch", "stream", "trim", stream, "--before", "now", "--yes", "--no-wait"], check=True)

    kinesis.put_record(StreamName=stream, PartitionKey="key", Data=b"new")
    assert read(kinesis, stream) == [b"new"]


def test_a_low_limit_fails_part_of_a_batch(kinesis: Any, stream: str) -> None:
    subprocess.run(["anabranch", "stream", "limits", stream, "--write-records", "5"], check=True)

    response = kinesis.put_records(StreamName=stream, Records=[{"PartitionKey": "key", "Data": b"hello"}] * 100)
    errors = {record.get("ErrorCode") for record in response["Records"]}
    assert errors == {None, "ProvisionedThroughputExceededException"}
    assert len(read(kinesis, stream)) == 100 - response["FailedRecordCount"]
