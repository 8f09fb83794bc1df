"""KPL's aggregated records: four magic bytes, a protobuf message, and the MD5 of that message."""

import hashlib
import re

from google.protobuf.message import DecodeError

from ._kpl.aggregate_pb2 import Aggregate

MAGIC = b"\xf3\x89\x9a\xc2"
ALL_HASH_KEYS = range(2**128)


def _md5(data: bytes) -> bytes:
    return hashlib.md5(data, usedforsecurity=False).digest()


def unpack(data: bytes, hash_keys: range) -> list[tuple[int, str, bytes]] | None:
    """The index, partition key and data of each part, or `None` if `data` is not a valid aggregate.

    During a reshard, parts can reach a shard outside their hash keys. Their producer resends them, so they are dropped.
    The tag `atomic` means that it resends the other parts too.
    """
    message = data[len(MAGIC) : -16]
    if not data.startswith(MAGIC) or not message or _md5(message) != data[-16:]:
        return None
    parts = []
    try:
        aggregate = Aggregate.FromString(message)
        keys = [(key, int.from_bytes(_md5(key.encode()))) for key in aggregate.partition_keys]
        for index, part in enumerate(aggregate.parts):
            key, hash_key = keys[part.partition_key_index]
            if part.HasField("explicit_hash_key_index"):
                explicit = aggregate.explicit_hash_keys[part.explicit_hash_key_index]
                hash_key = int(explicit) if re.fullmatch("[0-9]{1,64}", explicit) else -1
            if not (part.HasField("partition_key_index") and part.HasField("data") and hash_key in ALL_HASH_KEYS):
                return None
            if hash_key in hash_keys:
                parts.append((index, key, part.data))
    except (DecodeError, IndexError):
        return None
    is_misrouted = len(parts) < len(aggregate.parts)
    return [] if is_misrouted and any(tag.key == "atomic" for part in aggregate.parts for tag in part.tags) else parts
