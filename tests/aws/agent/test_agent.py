"""`anabranch agent` with a real node."""

import gzip
import hashlib
import json
import os
import shutil
import socket

import reading
from agents import Agent
from clients import kinesis


def _flow(pattern, stream, **options):
    return {"filePattern": str(pattern), "kinesisStream": stream, "initialPosition": "START_OF_FILE"} | options


def _records(client, stream):
    return [record for shard in reading.stream_to_tip(client, stream).values() for record in shard]


def _data(client, stream):
    return [record["Data"] for record in _records(client, stream)]


def _append(path, data):
    with path.open("ab") as file:
        file.write(data)


def _lines(start, stop):
    return [b"line %06d\n" % number for number in range(start, stop)]


def _rotate(live, generation, copy):
    """Rotates as logrotate does with `compress` and `delaycompress`."""
    for number in range(generation, 1, -1):
        os.rename(f"{live}.{number}.gz", f"{live}.{number + 1}.gz")
    if generation:
        os.rename(f"{live}.1", f"{live}.2")
        with open(f"{live}.2", "rb") as plain, gzip.open(f"{live}.2.gz", "wb") as compressed:
            shutil.copyfileobj(plain, compressed)
        os.remove(f"{live}.2")
    (shutil.copyfile if copy else os.rename)(live, f"{live}.1")
    live.write_bytes(b"")


def a_restart_after_a_clean_stop_sends_each_new_line_once(node, client, stream, tmp_path):
    live = tmp_path / "app.log"
    live.write_bytes(b"before the first start\n")
    flow = _flow(live, stream, initialPosition="END_OF_FILE", partitionKeyOption="DETERMINISTIC")
    with Agent(tmp_path, node.api, [flow]) as agent:
        _append(live, b"one\ntw")
        agent.wait_until_sent(1)
        agent.stop()
        _append(live, b"o\n")
        for generation, line in enumerate([b"three\n", b"four\n", b"five\n"]):
            _rotate(live, generation, copy=generation == 1)
            _append(live, line)
        agent.start().wait_until_sent(4)
        agent.stop()
    records = _records(client, stream)
    assert sorted(record["Data"] for record in records) == sorted(
        [b"one\n", b"two\n", b"three\n", b"four\n", b"five\n"]
    )
    assert all(record["PartitionKey"] == hashlib.md5(record["Data"]).hexdigest() for record in records)
    assert "WARN" not in agent.log()


def flows_convert_their_files_and_report_bad_lines(node, client, stream, new_name, tmp_path):
    traces = new_name()
    client.create_stream(StreamName=traces, ShardCount=2)
    (tmp_path / "a.csv").write_bytes(b'\xef\xbb\xbfid,note\r\n1,"a, ""b""\r\nc"\r\n2,"stray\r\n3,"d",e\r\n')
    (tmp_path / "traces").mkdir()
    (tmp_path / "traces/b.log").write_text("E1 failed:\n  at main\nE2 ok\n")
    to_json = [{"optionName": "CSVTOJSON", "customFieldNames": ["id", "note"]}]
    joined = [{"optionName": "SINGLELINE"}, {"optionName": "ADDMETADATA", "metadata": {"host": "web1"}}]
    flows = [
        _flow(tmp_path / "*.csv", stream, skipHeaderLines=1, dataProcessingOptions=to_json),
        _flow(tmp_path / "traces/*", traces, multiLineStartPattern=r"E\d", dataProcessingOptions=joined),
    ]
    with Agent(tmp_path, node.api, flows) as agent:
        agent.wait_until_sent(5)
        assert agent.metric("records_altered_total", 'reason="invalid_csv"') == 1
        agent.stop()
    assert 'a.csv" line=4' in agent.log()
    assert sorted(_data(client, stream)) == [
        b'{"_unparsed":"2,\\"stray","_reason":"invalid_csv"}\n',
        b'{"id":"1","note":"a, \\"b\\"\\r\\nc"}\n',
        b'{"id":"3","note":"d","_extra":["e"]}\n',
    ]
    expected = [{"metadata": {"host": "web1"}, "data": data} for data in ["E1 failed:at main", "E2 ok"]]
    assert [json.loads(data) for data in sorted(_data(client, traces))] == expected
    client.delete_stream(StreamName=traces)


def nothing_is_checkpointed_or_lost_while_the_cluster_is_unreachable(start_node, tmp_path):
    live, lines = tmp_path / "app.log", _lines(0, 300)
    live.touch()
    # A bound socket that does not listen refuses connections, and keeps other programs off the port.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{closed.getsockname()[1]}"
        with Agent(tmp_path, endpoint, [_flow(live, "logs")], shutdownTimeoutMillis=0) as agent:
            _append(live, b"".join(lines[:100]))
            _rotate(live, 0, copy=True)
            _append(live, b"".join(lines[100:200]))
            agent.wait_until(lambda: agent.metric("writes_failing") and agent.metric("backlog_bytes") == 2400)
            agent.stop()
    node = start_node()
    client = kinesis(node.api)
    with Agent(tmp_path, node.api, [_flow(live, "logs")]) as agent:
        # The stream is missing at first, and a file is deleted in the meantime.
        agent.wait_until(lambda: agent.metric("writes_failing"))
        _append(live, b"".join(lines[200:]))
        live.unlink()
        client.create_stream(StreamName="logs", ShardCount=1)
        agent.wait_until_sent(300)
    assert sorted(_data(client, "logs")) == lines


def a_second_agent_cannot_use_the_same_checkpoint_file(node, tmp_path):
    with Agent(tmp_path, node.api, [_flow(tmp_path / "app.log", "logs")]) as agent:
        second = agent.run()
    assert second.returncode == 1
    assert "another agent is using the checkpoint file" in second.stderr


def unsupported_options_are_named_and_an_endpoint_is_required(node, tmp_path):
    flow = _flow(tmp_path / "app.log", "logs")
    agent = Agent(tmp_path, "", [flow, {"filePattern": "/tmp/x", "deliveryStream": "s3"}], maxConnections=5)
    missing = agent.run("--check")
    assert missing.returncode == 2 and "kinesis.endpoint is required" in missing.stderr
    checked = agent.run("--check", "--endpoint", node.api)
    assert checked.returncode == 0
    for text in ["app.log -> logs", "flows[1].deliveryStream is not supported", "maxConnections is not supported"]:
        assert text in checked.stdout
    rejected = Agent(tmp_path, node.api, [flow | {"dataProcessingOptions": [{"optionName": "ADDEC2METADATA"}]}]).run()
    assert rejected.returncode == 2 and "ADDEC2METADATA is not supported" in rejected.stderr
    assert not (tmp_path / "checkpoints").exists()


def _saved(directory):
    try:
        journal = (directory / "checkpoints.journal").read_bytes()
    except FileNotFoundError:
        journal = b""
    return (directory / "checkpoints").read_bytes(), journal


def no_line_of_100_000_is_missing_after_ten_rotations_and_five_kills(node, client, new_name, tmp_path):
    stream, live, lines = new_name(), tmp_path / "app.log", _lines(0, 100_000)
    client.create_stream(StreamName=stream, ShardCount=2)
    live.touch()
    # Each step follows a write. Of the rotations by rename (r) and copy (c), six happen between kill (k) and start (s).
    steps = "rckrcrsksckccsrkskrs"
    assert (steps.count("r") + steps.count("c"), steps.count("k")) == (10, 5)
    chunk, generation = len(lines) // (len(steps) + 1), 0
    with Agent(tmp_path, node.api, [_flow(live, stream, initialPosition="END_OF_FILE")]) as agent:
        for index, step in enumerate(steps):
            saved = _saved(tmp_path)
            _append(live, b"".join(lines[index * chunk : (index + 1) * chunk]))
            if step == "k":
                # The kill hits an agent that has just saved a checkpoint.
                agent.wait_until(lambda saved=saved: _saved(tmp_path) != saved)
                agent.kill()
            elif step == "s":
                agent.start()
            else:
                _rotate(live, generation, copy=step == "c")
                generation += 1
        _append(live, b"".join(lines[len(steps) * chunk :]))
        positions = [reading.iterator(client, stream, shard) for shard in reading.shard_ids(client, stream)]
        received = []

        def complete():
            for index, position in enumerate(positions):
                response = client.get_records(ShardIterator=position)
                received.extend(record["Data"] for record in response["Records"])
                positions[index] = response["NextShardIterator"]
            return len(set(received)) >= len(lines)

        agent.wait_until(complete)
        agent.stop()
    print(f"{len(received) - len(lines)} duplicates")
    assert set(received) == set(lines)
    assert "WARN" not in agent.log()
    client.delete_stream(StreamName=stream)


def the_agent_continues_in_a_recreated_stream(node, client, stream, tmp_path):
    live = tmp_path / "app.log"
    live.write_bytes(b"old\n")
    with Agent(tmp_path, node.api, [_flow(live, stream)]) as agent:
        agent.wait_until_sent(1)
        client.delete_stream(StreamName=stream)
        client.create_stream(StreamName=stream, ShardCount=2)
        _append(live, b"new\n")
        agent.wait_until_sent(2)
    assert _data(client, stream) == [b"new\n"]
