"""Seeded properties of the Python library's packed forms, against encoders that follow records.proto."""

import contextlib
import copy
import math
import pickle
import random
import struct
from compression import zstd
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from python_library import library

packed = library._packed
pb = library.v1.consumer_groups_pb2
REST = {"lease": {"shard_id": "shard", "epoch": 9}, "millis_behind_latest": 300}
BASE = 2 << 184 | 7 << 4 | 2
OLD_PICKLE = (
    "8005954b000000000000008c19616e616272616e63685f636c69656e742e5f7265636f726473948c065265636f7264949394"
    "288c036b657994430464617461948c057368617264948c0137944b014e4b09749481942e"
)
# Each is next to a change of its varint's length.
SIZES = [0, 1, 127, 128, 255, 256, 2047, 2048, 16_383, 16_384, 16_385, 70_000]


@pytest.fixture(autouse=True, params=["copied", "in place"])
def _way_of_decoding(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packed, "_COPIED_BYTES_MAX", math.inf if request.param == "copied" else 0)


def _sized(field: bytes) -> bytes:
    groups = [len(field) >> shift & 127 for shift in range(0, max(len(field).bit_length(), 1), 7)]
    return bytes([*(group | 128 for group in groups[:-1]), groups[-1]]) + field


def _entries(rng: random.Random) -> list[tuple[str, bytes]]:
    keys = ["", "key", "k" * 127, "k" * 128, "€" * 256, "€" * 700]
    return [(rng.choice(keys), rng.randbytes(rng.choice(SIZES))) for _ in range(rng.randint(1, 5))]


def _chunks(rng: random.Random) -> tuple[list[bytes], list[Any]]:
    """Encoded chunks, and their records."""
    chunks = []
    records = []
    for _ in range(rng.randint(1, 4)):
        counter = rng.getrandbits(63)
        ms = rng.randrange(4 * 10**12)
        entries = _entries(rng)
        body = b"".join(_sized(key.encode()) + _sized(data) for key, data in entries)
        version = rng.choice([1, 3])
        if version == 3:
            body = struct.pack(">II", len(body), 0) + zstd.compress(body)
        chunks.append(struct.pack(">QQBBHI", counter, ms, version, 0, len(entries), len(body)) + body)

        arrival = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=ms)
        for index, (key, data) in enumerate(entries):
            number = BASE + (counter + index) * 2**80 + ms // 1000 * 2**36
            records.append(library.Record(key, data, "shard", str(number), None, arrival, 9))
    return chunks, records


def _event(*lists: bytes) -> bytes:
    chunks = {"chunks": lists, "sequence_number_base": str(BASE)}
    return pb.ConsumeResponse(records=REST | {"packed": chunks}).SerializeToString()


def _read(event: bytes) -> list[Any]:
    _, chunks = packed.decode(event)
    return packed.records_of(chunks, "shard", 9)[0] if chunks else []


def a_packed_batch_has_each_key_and_data_after_its_length() -> None:
    assert packed.pack([([b"a"], [b"hi"])]) == bytes.fromhex("00 01 61 02 68 69")
    for seed in range(200):
        keys, datas = zip(*[(key.encode(), data) for key, data in _entries(random.Random(seed))], strict=True)
        expected = b"".join(b"\0" + _sized(key) + _sized(data) for key, data in zip(keys, datas, strict=True))
        assert packed.pack([(keys[:2], datas[:2]), (keys[2:], datas[2:])]) == expected, seed


def plain_and_compressed_chunks_yield_their_records_however_they_are_grouped() -> None:
    for seed in range(200):
        chunks, records = _chunks(random.Random(seed))
        assert _read(_event(*chunks)) == _read(_event(b"".join(chunks))) == records, seed


def an_event_keeps_its_other_fields_and_may_have_unknown_ones() -> None:
    chunks, records = _chunks(random.Random(0))
    response = pb.ConsumeResponse.FromString(_event(*chunks))
    # A field of each wire type.
    unknown = bytes.fromhex("a006ff01 a9062222222222222222 b2060122 bd0622222222")
    response.records.MergeFromString(unknown)
    response.records.packed.MergeFromString(unknown)
    assert _read(response.SerializeToString()) == records
    rest, _ = packed.decode(_event(*chunks))
    rest.records.ClearField("packed")
    assert rest == pb.ConsumeResponse(records=REST)

    for other in (pb.ConsumeResponse(), pb.ConsumeResponse(revoked={"epoch": 9}), pb.ConsumeResponse(records=REST)):
        assert packed.decode(other.SerializeToString()) == (other, None)


def a_truncated_chunk_or_event_is_an_error_and_a_corrupt_one_raises_nothing_else() -> None:
    for seed in range(500):
        rng = random.Random(seed)
        chunk = _chunks(rng)[0][0]
        event = bytearray(_event(chunk))
        for truncated in (_event(chunk[: rng.randrange(len(chunk))]), bytes(event[: rng.randrange(1, len(event))])):
            with pytest.raises(library.Error, match="invalid event"):
                _read(truncated)
        event[rng.randrange(min(len(event), 80))] ^= rng.randint(1, 255)
        with contextlib.suppress(library.Error):
            _read(bytes(event))


def a_record_from_a_chunk_behaves_like_a_constructed_one() -> None:
    chunks, [expected, *_] = _chunks(random.Random(0))
    record = _read(_event(*chunks))[0]
    key, data, shard_id, number, sub_number, arrival, epoch = record
    assert (key, data, shard_id, number, sub_number, arrival, epoch) == tuple(record._asdict().values())
    assert record == library.Record(**record._asdict()) == copy.copy(record) != record._replace(epoch=10)
    assert (len(record), record[3], record[:2]) == (7, number, (key, data))
    assert (hash(record), repr(record)) == (hash(expected), repr(expected))
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        assert pickle.loads(pickle.dumps(record, protocol)) == expected


def a_record_that_version_0_7_has_pickled_still_loads() -> None:
    assert pickle.loads(bytes.fromhex(OLD_PICKLE)) == library.Record("key", b"data", "shard", "7", 1, None, 9)
