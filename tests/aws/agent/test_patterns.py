"""Java's patterns in the agent, and the rate limit of the warnings that they cause."""

import json
import re

import reading
from agents import Agent


def _flow(path, stream, **options):
    return {"filePattern": str(path), "kinesisStream": stream, "initialPosition": "START_OF_FILE"} | options


def _log_to_json(pattern, *names):
    return [{"optionName": "LOGTOJSON", "logFormat": "SYSLOG", "matchPattern": pattern, "customFieldNames": names}]


def _data(client, stream):
    return sorted(record["Data"] for shard in reading.stream_to_tip(client, stream).values() for record in shard)


def a_hostile_record_is_counted_and_logged_and_the_next_one_is_converted(node, client, stream, tmp_path):
    log = tmp_path / "app.log"
    log.write_text("a" * 60 + "!\n" + "db-1.eu\tZoë42\n", encoding="utf-8")
    options = _log_to_json(r"((?:[\w-.]|(?=a)a)+)\h(.{3})(\p{Digit}+)", "host", "name", "id")
    with Agent(tmp_path, node.api, [_flow(log, stream, dataProcessingOptions=options)]) as agent:
        agent.wait_until_sent(2)
        assert agent.metric("records_altered_total", "match_abandoned") == agent.metric("matches_abandoned_total") == 1
        agent.stop()
    assert re.search("WARN .* took too long.* line=1", agent.log()) and "ERROR" not in agent.log()
    assert [json.loads(data) for data in _data(client, stream)] == [
        {"_unparsed": "a" * 60 + "!", "_reason": "match_abandoned"},
        {"host": "db-1.eu", "name": "Zoë", "id": "42"},
    ]


def a_start_pattern_keeps_hostile_lines_and_invalid_utf8_whole(node, client, stream, tmp_path):
    records = [b"aab \xff\n\tcaf\xe9\n" + b"a" * 60 + b"\n", b"ab \xfe\n"]
    log = tmp_path / "app.log"
    log.write_bytes(b"".join(records))
    flow = _flow(log, stream, multiLineStartPattern=r"(?!\s)(?:a|(?=a)a)+b .$")
    with Agent(tmp_path, node.api, [flow]) as agent:
        agent.wait_until_sent(2)
        assert agent.metric("matches_abandoned_total") >= 1
        agent.stop()
    assert "a pattern took too long" in agent.log()
    assert _data(client, stream) == records


def the_check_names_a_rejected_construct_and_warns_of_rust_syntax(tmp_path):
    def check(pattern):
        flow = _flow(tmp_path / "app.log", "logs", dataProcessingOptions=_log_to_json(pattern, "word"))
        return Agent(tmp_path, "http://127.0.0.1:1", [flow]).run("--check")

    rejected, accepted = check(r"(\p{InGreek}+)"), check("([[:alpha:]]+)")
    assert rejected.returncode == 2 and r"matchPattern is invalid: the property `\p{InGreek}`" in rejected.stderr
    assert accepted.returncode == 0 and re.search("matchPattern .*`.:alpha:.`", accepted.stdout + accepted.stderr)


def unmatched_lines_cause_few_warnings_and_a_summary_of_the_rest(node, stream, tmp_path):
    log = tmp_path / "app.log"
    log.write_text("noise\n" * 5_000 + "keep 1\n")
    flow = _flow(log, stream, dataProcessingOptions=_log_to_json(r"keep (\d)", "id"))
    with Agent(tmp_path, node.api, [flow]) as agent:
        agent.wait_until_sent(5_001)
        agent.stop()
    warnings = [line for line in agent.log().splitlines() if "does not match" in line]
    summarised = [int(count) for count in re.findall(r"suppressed similar log lines lines=(\d+)", agent.log())]
    assert len(warnings) < 50
    assert len(warnings) - len(summarised) + sum(summarised) == 5_000
