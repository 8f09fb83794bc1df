"""The agent stores each line once, through kills and the rotations of the real logrotate."""

import gzip
import os
from pathlib import Path

import programs
import pytest
import reading
from agents import Agent


def _data(client, stream):
    return [record["Data"] for shard in reading.stream_to_tip(client, stream).values() for record in shard]


def _logrotate(live, directives):
    program, config = Path(programs.logrotate()), live.parent.parent / "logrotate.conf"
    config.write_text("\n".join([f"{live} {{", "rotate 20", *directives, "}", ""]))
    config.chmod(0o600)
    libraries = [*program.parents[2].glob("lib/*/libpopt.so.0"), *program.parents[1].glob("lib/*/libpopt.so.0")]
    environment = {"LD_LIBRARY_PATH": os.pathsep.join(str(library.parent) for library in libraries)}
    programs.run(program, "--force", "--state", config.with_suffix(".state"), config, env=environment)


def a_restart_from_an_earlier_checkpoint_stores_nothing_twice(node, client, new_name, tmp_path):
    stream, live, checkpoints = new_name(), tmp_path / "app.log", tmp_path / "checkpoints"
    lines = [b"%d\n" % number for number in range(200)]
    live.write_bytes(b"".join(lines[:100]))
    flow = {"filePattern": str(live), "kinesisStream": stream, "initialPosition": "START_OF_FILE"}
    with Agent(tmp_path, node.api, [flow]) as agent:
        # Nothing is acknowledged before the stream exists. A kill can leave this checkpoint behind.
        earlier = checkpoints.read_bytes()
        client.create_stream(StreamName=stream, ShardCount=4)
        agent.wait_until_sent(100)
        agent.kill()
        checkpoints.write_bytes(earlier)
        with live.open("ab") as file:
            file.writelines(lines[100:])
        agent.start().wait_until_sent(200)
    assert sorted(_data(client, stream)) == sorted(lines)
    client.delete_stream(StreamName=stream)


@pytest.mark.parametrize(
    "directives",
    [["compress", "delaycompress"], ["compress", "olddir old", "extension .log"]],
    ids=["same_directory", "olddir"],
)
def the_stream_equals_the_files_after_ten_rotations_and_five_kills(node, client, new_name, tmp_path, directives):
    stream, live = new_name(), tmp_path / "logs/app.log"
    client.create_stream(StreamName=stream, ShardCount=2)
    (tmp_path / "logs/old").mkdir(parents=True, mode=0o755)
    live.parent.chmod(0o755)
    live.touch()
    # Each step follows a write, so the writer pauses during each rotation: by rename (r) or by copytruncate (c).
    # Six rotations happen between a kill (k) and a start (s).
    steps = "crkcrcskskrrscrkskcs"
    assert (steps.count("r") + steps.count("c"), steps.count("k")) == (10, 5)
    chunk = 100_000 // len(steps)
    with Agent(tmp_path, node.api, [{"filePattern": str(live), "kinesisStream": stream}]) as agent:
        for index, step in enumerate(steps):
            sent = agent.metric("records_sent_total") if step == "k" else 0
            with live.open("ab") as file:
                file.writelines(b"line %06d\n" % number for number in range(index * chunk, (index + 1) * chunk))
            if step == "k":
                # The kill hits an agent whose checkpoint is behind the stream.
                agent.wait_until_sent(sent + 1)
                agent.kill()
            elif step == "s":
                agent.start()
            else:
                _logrotate(live, [*directives, "copytruncate" if step == "c" else "create"])
        agent.wait_until(lambda: len(set(_data(client, stream))) == 100_000)
        agent.wait_until(lambda: agent.metric("backlog_bytes") == 0)
        agent.stop()
    files = [path for path in live.parent.rglob("*") if path.is_file()]
    texts = [gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes() for path in files]
    assert len(files) == 11
    assert sorted(_data(client, stream)) == sorted(b"".join(texts).splitlines(keepends=True))
    assert "WARN" not in agent.log()
    client.delete_stream(StreamName=stream)
