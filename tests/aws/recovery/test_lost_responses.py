"""boto3 and `put` store each record once, although responses are lost during leader kills, splits and merges (I13)."""

import contextlib
import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import clients
import pytest
from data_commands import SECONDS_MAX, Commands, is_in_order_per_key, numbered
from lost_responses import STREAM, LossyProxy, check_stored_once, lose_responses_during_faults, stored

BATCH = 20
# Paces the writers. Nothing depends on it.
INTERVAL_SECONDS = 0.05


@pytest.fixture
def cluster(start_cluster):
    return start_cluster("--no-limits", "--stream", f"{STREAM}:2")


@pytest.fixture
def proxy(cluster):
    with contextlib.closing(LossyProxy(cluster.apis)) as proxy:
        yield proxy


def _during_faults(cluster, proxy, write):
    """Runs `write` until the faults are over, and returns its result."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write, stop)
        try:
            lose_responses_during_faults(cluster, proxy)
        finally:
            stop.set()
        return writing.result()


def boto3_stores_each_record_once_and_gets_its_sequence_number(cluster, proxy):
    kinesis = clients.kinesis(proxy.endpoint, attempts=10)

    def write(stop):
        acknowledged = []
        while not stop.wait(INTERVAL_SECONDS):
            numbers = range(len(acknowledged), len(acknowledged) + BATCH)
            one, *many = [{"PartitionKey": f"key-{n % 40}", "Data": numbered([n])} for n in numbers]
            acknowledged.append(kinesis.put_record(StreamName=STREAM, **one)["SequenceNumber"])
            results = kinesis.put_records(StreamName=STREAM, Records=many)["Records"]
            acknowledged += [result.get("SequenceNumber") or result["ErrorCode"] for result in results]
        return acknowledged

    check_stored_once(cluster, _during_faults(cluster, proxy, write))


@pytest.mark.parametrize("aggregates", [False, True], ids=["plain", "aggregated"])
def put_stores_each_line_once_and_in_the_order_of_its_key(cluster, proxy, aggregates):
    with Commands(proxy.endpoint) as anabranch:
        put = anabranch.start("put", STREAM, "--key-field", "k", *["--aggregate"] * aggregates)

        def write(stop):
            numbers = itertools.count()
            while not stop.wait(INTERVAL_SECONDS):
                put.stdin.write(numbered(itertools.islice(numbers, BATCH)))
                put.stdin.flush()
            return next(numbers)

        count = _during_faults(cluster, proxy, write)
        _, errors = put.communicate(timeout=SECONDS_MAX)
        assert put.returncode == 0, errors

    if aggregates:
        lines = Commands(cluster.apis()[0]).output("tail", STREAM, "--from", "start", "--exit-at-end").splitlines()
    else:
        lines = [data for _, data in stored(cluster.apis()[0])]
    assert sorted(json.loads(line)["n"] for line in lines) == list(range(count))
    assert is_in_order_per_key(lines)
    assert sum(node.metric("anabranch_storage_records_deduplicated_total") for node in cluster.running()) > 0
