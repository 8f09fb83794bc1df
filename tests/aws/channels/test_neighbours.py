"""Channels with other producers' aggregates, disabled keys, and stores that hang, deny or need the bucket in the host."""

import hashlib
import threading
import time
from types import SimpleNamespace

import clients
import pytest
from archive import WRITE_TEST, Store, create_channel, create_stream, wait_active, wait_for_delivery
from cluster import page, wait_until
from data_commands import Commands, numbered


@pytest.fixture
def store():
    with Store() as running:
        yield running


def _archive(api, stream="orders", **settings):
    create_stream(api, stream)
    return create_channel(api, stream, **settings)


def _put(api, *records, stream="orders", shard=0):
    entries = [{"PartitionKey": "k", "ExplicitHashKey": str((shard << 126) + 9), "Data": data} for data in records]
    assert clients.kinesis(api).put_records(StreamName=stream, Records=entries)["FailedRecordCount"] == 0


def _three_gateways(make_cluster, store, **settings):
    place = SimpleNamespace(environment=store.variables, data=None, proxy=None)
    cluster = make_cluster().start_at([place] * 3, "other:1")
    api = cluster.running()[0].api
    arn = _archive(api, **settings)
    return api, arn


def _field(number, value):
    return bytes([number << 3 | 2, len(value)]) + value


def an_aggregate_with_keys_of_several_shards_is_delivered_whole(store, start_node):
    api = start_node(environment=store.variables).api
    arn = _archive(api)
    keys = [b"user-%d" % number for number in range(100)]
    message = b"".join(_field(1, key) for key in keys)
    message += b"".join(_field(3, bytes([8, number]) + _field(3, numbered([number]))) for number in range(100))
    _put(api, b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest())

    status = wait_for_delivery(api, arn, lambda own: own.delivered_records)
    assert store.numbers("/kinesis-channel/") == list(range(100))
    assert status.dead_letter_records == 0


def a_hanging_bucket_does_not_delay_the_channels_of_another(store, start_node):
    def hang(key):
        if key.startswith("/stuck/"):
            held.add(key)
            released.wait()

    held = set()
    released = threading.Event()
    store.before_put = hang
    api = start_node("--no-limits", environment=store.variables | {"ANABRANCH_CHANNEL_BUCKET": "lake,stuck"}).api
    try:
        stuck = {stream: _archive(api, stream, bucket="stuck") for stream in "abc"}
        for stream in stuck:
            for shard in range(4):
                _put(api, b"1", stream=stream, shard=shard)
        wait_until(lambda: len(held) >= 4, "the hanging uploads")
        arn = _archive(api)
        _put(api, b"1")
        wait_for_delivery(api, arn, lambda own: own.delivered_records)
        # No hanging upload had to time out first.
        assert not any(wait_for_delivery(api, each, lambda _: True).failure for each in stuck.values())
    finally:
        released.set()
    for arn in stuck.values():
        wait_for_delivery(api, arn, lambda own: own.delivered_records == 4)


def a_store_that_stalled_gets_records_again_only_after_it_has_responded(store, start_node):
    def stall_once(key):
        attempts.append(key.endswith(WRITE_TEST))
        if len(attempts) == 1:
            time.sleep(4)
        else:
            store.denied = WRITE_TEST

    attempts = []
    store.before_put = stall_once
    store.denied = "/lake/"
    api = start_node(environment=store.variables).api
    arn = _archive(api)
    _put(api, b"1")
    wait_for_delivery(api, arn, lambda own: own.delivered_records and not own.failure)
    assert attempts == [False, True, False]


def a_denied_dead_letter_folder_is_named_and_repeats_no_object(store, make_cluster):
    attempts = []
    store.before_put = attempts.append
    store.denied = "/errors/"
    api, arn = _three_gateways(make_cluster, store)
    _put(api, numbered([1]), b"{cut off")
    failure = wait_for_delivery(api, arn, lambda own: own.failure).failure
    assert "bucket lake: AccessDenied (dead-letter folder errors/orders-archive/" in failure
    # The same gateway has this shard.
    _put(api, numbered([2]), shard=3)
    wait_for_delivery(api, arn, lambda own: own.delivered_records and len(attempts) > 10)
    assert len([key for key in attempts if "/kinesis-channel/" in key]) == 2

    store.denied = None
    wait_for_delivery(api, arn, lambda own: own.dead_letter_records == 1 and not own.failure)
    assert store.numbers("/kinesis-channel/") == [1, 2]


def other_gateways_do_not_repeat_a_slow_upload_of_a_failing_channel(store, make_cluster):
    def slow(key):
        if "/kinesis-channel/" in key:
            uploads.append(key)
            # Other gateways look for stopped shards four times meanwhile.
            time.sleep(20)

    uploads = []
    store.before_put = slow
    store.denied = "/errors/"
    api, arn = _three_gateways(make_cluster, store)
    _put(api, b"{cut off")
    wait_for_delivery(api, arn, lambda own: own.failure)
    _put(api, numbered([1]), shard=1)
    wait_for_delivery(api, arn, lambda own: own.delivered_records)
    assert len(uploads) == 1


def the_gateway_of_a_shard_does_not_repeat_the_slow_upload_of_another(store, make_cluster):
    def slow(key):
        attempts.append(key)
        if "/kinesis-channel/" in key:
            # The shard's own gateway takes its next step meanwhile.
            time.sleep(20)

    attempts = []
    store.before_put = slow
    store.denied = "/errors/"
    # Once this freshness has passed, the other gateways look at an idle shard more often than its own does.
    api, arn = _three_gateways(make_cluster, store, freshness=20)
    _put(api, b"{cut off")
    wait_for_delivery(api, arn, lambda own: own.failure)
    wait_for_delivery(api, arn, lambda _: len(attempts) > 16)
    _put(api, numbered([1]), shard=1)
    wait_for_delivery(api, arn, lambda own: own.delivered_records)
    assert len([key for key in attempts if "/kinesis-channel/" in key]) == 1


def a_record_under_a_disabled_key_stops_its_shard_until_the_key_is_enabled(store, start_node):
    def set_key(old, new):
        node.stop()
        keys = node.data_dir / "master-keys"
        keys.write_text(keys.read_text().replace(f" {old} ", f" {new} "))
        store.is_down = False
        node.restart()

    store.is_down = True
    node = start_node(environment=store.variables)
    client = clients.kinesis(node.api)
    arn = _archive(node.api)
    for number, switch in enumerate([client.start_stream_encryption, client.stop_stream_encryption]):
        switch(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
        wait_active(client, "orders")
        _put(node.api, numbered([number]))
    _put(node.api, numbered([2]), shard=1)
    set_key("enabled", "disabled")
    wait_for_delivery(node.api, arn, lambda own: "disabled" in own.failure and own.delivered_records)
    failing = 'anabranch_channel_failing{stream="orders",channel="orders-archive"} 1'
    wait_until(lambda: failing in page(node.api, "/metrics"), "the metric of the alert")
    assert store.numbers("orders") == [2]

    set_key("disabled", "enabled")
    wait_for_delivery(node.api, arn, lambda own: own.delivered_records == 3 and not own.failure)
    assert [line["n"] for line in store.lines("orders")] == [2, 0, 1]


def channels_and_backups_can_put_the_bucket_in_the_host(store, start_node):
    # With this bucket, the host is the store's address and needs no DNS.
    endpoint = store.variables["ANABRANCH_S3_ENDPOINT"].replace("//127.", "//{bucket}.")
    variables = store.variables | {"ANABRANCH_S3_ENDPOINT": endpoint, "ANABRANCH_CHANNEL_BUCKET": "127"}
    api = start_node(environment=variables).api
    Commands(api, **variables).error("backup", "ls", "s3://127/nightly")
    assert store.headers and all(path.startswith(("/?", "/nightly/")) for path in store.headers)

    arn = _archive(api, bucket="127")
    _put(api, b"1")
    wait_for_delivery(api, arn, lambda own: own.delivered_records)
    assert [key.split("/")[1] for key in store.objects] == ["kinesis-channel"]
