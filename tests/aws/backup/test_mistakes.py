"""A continuous backup keeps the way back from an operator's mistake."""

import signal

import boto3
import clients
import pytest
from data_commands import Commands
from restorable import DRILL
from tiered import put, read

STREAM = "orders"


def the_last_backup_before_a_trim_or_a_recreated_table_or_group_is_kept(start_node, tmp_path):
    node = start_node(f"--stream={STREAM}:1")
    location = tmp_path / "backups"
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    tables = boto3.client("dynamodb", endpoint_url=node.api, region_name="us-east-1", **keys)
    anabranch = Commands(node.api)

    def create_table():
        tables.create_table(
            TableName="leases",
            KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )

    def create_group():
        anabranch.output("consume", STREAM, "--group", "billing", "--count", 1)

    def recreate_table():
        tables.delete_table(TableName="leases")
        create_table()

    def recreate_group():
        anabranch.output("consumer", "delete", STREAM, "billing")
        create_group()

    def trim():
        anabranch.output("stream", "trim", STREAM, "--before", "now", "--yes", "--no-wait")

    def nothing():
        pass

    records = put(node.api, STREAM)
    create_table()
    create_group()
    ids = []
    with anabranch:
        series = anabranch.start("backup", "create", location, "--every", "5s")
        for step in [nothing, recreate_table, recreate_group, trim, nothing, nothing]:
            line = next(line for line in series.stdout if line.startswith(b"created backup"))
            ids.append(line.split()[2].decode().rstrip(":,"))
            # No backup may see a deletion without the creation that follows it.
            series.send_signal(signal.SIGSTOP)
            step()
            series.send_signal(signal.SIGCONT)
        series.terminate()
        assert series.wait() == 0

    *kept, newest = (backup["id"] for backup in anabranch.json("backup", "ls", location)["backups"])
    assert kept == ids[:4] and newest >= ids[5]
    target = start_node()
    Commands(target.api).output("backup", "restore", location, "--id", ids[3], DRILL)
    assert read(target.api, STREAM) == records


@pytest.mark.parametrize("declared", [[], [f"--stream={STREAM}:1"]], ids=["empty", "declared"])
def a_take_over_without_a_restore_names_the_backup_that_it_hides(start_node, tmp_path, declared):
    location = tmp_path / "backups"
    old = start_node(f"--stream={STREAM}:1").api
    records = put(old, STREAM)
    hidden = Commands(old).json("backup", "create", location)["id"]
    api = start_node(*declared).api

    def notes(api, command, *flags):
        done = Commands(api).run("backup", command, location, *flags)
        assert done.returncode == 0, done.stderr
        return done.stderr.decode()

    assert f"restore with --id {hidden}" in notes(api, "create", "--take-over")
    assert f"restore with --id {hidden}" in notes(start_node().api, "restore")
    assert "WARNING" not in notes(api, "restore", "--id", hidden)
    assert read(api, STREAM) == records
    assert "--id" not in notes(api, "create", "--take-over")


def a_listing_marks_a_salvage(start_node, tmp_path):
    location = tmp_path / "backups"
    node = start_node(f"--stream={STREAM}:1")
    anabranch = Commands(node.api)
    put(node.api, STREAM)
    anabranch.output("backup", "create", location)
    node.stop()
    anabranch.output("backup", "salvage", location, "--data-dir", node.data_dir)

    assert [backup.get("salvaged") for backup in anabranch.json("backup", "ls", location)["backups"]] == [None, True]
    *_, row, note = anabranch.output("backup", "ls", location).splitlines()
    assert row[:1].isdigit() and b"salvaged" in note
