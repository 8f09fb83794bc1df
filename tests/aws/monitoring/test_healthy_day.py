"""All shipped rules, on the samples of three healthy nodes over a day of skipped time."""

import contextlib

import clients
import disks
import pytest
import reading
from cluster import Cluster
from data_commands import Commands
from mirroring import Stream
from places import Place
from recording import Recording
from skipped_time import SkippedTime

HOUR_MINUTES = 60
# A step takes about a second, so only the hours in which something happens have short ones.
QUIET_STEP_MINUTES = 60
RECORDS_PER_STEP = 4
ELECTION_GAUGES = ("anabranch_cluster_groups_without_leader", "anabranch_cluster_groups_stalled")
LINK_GAUGES = (
    "anabranch_cluster_nodes_down",
    "anabranch_cluster_paths_broken",
    "anabranch_cluster_groups_under_replicated",
    "anabranch_peer_round_trip_seconds",
)
# The first two belong to a restart. A skip or a busy machine can lengthen a sync, which is simulated here.
MAY_BE_PENDING = {"AnabranchNodeDown", "AnabranchGroupUnderReplicated", "AnabranchDiskSlow"}


def _has_recovered(samples: dict[str, float]) -> bool:
    """A skip cuts the links between the nodes for a moment. A scrape in that moment would stand for a whole step."""
    all_run = all(value for series, value in samples.items() if series.startswith("up{"))
    gauges = ELECTION_GAUGES + (LINK_GAUGES if all_run else ())
    # The counts must be zero, and the round trips below 200 ms.
    return all(value < 0.2 for series, value in samples.items() if series.startswith(gauges))


class _Poller:
    """Reads every shard of a stream from its start, and each child after its parent."""

    def __init__(self, stream: Stream, limit: int) -> None:
        self.stream = stream
        self.limit = limit
        self.last_numbers: dict[str, str] = {}
        self.ended: set[str | None] = {None}
        self.count = 0
        self.lags_millis: list[int] = []

    def poll(self) -> None:
        for shard in self.stream.shards():
            if shard["ShardId"] not in self.ended and shard.get("ParentShardId") in self.ended:
                self.read(shard["ShardId"])

    def read(self, shard: str) -> None:
        # An iterator would expire during a skip.
        last = self.last_numbers.get(shard)
        start = {"kind": "AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": last} if last else {}
        iterator = reading.iterator(self.stream.client, self.stream.name, shard, **start)
        response = self.stream.client.get_records(ShardIterator=iterator, Limit=self.limit)

        self.count += len(response["Records"])
        self.lags_millis.append(response["MillisBehindLatest"])
        if response["Records"]:
            self.last_numbers[shard] = response["Records"][-1]["SequenceNumber"]
        if not response.get("NextShardIterator"):
            self.ended.add(shard)


class _Day:
    def __init__(self, cluster: Cluster, time: SkippedTime) -> None:
        self.cluster = cluster
        first, second, _ = cluster.apis()
        self.commands = Commands(first, **time.environment)
        self.orders = Stream(first).create(1)
        self.events = Stream(second, "events").create(1)
        self.pollers = [_Poller(self.orders, limit=1000)]
        self.recording = Recording(time, cluster.running(), _has_recovered)

    def work(self) -> None:
        for stream in (self.orders, self.events):
            stream.write(1, RECORDS_PER_STEP, aggregates=False)
        for poller in self.pollers:
            poller.poll()

    def run_quietly_until(self, hour: int) -> None:
        self.recording.run(hour * HOUR_MINUTES - self.recording.minute, self.work, QUIET_STEP_MINUTES)

    def restart_each_node(self) -> None:
        for member in self.cluster.running():
            member.stop()
            self.recording.run(1, step=1)
            member.start()
            self.cluster.wait_settled()
            self.recording.run(4, self.work, step=2)


@pytest.fixture
def own_disks(tmp_path):
    """The machine's own disk may be nearly full, or may fill during the test."""
    if lacking := disks.lacking(tmp_path):
        pytest.skip(f"no disk can be made here: {lacking}")
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(disks.Disk(tmp_path / name)) for name in "abc"]


@pytest.mark.alone
def a_healthy_cluster_raises_no_alert_in_a_day(monkeypatch, own_disks, make_cluster, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    time.syncs.lie()
    places = [Place(disk.folder.parent.name, disk.data, environment=time.environment) for disk in own_disks]
    cluster = make_cluster().start_at(places, "idle:1")
    clients.kinesis(cluster.apis()[0]).put_record(StreamName="idle", PartitionKey="key", Data=b"once")
    day = _Day(cluster, time)
    day.commands.output("consume", "idle", "--group", "done", "--from", "start", "--count", 1)
    day.commands.output("backup", "create", tmp_path / "backups")

    day.run_quietly_until(4)
    day.orders.split(0)
    day.recording.run(24, day.work)

    day.run_quietly_until(15)
    # It starts more than half of the retention period behind.
    replay = _Poller(day.events, limit=3 * RECORDS_PER_STEP)
    day.pollers.append(replay)
    day.recording.run(HOUR_MINUTES, day.work)
    assert replay.lags_millis[0] > 12 * 3600_000 and replay.lags_millis[-1] == 0

    day.run_quietly_until(20)
    restarted = time.now().timestamp()
    day.restart_each_node()
    day.recording.run(20, day.work)
    assert all(member.metric("process_start_time_seconds") > restarted for member in cluster.running())
    day.run_quietly_until(24)
    time.apply_to_all_processes()

    alerts = day.recording.alerts()
    assert not alerts, "\n".join(map(str, alerts))
    # A rate lasts for only five minutes of a long step, so its alert could not fire. It would be pending, though.
    pending = day.recording.query(f"count by (alertname) (count_over_time(ALERTS[{day.recording.minute}m]))")
    assert {labels["alertname"] for labels, _ in pending} <= MAY_BE_PENDING
    assert [poller.count for poller in day.pollers] == [sum(map(len, day.events.written.values()))] * 2
