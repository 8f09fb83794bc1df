"""The agent with unusual files, few descriptors and a failing disk."""

import resource

import reading
from agents import Agent


def _flow(pattern, stream, **options):
    return {"filePattern": str(pattern), "kinesisStream": stream, "initialPosition": "START_OF_FILE"} | options


def _records(client, stream):
    return [record for shard in reading.stream_to_tip(client, stream).values() for record in shard]


def utf_16_cr_line_ends_and_a_missing_newline_give_whole_rows(node, client, stream, tmp_path):
    (tmp_path / "windows.csv").write_bytes("id,city\r\n1,上海\r\n".encode("utf-16"))
    (tmp_path / "mac.csv").write_bytes(b"id,city\r2,Oslo\r3,Rome\r")
    (tmp_path / "typed.csv").write_bytes(b"id,city\n4,Lima")
    to_json = [{"optionName": "CSVTOJSON", "customFieldNames": ["id", "city"]}]
    options = {"skipHeaderLines": 1, "dataProcessingOptions": to_json, "unfinishedLineTimeoutMillis": 100}
    with Agent(tmp_path, node.api, [_flow(tmp_path / "*.csv", stream, **options)]) as agent:
        agent.wait_until_sent(4)
        agent.stop()
    rows = [f'{{"id":"{number}","city":"{city}"}}\n' for number, city in enumerate(["上海", "Oslo", "Rome", "Lima"], 1)]
    assert sorted(record["Data"].decode() for record in _records(client, stream)) == rows


def a_last_line_that_waits_for_its_newline_is_logged_and_counted(node, stream, tmp_path):
    (tmp_path / "app.log").write_bytes(b"one\ntw")
    with Agent(tmp_path, node.api, [_flow(tmp_path / "app.log", stream)]) as agent:
        agent.wait_until(lambda: agent.metric("files_unfinished") == 1)
        agent.stop()
    assert 'set unfinishedLineTimeoutMillis file="' in agent.log() and 'app.log" line=2' in agent.log()


def more_files_than_descriptors_keep_their_lines_in_order(node, client, new_name, tmp_path, monkeypatch):
    stream, paths = new_name(), [tmp_path / f"{number}.log" for number in range(300)]
    client.create_stream(StreamName=stream, ShardCount=4)
    limited = ["sh", "-c", 'ulimit -n 128 && exec "$@"', "sh"]
    command = Agent.command
    monkeypatch.setattr(Agent, "command", lambda *arguments: limited + command(*arguments))
    with Agent(tmp_path, node.api, [_flow(tmp_path / "*.log", stream, partitionKeyOption="FILE")]) as agent:
        for turn in range(2):
            for path in paths:
                with path.open("a") as file:
                    file.writelines(f"{path.stem} {turn * 5 + line}\n" for line in range(5))
            agent.wait_until_sent((turn + 1) * 5 * len(paths))
        assert resource.prlimit(agent.process.pid, resource.RLIMIT_NOFILE) == (128, 128)
        agent.stop()
    by_key = {}
    for record in _records(client, stream):
        by_key.setdefault(record["PartitionKey"], []).append(record["Data"].decode())
    assert sorted(by_key.values()) == sorted([f"{path.stem} {line}\n" for line in range(10)] for path in paths)
    assert "WARN" not in agent.log()
    client.delete_stream(StreamName=stream)


def a_flow_can_skip_unmatched_lines_which_are_counted_and_not_logged(node, client, stream, tmp_path):
    (tmp_path / "app.log").write_text("noise\n" * 5_000)
    syslog = [{"optionName": "LOGTOJSON", "logFormat": "SYSLOG"}]
    flow = _flow(tmp_path / "app.log", stream, dataProcessingOptions=syslog, skipUnmatchedLines=True)
    with Agent(tmp_path, node.api, [flow]) as agent:
        agent.wait_until(lambda: agent.metric("records_skipped_total") == 5_000)
        agent.stop()
    assert "WARN" not in agent.log() and not _records(client, stream)


def lines_are_sent_while_the_checkpoints_cannot_be_saved(node, client, stream, tmp_path):
    with Agent(tmp_path, node.api, [_flow(tmp_path / "app.log", stream)]) as agent:
        (tmp_path / "checkpoints.tmp").mkdir()
        (tmp_path / "app.log").write_text("one\n")
        agent.wait_until_sent(1)
        agent.wait_until(lambda: agent.metric("checkpoints_failing"))
    assert [record["Data"] for record in _records(client, stream)] == [b"one\n"]
