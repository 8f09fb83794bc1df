"""Metrics of single shards are there for the streams and names that were asked for, and for no others."""

import re

import clients
import cluster as clusters
import pytest
import reading
from botocore.exceptions import ClientError

ALL = [
    "IncomingBytes",
    "IncomingRecords",
    "OutgoingBytes",
    "OutgoingRecords",
    "WriteProvisionedThroughputExceeded",
    "ReadProvisionedThroughputExceeded",
    "IteratorAgeMilliseconds",
]


def _samples(node, stream):
    """The node's metrics of a stream's shards: name and shard, and the value."""
    text = clusters.page(node.api, "/metrics")
    of_stream = rf'^anabranch_shard_(\w+)\{{stream="{re.escape(stream)}",shard="([^"]+)"\}} (\S+)$'
    return {(name, shard): float(value) for name, shard, value in re.findall(of_stream, text, re.MULTILINE)}


def _described(client, stream):
    summary = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]
    description = client.describe_stream(StreamName=stream)["StreamDescription"]
    assert summary["EnhancedMonitoring"] == description["EnhancedMonitoring"]
    return summary["EnhancedMonitoring"]


def metrics_appear_by_name_and_disappear_when_they_are_switched_off(node, client, stream, shard):
    client.put_record(StreamName=stream, PartitionKey="k", Data=b"before")
    assert (_samples(node, stream), _described(client, stream)) == ({}, [{"ShardLevelMetrics": []}])

    asked = ["IncomingBytes", "OutgoingRecords"]
    answer = client.enable_enhanced_monitoring(StreamName=stream, ShardLevelMetrics=asked)
    assert (answer["StreamName"], answer["CurrentShardLevelMetrics"]) == (stream, [])
    assert answer["DesiredShardLevelMetrics"] == asked
    assert answer["StreamARN"].endswith(f":stream/{stream}")
    assert _described(client, stream) == [{"ShardLevelMetrics": asked}]

    client.put_records(StreamName=stream, Records=[{"PartitionKey": "k", "Data": b"ten bytes!"}] * 3)
    assert len(reading.shard_to_tip(client, stream, shard)) == 4
    assert _samples(node, stream) == {("incoming_bytes_total", shard): 33, ("outgoing_records_total", shard): 4}

    answer = client.disable_enhanced_monitoring(StreamName=stream, ShardLevelMetrics=["IncomingBytes"])
    assert answer["CurrentShardLevelMetrics"] == asked
    assert answer["DesiredShardLevelMetrics"] == ["OutgoingRecords"]
    assert set(_samples(node, stream)) == {("outgoing_records_total", shard)}

    answer = client.enable_enhanced_monitoring(StreamName=stream, ShardLevelMetrics=["ALL"])
    assert answer["DesiredShardLevelMetrics"] == ALL
    client.put_record(StreamName=stream, PartitionKey="k", Data=b"x")
    reading.shard_to_tip(client, stream, shard)
    assert len(_samples(node, stream)) == len(ALL)
    client.disable_enhanced_monitoring(StreamName=stream, ShardLevelMetrics=["ALL"])
    assert (_samples(node, stream), _described(client, stream)) == ({}, [{"ShardLevelMetrics": []}])


def what_is_throttled_is_counted(own_node):
    client = clients.kinesis(own_node.api)
    client.create_stream(StreamName="narrow", ShardCount=1)
    asked = ["WriteProvisionedThroughputExceeded", "ReadProvisionedThroughputExceeded"]
    client.enable_enhanced_monitoring(StreamName="narrow", ShardLevelMetrics=asked)
    refused = 0
    for _ in range(10):
        entries = [{"PartitionKey": f"{nth}", "Data": b"x"} for nth in range(500)]
        refused += client.put_records(StreamName="narrow", Records=entries)["FailedRecordCount"]
    position = reading.iterator(client, "narrow", "shardId-000000000000")
    with pytest.raises(ClientError):
        for _ in range(50):
            client.get_records(ShardIterator=position, Limit=1)
    samples = _samples(own_node, "narrow")
    assert refused and samples[("write_throughput_exceeded_total", "shardId-000000000000")] == refused
    assert samples[("read_throughput_exceeded_total", "shardId-000000000000")] >= 1


def the_metrics_of_a_stream_survive_a_restart_and_go_with_it(start_node, new_name):
    node, name = start_node("--no-limits"), new_name()
    client = clients.kinesis(node.api)
    client.create_stream(StreamName=name, ShardCount=1)
    client.enable_enhanced_monitoring(StreamName=name, ShardLevelMetrics=["IncomingRecords"])
    node.kill()
    node.restart()
    client = clients.kinesis(node.api)
    assert _described(client, name) == [{"ShardLevelMetrics": ["IncomingRecords"]}]
    client.put_record(StreamName=name, PartitionKey="k", Data=b"x")
    assert set(_samples(node, name).values()) == {1}
    client.delete_stream(StreamName=name)
    assert _samples(node, name) == {}
    client.create_stream(StreamName=name, ShardCount=1)
    assert _described(client, name) == [{"ShardLevelMetrics": []}]
