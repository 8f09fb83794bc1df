"""Prints each record's data: `worker.py STREAM GROUP NAME LEASE_SECONDS DELAY_MS [FAIL_PREFIX]`."""

import os
import signal
import sys
import time

from anabranch_client import Worker


def main(stream, group, name, lease_seconds, delay_ms, fail_prefix=None):
    def handle(record):
        if fail_prefix and record.data.startswith(fail_prefix.encode()):
            raise RuntimeError("the handler failed")
        time.sleep(int(delay_ms) / 1000)
        os.write(sys.stdout.fileno(), record.data + b"\n")

    worker = Worker(stream, group, name=name, lease_time=int(lease_seconds))
    signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    worker.run(handle)


if __name__ == "__main__":
    main(*sys.argv[1:])
