"""`anabranch multilang` continues where the KCL application of its name has stopped."""

import sys

import pytest
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from lease_tables import LeaseTable
from mirroring import Stream, shard_id

PROCESSOR = """
import base64, json, sys
def send(**message):
    print(json.dumps(message), flush=True)
for line in sys.stdin:
    message = json.loads(line)
    with open(sys.argv[1], "ab") as seen:
        seen.writelines(base64.b64decode(record["data"]) + b"\\n" for record in message.get("records", []))
    if message["action"] in ("processRecords", "shardEnded"):
        send(action="checkpoint", sequenceNumber=None, subSequenceNumber=None)
        sys.stdin.readline()
    send(action="status", responseFor=message["action"])
"""


class _Migration(Commands):
    def __init__(self, api, name, folder):
        super().__init__(api)
        self.stream, self.table = Stream(api, name).create(1), LeaseTable(api, name)
        self.folder, self.seen = folder, folder / "seen"
        self.seen.touch()
        (folder / "processor.py").write_text(PROCESSOR)

    def put(self, shard, *texts):
        key = self.stream.shards()[shard]["HashKeyRange"]["StartingHashKey"]
        records = [{"PartitionKey": "k", "ExplicitHashKey": key, "Data": text} for text in texts]
        return [record["SequenceNumber"] for record in self.stream.call("put_records", Records=records)["Records"]]

    def start_daemons(self, count, settings):
        properties = self.folder / "app.properties"
        properties.write_text(
            f"executableName = {sys.executable} {self.folder}/processor.py {self.seen}\n"
            f"streamName = {self.stream.name}\n{settings}"
        )
        daemons = [self.start("multilang", "-p", properties) for _ in range(count)]
        assert all(daemon.stdout.readline() == b"anabranch multilang ready\n" for daemon in daemons)
        return daemons

    def take_seen(self, *expected):
        wait_until(lambda: set(expected) <= set(self.seen.read_text().split()), "the records")
        seen = sorted(self.seen.read_text().split())
        self.seen.write_text("")
        return seen


@pytest.fixture
def migration(node, new_name, tmp_path):
    with _Migration(node.api, new_name(), tmp_path) as started:
        yield started
    started.table.delete()
    started.stream.call("delete_stream")


@pytest.mark.parametrize("start", ["LATEST", "TRIM_HORIZON"])
def workers_that_start_together_get_exactly_the_unprocessed_records_until_a_reset(migration, start):
    # KCL has finished shard 0 and deleted its lease. It is amid shard 1, and has not seen the split of shard 2.
    stream, name = migration.stream, migration.table.name
    migration.put(0, "done-0")
    stream.split(0)
    migration.table.checkpoint(migration.put(1, "done-1", "new-1")[0], shard_id(1))
    migration.table.checkpoint(migration.put(2, "done-2", "new-2")[0], shard_id(2))
    stream.split(2)
    migration.put(3, "new-3")

    daemons = migration.start_daemons(3, f"applicationName = {name}\ninitialPositionInStream = {start}")
    assert migration.take_seen("new-1", "new-2", "new-3") == ["new-1", "new-2", "new-3"]
    migration.output("consumer", "reset", stream.name, name, "--from", "start")
    migration.take_seen("done-0", "done-1", "done-2", "new-3")
    for daemon in daemons:
        daemon.terminate()
        assert daemon.wait(SECONDS_MAX) == 0


def the_table_can_have_another_name_and_the_group_keeps_its_own_progress(migration):
    migration.table.checkpoint(migration.put(0, "done", "first")[0])
    for text in ["first", "second"]:
        [daemon] = migration.start_daemons(1, f"applicationName = app\ntableName = {migration.table.name}")
        assert migration.take_seen(text) == [text]
        daemon.terminate()
        assert b"WARN" not in daemon.communicate(timeout=SECONDS_MAX)[1]
        migration.put(0, "second")


def a_table_without_a_position_leaves_the_initial_position_in_force(migration):
    migration.table.checkpoint("LATEST")
    migration.put(0, "old")
    migration.start_daemons(1, f"applicationName = {migration.table.name}")
    migration.put(0, "new")
    assert migration.take_seen("new") == ["new"]
