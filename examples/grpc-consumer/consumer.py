"""A worker of a consumer group: `python consumer.py ADDRESS STREAM GROUP WORKER`. See docs/guides/consuming.md."""

import sys
import time

import grpc
from anabranch.v1 import consumer_groups_pb2 as pb
from anabranch.v1 import consumer_groups_pb2_grpc as rpc

RETRIED = (grpc.StatusCode.ABORTED, grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL)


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


def main(address: str, stream: str, group: str, worker: str) -> None:
    # A record can have 10 MiB, which is more than gRPC's default limit.
    groups = rpc.ConsumerGroupsStub(grpc.insecure_channel(address, [("grpc.max_receive_message_length", 16 << 20)]))
    released: set[int] = set()
    while True:
        events = groups.Consume(
            pb.ConsumeRequest(group={"stream": {"name": stream}, "name": group}, worker_name=worker)
        )
        try:
            for event in events:
                handle(groups, event, released)
        except grpc.RpcError as error:
            if error.code() not in RETRIED:
                sys.exit(error.details())
            print("joining again:", error.details(), file=sys.stderr)
            events.cancel()
            time.sleep(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
