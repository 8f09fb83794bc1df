"""The packed forms of records, which proto/anabranch/v1/records.proto specifies."""

import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice, repeat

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
# Up to this size, protobuf's two copies of the chunks cost less than finding them in Python.
_COPIED_BYTES_MAX = 64 << 10

# The first counter, the arrival time, the number of records, and bytes that have those records from a start to an end.
Chunk = tuple[int, int, int, bytes, int, int]


@dataclass(slots=True)
class Packed:
    chunks: list[Chunk]
    base: int
    records: int
    # The bytes of the records, once expanded.
    size: int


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
    """Expands the compressed chunks, and leaves the records encoded."""
    try:
        if len(event) > _COPIED_BYTES_MAX and event[0] == _RECORDS_TAG and (decoded := _decode_in_place(event)):
            return decoded
        response = ConsumeResponse.FromString(event)
        packed = response.records.packed
        if base := packed.sequence_number_base:
            return response, _packed([(chunks, 0, len(chunks)) for chunks in packed.chunks], int(base))
        return response, None
    except _DECODE_ERRORS as error:
        raise _invalid(error) from None


def _decode_in_place(event: bytes) -> tuple[ConsumeResponse, Packed] | None:
    _, start, end = next(_fields(event, 0, len(event)))
    field_start = start
    for tag, packed_start, packed_end in _fields(event, start, end):
        if tag == _PACKED_TAG:
            response = ConsumeResponse()
            response.records.ParseFromString(event[start:field_start] + event[packed_end:end])
            fields = list(_fields(event, packed_start, packed_end))
            [base] = [int(event[start:end]) for tag, start, end in fields if tag == _BASE_TAG]
            return response, _packed([(event, start, end) for tag, start, end in fields if tag == _CHUNKS_TAG], base)
        field_start = packed_end
    return None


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


def _packed(lists: list[tuple[bytes, int, int]], base: int) -> Packed:
    chunks = []
    records = size = 0
    for source, end, list_end in lists:
        while end < list_end:
            counter, arrival_ms, version, flags, count, length = _CHUNK_HEAD.unpack_from(source, end)
            start = end + _CHUNK_HEAD.size
            end = start + length
            if version not in (_PLAIN, _COMPRESSED) or flags or not count or end > list_end:
                raise ValueError(f"a chunk has {version=}, {flags=}, {count=} and {length=}")
            if version == _PLAIN:
                chunks.append((counter, arrival_ms, count, source, start, end))
            else:
                length = int.from_bytes(source[start : start + 4])
                body = zstd.ZstdDecompressor().decompress(source[start + 8 : end], length)
                if len(body) != length:
                    raise ValueError(f"a chunk expands to {len(body)} bytes instead of {length}")
                chunks.append((counter, arrival_ms, count, body, 0, length))
            records += count
            size += length
    if not chunks:
        raise ValueError("it has no chunk")
    return Packed(chunks, base, records, size)


def records_of(packed: Packed, shard_id: str, epoch: int) -> tuple[list[Record], bool]:
    """Also returns whether one may be an aggregate. This loop is most of a fast worker's time."""
    records = list(map(object.__new__, repeat(Record, packed.records)))
    unfilled = iter(records)
    has_aggregate = False
    magic = MAGIC[0]
    try:
        for counter, arrival_ms, count, body, end, chunk_end in packed.chunks:
            shared = (shard_id, epoch, packed.base, counter, arrival_ms)
            for index, record in enumerate(islice(unfilled, count)):
                record._shared = shared
                record._index = index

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
