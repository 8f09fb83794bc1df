"""A worker of a consumer group: `python consumer.py ADDRESS STREAM GROUP WORKER`. See docs/guides/consuming.md."""

import sys
import time

import grpc
from anabranch.v1 import consumer_groups_pb2 as pb
from anabranch.v1 import consumer_groups_pb2_grpc as rpc

RETRIED = (grpc.StatusCode.ABORTED, grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL)


def handle(groups: rpc.ConsumerGroupsStub, event: pb.ConsumeResponse) -> None:
    match event.WhichOneof("event"):
        case "heartbeat":
            groups.Renew(pb.RenewRequest(worker=event.heartbeat.worker))
        case "records":
            for record in event.records.records:
                print(record.partition_key, record.data.decode(errors="replace"), flush=True)
            last = pb.RecordPosition(sequence_number=event.records.records[-1].sequence_number)
            groups.Checkpoint(pb.CheckpointRequest(lease=event.records.lease, position=last))
        case "revoked":
            groups.Checkpoint(pb.CheckpointRequest(lease=event.revoked, release=pb.RELEASE_HAND_OVER))
        case "shard_ended":
            groups.Checkpoint(pb.CheckpointRequest(lease=event.shard_ended, release=pb.RELEASE_FINISH))


def main(address: str, stream: str, group: str, worker: str) -> None:
    # A record can have 10 MiB, which is more than gRPC's default limit.
    groups = rpc.ConsumerGroupsStub(grpc.insecure_channel(address, [("grpc.max_receive_message_length", 16 << 20)]))
    while True:
        events = groups.Consume(
            pb.ConsumeRequest(group={"stream": {"name": stream}, "name": group}, worker_name=worker)
        )
        try:
            for event in events:
                handle(groups, event)
        except grpc.RpcError as error:
            if error.code() not in RETRIED:
                sys.exit(error.details())
            print("joining again:", error.details(), file=sys.stderr)
            events.cancel()
            time.sleep(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
