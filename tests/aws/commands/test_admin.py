"""The admin commands: lists of endpoints, and the feature levels that a rollback depends on."""

import re

from cluster import free_address, page, wait_until
from data_commands import Commands

OLDER_LEVEL = 8


def _gauges(api):
    found = re.findall(r"^anabranch_(node|cluster)_feature_level (\d+)$", page(api, "/metrics") or "", re.MULTILINE)
    return {name: int(value) for name, value in found}


def a_command_passes_a_stopped_node_and_names_the_one_that_responded(start_node, tmp_path):
    node, stopped = start_node(), f"http://{free_address()}"
    anabranch = Commands(f"{stopped}, {node.api}")
    for command in (
        ["health", "--wait", "--round-trip"],
        ["status"],
        ["node", "ls"],
        ["node", "undrain", 1, "--wait"],
        ["group", "ls"],
        ["shard", "hot"],
        ["backup", "create", tmp_path / "backups"],
    ):
        done = anabranch.run(*command)
        assert done.returncode == 0, done
        assert done.stderr.decode().count(f"the response is from {node.api}\n") == 1, done
    assert Commands(f"{node.api},{stopped}").run("status").stderr == b""
    assert stopped in Commands(stopped).error("status")


def every_output_shows_the_feature_level_before_and_after_an_upgrade(capfd, start_node):
    version = Commands("").output("--version").decode()
    printed = re.fullmatch(r"anabranch \d+\.\d+\.\d+ \(feature level (\d+)\)\n", version)
    assert printed, version
    node = start_node("--feature-level", str(OLDER_LEVEL))
    _check_level(node, OLDER_LEVEL, capfd)
    node.stop()
    _check_level(start_node(data_dir=node.data_dir), int(printed[1]), capfd)


def _check_level(node, level, capfd):
    anabranch = Commands(node.api)
    wait_until(lambda: _gauges(node.api) == {"node": level, "cluster": level}, f"gauges of level {level}")
    for document in (anabranch.json("status"), anabranch.json("node", "ls")):
        assert (document["cluster_feature_level"], document["nodes"][0]["feature_level"]) == (level, level)
    assert anabranch.output("status").decode().splitlines()[0].endswith(f", feature level {level}")
    head, row, _, last = anabranch.output("node", "ls").decode().splitlines()
    assert row.split()[head.split().index("LEVEL")] == str(level)
    assert last == f"the cluster uses feature level {level}"

    log = []

    def is_logged():
        log.append(capfd.readouterr().err)
        return all(f" {field}={level}" in "".join(log) for field in ("feature_level", "cluster_feature_level"))

    wait_until(is_logged, "both levels in the log")
