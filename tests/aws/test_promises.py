"""The main promises, on one cluster of real nodes. The full tier has longer tests of each."""

import clients
import ledger
from cluster import wait_until
from data_commands import Commands
from load import Load
from lost_responses import reshard
from restorable import back_up, restored, served

STREAM = "orders"
RECORDS_BETWEEN_EVENTS = 100


def _continue(load):
    wanted = load.acknowledged() + RECORDS_BETWEEN_EVENTS
    wait_until(lambda: load.acknowledged() >= wanted, "more acknowledged records")


def _kill_the_leader(cluster, load):
    leader = cluster.leader(min(cluster.shard_groups(STREAM).values()))
    leader.kill()
    _continue(load)
    leader.start()
    cluster.wait_settled()


def _add_a_node(cluster, load):
    added = cluster.add("--no-limits")
    wait_until(lambda: cluster.balance()[added.id][0] > 0, "a replica on the new node")
    cluster.wait_settled()
    _continue(load)


def _by_key(records, lines):
    keys = {record["Data"]: record["PartitionKey"] for record in records}
    return sorted(lines, key=keys.__getitem__)


def every_record_survives_a_killed_leader_an_added_node_a_reshard_under_a_group_and_a_restore(start_cluster, tmp_path):
    cluster = start_cluster("--no-limits", f"--stream={STREAM}:12", groups=3)
    api = cluster.apis()[0]
    printed = tmp_path / "printed"

    with Commands(",".join(cluster.apis())) as commands, printed.open("ab") as output:
        with Load(cluster, STREAM, writers=2, batch=10, calls_per_second=5) as load:
            _continue(load)
            _kill_the_leader(cluster, load)
            back_up(api, tmp_path / "backups")
            _add_a_node(cluster, load)

            commands.start("consume", STREAM, "--group=billing", "--from=start", stdout=output)
            wait_until(printed.read_bytes, "the group's first record")
            for is_split in (True, False):
                reshard(clients.kinesis(api, attempts=10), STREAM, is_split)
                _continue(load)

        stored = served(api)
        ledger.check(stored[STREAM], load.written)
        # A child has a higher id than its parents.
        records = [record for _, records in sorted(stored[STREAM].items()) for record in records]
        wait_until(lambda: printed.read_bytes().count(b"\n") >= len(records), "the group's last record")

    *_, merged = sorted(stored[STREAM])
    assert stored[STREAM][merged], "no key has crossed the reshards"
    expected = _by_key(records, [record["Data"] for record in records])
    assert _by_key(records, printed.read_bytes().splitlines()) == expected
    assert all(served(other) == stored for other in cluster.apis())
    back_up(api, tmp_path / "backups")
    assert restored(tmp_path / "backups") == stored
