import datetime

from anabranch_client.v1 import common_pb2 as _common_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class QueuePosition(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    QUEUE_POSITION_UNSPECIFIED: _ClassVar[QueuePosition]
    QUEUE_POSITION_LATEST: _ClassVar[QueuePosition]
    QUEUE_POSITION_TRIM_HORIZON: _ClassVar[QueuePosition]
    QUEUE_POSITION_AT_TIMESTAMP: _ClassVar[QueuePosition]
QUEUE_POSITION_UNSPECIFIED: QueuePosition
QUEUE_POSITION_LATEST: QueuePosition
QUEUE_POSITION_TRIM_HORIZON: QueuePosition
QUEUE_POSITION_AT_TIMESTAMP: QueuePosition

class QueueAttributes(_message.Message):
    __slots__ = ("visibility_timeout_seconds", "max_receive_count")
    VISIBILITY_TIMEOUT_SECONDS_FIELD_NUMBER: _ClassVar[int]
    MAX_RECEIVE_COUNT_FIELD_NUMBER: _ClassVar[int]
    visibility_timeout_seconds: int
    max_receive_count: int
    def __init__(self, visibility_timeout_seconds: _Optional[int] = ..., max_receive_count: _Optional[int] = ...) -> None: ...

class Queue(_message.Message):
    __slots__ = ("name", "arn", "created", "stream_arn", "position", "start", "attributes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ARN_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    STREAM_ARN_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    arn: str
    created: _timestamp_pb2.Timestamp
    stream_arn: str
    position: QueuePosition
    start: _timestamp_pb2.Timestamp
    attributes: QueueAttributes
    def __init__(self, name: _Optional[str] = ..., arn: _Optional[str] = ..., created: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., stream_arn: _Optional[str] = ..., position: _Optional[_Union[QueuePosition, str]] = ..., start: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., attributes: _Optional[_Union[QueueAttributes, _Mapping]] = ...) -> None: ...

class CreateQueueRequest(_message.Message):
    __slots__ = ("name", "stream", "position", "start", "attributes", "tags")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    stream: _common_pb2.StreamRef
    position: QueuePosition
    start: _timestamp_pb2.Timestamp
    attributes: QueueAttributes
    tags: _containers.RepeatedCompositeFieldContainer[_common_pb2.Tag]
    def __init__(self, name: _Optional[str] = ..., stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., position: _Optional[_Union[QueuePosition, str]] = ..., start: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., attributes: _Optional[_Union[QueueAttributes, _Mapping]] = ..., tags: _Optional[_Iterable[_Union[_common_pb2.Tag, _Mapping]]] = ...) -> None: ...

class CreateQueueResponse(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ...) -> None: ...

class DescribeQueueRequest(_message.Message):
    __slots__ = ("queue_arn",)
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    def __init__(self, queue_arn: _Optional[str] = ...) -> None: ...

class DescribeQueueResponse(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ...) -> None: ...

class UpdateQueueRequest(_message.Message):
    __slots__ = ("queue_arn", "attributes")
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    attributes: QueueAttributes
    def __init__(self, queue_arn: _Optional[str] = ..., attributes: _Optional[_Union[QueueAttributes, _Mapping]] = ...) -> None: ...

class UpdateQueueResponse(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ...) -> None: ...

class DeleteQueueRequest(_message.Message):
    __slots__ = ("queue_arn",)
    QUEUE_ARN_FIELD_NUMBER: _ClassVar[int]
    queue_arn: str
    def __init__(self, queue_arn: _Optional[str] = ...) -> None: ...

class DeleteQueueResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListQueuesRequest(_message.Message):
    __slots__ = ("stream", "next_token", "max_results")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    NEXT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MAX_RESULTS_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    next_token: str
    max_results: int
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., next_token: _Optional[str] = ..., max_results: _Optional[int] = ...) -> None: ...

class ListQueuesResponse(_message.Message):
    __slots__ = ("queues", "next_token")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    NEXT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedCompositeFieldContainer[Queue]
    next_token: str
    def __init__(self, queues: _Optional[_Iterable[_Union[Queue, _Mapping]]] = ..., next_token: _Optional[str] = ...) -> None: ...
