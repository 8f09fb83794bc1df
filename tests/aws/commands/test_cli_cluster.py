"""The data commands against a cluster that requires signatures and loses a node."""

import clients
import pytest
import servers
from cluster import free_address
from data_commands import SECONDS_MAX, Commands, is_in_order_per_key, numbered

CREDENTIALS = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster()
    addresses = {number: (free_address(), free_address(), []) for number in (1, 2, 3)}
    servers.start(cluster, servers.of_one_list(cluster, addresses).values())
    cluster.wait_settled()
    return cluster


def _read_until_all(process, lines, count):
    """Reads into `lines`, a dict in arrival order, until it has `count` different lines."""
    while len(lines) < count:
        line = process.stdout.readline()
        assert line, process.stderr.read()
        lines[line] = lines.get(line, 0) + 1


@pytest.mark.parametrize("flags", [[], ["--aggregate"]], ids=["plain", "aggregated"])
def no_line_is_lost_or_overtaken_when_the_node_in_use_is_killed(cluster, flags):
    members = list(cluster.nodes.values())
    endpoints = ",".join(member.api for member in members)
    assert "AWS_ACCESS_KEY_ID" in Commands(endpoints).error("stream", "ls")
    with Commands(endpoints, **CREDENTIALS) as anabranch:
        anabranch.output("stream", "create", "s", "--shards", 3)
        readers = [anabranch.start("tail", "s", "--from", "start"), anabranch.start("consume", "s", "--group", "g")]
        put = anabranch.start("put", "s", "--key-field", "k", *flags)
        received = [{}, {}]
        put.stdin.write(numbered(range(1000)))
        put.stdin.flush()
        for reader, lines in zip(readers, received, strict=True):
            _read_until_all(reader, lines, 1000)

        # This write is larger than the pipe, so the kill finds records in flight.
        put.stdin.write(numbered(range(1000, 15_000)))
        members[0].kill()
        put.stdin.write(numbered(range(15_000, 18_000)))
        anabranch.output("stream", "split", "s", 1)
        put.stdin.write(numbered(range(18_000, 20_000)))
        put.stdin.close()
        assert put.wait(SECONDS_MAX) == 0 and b"put 20000 records to s\n" in put.stderr.read()
        for reader, lines in zip(readers, received, strict=True):
            _read_until_all(reader, lines, 20_000)
            assert is_in_order_per_key(lines)
            reader.terminate()
            assert reader.wait(SECONDS_MAX) == 0
    members[0].start()
