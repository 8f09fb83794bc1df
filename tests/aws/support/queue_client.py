"""One queue and its stream, through boto3. The counts come from gRPC, because AWS has no operation for them."""

import importlib
import re
from collections.abc import Iterable
from typing import Any

import clients
import grpc
from cluster import page, wait_until

# It generates the other two.
importlib.import_module("grpc_stubs")
pb = importlib.import_module("anabranch.v1.queue_records_pb2")
rpc = importlib.import_module("anabranch.v1.queue_records_pb2_grpc")
Records = list[dict[str, Any]]
# No deadline passes during a test, unless the test sets a shorter one.
VISIBILITY_SECONDS = 600


def numbers(records: Records) -> list[int]:
    return sorted(int(record["Data"]) for record in records)


class Queue:
    def __init__(self, api: str, stream: str = "jobs", shards: int = 0) -> None:
        """Creates only the stream, by default with the shards of a new on-demand stream."""
        self.connect(api)
        self.stream = stream
        on_demand = {"StreamModeDetails": {"StreamMode": "ON_DEMAND"}}
        self.kinesis.create_stream(StreamName=stream, **({"ShardCount": shards} if shards else on_demand))
        self.stream_arn = self.summary()["StreamARN"]
        if shards:
            self.kinesis.update_stream_mode(StreamARN=self.stream_arn, **on_demand)

    def connect(self, api: str) -> None:
        self.api = api
        self.kinesis = clients.kinesis(api, attempts=5)
        self.grpc = rpc.QueueRecordsStub(grpc.insecure_channel(api.removeprefix("http://")))

    def summary(self) -> Any:
        return self.kinesis.describe_stream_summary(StreamName=self.stream)["StreamDescriptionSummary"]

    def create(self, position: str = "LATEST", receives: int = 6, name: str = "", **start: Any) -> Queue:
        dead_letters = {"TargetType": "BUILT_IN", "MaxReceiveCount": receives} if receives else {"TargetType": "NONE"}
        self.name = name or f"{self.stream}-{position}"
        self.arn = self.kinesis.create_queue(
            QueueName=self.name,
            StreamConfigurationList=[{"StreamARN": self.stream_arn, "StartingPosition": {"Type": position, **start}}],
            QueueAttributes={"VisibilityTimeoutSeconds": VISIBILITY_SECONDS, "DeadLetterConfiguration": dead_letters},
        )["QueueDescription"]["QueueARN"]
        return self

    def reshard(self, shards: int) -> None:
        """Changes the account's settings, so it needs a node of the test's own."""
        self.kinesis.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})
        self.kinesis.update_stream_warm_throughput(StreamName=self.stream, WarmThroughputMiBps=shards)
        wait_until(lambda: self.summary()["OpenShardCount"] >= shards, "the reshard")

    def put(self, values: Iterable[int], **more: Any) -> Any:
        records = [{"PartitionKey": str(value), "Data": str(value), **more} for value in values]
        response = self.kinesis.put_records(StreamName=self.stream, Records=records)
        assert response["FailedRecordCount"] == 0, response
        return response["Records"]

    def receive(self, dead: bool = False, **more: Any) -> Records:
        call = self.kinesis.receive_dead_letter_queue_records if dead else self.kinesis.receive_queue_records
        return list(call(QueueARN=self.arn, **more)["QueueRecords"])

    def take(self, count: int, **more: Any) -> Records:
        """Receives until it has `count` records."""
        records: Records = []

        def has_all() -> bool:
            records.extend(self.receive(Limit=min(10, count - len(records)), **more))
            return len(records) == count

        wait_until(has_all, lambda: f"{count} records, and got {len(records)}")
        return records

    def settle(self, call: Any, records: Records, **more: Any) -> list[str]:
        """Passes the handles to `call`, and returns the error codes of those that failed."""
        entries, codes = [{"ReceiptHandle": record["ReceiptHandle"], **more} for record in records], []
        for batch in (entries[at : at + 10] for at in range(0, len(entries), 10)):
            response = call(QueueARN=self.arn, Entries=batch)
            handles = [result["ReceiptHandle"] for result in response["Successful"] + response["Failed"]]
            assert sorted(handles) == sorted(entry["ReceiptHandle"] for entry in batch)
            codes += [result["ErrorCode"] for result in response["Failed"]]
        return codes

    def acknowledge(self, records: Records) -> list[str]:
        return self.settle(self.kinesis.acknowledge_queue_records, records)

    def hide(self, records: Records, seconds: int) -> list[str]:
        return self.settle(self.kinesis.update_queue_records_visibility, records, VisibilityTimeoutSeconds=seconds)

    def metric(self, name: str, statistic: str = "sum") -> float:
        pattern = f'anabranch_queue_metric_{statistic}{{queue="{self.name}",.*,metric="{name}"}} (.*)'
        return sum(map(float, re.findall(pattern, page(self.api, "/metrics") or "")))

    def counts(self) -> tuple[int, int, int]:
        """The records that are visible, in flight and dead."""

        def complete() -> Any:
            counts = self.grpc.CountQueueRecords(pb.CountQueueRecordsRequest(queue_arn=self.arn))
            return None if counts.has_more_visible else counts

        counts = wait_until(complete, "a complete count")
        return counts.visible, counts.in_flight, counts.dead_letters
