"""The store fails, is slow or loses an object, and leaders fail during an upload."""

import json
import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import clients
import pytest
import reading
import tiered
from botocore.exceptions import ClientError
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from node import Node, binary
from queue_client import Queue, numbers
from seaweed import BUCKET, Seaweed
from tiered import LOCAL, payloads, put, put_object, read, wait_for_release

SHARD = "shardId-000000000000"


@pytest.fixture
def store():
    with tiered.Store() as running:
        yield running


def _after(client, number):
    return reading.iterator(client, "orders", SHARD, "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=number)


def _failure(client, iterator):
    with pytest.raises(ClientError) as raised:
        client.get_records(ShardIterator=iterator)
    return raised.value.response["Error"]


def _health(api):
    return Commands(api).run("health").stdout.decode()


def _applied(cluster, group):
    return wait_until(lambda: cluster.claims().get(group), "a leader")["applied"]


def an_outage_keeps_new_records_on_disk_fails_only_old_reads_and_shows_in_health(start_node, store):
    api = start_node("--no-limits", LOCAL, "--stream=orders:1", environment=store.variables).api
    old = put_object(api, "orders")
    store.is_down = True
    recent = put(api, "orders")
    wait_until(lambda: "the tier fails on node 1" in _health(api), "the fault")
    wait_until(lambda: tiered.metric(api, "anabranch_tier_overdue_bytes"), "the overdue bytes")
    assert tiered.storage(api, "orders")["tier"]["backlog_bytes"] > 0

    client = clients.kinesis(api)
    assert payloads(reading.to_tip(client, _after(client, max(old.values())))) == recent
    error = _failure(client, reading.iterator(client, "orders", SHARD))
    assert error["Code"].startswith("ServiceUnavailable") and "tier" in error["Message"]

    store.is_down = False
    wait_for_release(api, "orders")
    assert read(api, "orders") == old | recent
    wait_until(lambda: "tier" not in _health(api), "the end of the fault")


@pytest.mark.parametrize("is_partial", [False, True])
def a_lasting_failure_of_reads_shows_in_health_and_is_a_gap_in_a_backup(start_node, store, tmp_path, is_partial):
    api = start_node("--no-limits", LOCAL, "--stream=orders:1", environment=store.variables).api
    run = Commands(api)
    old = put_object(api, "orders")
    run.output("stream", "retention", "orders", "--local=1h")
    recent = put(api, "orders")
    store.is_down, store.denies_records = not is_partial, is_partial
    done = run.run("backup", "create", tmp_path / "backups", "--output=json")
    created = json.loads(done.stdout)
    assert done.returncode == 1 and b"tier" in done.stderr
    assert created["records"] == len(recent) and len(created["missing"]) == 1
    wait_until(lambda: "the tier fails on node 1" in _health(api), "the fault")

    store.is_down = store.denies_records = False
    assert read(api, "orders") == old | recent
    wait_until(lambda: "tier" not in _health(api), "the end of the fault")
    assert run.json("backup", "create", tmp_path / "backups")["records"] == len(old | recent)


@pytest.fixture
def small_node(store, tmp_path):
    """Its fetches have room for fewer than 40 requests."""
    config = tmp_path / "node.toml"
    config.write_text(f"""
data_dir = "{tmp_path / "data"}"
listen = "127.0.0.1:0"
tls_listen = "127.0.0.1:0"
memory = {{ budget_bytes = {176 << 20} }}
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
[tier]
location = "s3://records/tier"
endpoint = "{store.variables["ANABRANCH_S3_ENDPOINT"]}"
access_key = "STOREKEY"
secret_key = "store-secret"
""")
    node = Node(tmp_path / "data")
    node.command = lambda: [binary(), "server", "--bootstrap", "--config", str(config)]
    yield node.start()
    node.end()


def requests_that_hang_for_two_streams_leave_room_for_another(small_node, store):
    api = small_node.api
    run = Commands(api, **tiered.KEYS)
    replayed = ["orders", "refunds"]
    for stream, shards in [*((stream, 20) for stream in replayed), ("other", 1)]:
        run.output("stream", "create", stream, "--shards", shards)
        wait_until(lambda own=stream: not run.run("stream", "retention", own, "--local=1s").returncode, "the tier")
    for stream in replayed:
        put_object(api, stream, count=200)
    hanging = {key for key in store.objects if tiered.RECORDS_KEY.search(key)}
    others = put_object(api, "other")
    resumed = threading.Event()
    store.before = lambda _method, key: key in hanging and resumed.wait(SECONDS_MAX)
    client = clients.kinesis(api)
    for stream in replayed:
        iterators = [reading.iterator(client, stream, f"shardId-{number:012}") for number in range(20)]
        with ThreadPoolExecutor(len(iterators)) as readers:
            list(readers.map(lambda iterator: _failure(client, iterator), iterators))
    response = client.get_records(ShardIterator=reading.iterator(client, "other", SHARD))
    resumed.set()
    assert payloads(response["Records"]) == others


def a_store_that_takes_five_seconds_for_each_request_still_delivers(start_node, store):
    api = start_node("--no-limits", LOCAL, "--stream=orders:1", environment=store.variables).api
    records = put_object(api, "orders")
    store.before = lambda _method, _key: time.sleep(5)
    assert read(api, "orders") == records


def nothing_is_released_while_the_store_returns_other_bytes(start_node, store):
    def corrupt(method, key):
        if method == "PUT":
            store.objects[key] = store.objects[key][:-1] + bytes([store.objects[key][-1] ^ 1])

    store.after = corrupt
    api = start_node("--no-limits", LOCAL, "--stream=orders:1", environment=store.variables).api
    records = put(api, "orders")
    wait_until(lambda: "read back with other bytes" in _health(api), "the fault")
    assert tiered.storage(api, "orders")["tier"]["tiered_bytes"] == 0
    store.after = lambda _method, _key: None
    wait_for_release(api, "orders")
    assert read(api, "orders") == records


@pytest.mark.parametrize("harm", ["missing", "corrupt", "truncated"])
def a_lost_object_is_an_error_that_costs_only_its_range(start_node, tmp_path, harm):
    api = start_node("--no-limits", f"--tier={tmp_path / 'tier'}", LOCAL, "--stream=orders:1").api
    run = Commands(api)
    first, lost, last = (put_object(api, "orders") for _ in range(3))
    path = tiered.objects(tmp_path / "tier")[1]
    intact = path.read_bytes()
    if harm == "missing":
        path.unlink()
    else:
        path.write_bytes(intact[:-1] + bytes([intact[-1] ^ 1]) if harm == "corrupt" else intact[:10])

    verified = run.run("tier", "verify", "orders")
    [through] = re.findall(r"unreadable: .* through (\d+)", verified.stdout.decode())
    assert verified.returncode == 1 and min(lost.values()) < through < min(last.values())
    wait_until(lambda: path.name in _health(api), "the fault")
    client = clients.kinesis(api)
    response = client.get_records(ShardIterator=reading.iterator(client, "orders", SHARD))
    assert payloads(response["Records"]) == first and response["MillisBehindLatest"] > 0
    error = _failure(client, response["NextShardIterator"])
    assert error["Code"].startswith("ServiceUnavailable") and through in error["Message"]
    assert path.name in error["Message"]
    assert payloads(reading.to_tip(client, _after(client, through))) == last
    assert "Nothing was given up" in run.error("tier", "give-up", "orders", "--through", max(last.values()))

    path.write_bytes(intact)
    assert read(api, "orders") == first | lost | last
    run.output("tier", "verify", "orders")


def a_queue_waits_for_a_lost_object_until_an_operator_gives_it_up(start_node, tmp_path):
    queue = Queue(start_node("--no-limits", f"--tier={tmp_path / 'tier'}", LOCAL).api, shards=1)
    run = Commands(queue.api)
    for first in (0, 10, 20):
        queue.put(range(first, first + 10), ExplicitHashKey="0")
        wait_for_release(queue.api, "jobs")
    tiered.objects(tmp_path / "tier")[1].unlink()
    assert numbers(queue.create("TRIM_HORIZON").take(10)) == list(range(10))
    wait_until(lambda: not queue.receive() and "is missing" in _health(queue.api), "the fault")
    [through] = re.findall(r"through (\d+)", run.run("tier", "verify", "jobs").stdout.decode())
    run.output("tier", "give-up", "jobs", "--through", through)
    assert numbers(queue.take(10)) == list(range(20, 30))
    assert b"given up" in run.output("tier", "verify", "jobs")


def a_node_with_another_store_uploads_and_gives_up_nothing(start_node, tmp_path):
    node = start_node("--no-limits", LOCAL, "--stream=orders:1", environment={"ANABRANCH_TIER": str(tmp_path / "own")})
    records = put_object(node.api, "orders")
    node.stop()
    node.environment = {"ANABRANCH_TIER": str(tmp_path / "other")}
    api = node.restart().api
    assert "marker" in Commands(api).error("tier", "give-up", "orders", "--through", max(records.values()))
    records |= put(api, "orders")
    wait_until(lambda: "is not the cluster's tier" in _health(api), "the fault")
    client = clients.kinesis(api)
    assert "is not the cluster's tier" in _failure(client, reading.iterator(client, "orders", SHARD))["Message"]
    node.stop()
    assert not tiered.objects(tmp_path / "other")
    (tmp_path / "own").rename(tmp_path / "moved")
    node.environment = {"ANABRANCH_TIER": str(tmp_path / "moved")}
    wait_for_release(node.restart().api, "orders")
    assert read(node.api, "orders") == records


@pytest.mark.parametrize("fault", ["kill", "pause"])
def a_leader_that_fails_at_each_request_of_an_upload_costs_no_record(make_cluster, store, fault):
    place = SimpleNamespace(environment=store.variables, data=None, proxy=None)
    cluster = make_cluster().start_at([place] * 3, "orders:1", "--no-limits", LOCAL)
    group = wait_until(lambda: cluster.shard_groups("orders"), "the shard").popitem()[1]
    records = {}
    # The requests are the check for another cluster's object, the put, and the read-back.
    for moment, nth in [("before", 0), ("before", 1), ("after", 1), ("after", 2)]:
        leader = cluster.leader(group)
        api = next(node.api for node in cluster.running() if node is not leader)
        reached, resumed, requests = threading.Event(), threading.Event(), iter(range(1_000))

        def hold(_method, _key, nth=nth, reached=reached, resumed=resumed, requests=requests):
            if next(requests) == nth:
                reached.set()
                resumed.wait(SECONDS_MAX)

        setattr(store, moment, hold)
        records |= put(api, "orders")
        assert reached.wait(SECONDS_MAX)
        leader.kill() if fault == "kill" else leader.signal(signal.SIGSTOP)
        # The next leader completes the object, uploads another one, and releases both.
        records |= put_object(api, "orders")
        resumed.set()
        leader.start() if fault == "kill" else leader.signal(signal.SIGCONT)
        cluster.wait_settled()
        setattr(store, moment, lambda _method, _key: None)
    Commands(api).output("tier", "verify", "orders")
    for api in cluster.apis():
        assert read(api, "orders") == records


@pytest.mark.parametrize("fault", ["kill", "pause"])
def a_leader_that_fails_at_each_step_of_a_release_costs_no_record(make_cluster, store, fault):
    place = SimpleNamespace(environment=store.variables, data=None, proxy=None)
    cluster = make_cluster().start_at([place] * 3, "orders:1", "--no-limits", "--tier-local-retention=6s")
    group = wait_until(lambda: cluster.shard_groups("orders"), "the shard").popitem()[1]
    records = {}
    # An upload begins after 3 s. The bucket closes after 6 s, and the next entry releases it.
    for step in ("uploaded", "closed", "released"):
        leader = cluster.leader(group)
        api = next(node.api for node in cluster.running() if node is not leader)
        records |= put(api, "orders")
        wait_until(lambda api=api: tiered.storage(api, "orders")["tier"]["backlog_bytes"] == 0, "the upload")
        if step == "closed":
            applied = _applied(cluster, group)
            wait_until(lambda applied=applied: _applied(cluster, group) > applied, "the next entry")
        elif step == "released":
            wait_for_release(api, "orders")
        leader.kill() if fault == "kill" else leader.signal(signal.SIGSTOP)
        wait_for_release(api, "orders")
        assert read(api, "orders") == records
        leader.start() if fault == "kill" else leader.signal(signal.SIGCONT)
        cluster.wait_settled()
        assert read(leader.api, "orders") == records
    Commands(api).output("tier", "verify", "orders")


def seaweedfs_holds_several_large_objects_and_loses_them_with_their_stream(start_node, tmp_path):
    with Seaweed(tmp_path / "seaweed") as seaweed:
        options = f"--tier=s3://{BUCKET}/tier", "--tier-grace=1s", LOCAL
        node = start_node("--no-limits", *options, "--stream=orders:1", environment=seaweed.variables())
        records = {}
        for _ in range(10):
            records |= put(node.api, "orders", 8, 500_000)
        wait_for_release(node.api, "orders")
        assert read(node.api, "orders") == records
        Commands(node.api).output("tier", "verify", "orders")
        assert sum(seaweed.objects().values()) > 40_000_000
        clients.kinesis(node.api).delete_stream(StreamName="orders")
        wait_until(lambda: not any(map(tiered.RECORDS_KEY.search, seaweed.objects())), "the deletion")
        node.stop()
