"""`anabranch group split` and `anabranch balance`, and their lines in `status` and `health`."""

import json
import urllib.error
import urllib.request

import pytest
from cluster import wait_until
from data_commands import Commands, numbered
from splitting import group_ids, split, status


def a_split_that_is_impossible_or_repeated_is_rejected(start_node):
    api = start_node("--groups", "1", "--stream", "orders:2").api
    anabranch = Commands(api)
    assert "there is no group 99" in anabranch.error("group", "split", 99)
    child = split(api, 1)
    assert "at least two shards" in anabranch.error("group", "split", child)
    repeated = json.dumps({"group": 1, "newest_group": 1}).encode()
    request = urllib.request.Request(f"{api}/admin/v1/group/split", repeated, {"Content-Type": "application/json"})
    with pytest.raises(urllib.error.HTTPError) as rejected:
        urllib.request.urlopen(request)
    with rejected.value as response:
        assert f"group {child} is new" in json.load(response)["message"]


def a_cancelled_split_is_a_warning_until_one_succeeds(start_node):
    node = start_node("--groups", "1", "--stream", "orders:2")
    anabranch = Commands(node.api)
    for child in (2, 3):
        # A node does not overwrite a directory with its copy.
        (node.data_dir / f"groups/{child:05}").mkdir()
        assert "was cancelled, and the group keeps its shards" in anabranch.error("group", "split", 1)
    assert b"warning: the split of group 1 was cancelled 2 times in a row" in anabranch.run("health").stdout
    assert anabranch.json("health")["healthy"]
    split(node.api, 1)
    assert anabranch.json("health", "--wait")["cancelled_splits"] == []


def a_paused_cluster_fills_no_new_node_but_finishes_a_decommission(start_cluster):
    cluster = start_cluster("--no-limits", "--stream", "orders:12")
    api = cluster.nodes[1].api
    anabranch = Commands(api)
    anabranch.output("put", "orders", stdin=numbered(range(200)))
    groups = group_ids(api)
    assert anabranch.json("balance", "pause") == {"paused": True}
    cluster.add()
    balancing = wait_until(lambda: (own := status(api)["balancing"])["moves_waiting"] and own, "waiting moves")
    assert balancing["paused"] and balancing["bytes_left"] > 0 and not balancing["moves"]

    anabranch.output("node", "decommission", 3, "--wait")
    cluster.nodes.pop(3).stop()
    assert group_ids(api) == groups
    anabranch.output("balance", "resume")
    wait_until(lambda: b"balance:" not in anabranch.run("status").stdout, "a cluster at rest")
