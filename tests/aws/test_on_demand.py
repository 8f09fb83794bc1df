"""Streams that are on demand get the shards that their writers need, by themselves."""

import base64
import hashlib
import time

import clients
import cluster as clusters
import httpx
import ledger
import operators
import pytest
import reading
from botocore.exceptions import ClientError

ON_DEMAND = {"StreamMode": "ON_DEMAND"}
PROVISIONED = {"StreamMode": "PROVISIONED"}
# What an account settles before its streams are kept warm.
COMMITMENT = {"MinimumThroughputBillingCommitment": {"Status": "ENABLED"}}
# Records of a call, and calls a second: half as much again as one shard takes.
BATCH = 100
CALLS_PER_SECOND = 15
# Seconds within which a stream has grown until nobody is refused. A doubling takes some seven.
GROWTH_SECONDS_MAX = 90
# Seconds without a refusal that end a growth, and seconds that a hot key is written on.
CALM_SECONDS = 5


@pytest.fixture
def client(own_node):
    """Of a node with limits; patient, because reading has them as well."""
    return clients.kinesis(own_node.api, attempts=20)


def _hash(key):
    return int(hashlib.md5(key.encode()).hexdigest(), 16)


def _keys_of_the_first_shard(count):
    """Partition keys in the first quarter of the hash key space."""
    keys, nth = [], 0
    while len(keys) < count:
        if _hash(f"k{nth}") < 2**126:
            keys.append(f"k{nth}")
        nth += 1
    return keys


def _summary(client, stream):
    return client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]


class _Writer:
    """Writes evenly into `stream`; what is refused goes with the next call."""

    def __init__(self, api, stream, keys):
        self.connection = clients.Kept(api)
        self.stream = stream
        self.keys = keys
        self.written = ledger.Written()
        self.left = []
        self.number = 0

    def write(self, seconds):
        """For so long; how many records were refused meanwhile."""
        refused, began, calls = self.written.throttled, time.monotonic(), 0
        while time.monotonic() - began < seconds:
            fresh = range(self.number, self.number + BATCH)
            self.number += BATCH
            self._put(self.left + [ledger.entry_of(n, 0, "x" * 50, self.keys[n % len(self.keys)]) for n in fresh])
            calls += 1
            time.sleep(max(0.0, began + calls / CALLS_PER_SECOND - time.monotonic()))
        return self.written.throttled - refused

    def finish(self):
        """Until everything is acknowledged."""
        while self.left:
            self._put(self.left)
            time.sleep(1 / CALLS_PER_SECOND)

    def _put(self, entries):
        entries, later = entries[:500], entries[500:]
        self.written.sends(entries)
        records = [{"Data": base64.b64encode(e["Data"]).decode(), "PartitionKey": e["PartitionKey"]} for e in entries]
        answer = self.connection.call("PutRecords", {"StreamName": self.stream, "Records": records})
        if answer.status == 200:
            self.left = self.written.note(answer.json(), entries) + later
        else:
            self.left = self.written.note_failed(answer.error()[0], entries) + later


def _grows_until_nobody_is_refused(api, stream, trouble=lambda: None):
    """`trouble` comes when writers are refused."""
    client = clients.kinesis(api, attempts=20)
    client.create_stream(StreamName=stream, StreamModeDetails=ON_DEMAND)
    summary = _summary(client, stream)
    assert (summary["StreamModeDetails"], summary["OpenShardCount"]) == (ON_DEMAND, 4)
    writer = _Writer(api, stream, _keys_of_the_first_shard(64))
    assert writer.write(4) > 0, "one shard takes two thirds of it"
    trouble()
    began = time.monotonic()
    while writer.write(CALM_SECONDS) > 0:
        assert time.monotonic() - began < GROWTH_SECONDS_MAX, f"still refused with {_summary(client, stream)}"
    print(f"grown in {time.monotonic() - began - CALM_SECONDS:.0f} s to {_summary(client, stream)['OpenShardCount']} shards")
    assert _summary(client, stream)["OpenShardCount"] > 4
    writer.finish()
    assert ledger.check(reading.stream_to_tip(client, stream), [writer.written]) <= writer.written.unknown


@pytest.mark.alone
def a_stream_whose_writers_are_refused_grows_until_they_are_not(own_node, new_name):
    _grows_until_nobody_is_refused(own_node.api, new_name())


@pytest.mark.alone
def a_stream_grows_although_the_node_that_decides_is_killed(start_cluster, new_name):
    cluster = start_cluster()
    deciding = cluster.leader(0)
    other = next(member for member in cluster.running() if member is not deciding)
    _grows_until_nobody_is_refused(other.api, new_name(), deciding.kill)
    deciding.start()
    cluster.wait_settled()


@pytest.mark.alone
def a_single_hot_key_is_told_and_not_split_for_ever(own_node, client, new_name):
    stream = new_name()
    client.create_stream(StreamName=stream, StreamModeDetails=ON_DEMAND)
    writer = _Writer(own_node.api, stream, ["everybody's"])
    began = time.monotonic()
    told = {"shards": []}
    while not told["shards"]:
        assert time.monotonic() - began < GROWTH_SECONDS_MAX, told
        writer.write(1)
        told = operators.told(own_node.api, "shard", "hot")
    (hot,) = told["shards"]
    assert (hot["stream"], hot["hot_key"]["partition_key"]) == (stream, "everybody's")
    assert hot["hot_key"]["hash_key"] == str(_hash("everybody's"))
    assert hot["load_percent"] >= 100 and told["unknown"] == 0
    assert writer.write(2 * CALM_SECONDS) > 0
    assert "\nanabranch_metadata_hot_keys 1\n" in httpx.get(f"{own_node.api}/metrics", timeout=60).text
    assert _summary(client, stream)["OpenShardCount"] == 4
    writer.finish()
    assert ledger.check(reading.stream_to_tip(client, stream), [writer.written]) == 0


def _code(call, **request):
    with pytest.raises(ClientError) as refused:
        call(**request)
    return refused.value.response["Error"]["Code"]


def a_stream_turns_on_demand_and_is_kept_as_warm_as_asked(own_node, new_name):
    stream, client = new_name(), clients.kinesis(own_node.api)
    client.create_stream(StreamName=stream, ShardCount=1)
    arn = _summary(client, stream)["StreamARN"]
    client.update_stream_mode(StreamARN=arn, StreamModeDetails=ON_DEMAND)
    assert _summary(client, stream)["StreamModeDetails"] == ON_DEMAND
    assert client.describe_limits()["OnDemandStreamCount"] == 1

    def has_shards(count):
        return lambda: _summary(client, stream)["OpenShardCount"] == count

    clusters.wait_until(has_shards(4), "the shards that an on-demand stream has at least")
    client.update_account_settings(**COMMITMENT)
    asked = client.update_stream_warm_throughput(StreamName=stream, WarmThroughputMiBps=6)
    assert asked["WarmThroughput"] == {"TargetMiBps": 6, "CurrentMiBps": 4}
    clusters.wait_until(has_shards(6), "a shard for each MiB per second")
    assert _summary(client, stream)["WarmThroughput"] == {"TargetMiBps": 6, "CurrentMiBps": 6}

    first = {"StreamName": stream, "ShardToSplit": "shardId-000000000000", "NewStartingHashKey": "9"}
    assert _code(client.split_shard, **first) == "ValidationException"
    scale = {"StreamName": stream, "TargetShardCount": 8, "ScalingType": "UNIFORM_SCALING"}
    assert _code(client.update_shard_count, **scale) == "ValidationException"
    clusters.wait_until(lambda: _summary(client, stream)["StreamStatus"] == "ACTIVE", "the stream to be ACTIVE")
    client.update_stream_mode(StreamARN=arn, StreamModeDetails=PROVISIONED)
    client.update_shard_count(**scale)
    clusters.wait_until(lambda: _summary(client, stream)["StreamStatus"] == "ACTIVE", "the stream to be ACTIVE")
    again = {"StreamARN": arn, "StreamModeDetails": ON_DEMAND}
    assert _code(client.update_stream_mode, **again) == "LimitExceededException"


def a_new_stream_is_as_warm_as_asked_and_stays_so_after_a_restart(own_node, new_name):
    stream = new_name()
    client = clients.kinesis(own_node.api)
    client.update_account_settings(**COMMITMENT)
    client.create_stream(StreamName=stream, StreamModeDetails=ON_DEMAND, WarmThroughputMiBps=7)
    own_node.stop()
    own_node.restart()
    summary = _summary(clients.kinesis(own_node.api), stream)
    assert (summary["StreamModeDetails"], summary["OpenShardCount"]) == (ON_DEMAND, 7)
    assert summary["WarmThroughput"] == {"TargetMiBps": 7, "CurrentMiBps": 7}
