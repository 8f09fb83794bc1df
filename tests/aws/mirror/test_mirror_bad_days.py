"""The mirror stops instead of guessing, and each error's advice works."""

import re
import shutil
import threading
import time
from datetime import UTC, datetime

import pytest
from cluster import wait_until
from data_commands import SECONDS_MAX
from mirroring import Stream, ending, leases, set_lease, shard_id


@pytest.mark.parametrize("is_aws", [False, True], ids=["node", "aws"])
def a_stale_corrupt_or_lost_state_repeats_and_skips_nothing(source, target, mirror, kinesis_proxy, is_aws):
    if is_aws:
        mirror.target = kinesis_proxy(target.api).imitate_aws().api
    source.create().write()
    mirror.catch_up()
    stale = mirror.state.read_bytes()
    source.write(rounds=3, keys=500, aggregates=False).split(0)
    source.write().merge(2, 3)
    mirror.catch_up()
    for content in (stale, stale.replace(b'"source":"4', b'"source":"5')):
        mirror.state.write_bytes(content)
        source.write(1)
        assert mirror.catch_up().startswith("copied 20 records")
    mirror.state.unlink()
    source.write(1)
    assert "--take-over" in mirror.failure()
    assert mirror.catch_up("--take-over") == "copied 20 records, 1680 in all\n"
    assert (target.read(), target.ranges()) == (source.written, source.ranges())


def a_take_over_needs_the_start_of_the_first_copy(source, target, mirror):
    source.create(1).write(1).written.clear()
    log = ending(
        mirror.start(*mirror.arguments("run", "--exit-when-caught-up", "--from", datetime.now(UTC).isoformat())), 0
    )
    source.write(1)
    mirror.catch_up()
    source.write(1)
    mirror.state.unlink()
    for start in ("start", "now"):
        assert "the exact --from" in mirror.failure("--take-over", "--from", start)
    mirror.catch_up("--take-over", "--from", re.search(r"--from (\S+)", log)[1])
    assert target.read() == source.written


@pytest.mark.parametrize(("shards", "rounds"), [(4, 1), (4, 0), (1, 1)])
def a_take_over_leaves_the_copy_of_another_stream_unchanged(source, target, mirror, tmp_path, shards, rounds):
    source.create(shards).write(rounds)
    mirror.catch_up()
    before = target.shards(), target.call("list_tags_for_stream")["Tags"], target.read()
    # Its first records equal those of the other stream.
    Stream(source.api, "sample").create(1).write(keys=5).split(0)
    mirror.stream, mirror.state = "sample", tmp_path / "second"
    flags = "--target-stream", target.name, "--take-over"
    assert "is not a copy of sample" in mirror.failure(*flags)
    for more in (flags[:2], flags, (*flags, "--allow-foreign-records")):
        error = mirror.failure(*more)
        assert "another source stream" in error and re.findall(r"--[a-z-]+", error) == ["--target-stream"]
    assert (target.shards(), target.call("list_tags_for_stream")["Tags"], target.read()) == before
    assert not mirror.state.exists()


def a_tag_without_a_source_is_guarded_by_records_and_completed_by_its_mirror(source, target, mirror, tmp_path):
    source.create().write(1)
    mirror.catch_up()
    [tag] = target.call("list_tags_for_stream")["Tags"]
    target.call("add_tags_to_stream", Tags={tag["Key"]: tag["Value"].rsplit("-", 1)[0]})
    original = mirror.arguments("run", "--exit-when-caught-up")
    Stream(source.api, "sample").create(1).write(1)
    mirror.stream, mirror.state = "sample", tmp_path / "second"
    flags = "--target-stream", target.name, "--take-over"
    error = mirror.failure(*flags)
    assert "Nothing shows" in error and "--allow-foreign-records" not in error
    assert "has other shards" in mirror.failure(*flags, "--allow-foreign-records")
    mirror.output(*original)
    assert target.call("list_tags_for_stream")["Tags"] == [tag]


@pytest.mark.parametrize(("age_hours", "start", "warns"), [(26, "27h", True), (26, "start", False), (0, "27h", False)])
def a_start_before_the_retention_of_an_old_stream_is_reported(source, mirror, kinesis_proxy, age_hours, start, warns):
    proxy = kinesis_proxy(source.create(1).api)
    mirror.source, proxy.hours_ahead = proxy.api, age_hours
    export = "export", source.name, mirror.state.with_name("export"), "--source", proxy.api
    for command in (export, mirror.arguments("run", "--exit-when-caught-up")):
        assert ("older than the source's retention" in ending(mirror.start(*command, "--from", start), 0)) == warns


def an_export_remembers_the_expired_records_that_it_skipped(source, target, mirror, kinesis_proxy, tmp_path):
    proxy = kinesis_proxy(source.create(1).write(1, keys=2).api)
    folder = tmp_path / "export"
    export = "export", source.name, folder, "--source", proxy.api
    mirror.output(*export)
    _expire(source.write(1, keys=2), proxy)
    proxy.hours_ahead = 25
    source.write(1, keys=2)
    mirror.output(*export, "--skip-expired")
    mirror.output(*export)
    assert "may lack records" in mirror.error("mirror", "verify", folder)
    load = mirror.start("import", folder, "--target", target.api, "--state", mirror.state)
    assert "may lack records" in ending(load, 0)


def a_copy_whose_oldest_originals_have_expired_is_taken_over_with_consent(source, target, mirror, kinesis_proxy):
    proxy = kinesis_proxy(source.create(1).write().api)
    _expire(source, proxy)
    source.write()
    mirror.catch_up()
    mirror.state.unlink()
    source.split(0)
    mirror.source = proxy.api
    source.write()
    assert "--allow-foreign-records" in mirror.failure("--take-over")
    mirror.catch_up("--take-over", "--allow-foreign-records")
    assert target.read() == source.written


def a_state_from_before_a_partly_throttled_put_repeats_nothing(source, target, mirror, kinesis_proxy):
    proxy, states = kinesis_proxy(target.create(1).api), []
    mirror.output("stream", "limits", target.name, "--write-records", 10)
    source.create(1).write()

    def put(request, forward):
        response = forward(request)
        if "SequenceNumber" in response["Records"][0]:
            states.append(mirror.state.read_bytes())
        return response if len(states) < 2 else {"__type": "AccessDeniedException"}

    proxy.hooks["PutRecords"], mirror.target = put, proxy.api
    mirror.failure()
    mirror.state.write_bytes(states[0])
    proxy.hooks.clear()
    mirror.catch_up()
    assert target.read() == source.written


def lower_settings_of_the_target_are_reported_once_and_left_alone(source, target, mirror):
    source.create(1, MaxRecordSizeInKiB=2048)
    target.create(1)
    mirror.output("stream", "limits", source.name, "--write-records", 5000, "--endpoint", source.api)
    process = mirror.follow()
    wait_until(lambda: mirror.metric("target_shortfall") == 2, "the record size and the limits")
    for stream, shortfall in [(source, 1), (target, 0)]:
        assert target.summary()["RetentionPeriodHours"] == 24
        stream.update("increase_stream_retention_period", RetentionPeriodHours=168)
        wait_until(lambda value=shortfall: mirror.metric('target_shortfall{setting="retention"}') == value, "the gauge")
    process.terminate()
    log = ending(process, 0)
    assert [log.count(text) for text in ("24 of 168 hours", "1024 of 2048 KiB", "lower shard limits")] == [1, 1, 1]


def throttling_that_delays_the_copy_is_reported(source, target, mirror, kinesis_proxy):
    proxy = kinesis_proxy(source.create(1).write().api)
    mirror.source, proxy.hours_ahead = proxy.api, 1
    mirror.output("stream", "limits", target.create(1).name, "--write-records", 25)
    assert ending(mirror.start(*mirror.arguments("run", "--exit-when-caught-up")), 0).count("write limits delay") == 1


def only_one_mirror_uses_a_state_or_a_target(source, target, mirror, tmp_path):
    source.create().write()
    first, state = mirror.follow(), mirror.state
    assert "another process is using" in mirror.failure()
    mirror.state = tmp_path / "second"
    assert "another state file" in mirror.failure()
    shutil.copy(state, mirror.state)
    mirror.follow()
    target.wait_for(source.write())
    assert "has taken over" in ending(first)


def a_mirror_whose_claim_is_delayed_does_not_write_beside_another(source, target, mirror, kinesis_proxy, tmp_path):
    source.create(1).write()
    proxy, claiming, released = kinesis_proxy(target.create(1).api), threading.Event(), threading.Event()

    def delay(request, forward):
        claiming.set()
        released.wait(SECONDS_MAX)
        return forward(request)

    proxy.hooks["AddTagsToStream"], mirror.target = delay, proxy.api
    late = mirror.start(*mirror.arguments("run"))
    assert claiming.wait(SECONDS_MAX)
    mirror.target, mirror.state = target.api, tmp_path / "second"
    early = mirror.follow()
    released.set()
    assert b"ready" in late.stdout.readline()
    wait_until(lambda: source.write(1) and early.poll() is not None, "the end of the early mirror")
    assert "has taken over" in ending(early)
    target.wait_for(source.write(1))


def an_unsuitable_target_or_state_file_is_rejected_and_left_alone(source, target, mirror):
    source.create().write(1)
    on_demand = {"StreamModeDetails": {"StreamMode": "ON_DEMAND"}}
    Stream(target.api, "auto").update("create_stream", RecordDistributionStrategy="AUTO", **on_demand)
    Stream(target.api, "scaling").update("create_stream", **on_demand)
    target.create(1).write(1)
    assert "AUTO distribution" in mirror.failure("--target-stream", "auto")
    assert "on-demand" in mirror.failure("--target-stream", "scaling")
    assert "already has records" in mirror.failure()
    assert (target.read(), len(target.shards())) == (target.written, 1)
    mirror.target = source.api
    assert "the same stream" in mirror.failure()
    mirror.state.write_text("precious")
    assert "not a state file" in mirror.failure("--target-stream", "new")
    assert mirror.state.read_text() == "precious"


def a_foreign_record_or_reshard_stops_the_mirror(source, target, mirror):
    source.create(1)
    process = mirror.follow()
    target.call("put_record", PartitionKey="foreign", Data=b"x")
    source.write()
    assert "--allow-foreign-records" in ending(process)
    assert "--allow-foreign-records" in mirror.failure()
    mirror.catch_up("--allow-foreign-records")
    target.split(0)
    expected = source.read() | {"foreign": [b"x"]}
    source.write()
    assert "split or merged by another client" in mirror.failure()
    assert target.read() == expected


@pytest.mark.parametrize(("keys", "is_aws"), [(20, False), (400, False), (20, True)])
def a_foreign_record_between_copies_is_noticed_and_not_skipped(source, target, mirror, kinesis_proxy, keys, is_aws):
    proxy, foreign = kinesis_proxy(target.api), []
    mirror.target, proxy.hides_node = proxy.api, is_aws
    source.create(1).write(1)
    mirror.catch_up()

    def intrude(request, forward):
        proxy.hooks.clear()
        foreign.append(target.call("put_record", PartitionKey="foreign", Data=b"x")["SequenceNumber"])
        return forward(request)

    proxy.hooks["PutRecords"] = intrude
    source.write(keys=keys)
    for _ in range(2):
        log = mirror.failure()
        assert f"record {foreign[0]} " in log
    mirror.target = target.api
    set_lease(source, shard_id(0), source.records(shard_id(0))[-1]["SequenceNumber"])
    mirror.output(*mirror.arguments("checkpoints", "--kcl", "app"))
    assert int(leases(target)[shard_id(0)][0]) < int(foreign[0])
    mirror.catch_up("--allow-foreign-records")
    source.write(1)
    mirror.catch_up()
    assert target.read() == source.written | {"foreign": [b"x"]}


@pytest.mark.parametrize("closed", ["split-twin", "merged-twin", "no-twin"])
def a_foreign_record_just_before_a_reshard_is_noticed_and_not_skipped(source, target, mirror, kinesis_proxy, closed):
    proxy, foreign = kinesis_proxy(target.api), {}

    def intrude(request, forward):
        proxy.hooks.clear()
        foreign.update(target.call("put_record", PartitionKey="foreign", Data=b"x"))
        return forward(request)

    mirror.target, proxy.hooks = proxy.api, {"SplitShard": intrude, "MergeShards": intrude}
    if closed == "split-twin":
        source.create(1).write(1).split(0)
    elif closed == "merged-twin":
        source.create(2).write(1).merge(0, 1)
    else:
        source.create(2)
        target.create(1)
    set_lease(source, source.shards()[-1]["ShardId"], "TRIM_HORIZON")
    source.write(1)
    for _ in range(2):
        log = mirror.failure()
        assert f"record {foreign['SequenceNumber']} " in log
    mirror.target = target.api
    move = mirror.arguments("checkpoints", "--kcl", "app")
    mirror.output(*move, "--to-group", "app")
    assert mirror.output("consume", target.name, "--group", "app", "--count", 1) == b"x\n"
    mirror.catch_up("--allow-foreign-records")
    source.write(1)
    mirror.catch_up()
    assert target.read() == source.written | {"foreign": [b"x"]}
    mirror.output(*move)
    assert leases(target)[foreign["ShardId"]][0] == "SHARD_END"


def only_a_part_of_a_backlog_is_read_back_from_a_node(source, target, mirror, kinesis_proxy):
    proxy, read = kinesis_proxy(target.api), []

    def count(request, forward):
        response = forward(request)
        read.extend(response["Records"])
        return response

    proxy.hooks["GetRecords"], mirror.target = count, proxy.api
    source.create(1).write(rounds=6, keys=350)
    mirror.catch_up()
    assert 0 < len(read) < 1000


@pytest.mark.parametrize("minutes_left", [4, 60])
def a_new_copy_warns_of_records_that_are_about_to_expire(source, mirror, kinesis_proxy, minutes_left):
    proxy = kinesis_proxy(source.create().write(1).api)
    mirror.source, proxy.hours_ahead = proxy.api, 24 - minutes_left / 60
    log = ending(mirror.start(*mirror.arguments("run", "--exit-when-caught-up")), 0)
    assert ("expire within five minutes" in log) == (minutes_left < 5)


@pytest.mark.parametrize("side", ["source", "target"])
def a_re_created_stream_stops_the_mirror(source, target, mirror, side, request):
    source.create().write()
    process = mirror.follow()
    target.wait_for(source)
    stream = request.getfixturevalue(side)
    stream.call("delete_stream")
    stream.create()
    for log in (ending(process), mirror.failure()):
        assert f"the {side} " in log and "deleted or re-created" in log


def a_target_that_was_rolled_back_is_noticed_and_filled_again(source, mirror, start_node, tmp_path):
    node = start_node(data_dir=tmp_path / "standby")
    source.create()
    for copy in ("old", "new"):
        source.write()
        mirror.target = node.api
        mirror.catch_up()
        node.stop()
        node.data_dir = shutil.copytree(node.data_dir, tmp_path / copy)
        node.start()
    node.stop()
    node.data_dir = tmp_path / "standby"
    mirror.target = node.start().api
    assert "has lost the copied record" in mirror.failure()
    mirror.state.unlink()
    mirror.catch_up("--take-over")
    assert Stream(node.api).read() == source.written


def a_source_that_was_rolled_back_stops_the_mirror(target, mirror, start_node, tmp_path):
    node = start_node("--groups=1", f"--stream={target.name}:1", data_dir=tmp_path / "primary")
    node.stop()
    snapshot = shutil.copytree(node.data_dir, tmp_path / "snapshot")
    mirror.source = node.start().api
    lost, written = Stream(node.api).write(20), time.time()
    mirror.catch_up()
    node.stop()
    node.data_dir = snapshot
    mirror.source = node.start().api
    wait_until(lambda: time.time() > written + 1, "a later second of arrival")
    for rounds in (1, 40):
        Stream(node.api).write(rounds)
        assert "was rolled back" in mirror.failure()
    assert target.read() == lost.written


def a_source_that_was_restored_to_before_a_split_stops_the_mirror(source, target, mirror, start_node, tmp_path):
    source.create(1).write(1)
    mirror.output("backup", "create", tmp_path / "backup", "--endpoint", source.api)
    source.split(0)
    mirror.catch_up()
    mirror.source = start_node("--groups=1", f"--key-file={tmp_path}/source/master-keys", data_dir=tmp_path / "new").api
    mirror.output("backup", "restore", tmp_path / "backup", "--endpoint", mirror.source)
    Stream(mirror.source).write(1).split(0)
    assert "as after a restore" in mirror.failure()
    assert target.read() == source.written


def _expire(source, proxy):
    """Hides the records and the closed shards that the source has now."""
    records = {record["SequenceNumber"] for shard in source.shards() for record in source.records(shard["ShardId"])}
    closed = {shard["ShardId"] for shard in source.shards() if "EndingSequenceNumber" in shard["SequenceNumberRange"]}

    def without(member, key, hidden):
        def hook(request, forward):
            response = forward(request | {"Limit": 10_000})
            return response | {member: [item for item in response[member] if item[key] not in hidden]}

        return hook

    def iterator(request, forward):
        return {"__type": "ResourceNotFoundException"} if request["ShardId"] in closed else forward(request)

    proxy.hooks = {
        "GetRecords": without("Records", "SequenceNumber", records),
        "ListShards": without("Shards", "ShardId", closed),
        "GetShardIterator": iterator,
    }


def expired_records_and_shards_stop_the_mirror_until_the_gap_is_accepted(source, target, mirror, kinesis_proxy):
    proxy = kinesis_proxy(source.create().write().api)
    mirror.source = proxy.api
    mirror.catch_up()
    source.write().split(0)
    source.write().merge(3, 1)
    _expire(source, proxy)
    proxy.hours_ahead, source.written = 25, target.read()
    source.write().update("increase_stream_retention_period", RetentionPeriodHours=48)
    for _ in range(2):
        assert "expired unread" in mirror.failure()
    mirror.catch_up("--skip-expired")
    assert target.read() == source.written


def a_retention_that_was_lower_between_two_runs_is_a_gap(source, mirror, kinesis_proxy):
    source.create(1).write().update("increase_stream_retention_period", RetentionPeriodHours=168)
    proxy = kinesis_proxy(source.api)
    mirror.source = proxy.api
    mirror.catch_up()
    proxy.hours_ahead = 30
    mirror.catch_up()
    _expire(source.write(), proxy)
    proxy.hours_ahead = 60
    assert "expired unread" in mirror.failure()
    mirror.catch_up("--skip-expired")


def an_idle_shard_whose_last_record_has_expired_is_no_gap(source, target, mirror, kinesis_proxy):
    proxy = kinesis_proxy(source.create(1).write().api)
    mirror.source = proxy.api
    process = mirror.follow()
    target.wait_for(source)
    _expire(source, proxy)
    wait_until(lambda: mirror.metric("records_total") == 60, "the acknowledgements")
    reads, hook = [], proxy.hooks["GetRecords"]
    proxy.hours_ahead = 20
    proxy.hooks["GetRecords"] = lambda *call: reads.append(call) or hook(*call)
    wait_until(lambda: len(reads) > 3, "reads of the idle shard")
    process.kill()
    process.wait()
    proxy.hours_ahead = 40
    source.write()
    mirror.catch_up()
    assert target.read() == source.written


@pytest.mark.parametrize("existing", [0, 5])
def uneven_shards_whose_parents_have_expired_get_twins(source, target, mirror, kinesis_proxy, existing):
    source.create().split(0)
    source.split(1)
    source.merge(3, 4)
    proxy = kinesis_proxy(source.api)
    _expire(source, proxy)
    mirror.source = proxy.api
    if existing:
        target.create(existing)
    source.write()
    mirror.catch_up()
    assert (target.read(), target.summary()["OpenShardCount"]) == (source.written, 3)


def a_full_disk_stops_the_mirror_without_a_gap(source, target, mirror):
    source.create(1).write(rounds=4, keys=500)
    assert "cannot write" in mirror.with_full_disk(*mirror.arguments("run", "--exit-when-caught-up"))
    assert target.read()
    mirror.catch_up()
    assert target.read() == source.written
