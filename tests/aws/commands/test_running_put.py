"""A `put` whose stream or node changes while it runs."""

from cluster import wait_until
from data_commands import SECONDS_MAX, Commands


def _write(put, lines):
    put.stdin.write(lines)
    put.stdin.flush()


def a_put_without_keys_uses_the_shards_that_are_added(node, stream):
    with Commands(node.api) as anabranch:
        put = anabranch.start("put", stream)
        _write(put, b"first\n")
        anabranch.records(stream, 1)
        anabranch.output("stream", "scale", stream, "--shards", 2)

        def both_children_have_lines():
            _write(put, b"a\nb\n")
            return all(anabranch.output("tail", stream, "--shard", shard, "--exit-at-end") for shard in (1, 2))

        wait_until(both_children_have_lines, "lines in both new shards")


def a_line_without_a_response_is_reported_as_unconfirmed(own_node):
    with Commands(own_node.api) as anabranch:
        anabranch.output("stream", "create", "s")
        put = anabranch.start("put", "s")
        _write(put, b"first\n")
        anabranch.records("s", 1)
        own_node.kill()
        _write(put, b"second\n")
        _, errors = put.communicate(timeout=SECONDS_MAX)
        assert put.returncode == 1 and b" unconfirmed, which the stream may have stored" in errors


def a_put_fails_and_writes_nothing_after_its_stream_is_recreated(node, client, stream):
    with Commands(node.api) as anabranch:
        put = anabranch.start("put", stream)
        _write(put, b"first\n")
        anabranch.records(stream, 1)
        client.delete_stream(StreamName=stream)
        client.create_stream(StreamName=stream, ShardCount=1)
        _, errors = put.communicate(b"second\n", timeout=SECONDS_MAX)
        assert put.returncode == 1 and b"another stream has its name now" in errors
        assert anabranch.output("tail", stream, "--from", "start", "--exit-at-end") == b""
