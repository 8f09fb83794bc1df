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

class QueueRecord(_message.Message):
    __slots__ = ("receipt_handle", "record_id", "partition_key", "data", "arrival", "first_receive", "receive_count")
    RECEIPT_HANDLE_FIELD_NUMBER: _ClassVar[int]
    RECORD_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    ARRIVAL_FIELD_NUMBER: _ClassVar[int]
    FIRST_RECEIVE_FIELD_NUMBER: _ClassVar[int]
    RECEIVE_COUNT_FIELD_NUMBER: _ClassVar[int]
    receipt_handle: str
    record_id: str
    partition_key: str
    data: bytes
    arrival: _timestamp_pb2.Timestamp
    first_receive: _timestamp_pb2.Timestamp
    receive_count: int
    def __init__(self, receipt_handle: _Optional[str] = ..., record_id: _Optional[str] = ..., partition_key: _Optional[str] = ..., data: _Optional[bytes] = ..., arrival: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., first_receive: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., receive_count: _Optional[int] = ...) -> None: ...

class VisibilityChange(_message.Message):
    __slots__ = ("receipt_handle", "visibility_timeout")
    RECEIPT_HANDLE_FIELD_NUMBER: _ClassVar[int]
    VISIBILITY_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    receipt_handle: str
    visibility_timeout: _duration_pb2.Duration
    def __init__(self, receipt_handle: _Optional[str] = ..., visibility_timeout: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class HandleFailure(_message.Message):
    __slots__ = ("index", "error")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    index: int
    error: _common_pb2.Error
    def __init__(self, index: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class ReceiveQueueRecordsRequest(_message.Message):
    __slots__ = ("queue_arn", "limit", "wait", "visibility_timeout")
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    VISIBILITY_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    limit: int
    wait: _duration_pb2.Duration
    visibility_timeout: _duration_pb2.Duration
    def __init__(self, queue_arn: _Optional[str] = ..., limit: _Optional[int] = ..., wait: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., visibility_timeout: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class ReceiveQueueRecordsResponse(_message.Message):
    __slots__ = ("records",)
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[QueueRecord]
    def __init__(self, records: _Optional[_Iterable[_Union[QueueRecord, _Mapping]]] = ...) -> None: ...

class AcknowledgeQueueRecordsRequest(_message.Message):
    __slots__ = ("queue_arn", "receipt_handles")
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_HANDLES_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    receipt_handles: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, queue_arn: _Optional[str] = ..., receipt_handles: _Optional[_Iterable[str]] = ...) -> None: ...

class AcknowledgeQueueRecordsResponse(_message.Message):
    __slots__ = ("failed",)
    FAILED_FIELD_NUMBER: _ClassVar[int]
    failed: _containers.RepeatedCompositeFieldContainer[HandleFailure]
    def __init__(self, failed: _Optional[_Iterable[_Union[HandleFailure, _Mapping]]] = ...) -> None: ...

class UpdateQueueRecordsVisibilityRequest(_message.Message):
    __slots__ = ("queue_arn", "entries")
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    entries: _containers.RepeatedCompositeFieldContainer[VisibilityChange]
    def __init__(self, queue_arn: _Optional[str] = ..., entries: _Optional[_Iterable[_Union[VisibilityChange, _Mapping]]] = ...) -> None: ...

class UpdateQueueRecordsVisibilityResponse(_message.Message):
    __slots__ = ("failed",)
    FAILED_FIELD_NUMBER: _ClassVar[int]
    failed: _containers.RepeatedCompositeFieldContainer[HandleFailure]
    def __init__(self, failed: _Optional[_Iterable[_Union[HandleFailure, _Mapping]]] = ...) -> None: ...

class ReceiveDeadLetterQueueRecordsRequest(_message.Message):
    __slots__ = ("queue_arn", "limit", "wait", "visibility_timeout")
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    VISIBILITY_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    limit: int
    wait: _duration_pb2.Duration
    visibility_timeout: _duration_pb2.Duration
    def __init__(self, queue_arn: _Optional[str] = ..., limit: _Optional[int] = ..., wait: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., visibility_timeout: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class ReceiveDeadLetterQueueRecordsResponse(_message.Message):
    __slots__ = ("records",)
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[QueueRecord]
    def __init__(self, records: _Optional[_Iterable[_Union[QueueRecord, _Mapping]]] = ...) -> None: ...

class AcknowledgeDeadLetterQueueRecordsRequest(_message.Message):
    __slots__ = ("queue_arn", "receipt_handles")
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_HANDLES_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    receipt_handles: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, queue_arn: _Optional[str] = ..., receipt_handles: _Optional[_Iterable[str]] = ...) -> None: ...

class AcknowledgeDeadLetterQueueRecordsResponse(_message.Message):
    __slots__ = ("failed",)
    FAILED_FIELD_NUMBER: _ClassVar[int]
    failed: _containers.RepeatedCompositeFieldContainer[HandleFailure]
    def __init__(self, failed: _Optional[_Iterable[_Union[HandleFailure, _Mapping]]] = ...) -> None: ...

class UpdateDeadLetterQueueRecordsVisibilityRequest(_message.Message):
    __slots__ = ("queue_arn", "entries")
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    entries: _containers.RepeatedCompositeFieldContainer[VisibilityChange]
    def __init__(self, queue_arn: _Optional[str] = ..., entries: _Optional[_Iterable[_Union[VisibilityChange, _Mapping]]] = ...) -> None: ...

class UpdateDeadLetterQueueRecordsVisibilityResponse(_message.Message):
    __slots__ = ("failed",)
    FAILED_FIELD_NUMBER: _ClassVar[int]
    failed: _containers.RepeatedCompositeFieldContainer[HandleFailure]
    def __init__(self, failed: _Optional[_Iterable[_Union[HandleFailure, _Mapping]]] = ...) -> None: ...

class RestoreDeadLetterQueueRecordsRequest(_message.Message):
    __slots__ = ("queue_arn", "receipt_handles")
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_HANDLES_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    receipt_handles: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, queue_arn: _Optional[str] = ..., receipt_handles: _Optional[_Iterable[str]] = ...) -> None: ...

class RestoreDeadLetterQueueRecordsResponse(_message.Message):
    __slots__ = ("failed",)
    FAILED_FIELD_NUMBER: _ClassVar[int]
    failed: _containers.RepeatedCompositeFieldContainer[HandleFailure]
    def __init__(self, failed: _Optional[_Iterable[_Union[HandleFailure, _Mapping]]] = ...) -> None: ...

class CountQueueRecordsRequest(_message.Message):
    __slots__ = ("queue_arn",)
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    def __init__(self, queue_arn: _Optional[str] = ...) -> None: ...

class CountQueueRecordsResponse(_message.Message):
    __slots__ = ("visible", "has_more_visible", "in_flight", "dead_letters", "dead_letters_in_flight", "oldest_arrival")
    VISIBLE_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_VISIBLE_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    OLDEST_ARRIVAL_FIELD_NUMBER: _ClassVar[int]
    visible: int
    has_more_visible: bool
    in_flight: int
    dead_letters: int
    dead_letters_in_flight: int
    oldest_arrival: _timestamp_pb2.Timestamp
    def __init__(self, visible: _Optional[int] = ..., has_more_visible: _Optional[bool] = ..., in_flight: _Optional[int] = ..., dead_letters: _Optional[int] = ..., dead_letters_in_flight: _Optional[int] = ..., oldest_arrival: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...
