import datetime

from anabranch_client.v1 import common_pb2 as _common_pb2
from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PutEntry(_message.Message):
    __slots__ = ("partition_key", "explicit_hash_key", "data")
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    EXPLICIT_HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    partition_key: str
    explicit_hash_key: str
    data: bytes
    def __init__(self, partition_key: _Optional[str] = ..., explicit_hash_key: _Optional[str] = ..., data: _Optional[bytes] = ...) -> None: ...

class PutRecordRequest(_message.Message):
    __slots__ = ("stream", "entry", "sequence_number_for_ordering")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_NUMBER_FOR_ORDERING_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    entry: PutEntry
    sequence_number_for_ordering: str
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., entry: _Optional[_Union[PutEntry, _Mapping]] = ..., sequence_number_for_ordering: _Optional[str] = ...) -> None: ...

class PutRecordResponse(_message.Message):
    __slots__ = ("shard_id", "sequence_number")
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    shard_id: str
    sequence_number: str
    def __init__(self, shard_id: _Optional[str] = ..., sequence_number: _Optional[str] = ...) -> None: ...

class PutRecordsRequest(_message.Message):
    __slots__ = ("stream", "entries")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    entries: _containers.RepeatedCompositeFieldContainer[PutEntry]
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., entries: _Optional[_Iterable[_Union[PutEntry, _Mapping]]] = ...) -> None: ...

class PutResult(_message.Message):
    __slots__ = ("stored", "error")
    STORED_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    stored: PutRecordResponse
    error: _common_pb2.Error
    def __init__(self, stored: _Optional[_Union[PutRecordResponse, _Mapping]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class PutRecordsResponse(_message.Message):
    __slots__ = ("results", "failed_count")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    FAILED_COUNT_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[PutResult]
    failed_count: int
    def __init__(self, results: _Optional[_Iterable[_Union[PutResult, _Mapping]]] = ..., failed_count: _Optional[int] = ...) -> None: ...

class StartingPosition(_message.Message):
    __slots__ = ("latest", "trim_horizon", "at_sequence_number", "after_sequence_number", "at_timestamp")
    class Here(_message.Message):
        __slots__ = ()
        def __init__(self) -> None: ...
    LATEST_FIELD_NUMBER: _ClassVar[int]
    TRIM_HORIZON_FIELD_NUMBER: _ClassVar[int]
    AT_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    AFTER_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    AT_TIMESTAMP_FIELD_NUMBER: _ClassVar[int]
    latest: StartingPosition.Here
    trim_horizon: StartingPosition.Here
    at_sequence_number: str
    after_sequence_number: str
    at_timestamp: _timestamp_pb2.Timestamp
    def __init__(self, latest: _Optional[_Union[StartingPosition.Here, _Mapping]] = ..., trim_horizon: _Optional[_Union[StartingPosition.Here, _Mapping]] = ..., at_sequence_number: _Optional[str] = ..., after_sequence_number: _Optional[str] = ..., at_timestamp: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class GetShardIteratorRequest(_message.Message):
    __slots__ = ("stream", "shard_id", "position")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    shard_id: str
    position: StartingPosition
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., shard_id: _Optional[str] = ..., position: _Optional[_Union[StartingPosition, _Mapping]] = ...) -> None: ...

class GetShardIteratorResponse(_message.Message):
    __slots__ = ("shard_iterator",)
    SHARD_ITERATOR_FIELD_NUMBER: _ClassVar[int]
    shard_iterator: str
    def __init__(self, shard_iterator: _Optional[str] = ...) -> None: ...

class GetRecordsRequest(_message.Message):
    __slots__ = ("shard_iterator", "limit", "max_bytes")
    SHARD_ITERATOR_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    shard_iterator: str
    limit: int
    max_bytes: int
    def __init__(self, shard_iterator: _Optional[str] = ..., limit: _Optional[int] = ..., max_bytes: _Optional[int] = ...) -> None: ...

class Record(_message.Message):
    __slots__ = ("sequence_number", "arrival", "partition_key", "data")
    SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    ARRIVAL_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    sequence_number: str
    arrival: _timestamp_pb2.Timestamp
    partition_key: str
    data: bytes
    def __init__(self, sequence_number: _Optional[str] = ..., arrival: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., partition_key: _Optional[str] = ..., data: _Optional[bytes] = ...) -> None: ...

class ChildShard(_message.Message):
    __slots__ = ("shard_id", "parent_shard_ids", "hash_key_range")
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_SHARD_IDS_FIELD_NUMBER: _ClassVar[int]
    HASH_KEY_RANGE_FIELD_NUMBER: _ClassVar[int]
    shard_id: str
    parent_shard_ids: _containers.RepeatedScalarFieldContainer[str]
    hash_key_range: _common_pb2.HashKeyRange
    def __init__(self, shard_id: _Optional[str] = ..., parent_shard_ids: _Optional[_Iterable[str]] = ..., hash_key_range: _Optional[_Union[_common_pb2.HashKeyRange, _Mapping]] = ...) -> None: ...

class GetRecordsResponse(_message.Message):
    __slots__ = ("records", "next_shard_iterator", "millis_behind_latest", "child_shards", "trimmed", "packed")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_SHARD_ITERATOR_FIELD_NUMBER: _ClassVar[int]
    MILLIS_BEHIND_LATEST_FIELD_NUMBER: _ClassVar[int]
    CHILD_SHARDS_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[Record]
    next_shard_iterator: str
    millis_behind_latest: int
    child_shards: _containers.RepeatedCompositeFieldContainer[ChildShard]
    trimmed: _common_pb2.TrimGap
    packed: PackedRecords
    def __init__(self, records: _Optional[_Iterable[_Union[Record, _Mapping]]] = ..., next_shard_iterator: _Optional[str] = ..., millis_behind_latest: _Optional[int] = ..., child_shards: _Optional[_Iterable[_Union[ChildShard, _Mapping]]] = ..., trimmed: _Optional[_Union[_common_pb2.TrimGap, _Mapping]] = ..., packed: _Optional[_Union[PackedRecords, _Mapping]] = ...) -> None: ...

class PackedRecords(_message.Message):
    __slots__ = ("chunks", "sequence_number_base")
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_NUMBER_BASE_FIELD_NUMBER: _ClassVar[int]
    chunks: _containers.RepeatedScalarFieldContainer[bytes]
    sequence_number_base: str
    def __init__(self, chunks: _Optional[_Iterable[bytes]] = ..., sequence_number_base: _Optional[str] = ...) -> None: ...

class ProduceRequest(_message.Message):
    __slots__ = ("open", "batch", "acknowledge_failure")
    OPEN_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGE_FAILURE_FIELD_NUMBER: _ClassVar[int]
    open: ProduceOpen
    batch: ProduceBatch
    acknowledge_failure: AcknowledgeFailure
    def __init__(self, open: _Optional[_Union[ProduceOpen, _Mapping]] = ..., batch: _Optional[_Union[ProduceBatch, _Mapping]] = ..., acknowledge_failure: _Optional[_Union[AcknowledgeFailure, _Mapping]] = ...) -> None: ...

class ProduceOpen(_message.Message):
    __slots__ = ("stream", "record_timeout", "writer_id", "packed", "unique_numbers", "stream_uid", "report_shards")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    RECORD_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    WRITER_ID_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_NUMBERS_FIELD_NUMBER: _ClassVar[int]
    STREAM_UID_FIELD_NUMBER: _ClassVar[int]
    REPORT_SHARDS_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    record_timeout: _duration_pb2.Duration
    writer_id: bytes
    packed: bool
    unique_numbers: bool
    stream_uid: int
    report_shards: bool
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., record_timeout: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., writer_id: _Optional[bytes] = ..., packed: _Optional[bool] = ..., unique_numbers: _Optional[bool] = ..., stream_uid: _Optional[int] = ..., report_shards: _Optional[bool] = ...) -> None: ...

class ProduceBatch(_message.Message):
    __slots__ = ("batch", "records", "settled_below", "writers", "packed_records", "first_number", "spans")
    BATCH_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    SETTLED_BELOW_FIELD_NUMBER: _ClassVar[int]
    WRITERS_FIELD_NUMBER: _ClassVar[int]
    PACKED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    FIRST_NUMBER_FIELD_NUMBER: _ClassVar[int]
    SPANS_FIELD_NUMBER: _ClassVar[int]
    batch: int
    records: _containers.RepeatedCompositeFieldContainer[ProduceRecord]
    settled_below: int
    writers: _containers.RepeatedCompositeFieldContainer[ProduceWriter]
    packed_records: bytes
    first_number: int
    spans: _containers.RepeatedCompositeFieldContainer[ProduceSpan]
    def __init__(self, batch: _Optional[int] = ..., records: _Optional[_Iterable[_Union[ProduceRecord, _Mapping]]] = ..., settled_below: _Optional[int] = ..., writers: _Optional[_Iterable[_Union[ProduceWriter, _Mapping]]] = ..., packed_records: _Optional[bytes] = ..., first_number: _Optional[int] = ..., spans: _Optional[_Iterable[_Union[ProduceSpan, _Mapping]]] = ...) -> None: ...

class ProduceSpan(_message.Message):
    __slots__ = ("number", "hash_keys")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    HASH_KEYS_FIELD_NUMBER: _ClassVar[int]
    number: int
    hash_keys: _common_pb2.HashKeyRange
    def __init__(self, number: _Optional[int] = ..., hash_keys: _Optional[_Union[_common_pb2.HashKeyRange, _Mapping]] = ...) -> None: ...

class ProduceWriter(_message.Message):
    __slots__ = ("writer_id", "settled_below")
    WRITER_ID_FIELD_NUMBER: _ClassVar[int]
    SETTLED_BELOW_FIELD_NUMBER: _ClassVar[int]
    writer_id: bytes
    settled_below: int
    def __init__(self, writer_id: _Optional[bytes] = ..., settled_below: _Optional[int] = ...) -> None: ...

class ProduceRecord(_message.Message):
    __slots__ = ("number", "entry", "writer_number", "writer_index")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    WRITER_NUMBER_FIELD_NUMBER: _ClassVar[int]
    WRITER_INDEX_FIELD_NUMBER: _ClassVar[int]
    number: int
    entry: PutEntry
    writer_number: int
    writer_index: int
    def __init__(self, number: _Optional[int] = ..., entry: _Optional[_Union[PutEntry, _Mapping]] = ..., writer_number: _Optional[int] = ..., writer_index: _Optional[int] = ...) -> None: ...

class AcknowledgeFailure(_message.Message):
    __slots__ = ("number",)
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    number: int
    def __init__(self, number: _Optional[int] = ...) -> None: ...

class ProduceResponse(_message.Message):
    __slots__ = ("stored", "failed", "finished_batches", "credits", "packed", "stored_ranges", "stream_uid", "shard_starts")
    STORED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    FINISHED_BATCHES_FIELD_NUMBER: _ClassVar[int]
    CREDITS_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    STORED_RANGES_FIELD_NUMBER: _ClassVar[int]
    STREAM_UID_FIELD_NUMBER: _ClassVar[int]
    SHARD_STARTS_FIELD_NUMBER: _ClassVar[int]
    stored: _containers.RepeatedCompositeFieldContainer[ProduceStored]
    failed: _containers.RepeatedCompositeFieldContainer[ProduceFailed]
    finished_batches: _containers.RepeatedScalarFieldContainer[int]
    credits: ProduceCredits
    packed: bool
    stored_ranges: _containers.RepeatedCompositeFieldContainer[ProduceStoredRange]
    stream_uid: int
    shard_starts: bytes
    def __init__(self, stored: _Optional[_Iterable[_Union[ProduceStored, _Mapping]]] = ..., failed: _Optional[_Iterable[_Union[ProduceFailed, _Mapping]]] = ..., finished_batches: _Optional[_Iterable[int]] = ..., credits: _Optional[_Union[ProduceCredits, _Mapping]] = ..., packed: _Optional[bool] = ..., stored_ranges: _Optional[_Iterable[_Union[ProduceStoredRange, _Mapping]]] = ..., stream_uid: _Optional[int] = ..., shard_starts: _Optional[bytes] = ...) -> None: ...

class ProduceStoredRange(_message.Message):
    __slots__ = ("shard_id", "first_sequence_number", "numbers")
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    NUMBERS_FIELD_NUMBER: _ClassVar[int]
    shard_id: str
    first_sequence_number: str
    numbers: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, shard_id: _Optional[str] = ..., first_sequence_number: _Optional[str] = ..., numbers: _Optional[_Iterable[int]] = ...) -> None: ...

class ProduceStored(_message.Message):
    __slots__ = ("number", "shard_id", "sequence_number")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    number: int
    shard_id: str
    sequence_number: str
    def __init__(self, number: _Optional[int] = ..., shard_id: _Optional[str] = ..., sequence_number: _Optional[str] = ...) -> None: ...

class ProduceFailed(_message.Message):
    __slots__ = ("number", "error", "blocked_by")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_BY_FIELD_NUMBER: _ClassVar[int]
    number: int
    error: _common_pb2.Error
    blocked_by: int
    def __init__(self, number: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., blocked_by: _Optional[int] = ...) -> None: ...

class ProduceCredits(_message.Message):
    __slots__ = ("records", "bytes")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    records: int
    bytes: int
    def __init__(self, records: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...

class FollowRequest(_message.Message):
    __slots__ = ("stream", "shard_id", "position")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    shard_id: str
    position: StartingPosition
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., shard_id: _Optional[str] = ..., position: _Optional[_Union[StartingPosition, _Mapping]] = ...) -> None: ...

class FollowResponse(_message.Message):
    __slots__ = ("records", "millis_behind_latest", "child_shards", "chunks", "sequence_number_base", "trimmed")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    MILLIS_BEHIND_LATEST_FIELD_NUMBER: _ClassVar[int]
    CHILD_SHARDS_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_NUMBER_BASE_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[Record]
    millis_behind_latest: int
    child_shards: _containers.RepeatedCompositeFieldContainer[ChildShard]
    chunks: bytes
    sequence_number_base: str
    trimmed: _common_pb2.TrimGap
    def __init__(self, records: _Optional[_Iterable[_Union[Record, _Mapping]]] = ..., millis_behind_latest: _Optional[int] = ..., child_shards: _Optional[_Iterable[_Union[ChildShard, _Mapping]]] = ..., chunks: _Optional[bytes] = ..., sequence_number_base: _Optional[str] = ..., trimmed: _Optional[_Union[_common_pb2.TrimGap, _Mapping]] = ...) -> None: ...
