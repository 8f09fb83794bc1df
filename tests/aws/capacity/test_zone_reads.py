"""Readers at the tip get their records from the replica in their gateway's zone, on the same node or another."""

import contextlib
import importlib
import itertools
import os
import signal
from types import SimpleNamespace

import clients
import grpc_stubs
import operators
import places
import proxies
import pytest
import reading
import servers
from cluster import Cluster, Member, free_address, wait_until
from node import binary
from signed_consumer import signed_channel

STREAM = "orders"
SHARD = "shardId-000000000000"
SECONDS_MAX = 200
FALLBACKS = "anabranch_follower_read_fallbacks_total"
SUPPLIED = "anabranch_storage_follower_read_bytes_total"


def _add_gateway(cluster, place, zone):
    peer = free_address()
    file = cluster.directory / "gateway.toml"
    file.write_text(f"""
data_dir = "{place.data}"
listen = "{free_address()}"
roles = ["gateway"]
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
[cluster]
zone = "{zone}"
advertise_peer = "{place.proxy.door(place.name, peer)}"
peer_listen = "{peer}"
""")
    # The proxy recognises a node by its own address on its command line.
    command = [binary(), "server", "--config", str(file), "--join", cluster.nodes[1].peer, "--join", peer]
    gateway = Member(command, place.data, cluster.log, peer, place)
    servers.start(cluster, [gateway])
    return gateway


@pytest.fixture
def proxied(tmp_path):
    if lacking := proxies.lacking():
        pytest.skip(lacking)
    with places.places(tmp_path / "places", 4, [places.PROXY]) as (created, _):
        yield created


@pytest.fixture
def cluster(proxied, tmp_path):
    """The final checks of `make_cluster` expect replicas on every node."""
    created = Cluster(tmp_path)
    yield created
    print(*created.last_lines(60), sep="\n")
    created.kill_all()
    created.end()


@pytest.fixture
def zoned(proxied, cluster, monkeypatch):
    """One shard in three zones. `follower` shares its zone with `gateway`, which stores nothing."""
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", clients.ACCESS_KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", clients.SECRET_KEY)
    for place in proxied[:3]:
        cluster.add("--zone", place.name, first=place is proxied[0], place=place)
    cluster.wait_settled()
    writing, unread, follower = cluster.running()
    clients.kinesis(writing.api, attempts=5).create_stream(StreamName=STREAM, ShardCount=1)
    # It keeps its replicas, and passes on any leadership that an election gives it.
    operators.told(writing.api, "node", "drain", str(follower.id), "--wait")
    proxy = proxied[0].proxy
    return SimpleNamespace(
        writing=writing,
        unread=unread,
        follower=follower,
        gateway=_add_gateway(cluster, proxied[3], follower.place.name),
        writer=clients.kinesis(writing.api, attempts=10),
        proxy=proxy,
    )


def _get_records(api, _):
    kinesis = clients.kinesis(api, attempts=10)
    position = reading.iterator(kinesis, STREAM, SHARD, "LATEST")
    while True:
        page = kinesis.get_records(ShardIterator=position)
        position = page["NextShardIterator"]
        yield [record["Data"] for record in page["Records"]]


def _subscribe(api, name):
    kinesis = clients.kinesis(api)
    stream = kinesis.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamARN"]
    consumer = kinesis.register_stream_consumer(StreamARN=stream, ConsumerName=name)["Consumer"]["ConsumerARN"]
    events = kinesis.subscribe_to_shard(ConsumerARN=consumer, ShardId=SHARD, StartingPosition={"Type": "LATEST"})
    with contextlib.closing(events["EventStream"]):
        yield []
        for event in events["EventStream"]:
            if records := event["SubscribeToShardEvent"]["Records"]:
                yield [record["Data"] for record in records]


def _follow(api, _):
    pb, rpc = (importlib.import_module(f"anabranch.v1.records_{part}") for part in ("pb2", "pb2_grpc"))
    request = pb.FollowRequest(stream={"name": STREAM}, shard_id=SHARD, position={"latest": {}})
    with signed_channel(api.removeprefix("http://"), []) as channel:
        for message in rpc.RecordsStub(channel).Follow(request, timeout=SECONDS_MAX):
            yield [record.data for record in message.records]


def _consume(api, name):
    group = {"stream": {"name": STREAM}, "name": name}
    request = grpc_stubs.pb.ConsumeRequest(group=group, start={"latest": True}, lease_time={"seconds": SECONDS_MAX})
    with signed_channel(api.removeprefix("http://"), []) as channel:
        for event in grpc_stubs.rpc.ConsumerGroupsStub(channel).Consume(request, timeout=SECONDS_MAX):
            if event.WhichOneof("event") in ("granted", "records"):
                yield [record.data for record in event.records.records]


def _put_and_read(zoned, pages, size=60_000):
    data = os.urandom(size)
    zoned.writer.put_record(StreamName=STREAM, PartitionKey="k", Data=data)
    assert next(pages) == [data]
    return size


def _crossed_per_byte(zoned, pages):
    """The extra bytes into the reader's zone. The zone without clients gets each record once, even if it leads."""

    def received(*nodes):
        zone = {node.place.name for node in nodes}
        links = zoned.proxy.bytes_by_link().items()
        return sum(count for (sender, receiver), count in links if receiver in zone and sender not in zone)

    def crossed():
        return received(zoned.follower, zoned.gateway) - received(zoned.unread)

    before = crossed()
    # The leader outlines the small reads, and grants the large one.
    read = sum(_put_and_read(zoned, pages, size) for size in (60_000, 60_000, 200_000))
    return (crossed() - before) / read


def _wait_local(zoned, pages, what):
    """On a busy machine a follower can lag, and is then avoided for a while."""
    ratios = []
    supplied = zoned.follower.metric(SUPPLIED)

    def is_local():
        # Without this, the bytes that a lagging follower lacks would cancel those that the leader serves.
        supplies = zoned.follower.metric(SUPPLIED) > supplied
        ratios.append(_crossed_per_byte(zoned, pages))
        return supplies and abs(ratios[-1]) <= 0.1

    wait_until(is_local, lambda: f"{what} to stay in its zone: {ratios}")


def every_kind_of_reader_gets_the_tip_from_its_own_zone(zoned):
    for read, node in itertools.product([_get_records, _subscribe, _follow, _consume], [zoned.follower, zoned.gateway]):
        name = f"{read.__name__}-{node.id}"
        with contextlib.closing(read(node.api, name)) as pages:
            assert next(pages) == []
            _wait_local(zoned, pages, name)


@pytest.mark.parametrize("read", [_get_records, _subscribe])
def reads_leave_a_lagging_paused_or_dead_replica_once_and_return_when_it_recovers(zoned, read):
    follower = zoned.follower

    def delay():
        for node in (zoned.writing, zoned.unread):
            zoned.proxy.shape(node.place.name, follower.place.name, round_trip_ms=4_000)

    faults = {
        "lag": (delay, zoned.proxy.heal),
        "pause": (lambda: follower.signal(signal.SIGSTOP), lambda: follower.signal(signal.SIGCONT)),
        "death": (follower.kill, follower.start),
    }
    pages = read(zoned.gateway.api, "reader")
    assert next(pages) == []
    _wait_local(zoned, pages, "the first reads")

    def stay_on_leader(fallbacks_min):
        fallbacks = zoned.gateway.metric(FALLBACKS)
        # At five reads a second, these outlast the pause before a probe.
        for _ in range(25):
            _put_and_read(zoned, pages, 1_000)
        return zoned.gateway.metric(FALLBACKS) == fallbacks >= fallbacks_min

    for count, (name, (begin, end)) in enumerate(faults.items(), start=1):
        begin()
        try:
            wait_until(lambda count=count: stay_on_leader(count), f"reads to stay on the leader during the {name}")
        finally:
            end()
        _wait_local(zoned, pages, f"reads after the {name}")
