"""Consumers on a disk that accepts no more puts."""

import os

import clients
import disks
import grpc
import grpc_stubs
import pytest
import servers
from botocore.exceptions import ClientError
from cluster import Cluster, free_address, wait_until
from disks import MIB
from grpc_signatures import signature
from grpc_stubs import pb
from lease_tables import LeaseTable
from mirroring import Stream
from places import Place

pytestmark = [pytest.mark.slow]

GROUP = pb.GroupRef(stream={"name": "orders"}, name="billing")
# Flushes of full memtables would need about 430 MiB.
MEMORY = {"ANABRANCH_SERVER_MEMORY_BUDGET_BYTES": "1GiB", "ANABRANCH_SERVER_MEMORY_MEMTABLE_BYTES": "256MiB"}


class _Server:
    """Unlike a development node, it keeps 5% of its disk free."""

    def __init__(self, disk, cluster):
        self.disk = disk
        [self.node] = servers.of_one_list(cluster, {1: (free_address(), free_address(), [])}).values()
        self.node.place = Place("a", disk.data, environment=MEMORY | {"ANABRANCH_SERVER_DATA_DIR": str(disk.data)})
        servers.start(cluster, [self.node])
        Stream(self.node.api).create(1).write(3)

    def leave(self, mib):
        self.disk.make_room()
        with self.disk.filler.open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, self.disk.available_bytes() - mib * MIB)

        def has_noticed():
            measured = self.node.metric("anabranch_disk_available_bytes")
            return self.node.metric("anabranch_disk_puts_refused") and measured == self.disk.available_bytes()

        wait_until(has_noticed, "a measurement of the full disk")

    def call(self, method, request):
        metadata = signature(self.node.api, f"/anabranch.v1.ConsumerGroups/{method}")
        return getattr(grpc_stubs.consumer_groups(self.node.api), method)(request, metadata=metadata, timeout=120)

    def join_and_checkpoint(self):
        events = self.call("Consume", pb.ConsumeRequest(group=GROUP, worker_name="worker"))
        batch = next(event.records for event in events if event.HasField("records"))
        assert not self.call("Checkpoint", pb.CheckpointRequest(lease=batch.lease)).revoked
        events.cancel()


@pytest.fixture
def server(disk_mib, tmp_path):
    if lacking := disks.lacking(tmp_path):
        pytest.skip(f"no disk can be made here: {lacking}")
    cluster = Cluster(tmp_path / "cluster", groups=1)
    with disks.Disk(tmp_path, mib=disk_mib) as disk:
        try:
            yield _Server(disk, cluster)
        finally:
            cluster.end()


@pytest.mark.parametrize(("disk_mib", "left_mib"), [(32 << 10, 1_000), (2 << 10, 200)], ids=["5%", "flush reserve"])
def groups_and_lease_tables_work_on_a_full_disk_until_flushes_need_the_rest(server, left_mib):
    server.leave(left_mib)
    with pytest.raises(ClientError, match="disk is nearly full"):
        clients.kinesis(server.node.api).put_record(StreamName="orders", PartitionKey="key", Data=b"x")

    server.join_and_checkpoint()
    leases = LeaseTable(server.node.api, "application").checkpoint("TRIM_HORIZON")

    server.leave(20)
    with pytest.raises(grpc.RpcError, match="disk is nearly full"):
        server.join_and_checkpoint()
    with pytest.raises(ClientError, match="disk is nearly full"):
        leases.checkpoint("LATEST")

    server.leave(left_mib)
    server.join_and_checkpoint()


@pytest.mark.parametrize("disk_mib", [2 << 10])
def lease_writes_of_more_than_the_free_space_reuse_the_segments_of_the_log(server):
    leases = LeaseTable(server.node.api, "application")
    server.leave(200)
    for number in range(1_000):
        leases.checkpoint(f"{number:0300000}")
    assert server.disk.available_bytes() > 100 * MIB
