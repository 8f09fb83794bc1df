"""A record expires only when its timestamp and its group's running time both say so.

To a node, time that is skipped while it is stopped looks like a clock that was corrected meanwhile.
"""

import re
from collections import Counter
from datetime import timedelta

import clients
import programs
import pytest
import servers
import tiered
from cluster import wait_until
from node import binary
from queue_client import Queue, numbers
from skipped_time import DAY, HOUR, MINUTE, SkippedTime
from upgrading import cluster_level, configure, level_of, operator

LOGS_EXPIRY = '[telemetry]\nlog_filter = "info,openraft=error,anabranch_storage::maintenance=debug"\n'


class _Site:
    def __init__(self, cluster, time, count, program, settings):
        self.cluster = cluster
        self.time = time
        self.members = configure(cluster, count, settings + LOGS_EXPIRY)
        for member in self.members:
            member.start_command[0] = program
        servers.start(cluster, self.members)
        cluster.wait_settled()
        self.commands = operator(self.members[0])
        self.run = self.commands.output

    def create(self, stream, retention, shards=1):
        self.run("stream", "create", stream, "--shards", shards)
        self.run("stream", "retention", stream, retention)
        self.run("put", stream, stdin=b"old")
        # A node caches its status for a second.
        wait_until(lambda: stream in (own["stream"] for own in self.commands.json("status")["shards"]), "the status")

    def read(self, stream):
        return self.run("tail", stream, "--from=start", "--exit-at-end").split()

    def delay_hours(self, stream):
        return round(self.commands.json("stream", "describe", stream)["storage"].get("expiry_delay_seconds", 0) / HOUR)

    def stop_for(self, seconds, program=None):
        [member] = self.members
        member.stop()
        self.time.skip(seconds)
        member.start_command[0] = program or binary()
        member.start()
        self.run_for(0)

    def log(self):
        return "".join(path.read_text() for path in self.cluster.directory.glob("*.log"))

    def passes(self):
        return Counter(map(int, re.findall(r"retention checked group=(\d+) leads=true", self.log())))

    def run_for(self, seconds):
        """Also waits for two passes of expiry in each group, because the first may have begun before the skip."""
        groups = {shard["group"] for shard in operator(self.cluster.running()[0]).json("status")["shards"]}
        for step in (max(seconds, 10), 10):
            before = self.passes()
            self.time.skip(step)
            wait_until(lambda before=before: groups <= set(self.passes() - before), "a pass of expiry")


@pytest.fixture
def start(monkeypatch, make_cluster, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    time.apply_to_all_processes()

    def start(count=1, program=None, settings=""):
        return _Site(make_cluster(groups=1), time, count, program or binary(), settings)

    return start


def records_and_closed_shards_get_their_own_retention_of_running_time(start):
    site = start()
    site.create("week", "7d")
    site.create("hour", "1h")
    site.run("stream", "split", "week", "shardId-000000000000")
    site.stop_for(10 * DAY)
    site.create("later", "7d")
    assert [site.delay_hours(stream) for stream in ("week", "hour", "later")] == [240, 240, 0]
    assert b"delayed by up to 240h" in site.run("stream", "describe", "week")
    assert site.read("hour") == [b"old"]

    site.run_for(7 * DAY - HOUR)
    assert [site.read("week"), site.read("hour")] == [[b"old"], []]
    site.run_for(HOUR)
    assert site.read("week") == site.read("later") == []
    site.run_for(MINUTE)
    client = clients.kinesis(site.members[0].api)
    wait_until(lambda: len(client.list_shards(StreamName="week")["Shards"]) == 2, "the removal of the parent")
    assert "confirm-clock" not in site.log()


def a_reader_is_credited_with_only_the_shutdowns_that_follow_its_next_record(start):
    site = start()
    site.create("orders", "24h")
    site.run("put", "orders", stdin=b"friday")
    site.run("consume", "orders", "--group=early", "--from=start", "--count=1")
    site.run("consume", "orders", "--group=late", "--from=start", "--count=2")
    site.run_for(2 * HOUR)
    site.stop_for(62 * HOUR)
    site.run("put", "orders", stdin=b"monday")
    site.run_for(18 * HOUR)
    site.stop_for(10 * HOUR)

    groups = site.commands.json("consumer", "ls", "orders")["groups"]
    hours_left = {group["name"]: round(group["time_left_millis"] / 1000 / HOUR) for group in groups}
    assert hours_left == {"early": 4, "late": 6}
    assert b"it loses records in 3h 5" in site.run("consumer", "describe", "orders", "early")
    site.run_for(5 * HOUR)
    assert site.read("orders") == [b"monday"]
    assert site.commands.json("consumer", "describe", "orders", "early")["gaps"]


def a_restart_does_not_hide_the_gap_of_a_shard_whose_records_have_all_expired(start):
    site = start()
    site.create("orders", "24h")
    site.run("put", "orders", stdin=b"unread")
    site.run("consume", "orders", "--group=billing", "--from=start", "--count=1")
    site.run_for(26 * HOUR)
    site.stop_for(0)
    assert site.read("orders") == []
    assert len(site.commands.json("consumer", "describe", "orders", "billing")["gaps"]) == 1


def a_gap_covers_a_shard_without_a_checkpoint_but_no_empty_shard_and_no_new_group(start):
    site = start()
    site.create("orders", "24h", shards=4)
    site.run("consume", "orders", "--group=billing", "--from=start", "--count=1")
    progress = site.commands.json("consumer", "describe", "orders", "billing")["shards"]
    client = clients.kinesis(site.members[0].api)
    shards = zip(client.list_shards(StreamName="orders")["Shards"], progress, strict=True)
    unread = next(shard for shard, own in shards if not own["sequence_number"])
    hash_key = unread["HashKeyRange"]["StartingHashKey"]
    client.put_record(StreamName="orders", PartitionKey="key", ExplicitHashKey=hash_key, Data=b"unread")
    site.run_for(26 * HOUR)

    gaps = site.commands.json("consumer", "describe", "orders", "billing")["gaps"]
    assert [gap["shard_id"] for gap in gaps] == [unread["ShardId"]]
    site.run("put", "orders", stdin=b"new")
    site.run("consume", "orders", "--group=audit", "--from=start", "--count=1")
    assert not site.commands.json("consumer", "describe", "orders", "audit").get("gaps")


def a_confirmation_names_what_it_deletes_and_spares_protected_streams(start):
    site = start()
    for stream, retention in [("plain", "24h"), ("guarded", "24h"), ("long", "30d")]:
        site.create(stream, retention)
    site.run("stream", "protect", "guarded")
    site.stop_for(10 * DAY)
    site.run("put", "plain", stdin=b"new")

    plan = site.commands.json("node", "confirm-clock", "--dry-run")
    assert [[own["stream"] for own in plan[kind]] for kind in ("deleted", "spared")] == [["plain"], ["guarded"]]
    site.run_for(MINUTE)
    assert site.read("plain") == [b"old", b"new"]

    assert b"deleted the records of plain from before" in site.run("node", "confirm-clock")
    site.stop_for(0)
    assert [site.read(stream) for stream in ("plain", "guarded", "long")] == [[b"new"], [b"old"], [b"old"]]
    assert [site.delay_hours(stream) for stream in ("guarded", "long")] == [240, 0]


def a_confirmation_succeeds_without_a_majority_and_names_the_groups_that_it_omits(start):
    site = start(count=3)
    site.create("orders", "24h")
    group = site.commands.json("status")["shards"][0]["group"]
    for member in site.members:
        member.kill()
    site.time.skip(10 * DAY)
    servers.start(site.cluster, site.members)
    site.cluster.wait_settled()

    for member in site.members[1:]:
        member.kill()
    outcome = site.commands.json("node", "confirm-clock")
    assert group in outcome["unknown_groups"] and outcome["deleted"] == []

    servers.start(site.cluster, site.members[1:])
    site.cluster.wait_settled()
    assert b"deleted the records of orders" in site.run("node", "confirm-clock")
    assert site.read("orders") == []


def a_queue_reports_a_start_within_the_retention_but_gets_the_older_records_that_are_served(start):
    site = start()
    queue = Queue(site.members[0].api)
    queue.put([1])
    site.run_for(HOUR)
    queue.put([2])
    between = site.time.now() - timedelta(minutes=30)
    site.stop_for(10 * DAY)

    queue.connect(site.members[0].api)
    queue.create("AT_TIMESTAMP", Timestamp=between)
    [source] = queue.kinesis.describe_queue(QueueARN=queue.arn)["QueueDescription"]["StreamConfigurationList"]
    assert round((site.time.now() - source["StartingPosition"]["Timestamp"]) / timedelta(hours=1)) == 24
    assert numbers(queue.take(1)) == [2]
    assert queue.receive() == []


def a_shutdown_is_no_part_of_the_grace_period_of_the_tier(start, tmp_path):
    tier = tmp_path / "tier"
    tier.mkdir()
    site = start(settings=f'[tier]\nlocation = "{tier}"\ngrace_seconds = {3 * DAY}\n')
    records = {}
    for stream in ("deleted", "expired"):
        site.create(stream, "1h")
        site.run("stream", "retention", stream, "--local", "1s")
        records |= tiered.put_object(site.members[0].api, stream)
    site.run("stream", "delete", "deleted")
    site.run_for(2 * HOUR)
    wait_until(lambda: not tiered.metric(site.members[0].api, "anabranch_tier_stored_bytes"), "the start of the grace")

    site.stop_for(10 * DAY)
    site.run_for(2 * DAY)
    site.run_for(MINUTE)
    assert tiered.in_tier(tier, records) == records
    site.run_for(DAY)
    wait_until(lambda: not tiered.in_tier(tier, records), "the deletion")


def the_time_between_a_backup_and_its_restore_does_not_count(start, tmp_path):
    lost = start()
    lost.create("orders", "24h")
    lost.run("stream", "split", "orders", "shardId-000000000000")
    lost.run_for(20 * HOUR)
    lost.run("backup", "create", tmp_path / "backups")
    lost.members[0].stop()
    lost.time.skip(60 * HOUR)

    site = start()
    done = site.commands.run("backup", "restore", tmp_path / "backups")
    assert done.returncode == 0 and b"WARNING" not in done.stderr, done.stderr
    site.run("put", "orders", stdin=b"new")
    assert site.delay_hours("orders") == 60
    site.stop_for(5 * HOUR)
    site.run_for(3 * HOUR)
    assert site.read("orders") == [b"old", b"new"]
    site.run_for(2 * HOUR)
    assert site.read("orders") == [b"new"]
    site.run_for(20 * HOUR)
    assert (site.read("orders"), site.delay_hours("orders")) == ([], 0)
    lost.members[0].start()


def a_chosen_stream_keeps_the_shutdowns_of_its_source_and_delays_no_other_stream(start, tmp_path):
    site = start()
    site.create("orders", "24h")
    site.run_for(20 * HOUR)
    site.stop_for(10 * DAY)
    site.run("backup", "create", tmp_path / "backups")
    site.run("stream", "delete", "orders")
    site.create("other", "24h")
    site.run_for(400 * DAY)

    site.run("put", "other", stdin=b"new")
    site.run("backup", "restore", tmp_path / "backups", "--stream=orders")
    site.run_for(3 * HOUR)
    assert [site.read("orders"), site.read("other")] == [[b"old"], [b"new"]]
    assert site.delay_hours("other") == 0
    site.run_for(2 * HOUR)
    assert site.read("orders") == []


def a_salvage_has_the_age_at_which_its_node_stopped(start, tmp_path):
    lost = start()
    lost.create("orders", "24h")
    lost.run_for(20 * HOUR)
    lost.members[0].stop()
    lost.time.skip(10 * HOUR)
    lost.run("backup", "salvage", tmp_path / "backups", "--data-dir", lost.members[0].data)

    site = start()
    site.run("backup", "restore", tmp_path / "backups")
    site.run_for(3 * HOUR)
    assert site.read("orders") == [b"old"]
    site.run("node", "confirm-clock")
    assert site.read("orders") == []
    lost.members[0].start()


def referenced_records_outlast_their_retention_in_a_restore_until_the_tier_deletes_them(start, tmp_path):
    tier = tmp_path / "tier"
    tier.mkdir()
    site = start(settings=f'[tier]\nlocation = "{tier}"\ngrace_seconds = {DAY}\n')
    api = site.members[0].api
    site.create("orders", "1h")
    site.run("stream", "retention", "orders", "--local", "1s")
    records = tiered.put_object(api, "orders")
    objects = set(tiered.objects(tier))
    site.run("backup", "create", tmp_path / "backups", "--refer-to-tier")
    restore = ("backup", "restore", tmp_path / "backups", "--stream=orders")

    site.run_for(2 * HOUR)
    assert site.read("orders") == []
    site.run(*restore, "--as=early")
    assert records.items() <= tiered.read(api, "early").items()

    site.run_for(2 * DAY)
    wait_until(lambda: objects.isdisjoint(tiered.objects(tier)), "the end of the grace period")
    done = site.commands.run(*restore, "--as=late")
    assert done.returncode == 0 and b"the tier has deleted them" in done.stderr, done.stderr


def a_backup_of_the_last_release_is_restored_whole_once_the_upgrade_has_finished(start, tmp_path):
    release = programs.last_release()
    site = start(program=release)
    site.create("orders", "24h")
    site.stop_for(10 * DAY, release)
    site.run("backup", "create", tmp_path / "backups")
    site.stop_for(3 * DAY)

    restore = ("backup", "restore", tmp_path / "backups", "--stream=orders")
    notes = site.commands.run(*restore, "--as=early").stderr.decode()
    [hours] = re.findall(r"any records of orders .* `anabranch upgrade finish`, or with --min-retention (\d+)", notes)
    site.run(*restore, "--as=longer", "--min-retention", hours)
    site.stop_for(0, release)
    site.stop_for(0)

    site.run("upgrade", "finish")
    site.run(*restore, "--as=late")
    site.run_for(23 * HOUR)
    assert [site.read(stream) for stream in ("early", "longer", "late")] == [[], [b"old"], [b"old"]]
    site.run_for(2 * HOUR)
    assert site.read("longer") == site.read("late") == []


def failovers_restarts_and_a_split_lose_no_running_time(start):
    site = start(count=3)
    site.create("orders", "1h", shards=4)
    site.run("put", "orders", stdin=b"old\n" * 40)
    put_at = site.time.now()
    for member in site.members * 2:
        member.kill()
        # The others elect leaders and tick. A skip before that would be an outage of their groups.
        site.run_for(0)
        site.time.skip(5 * MINUTE)
        member.start()
        site.cluster.wait_settled()
        # A follower may have applied the last tick after the skip, so only its leader has measured those minutes.
        site.run_for(0)
        site.cluster.wait_settled(lag_entries_max=0)
    [(largest, _)] = Counter(shard["group"] for shard in site.commands.json("status")["shards"]).most_common(1)
    site.cluster.splits_groups = True
    site.run("group", "split", largest)

    site.run_for(HOUR - 2 * MINUTE - (site.time.now() - put_at).seconds)
    assert len(site.read("orders")) == 41
    site.run_for(HOUR + 20 - (site.time.now() - put_at).seconds)
    assert site.read("orders") == []


def a_pending_lag_of_the_last_release_survives_an_upgrade_a_rollback_and_another_upgrade(start):
    release = programs.last_release()
    site = start(program=release)
    site.create("orders", "7d")
    site.run("stream", "protect", "orders")
    site.stop_for(10 * DAY, release)

    site.stop_for(0)
    assert b"spared the records of orders" in site.run("node", "confirm-clock")
    site.run("put", "orders", stdin=b"new")
    site.stop_for(0, release)
    site.stop_for(0)
    assert cluster_level(site.members[0]) == level_of(release)
    site.run("upgrade", "finish")
    site.run_for(MINUTE)
    assert site.delay_hours("orders") == 240

    site.run_for(7 * DAY - HOUR)
    assert site.read("orders") == [b"old", b"new"]
    site.run_for(HOUR)
    assert site.read("orders") == []
