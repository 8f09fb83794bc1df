"""Delivery of channels on one node: contents, permitted buckets, expiry and restores."""

import base64
import gzip
import re
import time

import boto3
import clients
import pytest
import reading
from archive import (
    Store,
    create_channel,
    create_stream,
    reason,
    shift_signatures,
    wait_active,
    wait_for_delivery,
)
from botocore.exceptions import ClientError
from clocks import confirm_clock, shifted_clock
from cluster import page, wait_until
from data_commands import Commands, numbered


@pytest.fixture
def store():
    with Store() as running:
        yield running


def _put(node, stream, numbers, *options):
    Commands(node.api).output("put", stream, *(options or ("--key-field", "k")), stdin=numbered(numbers))


def _restart(node):
    """A node that starts delivers at once, so the test need not wait for the freshness."""
    node.kill()
    node.restart()


def _sum(api, metric):
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    points = boto3.client("cloudwatch", endpoint_url=api, region_name=clients.REGION, **keys).get_metric_statistics(
        Namespace="AWS/Kinesis",
        MetricName=f"DeliveryToS3.{metric}",
        Dimensions=[{"Name": "StreamName", "Value": "orders"}],
        StartTime=time.time() - 3600,
        EndTime=time.time() + 60,
        Period=60,
        Statistics=["Sum"],
    )
    return sum(point["Sum"] for point in points["Datapoints"])


def new_records_arrive_decrypted_and_unpacked_and_invalid_ones_become_dead_letters(store, start_node):
    node = start_node(environment=store.variables)
    client = clients.kinesis(node.api)
    create_stream(node.api, "orders")
    client.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    wait_active(client, "orders")
    _put(node, "orders", range(10))
    encryption = {"EncryptionConfiguration": {"EncryptionType": "KMS", "KeyId": "alias/lake"}}
    arn = create_channel(node.api, "orders", more=encryption, CompressionType="GZIP", StorageClass="GLACIER_IR")
    _put(node, "orders", range(10, 200), "--key-field", "k", "--aggregate")
    invalid = client.put_record(StreamName="orders", PartitionKey='a"\n', Data=b"{\xff")
    _restart(node)

    status = wait_for_delivery(node.api, arn, lambda own: own.delivered_records + own.dead_letter_records >= 191)
    assert store.numbers("/kinesis-channel/", gzip.decompress) == list(range(10, 200))
    [letter] = store.lines("/errors/", gzip.decompress)
    assert (letter["sequence_number"], letter["partition_key"]) == (invalid["SequenceNumber"], 'a"\n')
    assert base64.b64decode(letter["data_base64"]) == b"{\xff"
    keys = [key for key in store.objects if "/errors/" not in key]
    assert (status.delivered_objects, status.lag_millis, reason(node.api, arn)) == (len(keys), 0, None)
    assert status.delivered_bytes == sum(len(store.objects[key]) for key in keys)
    for key in keys:
        assert re.fullmatch(rf"/lake/kinesis-channel/orders-archive/{arn[-32:]}/\d{{4}}(/\d\d){{3}}/[\w-]+\.gz", key)
        assert store.headers[key]["x-amz-storage-class"] == "GLACIER_IR"
        assert store.headers[key]["x-amz-server-side-encryption-aws-kms-key-id"] == "alias/lake"


def a_channel_needs_a_permitted_place_outside_of_backups(store, start_node):
    api = start_node(environment=store.variables).api
    create_stream(api, "orders")
    for bucket, template, errors, cause in [
        ("private", "!{dd}", "errors/", "channels.buckets"),
        ("shared", "backups/!{dd}", "streams/errors/", "key template must start"),
        ("shared", "streams/!{dd}", "streams/../backups/", "dead-letter prefix"),
        ("lake", "backups/manifests/!{dd}", "errors/", "backup commands"),
        ("lake", "!{day}", "errors/", '"day"'),
    ]:
        with pytest.raises(ClientError, match=f"InvalidArgumentException.*{cause}"):
            create_channel(api, "orders", bucket, errors, OutputKeyTemplate=template)
    create_channel(api, "orders", "shared", "streams/errors/", OutputKeyTemplate="streams/!{dd}")


def a_withdrawn_bucket_shows_in_status_and_metrics_until_it_is_permitted_again(store, start_node):
    node = start_node(environment=store.variables)
    create_stream(node.api, "orders")
    arn, labels = create_channel(node.api, "orders"), '{stream="orders",channel="orders-archive"}'
    node.environment = store.variables | {"ANABRANCH_CHANNEL_BUCKET": "other"}
    _restart(node)
    _put(node, "orders", range(50))
    wait_until(lambda: f"anabranch_channel_failing{labels} 1" in page(node.api, "/metrics"), "the failure")
    assert "bucket lake is not permitted" in reason(node.api, arn) and not store.objects
    wait_until(lambda: _sum(node.api, "DataFreshness") > 0, "the lag")

    node.environment = store.variables
    _restart(node)
    wait_until(lambda: f"anabranch_channel_records_total{labels} 50" in page(node.api, "/metrics"), "the delivery")
    wait_until(lambda: _sum(node.api, "SuccessfulRecordCount") == 50, "the samples")
    wait_until(lambda: reason(node.api, arn) is None, "the end of the failure")
    clients.kinesis(node.api).delete_channel(ChannelARN=arn)
    wait_until(lambda: "anabranch_channel_" not in page(node.api, "/metrics"), "the end of the series")


def records_that_expire_in_an_outage_are_reported_unless_their_object_exists(store, start_node, tmp_path, monkeypatch):
    node, arns, store.is_down = start_node("--no-limits", environment=store.variables), {}, True
    for stream in ("lost", "unconfirmed"):
        create_stream(node.api, stream)
        arns[stream] = create_channel(node.api, stream)
        _put(node, stream, [0], "--key", "k")
    for arn in arns.values():
        assert "STOREKEY" not in wait_for_delivery(node.api, arn, lambda own: own.failure).failure

    node.environment = store.variables | shifted_clock(tmp_path, 25)
    shift_signatures(monkeypatch, 25)
    _restart(node)
    confirm_clock(node.api, node.environment)
    client = clients.kinesis(node.api)
    wait_until(lambda: not any(any(reading.stream_to_tip(client, name).values()) for name in arns), "the expiry")
    assert wait_for_delivery(node.api, arns["lost"], lambda own: own.failure).lag_millis > 24 * 3600_000
    assert "may have expired" in reason(node.api, arns["lost"])
    store.is_down = False
    for stream, numbers in [("lost", [1]), ("unconfirmed", [0, 1])]:
        client.put_record(StreamName=stream, PartitionKey="k", Data=numbered([1]))
        status = wait_for_delivery(node.api, arns[stream], lambda own: own.delivered_records and not own.lag_millis)
        assert (store.numbers(stream), status.expired_records) == (numbers, 2 - len(numbers))
    assert "1 or more records have expired" in reason(node.api, arns["lost"])


@pytest.mark.parametrize("how", ["cluster", "stream", "salvage"])
def a_restored_channel_continues_and_changes_no_object(how, store, start_node, tmp_path):
    old, location, stream = start_node(environment=store.variables), tmp_path / "backups", "unconfirmed"
    create_stream(old.api, stream)
    arn = create_channel(old.api, stream)
    _put(old, stream, range(20))
    _restart(old)
    wait_for_delivery(old.api, arn, lambda own: own.delivered_records == 20)
    # The backup has record 20 in a logged range, and record 21 after it.
    store.is_down = True
    _put(old, stream, [20], "--key", "k")
    _restart(old)
    wait_for_delivery(old.api, arn, lambda own: "bucket" in own.failure)
    _put(old, stream, [21], "--key", "k")
    Commands(old.api).output("backup", "create", location)
    _put(old, stream, [22], "--key", "k")
    store.is_down = False
    wait_for_delivery(old.api, arn, lambda own: own.delivered_records == 23)
    old.kill()

    new = start_node(environment=store.variables)
    anabranch = Commands(new.api)
    if how == "salvage":
        anabranch.output("backup", "salvage", location, "--data-dir", old.data_dir)
    if how == "stream":
        create_stream(new.api, "has-the-old-uid")
    anabranch.output("backup", "restore", location, *(("--stream", stream) if how == "stream" else ()))
    _put(new, stream, [23], "--key", "k")
    wait_for_delivery(new.api, arn, lambda own: own.delivered_records and not own.lag_millis)
    repeated = [] if how == "salvage" else [21]
    assert store.numbers(stream) == sorted([*range(24), *repeated])
