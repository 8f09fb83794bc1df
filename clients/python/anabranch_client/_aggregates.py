"""KPL's aggregated records: four magic bytes, a protobuf message, and the MD5 of that message.

Every part counts, whichever shard has the aggregate. `_is_resent` has the one exception.
"""

import hashlib
import re
from collections.abc import Callable, Sequence

from google.protobuf.message import DecodeError

from ._kpl.aggregate_pb2 import Aggregate
from .v1.common_pb2 import Shard

MAGIC = b"\xf3\x89\x9a\xc2"
# How long after a reshard its producers' aggregates may still be aimed at the old shards. It exceeds their retry time.
_RESHARD_SECONDS = 120

ListShards = Callable[[str], Sequence[Shard]]


def _md5(data: bytes) -> bytes:
    return hashlib.md5(data, usedforsecurity=False).digest()


def unpack(data: bytes, shard_id: str, number: str, list_shards: ListShards) -> list[tuple[int, str, bytes]] | None:
    """The index, partition key and data of each part, or `None` if `data` is not a valid aggregate."""
    message = data[len(MAGIC) : -16]
    if not data.startswith(MAGIC) or not message or _md5(message) != data[-16:]:
        return None
    parts = []
    try:
        aggregate = Aggregate.FromString(message)
        keys = list(aggregate.partition_keys)
        for index, part in enumerate(aggregate.parts):
            if not (part.HasField("partition_key_index") and part.HasField("data")):
                return None
            if part.HasField("explicit_hash_key_index"):
                explicit = aggregate.explicit_hash_keys[part.explicit_hash_key_index]
                if not re.fullmatch("[0-9]{1,64}", explicit) or int(explicit) >> 128:
                    return None
            parts.append((index, keys[part.partition_key_index], part.data))
    except DecodeError, IndexError:
        return None
    return [] if parts and _is_resent(aggregate, shard_id, number, list_shards) else parts


def _is_resent(aggregate: Aggregate, shard_id: str, number: str, list_shards: ListShards) -> bool:
    """Whether the parts of this valid aggregate follow again.

    The Rust producer up to 0.7.0 tagged its aggregates `atomic`. If a reshard put one into a shard that lacks some of
    its keys, it sent all the parts again. A copy in another stream has the tag too, but was never resent. So only a
    recent reshard of this very stream counts.
    """
    if all(tag.key != "atomic" for tag in aggregate.parts[0].tags):
        return False
    since = _arrival_second(number) - _RESHARD_SECONDS
    if _creation_second(number) < since:
        return False

    digests = [int.from_bytes(_md5(key.encode())) for key in aggregate.partition_keys]
    hash_keys = [
        int(aggregate.explicit_hash_keys[part.explicit_hash_key_index])
        if part.HasField("explicit_hash_key_index")
        else digests[part.partition_key_index]
        for part in aggregate.parts
    ]
    lowest = min(hash_keys)
    highest = max(hash_keys)

    shards = list_shards(shard_id)
    own = next((shard for shard in shards if shard.shard_id == shard_id), None)
    if not own or _covers(own, lowest, highest):
        return False
    return any(
        shard.ending_sequence_number
        and _arrival_second(shard.ending_sequence_number) >= since
        and _index(shard) < _index(own)
        and _covers(shard, lowest, highest)
        and _overlap(shard, own)
        for shard in shards
    )


def _creation_second(number: str) -> int:
    """When the shard of this sequence number was created."""
    return (int(number) >> 148) % 2**36


def _arrival_second(number: str) -> int:
    return (int(number) >> 36) % 2**36


def _index(shard: Shard) -> int:
    return int(shard.shard_id.removeprefix("shardId-"))


def _covers(shard: Shard, lowest: int, highest: int) -> bool:
    return int(shard.hash_key_range.start) <= lowest and highest <= int(shard.hash_key_range.end)


def _overlap(one: Shard, other: Shard) -> bool:
    ranges = (one.hash_key_range, other.hash_key_range)
    return max(int(keys.start) for keys in ranges) <= min(int(keys.end) for keys in ranges)
