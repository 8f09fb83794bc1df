"""Seeded properties of the Python library's reader of KPL's format."""

import random
from collections.abc import Callable
from typing import Any

import pytest
from python_library import aggregate, library, sealed

SPLIT_SECOND = 1_800_000_000
TWO_PARTS = [("key", 9, b"a"), ("key", 5, b"b")]


def _number(shard: int, arrival_second: int) -> str:
    counter = 2**63 - 1
    return str(2 << 184 | SPLIT_SECOND << 148 | shard % 16 << 144 | counter << 80 | arrival_second << 36 | shard << 4 | 2)


def _shard(index: int, first: int, last: int, closed_second: int | None = None) -> Any:
    return library.v1.common_pb2.Shard(
        shard_id=f"shardId-{index:012}",
        hash_key_range={"start": str(first), "end": str(last)},
        ending_sequence_number=closed_second and _number(index, closed_second),
    )


def _never_listed(_shard_id: str) -> list[Any]:
    pytest.fail("only an early aggregate with the tag needs the shards")


def _unpack(data: bytes, second: int = SPLIT_SECOND, list_shards: Callable[[str], list[Any]] = _never_listed) -> Any:
    return library._aggregates.unpack(data, "shardId-000000000010", _number(10, second), list_shards)


def _parts(rng):
    return [
        (f"kéy-{rng.randrange(9)}", rng.choice([None, rng.getrandbits(128)]), rng.randbytes(rng.choice([0, 5, 300])))
        for _ in range(rng.randint(1, 6))
    ]


def every_part_of_an_aggregate_is_delivered():
    for seed in range(300):
        parts = _parts(random.Random(seed))
        assert _unpack(aggregate(parts)) == [(index, key, data) for index, (key, _, data) in enumerate(parts)], seed


def only_a_tagged_aggregate_for_a_shard_that_has_just_closed_is_skipped():
    tagged = aggregate(TWO_PARTS, b"atomic")
    parent = _shard(9, 0, 9, SPLIT_SECOND)
    own = _shard(10, 0, 8)
    assert _unpack(tagged, SPLIT_SECOND + 120, lambda _: [parent, own]) == []
    assert len(_unpack(tagged, SPLIT_SECOND + 121)) == 2
    assert len(_unpack(aggregate(TWO_PARTS))) == 2

    for reason, shards in {
        "its shard has all its keys": [parent, _shard(10, 0, 9)],
        "the stream was never resharded": [_shard(9, 0, 9), own],
        "the parent lacked a key too": [_shard(9, 6, 9, SPLIT_SECOND), own],
        "that ancestor closed long ago": [_shard(9, 0, 9, SPLIT_SECOND - 121), own],
        "that shard is a descendant": [own, _shard(11, 0, 9, SPLIT_SECOND)],
        "that shard is no ancestor": [_shard(9, 5, 9, SPLIT_SECOND), _shard(10, 0, 4)],
        "the listing has not found its shard": [parent],
    }.items():
        assert len(_unpack(tagged, list_shards=lambda _, shards=shards: shards)) == 2, reason


def corrupt_bytes_are_no_aggregate_and_never_raise_even_with_a_right_digest():
    for seed in range(1000):
        rng = random.Random(seed)
        data = bytearray(aggregate(_parts(rng)))
        assert _unpack(bytes(data[: rng.randrange(len(data))])) is None, seed
        data[rng.randrange(len(data))] ^= rng.randint(1, 255)
        assert _unpack(bytes(data)) is None, seed
        assert all(part in data for _, _, part in _unpack(sealed(bytes(data[4:-16]))) or ()), seed


def an_aggregate_with_an_invalid_part_stays_whole():
    for hash_key in (-1, 2**128, "ten"):
        assert _unpack(aggregate([("good", None, b""), ("bad", hash_key, b"")])) is None
    # Without data, without a key, and with a key that the table lacks.
    for part in ("1a020800", "1a021a00", "1a0408011a00"):
        assert _unpack(sealed(bytes.fromhex("0a016b" + part))) is None
