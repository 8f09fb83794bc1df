"""A consumer catches up on many shards over one HTTP/2 connection, as KCL does, within the memory of the chart's pod."""

import contextlib
import json
import socket
from collections import Counter, defaultdict
from urllib import parse

import clients
import h2.connection
import h2.events
import h2.settings
from botocore.eventstream import EventStreamBuffer
from cluster import page, wait_until
from mirroring import Stream

SHARDS = 128
RECORDS = 100
RECORD_BYTES = 12_500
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

    def read_all(self):
        """Returns the number of records in each subscription."""
        buffers, counts = defaultdict(EventStreamBuffer), Counter()
        while counts.total() < SHARDS * RECORDS:
            for event in self._receive():
                assert not isinstance(event, h2.events.StreamEnded | h2.events.StreamReset), "a subscription has ended"
                if isinstance(event, h2.events.DataReceived):
                    self.http.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                    buffers[event.stream_id].add_data(event.data)
                    for message in buffers[event.stream_id]:
                        counts[event.stream_id] += len(json.loads(message.payload).get("Records", []))
            self.socket.sendall(self.http.data_to_send())
        return list(counts.values())


def subscriptions_that_start_one_by_one_and_wait_for_their_client_fit_in_the_memory(own_node):
    assert _metric(own_node, "anabranch_memory_requests_bytes_max") // 2**20 == POD_REQUEST_MIB
    stream = Stream(own_node.api).create(SHARDS)
    shards = stream.shards()
    starts = [shard["HashKeyRange"]["StartingHashKey"] for shard in shards]
    records = [{"PartitionKey": "k", "ExplicitHashKey": start, "Data": bytes(RECORD_BYTES)} for start in starts]
    for _ in range(RECORDS):
        assert stream.call("put_records", Records=records)["FailedRecordCount"] == 0
    with contextlib.closing(clients.kinesis(own_node.api)) as kinesis:
        registered = kinesis.register_stream_consumer(StreamARN=stream.summary()["StreamARN"], ConsumerName="kcl")

    with contextlib.closing(_Consumer(own_node.api, registered["Consumer"]["ConsumerARN"])) as consumer:
        for count, shard in enumerate(shards, 1):
            consumer.subscribe(shard["ShardId"])
            wait_until(lambda count=count: _metric(own_node, SUBSCRIPTIONS) == count, f"{count} subscriptions")
        assert consumer.read_all() == [RECORDS] * SHARDS
    assert _metric(own_node, "anabranch_memory_refused_total") == 0
