"""A put that is sent again with its identity is stored once (I13)."""

import importlib
import json
import uuid

import clients
import grpc
import grpc_stubs
import pytest
from cluster import page, wait_until
from lost_responses import reshard, stored
from node import Node, binary

assert grpc_stubs.FOLDER, "importing it generates the stubs"
pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

USERS = [("alice", "first-secret"), ("bob", "second-secret")]
RECORDS = [{"PartitionKey": f"key-{n}", "Data": b"%d" % n} for n in range(20)]


class Server(Node):
    """A node that verifies the signatures of `USERS`."""

    def command(self):
        keys = ", ".join(f'{{ access_key = "{key}", secret_key = "{secret}" }}' for key, secret in USERS)
        config = self.data_dir.with_suffix(".toml")
        config.write_text(
            f'data_dir = {json.dumps(str(self.data_dir))}\nlisten = "127.0.0.1:0"\ntls_listen = "127.0.0.1:0"\n'
            f"credentials = [{keys}]\n"
        )
        return [binary(), "server", "--bootstrap", "--config", str(config)]


def _invocation(endpoint, identity=None, **options):
    """A client whose calls all carry one invocation id, as the attempts of one call do."""
    client, identity = clients.kinesis(endpoint, **options), identity or str(uuid.uuid4())

    def set_id(request, **_):
        request.headers["amz-sdk-invocation-id"] = identity

    client.meta.events.register("before-send.kinesis.*", set_id)
    return client


def _numbers(response):
    return [result.get("SequenceNumber") for result in response["Records"]]


def a_retry_gets_the_original_result_but_a_separate_call_or_another_body_is_stored(node, client, stream):
    attempts = _invocation(node.api)
    results = [
        caller.put_record(StreamName=stream, PartitionKey="k", Data=data)["SequenceNumber"]
        for caller, data in [(attempts, b"a"), (attempts, b"a"), (attempts, b"b"), (client, b"a"), (client, b"a")]
    ]
    assert results[0] == results[1]
    assert stored(node.api, stream) == list(zip(results[1:], [b"a", b"b", b"a", b"a"], strict=True))


def a_retry_finds_its_records_after_a_split_and_a_merge(node, client, stream):
    attempts = _invocation(node.api)
    first = attempts.put_records(StreamName=stream, Records=RECORDS)["Records"]
    for is_split in [True, False]:
        reshard(client, stream, is_split)
        assert attempts.put_records(StreamName=stream, Records=RECORDS)["Records"] == first
    assert len(stored(node.api, stream)) == len(RECORDS)


def a_retry_reports_whether_its_records_were_stored_encrypted(node, client, stream):
    plain, encrypted = _invocation(node.api), _invocation(node.api)
    before = plain.put_record(StreamName=stream, **RECORDS[0])
    client.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    after = encrypted.put_record(StreamName=stream, **RECORDS[1])
    for attempts, record, first, kind in [(plain, RECORDS[0], before, "NONE"), (encrypted, RECORDS[1], after, "KMS")]:
        retry = attempts.put_record(StreamName=stream, **record)
        assert (retry["SequenceNumber"], retry.get("EncryptionType", "NONE")) == (first["SequenceNumber"], kind)
    assert [data for _, data in stored(node.api, stream)] == [b"0", b"1"]


def retries_complete_a_throttled_call_in_order_and_survive_a_kill(own_node):
    clients.kinesis(own_node.api).create_stream(StreamName="s", ShardCount=1)
    records = [{"PartitionKey": "k", "Data": bytes([n]) * 500_000} for n in range(5)]
    identity = str(uuid.uuid4())

    def attempt():
        return _numbers(_invocation(own_node.api, identity).put_records(StreamName="s", Records=records))

    first = attempt()
    assert first[0] and not first[-1], "a shard accepts 1 MiB a second"
    own_node.kill()
    own_node.start()
    last = wait_until(lambda: all(numbers := attempt()) and numbers, "an attempt that is not throttled")
    assert last[0] == first[0]
    assert stored(own_node.api, "s") == list(zip(last, [record["Data"] for record in records], strict=True))


def one_caller_cannot_suppress_the_records_of_another(tmp_path):
    node = Server(tmp_path / "node").start()
    try:
        identity = str(uuid.uuid4())
        alice, bob = (_invocation(node.api, identity, signs_with=user) for user in USERS)
        alice.create_stream(StreamName="s", ShardCount=1)
        calls = [(bob, RECORDS), (alice, RECORDS), (alice, RECORDS), (alice, RECORDS[::-1])]
        numbers = [_numbers(caller.put_records(StreamName="s", Records=records)) for caller, records in calls]
        assert numbers[1] == numbers[2]
        assert len({number for call in numbers for number in call}) == 3 * len(RECORDS)
    finally:
        node.end()


def the_window_is_exported(node, stream):
    def windows():
        lines = (page(node.api, "/metrics") or "").splitlines()
        return {line.split()[1] for line in lines if line.startswith("anabranch_storage_idempotence_window_seconds{")}

    assert {float(seconds) for seconds in wait_until(windows, "the gauge")} == {600}


def _produce(node, stream, writer_id, records, unique_numbers=True, **batch):
    """Sends `records` on a new call. Returns the sequence number or the error code of each."""
    records = [
        pb.ProduceRecord(number=number, entry={"partition_key": f"key-{data}", "data": data.encode()}, **identity)
        for number, data, identity in records
    ]
    requests = [
        pb.ProduceRequest(open={"stream": {"name": stream}, "writer_id": writer_id, "unique_numbers": unique_numbers}),
        pb.ProduceRequest(batch={"batch": 1, "records": records, **batch}),
    ]
    results = {}
    with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
        for response in rpc.RecordsStub(channel).Produce(iter(requests)):
            results |= {record.number: record.sequence_number for record in response.stored}
            results |= {record.number: record.error.code for record in response.failed}
    return [results[record.number] for record in records]


def produce_recognises_the_numbers_of_each_writer_on_a_new_call(node, stream):
    own, other = uuid.uuid4().bytes, uuid.uuid4().bytes
    first = _produce(node, stream, own, [(5, "a", {}), (9, "b", {})])
    resent = [(1, "b", {"writer_number": 9}), (2, "c", {"writer_number": 7}), (5, "d", {"writer_index": 0})]
    second = _produce(node, stream, own, resent, writers=[{"writer_id": other}])
    assert second[0] == first[1]
    assert _produce(node, stream, other, [(5, "d", {})]) == second[2:]
    assert [data for _, data in stored(node.api, stream)] == [b"a", b"b", b"c", b"d"]


def produce_rejects_a_number_that_its_writer_has_settled(node, stream):
    writer = uuid.uuid4().bytes
    _produce(node, stream, writer, [(1, "a", {})])
    _produce(node, stream, writer, [(2, "b", {})], settled_below=2)
    assert _produce(node, stream, writer, [(1, "a", {})]) == ["NumberSettledException"]


@pytest.mark.parametrize(
    ("writer_id", "identity", "batch", "field"),
    [
        (b"short", {}, {}, "open.writer_id"),
        (b"", {"writer_number": 1}, {}, "batch.records[0].writer_number"),
        (b"w" * 16, {}, {"unique_numbers": False}, "batch.records[0].writer_number"),
        (b"w" * 16, {"writer_index": 0}, {}, "batch.records[0].writer_index"),
        (b"w" * 16, {}, {"writers": [{"writer_id": b""}]}, "batch.writers[0].writer_id"),
    ],
)
def produce_names_the_field_of_an_invalid_identity(node, stream, writer_id, identity, batch, field):
    with pytest.raises(grpc.RpcError) as error:
        _produce(node, stream, writer_id, [(1, "a", identity)], **batch)
    assert error.value.code() == grpc.StatusCode.INVALID_ARGUMENT
    assert field in error.value.details()
