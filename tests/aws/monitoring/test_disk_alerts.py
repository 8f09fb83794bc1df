"""The alerts about disk space, on the samples of a server with a disk of its own."""

import os

import clients
import disks
import pytest
import servers
from botocore.exceptions import ClientError
from cluster import Cluster, free_address, wait_until
from mirroring import Stream
from places import Place
from recording import STEP_MINUTES, Recording
from skipped_time import SkippedTime

DAY_MINUTES = 24 * 60
FREE = "anabranch_disk_free_for_puts_bytes"


class _Server:
    """Unlike a development node, it keeps 5% of its disk free."""

    def __init__(self, disk: disks.Disk, cluster: Cluster, time: SkippedTime) -> None:
        self.disk = disk
        self.time = time
        [self.node] = servers.of_one_list(cluster, {1: (free_address(), free_address(), [])}).values()
        environment = time.environment | {"ANABRANCH_SERVER_DATA_DIR": str(disk.data)}
        self.node.place = Place("a", disk.data, environment=environment)
        servers.start(cluster, [self.node])
        Stream(self.node.api).create(1).write(1)
        self.size = os.statvfs(disk.folder).f_blocks * os.statvfs(disk.folder).f_frsize

    def fill(self, share: float) -> None:
        with self.disk.filler.open("ab") as filler:
            os.posix_fallocate(filler.fileno(), filler.tell(), int(share * self.size))

    def leave(self, share: float) -> None:
        self.fill(self.disk.available_bytes() / self.size - share)
        wait_until(lambda: self.node.metric(FREE) < share * self.size, "a new measurement")

    def accepts_puts(self) -> bool:
        try:
            clients.kinesis(self.node.api).put_record(StreamName="orders", PartitionKey="key", Data=b"x")
        except ClientError as error:
            assert "disk is nearly full" in str(error)
            return False
        return True


@pytest.fixture
def server(monkeypatch, tmp_path):
    if lacking := disks.lacking(tmp_path):
        pytest.skip(f"no disk can be made here: {lacking}")
    time = SkippedTime(tmp_path, monkeypatch)
    time.syncs.lie()
    cluster = Cluster(tmp_path / "cluster", groups=1)
    # On a smaller disk, the reserve for flushes would exceed 5%.
    with disks.Disk(tmp_path, mib=32 << 10) as disk:
        try:
            yield _Server(disk, cluster, time)
        finally:
            cluster.end()


def a_disk_that_fills_by_a_tenth_a_day_is_reported_a_day_before_puts_stop(server):
    server.leave(0.17)
    recording = Recording(server.time, [server.node])
    while server.accepts_puts():
        assert recording.minute < 2 * DAY_MINUTES
        recording.run(12, lambda: server.fill(0.1 * STEP_MINUTES / DAY_MINUTES))
    stopped = recording.minute
    recording.run(20, server.accepts_puts)

    alerts = recording.alerts()
    warning_minutes = {alert.name: stopped - alert.first_minute for alert in alerts}
    assert DAY_MINUTES <= warning_minutes["AnabranchDiskSpaceLow"] < DAY_MINUTES + 90
    assert 5 * 60 <= warning_minutes["AnabranchDiskFillingUp"] < 6 * 60 + 30
    assert "AnabranchDiskFull" in warning_minutes
    assert [alert.labels["stream"] for alert in alerts if alert.name == "AnabranchStreamPutsFailing"] == ["orders"]
    assert server.disk.available_bytes() > 0.04 * server.size
    assert server.node.metric(FREE) == 0


@pytest.mark.parametrize(("available", "expected"), [(0.14, ["AnabranchDiskSpaceLow"]), (0.2, [])])
def a_disk_that_does_not_fill_is_reported_only_if_little_is_left_for_puts(server, available, expected):
    server.leave(available)
    recording = Recording(server.time, [server.node])
    recording.run(60)
    assert [alert.name for alert in recording.alerts()] == expected
