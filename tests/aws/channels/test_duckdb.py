"""Three nodes deliver to SeaweedFS through faults, and DuckDB reads the result."""

import contextlib
import io
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import clients
import duckdb
import fsspec
from archive import WRITE_TEST, create_channel, create_stream, reason, wait_for_delivery
from cluster import wait_until
from data_commands import Commands, numbered
from seaweed import BUCKET, Seaweed

TEMPLATE = "orders/day=!{yyyy}-!{MM}-!{dd}/!{HH}!{mm}.json!{extension}"


class Objects(fsspec.AbstractFileSystem):
    """DuckDB's own S3 client is an extension that it would download."""

    protocol, cachable = "seaweed", False

    def __init__(self, store):
        super().__init__()
        self.store = store

    def find(self, *_arguments, **_options):
        return {key: {"name": key, "size": size, "type": "file"} for key, size in self.store.objects().items()}

    def info(self, path, **_options):
        return self.find().get(self._strip_protocol(path), {"type": "directory"})

    def modified(self, path):
        return self.store.client.head_object(Bucket=BUCKET, Key=self._strip_protocol(path))["LastModified"]

    def _open(self, path, **_options):
        return io.BytesIO(self.store.client.get_object(Bucket=BUCKET, Key=path)["Body"].read())


@contextlib.contextmanager
def _paused(send_signal):
    send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        send_signal(signal.SIGCONT)


def _split(client):
    """SplitShard rejects an on-demand stream. This makes the cluster split one of its four shards."""
    client.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})
    client.update_stream_warm_throughput(StreamName="orders", WarmThroughputMiBps=5)
    wait_until(lambda: len(client.list_shards(StreamName="orders")["Shards"]) > 4, "the split")


class Writer(contextlib.AbstractContextManager):
    """Puts `count` numbered records. The command's retries are idempotent, so the stream has each once."""

    def __init__(self, api):
        self.count, self.stop, self.pool = 0, threading.Event(), ThreadPoolExecutor(1)
        self.writing = self.pool.submit(self.write, Commands(api))

    def write(self, anabranch):
        while not self.stop.wait(0.2):
            anabranch.output("put", "orders", "--key-field", "k", stdin=numbered(range(self.count, self.count + 100)))
            self.count += 100

    def __exit__(self, *_failure):
        self.stop.set()
        self.pool.shutdown()
        self.writing.result()


def duckdb_finds_each_record_once_after_kills_a_pause_a_split_and_an_outage(make_cluster, tmp_path):
    with Seaweed(tmp_path / "seaweed") as store:
        place = SimpleNamespace(environment=store.variables(), data=None, proxy=None)
        cluster = make_cluster().start_at([place] * 3, "other:1", "--channel-bucket", BUCKET)
        first, second, third = cluster.running()
        api = third.api
        create_stream(api, "orders")
        arn = create_channel(api, "orders", BUCKET, CompressionType="ZSTD", OutputKeyTemplate=TEMPLATE)

        def deliver_more():
            wanted = writer.count + 100
            wait_for_delivery(api, arn, lambda own: own.delivered_records >= wanted)

        def wait_for_uploads():
            """With a lag beyond the freshness, nodes have logged ranges and wait for the store."""
            wait_for_delivery(api, arn, lambda own: own.lag_millis > 18_000)

        with Writer(api) as writer:
            deliver_more()
            # The store completes the uploads of a killed node, and then those of a paused one.
            with _paused(store.process.send_signal):
                wait_for_uploads()
                first.kill()
            deliver_more()
            first.start()
            _split(clients.kinesis(api, attempts=5))
            with contextlib.ExitStack() as node_pause:
                with _paused(store.process.send_signal):
                    wait_for_uploads()
                    node_pause.enter_context(_paused(second.signal))
                deliver_more()
            deliver_more()

            with _paused(store.process.send_signal):
                before = writer.count
                second.kill()
                wait_for_delivery(api, arn, lambda own: f"cannot write to bucket {BUCKET}" in own.failure)
                assert "behind" in reason(api, arn) and writer.count > before
            second.start()
        cluster.kill_all()
        cluster.start_all()
        status = wait_for_delivery(api, arn, lambda own: own.delivered_records and not (own.lag_millis or own.failure))
        assert any("shardId-000000000005" in key for key in store.objects()), "a child of the split was delivered"

        with duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False}) as db:
            db.register_filesystem(Objects(store))
            rows = db.sql("SELECT n FROM read_json('seaweed://orders/*/*.json.zst') ORDER BY n").fetchall()
        assert [number for (number,) in rows] == list(range(writer.count))
        objects = [key for key in store.objects() if not key.endswith(WRITE_TEST)]
        assert (status.delivered_records, status.delivered_objects) == (writer.count, len(objects))
