"""A master key can be removed once its records have expired, although its data keys stay in the catalog."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
import tiered
from cluster import wait_until
from data_commands import Commands
from mirroring import Stream
from node import Node
from skipped_time import DAY, SkippedTime


@pytest.mark.parametrize("successor", ["new", None])
def a_restore_and_a_start_need_a_retired_master_key_only_for_unexpired_records(
    start_node: Callable[..., Node],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    successor: str | None,
) -> None:
    time = SkippedTime(tmp_path, monkeypatch)
    keys = tmp_path / "master-keys"
    for key in ("old", "new"):
        Commands("").output("key", "new", "--file", keys, "--id", key)
    source = start_node("--no-limits", f"--key-file={keys}", environment=time.environment)
    commands = Commands(source.api, **time.environment)
    stream = Stream(source.api).create(1).update("increase_stream_retention_period", RetentionPeriodHours=72)
    stream.update("start_stream_encryption", EncryptionType="KMS", KeyId="old")
    tiered.put(source.api, stream.name)
    change = "start_stream_encryption" if successor else "stop_stream_encryption"
    stream.update(change, EncryptionType="KMS", KeyId=successor or "old")

    time.skip(2 * DAY)
    commands.output("backup", "create", tmp_path / "early")
    time.skip(3 * DAY)
    wait_until(lambda: not tiered.read(source.api, stream.name), "the expiry")
    records = tiered.put(source.api, stream.name)
    commands.output("backup", "create", tmp_path / "late")

    keys.write_text(re.sub("key old .*\n", "", keys.read_text()))
    source.stop()
    source.restart()
    assert "copy the key file" not in capfd.readouterr().err

    target = start_node("--no-limits", f"--key-file={keys}", environment=time.environment)
    commands = Commands(target.api, **time.environment)
    assert "cannot decrypt" in commands.error("backup", "restore", tmp_path / "early")
    assert commands.json("backup", "restore", tmp_path / "late")["master_keys"] == ([successor] if successor else [])
    assert tiered.read(target.api, stream.name) == records
