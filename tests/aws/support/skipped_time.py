"""Skips time for several processes at once.

The wall clock and the monotonic clock move together, so a node counts a skip as uptime and needs no `confirm-clock`.
Each periodic task runs once per skip, when its thread next wakes. Calls that are in flight during a skip time out,
peers reconnect, and leaders reject proposals until their next heartbeat.
"""

import mmap
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import syncs

MINUTE = 60
HOUR = 60 * MINUTE
DAY = 24 * HOUR


class SkippedTime:
    """Applies to boto3's signatures, and to every process that is started with `environment`.

    `syncs` controls the syncs of those processes.
    """

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        library = directory / "skipped_time.so"
        source = Path(__file__).with_suffix(".c")
        subprocess.run(["cc", "-O2", "-Wall", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)

        file = directory / "skipped-seconds"
        file.write_bytes(bytes(8))
        with file.open("r+b") as opened:
            self._seconds = memoryview(mmap.mmap(opened.fileno(), 0)).cast("q")

        self.syncs = syncs.Syncs(syncs.build(directory), directory / "syncs")
        libraries = f"{library}:{self.syncs.environment['LD_PRELOAD']}"
        self.environment = self.syncs.environment | {"LD_PRELOAD": libraries, "SKIPPED_TIME_FILE": str(file)}
        monkeypatch.setattr("botocore.auth.get_current_datetime", self.now)
        self._monkeypatch = monkeypatch

    def apply_to_all_processes(self) -> None:
        """For the commands with which `make_cluster` ends. The test must request `monkeypatch` before that fixture."""
        for name, value in self.environment.items():
            self._monkeypatch.setenv(name, value)

    def now(self) -> datetime:
        return datetime.now(UTC) + timedelta(seconds=self._seconds[0])

    def skip(self, seconds: int) -> None:
        """Returns at once. The caller waits for the effect that it needs."""
        self._seconds[0] += seconds
