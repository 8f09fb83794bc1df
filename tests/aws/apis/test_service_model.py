"""Rules from the documentation of the Kinesis service model: page sizes, modes, partitions and regions."""

import json
import time

import boto3
import clients
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

MIB = 1 << 20


def _client(node, region, service="kinesis", key="any"):
    config = Config(retries={"total_max_attempts": 1})
    return boto3.client(
        service, region, endpoint_url=node.api, aws_access_key_id=key, aws_secret_access_key="any", config=config
    )


def _summary(client, name):
    return client.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]


def _error(call, **request):
    with pytest.raises(ClientError) as rejected:
        call(**request)
    return rejected.value.response["Error"]["Code"], rejected.value.response["Error"]["Message"]


def a_page_has_at_most_1000_shards_100_streams_or_100_consumers(start_node):
    streams = ",".join(["wide:1001", *(f"narrow-{index}:1" for index in range(100))])
    client = clients.kinesis(start_node("--no-limits", "--ephemeral", "--stream", streams).api)
    arn = _summary(client, "wide")["StreamARN"]
    for index in range(101):
        client.register_stream_consumer(StreamARN=arn, ConsumerName=f"consumer-{index}")
    for call, request, member, size in [
        (client.list_shards, {"StreamName": "wide", "MaxResults": 10_000}, "Shards", 1_000),
        (client.list_streams, {"Limit": 10_000}, "StreamNames", 100),
        (client.list_stream_consumers, {"StreamARN": arn, "MaxResults": 10_000}, "Consumers", 100),
    ]:
        page = call(**request)
        assert len(page[member]) == size
        assert len(call(**request, NextToken=page["NextToken"])[member]) == 1


def only_an_on_demand_stream_has_a_record_distribution_strategy(node, client, stream):
    def strategy():
        summary = clients.post(node.api, "DescribeStreamSummary", {"StreamName": stream}).json()
        return summary["StreamDescriptionSummary"].get("RecordDistributionStrategy")

    assert strategy() is None
    arn = _summary(client, stream)["StreamARN"]
    client.update_stream_mode(StreamARN=arn, StreamModeDetails={"StreamMode": "ON_DEMAND"})
    assert strategy() == "USER_PARTITION_KEY"


def a_batch_accepts_a_full_mebibyte_of_data_with_the_longest_key(client, stream):
    record = {"PartitionKey": "k" * 256, "Data": bytes(MIB)}
    assert client.put_records(StreamName=stream, Records=[record])["FailedRecordCount"] == 0
    larger = {**record, "Data": bytes(MIB + 1)}
    assert _error(client.put_records, StreamName=stream, Records=[larger])[0] == "ValidationException"


def a_continuation_lies_between_two_records(client, stream, shard):
    def put(data):
        return client.put_record(StreamName=stream, PartitionKey="key", Data=data)["SequenceNumber"]

    def first_event(kind, **start):
        consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName=kind)["Consumer"]["ConsumerARN"]
        position = {"Type": kind, **start}
        events = client.subscribe_to_shard(ConsumerARN=consumer, ShardId=shard, StartingPosition=position)["EventStream"]
        event = next(iter(events))["SubscribeToShardEvent"]
        events.close()
        client.deregister_stream_consumer(ConsumerARN=consumer)
        return event

    arn, old = _summary(client, stream)["StreamARN"], put(b"old")
    continuation = first_event("TRIM_HORIZON")["ContinuationSequenceNumber"]
    assert int(old) < int(continuation) < int(put(b"new"))
    for kind, number, expected in [
        ("AT_SEQUENCE_NUMBER", continuation, [b"new"]),
        ("AFTER_SEQUENCE_NUMBER", continuation, [b"new"]),
        ("AT_SEQUENCE_NUMBER", old, [b"old", b"new"]),
    ]:
        assert [record["Data"] for record in first_event(kind, SequenceNumber=number)["Records"]] == expected


def an_error_repeats_the_number_that_the_client_sent(node, stream, shard):
    millis = time.time_ns() // 1_000_000
    start = {"StreamName": stream, "ShardId": shard, "ShardIteratorType": "AT_TIMESTAMP"}
    for operation, request, expected in [
        ("GetShardIterator", {**start, "Timestamp": millis}, f"timestampInMillis: {millis}000,"),
        ("GetShardIterator", {**start, "Timestamp": millis * 1_000 + 1}, f"timestampInMillis: {millis}001000,"),
        ("ListShards", {"StreamName": stream, "ShardFilter": {"Type": "AT_TIMESTAMP", "Timestamp": millis}}, f"{millis}."),
        ("ListStreams", {"Limit": 99_999_999_999}, "Value '99999999999'"),
        ("ListStreams", {"Limit": -99_999_999_999}, "Value '-99999999999'"),
        ("CreateStream", {"StreamName": "huge", "ShardCount": 99_999_999_999}, "Value '99999999999'"),
    ]:
        assert expected in clients.post(node.api, operation, request).error()[1]
    late = {"StreamName": stream, "StreamCreationTimestamp": millis * 1_000}
    assert clients.post(node.api, "ListShards", late).error()[0] == "ResourceNotFoundException"


@pytest.mark.parametrize(("region", "partition"), [("cn-north-1", "aws-cn"), ("us-gov-west-1", "aws-us-gov")])
def arns_carry_the_partition_of_the_region_and_a_deny_ignores_it(node, client, stream, region, partition):
    there = _client(node, region, key="OTHER")
    arn = _summary(there, stream)["StreamARN"]
    assert arn == f"arn:{partition}:kinesis:{region}:000000000000:stream/{stream}"
    consumer = there.register_stream_consumer(StreamARN=arn, ConsumerName="audit")["Consumer"]["ConsumerARN"]
    assert consumer.startswith(f"{arn}/consumer/audit:")
    client.deregister_stream_consumer(ConsumerARN=consumer)
    user = _client(node, region, "sts", "OTHER").get_caller_identity()["Arn"]
    assert user == f"arn:{partition}:iam::000000000000:user/OTHER"

    home = _summary(client, stream)["StreamARN"]
    statement = {"Effect": "Deny", "Principal": {"AWS": user}, "Action": "kinesis:PutRecord", "Resource": home}
    client.put_resource_policy(ResourceARN=home, Policy=json.dumps({"Version": "2012-10-17", "Statement": statement}))
    record = {"StreamName": stream, "PartitionKey": "key", "Data": b""}
    code, message = _error(there.put_record, **record)
    assert code == "AccessDeniedException" and message.startswith(f"User: {user} ") and f"resource: {arn} " in message
    assert _error(_client(node, "eu-west-1", key="OTHER").put_record, **record)[0] == "AccessDeniedException"


def tables_and_keys_have_arns_in_every_partition(own_node):
    tables = _client(own_node, "cn-north-1", "dynamodb")
    created = tables.create_table(
        TableName="leases",
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    arn = created["TableDescription"]["TableArn"]
    assert arn == "arn:aws-cn:dynamodb:cn-north-1:000000000000:table/leases"
    assert tables.describe_table(TableName=arn)["Table"]["TableName"] == "leases"
    client, key = _client(own_node, "cn-north-1"), "arn:aws-cn:kms:cn-north-1:000000000000:alias/aws/kinesis"
    client.create_stream(StreamName="orders", ShardCount=1)
    client.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId=key)
    summary = _summary(client, "orders")
    assert (summary["StreamStatus"], summary["KeyId"]) == ("ACTIVE", key)


def a_node_with_a_region_rejects_signatures_and_arns_of_other_regions(start_node):
    node = start_node("--region", "eu-west-1", "--stream", "orders:1")
    home, away = _client(node, "eu-west-1"), _client(node, "us-east-1")
    assert _error(away.delete_stream, StreamName="orders")[0] == "InvalidSignatureException"
    assert _error(_client(node, "us-east-1", "dynamodb").list_tables)[0] == "InvalidSignatureException"
    arn = _summary(home, "orders")["StreamARN"]
    elsewhere = {"StreamARN": arn.replace("eu-west-1", "us-east-1")}
    code, message = clients.post(node.api, "DeleteStream", elsewhere, region="eu-west-1").error()
    assert (code, "serves only eu-west-1" in message) == ("InvalidArgumentException", True), message
    home.delete_stream(StreamARN=arn)
