"""What AWS's SDKs, probes and proxies send and expect at the HTTP level."""

import gzip
import json
import signal
import socket
import ssl
import subprocess
from concurrent import futures
from contextlib import contextmanager
from urllib import parse

import clients
import h2.config
import h2.connection
import h2.events
import httpx
import pytest
import reading
from botocore.exceptions import ClientError, ConnectionClosedError
from node import binary

SHARD = "shardId-000000000000"


def _post_compressed(api, body, headers, service="kinesis"):
    packed = gzip.compress(body, compresslevel=1)
    headers = clients.signed_headers(api, packed, headers | {"Content-Encoding": "gzip"}, service)
    return clients.send(api, "POST", packed, headers)


def compressed_puts_are_read_back_as_they_were_written(node, client, stream):
    def compress(request, **_):
        request.data = gzip.compress(request.data)
        request.headers["Content-Encoding"] = "gzip"

    mobile = clients.kinesis(node.api)
    mobile.meta.events.register("before-sign.kinesis.*", compress)
    mobile.put_record(StreamName=stream, PartitionKey="k", Data=b"first")
    mobile.put_records(StreamName=stream, Records=[{"PartitionKey": "k", "Data": b"ab" * 100_000}])
    start = client.get_shard_iterator(StreamName=stream, ShardId=SHARD, ShardIteratorType="TRIM_HORIZON")
    records = client.get_records(ShardIterator=start["ShardIterator"])["Records"]
    assert [record["Data"] for record in records] == [b"first", b"ab" * 100_000]


def every_service_decompresses_up_to_its_own_limit(node):
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    tables = {"X-Amz-Target": "DynamoDB_20120810.ListTables", "Content-Type": "application/x-amz-json-1.0"}
    for service, headers, body, limit in [
        ("kinesis", clients.target("ListStreams"), b"{}", 16 << 20),
        ("dynamodb", tables, b"{}", 16 << 20),
        ("monitoring", form, b"Action=ListMetrics", 1 << 20),
        ("sts", form, b"Action=GetCallerIdentity", 1 << 20),
    ]:
        assert _post_compressed(node.api, body, headers, service).status == 200, service
        response = _post_compressed(node.api, bytes(limit + 1), headers, service)
        assert response.status == 413 and f"{limit} bytes after decompression".encode() in response.body, service


@pytest.mark.parametrize("is_http2", [False, True])
def head_returns_the_status_and_headers_of_get_without_a_body(node, is_http2):
    with httpx.Client(base_url=node.api, http1=not is_http2, http2=is_http2, trust_env=False) as http:
        for path in ["/health/live", "/health/ready", "/health/startup", "/status", "/metrics", "/unknown"]:
            head, get = http.head(path), http.get(path)
            assert (head.status_code, head.content) == (get.status_code, b""), path
            assert head.headers["content-type"] == get.headers["content-type"], path
            assert int(head.headers["content-length"]) > 0, path


def a_subscription_tells_proxies_not_to_buffer(client, stream):
    arn = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]
    consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName="c")["Consumer"]["ConsumerARN"]
    response = client.subscribe_to_shard(ConsumerARN=consumer, ShardId=SHARD, StartingPosition={"Type": "LATEST"})
    response["EventStream"].close()
    client.deregister_stream_consumer(ConsumerARN=consumer)
    assert response["ResponseMetadata"]["HTTPHeaders"]["x-accel-buffering"] == "no"


def a_throttled_call_gets_its_retry_time_in_a_header(start_node):
    client = clients.kinesis(start_node("--call-limits").api)
    with pytest.raises(ClientError, match="LimitExceededException") as caught:
        for _ in range(1000):
            client.describe_limits()
    millis = caught.value.response["ResponseMetadata"]["HTTPHeaders"]["x-amz-retry-after"]
    assert caught.value.response["Error"]["Message"].endswith(f"retry after {millis} ms.")


class _Http2:
    """An HTTP/2 connection whose frames the test chooses."""

    def __init__(self, connection):
        self.socket = connection
        self.state = h2.connection.H2Connection(h2.config.H2Configuration(validate_outbound_headers=False))
        self.state.initiate_connection()

    def begin(self, method="GET", authority="broker"):
        """Queues a request's head, and returns its stream id."""
        stream_id = self.state.get_next_available_stream_id()
        head = {":method": method, ":scheme": "http", ":path": "/health/live", ":authority": authority}
        self.state.send_headers(stream_id, head.items(), end_stream=method == "GET")
        return stream_id

    def flush(self):
        self.socket.sendall(self.state.data_to_send())

    def outcome(self, stream_id):
        """The event that responds to the stream, resets it, or ends the connection."""
        while True:
            self.flush()
            data = self.socket.recv(1 << 16)
            assert data, "the node closed the connection"
            for event in self.state.receive_data(data):
                is_result = isinstance(event, (h2.events.ResponseReceived, h2.events.StreamReset))
                if isinstance(event, h2.events.ConnectionTerminated) or (is_result and event.stream_id == stream_id):
                    return event


@contextmanager
def _http2(api):
    address = parse.urlsplit(api)
    with socket.create_connection((address.hostname, address.port), clients.CALL_SECONDS_MAX) as connection:
        yield _Http2(connection)


def calls_that_time_out_during_a_pause_do_not_end_their_connection(own_node):
    with _http2(own_node.api) as connection:
        assert isinstance(connection.outcome(connection.begin()), h2.events.ResponseReceived)
        # That response's body can arrive after its head, and its stream counts against the limit until then.
        while connection.state.open_outbound_streams:
            data = connection.socket.recv(1 << 16)
            assert data, "the node closed the connection"
            connection.state.receive_data(data)
        own_node.process.send_signal(signal.SIGSTOP)
        try:
            # Every stream that the node allows times out, and so do two retries of each.
            for _ in range(3):
                calls = [connection.begin("POST") for _ in range(256)]
                for stream_id in calls:
                    connection.state.send_data(stream_id, b"{")
                    connection.state.reset_stream(stream_id, error_code=8)
            last = connection.begin()
            connection.flush()
        finally:
            own_node.process.send_signal(signal.SIGCONT)
        assert isinstance(connection.outcome(last), h2.events.ResponseReceived)


def an_empty_authority_is_logged_once_with_its_remedy(start_node, capfd):
    node = start_node()
    for _ in range(2):
        with _http2(node.api) as connection:
            assert isinstance(connection.outcome(connection.begin(authority="")), h2.events.StreamReset)
    node.stop()
    (line,) = [line for line in capfd.readouterr().err.splitlines() if "empty :authority" in line]
    assert "WARN" in line and "HTTP/1.1" in line and "peer=127.0.0.1" in line


def _is_valid_for(node, name):
    context = ssl.create_default_context(cafile=node.data_dir / "tls" / "self-signed.crt")
    with socket.create_connection(("127.0.0.1", parse.urlsplit(node.tls).port), clients.CALL_SECONDS_MAX) as connection:
        try:
            context.wrap_socket(connection, server_hostname=name).close()
        except ssl.SSLCertVerificationError:
            return False
    return True


def the_self_signed_certificate_names_the_host_and_gains_configured_names(start_node):
    node = start_node()
    assert _is_valid_for(node, socket.gethostname()) and not _is_valid_for(node, "kinesis.example")
    node.stop()
    node = start_node("--tls-name", "kinesis.example, 192.0.2.7", data_dir=node.data_dir)
    for name in ["localhost", socket.gethostname(), "kinesis.example", "192.0.2.7"]:
        assert _is_valid_for(node, name), name


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ('tls_names = ["a"]', "tls_names: needs tls_listen"),
        ('tls_names = ["a:1"]', 'tls_names: "a:1" is not a host name or an IP address'),
        (
            'tls_names = ["a"]\ntls_listen = "127.0.0.1:0"\ntls = { certificate = "c", key = "k" }',
            "tls_names: cannot be used with a [tls] table",
        ),
    ],
)
def unusable_tls_names_stop_the_start(tmp_path, settings, expected):
    file = tmp_path / "node.toml"
    file.write_text(
        f'data_dir = {json.dumps(str(tmp_path / "data"))}\nlisten = "127.0.0.1:0"\n{settings}\n'
        'credentials = [{ access_key = "a", secret_key = "b" }]\n'
    )
    done = subprocess.run(
        [binary(), "server", "--config", file], capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 2 and f"node.toml:3: {expected}" in done.stderr, done.stderr


def a_key_id_with_a_newline_cannot_forge_a_log_line(start_node, capfd):
    node = start_node("--stream", "s:1")
    with pytest.raises(ClientError):
        clients.kinesis(node.api).start_stream_encryption(StreamName="s", EncryptionType="KMS", KeyId="k\nERROR forged")
    node.stop()
    lines = [line for line in capfd.readouterr().err.splitlines() if "ERROR forged" in line]
    assert lines and all(r"k\nERROR forged" in line for line in lines), lines


def _relay_and_cut(listener, api, response_bytes):
    """Relays one request, and closes its connection normally after the start of the response."""
    address = parse.urlsplit(api)
    listener.settimeout(clients.CALL_SECONDS_MAX)
    near, _ = listener.accept()
    with near, socket.create_connection((address.hostname, address.port), clients.CALL_SECONDS_MAX) as far:
        while not (piece := near.recv(1 << 16)).endswith(b"}"):
            assert piece
            far.sendall(piece)
        far.sendall(piece)
        with far.makefile("rb") as response:
            near.sendall(response.read(response_bytes))


def boto3_does_not_take_a_response_that_was_cut_for_a_success(node, client, stream):
    shard = client.put_record(StreamName=stream, PartitionKey="k", Data=bytes(100_000))["ShardId"]
    iterator = reading.iterator(client, stream, shard)
    with socket.create_server(("127.0.0.1", 0)) as listener, futures.ThreadPoolExecutor() as threads:
        relay = threads.submit(_relay_and_cut, listener, node.api, 50_000)
        with pytest.raises(ConnectionClosedError):
            clients.kinesis(f"http://127.0.0.1:{listener.getsockname()[1]}").get_records(ShardIterator=iterator)
        relay.result()


def botocore_behind_a_proxy_with_http2_gets_a_large_response_without_a_length(node, client, stream):
    shard = client.put_record(StreamName=stream, PartitionKey="k", Data=bytes(100_000))["ShardId"]
    body = json.dumps({"ShardIterator": reading.iterator(client, stream, shard)}).encode()
    headers = clients.signed_headers(node.api, body, clients.target("GetRecords"), "kinesis")
    with httpx.Client(base_url=node.api, http1=False, http2=True, trust_env=False) as proxy:
        for agent, has_length in [("Boto3/1.40 Botocore/1.40", False), ("aws-sdk-java/2", True)]:
            response = proxy.post("/", content=body, headers={**headers, "User-Agent": agent})
            assert len(response.json()["Records"]) == 1
            assert ("content-length" in response.headers) == has_length
