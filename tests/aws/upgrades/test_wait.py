"""A single node keeps its feature level after an upgrade. `dev --feature-level` stands in for the older build."""

from pathlib import Path

import node as nodes
import servers
from cluster import wait_until
from upgrading import cluster_level, configure, level_of, operator, run_older_build, wait_for_upgrade

DAY = 86_400
OLDER = 29


def _upgraded(cluster, cluster_keys=""):
    [member] = configure(cluster, 1, cluster_keys)
    run_older_build(cluster, member, OLDER)
    servers.start(cluster, [member])
    return member


def _waited(member):
    return DAY - wait_for_upgrade(member)["remaining_seconds"]


def a_new_feature_names_the_command_that_enables_it(make_cluster):
    member = _upgraded(make_cluster())
    anabranch = operator(member)
    newest = level_of(nodes.binary())
    anabranch.output("stream", "create", "orders", "--on-demand")
    anabranch.output("put", "orders", stdin=b"kept\n")
    assert f"upgrade: feature level {newest} starts in " in anabranch.output("status").decode()
    assert anabranch.json("node", "ls")["nodes"][0]["feature_level"] == newest
    feature = ("shard", "hot", "orders")
    assert "`anabranch upgrade finish`" in anabranch.error(*feature)
    assert cluster_level(member) == OLDER

    for _ in range(2):
        assert anabranch.json("upgrade", "finish") == {"cluster_feature_level": newest}
    anabranch.output(*feature)
    # The new level is only in the log, so the node first sees the old one.
    member.kill()
    member.start()
    assert anabranch.json("status")["upgrade"] is None
    assert len(anabranch.records("orders", 1)) == 1


def the_count_survives_restarts_and_a_rollback_resets_it(make_cluster):
    cluster = make_cluster()
    member = _upgraded(cluster)
    wait_until(lambda: _waited(member) >= 5, "five seconds of uptime")
    for end in (member.stop, member.kill):
        end()
        member.start()
        assert _waited(member) >= 5
    member.stop()
    run_older_build(cluster, member, OLDER)
    member.start()
    status = wait_until(member.status, "the status")
    assert DAY - status["upgrade"]["remaining_seconds"] <= status["uptime_seconds"] + 1


def the_level_rises_by_itself_after_the_wait(make_cluster):
    member = _upgraded(make_cluster(), "upgrade_wait_seconds = 3")
    status = wait_until(lambda: (status := member.status()) and not status["upgrade"] and status, "the end of the wait")
    assert status["uptime_seconds"] >= 3
    assert cluster_level(member) == level_of(nodes.binary())


def neither_a_new_cluster_nor_a_wait_of_zero_holds_the_level(make_cluster):
    cluster = make_cluster()
    [new] = configure(cluster, 1)
    servers.start(cluster, [new])
    for member in (new, _upgraded(make_cluster(), "upgrade_wait_seconds = 0")):
        assert cluster_level(member) == level_of(nodes.binary())


def settings_that_the_older_build_rejects_are_reported_as_the_files_change(make_cluster, tmp_path):
    cluster = make_cluster()
    [member] = configure(cluster, 1, "encrypt = true")
    users = tmp_path / "users.toml"
    users.write_text("users = []")
    config = Path(member.start_command[-1])
    config.write_text(f'users_file = "{users}"{config.read_text()}')
    run_older_build(cluster, member, OLDER)
    servers.start(cluster, [member])

    warning = "the older build rejects the key {} in the {} file: remove it before a rollback".format
    setting = warning("cluster.encrypt", "configuration")
    wait_for_upgrade(member, warnings=[setting])
    users.write_text('users = [{ name = "a", operator = true }]')
    wait_for_upgrade(member, warnings=[setting, warning("users.operator", "users")])
    assert setting in operator(member).output("status").decode()
    assert Path(member.log.name).read_text().count(setting) == 1
