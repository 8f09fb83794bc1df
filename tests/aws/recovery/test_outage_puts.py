"""PutRecords during an outage, for a shipper that retries failed calls but ignores failed records."""

import os
import signal
import uuid
from concurrent.futures import ThreadPoolExecutor

import clients
import pytest
from botocore.exceptions import ClientError
from lost_responses import stored

STREAM = "logs"
# Together they exceed what a gateway sends to stalled groups, so it takes the later ones for an overload.
CALLS = 16
RECORDS_PER_CALL = 40
RECORD_BYTES = 8000
RETRIED_BY_SDKS = {"InternalFailure", "ServiceUnavailable", "ProvisionedThroughputExceededException"}


class Call:
    """One call of an SDK. All of its attempts have the same invocation id."""

    def __init__(self, api):
        self.records = [{"PartitionKey": str(n), "Data": os.urandom(RECORD_BYTES)} for n in range(RECORDS_PER_CALL)]
        self.client = clients.kinesis(api)
        identity = str(uuid.uuid4())

        def set_id(request, **_):
            request.headers["amz-sdk-invocation-id"] = identity

        self.client.meta.events.register("before-send.kinesis.*", set_id)

    def attempt(self):
        return self.client.put_records(StreamName=STREAM, Records=self.records)


def _error_code(call):
    with pytest.raises(ClientError) as failure:
        call.attempt()
    return failure.value.response["Error"]["Code"]


def a_call_without_an_acknowledged_record_fails_and_its_retry_is_stored_once(start_cluster):
    cluster = start_cluster("--no-limits", "--stream", f"{STREAM}:2")
    survivor = cluster.leader(min(cluster.shard_groups(STREAM).values()))
    paused = [member for member in cluster.running() if member is not survivor]
    calls = [Call(survivor.api) for _ in range(CALLS)]

    try:
        for member in paused:
            member.signal(signal.SIGSTOP)
        with ThreadPoolExecutor(CALLS) as pool:
            codes = set(pool.map(_error_code, calls))
    finally:
        for member in paused:
            member.signal(signal.SIGCONT)
    assert "InternalFailure" in codes and codes <= RETRIED_BY_SDKS, codes

    cluster.wait_settled()
    acknowledged = []
    for call in calls:
        results = zip(call.attempt()["Records"], call.records, strict=True)
        acknowledged += [(result["SequenceNumber"], record["Data"]) for result, record in results]
    assert sorted(stored(survivor.api, STREAM)) == sorted(acknowledged)
