"""The bytes and the requests that a replay costs."""

import re

import clients
import programs
import pytest
import reading
import replays
import tiered
from botocore.exceptions import ClientError
from cluster import wait_until
from data_commands import Commands
from replays import STREAM

SHARD = "shardId-000000000000"
# One object of nearly 8 MiB. Its header takes one request, and so does each 2 MiB.
LONG_RECORDS = 7_000
LONG_GETS = 5


@pytest.fixture(scope="module")
def wide(tmp_path_factory):
    with replays.history(tmp_path_factory.mktemp("wide"), 50, 1_000) as history:
        yield history


@pytest.fixture
def long(tmp_path):
    with replays.history(tmp_path, 1, LONG_RECORDS, "--tier-grace=1s") as history:
        yield history


def _only_key(store):
    [key] = filter(tiered.RECORDS_KEY.search, store.objects)
    return key


@pytest.mark.parametrize("reader", replays.RATIOS_MAX)
def a_replay_of_50_shards_fetches_each_byte_about_once(wide, reader):
    assert 1 <= wide.replay(reader).bytes_ratio <= replays.RATIOS_MAX[reader]


def large_reads_of_50_small_objects_need_one_request_for_the_pages_of_each(tmp_path):
    # `wide` can have consumer groups, and the node fetches objects to measure their lag.
    with replays.history(tmp_path, 50, 1_000) as history:
        # A node shortens concurrent responses, so those are not all large.
        assert history.replay(replays.by_turns).gets == 2 * 50


def checks_of_the_oldest_records_do_not_displace_the_pages_of_a_replay(wide):
    assert wide.replay(lambda of: replays.by_turns(of, 100, checks_oldest=True)).bytes_ratio <= 1.5


def the_lag_of_a_group_in_the_tier_needs_only_a_header(long):
    Commands(long.api).output("consume", STREAM, "--group=app", "--count=3000")

    def describe():
        [shard] = Commands(long.api).json("consumer", "describe", STREAM, "app")["shards"]
        assert shard["lag_millis"] >= 1000, "a released record is older than the local retention"

    assert long.measure(describe).gets <= 1


def a_replay_of_one_shard_needs_one_request_for_each_2_mib(long):
    assert long.replay(replays.large_reads).gets == LONG_GETS
    for reader in (replays.get_records_of_100, replays.tail, replays.queue):
        # The first call fetches only what it needs.
        assert long.replay(reader).gets <= LONG_GETS + 1, reader


def a_verification_and_a_backup_need_one_request_for_each_2_mib(long, start_node, tmp_path):
    assert long.measure(lambda: Commands(long.api).output("tier", "verify", STREAM)).gets == LONG_GETS
    assert long.measure(lambda: Commands(long.api).output("backup", "create", tmp_path / "backups")).gets == LONG_GETS
    other = start_node("--no-limits").api
    Commands(other).output("backup", "restore", tmp_path / "backups")
    assert tiered.read(other, STREAM) == tiered.read(long.api, STREAM)


def a_reader_continues_in_an_object_whose_pages_a_trim_has_changed(long):
    records = list(tiered.read(long.api, STREAM).items())
    key = _only_key(long.store)

    def trim():
        # The node now has the old header and the first page.
        Commands(long.api).output("tail", STREAM, "--from=start", "--count=1")
        Commands(long.api).output("stream", "trim", STREAM, "--before-sequence-number", records[90][1], "--yes")
        wait_until(lambda: records[89][0] not in long.store.objects[key], "the new object")

    # The object has over 35 pages.
    assert long.measure(trim).gets <= 4 * LONG_GETS
    assert list(tiered.read(long.api, STREAM).items()) == records[90:]


class _Cut(bytes):
    """An object whose store drops each request that includes the byte `at`."""

    at = 1 << 20

    def __getitem__(self, part):
        if part.start <= self.at < part.stop:
            raise ConnectionError
        return super().__getitem__(part)


def _flipped(body):
    return body[: _Cut.at] + bytes([body[_Cut.at] ^ 1]) + body[_Cut.at + 1 :]


@pytest.mark.parametrize("corrupt", [_flipped, _Cut])
def a_corrupt_page_does_not_cost_the_other_pages_of_its_request(long, corrupt):
    records = list(tiered.read(long.api, STREAM).items())
    key = _only_key(long.store)
    body = long.store.objects[key]
    bad = next(nth for nth, (data, _) in enumerate(records) if body.index(data) > _Cut.at)
    long.node.stop()
    long.store.objects[key] = corrupt(body)
    client = clients.kinesis(long.node.restart().api)
    iterator = reading.iterator(client, STREAM, SHARD)
    found = []

    def has_met_the_page():
        nonlocal iterator
        try:
            response = client.get_records(ShardIterator=iterator)
        except ClientError as error:
            return re.search(r"/0{12}\b", str(error))
        found.extend(response["Records"])
        iterator = response["NextShardIterator"]
        return None

    wait_until(has_met_the_page, "an error that names the object")
    # A page has under 224 of these records.
    assert bad - 224 < len(found) <= bad
    assert list(tiered.payloads(found).items()) == records[: len(found)]
    later = records[len(found) + 224 :]
    iterator = reading.iterator(client, STREAM, SHARD, "AT_SEQUENCE_NUMBER", StartingSequenceNumber=later[0][1])
    assert list(tiered.payloads(reading.to_tip(client, iterator)).items()) == later


def this_build_and_the_last_release_read_the_pages_of_each_other(tmp_path, monkeypatch):
    release = programs.last_release()
    monkeypatch.setenv("ANABRANCH_BIN", release)
    with replays.history(tmp_path, 1, LONG_RECORDS, "--feature-level=29") as history:
        monkeypatch.undo()
        assert history.replay(replays.get_records_of_100).gets == LONG_GETS + 1
        # The second kind of record is larger than a page.
        for count, size in [(500, 8_000), (5, 700_000)]:
            history.records += tiered.put_object(history.api, STREAM, count=count, size=size)
        history.replay(replays.large_reads)
        monkeypatch.setenv("ANABRANCH_BIN", release)
        history.replay(replays.large_reads)
