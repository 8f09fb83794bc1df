"""The lag that a node measures from KCL's lease tables, and the time left that `consumer describe` shows."""

import re
from datetime import datetime

import clients
import pytest
import reading
from cluster import page, wait_until
from data_commands import Commands
from lease_tables import FIRST_SHARD, LeaseTable
from mirroring import Stream
from places import Place
from recording import Recording
from skipped_time import DAY, HOUR, MINUTE, SkippedTime


@pytest.fixture
def time(monkeypatch, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    time.syncs.lie()
    return time


def _put(client, stream, hash_key=0):
    return client.put_record(StreamName=stream, PartitionKey="k", ExplicitHashKey=str(hash_key), Data="x")


def _twins(client):
    """Two streams of the same second, whose sequence numbers look alike, and the first number of both."""
    starts = {}

    def create():
        pair = [f"stream-{len(starts) + index}" for index in range(2)]
        for stream in pair:
            client.create_stream(StreamName=stream, ShardCount=1)
        for stream in pair:
            client.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
            [shard] = client.list_shards(StreamName=stream)["Shards"]
            starts[stream] = shard["SequenceNumberRange"]["StartingSequenceNumber"]
        if starts[pair[0]] == starts[pair[1]]:
            return (*pair, starts[pair[0]])
        for stream in pair:
            _delete(client, stream)
        return None

    return wait_until(create, "two streams of the same second")


def _delete(client, stream):
    client.delete_stream(StreamName=stream)
    wait_until(lambda: stream not in client.list_streams()["StreamNames"], "the deletion")


def _split(client, stream):
    """Leaves a record in a child."""
    client.split_shard(StreamName=stream, ShardToSplit=FIRST_SHARD, NewStartingHashKey=str(2**127))
    wait_until(lambda: _put(client, stream)["ShardId"] != FIRST_SHARD, "a record in a child")


def _wait_for_hours(node, expected):
    """`expected` has the rounded lags of all series, by stream and application."""

    def hours():
        lines = re.findall(r'anabranch_kcl_lag_seconds\{stream="(.*)",application="(.*)"\} (.*)', metrics())
        return {(stream, application): round(float(lag) / HOUR) for stream, application, lag in lines}

    def metrics():
        return page(node.api, "/metrics") or ""

    wait_until(lambda: hours() == expected, lambda: f"the lags {expected}, not {hours()}")


def the_lag_is_that_of_the_one_busy_shard_among_many_with_older_checkpoints(time, start_node):
    node = start_node("--stream=orders:30", environment=time.environment)
    client, table = clients.kinesis(node.api, attempts=5), LeaseTable(node.api, "billing")
    keys = [shard["HashKeyRange"]["StartingHashKey"] for shard in client.list_shards(StreamName="orders")["Shards"]]
    time.skip(MINUTE)
    for key in keys:
        put = _put(client, "orders", key)
        table.checkpoint(put["SequenceNumber"], put["ShardId"])
    time.skip(5 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 0})

    _put(client, "orders", keys[-1])
    time.skip(2 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 2})
    assert 'metric="GetRecords' not in page(node.api, "/metrics")

    table.delete()
    time.skip(MINUTE)
    _wait_for_hours(node, {})


def an_application_that_stopped_before_a_reshard_is_behind_in_the_children(time, start_node):
    node = start_node("--stream=orders:1", environment=time.environment)
    client, commands = clients.kinesis(node.api, attempts=5), Commands(node.api, **time.environment)
    LeaseTable(node.api, "billing").checkpoint(_put(client, "orders")["SequenceNumber"])
    _split(client, "orders")
    time.skip(20 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 20})

    described = commands.json("consumer", "describe", "orders", "billing")
    assert [shard["shard_id"] for shard in described["shards"]] == reading.shard_ids(client, "orders")
    assert described["time_left_millis"] + described["lag_millis"] == described["retention_millis"] == DAY * 1000
    assert b"it loses records in 3h 5" in commands.output("consumer", "describe", "orders", "billing")


def streams_of_the_same_second_are_told_apart_by_a_record_and_stay_so_after_its_expiry(time, start_node):
    node = start_node(environment=time.environment)
    client = clients.kinesis(node.api, attempts=5)
    older, newer, start = _twins(client)
    time.skip(MINUTE)
    LeaseTable(node.api, "by-record").checkpoint(_put(client, newer)["SequenceNumber"])
    LeaseTable(node.api, "unclear").checkpoint(start)
    LeaseTable(node.api, "by-name").checkpoint("TRIM_HORIZON", f"000000000000:{newer}:1:{FIRST_SHARD}")
    time.skip(HOUR)
    _put(client, older)
    time.skip(2 * HOUR)
    _wait_for_hours(node, {(newer, "by-record"): 0, ("", "unclear"): 3, (newer, "by-name"): 3})

    _put(client, newer)
    time.skip(23 * HOUR)
    _wait_for_hours(node, {(newer, "by-record"): 23, ("", "unclear"): 23, (newer, "by-name"): 23})


@pytest.mark.parametrize("is_resharded", [False, True], ids=["plain", "resharded"])
def the_page_for_a_stream_with_an_idle_twin_outlasts_the_checkpoints_record_and_a_restart(time, start_node, is_resharded):
    node = start_node(environment=time.environment)
    client = clients.kinesis(node.api, attempts=5)
    _, stream, _ = _twins(client)
    Commands(node.api, **time.environment).output("stream", "retention", stream, "1h")
    time.skip(MINUTE)
    LeaseTable(node.api, "billing").checkpoint(_put(client, stream)["SequenceNumber"])
    if is_resharded:
        _split(client, stream)

    recording = Recording(time, [node])
    recording.run(80, lambda: _put(client, stream))
    node.kill()
    node.restart()
    client = clients.kinesis(node.api, attempts=5)
    recording.run(40, lambda: _put(client, stream))

    [alert] = recording.alerts("AnabranchReaderLosingRecords")
    assert (alert.labels["stream"], alert.labels["reader"]) == (stream, "billing")
    assert alert.first_minute < 60 and alert.last_minute == recording.minute


def another_node_knows_the_stream_after_the_checkpoints_record_has_expired(monkeypatch, make_cluster, time, tmp_path):
    places = [Place(name, tmp_path / name, environment=time.environment) for name in "abc"]
    cluster = make_cluster().start_at(places, "other:2")
    client = clients.kinesis(cluster.apis()[0], attempts=5)
    _, stream, _ = _twins(client)
    Commands(cluster.apis()[0], **time.environment).output("stream", "retention", stream, "1h")
    table = LeaseTable(cluster.apis()[0], "billing").checkpoint(_put(client, stream)["SequenceNumber"])
    time.skip(MINUTE)
    wait_until(lambda: table.stored_stream() == stream, "the table's tag")
    time.skip(2 * HOUR)

    def measuring():
        series = f'anabranch_kcl_lag_seconds{{stream="{stream}",application="billing"}}'
        return [member for member in cluster.running() if series in (page(member.api, "/metrics") or "")]

    first, *_ = wait_until(measuring, "the first node's series")
    first.stop()
    wait_until(measuring, "another node's series")
    first.start()
    cluster.wait_settled()
    time.apply_to_all_processes()


@pytest.mark.parametrize("was_measured", [False, True], ids=["at once", "later"])
def the_table_of_a_deleted_stream_has_no_lag_until_it_is_used_for_another(time, start_node, was_measured):
    node = start_node(environment=time.environment)
    client = clients.kinesis(node.api, attempts=5)
    twin, deleted, _ = _twins(client)
    time.skip(MINUTE)
    number = _put(client, deleted)["SequenceNumber"]
    table = LeaseTable(node.api, "billing")
    if was_measured:
        table.checkpoint(number)
        time.skip(MINUTE)
        _wait_for_hours(node, {(deleted, "billing"): 0})
    _delete(client, deleted)
    table.checkpoint(number)
    LeaseTable(node.api, "control").checkpoint("TRIM_HORIZON", f"000000000000:{twin}:1:{FIRST_SHARD}")

    for hours in (2, 23):
        time.skip(23 * HOUR if hours == 23 else MINUTE)
        _put(client, twin)
        time.skip(hours * HOUR)
        _wait_for_hours(node, {(twin, "control"): hours})

    table.checkpoint(_put(client, twin)["SequenceNumber"])
    time.skip(MINUTE)
    _wait_for_hours(node, {(twin, "control"): 23, (twin, "billing"): 0})


def an_application_that_moves_to_a_twin_is_measured_there(time, start_node):
    node = start_node(environment=time.environment)
    client = clients.kinesis(node.api, attempts=5)
    former, latter, _ = _twins(client)
    table = LeaseTable(node.api, "billing")
    for stream in (former, latter):
        table.checkpoint(_put(client, stream)["SequenceNumber"])
        _put(client, stream)
        time.skip(HOUR)
        _wait_for_hours(node, {(stream, "billing"): 1})


def a_finished_lease_without_leases_of_its_children_is_behind_in_those(time, start_node):
    node = start_node("--stream=orders:1", "--stream=idle:1", environment=time.environment)
    _split(clients.kinesis(node.api, attempts=5), "orders")
    LeaseTable(node.api, "billing").checkpoint("SHARD_END")
    time.skip(3 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 3})


def without_a_checkpoint_the_worst_stream_counts_unless_a_consumer_or_a_tag_names_one(time, start_node):
    node = start_node("--stream=idle:1", "--stream=orders:1", environment=time.environment)
    client = clients.kinesis(node.api, attempts=5)
    client.register_stream_consumer(StreamARN=Stream(node.api, "idle").summary()["StreamARN"], ConsumerName="fan-out")
    LeaseTable(node.api, "fan-out").checkpoint("TRIM_HORIZON")
    polling = LeaseTable(node.api, "polling").checkpoint("TRIM_HORIZON")
    _put(client, "orders")
    time.skip(3 * HOUR)
    _wait_for_hours(node, {("idle", "fan-out"): 0, ("", "polling"): 3})

    polling.store_stream("idle")
    time.skip(MINUTE)
    _wait_for_hours(node, {("idle", "fan-out"): 0, ("idle", "polling"): 0})


@pytest.mark.parametrize("reader", ["billing", "ledger"], ids=["kcl", "group"])
def describe_names_the_period_whose_records_are_lost_even_after_a_longer_retention(time, start_node, reader):
    node = start_node("--stream=orders:1", environment=time.environment)
    client, commands = clients.kinesis(node.api, attempts=5), Commands(node.api, **time.environment)
    LeaseTable(node.api, "billing").checkpoint(_put(client, "orders")["SequenceNumber"])
    commands.output("consume", "orders", "--group", "ledger", "--from", "start", "--count", 1)

    def describe():
        return commands.output("consumer", "describe", "orders", reader)

    def gaps():
        return commands.json("consumer", "describe", "orders", reader)["gaps"]

    time.skip(HOUR)
    before = time.now()
    _put(client, "orders")
    time.skip(20 * HOUR)
    kept = time.now()
    _put(client, "orders")
    assert gaps() == [] and b"gaps" not in describe()

    time.skip(10 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 10})
    for retention in ("24h", "168h"):
        commands.output("stream", "retention", "orders", retention)
        [gap] = gaps()
        start, end = (datetime.fromisoformat(gap[name]) for name in ("start", "end"))
        assert gap["shard_id"] == FIRST_SHARD and start < before and HOUR < (end - before).total_seconds()
        assert (end - kept).total_seconds() < 2 * MINUTE
        assert b"it may have lost records" in describe()


def a_reader_of_an_idle_stream_has_a_gap_only_if_it_left_a_record_unread(time, start_node):
    node = start_node("--stream=orders:1", "--stream=empty:1", environment=time.environment)
    client, commands = clients.kinesis(node.api, attempts=5), Commands(node.api, **time.environment)
    LeaseTable(node.api, "unstarted").checkpoint("TRIM_HORIZON")
    LeaseTable(node.api, "stopped").checkpoint(_put(client, "orders")["SequenceNumber"])
    LeaseTable(node.api, "healthy").checkpoint(_put(client, "orders")["SequenceNumber"])
    commands.output("consume", "orders", "--group", "group", "--from", "start", "--count", 2)
    time.skip(30 * HOUR)
    LeaseTable(node.api, "new").checkpoint("TRIM_HORIZON")

    def with_gaps(stream="orders", readers=("unstarted", "stopped", "healthy", "group", "new")):
        return {reader for reader in readers if commands.json("consumer", "describe", stream, reader)["gaps"]}

    wait_until(lambda: with_gaps(readers=["stopped"]), "the expiry")
    assert with_gaps() == {"unstarted", "stopped"}
    assert with_gaps("empty", ["unstarted"]) == set()
    _put(client, "orders")
    assert with_gaps() == {"unstarted", "stopped"}


def an_unknown_stream_pages_nobody_and_a_lease_at_latest_raises_no_alert(time, start_node):
    node = start_node("--stream=empty:1", "--stream=orders:1", environment=time.environment)
    client = clients.kinesis(node.api, attempts=5)
    Commands(node.api, **time.environment).output("stream", "retention", "orders", "1h")
    _split(client, "orders")
    LeaseTable(node.api, "oldest").checkpoint("TRIM_HORIZON")
    LeaseTable(node.api, "latest").checkpoint("LATEST")

    recording = Recording(time, [node])
    recording.run(56, lambda: _put(client, "orders"))
    [alert] = recording.alerts("AnabranchReaderLagging", "AnabranchReaderLosingRecords")
    assert (alert.name, alert.labels["reader"]) == ("AnabranchReaderLagging", "oldest")
    assert "stream" not in alert.labels


def checkpoints_from_before_a_stream_was_created_again_are_explained_and_behind(time, start_node):
    node = start_node("--stream=orders:1", environment=time.environment)
    client, commands = clients.kinesis(node.api, attempts=5), Commands(node.api, **time.environment)
    table = LeaseTable(node.api, "billing").checkpoint(_put(client, "orders")["SequenceNumber"])
    time.skip(MINUTE)
    wait_until(lambda: table.stored_stream() == "orders", "the table's tag")
    assert "problem" not in commands.json("consumer", "describe", "orders", "billing")

    _delete(client, "orders")
    Stream(node.api, "orders").create(1)
    _put(client, "orders")
    time.skip(3 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 3})
    described = commands.output("consumer", "describe", "orders", "billing")
    assert b"belong to an earlier stream" in described and b"delete the table billing" in described


def the_deletion_of_a_stream_does_not_bind_its_tables_to_the_twin_that_remains(time, start_node):
    node = start_node("--groups=2", environment=time.environment)
    client = clients.kinesis(node.api, attempts=5)
    own, twin, _ = _twins(client)

    def shared_number():
        numbers = {stream: _put(client, stream)["SequenceNumber"] for stream in (own, twin)}
        if numbers[own] == numbers[twin]:
            return numbers[own]
        # The numbers follow the log index of each stream's group.
        _put(client, min(numbers, key=numbers.get))
        return None

    billing = LeaseTable(node.api, "billing").checkpoint(wait_until(shared_number, "the same number in both streams"))
    unstarted = LeaseTable(node.api, "unstarted").checkpoint("TRIM_HORIZON")
    _put(client, twin)
    time.skip(HOUR)
    _wait_for_hours(node, {("", "billing"): 1, ("", "unstarted"): 1})

    _delete(client, own)
    node.kill()
    node.restart()
    for table in (billing, unstarted):
        table.connect(node.api)
    time.skip(HOUR)
    _wait_for_hours(node, {("", "billing"): 2, (twin, "unstarted"): 2})
    assert (billing.stored_stream(), unstarted.stored_stream()) == (None, None)

    billing.checkpoint(_put(clients.kinesis(node.api, attempts=5), twin)["SequenceNumber"])
    time.skip(MINUTE)
    wait_until(lambda: billing.stored_stream() == twin, "the tag, after a new checkpoint")


def a_lease_at_latest_leaves_only_an_upper_bound_for_the_time_left(node, client, new_name):
    stream = new_name()
    client.create_stream(StreamName=stream, ShardCount=2)
    client.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
    LeaseTable(node.api, stream).checkpoint("TRIM_HORIZON").checkpoint("LATEST", "shardId-000000000001")
    commands = Commands(node.api)
    assert commands.json("consumer", "describe", stream, stream)["time_left_millis"] is None
    assert b"it loses records in at most 1day\n" in commands.output("consumer", "describe", stream, stream)
