"""The tier has objects that a shard's row lacks: after a recovery, in a restored directory, or after a backup."""

import re
import shutil
import signal
from datetime import UTC, datetime, timedelta

import clients
import pytest
import reading
import tiered
from botocore.exceptions import ClientError
from channels.archive import wait_active
from clocks import confirm_clock, shifted_clock
from cluster import wait_until
from data_commands import Commands
from majorities import recover_command, voters
from restorable import assert_restorable, back_up
from seaweed import BUCKET, Seaweed
from tiered import LOCAL, in_tier, payloads, put, put_object, read, wait_for_release

SHARD = "shardId-000000000000"


@pytest.fixture
def tier(tmp_path):
    return tmp_path / "tier"


@pytest.fixture
def node(start_node, tier):
    return start_node("--no-limits", f"--tier={tier}", LOCAL, "--stream=orders:1")


def _save(node):
    """Returns a function that gives the stopped node its present directory again, and starts it."""
    node.stop()
    image = shutil.copytree(node.data_dir, f"{node.data_dir}-image")
    node.restart()

    def restore():
        shutil.rmtree(node.data_dir)
        shutil.copytree(image, node.data_dir)
        return node.restart().api

    return restore


def _hide_marker(tier):
    """The nodes cannot use the tier until the result is called."""
    [marker] = tier.glob("*/marker-*")
    marker.unlink()
    return lambda: marker.write_text("marker")


def _contents(tier):
    return {path: path.read_bytes() for path in tiered.objects(tier)}


def a_restored_directory_takes_over_newer_objects_and_numbers_its_first_put_after_them(node, tier):
    records = put_object(node.api, "orders")
    Commands(node.api).output("stream", "retention", "orders", "--local=1h")
    records |= put(node.api, "orders")
    restore = _save(node)
    # The second restore finds objects of two generations.
    for generation in ("1", "2"):
        Commands(node.api).output("stream", "retention", "orders", "--local=1s")
        records |= put_object(node.api, "orders") | put_object(node.api, "orders")
        node.stop()
        new = put(restore(), "orders")
        assert min(new.values()) > max(records.values())
        records |= new
        assert read(node.api, "orders") == records
        Commands(node.api).output("stream", "retention", "orders", "--local=1s")
        wait_for_release(node.api, "orders")
        assert tiered.objects(tier)[-1].parent.name == generation
    node.kill()
    assert read(node.restart().api, "orders") == in_tier(tier, records) == records
    Commands(node.api).output("tier", "verify", "orders")
    put_object(node.api, "orders")
    assert tiered.objects(tier)[-1].parent.name == "2", "an ordinary start takes no generation"


def a_restored_directory_that_has_accepted_puts_keeps_them_and_names_the_other_objects(capfd, node, tier):
    records = put_object(node.api, "orders")
    restore = _save(node)
    # These counters are above those of the put after the restore.
    for _ in range(30):
        put(node.api, "orders", count=1)
    wait_for_release(node.api, "orders")
    node.stop()
    before = _contents(tier)
    end_outage = _hide_marker(tier)
    records |= put(restore(), "orders")
    end_outage()
    wait_for_release(node.api, "orders")
    assert read(node.api, "orders") == records
    assert before.items() < _contents(tier).items()
    unused = f"{list(before)[1].relative_to(tier)} to {list(before)[-1].name}"
    assert unused in capfd.readouterr().err

    # The default retention is a day, and the default grace period a week.
    deletion = f"unused: {SHARD}: {unused}: deleted with the shard's later records, from "
    line, _ = Commands(node.api).output("tier", "verify", "orders").decode().splitlines()
    time = datetime.fromisoformat(line.removeprefix(deletion).split()[0])
    assert timedelta(days=7, hours=23) < time - datetime.now(UTC) <= timedelta(days=8)


@pytest.mark.parametrize("is_real", [True, False])
def a_restored_directory_finds_newer_objects_in_the_listings_of_a_bucket(start_node, tmp_path, is_real):
    with Seaweed(tmp_path / "seaweed") if is_real else tiered.Store() as store:
        variables = store.variables() if is_real else store.variables
        node = start_node(
            f"--tier=s3://{BUCKET}/tier", LOCAL, "--stream=orders:1", "--stream=empty:1", environment=variables
        )
        known = put_object(node.api, "orders")
        restore = _save(node)
        newer = {stream: put_object(node.api, stream) for stream in ("orders", "empty")}
        node.stop()
        assert read(restore(), "orders") == known | newer["orders"]
        assert read(node.api, "empty") == newer["empty"]
        node.stop()


def expired_records_do_not_return_with_their_objects(capfd, node, tier, tmp_path):
    restore = _save(node)
    put_object(node.api, "orders")
    node.stop()
    node.environment = shifted_clock(tmp_path, 25)
    end_outage = _hide_marker(tier)
    confirm_clock(restore(), node.environment)
    end_outage()
    log = []
    wait_until(lambda: log.append(capfd.readouterr().err) or "took over objects" in "".join(log), "the extension")
    assert Commands(node.api, **node.environment).output("tail", "orders", "--exit-at-end") == b""


def _after_giving_up(api):
    """The records after the shard's only unreadable range."""
    run = Commands(api)

    def unreadable():
        return re.findall(r"unreadable: .* through (\d+)", run.run("tier", "verify", "orders").stdout.decode())

    [through] = wait_until(unreadable, "the extension")
    run.output("tier", "give-up", "orders", "--through", through)
    client = clients.kinesis(api, attempts=10)
    after = reading.iterator(client, "orders", SHARD, "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=through)
    return payloads(reading.to_tip(client, after))


def _first_response(api):
    client = clients.kinesis(api, attempts=10)
    return payloads(client.get_records(ShardIterator=reading.iterator(client, "orders", SHARD))["Records"])


@pytest.mark.parametrize("harm", ["missing", "corrupt"])
@pytest.mark.parametrize("has_more", [False, True])
def a_bad_object_costs_neither_its_local_records_nor_the_later_objects(node, tier, harm, has_more):
    Commands(node.api).output("stream", "retention", "orders", "--local=1h")
    local = put(node.api, "orders")
    restore = _save(node)
    if has_more:
        put(node.api, "orders")
    Commands(node.api).output("stream", "retention", "orders", "--local=1s")
    wait_for_release(node.api, "orders")
    later = put_object(node.api, "orders")
    node.stop()
    first = tiered.objects(tier)[0]
    first.unlink() if harm == "missing" else first.write_bytes(first.read_bytes()[:-1])
    api = restore()
    if not has_more:
        assert read(api, "orders") == local | later
        return

    if harm == "corrupt":
        wait_until(lambda: f"{first.name}, or move it".encode() in Commands(api).run("health").stdout, "the fault")
        first.unlink()
    assert _after_giving_up(api) == later
    assert _first_response(api) == local


def a_trim_after_the_copy_can_be_repeated_and_costs_no_other_record(node, tier):
    put_object(node.api, "orders")
    Commands(node.api).output("stream", "retention", "orders", "--local=1h")
    put(node.api, "orders")
    restore = _save(node)
    Commands(node.api).output("stream", "retention", "orders", "--local=1s")
    wait_for_release(node.api, "orders")
    kept = put_object(node.api, "orders")
    node.stop()
    # A trim does this after its grace period.
    for path in tiered.objects(tier)[:-1]:
        path.unlink()
    Commands(restore()).output("stream", "trim", "orders", "--before-sequence-number", min(kept.values()), "--yes")
    assert read(node.api, "orders") == kept


@pytest.mark.parametrize("bad", ["first", "last"])
def an_extension_skips_no_bad_object_at_either_end(node, tier, bad):
    restore = _save(node)
    _, last = (put_object(node.api, "orders") for _ in range(2))
    node.stop()
    paths = tiered.objects(tier)
    paths[0].unlink() if bad == "first" else paths[1].write_bytes(b"damaged")
    new = put_object(restore(), "orders")
    assert _after_giving_up(node.api) == (last | new if bad == "first" else new)


def _move_away(paths):
    """Returns a function that puts the objects back."""
    contents = {path: path.read_bytes() for path in paths}
    for path in paths:
        path.unlink()
    return lambda: [path.write_bytes(content) for path, content in contents.items()]


def verify_finds_restored_objects_whose_generation_a_takeover_had_to_guess(node, tier):
    records = put_object(node.api, "orders")
    restore = _save(node)
    records |= put_object(node.api, "orders") | put_object(node.api, "orders")
    node.stop()
    records |= put_object(restore(), "orders") | put_object(node.api, "orders")
    node.stop()
    assert [path.parent.name for path in tiered.objects(tier)] == ["0", "0", "0", "1", "1"]
    put_back = _move_away(tiered.objects(tier)[1:4])
    records |= put_object(restore(), "orders")
    run = Commands(node.api)
    assert "1 range cannot be read" in run.error("tier", "verify", "orders")
    wait_until(lambda: b"is missing" in run.run("health").stdout, "the fault")

    put_back()
    original = tiered.objects(tier)[1]
    original.write_bytes(original.read_bytes()[:-1])
    assert "1 range cannot be read" in run.error("tier", "verify", "orders")

    put_back()
    assert run.output("tier", "verify", "orders").count(b"repaired") == 2
    run.output("health", "--wait", "--timeout", 20)
    assert read(node.api, "orders") == records
    assert b"repaired" not in run.output("tier", "verify", "orders")


def verify_replaces_no_object_by_that_of_a_lost_history(node, tier):
    put_object(node.api, "orders")
    restore = _save(node)
    put_object(node.api, "orders")
    node.stop()
    end_outage = _hide_marker(tier)
    put(restore(), "orders")
    end_outage()
    wait_for_release(node.api, "orders")
    later = put_object(node.api, "orders")
    _, lost_history, missing, _ = tiered.objects(tier)
    assert lost_history.name == missing.name
    missing.unlink()

    assert "1 range cannot be read" in Commands(node.api).error("tier", "verify", "orders")
    assert not missing.exists()
    assert _after_giving_up(node.api) == later


def a_restore_prefers_the_objects_of_the_original_to_those_of_an_earlier_drill(node, start_node, tier, tmp_path):
    restore = _save(node)
    records = put_object(node.api, "orders")
    # Two that run side by side for long enough find each other, and stop using the tier.
    node.process.send_signal(signal.SIGSTOP)
    drill = start_node(f"--tier={tier}", LOCAL, data_dir=shutil.copytree(f"{node.data_dir}-image", tmp_path / "drill"))
    put_object(drill.api, "orders")
    drill.stop()
    node.process.send_signal(signal.SIGCONT)
    records |= put_object(node.api, "orders")
    node.stop()
    assert read(restore(), "orders") == records


def a_stream_that_was_tiered_after_the_copy_gets_its_objects(start_node, tier):
    node = start_node(f"--tier={tier}", "--stream=orders:1", "--stream=other:1")
    Commands(node.api).output("stream", "retention", "other", "--local=1s")
    restore = _save(node)
    Commands(node.api).output("stream", "retention", "orders", "--local=1s")
    records = put_object(node.api, "orders")
    node.stop()
    assert read(restore(), "orders") == records


def objects_whose_data_key_was_lost_do_not_block_readers(node):
    restore = _save(node)
    records = put_object(node.api, "orders")
    client = clients.kinesis(node.api)
    client.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    wait_active(client, "orders")
    put_object(node.api, "orders")
    node.stop()
    records |= put_object(restore(), "orders")
    assert read(node.api, "orders") == records
    assert f"unused: {SHARD}: ".encode() in Commands(node.api).output("tier", "verify", "orders")


def a_stream_that_is_newer_than_the_copy_keeps_its_folder_and_can_be_restored(node, tier, tmp_path):
    restore = _save(node)
    Commands(node.api).output("stream", "create", "lost", "--shards=1")
    lost = put_object(node.api, "lost")
    Commands(node.api).output("backup", "create", tmp_path / "backups", "--refer-to-tier")
    node.stop()
    Commands(restore()).output("stream", "create", "new", "--shards=1")
    records = put_object(node.api, "new")
    assert len({path.parents[2] for path in tiered.objects(tier)}) == 2
    Commands(node.api).output("backup", "restore", tmp_path / "backups", "--stream=lost")
    assert (read(node.api, "new"), read(node.api, "lost")) == (records, lost)


@pytest.mark.parametrize("restarts", [False, True])
def a_shard_that_reuses_an_id_gets_no_records_of_the_lost_shard(node, tier, tmp_path, restarts):
    def split(key):
        client = clients.kinesis(node.api)
        client.split_shard(StreamName="orders", ShardToSplit=SHARD, NewStartingHashKey=str(key))
        wait_active(client, "orders")

    restore = _save(node)
    split(1 << 127)
    lost = put_object(node.api, "orders")
    back_up(node.api, tmp_path / "backups")
    node.stop()
    restore()
    split(1 << 126)
    if restarts:
        node.stop()
        node.restart()
    records = put_object(node.api, "orders")
    assert read(node.api, "orders") == records
    assert in_tier(tier, lost) == lost
    assert_restorable(node.api, tmp_path / "backups")


def a_restore_gives_the_state_of_its_backup_and_names_newer_objects(node, start_node, tier, tmp_path):
    records = put_object(node.api, "orders")
    Commands(node.api).output("backup", "create", tmp_path / "backups", "--refer-to-tier")
    put_object(node.api, "orders")
    target = start_node("--no-limits", f"--tier={tier}")
    done = Commands(target.api).run("backup", "restore", tmp_path / "backups")
    assert done.returncode == 0 and bytes(tiered.objects(tier)[1].relative_to(tier)) in done.stderr, done
    target.stop()
    assert read(target.restart().api, "orders") == records


def objects_that_are_newer_than_a_restored_backup_stay_until_a_trim_covers_them(start_node, tier, tmp_path):
    node = start_node("--no-limits", f"--tier={tier}", "--tier-grace=1h", LOCAL, "--stream=orders:1")
    run = Commands(node.api)
    put_object(node.api, "orders")
    run.output("stream", "retention", "orders", "--local=1h")
    local = put(node.api, "orders")
    run.output("backup", "create", tmp_path / "backups", "--refer-to-tier")
    run.output("stream", "retention", "orders", "--local=1s")
    newer = put_object(node.api, "orders")
    clients.kinesis(node.api).delete_stream(StreamName="orders")
    run.output("backup", "restore", tmp_path / "backups", "--stream=orders")
    run.output("stream", "retention", "orders", "--local=1s")
    wait_for_release(node.api, "orders")
    node.stop()
    node.arguments[node.arguments.index("--tier-grace=1h")] = "--tier-grace=1s"
    run = Commands(node.restart().api)

    restored, *_, own = tiered.objects(tier)
    size = own.stat().st_size
    run.output("stream", "trim", "orders", "--before-sequence-number", max(local.values()), "--yes")
    wait_until(lambda: own.stat().st_size < size, "the erasure, which ends a removal")
    assert not restored.exists()
    assert in_tier(tier, newer) == newer

    _, kept = (put_object(node.api, "orders") for _ in range(2))
    run.output("stream", "trim", "orders", "--before-sequence-number", min(kept.values()), "--yes")
    wait_until(lambda: not in_tier(tier, local | newer), "the deletion of the unused objects")
    assert read(node.api, "orders") == kept


@pytest.mark.parametrize("has_survivor", [False, True])
def a_recovery_during_an_outage_accepts_puts_and_later_serves_the_untrimmed_objects(start_cluster, tier, has_survivor):
    backups = tier.with_name("backups")
    cluster = start_cluster("--no-limits", f"--tier={tier}", LOCAL, "--stream=orders:1", nodes=6, groups=12)
    kept = sorted(voters(cluster)[0])[:3]
    api = cluster.nodes[kept[0]].api
    run = Commands(api)
    lost = cluster.nodes.keys() - kept
    group = wait_until(lambda: cluster.shard_groups("orders"), "the shard")[SHARD]

    def is_moved():
        own = voters(cluster)[group]
        if own - lost and lost - own:
            run.run("group", "move", group, "--from", min(own - lost), "--to", min(lost - own), "--wait")
        return voters(cluster)[group] == lost

    records = put_object(api, "orders")
    wait_until(is_moved, "the moves")
    if has_survivor:
        survivor = cluster.nodes[lost.pop()]
        records |= put(api, "orders")
        survivor.stop()
    records |= put_object(api, "orders") | put_object(api, "orders")
    records = dict(list(records.items())[25:])
    run.output("stream", "trim", "orders", "--before-sequence-number", min(records.values()), "--yes", "--no-wait")
    back_up(api, backups)
    for number in lost:
        cluster.nodes.pop(number).kill()
    end_outage = _hide_marker(tier)
    if has_survivor:
        survivor.start()

    wait_until(lambda: b"outside the tier" in run.run(*recover_command(lost)).stdout, "a plan")
    assert b"take over their objects" in run.output(*recover_command(lost), "--yes")
    new = put(api, "orders")
    client = clients.kinesis(api)
    at_new = reading.iterator(client, "orders", SHARD, "AT_SEQUENCE_NUMBER", StartingSequenceNumber=min(new.values()))
    assert payloads(client.get_records(ShardIterator=at_new)["Records"]) == new
    with pytest.raises(ClientError, match="ServiceUnavailable"):
        client.get_records(ShardIterator=reading.iterator(client, "orders", SHARD, "TRIM_HORIZON"))

    end_outage()
    wait_for_release(api, "orders")
    assert read(api, "orders") == records | new
    run.output("tier", "verify", "orders")
    assert_restorable(api, backups)
