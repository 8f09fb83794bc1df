"""Seeded properties of the Python library's packed forms, against encoders that follow records.proto."""

import contextlib
import random
import struct
from compression import zstd
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from python_library import library

packed = library._packed
BASE = 2 << 184 | 7 << 4 | 2
# Each is next to a change of its varint's length.
SIZES = [0, 1, 127, 128, 255, 256, 2047, 2048, 16_383, 16_384, 16_385, 70_000]


def _sized(field: bytes) -> bytes:
    groups = [len(field) >> shift & 127 for shift in range(0, max(len(field).bit_length(), 1), 7)]
    return bytes([*(group | 128 for group in groups[:-1]), groups[-1]]) + field


def _entries(rng: random.Random) -> list[tuple[str, bytes]]:
    keys = ["", "key", "k" * 127, "k" * 128, "€" * 256]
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


def _read(*lists: bytes) -> list[Any]:
    message = library.v1.records_pb2.PackedRecords(chunks=lists, sequence_number_base=str(BASE))
    return packed.records_of(packed.expand(message), "shard", 9)


def a_packed_batch_has_each_key_and_data_after_its_length() -> None:
    assert packed.pack([b"a"], [b"hi"]) == bytes.fromhex("00 01 61 02 68 69")
    for seed in range(200):
        keys, datas = zip(*[(key.encode(), data) for key, data in _entries(random.Random(seed))], strict=True)
        expected = b"".join(b"\0" + _sized(key) + _sized(data) for key, data in zip(keys, datas, strict=True))
        assert packed.pack(keys, datas) == expected, seed


def plain_and_compressed_chunks_yield_their_records_however_they_are_grouped() -> None:
    for seed in range(200):
        chunks, records = _chunks(random.Random(seed))
        assert _read(*chunks) == _read(b"".join(chunks)) == records, seed


def a_truncated_chunk_is_an_error_and_a_corrupt_one_raises_nothing_else() -> None:
    for seed in range(500):
        rng = random.Random(seed)
        chunk = bytearray(_chunks(rng)[0][0])
        with pytest.raises(library.Error, match="invalid chunks"):
            _read(bytes(chunk[: rng.randrange(1, len(chunk))]))
        chunk[rng.randrange(min(len(chunk), 48))] ^= rng.randint(1, 255)
        with contextlib.suppress(library.Error):
            _read(bytes(chunk))
