"""A KCL 3 application continues from checkpoints that a restore, the web console or `consumer reset` has written."""

import shutil

import clients
from applications import KCL, Application, aws, by_key, java
from browser import Tab, chromium, expect
from data_commands import Commands

NAME = "orders"
SHARD_0 = "shardId-000000000000"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}


def _put(node, label):
    """Returns the lines that a worker prints for the new records, and the last sequence number of each shard."""
    kinesis, lines, last = clients.kinesis(node.api), [], {}
    for number in range(30):
        shard = number % 3
        key, data = f"user-{shard}", f"{label}-{number}"
        put = kinesis.put_record(StreamName=NAME, PartitionKey=key, ExplicitHashKey=str(shard * 2**126), Data=data)
        lines.append(f"{key} {data}")
        last[put["ShardId"]] = put["SequenceNumber"]
    return lines, last


def _process(node, worker, folder, lines, checkpoints):
    """Runs a worker until it has stored `checkpoints`, and kills it. It must print `lines` and nothing else."""
    dynamodb = aws("dynamodb", node.api)

    def checkpoint(shard):
        lease = dynamodb.get_item(TableName=NAME, Key={"leaseKey": {"S": shard}}).get("Item")
        return lease and lease["checkpoint"]["S"]

    with Application(worker, node.api, folder) as application:
        application.start(java(KCL.folder(), "Consumer", NAME, NAME, worker))
        application.wait_for_lines(lines)
        application.wait_for(lambda: {shard: checkpoint(shard) for shard in checkpoints} == checkpoints, "checkpoints")
        assert by_key(application.lines()) == by_key(lines)


def kcl_3_continues_after_its_checkpoints_on_a_restored_node(start_node, tmp_path):
    KCL.build()
    old, location = start_node("off"), tmp_path / "backups"
    anabranch = Commands(old.api, **CREDENTIALS)
    anabranch.output("stream", "create", NAME, "--shards", 2)
    in_parent, _ = _put(old, "parent")
    anabranch.output("stream", "split", NAME, 0, "--at", 2**126)
    in_children, last = _put(old, "children")
    assert len(last) == 3
    # The killed worker's leases and its leader lock are in the backup.
    _process(old, "first", tmp_path, in_parent + in_children, last | {SHARD_0: "SHARD_END"})
    unprocessed, _ = _put(old, "unprocessed")
    anabranch.output("backup", "create", location)
    _put(old, "lost")
    old.kill()
    shutil.rmtree(old.data_dir)

    new = start_node("off")
    Commands(new.api, **CREDENTIALS).output("backup", "restore", location)
    later, last = _put(new, "later")
    _process(new, "second", tmp_path, unprocessed + later, last)


def _reset(node, position):
    with chromium() as browser:
        tab = Tab(browser, node.api)
        tab.open(f"consumers/kcl/{NAME}?stream={NAME}")
        tab.log_in(clients.ACCESS_KEY, clients.SECRET_KEY)
        tab.click("Reset")
        dialog = tab.page.get_by_role("dialog")
        dialog.get_by_label("Continue at").select_option(position)
        dialog.get_by_label("to confirm").fill(NAME)
        dialog.get_by_role("button").last.click()
        expect(dialog).to_be_hidden()


def kcl_3_continues_where_the_console_or_the_command_has_reset_it(start_node, tmp_path):
    KCL.build()
    node = start_node("off")
    anabranch = Commands(node.api, **CREDENTIALS)
    anabranch.output("stream", "create", NAME, "--shards", 2)
    first, last = _put(node, "first")
    _process(node, "first", tmp_path, first, last)
    skipped, _ = _put(node, "skipped")
    anabranch.output("stream", "split", NAME, 0, "--at", 2**126)

    _reset(node, "latest")
    later, last = _put(node, "later")
    _process(node, "second", tmp_path, later, last)
    _reset(node, "oldest")
    _process(node, "third", tmp_path, first + skipped + later, last)

    start = min(record["arrival"] for record in anabranch.records(NAME, 90) if record["data"].startswith("later"))
    anabranch.output("consumer", "reset", NAME, NAME, "--kcl", "--from", start)
    _process(node, "fourth", tmp_path, later, last)
