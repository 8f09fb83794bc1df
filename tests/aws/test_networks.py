"""Three nodes on distant or slow links. Each direction between two nodes has its own bandwidth."""

import os
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import boto3
import clients
import places
import proxies
import pytest
import reading
from botocore.config import Config
from botocore.exceptions import ClientError
from cluster import wait_until

MIB = 1 << 20
STREAM = "spread"
SHARDS = 12
RECORD_BYTES = 32 << 10
BATCH_RECORDS = 24
BATCH_BYTES = BATCH_RECORDS * RECORD_BYTES
STORED = "stored"
THROTTLED = "ProvisionedThroughputExceededException"


@pytest.fixture
def proxied(tmp_path):
    if lacking := proxies.lacking():
        pytest.skip(lacking)
    with places.places(tmp_path / "places", 3, [places.PROXY]) as (created, _):
        yield created


@pytest.fixture
def proxy(proxied):
    return proxied[0].proxy


@pytest.fixture
def cluster(proxied, proxy, make_cluster):
    """Has no shard limits, so that only the links can cause throttling."""
    started = make_cluster().start_at(proxied, f"{STREAM}:{SHARDS}", "--no-limits")
    _wait_balanced(started)
    yield started
    proxy.heal()
    started.start_all()


def _wait_balanced(cluster):
    """A later transfer of leadership would look like an election."""
    share = cluster.groups // len(cluster.running())
    wait_until(lambda: all(cluster.balance()[node.id][1] == share for node in cluster.running()), "balanced leaders")
    cluster.leader(0)


def _terms(cluster):
    return {group: claim["term"] for group, claim in cluster.claims().items()}


def _gateways(cluster):
    return [clients.kinesis(api) for api in cluster.apis()]


def _put(client, record_bytes=RECORD_BYTES):
    """Puts one batch evenly into all shards, and counts its records by outcome."""
    keys = [((2 * nth + 1) << 127) // BATCH_RECORDS for nth in range(BATCH_RECORDS)]
    records = [{"PartitionKey": "k", "ExplicitHashKey": str(key), "Data": os.urandom(record_bytes)} for key in keys]
    try:
        results = client.put_records(StreamName=STREAM, Records=records)["Records"]
    except ClientError as error:
        return Counter({error.response["Error"]["Code"]: len(records)})
    return Counter(result.get("ErrorCode", STORED) for result in results)


def _offer(gateways, bytes_per_second, seconds):
    """Starts puts at a fixed rate, however long they take. Counts the records by outcome."""
    interval = BATCH_BYTES / bytes_per_second
    began = time.monotonic()
    puts = []
    with ThreadPoolExecutor(128) as pool:
        for nth in range(round(seconds / interval)):
            time.sleep(max(0, began + nth * interval - time.monotonic()))
            puts.append(pool.submit(_put, gateways[nth % len(gateways)]))
    return sum((put.result() for put in puts), Counter())


def _capacity(mbit_per_second):
    """The record bytes per second that six links carry. A record has two followers, and two in three are forwarded."""
    return 6 * mbit_per_second * 1e6 / 8 / (2 + 2 / 3)


def _wait_writable(gateways, seconds):
    wait_until(lambda: all(_put(client, 1).keys() == {STORED} for client in gateways), "writable shards", seconds)


@pytest.mark.parametrize("is_one_down", [False, True])
def a_round_trip_of_150_ms_causes_no_election_and_no_failed_call(cluster, proxy, is_one_down):
    if is_one_down:
        cluster.nodes[3].kill()
        _wait_balanced(cluster)
    gateways = _gateways(cluster)
    shards = reading.shard_ids(gateways[0], STREAM)
    terms = _terms(cluster)
    proxy.shape(round_trip_ms=150)
    for nth, shard in enumerate(shards):
        # Only heartbeats keep a leader in this time, which exceeds the election timeout.
        time.sleep(1.5)
        client = gateways[nth % len(gateways)]
        assert _put(client, 10) == {STORED: BATCH_RECORDS}
        read = client.get_records(ShardIterator=reading.iterator(client, STREAM, shard))
        assert len(read["Records"]) == (nth + 1) * BATCH_RECORDS // SHARDS
    assert _terms(cluster) == terms


def all_shards_are_writable_once_slow_links_have_carried_a_burst(cluster, proxy):
    gateways = _gateways(cluster)
    proxy.shape(mbit_per_second=15)
    burst_bytes = 96 * MIB
    deadline = time.monotonic() + burst_bytes / _capacity(15) + 5
    assert _offer(gateways, burst_bytes / 4, seconds=4)[STORED] > 0
    _wait_writable(gateways, deadline - time.monotonic())
    assert time.monotonic() < deadline


@pytest.mark.alone
@pytest.mark.parametrize("factor", [2, 10])
def load_beyond_the_links_is_throttled_and_most_of_their_capacity_is_stored(cluster, proxy, factor):
    gateways = _gateways(cluster)
    # Slow enough for a small machine to offer ten times as much.
    proxy.shape(mbit_per_second=10)
    outcomes = _offer(gateways, factor * _capacity(10), seconds=20)
    assert outcomes.keys() == {STORED, THROTTLED}, outcomes
    assert outcomes[STORED] * RECORD_BYTES >= 0.7 * _capacity(10) * 20, outcomes
    _wait_writable(gateways, 5)


def a_flood_of_one_stream_costs_a_quiet_stream_of_its_group_no_put(cluster, proxy):
    def put_until_done(client, flood):
        outcomes = Counter()
        while not flood.done():
            try:
                client.put_record(StreamName="quiet", PartitionKey="k", ExplicitHashKey=key, Data=os.urandom(4 << 10))
                outcomes[STORED] += 1
            except ClientError as error:
                outcomes[error.response["Error"]["Code"]] += 1
        return outcomes

    gateways = _gateways(cluster)
    # A new stream begins in the emptiest groups, so only a wide one reaches those of the flood.
    gateways[0].create_stream(StreamName="quiet", ShardCount=8 * cluster.groups)
    for client in gateways:
        client.get_waiter("stream_exists").wait(StreamName="quiet", WaiterConfig={"Delay": 1})
    flooded = set(cluster.shard_groups(STREAM).values())
    groups = wait_until(lambda: cluster.shard_groups("quiet"), "a status with the new stream")
    shards = gateways[0].list_shards(StreamName="quiet")["Shards"]
    key = next(shard["HashKeyRange"]["StartingHashKey"] for shard in shards if groups[shard["ShardId"]] in flooded)
    proxy.shape(mbit_per_second=10)
    with ThreadPoolExecutor(1 + len(gateways)) as pool:
        flood = pool.submit(_offer, gateways, 2 * _capacity(10), seconds=15)
        quiet = sum(pool.map(lambda client: put_until_done(client, flood), _gateways(cluster)), Counter())
    assert THROTTLED in flood.result()
    assert quiet.keys() == {STORED}, (quiet, flood.result())


def table_writes_beyond_the_links_are_throttled_and_fail_no_other_call(cluster, proxy):
    def tables_at(api):
        config = Config(retries={"total_max_attempts": 1}, max_pool_connections=64)
        session = boto3.Session(clients.ACCESS_KEY, clients.SECRET_KEY, region_name=clients.REGION)
        return session.client("dynamodb", endpoint_url=api, config=config)

    def put_item(size):
        try:
            tables.put_item(TableName="items", Item={"k": {"S": str(size)}, "v": {"B": os.urandom(size)}})
        except ClientError as error:
            return error.response["Error"]["Code"]
        return STORED

    tables_at(cluster.apis()[0]).create_table(
        TableName="items",
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    cluster.wait_settled()
    api = next(api for api in cluster.apis() if api != cluster.leader(cluster.coordination).api)
    tables = tables_at(api)
    proxy.shape(mbit_per_second=10)
    with ThreadPoolExecutor(30) as pool:
        large = pool.map(put_item, [350_000] * 240)
        for _ in range(5):
            assert put_item(10) == STORED
            assert _put(clients.kinesis(api), 1) == {STORED: BATCH_RECORDS}
        assert set(large) == {STORED, THROTTLED}


def a_node_that_returns_behind_slow_links_receives_little_more_than_it_missed(cluster, proxy):
    returning = cluster.nodes[3]
    returning.kill()
    _wait_balanced(cluster)
    client = _gateways(cluster)[0]
    for _ in range(96):
        assert _put(client) == {STORED: BATCH_RECORDS}
    proxy.shape(receiver=returning.place.name, mbit_per_second=25)
    before = proxy.received(returning.place.name)
    returning.start()
    cluster.wait_settled(lag_entries_max=0)
    assert 1 <= (proxy.received(returning.place.name) - before) / (96 * BATCH_BYTES) <= 1.3


def a_record_of_ten_mebibytes_crosses_links_of_10_mbit_once(cluster, proxy):
    shard = "shardId-000000000000"
    leader = cluster.leader(cluster.shard_groups(STREAM)[shard])
    client = clients.kinesis(next(api for api in cluster.apis() if api != leader.api))
    arn = client.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamARN"]
    client.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=10_240)
    data = os.urandom(10 * MIB - 1)
    proxy.shape(mbit_per_second=10)
    before = proxy.received()
    client.put_record(StreamName=STREAM, PartitionKey="k", ExplicitHashKey="0", Data=data)
    # To the leader, and from there to two followers.
    assert proxy.received() - before <= 1.3 * 3 * len(data)
    for gateway in _gateways(cluster):
        assert [record["Data"] == data for record in reading.shard_to_tip(gateway, STREAM, shard)] == [True]
