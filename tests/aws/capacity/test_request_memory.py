"""One team's mistake leaves request memory to the others, and the node names that team."""

import http.client
import importlib
import json
import os
import re
import socket
from collections import deque
from contextlib import ExitStack, closing, suppress

import clients
import grpc
import grpc_stubs  # noqa: F401 (it generates the modules below)
import pytest
import reading
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cluster import page, wait_until
from data_commands import Commands
from iam_roles import Server, allow
from policy_users import keys, users_with

pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

# That of the chart's default pod. It has 96 MiB of request memory.
BUDGET_BYTES = 384 << 20
WAIT_SECONDS_MAX = 45
RECORD_BYTES = 20_000
# Nearly the two MiB that a shard may return in a second.
QUIET_RECORDS = 90
PRESSURE = 'anabranch_pool_pressure_total{pool="request_memory",kind="%s"}'


class _LoggingServer(Server):
    def command(self):
        self.log = self.users.with_name("node.log")
        return ["sh", "-c", 'exec "$@" 2>"$0"', str(self.log), *super().command()]


class _Site:
    def __init__(self, server, connections):
        self.server, self.connections, self.api = server, connections, server.api
        self.admin = server.kinesis()
        self.address = server.api.removeprefix("http://")

    def fill(self, stream, records):
        """Creates a stream of one shard. Returns an iterator at its start."""
        client = self.admin
        client.create_stream(StreamName=stream, ShardCount=1)
        wait_until(
            lambda: client.describe_stream(StreamName=stream)["StreamDescription"]["StreamStatus"] == "ACTIVE", stream
        )
        client.put_records(
            StreamName=stream, Records=[{"PartitionKey": "k", "Data": os.urandom(RECORD_BYTES)}] * records
        )
        return reading.iterator(client, stream, reading.only_shard(client, stream))

    def send(self, user, operation, body, secret=None, withheld_bytes=0):
        """Sends a request on a new connection, whose buffers are as small as on a real network."""
        connection = self.connections.enter_context(closing(http.client.HTTPConnection(self.address)))
        connection.sock = socket.socket()
        connection.sock.settimeout(clients.CALL_SECONDS_MAX)
        connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 10)
        connection.sock.connect((connection.host, connection.port))
        request = AWSRequest(method="POST", url=f"{self.api}/", data=body, headers=clients.target(operation))
        SigV4Auth(Credentials(user, secret or user), "kinesis", clients.REGION).add_auth(request)
        headers = {**request.headers, "Content-Length": str(len(body))}
        connection.request("POST", "/", body[: len(body) - withheld_bytes], headers)
        return connection

    def begin_read(self, user, iterator):
        """Returns the response to GetRecords, of which only the head has been read."""
        response = self.send(user, "GetRecords", json.dumps({"ShardIterator": iterator}).encode()).getresponse()
        return self.connections.enter_context(response)

    def begin_upload(self, secret):
        with suppress(ConnectionError):
            self.send("noisy", "PutRecords", bytes(1 << 20), secret, withheld_bytes=1)

    def poll(self, iterator):
        """The number of records in one page, on a new connection and without a retry."""
        return len(self.server.kinesis(keys("quiet")).get_records(ShardIterator=iterator)["Records"])

    def put(self, stream):
        records = [{"PartitionKey": "k", "Data": bytes(RECORD_BYTES)}] * 200
        assert (
            self.server.kinesis(keys("quiet")).put_records(StreamName=stream, Records=records)["FailedRecordCount"] == 0
        )

    def metric(self, series):
        sample = re.search(rf"^{re.escape(series)} (\S+)$", page(self.api, "/metrics"), re.MULTILINE)
        return float(sample[1]) if sample else 0

    def log_line(self):
        """The first line about a shortage of request memory."""

        def lines():
            return re.findall(r"a shared pool is short.*request_memory.*", self.server.log.read_text())

        return wait_until(lines, "the line in the log", WAIT_SECONDS_MAX)[0]


@pytest.fixture
def _site(tmp_path):
    rights = [allow("kinesis:*", Resource="*")]
    server = _LoggingServer(tmp_path, users_with(quiet=rights, noisy=rights))
    server.environment["ANABRANCH_SERVER_MEMORY_BUDGET_BYTES"] = str(BUDGET_BYTES)
    with server, ExitStack() as connections:
        yield _Site(server, connections)


def a_frozen_consumer_leaves_full_pages_to_another_stream_of_the_same_user(_site):
    quiet, noisy = _site.fill("orders", QUIET_RECORDS), _site.fill("logs", 400)
    for _ in range(64):
        _site.begin_read("quiet", noisy)

    assert _site.poll(quiet) == QUIET_RECORDS
    _site.put("orders")
    assert re.search(r'largest="stream logs \(\d+\.\d MiB from 127\.0\.0\.1\)', _site.log_line())
    wait_until(lambda: _site.metric(PRESSURE % "shortened"), "the count of short pages", WAIT_SECONDS_MAX)


def frozen_grpc_readers_count_against_their_stream_and_not_their_user(_site):
    quiet, noisy = _site.fill("orders", QUIET_RECORDS), _site.fill("logs", 400)
    request = pb.FollowRequest(stream={"name": "logs"}, shard_id="shardId-000000000000", position={"trim_horizon": {}})
    call = AWSRequest("POST", f"{_site.api}/anabranch.v1.Records/Follow", {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"})
    SigV4Auth(Credentials("quiet", "quiet"), "kinesis", clients.REGION).add_auth(call)
    credentials = [(name.lower(), value) for name, value in call.headers.items()]
    calls = []

    def has_short_pages_after_more_readers():
        options = [("grpc.http2.bdp_probe", 0), ("grpc.use_local_subchannel_pool", 1)]
        channel = _site.connections.enter_context(grpc.insecure_channel(_site.address, options))
        for _ in range(20):
            calls.append(rpc.RecordsStub(channel).Follow(request, metadata=credentials))
            next(calls[-1])
        return _site.poll(noisy) < QUIET_RECORDS

    wait_until(has_short_pages_after_more_readers, "the stream's limit", WAIT_SECONDS_MAX)
    line = _site.log_line()
    assert re.search(r"largest\W+stream logs ", line), line
    assert _site.poll(quiet) == QUIET_RECORDS
    _site.put("orders")


def the_log_and_health_name_the_frozen_one_among_the_readers_of_a_stream(_site):
    operator = Commands(_site.api, AWS_ACCESS_KEY_ID="admin", AWS_SECRET_ACCESS_KEY="admin")
    iterator = _site.fill("logs", 400)
    for _ in range(64):
        _site.begin_read("noisy", iterator)

    def is_named_after_a_healthy_read():
        # Its earlier reads are evicted.
        for _ in range(4):
            _site.begin_read("noisy", iterator)
        _site.poll(iterator)
        is_logged = 'slow_reader="user noisy from 127.0.0.1"' in _site.server.log.read_text()
        health = operator.run("health", "--output", "json").stdout
        return is_logged and b"stream logs, which user noisy reads slowly" in health

    wait_until(is_named_after_a_healthy_read, "the reader's name", WAIT_SECONDS_MAX)
    assert "user quiet" not in _site.server.log.read_text()
    assert "noisy" not in page(_site.api, "/status")


def a_consumer_that_freezes_on_many_streams_is_evicted_until_pages_are_full_again(_site):
    quiet = _site.fill("orders", QUIET_RECORDS)
    frozen = [_site.fill(f"logs-{nth}", QUIET_RECORDS) for nth in range(20)]
    for iterator in frozen * 3:
        _site.begin_read("noisy", iterator)

    wait_until(lambda: _site.poll(quiet) == QUIET_RECORDS, "a full page", WAIT_SECONDS_MAX)


def a_replay_gets_shorter_pages_and_leaves_full_ones_to_another_stream(_site):
    quiet, noisy = _site.fill("orders", QUIET_RECORDS), _site.fill("logs", 400)
    in_flight = deque(_site.begin_read("noisy", noisy) for _ in range(50))

    for turn in range(100):
        assert json.loads(in_flight.popleft().read())["Records"]
        in_flight.append(_site.begin_read("noisy", noisy))
        if turn % 20 == 0:
            assert _site.poll(quiet) == QUIET_RECORDS
    assert _site.metric("anabranch_memory_refused_total") == _site.metric("anabranch_memory_claimed_back_total") == 0


def bodies_with_an_outdated_secret_take_nothing_from_verified_requests(_site):
    quiet = _site.fill("orders", QUIET_RECORDS)
    slow_response = _site.begin_read("quiet", quiet)

    def is_evicting_after_another_upload():
        _site.begin_upload("outdated")
        return _site.metric("anabranch_memory_claimed_back_total") >= 10

    wait_until(is_evicting_after_another_upload, "evictions", WAIT_SECONDS_MAX)
    assert len(json.loads(slow_response.read())["Records"]) == QUIET_RECORDS
    assert _site.poll(quiet) == QUIET_RECORDS
    _site.put("orders")
    assert _site.metric("anabranch_memory_requests_bytes") < 0.75 * _site.metric("anabranch_memory_requests_bytes_max")


def the_log_and_health_name_the_largest_holder_and_the_open_endpoints_do_not(_site):
    operator = Commands(_site.api, AWS_ACCESS_KEY_ID="admin", AWS_SECRET_ACCESS_KEY="admin")

    def problems_after_more_uploads():
        for _ in range(4):
            _site.begin_upload("noisy")
        return json.loads(operator.run("health", "--output", "json").stdout)["problems"]

    [problem] = wait_until(problems_after_more_uploads, "a problem", WAIT_SECONDS_MAX)
    assert problem.startswith(
        "the request memory of node 1 stays exhausted, and its largest holder is claimed user noisy"
    )
    status, metrics = page(_site.api, "/status"), page(_site.api, "/metrics")
    assert "noisy" not in status + metrics
    assert re.search(r"claimed user noisy \(\d+\.\d MiB from 127\.0\.0\.1\)", _site.log_line())
    assert _site.metric(PRESSURE % "evicted") > 0


def the_oldest_response_that_is_being_read_outlasts_the_retries_of_its_stream(_site):
    client = _site.admin
    iterator = _site.fill("logs", 1)
    iterator = client.get_records(ShardIterator=iterator)["NextShardIterator"]
    arn = client.describe_stream_summary(StreamName="logs")["StreamDescriptionSummary"]["StreamARN"]
    client.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=10_240)
    client.put_record(StreamName="logs", PartitionKey="k", Data=os.urandom(10_000_000))

    oldest = _site.begin_read("quiet", iterator)
    beginning = bytearray()

    def has_evicted_after_another_read():
        beginning.extend(oldest.read(256 << 10))
        _site.begin_read("noisy", iterator)
        return _site.metric(PRESSURE % "evicted") > 0

    wait_until(has_evicted_after_another_read, "an eviction", WAIT_SECONDS_MAX)
    assert len(json.loads(beginning + oldest.read())["Records"]) == 1
