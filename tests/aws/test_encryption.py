"""Streams whose records are encrypted on disk: switched on, to another key and off, and without their key."""

import os

import cbor
import clients
import cluster as clusters
import pytest
import reading
from botocore.exceptions import ClientError

MIB = 1 << 20
SERVICE_KEY = "alias/aws/kinesis"
# What no file of an encrypted stream may hold. It is long, so that nothing compresses it away by chance.
SECRET = b"the launch code is 8-1-4-7-2-9, and nobody is to know"
CUSTOMER = "customer-jane-doe-of-12-elm-street"


def _summary(client, stream):
    return client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]


def _encryption(client, stream):
    """What both descriptions say."""
    described = client.describe_stream(StreamName=stream)["StreamDescription"]
    summary = _summary(client, stream)
    of = [(answer["StreamStatus"], answer["EncryptionType"], answer.get("KeyId")) for answer in (described, summary)]
    assert of[0] == of[1]
    return of[0]


def _start(client, stream, key=SERVICE_KEY):
    answer = client.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId=key)
    assert set(answer) == {"ResponseMetadata"}


def _stop(client, stream, key=SERVICE_KEY):
    client.stop_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId=key)


def _code(call, **request):
    return _error(call, **request)[0]


def _error(call, **request):
    with pytest.raises(ClientError) as refused:
        call(**request)
    error = refused.value.response["Error"]
    return error["Code"], error["Message"]


def _files_with(directory, *wanted):
    """The files below `directory` that hold one of these bytes."""
    found = []
    for path in sorted(path for path in directory.rglob("*") if path.is_file()):
        content = path.read_bytes()
        found += [str(path) for text in wanted if text in content]
    return found


def a_stream_is_switched_on_and_off_and_read_from_end_to_end(client, stream, shard):
    assert _encryption(client, stream) == ("ACTIVE", "NONE", None)
    put = client.put_record(StreamName=stream, PartitionKey="k", Data=b"before")
    assert "EncryptionType" not in put

    _start(client, stream)
    assert _encryption(client, stream) == ("ACTIVE", "KMS", SERVICE_KEY)
    put = client.put_record(StreamName=stream, PartitionKey="k", Data=b"one")
    assert put["EncryptionType"] == "KMS"
    records = [{"PartitionKey": "k", "Data": data} for data in (b"two", b"", b"x" * (MIB - 1))]
    put = client.put_records(StreamName=stream, Records=records)
    assert (put["FailedRecordCount"], put["EncryptionType"]) == (0, "KMS")

    # The same key again is another data key; what the one before has sealed is read on.
    _start(client, stream)
    client.put_record(StreamName=stream, PartitionKey="k", Data=b"three")
    _stop(client, stream)
    assert _encryption(client, stream) == ("ACTIVE", "NONE", None)
    put = client.put_record(StreamName=stream, PartitionKey="k", Data=b"after")
    assert "EncryptionType" not in put

    records = reading.shard_to_tip(client, stream, shard)
    told = [(record["Data"], record["PartitionKey"], record.get("EncryptionType")) for record in records]
    encrypted = [(data, "k", "KMS") for data in (b"one", b"two", b"", b"x" * (MIB - 1), b"three")]
    assert told == [(b"before", "k", None), *encrypted, (b"after", "k", None)]


def the_largest_records_are_encrypted_and_count_as_they_came(client, stream, shard):
    _start(client, stream)
    arn = _summary(client, stream)["StreamARN"]
    client.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=10_240)
    largest = os.urandom(10 * MIB - 1)
    client.put_record(StreamName=stream, PartitionKey="k", Data=largest)
    (record,) = reading.shard_to_tip(client, stream, shard)
    assert record["Data"] == largest
    assert _code(client.put_record, StreamName=stream, PartitionKey="k", Data=largest + b"x") == "ValidationException"


def a_consumer_gets_what_was_encrypted(client, stream, shard):
    _start(client, stream)
    client.put_record(StreamName=stream, PartitionKey="k", Data=b"hello")
    arn = _summary(client, stream)["StreamARN"]
    consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName="reader")["Consumer"]["ConsumerARN"]
    start = {"Type": "TRIM_HORIZON"}
    events = client.subscribe_to_shard(ConsumerARN=consumer, ShardId=shard, StartingPosition=start)["EventStream"]
    for event in events:
        if event["SubscribeToShardEvent"]["Records"]:
            (record,) = event["SubscribeToShardEvent"]["Records"]
            break
    events.close()
    assert (record["Data"], record["EncryptionType"]) == (b"hello", "KMS")
    client.deregister_stream_consumer(ConsumerARN=consumer)


def encryption_is_the_same_in_cbor(node, client, stream, shard):
    cbor.must(node.api, "StartStreamEncryption", {"StreamName": stream, "EncryptionType": "KMS", "KeyId": SERVICE_KEY})
    put = cbor.must(node.api, "PutRecord", {"StreamName": stream, "PartitionKey": "k", "Data": b"hello"})
    assert put["EncryptionType"] == "KMS"
    answer = cbor.must(node.api, "GetRecords", {"ShardIterator": reading.iterator(client, stream, shard)})
    (record,) = answer["Records"]
    assert (record["Data"], record["EncryptionType"]) == (b"hello", "KMS")


def what_cannot_be_is_refused(client, stream):
    nobodys = {"EncryptionType": "KMS", "KeyId": "alias/nobody"}
    unknown = _error(client.start_stream_encryption, StreamName=stream, **nobodys)
    assert unknown == ("KMSNotFoundException", "Key 'alias/nobody' does not exist")
    none = {"EncryptionType": "NONE", "KeyId": SERVICE_KEY}
    assert _code(client.start_stream_encryption, StreamName=stream, **none) == "InvalidArgumentException"
    key = {"EncryptionType": "KMS", "KeyId": SERVICE_KEY}
    plain = _error(client.stop_stream_encryption, StreamName=stream, **key)
    assert plain == ("InvalidArgumentException", "Cannot stop encrypting an unencrypted stream.")
    for call in (client.start_stream_encryption, client.stop_stream_encryption):
        assert _code(call, StreamName="absent", **key) == "ResourceNotFoundException"
    for _ in range(12):
        _start(client, stream)
        _stop(client, stream)
    _start(client, stream)
    unknown = _error(client.stop_stream_encryption, StreamName=stream, **nobodys)
    assert unknown == ("InvalidArgumentException", "Invalid keyId.")
    assert _code(client.stop_stream_encryption, StreamName=stream, **key) == "LimitExceededException"
    assert _encryption(client, stream) == ("ACTIVE", "KMS", SERVICE_KEY)


def no_file_holds_what_was_written(start_node, new_name):
    node = start_node("--no-limits")
    client, plain, sealed = clients.kinesis(node.api), new_name(), new_name()
    for stream in (plain, sealed):
        client.create_stream(StreamName=stream, ShardCount=1)
    _start(client, sealed)
    records = [{"PartitionKey": CUSTOMER, "Data": SECRET + str(number).encode()} for number in range(100)]
    for _ in range(5):
        assert client.put_records(StreamName=sealed, Records=records)["FailedRecordCount"] == 0
    # Compression could hide the plaintext of those calls, but a single small record is never compressed.
    client.put_record(StreamName=sealed, **records[0])
    told = b"what everybody may know, written as it is"
    client.put_record(StreamName=plain, PartitionKey="k", Data=told)
    # While it runs, and after what is in memory was written out at the end.
    assert _files_with(node.data_dir, SECRET, CUSTOMER.encode()) == []
    node.stop()
    assert _files_with(node.data_dir, SECRET, CUSTOMER.encode()) == []
    assert _files_with(node.data_dir, told), "the search finds what is there"

    node.restart()
    client = clients.kinesis(node.api)
    read = reading.shard_to_tip(client, sealed, reading.only_shard(client, sealed))
    assert [record["Data"] for record in read] == [record["Data"] for record in records * 5 + records[:1]]


def a_node_without_its_key_file_serves_all_but_the_encrypted_stream(start_node, new_name):
    node = start_node("--no-limits")
    client, plain, sealed = clients.kinesis(node.api), new_name(), new_name()
    for stream in (plain, sealed):
        client.create_stream(StreamName=stream, ShardCount=1)
        client.put_record(StreamName=stream, PartitionKey="k", Data=b"plain")
    _start(client, sealed)
    client.put_record(StreamName=sealed, PartitionKey="k", Data=b"sealed")
    key_file, away = node.data_dir / "master-keys", node.data_dir.parent / "away"
    assert key_file.stat().st_mode & 0o777 == 0o600

    node.stop()
    key_file.rename(away)
    node.restart()

    client = clients.kinesis(node.api)
    assert not key_file.exists(), "a new key would not open what the old one has sealed"
    record = {"PartitionKey": "k", "Data": b"more"}
    assert _code(client.put_record, StreamName=sealed, **record) == "KMSAccessDeniedException"
    assert _code(client.put_records, StreamName=sealed, Records=[record]) == "KMSAccessDeniedException"
    position = reading.iterator(client, sealed, reading.only_shard(client, sealed))
    # What was written before the stream was encrypted is there; the next record holds up its reader.
    before = client.get_records(ShardIterator=position)
    assert [record["Data"] for record in before["Records"]] == [b"plain"] and before["MillisBehindLatest"] > 0
    assert _code(client.get_records, ShardIterator=before["NextShardIterator"]) == "KMSAccessDeniedException"
    key = {"EncryptionType": "KMS", "KeyId": SERVICE_KEY}
    assert _code(client.start_stream_encryption, StreamName=plain, **key) == "KMSNotFoundException"
    assert _encryption(client, sealed) == ("ACTIVE", "KMS", SERVICE_KEY)
    client.put_record(StreamName=plain, **record)
    read = reading.shard_to_tip(client, plain, reading.only_shard(client, plain))
    assert [record["Data"] for record in read] == [b"plain", b"more"]
    # Without its key the stream can still be written to, as it is.
    _stop(client, sealed)
    client.put_record(StreamName=sealed, **record)

    # The file is looked for again, without a restart.
    away.rename(key_file)
    client = clients.kinesis(node.api, attempts=5)
    shard = reading.only_shard(client, sealed)
    clusters.wait_until(lambda: _is_readable(client, sealed, shard), "the key file to be looked for again")
    read = reading.shard_to_tip(client, sealed, shard)
    assert [record["Data"] for record in read] == [b"plain", b"sealed", b"more"]


def _is_readable(client, stream, shard):
    """Whether the shard's records can be opened; that they cannot is passed on for a second."""
    try:
        return bool(reading.shard_to_tip(client, stream, shard))
    except ClientError as error:
        assert error.response["Error"]["Code"] == "KMSAccessDeniedException", error
        return False


def every_node_of_a_cluster_seals_and_opens(start_cluster):
    cluster = start_cluster("--no-limits", "--stream", "shared:1")
    members = [clients.kinesis(member.api, attempts=5) for member in cluster.running()]
    _start(members[0], "shared")
    # Others follow the catalog by a moment.
    shard = reading.only_shard(members[0], "shared")
    for nth, client in enumerate(members):
        client.put_record(StreamName="shared", PartitionKey="k", Data=str(nth).encode())
    for client in members:
        read = reading.shard_to_tip(client, "shared", shard)
        assert [record["Data"] for record in read] == [b"0", b"1", b"2"]
        assert read[0]["EncryptionType"] == "KMS"
