"""A higher replica count is all that it takes to spread an existing stream."""

import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
import traffic
from release import wait

REPLICAS = 7
# The balancer counts a record as at least 1 KiB, and ignores a cluster below 2 MiB/s.
BULK_WRITERS = 2
BULK_PAUSE_SECONDS = 0.1
BULK_RECORDS = [{"PartitionKey": str(key), "Data": b"x"} for key in range(500)]
CALLS_PER_SAMPLE = 150


@contextmanager
def _bulk_load(access):
    """Yields the list of each call's count of failed records."""
    stopping = threading.Event()
    failed = []

    def write():
        with closing(traffic.default_client(*access)) as client:
            while not stopping.wait(BULK_PAUSE_SECONDS):
                failed.append(client.put_records(StreamName="bulk", Records=BULK_RECORDS)["FailedRecordCount"])

    with ThreadPoolExecutor(BULK_WRITERS) as pool:
        writers = [pool.submit(write) for _ in range(BULK_WRITERS)]
        try:
            yield failed
        finally:
            stopping.set()
            for writer in writers:
                writer.result()


def _bytes_led(release, pod):
    metrics = release.kubectl("get", "--raw", f"/api/v1/namespaces/{release.name}/pods/{pod}:4567/proxy/metrics")
    return sum(map(float, re.findall(r"^anabranch_storage_put_bytes_total\S* (\S+)$", metrics, re.MULTILINE)))


def _shares_of_writes(release, calls):
    """What each pod leads during the next calls, as a multiple of an even share."""
    pods = release.pods()
    before = [_bytes_led(release, pod) for pod in pods]
    enough = len(calls) + CALLS_PER_SAMPLE
    wait(lambda: len(calls) >= enough, lambda: "more puts")
    led = [_bytes_led(release, pod) - earlier for pod, earlier in zip(pods, before, strict=True)]
    shares = [round(each * len(led) / sum(led), 2) for each in led]
    print("shares of the writes:", shares, flush=True)
    return shares


@pytest.mark.parametrize("release", ["combined"], indirect=True)
def every_new_pod_leads_a_share_of_an_existing_stream(release):
    """The stream starts in six groups, so the seventh pod gets writes only through a split."""
    release.apply()
    access = release.access()
    client = traffic.default_client(*access)
    client.create_stream(StreamName="bulk", ShardCount=48)
    client.create_stream(StreamName="orders", ShardCount=12)
    shards = client.list_shards(StreamName="bulk")["Shards"]

    with _bulk_load(access) as failed, traffic.Writers(*access, "orders") as writers:
        release.apply(replicas=REPLICAS)
        release.wait_healthy()
        wait(lambda: all(0.4 < share <= 1.5 for share in _shares_of_writes(release, failed)), lambda: "even shares")
        assert not writers.take_errors()

    assert not any(failed)
    assert client.list_shards(StreamName="bulk")["Shards"] == shards
    writers.assert_stored(client)
    release.anabranch("group", "verify")
