"""Stores each input line `KEY DATA` once: `python producer.py ADDRESS,... STREAM`. See docs/guides/grpc.md."""

import base64
import itertools
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import grpc
from anabranch.v1 import records_pb2 as pb
from anabranch.v1 import records_pb2_grpc as rpc

BATCH_RECORDS_MAX = 5_000
# A record that is resent after the deduplication window would be stored again.
RETRY_SECONDS = 90
RETRIED_STATUSES = {"UNAVAILABLE", "INTERNAL", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED"}
RETRIED_CODES = {
    "BlockedByEarlierFailure",
    "InternalFailure",
    "KMSThrottlingException",
    "ProvisionedThroughputExceededException",
    "ServiceUnavailable",
}
OPTIONS = [
    # Without keepalive, a call to a frozen node never ends.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
]


def connect(address: str) -> grpc.Channel:
    if not address.startswith("https://"):
        return grpc.insecure_channel(address.removeprefix("http://"), OPTIONS)
    keys = f"{os.environ['AWS_ACCESS_KEY_ID']}:{os.environ['AWS_SECRET_ACCESS_KEY']}"
    metadata = [("authorization", "Basic " + base64.b64encode(keys.encode()).decode())]
    if token := os.environ.get("AWS_SESSION_TOKEN"):
        metadata.append(("x-amz-security-token", token))
    bundle = os.environ.get("AWS_CA_BUNDLE")
    credentials = grpc.composite_channel_credentials(
        grpc.ssl_channel_credentials(Path(bundle).read_bytes() if bundle else None),
        grpc.metadata_call_credentials(lambda _context, respond: respond(metadata, None)),
    )
    return grpc.secure_channel(address.removeprefix("https://"), credentials, OPTIONS)


def describe(error: grpc.RpcError) -> str:
    code = dict(error.trailing_metadata() or ()).get("anabranch-error-code", error.code().name)
    return f"{code}: {error.details()}"


class Producer:
    def __init__(self, addresses: list[str], stream: str) -> None:
        self.addresses = itertools.cycle(addresses)
        self.address = next(self.addresses)
        self.channel = connect(self.address)
        self.open = pb.ProduceOpen(stream={"name": stream}, writer_id=os.urandom(16), unique_numbers=True)

    def store(self, pending: dict[int, bytes]) -> None:
        """Returns once all these numbered lines are stored, or exits."""
        deadline = time.monotonic() + RETRY_SECONDS
        while True:
            cause = self.attempt(pending)
            if not pending:
                return
            if time.monotonic() > deadline:
                sys.exit(f"line {min(pending)} is not acknowledged after {RETRY_SECONDS} s: {cause}")
            print(f"sending again: {self.address}: {cause}", file=sys.stderr)
            time.sleep(1)
            self.channel.close()
            self.address = next(self.addresses)
            self.channel = connect(self.address)

    def attempt(self, pending: dict[int, bytes]) -> str:
        """Removes the stored lines from `pending`, and returns why the others failed."""
        batch = pb.ProduceBatch(batch=1, settled_below=min(pending))
        for number, line in pending.items():
            key, _, data = line.partition(b" ")
            batch.records.add(number=number, entry={"partition_key": key.decode(), "data": data})
        # A new call has credits for one batch, and no blocked keys.
        requests = [pb.ProduceRequest(open=self.open), pb.ProduceRequest(batch=batch)]
        cause = ""
        try:
            for response in rpc.RecordsStub(self.channel).Produce(iter(requests)):
                self.open.stream_uid = response.stream_uid or self.open.stream_uid
                for stored in response.stored:
                    del pending[stored.number]
                for failed in response.failed:
                    message = f"line {failed.number}: {failed.error.code}: {failed.error.message}"
                    if failed.error.code not in RETRIED_CODES:
                        sys.exit(f"{message} (later lines of its batch may be stored)")
                    cause = cause or message
        except grpc.RpcError as error:
            cause = describe(error)
            if error.code().name not in RETRIED_STATUSES:
                sys.exit(cause)
        return cause


def batches() -> Iterator[list[bytes]]:
    """Yields the input lines that have arrived, without waiting for a full batch."""
    partial = b""
    while chunk := os.read(sys.stdin.fileno(), 1 << 20):
        *lines, partial = (partial + chunk).split(b"\n")
        for start in range(0, len(lines), BATCH_RECORDS_MAX):
            yield lines[start : start + BATCH_RECORDS_MAX]
    if partial:
        yield [partial]


def main(addresses: str, stream: str) -> None:
    producer = Producer(addresses.split(","), stream)
    count = 0
    for lines in batches():
        producer.store(dict(enumerate(lines, start=count + 1)))
        count += len(lines)
    print("records stored:", count)


if __name__ == "__main__":
    main(*sys.argv[1:])
