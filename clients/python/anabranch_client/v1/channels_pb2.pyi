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

class RecordFormat(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECORD_FORMAT_UNSPECIFIED: _ClassVar[RecordFormat]
    RECORD_FORMAT_BYTE_ARRAY: _ClassVar[RecordFormat]
    RECORD_FORMAT_STRING: _ClassVar[RecordFormat]
    RECORD_FORMAT_JSON: _ClassVar[RecordFormat]

class ChannelCompression(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CHANNEL_COMPRESSION_UNSPECIFIED: _ClassVar[ChannelCompression]
    CHANNEL_COMPRESSION_NONE: _ClassVar[ChannelCompression]
    CHANNEL_COMPRESSION_GZIP: _ClassVar[ChannelCompression]
    CHANNEL_COMPRESSION_ZSTD: _ClassVar[ChannelCompression]

class StorageClass(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STORAGE_CLASS_UNSPECIFIED: _ClassVar[StorageClass]
    STORAGE_CLASS_STANDARD: _ClassVar[StorageClass]
    STORAGE_CLASS_INTELLIGENT_TIERING: _ClassVar[StorageClass]
    STORAGE_CLASS_GLACIER_IR: _ClassVar[StorageClass]
RECORD_FORMAT_UNSPECIFIED: RecordFormat
RECORD_FORMAT_BYTE_ARRAY: RecordFormat
RECORD_FORMAT_STRING: RecordFormat
RECORD_FORMAT_JSON: RecordFormat
CHANNEL_COMPRESSION_UNSPECIFIED: ChannelCompression
CHANNEL_COMPRESSION_NONE: ChannelCompression
CHANNEL_COMPRESSION_GZIP: ChannelCompression
CHANNEL_COMPRESSION_ZSTD: ChannelCompression
STORAGE_CLASS_UNSPECIFIED: StorageClass
STORAGE_CLASS_STANDARD: StorageClass
STORAGE_CLASS_INTELLIGENT_TIERING: StorageClass
STORAGE_CLASS_GLACIER_IR: StorageClass

class ChannelSettings(_message.Message):
    __slots__ = ("bucket", "format", "compression", "freshness_seconds", "key_template", "storage_class", "dead_letter_bucket", "dead_letter_prefix", "kms_key_id", "role_arn")
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    COMPRESSION_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_SECONDS_FIELD_NUMBER: _ClassVar[int]
    KEY_TEMPLATE_FIELD_NUMBER: _ClassVar[int]
    STORAGE_CLASS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_BUCKET_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_PREFIX_FIELD_NUMBER: _ClassVar[int]
    KMS_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    ROLE_ARN_FIELD_NUMBER: _ClassVar[int]
    bucket: str
    format: RecordFormat
    compression: ChannelCompression
    freshness_seconds: int
    key_template: str
    storage_class: StorageClass
    dead_letter_bucket: str
    dead_letter_prefix: str
    kms_key_id: str
    role_arn: str
    def __init__(self, bucket: _Optional[str] = ..., format: _Optional[_Union[RecordFormat, str]] = ..., compression: _Optional[_Union[ChannelCompression, str]] = ..., freshness_seconds: _Optional[int] = ..., key_template: _Optional[str] = ..., storage_class: _Optional[_Union[StorageClass, str]] = ..., dead_letter_bucket: _Optional[str] = ..., dead_letter_prefix: _Optional[str] = ..., kms_key_id: _Optional[str] = ..., role_arn: _Optional[str] = ...) -> None: ...

class Channel(_message.Message):
    __slots__ = ("name", "arn", "created", "stream_arn", "settings", "delivery", "status_reason")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ARN_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    STREAM_ARN_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_FIELD_NUMBER: _ClassVar[int]
    STATUS_REASON_FIELD_NUMBER: _ClassVar[int]
    name: str
    arn: str
    created: _timestamp_pb2.Timestamp
    stream_arn: str
    settings: ChannelSettings
    delivery: ChannelDelivery
    status_reason: str
    def __init__(self, name: _Optional[str] = ..., arn: _Optional[str] = ..., created: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., stream_arn: _Optional[str] = ..., settings: _Optional[_Union[ChannelSettings, _Mapping]] = ..., delivery: _Optional[_Union[ChannelDelivery, _Mapping]] = ..., status_reason: _Optional[str] = ...) -> None: ...

class ChannelDelivery(_message.Message):
    __slots__ = ("lag_millis", "delivered_records", "delivered_bytes", "delivered_objects", "dead_letter_records", "expired_records", "expired_from_millis", "expired_until_millis", "failure")
    LAG_MILLIS_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_BYTES_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_RECORDS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FROM_MILLIS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_UNTIL_MILLIS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    lag_millis: int
    delivered_records: int
    delivered_bytes: int
    delivered_objects: int
    dead_letter_records: int
    expired_records: int
    expired_from_millis: int
    expired_until_millis: int
    failure: str
    def __init__(self, lag_millis: _Optional[int] = ..., delivered_records: _Optional[int] = ..., delivered_bytes: _Optional[int] = ..., delivered_objects: _Optional[int] = ..., dead_letter_records: _Optional[int] = ..., expired_records: _Optional[int] = ..., expired_from_millis: _Optional[int] = ..., expired_until_millis: _Optional[int] = ..., failure: _Optional[str] = ...) -> None: ...

class CreateChannelRequest(_message.Message):
    __slots__ = ("name", "stream", "settings", "tags")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    stream: _common_pb2.StreamRef
    settings: ChannelSettings
    tags: _containers.RepeatedCompositeFieldContainer[_common_pb2.Tag]
    def __init__(self, name: _Optional[str] = ..., stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., settings: _Optional[_Union[ChannelSettings, _Mapping]] = ..., tags: _Optional[_Iterable[_Union[_common_pb2.Tag, _Mapping]]] = ...) -> None: ...

class CreateChannelResponse(_message.Message):
    __slots__ = ("channel",)
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    channel: Channel
    def __init__(self, channel: _Optional[_Union[Channel, _Mapping]] = ...) -> None: ...

class DescribeChannelRequest(_message.Message):
    __slots__ = ("channel_arn",)
    CHANNEL_ARN_FIELD_NUMBER: _ClassVar[int]
    channel_arn: str
    def __init__(self, channel_arn: _Optional[str] = ...) -> None: ...

class DescribeChannelResponse(_message.Message):
    __slots__ = ("channel",)
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    channel: Channel
    def __init__(self, channel: _Optional[_Union[Channel, _Mapping]] = ...) -> None: ...

class UpdateChannelRequest(_message.Message):
    __slots__ = ("channel_arn", "freshness_seconds")
    CHANNEL_ARN_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_SECONDS_FIELD_NUMBER: _ClassVar[int]
    channel_arn: str
    freshness_seconds: int
    def __init__(self, channel_arn: _Optional[str] = ..., freshness_seconds: _Optional[int] = ...) -> None: ...

class UpdateChannelResponse(_message.Message):
    __slots__ = ("channel",)
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    channel: Channel
    def __init__(self, channel: _Optional[_Union[Channel, _Mapping]] = ...) -> None: ...

class DeleteChannelRequest(_message.Message):
    __slots__ = ("channel_arn",)
    CHANNEL_ARN_FIELD_NUMBER: _ClassVar[int]
    channel_arn: str
    def __init__(self, channel_arn: _Optional[str] = ...) -> None: ...

class DeleteChannelResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListChannelsRequest(_message.Message):
    __slots__ = ("stream", "next_token", "max_results")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    NEXT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MAX_RESULTS_FIELD_NUMBER: _ClassVar[int]
    stream: _common_pb2.StreamRef
    next_token: str
    max_results: int
    def __init__(self, stream: _Optional[_Union[_common_pb2.StreamRef, _Mapping]] = ..., next_token: _Optional[str] = ..., max_results: _Optional[int] = ...) -> None: ...

class ListChannelsResponse(_message.Message):
    __slots__ = ("channels", "next_token")
    CHANNELS_FIELD_NUMBER: _ClassVar[int]
    NEXT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    channels: _containers.RepeatedCompositeFieldContainer[Channel]
    next_token: str
    def __init__(self, channels: _Optional[_Iterable[_Union[Channel, _Mapping]]] = ..., next_token: _Optional[str] = ...) -> None: ...
