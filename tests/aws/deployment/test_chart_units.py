"""The Helm chart reads durations and sizes as the node's own parser does."""

import json
import re

import node as nodes
import programs
import pytest
import yaml

OWN_SECRETS = {"existingSecret": "own", "tls": {"existingSecret": "own-tls"}}
# The largest value of a key in seconds.
SECONDS_MAX = 2**32 - 1
# The seconds that a pod gets in addition to its drain time.
STOP_MARGIN = 15
SUBSECOND_UNITS = {"nanos nsec ns": 10**9, "usec us µs": 10**6, "millis msec ms": 10**3}
UNITS = "seconds second secs sec s minutes minute mins min m hours hour hrs hr h days day d weeks week wks wk w"
UNITS += " months month years year yrs yr y"
EVERY_UNIT = " ".join(
    [f"{count}{name}" for names, count in SUBSECOND_UNITS.items() for name in names.split()]
    + [f"{count}{name}" for count, name in enumerate(UNITS.split()[::-1], 1)]
)


def _template(values):
    command = [programs.helm(), "template", "a", programs.CHART, "--kube-version", "1.31.0", "--values", "-"]
    return programs.run(*command, input=json.dumps(OWN_SECRETS | values), check=False)


def _node_pod(values):
    done = _template(values)
    assert done.returncode == 0, done.stderr
    objects = filter(None, yaml.load_all(done.stdout, yaml.CSafeLoader))
    [pod] = [each["spec"]["template"]["spec"] for each in objects if each["kind"] == "StatefulSet"]
    return pod


@pytest.fixture
def node_accepts(tmp_path):
    def check(key, text):
        file = tmp_path / "node.toml"
        credentials = 'credentials = [{ access_key = "any", secret_key = "a-secret-for-this-test" }]'
        lines = [f'data_dir = "{tmp_path}/data"', 'listen = "127.0.0.1:0"', credentials, f"{key} = {json.dumps(text)}"]
        file.write_text("\n".join(lines))
        command = [nodes.binary(), "config", "check", "--config", file]
        done = programs.run(*command, env=nodes.clean_environment(), check=False)
        assert done.returncode == 0 or "node.toml:4" in done.stderr, done.stderr
        return done.returncode == 0

    return check


@pytest.mark.parametrize("text", ["2m", " 1 H 1.5 min ", "0.1h500ms0.5s", EVERY_UNIT], ids=range(4))
def the_chart_and_the_node_read_the_same_seconds(text, node_accepts):
    pod = _node_pod({"config": {"drain_timeout_seconds": text}, "upgradeWaitSeconds": text})
    seconds = pod["terminationGracePeriodSeconds"] - STOP_MARGIN
    assert {"name": "ANABRANCH_SERVER_CLUSTER_UPGRADE_WAIT_SECONDS", "value": str(seconds)} in pod["containers"][0][
        "env"
    ]
    # The node prints no setting, but its limit shows what it has read.
    assert node_accepts("drain_timeout_seconds", f"{text} {SECONDS_MAX - seconds}s")
    assert not node_accepts("drain_timeout_seconds", f"{text} {SECONDS_MAX - seconds + 1}s")


@pytest.mark.parametrize("value", [120, "120"], ids=repr)
def a_drain_time_without_a_unit_is_in_seconds(value):
    assert _node_pod({"config": {"drain_timeout_seconds": value}})["terminationGracePeriodSeconds"] == 120 + STOP_MARGIN


@pytest.mark.parametrize("text", ["2M", "2 fortnights", "-2m"])
def a_duration_that_the_node_rejects_is_rejected_by_name(text, node_accepts):
    assert not node_accepts("drain_timeout_seconds", text)
    assert "config.drain_timeout_seconds" in _template({"config": {"drain_timeout_seconds": text}}).stderr


def the_schema_accepts_the_same_sizes_as_the_node(node_accepts):
    key = "quotas.stream_stored_bytes"
    pattern = json.loads((programs.CHART / "values.schema.json").read_text())["definitions"]["size"]["pattern"]
    valid = ["65536", "65536B", "50GiB", " 1.5 tib ", "50Gi", "50GB", "+1.kb", "1Mi", "1PB", "1EiB"]
    for text in [*valid, "", "GiB", "50G", "-1GiB", "1,5GiB", "1.2.3GiB", "1e9", "1ZB", "2h"]:
        assert node_accepts(key, text) == bool(re.search(pattern, text)) == (text in valid), text

    assert f'{key} = "50GiB"' in _template({"config": {"quotas": {"stream_stored_bytes": "50GiB"}}}).stdout
    assert "stream_stored_bytes" in _template({"config": {"quotas": {"stream_stored_bytes": "50G"}}}).stderr
