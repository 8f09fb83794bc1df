"""`anabranch trigger` after retention has removed records that it had not read."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import dropwhile

import grpc
from clocks import confirm_clock, shifted_clock
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from mirroring import Stream, hash_keys, shard_id
from triggers import Endpoint, Triggers


def a_gap_is_recorded_only_if_the_group_may_have_missed_records(start_node, tmp_path):
    gaps = {"lost": 1, "raised": 1, "split": 2, "kept": 0, "new": 0}
    node = start_node("--groups=1", *(f"--stream={name}:1" for name in [*gaps, "failed"]))
    run = Commands(node.api).output
    run("stream", "retention", "kept", "48h")
    for name in gaps:
        run("put", name, "--key=k", stdin=b"read\nunread")
        if name != "new":
            run("consume", name, "--group=app", "--count=1")
    run("stream", "split", "split", "shardId-000000000000")
    read = Commands(node.api).records("lost", 1)[0]["sequence_number"]

    node.stop()
    node.environment = shifted_clock(tmp_path, 25)
    run = Commands(node.restart().api).output
    confirm_clock(node.api, node.environment)
    wait_until(lambda: not run("tail", "lost", "--from=start", "--exit-at-end"), "the expiry", SECONDS_MAX)
    run("stream", "retention", "raised", "48h")
    for name, count in gaps.items():
        (tmp_path / name).mkdir()
        with Endpoint() as endpoint, Triggers(node.api, name, tmp_path / name) as triggers:
            triggers.put("fresh")
            options = [] if name == "lost" else ["--on-failure-stream=failed"]
            worker = triggers.start(endpoint.option, "--batch-size=1", *options)
            for text in ["unread", "fresh"] if name == "kept" else ["fresh"]:
                assert endpoint.next().respond() == [text]
            if name == "lost":
                [document] = map(json.loads, worker.stdout.read_text().splitlines()[1:])
                assert document["requestContext"]["condition"] == "RecordsMayHaveExpired"
                assert document["KinesisBatchInfo"]["afterSequenceNumber"] == read
            worker.wait(lambda worker=worker, count=count: worker.metric("retention_gaps_total") >= count)
    streams = [document["KinesisBatchInfo"]["streamArn"].split("/")[1] for document in triggers.discarded("failed")]
    assert set(streams) == {"raised", "split"} and streams.count("raised") == 1


def a_gap_is_recorded_if_the_previous_worker_never_finished_a_record(start_node, tmp_path):
    node = start_node("--groups=1", "--stream=orders:1")
    with Endpoint() as endpoint, Triggers(node.api, "orders", tmp_path) as triggers:
        options = endpoint.option, "--worker=only", "--lease-time=3600"
        triggers.put("unfinished")
        worker = triggers.start(*options)
        worker.logged("the handler is unavailable")
        worker.process.kill()
        node.stop()
        node.environment = shifted_clock(tmp_path, 25)
        triggers.commands = Commands(node.restart().api)
        confirm_clock(node.api, node.environment)
        worker.wait(lambda: not triggers.commands.output("tail", "orders", "--from=start", "--exit-at-end"))
        triggers.commands.output("stream", "retention", "orders", "48h")
        triggers.put("fresh")
        worker = triggers.start(*options)
        assert endpoint.next().respond() == ["fresh"]
        assert "RecordsMayHaveExpired" in worker.stdout.read_text()


@contextmanager
def _unavailable(api, shards, calls):
    """A gRPC proxy that acts as a node without a quorum for `shards`: their reads fail, and their leases are silent.

    It appends the name and the context of each call to `calls`.
    """

    class Forward(grpc.GenericRpcHandler):
        def service(self, details):
            def forward(request, context):
                calls.append((details.method.rpartition("/")[2], context))
                if details.method.endswith("/GetShardIterator") and any(shard.encode() in request for shard in shards):
                    context.abort(grpc.StatusCode.UNAVAILABLE, "no leader")
                call = channel.unary_stream(details.method)(request, metadata=details.invocation_metadata)
                context.send_initial_metadata(call.initial_metadata())
                yield from (message for message in call if b"unread" not in message)

            return grpc.unary_stream_rpc_method_handler(forward)

    with grpc.insecure_channel(api.removeprefix("http://"), [("grpc.enable_http_proxy", 0)]) as channel:
        server = grpc.server(ThreadPoolExecutor(8), [Forward()], options=[("grpc.http2.max_ping_strikes", 0)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield f"http://127.0.0.1:{port}"
        finally:
            server.stop(None)


def an_unavailable_shard_has_a_gap_and_an_idle_one_has_none(start_node, tmp_path):
    node, jump, calls = start_node("--groups=1"), tmp_path / "jump", []
    stream, (checkpointed, unstarted, idle) = Stream(node.api).create(3), map(shard_id, range(3))

    def put(shard, data):
        key = str(hash_keys(stream.shards()[shard])[0])
        return stream.call("put_record", PartitionKey="k", ExplicitHashKey=key, Data=data)["SequenceNumber"]

    read = put(0, b"read")
    Commands(node.api).output("consume", stream.name, "--group=app", "--count=1")
    put(0, b"unread")
    put(1, b"unread")
    node.stop()
    node.environment = shifted_clock(tmp_path, 24 - 10 / 60)
    with (
        _unavailable(node.restart().api, [checkpointed, unstarted], calls) as api,
        Endpoint() as endpoint,
        Triggers(api, stream.name, tmp_path) as triggers,
    ):
        triggers.commands.environment |= node.environment | {"CLOCK_JUMP_FILE": str(jump)}
        worker = triggers.start(endpoint.option, "--lease-time=3600", "--log-filter=info,anabranch_trigger=debug")

        # A shard's timer starts when its first check has looked up the retention. An earlier jump would not move it.
        def has_timers():
            since_joining = dropwhile(lambda call: call[0] != "Consume", calls)
            lookups = [context.is_active() for name, context in since_joining if name == "DescribeStreamSummary"]
            return lookups and not any(lookups) and worker.metric("shards") == 3

        worker.wait(lambda: worker.metric("shards") == 3)
        worker.wait(has_timers)
        jump.touch()
        # The records reach their retention between these two checks. Only the worker's clock jumps, so after 20
        # minutes it would miss a heartbeat and join again.
        for checks, minutes in enumerate([5, 15], 1):
            os.truncate(jump, minutes * 60)
            line = f'has no unread records shard="{idle}"'
            worker.wait(lambda checks=checks, line=line: worker.stderr.read_text().count(line) == checks)
        worker.wait(lambda: worker.metric("retention_gaps_total") >= 2)
        worker.stop()
    gaps = [json.loads(line)["KinesisBatchInfo"] for line in worker.stdout.read_text().splitlines()[1:]]
    assert {gap["shardId"]: gap["afterSequenceNumber"] for gap in gaps} == {checkpointed: read, unstarted: None}
    assert worker.stderr.read_text().count("processing a shard") == 3


def an_unavailable_shard_has_no_gap_within_a_longer_retention(start_node, tmp_path):
    node = start_node("--groups=1", "--stream=orders:1")
    run = Commands(node.api).output
    run("stream", "retention", "orders", "48h")
    run("put", "orders", "--key=k", stdin=b"read\nunread")
    run("consume", "orders", "--group=app", "--count=1")
    node.stop()
    node.environment, jump = shifted_clock(tmp_path, 25), tmp_path / "jump"
    with (
        _unavailable(node.restart().api, [shard_id(0)], []) as api,
        Endpoint() as endpoint,
        Triggers(api, "orders", tmp_path) as triggers,
    ):
        triggers.commands.environment |= node.environment | {"CLOCK_JUMP_FILE": str(jump)}
        worker = triggers.start(endpoint.option, "--lease-time=3600")

        def has_checked_twice():
            checks = worker.stderr.read_text().count("cannot check whether")
            with jump.open("ab") as file:
                file.write(bytes(2 * checks))
            return checks > 1

        worker.wait(has_checked_twice)
        worker.stop()
    assert "RecordsMayHaveExpired" not in worker.stdout.read_text()
