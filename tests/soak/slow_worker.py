"""A worker of a consumer group with a slow handler, and the check of what it has processed.

As a program, it prints the shard and the sequence number of each record of the stream in its argument.
"""

import json
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import history
from cluster import PATIENCE_SECONDS, wait_until
from deployment import Deployment
from python_library import library

# At the default rate, the handler is busy for half of the time. So a backlog lasts as long as it took to build up.
RECORD_SECONDS = 0.005
# Kills repeat the records since the last checkpoint.
REPEATED_SHARE_MAX = 0.05


class SlowWorker:
    def __init__(self, deployment: Deployment, stream: str) -> None:
        self.output = deployment.cluster.directory / "worker.out"
        self.log = deployment.cluster.open_log("worker.log")
        environment = deployment.environment() | {
            "ANABRANCH_CA_FILE": str(deployment.authority.certificate),
            "PYTHONPATH": ":".join(sys.path),
        }
        with self.output.open("wb") as output:
            command = [sys.executable, __file__, stream]
            self.process = subprocess.Popen(command, env=environment, stdout=output, stderr=self.log)

    def idle_seconds(self) -> float:
        assert self.process.poll() is None, f"the worker ended with {self.process.returncode}: see {self.log.name}"
        return time.time() - self.output.stat().st_mtime

    def check(self, told: Path) -> None:
        """The writers of the history in `told` must have stopped."""
        with told.open() as lines:
            events = (json.loads(line) for line in lines if '"stored"' in line)
            stored = {(event["shard"], int(event["sequence"])) for event in events}
        assert stored
        wait_until(lambda: stored <= set(self._handled()), "the worker to process every acknowledged record")
        self.process.terminate()
        assert self.process.wait(PATIENCE_SECONDS) == 0, f"the worker did not stop cleanly: see {self.log.name}"

        handled = self._handled()
        first_times = dict.fromkeys(handled)
        newest: dict[int, int] = {}
        for shard, sequence in first_times:
            assert sequence > newest.get(shard, 0), f"the worker got {sequence} of shard {shard} out of order"
            newest[shard] = sequence

        repeated = len(handled) - len(first_times)
        print(f"  the worker processed {len(first_times)} records, and repeated {repeated}", flush=True)
        assert repeated <= REPEATED_SHARE_MAX * len(first_times)

    def _handled(self) -> list[tuple[int, int]]:
        *whole_lines, _ = self.output.read_text().split("\n")
        return [(int(shard), int(sequence)) for shard, sequence in map(str.split, whole_lines)]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def _handle(record: Any) -> None:
    time.sleep(RECORD_SECONDS)
    print(history.shard_number(record.shard_id), record.sequence_number, flush=True)


if __name__ == "__main__":
    worker = library.Worker(sys.argv[1], "slow")
    signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    worker.run(_handle)
