"""The mirror outlasts temporary errors, and fails at once for a wrong option."""

import time

import pytest
from cluster import wait_until
from mirroring import Mirror, Stream, ending


@pytest.mark.parametrize("side", ["source", "target"])
def a_page_of_an_ingress_is_an_error_only_at_the_start(source, target, mirror, kinesis_proxy, side):
    source.create()
    proxy = kinesis_proxy(getattr(mirror, side))
    setattr(mirror, side, proxy.api)
    pages = [(404, b"no route"), (200, b"<h1>Back soon</h1>"), (200, b'{"status": "maintenance"}'), (302, b"")]
    for proxy.page in pages:
        assert "not that of an AWS API" in mirror.failure()
    proxy.page = None
    mirror.follow()
    for proxy.page in pages:
        source.write(1)
        goal = mirror.metric("retries_total") + 4
        wait_until(lambda goal=goal: mirror.metric("retries_total") >= goal, "retries")
    proxy.page = None
    target.wait_for(source)


@pytest.mark.slow
def a_read_that_always_outlasts_the_first_timeout_completes(source, target, mirror, kinesis_proxy):
    source.create(1).write()
    proxy = kinesis_proxy(source.api)

    def read(request, forward):
        time.sleep(10)
        return forward(request)

    proxy.hooks["GetRecords"], mirror.source = read, proxy.api
    mirror.follow()
    target.wait_for(source)
    assert mirror.metric('retries_total{side="source",reason="failed"}') > 0


def the_limit_of_streams_in_creation_is_awaited_but_that_of_shards_is_not(source, target, mirror, kinesis_proxy):
    source.create().write()
    proxy, limits = kinesis_proxy(target.api), ["Too many streams are CREATING"] * 3 + ["Over the shard limit"]

    def create(request, forward):
        return {"__type": "LimitExceededException", "message": limits.pop()} if limits else forward(request)

    proxy.hooks["CreateStream"], mirror.target = create, proxy.api
    assert "shard limit" in mirror.failure()
    mirror.catch_up()
    assert (target.read(), limits) == (source.written, [])


@pytest.mark.parametrize("side", ["source", "target"])
def a_disabled_key_pauses_the_copy_and_keeps_its_order(start_node, tmp_path, side):
    nodes = {name: start_node("--groups=1", data_dir=tmp_path / name) for name in ("source", "target")}
    for node in nodes.values():
        Stream(node.api).create(1).update("start_stream_encryption", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    source = Stream(nodes["source"].api).write()
    source.update("stop_stream_encryption", EncryptionType="KMS", KeyId="alias/aws/kinesis").write()
    keys = nodes[side].data_dir / "master-keys"
    enabled = keys.read_text()
    nodes[side].stop()
    keys.write_text(enabled.replace("enabled", "disabled"))
    nodes[side].restart()
    with Mirror(nodes["source"].api, nodes["target"].api, tmp_path) as mirror:
        process = mirror.follow()
        wait_until(lambda: mirror.metric(f'retries_total{{side="{side}",reason="blocked"}}') > 2, "blocked calls")
        assert mirror.metric("records_total") == 0
        keys.write_text(enabled)
        Stream(mirror.target).wait_for(source)
        process.terminate()
        assert f"make the {side}'s master key available" in ending(process, 0)
