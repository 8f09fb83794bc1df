"""`anabranch group recover` continues a cluster whose catalog has lost its majority, or whose disks were restored."""

import json
import shutil
import signal
import subprocess
from pathlib import Path

import clients
import corruption
import pytest
import reading
import servers
import tiered
from botocore.exceptions import BotoCoreError, ClientError
from bulk import Bulk
from channels.archive import shift_signatures
from clocks import confirm_clock, shifted_clock
from cluster import Cluster, free_address, page, wait_until
from data_commands import Commands
from majorities import recover_command, voters
from node import binary, clean_environment
from places import Place
from restorable import assert_restorable, back_up
from tiered import payloads, put, read

STREAM = "orders"
SHARD = "shardId-000000000000"


def _start(make_cluster, nodes, *options):
    return make_cluster(groups=1).start_at([None] * nodes, f"{STREAM}:1", "--no-limits", *options)


def _commands(member):
    return Commands(member.api, **tiered.KEYS)


def _plan(member, *command):
    """Waits until the nodes have noticed a loss, or found each other."""
    run = _commands(member).run
    return json.loads(wait_until(lambda: run(*command, "--output", "json").stdout, lambda: run(*command).stderr))


def _recover(member, lost=None):
    command = recover_command(lost) if lost else ["group", "recover"]
    _plan(member, *command)
    recovered = _commands(member).json(*command, "--yes")
    _commands(member).output("health", "--wait", "--timeout", 100)
    return recovered


def _lose(cluster, lost):
    for node in lost:
        cluster.nodes.pop(node).kill()


def _take_image(member):
    member.signal(signal.SIGSTOP)
    try:
        stat = Path(f"/proc/{member.pid}/stat")
        wait_until(lambda: stat.read_text().rpartition(") ")[2].startswith("T"), "the pause")
        return Path(shutil.copytree(member.data, f"{member.data}-image"))
    finally:
        member.signal(signal.SIGCONT)


def _restore_images(cluster):
    cluster.kill_all()
    for member in cluster.nodes.values():
        shutil.rmtree(member.data)
        shutil.copytree(f"{member.data}-image", member.data)
        _commands(member).output("group", "recover", "--restored", member.data, "--yes")
    cluster.start_all()


def _after(api, number):
    client = clients.kinesis(api, attempts=10)
    iterator = reading.iterator(client, STREAM, SHARD, "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=number)
    return payloads(client.get_records(ShardIterator=iterator)["Records"])


def the_plan_warns_of_a_continuous_backup_that_the_survivors_catalog_has_missed(make_cluster, tmp_path):
    cluster = _start(make_cluster, 3)
    survivor, other, _ = cluster.nodes.values()
    with _commands(other) as anabranch:
        # The catalog records every backup of this interval, and the survivor has a record from after the first.
        series = anabranch.start("backup", "create", tmp_path / "backups", "--every", "60s")
        assert series.stdout.readline()
        kept = put(other.api, STREAM)
        anabranch.output("group", "verify")
        survivor.kill()
        missed = put(other.api, STREAM)
        assert any(b" %d records" % (len(kept) + len(missed)) in line for line in series.stdout)
    _lose(cluster, {2, 3})
    survivor.start()

    planned = _plan(survivor, *recover_command({2, 3}))
    [last] = planned["last_records"]
    assert last["arrival"] > planned["last_backup"] and planned["behind_backup"] == [last["group"]]
    _recover(survivor, {2, 3})


def three_nodes_continue_from_a_survivor_that_has_missed_a_stream(make_cluster, tmp_path):
    cluster = _start(make_cluster, 3)
    survivor, other, _ = cluster.nodes.values()
    back_up(other.api, tmp_path / "backups")
    kept = put(other.api, STREAM)
    _commands(other).output("group", "verify")
    survivor.kill()
    missed = put(other.api, STREAM)
    clients.kinesis(other.api, attempts=10).create_stream(StreamName="missed", ShardCount=1)
    _lose(cluster, {2, 3})
    survivor.start()

    planned = _plan(survivor, *recover_command({2, 3}))
    assert planned["plan"]["groups"][0].items() >= {"group": 0, "survivors": [1]}.items()
    assert planned["last_records"][0]["arrival"] > planned["last_backup"] and not planned["behind_backup"]
    assert "add them all to --lost-nodes" in _commands(survivor).error(*recover_command({2}), "--yes")
    assert b"group recover --lost-nodes 2,3" in _commands(survivor).run("health").stdout
    _recover(survivor, {2, 3})

    later = put(survivor.api, STREAM)
    assert min(later.values()) > max(missed.values())
    survivor.kill()
    survivor.start()
    joined = [cluster.add("--no-limits", "--key-file", str(cluster.key_file)) for _ in range(2)]
    _commands(survivor).output("health", "--wait", "--timeout", 100)
    assert all(own == cluster.nodes.keys() for own in voters(cluster).values())
    assert read(joined[0].api, STREAM) == kept | later
    assert clients.kinesis(joined[1].api).list_streams()["StreamNames"] == [STREAM]
    assert_restorable(survivor.api, tmp_path / "backups")


def a_corrupt_group_of_the_only_survivor_waits_for_a_new_node_while_the_others_serve(make_cluster):
    cluster = make_cluster(groups=2).start_at([None] * 3, f"{STREAM}:1", "--no-limits")
    survivor, replaced, _ = cluster.nodes.values()
    commands = _commands(survivor)
    commands.output("stream", "create", "discarded", "--shards=1")
    group = wait_until(lambda: cluster.shard_groups("discarded"), "the stream in the status")[SHARD]
    assert group != cluster.shard_groups(STREAM)[SHARD]
    kept = put(survivor.api, STREAM)
    discarded = put(survivor.api, "discarded")
    commands.output("group", "verify")
    survivor.stop()
    _lose(cluster, {2, 3})
    (manifest,) = survivor.data.glob(f"groups/{group:05}*/MANIFEST-*")
    manifest.write_bytes(manifest.read_bytes()[::-1])
    survivor.start()

    command = [*recover_command({2, 3}), "--discard-corrupt"]
    advice = f"group {group} stays stopped"
    wait_until(lambda: advice in str(_plan(survivor, *command)["waiting"]), "the corrupt group in the plan")
    assert "in these streams: discarded" in str(_plan(survivor, *command)["waiting"])
    assert b"`anabranch group recover --lost-nodes 2,3 --discard-corrupt`" in commands.run("health").stdout
    assert advice in commands.error(*command, "--yes").splitlines()[-1]
    wait_until(lambda: commands.run("tail", STREAM, "--exit-at-end").returncode == 0, "the other group")
    assert read(survivor.api, STREAM) == kept
    remedy = commands.run("health").stdout.decode().partition("to regain the majority")[2].splitlines()[0]
    assert "`anabranch group recover --discard-corrupt`" in remedy and "node 2" not in remedy

    # The new node has a lost one's address, as in a StatefulSet.
    shutil.rmtree(replaced.data)
    replaced.start()
    cluster.nodes[replaced.id] = replaced
    commands.output(*command, "--yes")
    cluster.add("--no-limits", "--key-file", str(cluster.key_file))
    commands.output("health", "--wait", "--timeout", 100)
    later = put(survivor.api, "discarded")
    assert min(later.values()) > max(discarded.values())
    assert read(survivor.api, "discarded") == later
    assert read(survivor.api, STREAM) == kept


def a_recovered_group_that_cannot_be_copied_is_named_and_keeps_no_node_unready(request, tmp_path):
    cluster = Cluster(tmp_path / "cluster")
    request.addfinalizer(cluster.end)
    members = servers.of_one_list(cluster, {number: (free_address(), free_address(), []) for number in (1, 2, 3)})
    # A log that still has the records would fill the new replicas.
    small_log = {"ANABRANCH_SERVER_LOG_QUOTA_BYTES": str(16 << 20), "ANABRANCH_SERVER_MEMORY_MEMTABLE_BYTES": str(8 << 20)}
    for member in members.values():
        member.place = Place(member.data.name, member.data, environment=small_log)
    servers.start(cluster, list(members.values()))
    cluster.wait_settled()
    survivor, *lost = cluster.nodes.values()
    lost_ids = {member.id for member in lost}
    commands = _commands(survivor)
    commands.output("stream", "create", STREAM, "--shards=1")
    group = wait_until(lambda: cluster.shard_groups(STREAM), "the stream in the status")[SHARD]
    Bulk(STREAM).fill_to(cluster.apis(), 40)
    cluster.wait_settled(lag_entries_max=0)
    survivor.stop()
    _lose(cluster, lost_ids)
    corruption.flip(survivor.data, 0.1)
    survivor.start()
    _plan(survivor, *recover_command(lost_ids))
    commands.output(*recover_command(lost_ids), "--yes")

    for member in lost:
        shutil.rmtree(member.data)
        member.start()
        cluster.nodes[member.id] = member
    fault = f"group {group} has only one replica, on node {survivor.id}, with corrupt records: its copy"
    wait_until(lambda: fault.encode() in commands.run("health").stdout, lambda: commands.run("health").stdout)
    wait_until(lambda: all(json.loads(page(member.api, "/status"))["ready"] for member in lost), "the new nodes")
    assert b"discards nothing" in commands.run("group", "recover", "--discard-corrupt").stderr

    commands.output("stream", "split", STREAM, SHARD)
    children = wait_until(lambda: cluster.shard_groups(STREAM).items() - {(SHARD, group)}, "the children")
    assert group not in dict(children).values()


def lost_nodes_remember_their_removal_until_their_directories_are_marked_as_restored(make_cluster, tmp_path):
    cluster = _start(make_cluster, 3)
    survivor, *lost = cluster.nodes.values()
    records = put(survivor.api, STREAM)
    back_up(survivor.api, tmp_path / "backups")
    _commands(survivor).output("group", "verify")
    _lose(cluster, {2, 3})
    _recover(survivor, {2, 3})
    cluster.nodes |= {member.id: member for member in lost}

    def are_removed():
        return all(b"was removed from the cluster" in _commands(member).run("health").stderr for member in lost)

    for member in lost:
        member.launch()
    wait_until(are_removed, "the removal")
    _lose(cluster, {1})
    cluster.kill_all()
    for member in lost:
        member.launch()
    wait_until(lambda: page(lost[0].api, "/health/ready") is not None or are_removed(), "the start")
    for member in lost:
        assert page(member.api, "/health/ready") is None
        with pytest.raises((BotoCoreError, ClientError)):
            clients.kinesis(member.api).put_record(StreamName=STREAM, PartitionKey="k", Data=b"lost")

    cluster.kill_all()
    directories = [f"--data-dir={member.data}" for member in lost]
    _commands(survivor).output("backup", "salvage", tmp_path / "salvaged", *directories)
    for member in lost:
        _commands(member).output("group", "recover", "--restored", member.data, "--yes")
    cluster.start_all()
    _recover(lost[0], {1})
    assert read(lost[0].api, STREAM) == records
    assert_restorable(lost[0].api, tmp_path / "backups")
    cluster.splits_groups = True
    cluster.add("--no-limits", "--key-file", str(cluster.key_file))


def five_nodes_that_lose_three_continue_from_the_latest_catalog(make_cluster, tmp_path):
    cluster = _start(make_cluster, 5)
    assert voters(cluster)[0] == cluster.nodes.keys()
    behind, latest = cluster.nodes[1], cluster.nodes[2]
    back_up(latest.api, tmp_path / "backups")
    behind.stop()
    client = clients.kinesis(latest.api, attempts=10)
    client.add_tags_to_stream(StreamName=STREAM, Tags={"late": "yes"})
    tags = wait_until(lambda: client.list_tags_for_stream(StreamName=STREAM)["Tags"], "the tag")
    _lose(cluster, {3, 4, 5})
    # As a leader, it would update the other survivor.
    latest.stop()
    latest.start()
    assert "node 1 has a replica of group 0" in _commands(latest).error(*recover_command({3, 4, 5}), "--yes")

    behind.start()
    assert _recover(behind, {3, 4, 5})["plan"]["groups"][0]["survivors"] == [latest.id]
    assert clients.kinesis(behind.api, attempts=10).list_tags_for_stream(StreamName=STREAM)["Tags"] == tags
    assert put(behind.api, STREAM) == read(latest.api, STREAM)
    assert_restorable(latest.api, tmp_path / "backups")
    cluster.splits_groups = True
    cluster.add("--no-limits", "--key-file", str(cluster.key_file))


@pytest.mark.parametrize("nodes", [1, 3])
def sequence_numbers_keep_rising_when_the_same_images_are_restored_twice(make_cluster, tmp_path, nodes):
    cluster = _start(make_cluster, nodes)
    first = cluster.nodes[1]
    kept = {}
    for member in cluster.nodes.values():
        kept |= put(first.api, STREAM)
        wait_until(lambda: _commands(first).run("group", "verify").returncode == 0, "equal replicas")
        _take_image(member)

    for _ in range(2):
        checkpoint = max(number for _ in range(50) for number in put(first.api, STREAM, count=1).values())
        back_up(first.api, tmp_path / "backups")
        _restore_images(cluster)
        assert page(first.api, "/health/ready") is None
        with pytest.raises(ClientError):
            clients.kinesis(first.api).put_record(StreamName=STREAM, PartitionKey="k", Data=b"too early")
        plan = wait_until(lambda: _commands(first).run("group", "recover").stdout, "the plan")
        assert b"has reached generation 3 or more" in plan and b"`--generation 7` after generation 6" in plan
        assert _recover(first)["catalog"]["is_restored"]

        later = put(first.api, STREAM)
        assert min(later.values()) > checkpoint
        assert _after(first.api, checkpoint) == later
        assert read(first.api, STREAM) == kept | later

    cluster.kill_all()
    cluster.start_all()
    _commands(first).output("health", "--wait", "--timeout", 100)
    assert min(put(first.api, STREAM).values()) > max(later.values())
    assert_restorable(first.api, tmp_path / "backups")


def a_restored_node_that_has_not_restarted_survives_the_loss_of_the_others(make_cluster, tmp_path):
    cluster = _start(make_cluster, 3)
    first = cluster.nodes[1]
    kept = put(first.api, STREAM)
    for member in cluster.nodes.values():
        _take_image(member)
    _restore_images(cluster)
    _recover(first)
    back_up(first.api, tmp_path / "backups")

    _lose(cluster, {2, 3})
    assert not _recover(first, {2, 3})["catalog"]["is_restored"]
    assert read(first.api, STREAM) == kept
    assert_restorable(first.api, tmp_path / "backups")
    cluster.splits_groups = True


@pytest.mark.parametrize("is_lost", [True, False], ids=["lost", "discarded"])
def an_older_image_continues_if_the_newest_is_never_copied(request, tmp_path, is_lost):
    cluster = Cluster(tmp_path / "cluster", groups=1)
    request.addfinalizer(cluster.end)
    cluster.start_at([None] * 3, f"{STREAM}:1", "--no-limits")
    first, second, newest = cluster.nodes.values()
    commands = _commands(first)
    corruption.fill(clients.kinesis(first.api, attempts=10), STREAM)
    kept = read(first.api, STREAM)
    wait_until(lambda: commands.run("group", "verify").returncode == 0, "equal replicas")
    _take_image(first)
    _take_image(second)
    missed = put(first.api, STREAM)
    back_up(first.api, tmp_path / "backups")
    wait_until(lambda: commands.run("group", "verify").returncode == 0, "equal replicas")
    newest.stop()
    corruption.flip(Path(shutil.copytree(newest.data, f"{newest.data}-image")), 0.5)
    _restore_images(cluster)

    _plan(first, "group", "recover")
    command = [binary(), "group", "recover", "--yes", "--endpoint", first.api]
    with subprocess.Popen(command, env=clean_environment() | tiered.KEYS) as recovery:
        try:
            wait_until(lambda: b"recover --discard-corrupt" in commands.run("health").stdout, "the failed copy")
        finally:
            recovery.kill()
    if is_lost:
        wait_until(lambda: voters(cluster)[0] == cluster.nodes.keys(), "the catalog's voters")
        _lose(cluster, {newest.id})
        _recover(first, {newest.id})
    else:
        commands.output("group", "recover", "--discard-corrupt", "--yes")

    later = put(first.api, STREAM)
    assert min(later.values()) > max(missed.values())
    assert read(first.api, STREAM) == kept | later
    assert_restorable(first.api, tmp_path / "backups")


@pytest.mark.parametrize(
    ("operation", "arguments", "lacking"),
    [
        ("create_stream", {"StreamName": "newer", "ShardCount": 1}, "lacks a stream,"),
        ("increase_stream_retention_period", {"RetentionPeriodHours": 48}, "lacks a setting of stream orders"),
        ("split_shard", {"ShardToSplit": SHARD, "NewStartingHashKey": "9"}, "lacks a shard of stream orders"),
    ],
)
def a_catalog_that_is_older_than_a_data_group_is_rejected(request, tmp_path, operation, arguments, lacking):
    # The fixture would wait for a ready node at the end.
    cluster = Cluster(tmp_path / "cluster", groups=1)
    request.addfinalizer(cluster.end)
    cluster.start_at([None], f"{STREAM}:1", "--no-limits")
    member = cluster.nodes[1]
    image = _take_image(member)
    records = put(member.api, STREAM)
    client = clients.kinesis(member.api)
    getattr(client, operation)(**({"StreamName": STREAM} | arguments))
    client.get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
    member.stop()
    # The data group is then ahead of its log, as after a snapshot from its leader.
    for store in (path for path in member.data.glob("groups/00001*") if path.is_dir()):
        shutil.rmtree(image / "groups" / store.name)
        shutil.copytree(store, image / "groups" / store.name)
    _restore_images(cluster)

    error = _commands(member).error("group", "recover", "--yes")
    assert lacking in error and "anabranch backup salvage" in error
    assert operation == "split_shard" or read(member.api, STREAM) == records


def a_stale_catalog_keeps_the_objects_of_streams_that_were_tiered_or_created_later(make_cluster, tmp_path):
    tier = tmp_path / "tier"
    cluster = _start(make_cluster, 3, f"--tier={tier}")
    survivor, other, _ = cluster.nodes.values()
    _commands(other).output("health", "--wait")
    survivor.stop()
    clients.kinesis(other.api, attempts=10).create_stream(StreamName="lost", ShardCount=1)
    for stream in (STREAM, "lost"):
        _commands(other).output("stream", "retention", stream, "--local", "1s")
    records = tiered.put_object(other.api, STREAM)
    lost_records = tiered.put_object(other.api, "lost")
    back_up(other.api, tmp_path / "backups")
    _lose(cluster, {2, 3})
    survivor.start()

    [lost] = _recover(survivor, {2, 3})["lost_folders"]
    assert lost["stream"] is None and tiered.objects(tier)[-1].is_relative_to(tier / lost["folder"])
    assert read(survivor.api, STREAM) == records
    clients.kinesis(survivor.api).create_stream(StreamName="new", ShardCount=1)
    _commands(survivor).output("stream", "retention", "new", "--local", "1s")
    assert tiered.put_object(survivor.api, "new") == read(survivor.api, "new")
    assert tiered.in_tier(tier, lost_records) == lost_records
    assert_restorable(survivor.api, tmp_path / "backups")


def the_objects_of_a_lost_reshard_are_kept_and_named_by_the_plan_the_log_and_tier_verify(make_cluster, tmp_path):
    tier = tmp_path / "tier"
    cluster = _start(make_cluster, 1, f"--tier={tier}", tiered.LOCAL)
    member = cluster.nodes[1]
    kept = tiered.put_object(member.api, STREAM)
    _take_image(member)
    _commands(member).output("stream", "scale", STREAM, "--shards", 2)
    lost = tiered.put_object(member.api, STREAM)
    back_up(member.api, tmp_path / "backups")
    _restore_images(cluster)
    plan = wait_until(lambda: _commands(member).run("group", "recover").stdout, "the plan").decode()
    planned = _recover(member)["lost_folders"]
    assert read(member.api, STREAM) == kept
    assert tiered.in_tier(tier, lost) == lost

    def warnings():
        return [line for line in cluster.last_lines() if "a shard that the recovery has lost" in line]

    _, *folders = sorted({path.parents[1].relative_to(tier) for path in tiered.objects(tier)})
    wait_until(lambda: len(warnings()) >= 2, "a warning for each child")
    assert sorted(line.rpartition("folder=")[2] for line in warnings()) == [f'"{folder}"' for folder in folders]

    assert [(own["stream"], own["folder"]) for own in planned] == [(STREAM, str(folder)) for folder in folders]
    verified = _commands(member).output("tier", "verify", STREAM).decode()
    for shard, folder in enumerate(folders, 1):
        assert f"{folder}: the lost shardId-{shard:012} of stream {STREAM}" in plan
        assert f"unused: the lost shardId-{shard:012}: {folder}: deleted with the stream" in verified
    assert "is deleted with its stream" in plan

    # The new shards reuse the IDs.
    _commands(member).output("stream", "scale", STREAM, "--shards", 2)
    tiered.put_object(member.api, STREAM)
    verified = _commands(member).output("tier", "verify", STREAM).decode()
    for folder in folders:
        assert f"{folder}/0/{0:012} to {0:012}: deleted with the shard's later records, from 20" in verified
    assert_restorable(member.api, tmp_path / "backups")


def a_longer_retention_that_no_image_has_can_be_set_again_before_records_expire(start_node, tmp_path, monkeypatch):
    tier = tmp_path / "tier"
    node = start_node("--no-limits", f"--tier={tier}", tiered.LOCAL, f"--stream={STREAM}:1", "--stream=short:1")
    node.stop()
    image = shutil.copytree(node.data_dir, f"{node.data_dir}-image")
    _commands(node.restart()).output("stream", "retention", STREAM, "7d")
    records = tiered.put_object(node.api, STREAM)
    tiered.put_object(node.api, "short")
    node.stop()
    shutil.rmtree(node.data_dir)
    shutil.copytree(image, node.data_dir)
    _commands(node).output("group", "recover", "--restored", node.data_dir, "--yes")

    def start_later(hours):
        node.environment = shifted_clock(tmp_path, hours)
        shift_signatures(monkeypatch, hours)
        confirm_clock(node.restart().api, node.environment)
        return Commands(node.api, **tiered.KEYS, **node.environment)

    # A shard advances its group's clock before it takes over its objects, so that must follow the confirmation.
    [marker] = tier.glob("*/marker-*")
    hidden = marker.rename(tmp_path / "marker")
    commands = start_later(25)
    hidden.rename(marker)
    assert wait_until(lambda: read(node.api, STREAM), "the return of the tier") == records
    assert b"No record expires for an hour" in commands.output("group", "recover", "--yes")
    assert read(node.api, STREAM) == records
    commands.output("stream", "retention", STREAM, "7d")

    node.stop()
    start_later(27)
    wait_until(lambda: not read(node.api, "short"), "the end of the pause")
    assert read(node.api, STREAM) == records


def readers_from_the_start_skip_no_record_and_no_closed_shard_while_expiry_is_paused(start_node, tmp_path, monkeypatch):
    node = start_node("--no-limits", f"--stream={STREAM}:1")
    records = put(node.api, STREAM)
    _commands(node).output("stream", "scale", STREAM, "--shards", 2)
    records |= put(node.api, STREAM)
    node.stop()
    _commands(node).output("group", "recover", "--restored", node.data_dir, "--yes")
    node.environment = shifted_clock(tmp_path, 48)
    shift_signatures(monkeypatch, 48)

    Commands(node.restart().api, **tiered.KEYS, **node.environment).output("group", "recover", "--yes")
    assert read(node.api, STREAM) == records


def only_the_directory_of_a_stopped_node_is_marked_and_only_after_a_confirmation(start_node, tmp_path):
    node = start_node()
    mark = ("group", "recover", "--restored")
    assert "a node is running on it" in _commands(node).error(*mark, node.data_dir, "--yes")
    assert "no identity.toml" in _commands(node).error(*mark, tmp_path / "missing", "--yes")
    node.stop()
    assert "nothing was changed" in _commands(node).error(*mark, node.data_dir)
    _commands(node.restart()).output("health", "--wait", "--timeout", 100)
