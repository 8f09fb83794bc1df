"""The packed form of Produce, from a client that follows only its documentation."""

import importlib
import queue
import uuid

import clients
import grpc
import grpc_stubs
from lost_responses import reshard, stored

assert grpc_stubs.FOLDER, "importing it generates the stubs"
pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")


def _varint(value):
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _varint(value >> 7)


def _record(key, data, hash_key=None):
    head = b"\x00" if hash_key is None else b"\x01" + hash_key.to_bytes(16, "big")
    return head + _varint(len(key)) + key + _varint(len(data)) + data


def _produce(node, stream, batches, writer_id=b""):
    """Sends each batch as the iterator yields it. Returns each record's shard and sequence number, and the ranges."""
    requests, number, results, ranges = queue.SimpleQueue(), 0, {}, 0
    with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
        options = {"writer_id": writer_id, "packed": True, "unique_numbers": True}
        requests.put(pb.ProduceRequest(open={"stream": {"name": stream}, **options}))
        responses = rpc.RecordsStub(channel).Produce(iter(requests.get, None))
        assert next(responses).packed
        for batch in batches:
            message = {"batch": number, "first_number": number, "packed_records": b"".join(batch)}
            requests.put(pb.ProduceRequest(batch=message))
            number += len(batch)
        requests.put(None)
        for response in responses:
            assert not response.stored
            assert not response.failed
            ranges += len(response.stored_ranges)
            for own in response.stored_ranges:
                for index, record in enumerate(own.numbers):
                    results[record] = (own.shard_id, str(int(own.first_sequence_number) + index * 2**80))
    return [results[record] for record in range(number)], ranges


def a_range_has_the_sequence_numbers_that_readers_see_and_a_resend_gets_them_again(node, client, stream):
    reshard(client, stream, is_split=True)
    data = [b"%d" % n * (n % 90) for n in range(1, 201)]
    batch = [_record(b"key-%d" % n, own, hash_key=n % 2 * (2**128 - 1)) for n, own in enumerate(data)]
    writer_id = uuid.uuid4().bytes
    results, ranges = _produce(node, stream, [batch], writer_id)
    assert ranges == 2
    assert [shard[-1] for shard, _ in results] == ["1", "2"] * 100
    assert _produce(node, stream, [batch], writer_id) == (results, 2)
    assert sorted(stored(node.api, stream)) == sorted(zip([number for _, number in results], data, strict=True))


def a_call_reports_its_shards_and_rejects_a_record_whose_span_a_split_has_divided(node, client, stream):
    requests = queue.SimpleQueue()

    def put(number, end):
        span = {"number": number, "hash_keys": {"start": "0", "end": str(end)}}
        record = _record(b"key-%d" % number, b"%d" % number, hash_key=0)
        batch = {"batch": number, "first_number": number, "packed_records": record, "spans": [span]}
        requests.put(pb.ProduceRequest(batch=batch))
        for response in responses:
            starts.extend([response.shard_starts] if response.shard_starts else [])
            if response.finished_batches:
                return [failed.error.code for failed in response.failed]
        raise AssertionError("the call ended")

    with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
        requests.put(pb.ProduceRequest(open={"stream": {"name": stream}, "packed": True, "report_shards": True}))
        responses = rpc.RecordsStub(channel).Produce(iter(requests.get, None))
        starts = []
        assert put(0, 2**128 - 1) == []
        reshard(client, stream, is_split=True)
        middle = int(client.list_shards(StreamName=stream)["Shards"][2]["HashKeyRange"]["StartingHashKey"])
        assert put(1, middle) == ["OutsideShardException"]
        assert put(2, middle - 1) == []
        requests.put(None)
    assert (starts[0], starts[-1]) == (bytes(16), bytes(16) + middle.to_bytes(16, "big"))
    assert sorted(data for _, data in stored(node.api, stream)) == [b"0", b"2"]


def each_key_keeps_its_order_through_throttling_and_reshards(own_node):
    node, client, stream = own_node, clients.kinesis(own_node.api), "limited"
    client.create_stream(StreamName=stream, ShardCount=1)

    def batches():
        # Each batch exceeds what its shards accept at once, so records are pending during each reshard.
        for nth, is_split in enumerate([True, False, None]):
            yield [_record(b"key-%d" % (n % 7), b"%d" % n) for n in range(nth * 1_400, (nth + 1) * 1_400)]
            if is_split is not None:
                reshard(client, stream, is_split)

    results, _ = _produce(node, stream, batches(), uuid.uuid4().bytes)
    numbers = [number for _, number in results]
    assert sorted(stored(node.api, stream)) == sorted((number, b"%d" % n) for n, number in enumerate(numbers))
    for key in range(7):
        assert numbers[key::7] == sorted(numbers[key::7], key=int)
