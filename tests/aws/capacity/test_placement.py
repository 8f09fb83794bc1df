"""A stream whose limits fit easily in one replication group stays in one. A larger one has one per node."""

from cluster import wait_until
from data_commands import Commands


def _group_count(anabranch, stream):
    """The number of groups that hold the open shards of `stream`."""
    shards = {shard["shard_id"] for shard in anabranch.json("stream", "describe", stream)["shards"] if shard["open"]}

    def groups():
        # The status is cached for a second.
        placed = {one["shard"]: one["group"] for one in anabranch.json("status")["shards"] if one["stream"] == stream}
        return shards <= set(placed) and {placed[shard] for shard in shards}

    return len(wait_until(groups, f"the shards of {stream} in the status"))


def a_small_stream_has_one_group_until_the_limits_are_off(start_node):
    limited = start_node("--stream", "small:8", "--stream", "large:9")
    with Commands(limited.api) as anabranch:
        assert (_group_count(anabranch, "small"), _group_count(anabranch, "large")) == (1, 1)
        assert anabranch.json("stream", "rebalance", "small")["moves"] == []
    limited.stop()

    with Commands(start_node("--no-limits", "--stream", "new:8", data_dir=limited.data_dir).api) as anabranch:
        assert (_group_count(anabranch, "small"), _group_count(anabranch, "new")) == (1, 2)
        anabranch.output("stream", "rebalance", "small")
        assert _group_count(anabranch, "small") == 2


def a_cluster_spreads_a_small_stream_when_it_outgrows_its_group(start_cluster):
    cluster = start_cluster()
    with Commands(cluster.nodes[2].api) as anabranch:
        anabranch.output("stream", "create", "s", "--shards", 31)
        assert _group_count(anabranch, "s") == 1
        anabranch.output("stream", "split", "s", 0)
        assert _group_count(anabranch, "s") == 1
        anabranch.output("stream", "split", "s", 1)
        assert _group_count(anabranch, "s") == 3


def each_node_leads_one_group_of_a_large_stream_even_without_traffic(start_cluster):
    cluster = start_cluster()
    with Commands(cluster.nodes[2].api) as anabranch:
        for stream in ("a", "b"):
            anabranch.output("stream", "create", stream, "--shards", 36)
            assert _group_count(anabranch, stream) == 3

    def is_spread():
        leaders = cluster.leaders()
        return all({leaders.get(group) for group in cluster.shard_groups(name).values()} == {1, 2, 3} for name in "ab")

    wait_until(is_spread, lambda: f"a leader of each stream on each node: {cluster.leaders()}")


def a_rebalance_spreads_a_small_stream_with_high_limits(start_node):
    with Commands(start_node("--stream", "s:8").api) as anabranch:
        anabranch.output("stream", "limits", "s", "--write-bytes", "10MiB")
        assert _group_count(anabranch, "s") == 1
        anabranch.output("stream", "rebalance", "s")
        assert _group_count(anabranch, "s") == 2
