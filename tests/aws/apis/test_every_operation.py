"""boto3, with its default settings, calls every operation of its model and sees the effect."""

import json

import boto3
import clients
from channels.archive import OWNER, Store, wait_active
from cluster import wait_until

STREAM = {"StreamName": "orders"}
ARN = f"arn:aws:kinesis:{clients.REGION}:{OWNER}:stream/orders"
SHARDS = [f"shardId-{number:012}" for number in range(3)]


def _setting(client, name):
    wait_active(client, "orders")
    return client.describe_stream_summary(**STREAM)["StreamDescriptionSummary"][name]


def _records(client):
    client.put_record(**STREAM, PartitionKey="k", Data=b"one")
    client.put_records(**STREAM, Records=[{"PartitionKey": "k", "Data": b"two"}])
    iterator = client.get_shard_iterator(**STREAM, ShardId=SHARDS[0], ShardIteratorType="TRIM_HORIZON")["ShardIterator"]
    assert [record["Data"] for record in client.get_records(ShardIterator=iterator)["Records"]] == [b"one", b"two"]
    arn = client.register_stream_consumer(StreamARN=ARN, ConsumerName="billing")["Consumer"]["ConsumerARN"]
    assert client.describe_stream_consumer(ConsumerARN=arn)["ConsumerDescription"]["ConsumerName"] == "billing"
    start = {"Type": "TRIM_HORIZON"}
    events = client.subscribe_to_shard(ConsumerARN=arn, ShardId=SHARDS[0], StartingPosition=start)["EventStream"]
    assert next(one for event in events for one in event["SubscribeToShardEvent"]["Records"])["Data"] == b"one"
    events.close()
    client.deregister_stream_consumer(ConsumerARN=arn)
    assert client.list_stream_consumers(StreamARN=ARN)["Consumers"] == []


def _settings(client):
    key = {"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}
    metrics = {"ShardLevelMetrics": ["IncomingBytes"]}
    for change, request, name, expected in [
        (client.increase_stream_retention_period, {"RetentionPeriodHours": 48}, "RetentionPeriodHours", 48),
        (client.decrease_stream_retention_period, {"RetentionPeriodHours": 24}, "RetentionPeriodHours", 24),
        (client.start_stream_encryption, key, "EncryptionType", "KMS"),
        (client.stop_stream_encryption, key, "EncryptionType", "NONE"),
        (client.enable_enhanced_monitoring, metrics, "EnhancedMonitoring", [metrics]),
        (client.disable_enhanced_monitoring, metrics, "EnhancedMonitoring", [{"ShardLevelMetrics": []}]),
        (client.update_max_record_size, {"MaxRecordSizeInKiB": 2048}, "MaxRecordSizeInKiB", 2048),
        (client.split_shard, {"ShardToSplit": SHARDS[0], "NewStartingHashKey": "100"}, "OpenShardCount", 2),
        (client.merge_shards, {"ShardToMerge": SHARDS[1], "AdjacentShardToMerge": SHARDS[2]}, "OpenShardCount", 1),
        (client.update_shard_count, {"TargetShardCount": 2, "ScalingType": "UNIFORM_SCALING"}, "OpenShardCount", 2),
        (client.update_shard_count, {"TargetShardCount": 4, "ScalingType": "UNIFORM_SCALING"}, "OpenShardCount", 4),
    ]:
        change(StreamARN=ARN, **request)
        assert _setting(client, name) == expected
    assert client.describe_stream(**STREAM)["StreamDescription"]["Shards"] == client.list_shards(**STREAM)["Shards"]


def _tags_and_policy(client):
    client.add_tags_to_stream(**STREAM, Tags={"a": "1"})
    client.tag_resource(ResourceARN=ARN, Tags={"b": "2"})
    assert [tag["Key"] for tag in client.list_tags_for_stream(**STREAM)["Tags"]] == ["a", "b"]
    client.remove_tags_from_stream(**STREAM, TagKeys=["a"])
    client.untag_resource(ResourceARN=ARN, TagKeys=["b"])
    assert client.list_tags_for_resource(ResourceARN=ARN)["Tags"] == []
    guest = {"AWS": f"arn:aws:iam::{OWNER}:user/GUEST"}
    statement = {"Effect": "Deny", "Principal": guest, "Action": "kinesis:PutRecord", "Resource": ARN}
    client.put_resource_policy(ResourceARN=ARN, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    assert "GUEST" in client.get_resource_policy(ResourceARN=ARN)["Policy"]
    client.delete_resource_policy(ResourceARN=ARN)
    assert "GUEST" not in client.get_resource_policy(ResourceARN=ARN)["Policy"]


def _on_demand(client):
    client.update_stream_mode(StreamARN=ARN, StreamModeDetails={"StreamMode": "ON_DEMAND"})
    assert _setting(client, "StreamModeDetails") == {"StreamMode": "ON_DEMAND"}
    assert client.describe_limits()["OnDemandStreamCount"] == 1
    client.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})
    assert client.describe_account_settings()["MinimumThroughputBillingCommitment"]["Status"] == "ENABLED"
    client.update_stream_warm_throughput(**STREAM, WarmThroughputMiBps=4)
    assert _setting(client, "WarmThroughput")["TargetMiBps"] == 4
    client.update_stream_record_distribution_strategy(StreamARN=ARN, RecordDistributionStrategy="AUTO")
    assert _setting(client, "RecordDistributionStrategy") == "AUTO"


def _queue(client):
    client.create_queue(QueueName="jobs", StreamConfigurationList=[{"StreamARN": ARN}])
    [arn] = [queue["QueueARN"] for queue in client.list_queues()["QueueSummaries"]]
    once = {"TargetType": "BUILT_IN", "MaxReceiveCount": 1}
    attributes = {"VisibilityTimeoutSeconds": 600, "DeadLetterConfiguration": once}
    client.update_queue(QueueARN=arn, QueueAttributes=attributes)
    assert client.describe_queue(QueueARN=arn)["QueueDescription"]["QueueAttributes"] == attributes

    def deliver(receive, settle, **entry):
        [record] = wait_until(lambda: receive(QueueARN=arn)["QueueRecords"], "a record")
        assert settle(QueueARN=arn, Entries=[{"ReceiptHandle": record["ReceiptHandle"], **entry}])["Failed"] == []
        return record["Data"]

    live, dead = client.receive_queue_records, client.receive_dead_letter_queue_records
    client.put_record(**STREAM, Data=b"bad")
    assert deliver(live, client.update_queue_records_visibility, VisibilityTimeoutSeconds=0) == b"bad"
    assert deliver(dead, client.update_dead_letter_queue_records_visibility, VisibilityTimeoutSeconds=0) == b"bad"
    assert deliver(dead, client.restore_dead_letter_queue_records) == b"bad"
    assert deliver(live, client.update_queue_records_visibility, VisibilityTimeoutSeconds=0) == b"bad"
    assert deliver(dead, client.acknowledge_dead_letter_queue_records) == b"bad"
    client.put_record(**STREAM, Data=b"good")
    assert deliver(live, client.acknowledge_queue_records) == b"good"
    client.delete_queue(QueueARN=arn)
    assert client.list_queues()["QueueSummaries"] == []


def _channel(client):
    storage = {"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": OWNER, "CompressionType": "NONE"}
    client.create_channel(
        ChannelName="archive",
        ServiceExecutionRoleARN=f"arn:aws:iam::{OWNER}:role/delivery",
        StreamConfigurationList=[{"StreamARN": ARN, "RecordConfiguration": {"RecordFormatType": "JSON"}}],
        S3DestinationConfiguration={"StorageConfiguration": storage},
    )
    [arn] = [channel["ChannelARN"] for channel in client.list_channels()["ChannelSummaries"]]
    client.update_channel(ChannelARN=arn, S3DestinationConfiguration={"DataFreshnessInSeconds": 600})
    described = client.describe_channel(ChannelARN=arn)["ChannelDescription"]
    assert described["S3DestinationConfiguration"]["DataFreshnessInSeconds"] == 600
    client.delete_channel(ChannelARN=arn)
    assert client.list_channels()["ChannelSummaries"] == []


PARTS = (_records, _settings, _tags_and_policy, _on_demand, _queue, _channel)


def all_57_operations_work_through_boto3(start_node):
    with Store() as store:
        node = start_node(environment=store.variables)
        keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
        client = boto3.client("kinesis", endpoint_url=node.api, region_name=clients.REGION, **keys)
        statuses = {}

        def observe(model, http_response, **_):
            statuses[model.name] = http_response.status_code

        client.meta.events.register("after-call", observe)
        client.create_stream(**STREAM, ShardCount=1)
        wait_active(client, "orders")
        for part in PARTS:
            part(client)
        client.delete_stream(**STREAM)
        wait_until(lambda: not client.list_streams()["StreamNames"], "the deletion")
    assert statuses == dict.fromkeys(client.meta.service_model.operation_names, 200)
    assert len(statuses) == 57
