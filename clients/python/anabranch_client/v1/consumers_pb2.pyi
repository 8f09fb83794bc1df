import datetime

from anabranch_client.v1 import common_pb2 as _common_pb2
from anabranch_client.v1 import records_pb2 as _records_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ConsumerRef(_message.Message):
    __slots__ = ("arn", "in_stream")
    class InStream(_message.Message):
        __slots__ = ("stream", "name")
        STREAM_FIELD_NUMBER: _ClassVar[int]
        NAME_FIELD_NUMBER: _ClassVar[int]
        stream: _common_pb2.StreamRef
        name: str
        def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., name: _Optional[str] = ...) -> None: ...
    ARN_FIELD_NUMBER: _ClassVar[int]
    IN_STREAM_FIELD_NUMBER: _ClassVar[int]
    arn: str
    in_stream: ConsumerRef.InStream
    def __init__(self, arn: _Optional[str] = ..., in_stream: _Optional[_Union[ConsumerRef.InStream, _Mapping]] = ...) -> None: ...

class Consumer(_message.Message):
    __slots__ = ("name", "arn", "created")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ARN_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    name: str
    arn: str
    created: _timestamp_pb2.Timestamp
    def __init__(self, name: _Optional[str] = ..., arn: _Optional[str] = ..., created: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class RegisterStreamConsumerRequest(_message.Message):
    __slots__ = ("stream", "name", "tags")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    name: str
    tags: _containers.RepeatedCompositeFieldContainer[_common_pb2.Tag]
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., name: _Optional[str] = ..., tags: _Optional[_Iterable[_Union[_common_pb2.Tag, _Mapping]]] = ...) -> None: ...

class RegisterStreamConsumerResponse(_message.Message):
    __slots__ = ("consumer",)
    CONSUMER_FIELD_NUMBER: _ClassVar[int]
    consumer: Consumer
    def __init__(self, consumer: _Optional[_Union[Consumer, _Mapping]] = ...) -> None: ...

class DeregisterStreamConsumerRequest(_message.Message):
    __slots__ = ("consumer",)
    CONSUMER_FIELD_NUMBER: _ClassVar[int]
    consumer: ConsumerRef
    def __init__(self, consumer: _Optional[_Union[ConsumerRef, _Mapping]] = ...) -> None: ...

class DeregisterStreamConsumerResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeStreamConsumerRequest(_message.Message):
    __slots__ = ("consumer",)
    CONSUMER_FIELD_NUMBER: _ClassVar[int]
    consumer: ConsumerRef
    def __init__(self, consumer: _Optional[_Union[ConsumerRef, _Mapping]] = ...) -> None: ...

class DescribeStreamConsumerResponse(_message.Message):
    __slots__ = ("consumer",)
    CONSUMER_FIELD_NUMBER: _ClassVar[int]
    consumer: Consumer
    def __init__(self, consumer: _Optional[_Union[Consumer, _Mapping]] = ...) -> None: ...

class ListStreamConsumersRequest(_message.Message):
    __slots__ = ("stream", "next_token", "max_results")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    NEXT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MAX_RESULTS_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    next_token: str
    max_results: int
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., next_token: _Optional[str] = ..., max_results: _Optional[int] = ...) -> None: ...

class ListStreamConsumersResponse(_message.Message):
    __slots__ = ("consumers", "next_token")
    CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    NEXT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    consumers: _containers.RepeatedCompositeFieldContainer[Consumer]
    next_token: str
    def __init__(self, consumers: _Optional[_Iterable[_Union[Consumer, _Mapping]]] = ..., next_token: _Optional[str] = ...) -> None: ...

class SubscribeToShardRequest(_message.Message):
    __slots__ = ("consumer_arn", "shard_id", "position")
    CONSUMER_ARN_FIELD_NUMBER: _ClassVar[int]
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    consumer_arn: str
    shard_id: str
    position: _records_pb2.StartingPosition
    def __init__(self, consumer_arn: _Optional[str] = ..., shard_id: _Optional[str] = ..., position: _Optional[_Union[_records_pb2.StartingPosition, _Mapping]] = ...) -> None: ...

class SubscribeToShardResponse(_message.Message):
    __slots__ = ("records", "continuation_sequence_number", "millis_behind_latest", "child_shards")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    MILLIS_BEHIND_LATEST_FIELD_NUMBER: _ClassVar[int]
    CHILD_SHARDS_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_records_pb2.Record]
    continuation_sequence_number: str
    millis_behind_latest: int
    child_shards: _containers.RepeatedCompositeFieldContainer[_records_pb2.ChildShard]
    def __init__(self, records: _Optional[_Iterable[_Union[_records_pb2.Record, _Mapping]]] = ..., continuation_sequence_number: _Optional[str] = ..., millis_behind_latest: _Optional[int] = ..., child_shards: _Optional[_Iterable[_Union[_records_pb2.ChildShard, _Mapping]]] = ...) -> None: ...
