"""The packed forms of records, which proto/anabranch/v1/records.proto specifies."""

import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from google.protobuf.message import DecodeError

from ._aggregates import MAGIC
from ._errors import Error
from ._records import Record
from .v1.consumer_groups_pb2 import ConsumeResponse

_DECODE_ERRORS: tuple[type[Exception], ...] = (LookupError, ValueError, struct.error, DecodeError)
try:
    from compression import zstd
except ImportError:
    # Python can be built without it.
    READ_METADATA = []
else:
    READ_METADATA = [("anabranch-compressed", "zstd")]
    _DECODE_ERRORS += (zstd.ZstdError,)

# The first counter, the arrival time, the version, the flags, the number of records and their length.
_CHUNK_HEAD = struct.Struct(">QQBBHI")
_PLAIN = 1
_COMPRESSED = 3
# The protobuf tags of `ConsumeResponse.records`, of its `packed`, and of the two fields in that.
_RECORDS_TAG = 0x1A
_PACKED_TAG = 0x22
_CHUNKS_TAG = 0x0A
_BASE_TAG = 0x12

# The first counter, the arrival time, the number of records, and bytes that have those records from a start to an end.
Chunk = tuple[int, int, int, bytes, int, int]


class Packed(NamedTuple):
    chunks: list[Chunk]
    base: int


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + _varint(value >> 7)


_SHORT = 2048
_VARINTS = [_varint(value) for value in range(_SHORT)]
_KEY_HEADS = [b"\0" + varint for varint in _VARINTS]


def pack(batches: Iterable[tuple[Sequence[bytes], Sequence[bytes]]]) -> bytes:
    """Encodes the keys and datas of each batch as `ProduceBatch.packed_records`, without any optional field."""
    keys: list[bytes] = []
    datas: list[bytes] = []
    for more_keys, more_datas in batches:
        keys += more_keys
        datas += more_datas
    parts = [b""] * (4 * len(keys))
    parts[0::4] = [_KEY_HEADS[size] if (size := len(key)) < _SHORT else b"\0" + _varint(size) for key in keys]
    parts[1::4] = keys
    parts[2::4] = [_VARINTS[size] if (size := len(data)) < _SHORT else _varint(size) for data in datas]
    parts[3::4] = datas
    return b"".join(parts)


def decode(event: bytes) -> tuple[ConsumeResponse, Packed | None]:
    """Leaves the plain chunks where they are, because protobuf would copy them twice. It expands the others."""
    try:
        _, start, end = next(_fields(event, 0, len(event))) if event and event[0] == _RECORDS_TAG else (0, 0, 0)
        field_start = start
        for tag, packed_start, packed_end in _fields(event, start, end):
            if tag == _PACKED_TAG:
                response = ConsumeResponse()
                response.records.ParseFromString(event[start:field_start] + event[packed_end:end])
                return response, _packed(event, packed_start, packed_end)
            field_start = packed_end
        return ConsumeResponse.FromString(event), None
    except _DECODE_ERRORS as error:
        raise _invalid(error) from None


def _fields(message: bytes, end: int, message_end: int) -> Iterator[tuple[int, int, int]]:
    """The tag of each protobuf field, and the start and end of its value."""
    while end < message_end:
        tag, start = _read_varint(message, end)
        if tag & 7 == 2:
            size, start = _read_varint(message, start)
            end = start + size
        else:
            end = start + {1: 8, 5: 4}[tag & 7] if tag & 7 else _read_varint(message, start)[1]
        if end > message_end:
            raise ValueError("a field is truncated")
        yield tag, start, end


def _packed(event: bytes, start: int, end: int) -> Packed:
    chunks: list[Chunk] = []
    base = b""
    for tag, field_start, field_end in _fields(event, start, end):
        if tag == _CHUNKS_TAG:
            chunks += _chunks(event, field_start, field_end)
        elif tag == _BASE_TAG:
            base = event[field_start:field_end]
    if not chunks:
        raise ValueError("the list is empty")
    return Packed(chunks, int(base))


def _chunks(event: bytes, end: int, list_end: int) -> Iterator[Chunk]:
    while end < list_end:
        counter, arrival_ms, version, flags, count, length = _CHUNK_HEAD.unpack_from(event, end)
        start = end + _CHUNK_HEAD.size
        end = start + length
        if version not in (_PLAIN, _COMPRESSED) or flags or not count or end > list_end:
            raise ValueError(f"a chunk has {version=}, {flags=}, {count=} and {length=}")
        if version == _PLAIN:
            yield counter, arrival_ms, count, event, start, end
        else:
            length = int.from_bytes(event[start : start + 4])
            body = zstd.ZstdDecompressor().decompress(event[start + 8 : end], length)
            if len(body) != length:
                raise ValueError(f"a chunk expands to {len(body)} bytes instead of {length}")
            yield counter, arrival_ms, count, body, 0, length


def records_of(packed: Packed, shard_id: str, epoch: int) -> tuple[list[Record], bool]:
    """Also returns whether one may be an aggregate. This loop is most of a fast worker's time."""
    records = []
    has_aggregate = False
    magic = MAGIC[0]
    new = object.__new__
    try:
        for counter, arrival_ms, count, body, end, chunk_end in packed.chunks:
            shared = (shard_id, epoch, packed.base, counter, arrival_ms)
            for index in range(count):
                record = new(Record)
                record._shared = shared
                record._index = index
                records.append(record)

                size = body[end]
                at = end + 1
                if size > 127:
                    size, at = _read_varint(body, end)
                record.partition_key = body[at : (end := at + size)].decode()

                size = body[end]
                at = end + 1
                if size > 127:
                    size += (body[at] - 1) * 128
                    at += 1
                    if size > 16383:
                        size, at = _read_varint(body, end)
                record.data = body[at : (end := at + size)]
                if size and body[at] == magic:
                    has_aggregate |= body.startswith(MAGIC, at)
            if end != chunk_end:
                raise ValueError(f"the records of a chunk end at {end} instead of {chunk_end}")
    except _DECODE_ERRORS as error:
        raise _invalid(error) from None
    return records, has_aggregate


def _read_varint(body: bytes, at: int) -> tuple[int, int]:
    """Returns its value and its end."""
    value = shift = 0
    while body[at] > 127:
        value |= (body[at] & 127) << shift
        shift += 7
        at += 1
    return value | body[at] << shift, at + 1


def _invalid(cause: Exception) -> Error:
    return Error("DATA_LOSS", f"the server sent an invalid event: {cause}", "DATA_LOSS")
