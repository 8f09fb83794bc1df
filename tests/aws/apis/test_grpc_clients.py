"""The gRPC API through Python's client, with its default settings."""

import base64
import importlib
import json

import clients
import grpc
import grpc_stubs  # noqa: F401 (generates the modules below)
import pytest
from node import Node, binary

pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")
streams_pb = importlib.import_module("anabranch.v1.streams_pb2")
streams_rpc = importlib.import_module("anabranch.v1.streams_pb2_grpc")


def _records(node, **options):
    return rpc.RecordsStub(grpc.insecure_channel(node.api.removeprefix("http://"), **options))


def _oldest(records, stream):
    request = pb.GetShardIteratorRequest(
        stream={"name": stream}, shard_id="shardId-000000000000", position={"trim_horizon": {}}
    )
    return records.GetShardIterator(request).shard_iterator


def a_default_channel_catches_up_from_far_behind_and_a_larger_one_may_request_more(node, stream):
    # The worst case: 10,000 records fill the byte limit, so their metadata is largest.
    records = _records(node, compression=grpc.Compression.Gzip)
    put = pb.PutRecordsRequest(stream={"name": stream}, entries=[{"partition_key": "k", "data": bytes(313)}] * 500)
    large = pb.PutRecordsRequest(stream={"name": stream}, entries=[{"partition_key": "k", "data": bytes(10**6)}] * 5)
    assert [records.PutRecords(request).failed_count for request in [put] * 20 + [large]] == [0] * 21

    iterators, counts = [_oldest(records, stream)], []
    for _ in range(3):
        response = records.GetRecords(pb.GetRecordsRequest(shard_iterator=iterators[-1]))
        iterators.append(response.next_shard_iterator)
        counts.append(len(response.records))
    assert counts == [10_000, 3, 2]

    larger = _records(node, options=[("grpc.max_receive_message_length", 11 << 20)])
    for max_bytes, count in [(10 << 20, 5), (1, 1)]:
        request = pb.GetRecordsRequest(shard_iterator=iterators[1], max_bytes=max_bytes)
        assert len(larger.GetRecords(request).records) == count
    for max_bytes in [0, (10 << 20) + 1]:
        with pytest.raises(grpc.RpcError, match="max_bytes must be from 1 to 10,485,760"):
            larger.GetRecords(pb.GetRecordsRequest(shard_iterator=iterators[1], max_bytes=max_bytes))


class _Server(Node):
    """`anabranch server` with one operator and one user who has no rights."""

    def command(self):
        users, config = self.data_dir.with_name("users.toml"), self.data_dir.with_name("node.toml")
        keys = '[{ access_key = "GUEST", secret_key = "a:secret" }]'
        users.write_text(f'[[users]]\nname = "guest"\npolicies = []\nkeys = {keys}\n')
        config.write_text(
            f"data_dir = {json.dumps(str(self.data_dir))}\nusers_file = {json.dumps(str(users))}\n"
            'listen = "127.0.0.1:0"\ntls_listen = "127.0.0.1:0"\ntls_names = ["kinesis.example"]\ngroups = 1\n'
            f'credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]\n'
        )
        return [binary(), "server", "--bootstrap", "--config", str(config)]


@pytest.fixture
def _server(tmp_path):
    server = _Server(tmp_path / "data").start()
    yield server
    server.end()


def _list_streams(channel, keys):
    """The status and message of a call with Basic credentials."""
    metadata = [("authorization", "Basic " + base64.b64encode(keys.encode()).decode())]
    try:
        streams_rpc.StreamsStub(channel).ListStreams(streams_pb.ListStreamsRequest(), metadata=metadata)
    except grpc.RpcError as error:
        return f"{error.code().name}: {error.details()}"
    return "OK"


def basic_credentials_work_only_over_tls_and_policies_apply(_server):
    trust = grpc.ssl_channel_credentials((_server.data_dir / "tls" / "self-signed.crt").read_bytes())
    name = [("grpc.ssl_target_name_override", "kinesis.example")]
    tls = grpc.secure_channel(_server.tls.removeprefix("https://"), trust, name)
    plain = grpc.insecure_channel(_server.api.removeprefix("http://"))
    operator = f"{clients.ACCESS_KEY}:{clients.SECRET_KEY}"
    with tls, plain:
        assert _list_streams(tls, operator) == "OK"
        assert _list_streams(tls, operator + "x") == "UNAUTHENTICATED: The access key or the secret key is wrong."
        assert _list_streams(tls, "GUEST:a:secret").startswith("PERMISSION_DENIED")
        assert _list_streams(plain, operator).startswith(
            "UNAUTHENTICATED: Basic credentials are accepted only over TLS"
        )
