"""Seeded properties of the Python library's reader of KPL's format."""

import hashlib
import random

from python_library import aggregate, library, sealed

unpack = library._aggregates.unpack
ALL = range(2**128)


def _parts(rng):
    return [
        (f"kéy-{rng.randrange(9)}", rng.choice([None, rng.getrandbits(128)]), rng.randbytes(rng.choice([0, 5, 300])))
        for _ in range(rng.randint(1, 6))
    ]


def a_shard_keeps_its_own_parts_and_none_of_a_misrouted_atomic_aggregate():
    for seed in range(300):
        rng = random.Random(seed)
        parts = _parts(rng)
        hashes = [explicit or int(hashlib.md5(key.encode()).hexdigest(), 16) for key, explicit, _ in parts]
        first, last = sorted(rng.choices(hashes, k=2))
        own = [(index, key, data) for index, (key, _, data) in enumerate(parts) if first <= hashes[index] <= last]
        shard = range(first, last + 1)
        assert unpack(aggregate(parts), shard) == own, seed
        assert unpack(aggregate(parts, b"atomic"), shard) == (own if len(own) == len(parts) else []), seed


def corrupt_bytes_are_no_aggregate_and_never_raise_even_with_a_right_digest():
    for seed in range(1000):
        rng = random.Random(seed)
        data = bytearray(aggregate(_parts(rng)))
        assert unpack(bytes(data[: rng.randrange(len(data))]), ALL) is None, seed
        data[rng.randrange(len(data))] ^= rng.randint(1, 255)
        assert unpack(bytes(data), ALL) is None, seed
        assert all(part in data for _, _, part in unpack(sealed(bytes(data[4:-16])), ALL) or ()), seed


def an_aggregate_with_an_invalid_part_stays_whole():
    for hash_key in (-1, 2**128, "ten"):
        assert unpack(aggregate([("good", None, b""), ("bad", hash_key, b"")]), ALL) is None
    # Without data, without a key, and with a key that the table lacks.
    for part in ("1a020800", "1a021a00", "1a0408011a00"):
        assert unpack(sealed(bytes.fromhex("0a016b" + part)), ALL) is None
