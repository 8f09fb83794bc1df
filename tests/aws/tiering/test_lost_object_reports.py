"""A lost object stays reported until it is repaired, given up or no longer needed."""

import re

import pytest
import tiered
from cluster import wait_until
from data_commands import Commands
from skipped_time import MINUTE, SkippedTime
from tiered import LOCAL, put_object

GAUGE = "anabranch_tier_failing"


@pytest.mark.slow
@pytest.mark.parametrize("remedy", ["restore", "give up", "trim", "delete"])
def a_lost_object_fails_health_for_a_minute_and_then_warns_until_it_is_settled(start_node, tmp_path, monkeypatch, remedy):
    time = SkippedTime(tmp_path, monkeypatch)
    tier = tmp_path / "tier"
    api = start_node(LOCAL, f"--tier={tier}", "--stream=orders:1", environment=time.environment).api
    commands = Commands(api, **time.environment)
    for _ in range(3):
        newest = put_object(api, "orders")
    lost = tiered.objects(tier)[1]
    content = lost.read_bytes()
    lost.unlink()

    commands.error("tier", "verify", "orders")
    wait_until(lambda: commands.run("health").returncode == 1, "the fault")
    time.skip(2 * MINUTE)
    wait_until(lambda: commands.run("health").returncode == 0, "the end of the fault")
    warning = re.search(r"warning: the tier has lost records.*--through (\d+)", commands.output("health").decode())
    assert warning and tiered.metric(api, GAUGE) == 1

    if remedy == "restore":
        lost.write_bytes(content)
        commands.output("tier", "verify", "orders")
    elif remedy == "give up":
        commands.output("tier", "give-up", "orders", "--through", warning[1], "--yes")
    elif remedy == "trim":
        commands.output("stream", "trim", "orders", "--before-sequence-number", min(newest.values()), "--yes")
    else:
        commands.output("stream", "delete", "orders")
    wait_until(lambda: not tiered.metric(api, GAUGE) and b"tier" not in commands.run("health").stdout, "no report")
