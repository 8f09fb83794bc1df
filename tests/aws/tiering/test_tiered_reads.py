"""Every kind of reader gets the records that have left the disks."""

import json

import clients
import pytest
import reading
import tiered
from channels import archive
from cluster import wait_until
from data_commands import Commands, numbered
from iam_roles import allow
from policy_users import users_with
from queue_client import Queue, numbers
from splitting import groups_of, split
from teams import Server
from tiered import LOCAL, put, put_object, read, wait_for_release

SHARD = "shardId-000000000000"


@pytest.fixture
def start(start_node, tmp_path):
    return lambda *more, **options: start_node("--no-limits", f"--tier={tmp_path / 'tier'}", *more, **options)


def existing_records_move_to_the_tier_and_keep_their_sequence_numbers(start, tmp_path):
    api = start("--stream=orders:2", "--stream=other:1").api
    records = put(api, "orders")
    others = put(api, "other")
    assert "tier" not in tiered.storage(api, "orders")
    assert b"1s of them on disk" in Commands(api).output("stream", "retention", "orders", "365d", "--local=1s")
    wait_for_release(api, "orders")
    assert len(tiered.objects(tmp_path / "tier")) == 2
    assert read(api, "orders") == records

    Commands(api).output("stream", "retention", "orders", "--local=off")
    records |= put(api, "orders")
    assert (read(api, "orders"), read(api, "other")) == (records, others)
    assert tiered.storage(api, "orders")["tier"]["local_retention_seconds"] is None


def a_cluster_without_a_tier_rejects_a_local_retention(start_node):
    run = Commands(start_node("--stream=orders:1").api)
    assert "has no tier" in run.error("stream", "retention", "orders", "365d", "--local=1h")
    assert b"24 hours" in run.output("stream", "retention", "orders")


def only_an_operator_may_tier_a_stream_or_verify_it(tmp_path):
    (tmp_path / "tier").mkdir()
    users = users_with(owner=[allow(["kinesis:*"], Resource="*")])
    with Server(tmp_path, users, telemetry_log_format="json", tier_location=str(tmp_path / "tier")) as server:
        server.create("orders")
        for user in ("owner", "admin"):
            run = Commands(server.api, AWS_ACCESS_KEY_ID=user, AWS_SECRET_ACCESS_KEY=user)
            for words in ("stream retention orders --local=1h", "tier verify orders"):
                (run.output if user == "admin" else run.error)(*words.split())
    assert [(line["caller"], line["action"], line.get("detail"), line["outcome"]) for line in server.audit()[1:]] == [
        ("owner", "kinesis:UpdateLocalRetention", None, "denied"),
        ("owner", "kinesis:VerifyTier", None, "denied"),
        ("admin", "kinesis:UpdateLocalRetention", "3600s", "succeeded"),
    ]


def a_closed_shard_that_is_all_in_the_tier_has_its_records_after_a_crash(start):
    node = start(LOCAL, "--stream=orders:1")
    records = put(node.api, "orders")
    Commands(node.api).output("stream", "split", "orders", 0)
    records |= put_object(node.api, "orders")
    node.kill()
    assert read(node.restart().api, "orders") == records
    # A clean stop flushes, so this start loads the rows instead of replaying the log.
    node.stop()
    assert read(node.restart().api, "orders") == records


def a_read_starts_at_any_number_or_time_in_the_tier(start):
    api = start(LOCAL, "--stream=orders:1").api
    for _ in range(3):
        put_object(api, "orders", count=3)
    client = clients.kinesis(api)
    records = reading.shard_to_tip(client, "orders", SHARD, Limit=2)
    assert len(records) == 9
    for nth, record in enumerate(records):
        number = {"StartingSequenceNumber": record["SequenceNumber"]}
        for kind, position, first in [
            ("AT_SEQUENCE_NUMBER", number, nth),
            ("AFTER_SEQUENCE_NUMBER", number, nth + 1),
            ("AT_TIMESTAMP", {"Timestamp": record["ApproximateArrivalTimestamp"]}, nth - nth % 3),
        ]:
            iterator = reading.iterator(client, "orders", SHARD, kind, **position)
            assert reading.to_tip(client, iterator) == records[first:], (kind, nth)


def a_response_has_the_records_of_several_objects(start):
    api = start(LOCAL, "--stream=orders:1").api
    records = put_object(api, "orders") | put_object(api, "orders") | put_object(api, "orders")
    client = clients.kinesis(api)
    iterator = reading.iterator(client, "orders", SHARD)

    # A response ends early if the next object is slow to arrive.
    def full():
        found = client.get_records(ShardIterator=iterator, Limit=50)["Records"]
        return len(found) == 50 and found

    assert tiered.payloads(wait_until(full, "a full response")) == dict(list(records.items())[:50])


def follow_fan_out_and_a_consumer_group_get_large_and_compressed_records(start):
    api = start(LOCAL, "--stream=orders:1").api
    run = Commands(api)
    lines = b"".join(b"%06d %s\n" % (number, b"text " * 200) for number in range(20_000))
    run.output("put", "orders", "--key=k", stdin=lines)
    wait_for_release(api, "orders")
    assert run.output("tail", "orders", "--from=start", "--count=20000") == lines
    assert run.output("consume", "orders", "--group=app", "--count=20000") == lines

    client = clients.kinesis(api)
    arn = client.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]
    consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName="billing")["Consumer"]["ConsumerARN"]
    position = {"Type": "TRIM_HORIZON"}
    events = client.subscribe_to_shard(ConsumerARN=consumer, ShardId=SHARD, StartingPosition=position)["EventStream"]
    records = (record for event in events for record in event["SubscribeToShardEvent"]["Records"])
    assert [next(records)["Data"] for _ in range(20_000)] == lines.splitlines()
    events.close()


def a_queue_delivers_released_records_and_delivers_them_again(start):
    queue = Queue(start(LOCAL).api, shards=1)
    queue.put(range(30))
    wait_for_release(queue.api, "jobs")
    queue.create("TRIM_HORIZON", receives=0)
    counts = Commands(queue.api).json("queue", "describe", queue.arn)["counts"]
    assert (counts["visible"], counts["has_more_visible"]) == (1, True)
    taken = queue.take(30)
    assert numbers(taken) == list(range(30))
    assert queue.hide(taken[:5], 0) == []
    assert numbers(queue.take(5)) == numbers(taken[:5])


def a_channel_catches_up_from_the_tier_and_reports_no_loss(start):
    with archive.Store() as store:
        store.denied = "orders"
        api = start(LOCAL, environment=store.variables).api
        archive.create_stream(api, "orders")
        arn = archive.create_channel(api, "orders")
        Commands(api).output("put", "orders", "--key-field=k", stdin=numbered(range(100)))
        archive.wait_for_delivery(api, arn, lambda own: own.failure)
        Commands(api).output("put", "orders", "--key-field=k", stdin=numbered(range(100, 200)))
        wait_for_release(api, "orders")
        store.denied = None
        assert archive.wait_for_delivery(api, arn, lambda own: own.delivered_records == 200).expired_records == 0
        assert store.numbers("orders") == list(range(200))


def encrypted_records_stay_encrypted_in_the_tier(start, tmp_path):
    api = start(LOCAL, "--stream=orders:1").api
    plain = put_object(api, "orders")
    client = clients.kinesis(api)
    client.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    archive.wait_active(client, "orders")
    secret = put_object(api, "orders")
    stored = b"".join(path.read_bytes() for path in tiered.objects(tmp_path / "tier"))
    assert {data for data in plain | secret if data[100:116] in stored} == plain.keys()
    assert read(api, "orders") == plain | secret


def a_stream_at_its_cap_accepts_puts_again_once_its_records_are_released(start):
    api = start("--stream=orders:1").api
    run = Commands(api)
    run.output("stream", "limits", "orders", "--stored-bytes=1MiB")
    records = put(api, "orders", 3, 500_000)
    client = clients.kinesis(api)

    def is_accepted():
        [result] = client.put_records(StreamName="orders", Records=[{"PartitionKey": "k", "Data": b"."}])["Records"]
        return "ErrorCode" not in result

    wait_until(lambda: not is_accepted(), "the cap")
    run.output("stream", "retention", "orders", "--local=1s")
    wait_until(is_accepted, "a put below the cap")
    assert records.keys() <= read(api, "orders").keys()


def every_node_serves_all_records_after_a_reshard_a_group_split_a_restart_and_a_new_disk(start_cluster, tmp_path):
    cluster = start_cluster("--no-limits", f"--tier={tmp_path / 'tier'}", LOCAL, "--stream=orders:12")
    cluster.splits_groups = True
    api = cluster.apis()[0]
    records = put_object(api, "orders", count=200)
    Commands(api).output("stream", "split", "orders", 0)
    records |= put(api, "orders", 200)
    split(api, groups_of(api, "orders").most_common(1)[0][0])
    records |= put_object(api, "orders", count=200)
    cluster.kill_all()
    cluster.start_all()
    cluster.wait_settled()
    cluster.replace(3)
    cluster.wait_settled()
    records |= put(cluster.apis()[0], "orders", 200)
    for api in cluster.apis():
        assert read(api, "orders") == records
    lines = Commands(api).output("tail", "orders", "--exit-at-end", "--output=json").splitlines()
    assert {json.loads(line)["sequence_number"] for line in lines} == set(records.values())
    Commands(api).output("tier", "verify", "orders")
