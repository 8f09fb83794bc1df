"""A long line arrives whole if its stream accepts it, and otherwise in pieces."""

import json
import os

import pytest
import reading
from agents import Agent

MIB = 1 << 20
LINE = "".join(f'{number} "é"\t' for number in range(200_000)).encode() + b"\n"


def _flow(path, stream, **options):
    return {"filePattern": str(path), "kinesisStream": stream, "initialPosition": "START_OF_FILE"} | options


def _data(client, stream):
    return [record["Data"] for shard in reading.stream_to_tip(client, stream).values() for record in shard]


def _send_all(agent):
    agent.wait_until(lambda: agent.metric("records_sent_total") and not agent.metric("backlog_bytes"))
    agent.stop()


@pytest.mark.parametrize(("kib", "count"), [(1024, 4), (10240, 1)])
def a_line_is_cut_only_if_its_stream_needs_that_and_a_resend_is_stored_once(
    node, client, new_name, tmp_path, kib, count
):
    stream, checkpoints = new_name(), tmp_path / "checkpoints"
    (tmp_path / "app.log").write_bytes(LINE)
    with Agent(tmp_path, node.api, [_flow(tmp_path / "app.log", stream)]) as agent:
        # Nothing is acknowledged before the stream exists.
        unsent = checkpoints.read_bytes()
        client.create_stream(StreamName=stream, ShardCount=4, MaxRecordSizeInKiB=kib)
        _send_all(agent)
        checkpoints.write_bytes(unsent)
        _send_all(agent.start())
    pieces = _data(client, stream)
    assert (len(pieces), b"".join(pieces) == LINE) == (count, True)
    client.delete_stream(StreamName=stream)


def the_pieces_of_a_flow_that_parses_are_json(node, client, stream, tmp_path):
    (tmp_path / "app.log").write_bytes(LINE.decode().encode("utf-16"))
    syslog = [{"optionName": "LOGTOJSON", "logFormat": "SYSLOG"}]
    with Agent(tmp_path, node.api, [_flow(tmp_path / "app.log", stream, dataProcessingOptions=syslog)]) as agent:
        _send_all(agent)
    pieces = [json.loads(data) for data in _data(client, stream)]
    assert {piece["_reason"] for piece in pieces} == {"too_large"}
    assert "".join(piece["_unparsed"] for piece in pieces).encode() == LINE


@pytest.mark.slow
def a_line_of_300_mib_arrives_in_bounded_memory(start_node, tmp_path):
    node, live = start_node("--no-limits", "--stream=logs:1"), tmp_path / "app.log"
    live.write_bytes(b"first\nlong")
    os.truncate(live, 300 * MIB)
    with live.open("ab") as file:
        file.write(b"\nlast\n")
    with Agent(tmp_path, node.api, [_flow(live, "logs")]) as agent:
        agent.wait_until(lambda: agent.metric("bytes_sent_total") == live.stat().st_size)
        resident, anonymous, peak = agent.memory()
        program = resident - anonymous
        assert peak - program < 150 * MIB
        agent.stop()
    assert 'app.log" line=2' in agent.log()
