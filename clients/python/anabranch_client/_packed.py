"""The packed forms of records, which proto/anabranch/v1/records.proto specifies."""

import struct
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from ._errors import Error
from ._records import Record
from .v1.records_pb2 import PackedRecords

try:
    from compression import zstd
except ImportError:
    # Python can be built without it.
    READ_METADATA = []
else:
    READ_METADATA = [("anabranch-compressed", "zstd")]

# The difference between the sequence numbers of neighbours in a chunk or a stored range.
SEQUENCE_STEP = 1 << 80
# The first counter, the arrival time, the version, the flags, the number of records and their length.
_CHUNK_HEAD = struct.Struct(">QQBBHI")
_PLAIN = 1
_COMPRESSED = 3


class Chunk(NamedTuple):
    """Neighbouring records of a shard that have arrived together."""

    numbers: range
    arrival_ms: int
    body: bytes


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + _varint(value >> 7)


_SHORT = 2048
_SHORT_VARINTS = [_varint(value) for value in range(_SHORT)]


def pack(keys: Sequence[bytes], datas: Sequence[bytes]) -> bytes:
    """Encodes `ProduceBatch.packed_records`, without any optional field."""
    parts = [b"\0"] * (5 * len(keys))
    for at, fields in ((1, keys), (3, datas)):
        parts[at::5] = [_SHORT_VARINTS[size] if (size := len(field)) < _SHORT else _varint(size) for field in fields]
        parts[at + 1 :: 5] = fields
    return b"".join(parts)


def expand(packed: PackedRecords) -> list[Chunk]:
    try:
        return [chunk for chunks in packed.chunks for chunk in _chunks(chunks, int(packed.sequence_number_base))]
    except (ValueError, struct.error, zstd.ZstdError) as error:
        raise _invalid(error) from None


def _chunks(chunks: bytes, base: int) -> Iterator[Chunk]:
    end = 0
    while end < len(chunks):
        counter, arrival_ms, version, flags, count, length = _CHUNK_HEAD.unpack_from(chunks, end)
        start = end + _CHUNK_HEAD.size
        end = start + length
        if version not in (_PLAIN, _COMPRESSED) or flags or not count:
            raise ValueError(f"a chunk has {version=}, {flags=} and {count=}")
        if version == _PLAIN:
            body = chunks[start:end]
        else:
            length = int.from_bytes(chunks[start : start + 4])
            body = zstd.ZstdDecompressor().decompress(chunks[start + 8 : end], length)
        if len(body) != length:
            raise ValueError(f"a chunk has {len(body)} bytes instead of {length}")
        first = base + counter * SEQUENCE_STEP + (arrival_ms // 1000 << 36)
        yield Chunk(range(first, first + count * SEQUENCE_STEP, SEQUENCE_STEP), arrival_ms, body)


def records_of(chunks: list[Chunk], shard_id: str, epoch: int) -> list[Record]:
    """This loop is most of a fast worker's time."""
    records = []
    new = tuple.__new__
    try:
        for numbers, arrival_ms, body in chunks:
            arrival = datetime.fromtimestamp(arrival_ms / 1000, UTC)
            end = 0
            for number in numbers:
                size = body[end]
                at = end + 1
                if size > 127:
                    size, at = _read_varint(body, end)
                key = body[at : (end := at + size)].decode()

                size = body[end]
                at = end + 1
                if size > 127:
                    size += (body[at] - 1) * 128
                    at += 1
                    if size > 16383:
                        size, at = _read_varint(body, end)
                data = body[at : (end := at + size)]
                records.append(new(Record, (key, data, shard_id, f"{number}", None, arrival, epoch)))
            if end != len(body):
                raise ValueError(f"the records of a chunk have {end} bytes instead of {len(body)}")
    except (IndexError, ValueError, OverflowError) as error:
        raise _invalid(error) from None
    return records


def _read_varint(body: bytes, at: int) -> tuple[int, int]:
    """Returns its value and its end."""
    value = shift = 0
    while body[at] > 127:
        value |= (body[at] & 127) << shift
        shift += 7
        at += 1
    return value | body[at] << shift, at + 1


def _invalid(cause: Exception) -> Error:
    return Error("DATA_LOSS", f"the server sent invalid chunks: {cause}", "DATA_LOSS")
