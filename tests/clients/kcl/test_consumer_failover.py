"""KCL 3 and a consumer group read one stream on three nodes, through a reshard and the loss of workers and a node."""

import sys

import clients
import grpc_stubs
from applications import KCL, Application, by_key, java
from balancer import Balancer
from cluster import wait_until
from grpc_stubs import consumer_groups, pb
from load import KEYS_PER_WRITER, Load

STREAM = "orders"
SHARD_0 = "shardId-000000000000"


def _group(name):
    return pb.GroupRef(stream={"name": STREAM}, name=name)


def _describe(application):
    request = pb.DescribeConsumerGroupRequest(group=_group(application.name), kcl=application.name == "kcl")
    return consumer_groups(application.endpoint).DescribeConsumerGroup(request, timeout=clients.CALL_SECONDS_MAX)


def _start_workers(kcl, native, name):
    example = grpc_stubs.ROOT / "examples/grpc-consumer/consumer.py"
    address = native.endpoint.removeprefix("http://")
    kcl.start(java(KCL.folder(), "Consumer", STREAM, kcl.name, name))
    native.start([sys.executable, example, address, STREAM, native.name, name], PYTHONPATH=grpc_stubs.FOLDER)


def _acknowledged(load):
    entries = [entry for written in load.written for _, entry in list(written.acknowledged)]
    return [f"{entry['PartitionKey']} {entry['Data'].decode()}" for entry in entries]


def _catch_up(load, *applications):
    """Waits for new records, and then until each application has processed all that are acknowledged."""
    before = load.acknowledged()
    wait_until(lambda: load.acknowledged() > before + 100, "more acknowledged records")
    lines = _acknowledged(load)
    for application in applications:
        application.wait_for_lines(lines)


def kcl_3_and_a_consumer_group_process_every_record_in_order_through_a_split_and_kills(start_cluster, tmp_path):
    KCL.build()
    cluster = start_cluster("--stream", f"{STREAM}:2")
    coordination = cluster.coordination
    # The workers connect to the node that will be killed.
    leader = cluster.leader(coordination)
    with (
        Balancer(sorted(cluster.apis(), key=lambda api: api != leader.api)) as balancer,
        Application("kcl", balancer.endpoint, tmp_path) as kcl,
        Application("native", balancer.endpoint, tmp_path) as native,
    ):
        # A batch has each key once, so a partly failed batch cannot reorder a key's records.
        with Load(cluster, STREAM, writers=2, batch=KEYS_PER_WRITER, record_bytes=20, calls_per_second=10) as load:
            # Two KCL 3 workers must not create an application at the same time.
            _start_workers(kcl, native, "first")
            _catch_up(load, kcl, native)
            _start_workers(kcl, native, "second")
            native.wait_for(
                lambda: {shard.owner for shard in _describe(native).shards} == {"first", "second"}, "balance"
            )
            assert "first" in _describe(kcl).workers

            kinesis = clients.kinesis(leader.api, attempts=10)
            kinesis.split_shard(StreamName=STREAM, ShardToSplit=SHARD_0, NewStartingHashKey=str(2**126))
            for application in (kcl, native):
                application.kill(application.processes[0])
            _catch_up(load, kcl, native)

            leader = cluster.leader(coordination)
            leader.kill()
            _catch_up(load, kcl, native)

        lines = _acknowledged(load)
        last = {}
        for written in load.written:
            for put, _ in written.acknowledged:
                last[put["ShardId"]] = max(int(put["SequenceNumber"]), last.get(put["ShardId"], 0))
        del last[SHARD_0]
        assert len(last) == 3
        for application in (kcl, native):
            _verify(application, lines, last)
    leader.start()


def _verify(application, lines, last):
    """`last` has the last acknowledged sequence number of each open shard."""
    application.wait_for_lines(lines)
    # The output can also have attempts whose response was lost.
    acknowledged = set(lines)
    assert by_key(line for line in application.lines() if line in acknowledged) == by_key(lines)

    def progress():
        shards = _describe(application).shards
        return {shard.shard_id: (shard.owner, int(shard.checkpoint.sequence_number or 0)) for shard in shards}

    expected = {shard: ("second", number) for shard, number in last.items()}
    application.wait_for(lambda: progress() == expected, f"the owners and checkpoints {expected}")
