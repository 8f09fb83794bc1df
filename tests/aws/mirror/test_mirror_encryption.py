"""The records of an encrypted stream are not copied into the clear."""

import os
import stat

import pytest
from mirroring import STREAM, ending

pytestmark = pytest.mark.slow

KEY = {"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}


def _encrypted(stream):
    return stream.create(1).update("start_stream_encryption", **KEY)


def _encryption(stream):
    return {record.get("EncryptionType", "NONE") for record in stream.records(stream.shards()[0]["ShardId"])}


def a_new_target_is_encrypted_from_its_first_record(source, target, mirror):
    _encrypted(source).write()
    mirror.catch_up()
    assert (target.read(), _encryption(target)) == (source.written, {"KMS"})


@pytest.mark.parametrize("is_allowed", [False, True])
def a_target_that_lacks_the_key_gets_nothing_until_it_is_encrypted_or_a_flag_allows_it(
    source, target, mirror, kinesis_proxy, is_allowed
):
    _encrypted(source).write()
    proxy = kinesis_proxy(target.api)
    proxy.hooks["StartStreamEncryption"] = lambda request, forward: forward(request | {"KeyId": "alias/missing"})
    mirror.target = proxy.api
    assert "alias/missing" in mirror.failure()
    assert "--allow-unencrypted" in mirror.failure() and not target.read()

    if not is_allowed:
        target.update("start_stream_encryption", **KEY)
    mirror.catch_up(*["--allow-unencrypted"] * is_allowed)
    assert (target.read(), _encryption(target)) == (source.written, {"NONE" if is_allowed else "KMS"})


@pytest.mark.parametrize("options", [[], ["--fan-out=mirror"]])
def a_running_mirror_stops_before_the_first_encrypted_record(source, target, mirror, options):
    source.create(1).write()
    process = mirror.follow(*options)
    target.wait_for(source)
    source.update("start_stream_encryption", **KEY).call("put_record", PartitionKey="k", Data=b"secret")
    assert "--allow-unencrypted" in ending(process)
    assert target.read() == source.written


def an_export_is_private_and_its_import_is_encrypted(source, target, mirror, tmp_path):
    _encrypted(source).write()
    folder = tmp_path / "export"
    previous = os.umask(0)
    try:
        mirror.output("export", STREAM, folder, "--source", source.api)
    finally:
        os.umask(previous)
    assert [stat.S_IMODE(path.stat().st_mode) for path in [folder, *folder.glob("*.gz")]] == [0o700, 0o600]

    mirror.output("import", folder, "--target", target.api, "--state", mirror.state)
    assert (target.read(), _encryption(target)) == (source.written, {"KMS"})
