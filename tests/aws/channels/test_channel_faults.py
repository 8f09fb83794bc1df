"""Delivery continues past unreadable and costly records, a long stop, and a broken gateway."""

import gzip
import hashlib
import re
import threading
from types import SimpleNamespace

import clients
import corruption
import pytest
from archive import (
    WRITE_TEST,
    Store,
    create_channel,
    create_stream,
    reason,
    shift_signatures,
    wait_active,
    wait_for_delivery,
)
from clocks import confirm_clock, shifted_clock
from cluster import wait_until
from data_commands import Commands, numbered
from deployment.test_roles import make_fleet  # noqa: F401 - a fixture


def _put(api, number, stream="orders"):
    clients.kinesis(api).put_record(StreamName=stream, PartitionKey="k", Data=numbered([number]))


def _set_freshness(api, arn, seconds):
    clients.kinesis(api).update_channel(ChannelARN=arn, S3DestinationConfiguration={"DataFreshnessInSeconds": seconds})


@pytest.fixture
def restart(tmp_path, monkeypatch):
    """Restarts a node with its clock `hours` ahead."""

    def restart(node, store, hours, is_down=False):
        node.stop()
        node.environment, store.is_down = store.variables | shifted_clock(tmp_path, hours), is_down
        shift_signatures(monkeypatch, hours)
        confirm_clock(node.restart().api, node.environment)

    return restart


@pytest.mark.parametrize("is_logged", [False, True])
def corrupt_records_are_skipped_and_reported(is_logged, start_node):
    with Store() as store:
        node = start_node("--no-limits", "--groups", "1", environment=store.variables)
        client = clients.kinesis(node.api)
        create_stream(node.api, "orders")
        arn = create_channel(node.api, "orders")
        # If this record's upload fails, no range with later records is logged.
        store.is_down = not is_logged
        client.put_record(StreamName="orders", PartitionKey="k", ExplicitHashKey="0", Data=b"1")
        wait_for_delivery(node.api, arn, lambda own: own.failure or own.delivered_records)
        store.is_down = True
        corruption.fill(client, "orders")
        wait_for_delivery(node.api, arn, lambda own: own.failure)
        node.stop()
        corruption.flip(node.data_dir, 0.5)
        store.is_down = False
        node.restart()

        status = wait_for_delivery(node.api, arn, lambda own: own.dead_letter_records and not own.lag_millis)
        keys = [int(letter["partition_key"]) for letter in store.lines("/errors/", gzip.decompress)]
        assert len(keys) == len(set(keys)) == status.dead_letter_records
        assert max(1, status.expired_records) <= corruption.RECORDS - len(keys) <= 2 * corruption.RECORDS_PER_PUT
        assert "corrupt" in reason(node.api, arn)


def a_gateway_delivers_the_shards_of_those_that_cannot_write(make_cluster):
    with Store() as store, Store() as broken:
        broken.is_down = True
        unconfigured = {"ANABRANCH_S3_ENDPOINT": broken.variables["ANABRANCH_S3_ENDPOINT"]}
        settings = (store.variables, broken.variables, unconfigured)
        places = [SimpleNamespace(environment=own, data=None, proxy=None) for own in settings]
        cluster = make_cluster().start_at(places, "other:1")
        api = cluster.running()[0].api
        create_stream(api, "orders")
        arn = create_channel(api, "orders")
        Commands(api).output("put", "orders", "--key-field", "k", stdin=numbered(range(200)))
        wait_for_delivery(api, arn, lambda own: own.delivered_records == 200)
        assert store.numbers("/kinesis-channel/") == list(range(200))


def the_failure_of_one_gateway_shows_until_that_gateway_can_write(make_cluster):
    with Store() as store, Store() as broken:
        broken.is_down, attempts = True, []
        broken.before_put = attempts.append
        places = [SimpleNamespace(environment=own.variables, data=None, proxy=None) for own in (store, store, broken)]
        cluster = make_cluster().start_at(places, "other:1")
        api, culprit = cluster.running()[0].api, cluster.running()[2].id
        create_stream(api, "orders")
        arn = create_channel(api, "orders")
        Commands(api).output("put", "orders", "--key-field", "k", stdin=numbered(range(200)))
        wait_for_delivery(api, arn, lambda own: own.delivered_records == 200)
        attempts.clear()
        status = wait_for_delivery(api, arn, lambda own: not own.failure or len(attempts) > 6)
        assert f"node {culprit} cannot write" in status.failure

        broken.is_down = False
        wait_for_delivery(api, arn, lambda own: not own.failure)
        assert [(key.split("/")[-1], body) for key, body in broken.objects.items()] == [(WRITE_TEST, b"")]
        assert store.numbers("/kinesis-channel/") == list(range(200))


@pytest.mark.parametrize("key_returns", [True, False])
def a_record_waits_for_its_key_until_just_before_it_expires(key_returns, start_node, tmp_path, restart):
    with Store() as store:
        node, store.is_down = start_node(environment=store.variables), True
        client = clients.kinesis(node.api)
        create_stream(node.api, "orders")
        arn = create_channel(node.api, "orders")
        # While this record's upload fails, the later ones are not read.
        _put(node.api, 0)
        wait_for_delivery(node.api, arn, lambda own: own.failure)
        for number, switch in enumerate([client.start_stream_encryption, client.stop_stream_encryption] * 2, 1):
            switch(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
            wait_active(client, "orders")
            _put(node.api, number)
        away = (node.data_dir / "master-keys").rename(tmp_path / "away")
        restart(node, store, 23)
        wait_for_delivery(node.api, arn, lambda own: "refers to key" in own.failure)
        assert store.numbers("orders") == [0] and "expired" not in reason(node.api, arn)

        if key_returns:
            away.rename(node.data_dir / "master-keys")
        restart(node, store, 23.8)
        status = wait_for_delivery(node.api, arn, lambda own: not own.failure and not own.lag_millis)
        assert status.expired_records == (0 if key_returns else 2)
        assert store.numbers("orders") == ([0, 1, 2, 3, 4] if key_returns else [0, 2, 4])
        assert reason(node.api, arn) is None if key_returns else "undecryptable" in reason(node.api, arn)


def a_gateway_without_the_key_leaves_expiring_records_to_the_others(make_cluster, tmp_path, monkeypatch):
    with Store() as store:
        place, store.is_down = SimpleNamespace(environment=store.variables, data=None, proxy=None), True
        cluster = make_cluster().start_at([place] * 3, "other:1")
        api, command = cluster.running()[0].api, cluster.running()[2].start_command
        client = clients.kinesis(api)
        create_stream(api, "orders")
        arn = create_channel(api, "orders")
        client.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
        wait_active(client, "orders")
        Commands(api).output("put", "orders", "--key-field", "k", stdin=numbered(range(200)))
        cluster.kill_all()

        command[command.index("--key-file") + 1] = str(tmp_path / "missing")
        place.environment, store.is_down = store.variables | shifted_clock(tmp_path, 23.8), False
        shift_signatures(monkeypatch, 23.8)
        cluster.start_all()
        confirm_clock(api, place.environment)
        status = wait_for_delivery(api, arn, lambda own: own.delivered_records and not own.lag_millis)
        assert status.delivered_records == 200 and store.numbers("orders") == list(range(200))


def a_loss_during_an_outage_still_shows_after_the_retention_is_raised(start_node, restart):
    with Store() as store:
        node, store.is_down = start_node("--no-limits", environment=store.variables), True
        create_stream(node.api, "orders")
        arn = create_channel(node.api, "orders")
        _put(node.api, 0)
        wait_for_delivery(node.api, arn, lambda own: own.failure)
        restart(node, store, 25, is_down=True)
        wait_until(lambda: "expired undelivered" in reason(node.api, arn), "the loss")
        clients.kinesis(node.api).increase_stream_retention_period(StreamName="orders", RetentionPeriodHours=48)
        assert "expired undelivered" in reason(node.api, arn)


def _add_gateway(fleet, store, tmp_path):
    data, gateway = fleet.nodes["data"], fleet.configure("gateway", "gateway")
    with (tmp_path / "gateway.toml").open("a") as file:
        file.write('[channels]\nbuckets = ["lake"]\naccess_key = "STOREKEY"\nsecret_key = "store-secret"\n')
        file.write(f'endpoint = "{store.variables["ANABRANCH_S3_ENDPOINT"]}"\n')
    fleet.start("gateway")
    fleet.wait_ready()
    return data, gateway


def a_shard_that_expires_before_any_gateway_reaches_it_is_reported(make_fleet, tmp_path, monkeypatch):  # noqa: F811
    held, released = set(), threading.Event()
    with Store() as store:
        store.before_put = lambda key: held.add(key) or released.wait()
        fleet = make_fleet({"data": "metadata,storage"})
        data, gateway = _add_gateway(fleet, store, tmp_path)
        client = clients.kinesis(gateway.api)
        try:
            for stream in ("a", "b", "c", "d", "e", "orders"):
                if stream == "orders":
                    wait_until(lambda: len(held) == 5, "a hanging upload in every slot of the bucket")
                create_stream(gateway.api, stream)
                arn = create_channel(gateway.api, stream)
                _put(gateway.api, 0, stream)
            client.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})
            client.update_stream_warm_throughput(StreamName="orders", WarmThroughputMiBps=8)
            wait_until(lambda: len(client.list_shards(StreamName="orders")["Shards"]) == 12, "the splits")
            fleet.cluster.kill_all()
        finally:
            released.set()

        data.place = gateway.place = SimpleNamespace(environment=shifted_clock(tmp_path, 25))
        shift_signatures(monkeypatch, 25)
        fleet.start("data")
        confirm_clock(data.api, data.place.environment)
        wait_until(lambda: "removed expired shards" in (tmp_path / "data.log").read_text(), "the end of the parents")
        wait_until(lambda: re.search("may have expired.*orders", (tmp_path / "data.log").read_text()), "a report")
        fleet.start("gateway")
        fleet.wait_ready()
        assert "expired undelivered" in reason(gateway.api, arn)


def a_stop_for_longer_than_the_retention_reports_only_a_real_loss(make_fleet, tmp_path, monkeypatch):  # noqa: F811
    with Store() as store:
        fleet, arns = make_fleet({"data": "metadata,storage"}), {}
        data, gateway = _add_gateway(fleet, store, tmp_path)
        for stream in ("whole", "lost"):
            create_stream(gateway.api, stream)
            arns[stream] = create_channel(gateway.api, stream)
            _put(gateway.api, 0, stream)
        wait_until(lambda: data.metric("anabranch_channel_records_total") == 2, "the delivery")
        _set_freshness(gateway.api, arns["lost"], 900)
        _put(gateway.api, 1, "lost")
        fleet.cluster.kill_all()

        data.place = gateway.place = SimpleNamespace(environment=shifted_clock(tmp_path, 25))
        shift_signatures(monkeypatch, 25)
        fleet.start("data")
        confirm_clock(data.api, data.place.environment)
        wait_until(lambda: "expired buckets dropped" in (tmp_path / "data.log").read_text(), "the first expiry")
        wait_until(lambda: not data.metric("anabranch_storage_buckets"), "the expiry in every group")
        wait_until(lambda: data.metric("anabranch_channel_expired_until_timestamp_seconds"), "the loss in the metrics")
        assert re.search("expiring undelivered.*lost-archive", (tmp_path / "data.log").read_text())
        fleet.start("gateway")
        fleet.wait_ready()
        _set_freshness(gateway.api, arns["lost"], 10)
        for stream in arns:
            _put(gateway.api, 2, stream)
        wait_until(lambda: data.metric("anabranch_channel_records_total") == 4, "the delivery")
        assert store.numbers("whole") == store.numbers("lost") == [0, 2]
        assert "may have expired" in reason(gateway.api, arns["lost"])
        assert reason(gateway.api, arns["whole"]) is None


def huge_invalid_aggregates_leave_slots_for_other_channels(start_node):
    def hold(key):
        """Stands in for the time that a million dead letters take."""
        if "/errors/" in key:
            held.add(key)
            released.wait()

    parts, held, released = 10_001, set(), threading.Event()
    with Store() as store:
        store.before_put = hold
        api = start_node("--no-limits", environment=store.variables).api
        arns = {}
        for stream in ("noise", "din", "orders"):
            create_stream(api, stream)
            arns[stream] = create_channel(api, stream)
        try:
            for stream in ("noise", "din"):
                # One key for each shard.
                for key in "acbe":
                    message = b"\x0a\x01" + key.encode() + b"\x1a\x04\x08\x00\x1a\x00" * parts
                    aggregate = b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest()
                    clients.kinesis(api).put_record(StreamName=stream, PartitionKey=key, Data=aggregate)
            wait_until(lambda: held, "an upload of dead letters")
            _put(api, 0)
            wait_until(lambda: store.numbers("orders") or len(held) == 4, "the other channel")
            assert len(held) == 1
        finally:
            released.set()
        for stream in ("noise", "din"):
            wait_for_delivery(api, arns[stream], lambda own: own.dead_letter_records == 4 * parts)
        assert len(store.lines("/errors/", gzip.decompress)) == 8 * parts
