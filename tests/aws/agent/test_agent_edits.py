"""An edit of a flow's pattern neither skips nor repeats a line."""

import pytest
import reading
from agents import Agent


@pytest.fixture
def logs(tmp_path):
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs"


@pytest.fixture
def run(node, client, stream, tmp_path, logs):
    """Runs the agent until it has sent `count` lines and nothing is left. Returns the new lines of the stream."""
    seen = []

    def run_agent(*patterns, count=0, **options):
        flows = [{"filePattern": f"{logs}/{pattern}", "kinesisStream": stream} | options for pattern in patterns]
        with Agent(tmp_path, node.api, flows) as agent:
            agent.wait_until(lambda: agent.metric("records_sent_total") >= count and not agent.metric("backlog_bytes"))
            agent.stop()
        assert "WARN" not in agent.log()
        [records] = reading.stream_to_tip(client, stream).values()
        new = [record["Data"].decode().strip() for record in records[len(seen) :]]
        seen.extend(new)
        return sorted(new)

    return run_agent


def _write(path, line):
    with path.open("a") as file:
        file.write(f"{line}\n")


@pytest.mark.parametrize(("position", "history"), [("END_OF_FILE", []), ("START_OF_FILE", ["history"])])
def a_wider_pattern_continues_and_applies_the_initial_position_to_older_files(run, logs, position, history):
    _write(logs / "app.log", "sent")
    _write(logs / "db.log", "history")
    assert run("app.log", count=1, initialPosition="START_OF_FILE") == ["sent"]

    _write(logs / "app.log", "before")
    (logs / "app.log").rename(logs / "app.log.1")
    _write(logs / "app.log", "after")
    _write(logs / "web.log", "created")
    expected = ["after", "before", "created", *history]
    assert run("*.log*", count=len(expected), initialPosition=position) == expected


def a_log_keeps_its_position_while_patterns_are_narrowed_split_and_restored(run, logs):
    assert run("*.log") == []
    turns = [(["*.log"], "a0 b0"), (["a.*"], "a1"), (["a.l*", "b.l*"], "a2 b1 b2"), (["*.log"], "a3 b3")]
    for turn, (patterns, expected) in enumerate(turns):
        for name in "ab":
            _write(logs / f"{name}.log", f"{name}{turn}")
        assert run(*patterns, count=len(expected.split())) == expected.split()


def a_file_is_recognised_through_a_link_and_in_a_renamed_directory(run, logs):
    (logs / "one").mkdir()
    (logs / "one/app.log").touch()
    (logs / "current").symlink_to("one/app.log")
    run("one/app.log")
    for pattern in ["current", "one/*.log"]:
        _write(logs / "one/app.log", pattern)
        assert run(pattern, count=1) == [pattern]
    (logs / "one").rename(logs / "two")
    _write(logs / "two/app.log", "moved")
    assert run("two/*.log", count=1) == ["moved"]


def a_log_that_appeared_after_the_earlier_flow_stopped_is_sent_in_full(run, logs):
    run("app.log")
    _write(logs / "app.log", "first")
    assert run("app.log*", count=1) == ["first"]
