"""The samples of a real node, whose readers stop, replay or keep up, and the shipped rules."""

import clients
import pytest
import reading
from channels import archive
from cluster import page
from data_commands import Commands
from lease_tables import FIRST_SHARD, LeaseTable
from queue_client import Queue
from recording import Recording
from skipped_time import MINUTE, SkippedTime

WARNING, PAGE = "AnabranchReaderLagging", "AnabranchReaderLosingRecords"
RETENTION_MINUTES = 120


class Site:
    """A node whose streams keep their records for two hours."""

    def __init__(self, time, node):
        self.time, self.node = time, node
        self.numbers = {}
        self.connect()

    def connect(self):
        self.kinesis = clients.kinesis(self.node.api, attempts=5)
        self.commands = Commands(self.node.api, **self.time.environment)

    def create(self, stream):
        """Returns the stream's ARN."""
        self.kinesis.create_stream(StreamName=stream, ShardCount=1)
        self.adopt(stream)
        return self.kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]

    def adopt(self, stream):
        archive.wait_active(self.kinesis, stream)
        self.commands.output("stream", "retention", stream, f"{RETENTION_MINUTES}m")
        archive.wait_active(self.kinesis, stream)
        self.numbers[stream] = []

    def put(self, stream):
        number = self.kinesis.put_record(StreamName=stream, PartitionKey="k", Data="{}")["SequenceNumber"]
        self.numbers[stream].append(number)
        return number

    def poll(self, stream, index=-1):
        start = {"StartingSequenceNumber": self.numbers[stream][index]}
        iterator = reading.iterator(self.kinesis, stream, FIRST_SHARD, "AT_SEQUENCE_NUMBER", **start)
        self.kinesis.get_records(ShardIterator=iterator, Limit=1)

    def register(self, stream_arn, name):
        return self.kinesis.register_stream_consumer(StreamARN=stream_arn, ConsumerName=name)["Consumer"]["ConsumerARN"]

    def subscribe(self, consumer):
        request = {"ConsumerARN": consumer, "ShardId": FIRST_SHARD, "StartingPosition": {"Type": "LATEST"}}
        events = self.kinesis.subscribe_to_shard(**request)["EventStream"]
        next(iter(events))
        events.close()


@pytest.fixture
def store():
    with archive.Store() as store:
        yield store


@pytest.fixture
def site(monkeypatch, store, start_node, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    time.syncs.lie()
    return Site(time, start_node(environment=time.environment | store.variables))


def _by_reader(alerts, name):
    """The alerts of that name by kind, stream and reader."""
    own = (alert for alert in alerts if alert.name == name)
    return {tuple(alert.labels.get(label) for label in ("kind", "stream", "reader")): alert for alert in own}


def every_kind_of_reader_that_stops_raises_a_warning_and_then_a_page(site, store):
    orders = site.create("orders")
    site.create("clicks")
    # Queues and channels need an on-demand stream.
    Queue(site.node.api, "jobs").create(name="mails")
    site.adopt("jobs")
    billing, shipping = (LeaseTable(site.node.api, name) for name in ("billing", "shipping"))
    billing.checkpoint(site.put("orders"))
    site.commands.output("consume", "orders", "--group", "ledger", "--from", "start", "--count", 1)
    archive.create_channel(site.node.api, "jobs")
    store.is_down = True
    search, fraud, of_billing = (site.register(orders, name) for name in ("search", "fraud", "billing"))
    site.subscribe(of_billing)

    def always():
        shipping.checkpoint(site.put("orders"))
        site.put("clicks")
        site.put("jobs")
        site.subscribe(fraud)

    def at_first():
        always()
        site.poll("clicks")
        site.subscribe(search)

    recording = Recording(site.time, [site.node])
    recording.run(40, at_first)
    # The readers that stop at once have lost records by the end.
    recording.run(112, always)

    stopped_at = {
        ("kcl", "orders", "billing"): 0,
        ("group", "orders", "ledger"): 0,
        ("queue", "jobs", "mails"): 0,
        ("channel", "jobs", "jobs-archive"): 0,
        ("subscriber", "orders", "search"): 40,
        ("poller", "clicks", None): 40,
    }
    alerts = recording.alerts(WARNING, PAGE)
    warnings, pages = _by_reader(alerts, WARNING), _by_reader(alerts, PAGE)
    assert set(pages) == set(stopped_at)
    assert set(warnings) == {reader for reader in stopped_at if reader[0] not in ("group", "channel")}
    for reader, warning in warnings.items():
        assert 15 < warning.first_minute - stopped_at[reader] <= 40, reader
    for reader, alert in pages.items():
        assert RETENTION_MINUTES / 2 < alert.first_minute - stopped_at[reader] <= RETENTION_MINUTES * 0.7, reader
        assert alert.last_minute == recording.minute, reader

    left = recording.query("anabranch:reader_time_left_seconds", minute=100)
    minutes = {labels.get("reader"): seconds / MINUTE for labels, seconds in left if labels["kind"] != "subscriber"}
    assert minutes["shipping"] == pytest.approx(RETENTION_MINUTES, abs=5)
    assert minutes["billing"] == pytest.approx(RETENTION_MINUTES - 92, abs=5)


def a_replay_raises_no_alert_unless_it_falls_further_behind(site):
    streams = ("orders", "replayed", "stuck")
    for stream in streams:
        site.create(stream)
    fast, slow, restarted = (LeaseTable(site.node.api, name) for name in ("fast", "slow", "restarted"))
    orders = site.numbers["orders"]

    def keep_up():
        for stream in streams:
            site.put(stream)
        fast.checkpoint(orders[-1])
        slow.checkpoint(orders[-1])
        # It stops for half an hour before its reset.
        if recording.minute < 68:
            restarted.checkpoint(orders[-1])

    recording = Recording(site.time, [site.node])
    recording.run(100, keep_up)
    began = recording.minute

    def replay():
        step = (recording.minute - began) // 4
        for stream in streams:
            site.put(stream)
        fast.checkpoint(orders[min(2 * step, len(orders) - 1)])
        restarted.checkpoint(orders[min(2 * step, len(orders) - 1)])
        slow.checkpoint(orders[6 + step * 3 // 4])
        site.poll("stuck", 22)
        # This job ends at the tip.
        if 2 * step < len(orders):
            site.poll("replayed", 2 * step)

    recording.run(180, replay)

    alerts = recording.alerts(WARNING, PAGE)
    behind = {("kcl", "orders", "slow"), ("poller", "stuck", None)}
    assert set(_by_reader(alerts, PAGE)) == behind
    assert set(_by_reader(alerts, WARNING)) == behind | {("kcl", "orders", "restarted")}


def readers_that_miss_no_record_or_were_removed_raise_no_alert(site):
    idle, busy = site.create("idle"), site.create("busy")
    site.create("sampled")
    finished, removed = (LeaseTable(site.node.api, name) for name in ("finished", "removed"))
    consumers = [site.register(stream, "search") for stream in (idle, busy)]
    site.register(busy, "unused")

    def read():
        finished.checkpoint(site.put("idle"))
        removed.checkpoint(site.put("busy"))
        for consumer in consumers:
            site.subscribe(consumer)
        site.poll("idle")
        site.poll("busy")

    def write():
        site.put("busy")
        site.put("sampled")

    recording = Recording(site.time, [site.node])
    recording.run(60, read)
    removed.delete()
    site.kinesis.deregister_stream_consumer(ConsumerARN=consumers[1])
    recording.run(80, write)
    site.poll("sampled", 0)
    recording.run(1, step=1)
    recording.run(80, write)

    assert recording.alerts(WARNING, PAGE) == []
    lags = recording.query("anabranch:reader_lag_seconds")
    assert {(labels["stream"], labels["reader"], lag) for labels, lag in lags} == {
        ("idle", "finished", 0),
        ("idle", "search", 0),
    }


def a_node_that_omits_series_reports_a_stopped_poller_but_not_one_that_it_omits(monkeypatch, start_node, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    time.syncs.lie()
    # Long names fill the response with few streams.
    others = [f"{number:0128}" for number in range(350)]
    site = Site(time, start_node(*(f"--stream={stream}:1" for stream in others), environment=time.environment))
    site.numbers = {stream: [] for stream in others}
    for stream in ("stopped", "omitted"):
        site.create(stream)

    def write():
        site.kinesis.put_record(StreamName="stopped", PartitionKey="k", Data=bytes(50_000))
        site.put("omitted")
        site.poll("omitted")

    def read_too():
        write()
        site.put("stopped")
        site.poll("stopped")

    def fill():
        for stream in others:
            site.kinesis.put_records(StreamName=stream, Records=[{"PartitionKey": "k", "Data": "x"}])
            site.put(stream)
            site.poll(stream)
        read_too()

    def outrank():
        for stream in others:
            site.kinesis.put_record(StreamName=stream, PartitionKey="k", Data=bytes(300))
        write()
        assert 'stream="omitted",consumer=""' not in page(site.node.api, "/metrics")

    recording = Recording(time, [site.node], is_kept=lambda line: 'stream="000' not in line)
    recording.run(36, read_too)
    recording.run(1, fill, step=1)
    recording.run(48, outrank, step=12)

    assert [labels["stream"] for labels, _ in recording.query("anabranch:reader_omitted")] == ["omitted"]
    assert set(_by_reader(recording.alerts(WARNING), WARNING)) == {("poller", "stopped", None)}


def pages_continue_through_a_restart_of_the_node(site):
    orders = site.create("orders")
    LeaseTable(site.node.api, "billing").checkpoint(site.put("orders"))
    consumer = site.register(orders, "search")
    recording = Recording(site.time, [site.node])
    recording.run(1, lambda: site.subscribe(consumer), step=1)
    recording.run(80, lambda: site.put("orders"))

    site.node.kill()
    recording.run(4)
    site.node.restart()
    site.connect()
    recording.run(32, lambda: site.put("orders"))

    minutes = recording.query(f'count_over_time(ALERTS{{alertname="{PAGE}", alertstate="firing"}}[36m:1m])')
    assert {labels["reader"]: count >= 36 for labels, count in minutes} == {"billing": True, "search": True}
