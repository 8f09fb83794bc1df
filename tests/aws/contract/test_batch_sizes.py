"""The server's part of the contract: the size of a Consume call's batches."""

import grpc_stubs
from cluster import PATIENCE_SECONDS
from worker_group import GROUP


def _consume(stream, cleanup, metadata=(), **fields):
    """Yields the sizes of the batches of a reader that stores no checkpoint."""
    stub = grpc_stubs.consumer_groups(stream.api)
    request = grpc_stubs.pb.ConsumeRequest(group={"stream": {"name": stream.name}, "name": GROUP}, **fields)
    call = stub.Consume(request, metadata=metadata, timeout=PATIENCE_SECONDS)
    cleanup.callback(call.cancel)
    for event in call:
        if event.HasField("heartbeat"):
            stub.Renew(grpc_stubs.pb.RenewRequest(worker=event.heartbeat.worker))
        elif event.HasField("records"):
            yield len(event.records.records)


def _take(batches, count):
    sizes = []
    while sum(sizes) < count:
        sizes.append(next(batches))
    assert sum(sizes) == count
    return sizes


def batches_start_small_after_each_grant_and_grow_without_checkpoints(new_stream, cleanup):
    stream = new_stream()
    stream.fill(3000)
    for _ in range(2):
        sizes = _take(_consume(stream, cleanup, worker_name="same"), 3000)
        assert sizes[0] == 25
        assert len(sizes) < 20


def max_records_bounds_the_batches_of_a_backlog_and_at_the_tip(new_stream, cleanup):
    stream = new_stream()
    stream.fill(200)
    batches = _consume(stream, cleanup, max_records=70)
    assert _take(batches, 200) == [70, 70, 60]
    stream.kinesis.put_records(StreamName=stream.name, Records=[{"PartitionKey": "k", "Data": "x"}] * 200)
    assert _take(batches, 200) == [70, 70, 60]


def the_rust_client_gets_whole_batches_from_the_start(new_stream, cleanup):
    stream = new_stream()
    stream.fill(1000)
    assert next(_consume(stream, cleanup, metadata=[("anabranch-report-start", "1")])) == 1000
