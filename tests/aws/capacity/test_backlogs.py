"""A reader catches up on many shards at once, as KCL does, within the memory of the chart's pod."""

import contextlib
import importlib
import json
import os
import socket
from collections import Counter, defaultdict
from concurrent import futures
from urllib import parse

import clients
import grpc
import grpc_stubs  # noqa: F401 (it generates the modules below)
import h2.connection
import h2.events
import h2.settings
import proxies
import pytest
from botocore.eventstream import EventStreamBuffer
from cluster import page, wait_until
from data_commands import Commands
from mirroring import Stream

consumers_pb = importlib.import_module("anabranch.v1.consumers_pb2")
consumers_rpc = importlib.import_module("anabranch.v1.consumers_pb2_grpc")
records_pb = importlib.import_module("anabranch.v1.records_pb2")
records_rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

SHARDS = 128
# One for each shard is more than the request memory.
LARGE_BYTES = 1_000_000
POD_REQUEST_MIB = 96
SUBSCRIPTIONS = 'anabranch_aws_requests_total{operation="SubscribeToShard",code="ok"}'


def _metric(node, series):
    samples = (line.split()[-1] for line in page(node.api, "/metrics").splitlines() if line.startswith(f"{series} "))
    return float(next(samples, 0))


class _Consumer:
    """Reads nothing until `read_all`. Its windows are those of the Java SDK, so the socket fills first."""

    def __init__(self, api, arn):
        self.api, self.arn, self.address = api, arn, parse.urlsplit(api)
        self.socket = socket.create_connection((self.address.hostname, self.address.port), clients.CALL_SECONDS_MAX)
        self.http = h2.connection.H2Connection()
        self.http.initiate_connection()
        self.http.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: 1 << 20})
        self.http.increment_flow_control_window(SHARDS << 20)
        self.socket.sendall(self.http.data_to_send())
        while not any(isinstance(event, h2.events.RemoteSettingsChanged) for event in self._receive()):
            pass

    def close(self):
        self.socket.close()

    def _receive(self):
        data = self.socket.recv(1 << 20)
        assert data, "the node closed the connection"
        return self.http.receive_data(data)

    def subscribe(self, shard):
        request = {"ConsumerARN": self.arn, "ShardId": shard, "StartingPosition": {"Type": "TRIM_HORIZON"}}
        body = json.dumps(request).encode()
        headers = clients.signed_headers(self.api, body, clients.target("SubscribeToShard"))
        target = {":method": "POST", ":scheme": "http", ":authority": self.address.netloc, ":path": "/"}
        stream = self.http.get_next_available_stream_id()
        self.http.send_headers(stream, [*target.items(), *headers.items()])
        self.http.send_data(stream, body, end_stream=True)
        self.socket.sendall(self.http.data_to_send())

    def read_all(self, records):
        """Returns the number of records in each subscription."""
        buffers, counts = defaultdict(EventStreamBuffer), Counter()
        while counts.total() < SHARDS * records:
            for event in self._receive():
                assert not isinstance(event, h2.events.StreamEnded | h2.events.StreamReset), "a subscription has ended"
                if isinstance(event, h2.events.DataReceived):
                    self.http.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                    buffers[event.stream_id].add_data(event.data)
                    for message in buffers[event.stream_id]:
                        counts[event.stream_id] += len(json.loads(message.payload).get("Records", []))
            self.socket.sendall(self.http.data_to_send())
        return list(counts.values())


def _fill(node, records, record_bytes, shard_count=SHARDS):
    """Returns a stream with that many records in each shard, and the ARN of its consumer. A record begins with its place."""
    assert _metric(node, "anabranch_memory_requests_bytes_max") // 2**20 == POD_REQUEST_MIB
    stream = Stream(node.api).create(shard_count)
    arn = stream.summary()["StreamARN"]
    starts = [shard["HashKeyRange"]["StartingHashKey"] for shard in stream.shards()]
    per_call = max(1, 4_000_000 // record_bytes)
    with contextlib.closing(clients.kinesis(node.api)) as kinesis:
        kinesis.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=10_240)
        for number in range(records):
            rest = os.urandom(record_bytes // 2 - 4).hex()
            entries = [
                {"PartitionKey": "k", "ExplicitHashKey": start, "Data": f"{shard:04}{number:04}{rest}"}
                for shard, start in enumerate(starts)
            ]
            for first in range(0, shard_count, per_call):
                assert stream.call("put_records", Records=entries[first : first + per_call])["FailedRecordCount"] == 0
        registered = kinesis.register_stream_consumer(StreamARN=arn, ConsumerName="kcl")
    return stream, registered["Consumer"]["ConsumerARN"]


@pytest.fixture
def _slow_address(own_node):
    """The node behind a link on which its request memory takes ten seconds."""
    if lacking := proxies.lacking():
        pytest.skip(lacking)
    with proxies.Proxy() as proxy:
        address = proxy.door("far", own_node.api.removeprefix("http://"))
        proxy.shape(round_trip_ms=20, mbit_per_second=80)
        yield address


@pytest.mark.parametrize(("records", "record_bytes"), [(100, 12_500), (2, LARGE_BYTES)])
def subscriptions_that_start_one_by_one_and_wait_for_their_client_fit_in_the_memory(own_node, records, record_bytes):
    stream, arn = _fill(own_node, records, record_bytes)
    with contextlib.closing(_Consumer(own_node.api, arn)) as consumer:
        for count, shard in enumerate(stream.shards(), 1):
            consumer.subscribe(shard["ShardId"])
            wait_until(lambda count=count: _metric(own_node, SUBSCRIPTIONS) == count, f"{count} subscriptions")
        assert consumer.read_all(records) == [records] * SHARDS
    assert _metric(own_node, "anabranch_memory_refused_total") == 0


@pytest.mark.parametrize(
    ("command", "shards", "records", "record_bytes"),
    [
        ("tail --from=start", SHARDS, 2, LARGE_BYTES),
        ("tail --from=start", SHARDS, 6, 200_000),
        ("tail --from=start", 24, 1, 10_000_000),
        ("consume --group=app", 24, 1, 10_000_000),
    ],
)
def a_command_keeps_its_connection_on_a_slow_link(own_node, _slow_address, command, shards, records, record_bytes):
    stream, _ = _fill(own_node, records, record_bytes, shards)
    done = Commands(f"http://{_slow_address}").run(*command.split(), stream.name, f"--count={shards * records}")
    assert (done.returncode, done.stderr) == (0, b"")
    places = [(int(line[:4]), int(line[4:8])) for line in done.stdout.splitlines()]
    expected = [(shard, number) for shard in range(shards) for number in range(records)]
    assert sorted(places, key=lambda place: place[0]) == expected


def grpc_subscriptions_keep_their_connection_on_a_slow_link(own_node, _slow_address):
    stream, arn = _fill(own_node, 2, LARGE_BYTES)

    def subscribe(shard):
        start = {"trim_horizon": {}}
        request = consumers_pb.SubscribeToShardRequest(consumer_arn=arn, shard_id=shard["ShardId"], position=start)
        events = consumers_rpc.ConsumersStub(channel).SubscribeToShard(request)
        records = (record.data[:8] for event in events for record in event.records)
        return [next(records), next(records)]

    with grpc.insecure_channel(_slow_address) as channel, futures.ThreadPoolExecutor(SHARDS) as threads:
        places = list(threads.map(subscribe, stream.shards()))
    assert places == [[b"%04d%04d" % (shard, number) for number in range(2)] for shard in range(SHARDS)]


def _iterators(stream):
    position = {"ShardIteratorType": "TRIM_HORIZON"}
    replies = (stream.call("get_shard_iterator", ShardId=shard["ShardId"], **position) for shard in stream.shards())
    return [reply["ShardIterator"] for reply in replies]


def pollers_keep_their_shared_connection_on_a_slow_link(own_node, _slow_address):
    stream, _ = _fill(own_node, 1, LARGE_BYTES)

    def poll(iterator):
        while True:
            try:
                page = records_rpc.RecordsStub(channel).GetRecords(records_pb.GetRecordsRequest(shard_iterator=iterator))
            except grpc.RpcError as error:
                # Reads that start together can fill the account for a moment.
                assert "memory" in error.details()
                continue
            if page.records:
                return [record.data[:8] for record in page.records]
            assert page.millis_behind_latest > 0
            iterator = page.next_shard_iterator

    with grpc.insecure_channel(_slow_address) as channel, futures.ThreadPoolExecutor(SHARDS) as threads:
        places = list(threads.map(poll, _iterators(stream)))
    assert places == [[b"%04d0000" % shard] for shard in range(SHARDS)]
