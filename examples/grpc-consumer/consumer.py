"""A worker of a consumer group: `python consumer.py ADDRESS,... STREAM GROUP WORKER`. See docs/guides/grpc.md."""

import base64
import contextlib
import itertools
import os
import sys
import time
from pathlib import Path

import grpc
from anabranch.v1 import consumer_groups_pb2 as pb
from anabranch.v1 import consumer_groups_pb2_grpc as rpc

RETRIED_STATUSES = {"ABORTED", "UNAVAILABLE", "INTERNAL", "DEADLINE_EXCEEDED"}
OPTIONS = [
    # A record can have 10 MiB, which is more than gRPC's default limit.
    ("grpc.max_receive_message_length", 16 << 20),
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


def handle(groups: rpc.ConsumerGroupsStub, event: pb.ConsumeResponse, released: set[int]) -> None:
    def release(lease: pb.Lease, how: int) -> None:
        if lease.epoch not in released:
            groups.Checkpoint(pb.CheckpointRequest(lease=lease, release=how))
            released.add(lease.epoch)

    match event.WhichOneof("event"):
        case "heartbeat":
            groups.Renew(pb.RenewRequest(worker=event.heartbeat.worker))
        case "records" if event.records.lease.epoch not in released:
            for record in event.records.records:
                print(record.partition_key, record.data.decode(errors="replace"), flush=True)
            last = pb.RecordPosition(sequence_number=event.records.records[-1].sequence_number)
            if groups.Checkpoint(pb.CheckpointRequest(lease=event.records.lease, position=last)).revoked:
                release(event.records.lease, pb.RELEASE_HAND_OVER)
        case "revoked":
            release(event.revoked, pb.RELEASE_HAND_OVER)
        case "shard_ended":
            release(event.shard_ended, pb.RELEASE_FINISH)
        case "unreadable":
            print(event.unreadable.error.message, file=sys.stderr)


def main(addresses: str, stream: str, group: str, worker: str) -> None:
    request = pb.ConsumeRequest(group={"stream": {"name": stream}, "name": group}, worker_name=worker)
    for address in itertools.cycle(addresses.split(",")):
        with connect(address) as channel:
            groups = rpc.ConsumerGroupsStub(channel)
            released: set[int] = set()
            try:
                for event in groups.Consume(request):
                    handle(groups, event, released)
            except grpc.RpcError as error:
                if error.code().name not in RETRIED_STATUSES:
                    sys.exit(describe(error))
                print(f"joining again: {address}: {describe(error)}", file=sys.stderr)
        time.sleep(1)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
