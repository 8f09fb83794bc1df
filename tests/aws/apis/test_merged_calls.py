"""A busy gateway merges large PutRecords calls. Each call keeps its own results and its identity for retries."""

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import clients
import pytest
import reading
from cluster import wait_until
from places import Place

STREAM = "orders"
SHARDS = 64
WRITERS = 8
RECORDS_PER_CALL = 120
MERGED_PUTS_PER_PHASE = 10
ENVIRONMENT = {
    "ANABRANCH_LOG_FILTER": "info,openraft=error,anabranch_gateway::records::merging=debug",
    # A gateway with more cores needs more writers before a call waits.
    "TOKIO_WORKER_THREADS": "2",
}


def _twice_sending_client(api):
    """It repeats each call, as if the first response were lost."""
    client = clients.kinesis(api, attempts=10)
    client.meta.events.register_first("needs-retry.kinesis", lambda attempts, **_: 0 if attempts == 1 else None)
    return client


def _write(client, writer, stop):
    """Returns the result of each record, by its data."""
    results = {}
    while not stop.is_set():
        keys = [f"{writer}-{len(results) + nth}" for nth in range(RECORDS_PER_CALL)]
        records = [{"PartitionKey": key, "Data": key.encode()} for key in keys]
        response = client.put_records(StreamName=STREAM, Records=records)
        assert response["ResponseMetadata"]["RetryAttempts"] >= 1
        results.update(zip(map(str.encode, keys), response["Records"], strict=True))
    return results


@pytest.mark.slow
def merged_calls_and_their_retries_store_each_record_once_through_a_reshard_and_a_failover(make_cluster):
    cluster = make_cluster()
    places = [Place(name, cluster.directory / name, environment=ENVIRONMENT) for name in "abc"]
    cluster.start_at(places, f"{STREAM}:{SHARDS}", "--no-limits")
    victim = cluster.leader(next(iter(cluster.shard_groups(STREAM).values())))
    api = next(member.api for member in cluster.running() if member is not victim)
    client = clients.kinesis(api, attempts=10)

    def merged_puts():
        assert not any(writer.done() and writer.result() for writer in writers)
        return Path(cluster.log.name).read_text().count("calls were merged into one put")

    def wait_for_merged_puts():
        wanted = merged_puts() + MERGED_PUTS_PER_PHASE
        wait_until(lambda: merged_puts() >= wanted, "merged puts")

    def is_active():
        return client.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamStatus"] == "ACTIVE"

    stop = threading.Event()
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(_write, _twice_sending_client(api), nth, stop) for nth in range(WRITERS)]
        try:
            wait_for_merged_puts()

            client.update_shard_count(StreamName=STREAM, TargetShardCount=SHARDS // 2, ScalingType="UNIFORM_SCALING")
            wait_until(is_active, "the end of the reshard")
            wait_for_merged_puts()

            victim.kill()
            wait_for_merged_puts()
        finally:
            stop.set()
    victim.start()
    cluster.wait_settled()

    results = [pair for writer in writers for pair in writer.result().items()]
    assert [result for _, result in results if "ErrorCode" in result] == []
    acknowledged = [(data, result["ShardId"], result["SequenceNumber"]) for data, result in results]
    shards = reading.stream_to_tip(client, STREAM).items()
    stored = [(record["Data"], shard, record["SequenceNumber"]) for shard, records in shards for record in records]
    assert sorted(stored) == sorted(acknowledged)
