"""The packed form of Follow, through Python's client and the decoder of the reference."""

import importlib
import random
import re

import grpc
import grpc_stubs

pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

REFERENCE = (grpc_stubs.ROOT / "docs/reference/grpc.md").read_text()
DOCUMENTED = {}
exec(re.search(r"### Packed form.*?```python\n(.*?)```", REFERENCE, re.DOTALL)[1], DOCUMENTED)  # noqa: S102 (our own docs)
PACKED = [("anabranch-packed", "1")]


def _follow(node, stream, position, metadata):
    """The records up to the tip, and the fields that carried them."""
    found, fields = [], set()
    request = pb.FollowRequest(stream={"name": stream}, shard_id="shardId-000000000000", position=position)
    with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
        for response in rpc.RecordsStub(channel).Follow(request, metadata=metadata, timeout=60):
            found += DOCUMENTED["unpack"](response)
            found += [
                (r.sequence_number, r.arrival.ToMilliseconds(), r.partition_key, r.data) for r in response.records
            ]
            fields |= {name for name in ("chunks", "records") if getattr(response, name)}
            if response.millis_behind_latest == 0:
                break
    return found, fields


def _put(client, stream, sizes):
    draw = random.Random(len(sizes))
    entries = [{"PartitionKey": f"schlüssel-{at}", "Data": draw.randbytes(size)} for at, size in enumerate(sizes)]
    results = client.put_records(StreamName=stream, Records=entries)["Records"]
    return [(r["SequenceNumber"], e["PartitionKey"], e["Data"]) for r, e in zip(results, entries, strict=True)]


def both_forms_return_the_written_records_from_any_position(node, client, stream):
    calls = [[0, 1, 127, 128, 16_384], [1_000] * 500, [1_000_000, 5], [3_000] * 499, [32] * 498]
    written = [record for sizes in calls for record in _put(client, stream, sizes)]

    # The second position is in the middle of a chunk.
    for position, skipped in [({"trim_horizon": {}}, 0), ({"after_sequence_number": written[99][0]}, 100)]:
        packed, fields = _follow(node, stream, position, PACKED)
        assert fields == {"chunks"}
        assert [(number, key, data) for number, _, key, data in packed] == written[skipped:]
        assert _follow(node, stream, position, []) == (packed, {"records"})


def a_packed_call_receives_encrypted_records_in_plaintext(node, client, stream):
    written = _put(client, stream, [10, 20])
    client.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    written += _put(client, stream, [30, 40, 50])

    found, fields = _follow(node, stream, {"trim_horizon": {}}, PACKED)
    assert ([(number, key, data) for number, _, key, data in found], fields) == (written, {"chunks"})
