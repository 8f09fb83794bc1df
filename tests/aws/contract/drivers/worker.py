"""Prints each record's data: `worker.py STREAM GROUP NAME [SETTING=VALUE]...`."""

import os
import signal
import sys
import time

from anabranch_client import Worker

OPTIONS = {
    "lease_seconds": "lease_time",
    "max_call_seconds": "max_call_time",
    "max_records": "max_records",
    "wait_seconds": "max_wait",
}


def main(stream, group, name, delay_ms=0, call_ms=None, fails_at=None, **settings):
    def handle(record):
        if fails_at and record.data == fails_at.encode():
            raise RuntimeError("the handler failed")
        time.sleep(int(delay_ms) / 1000)
        os.write(sys.stdout.fileno(), record.data + b"\n")

    def handle_batch(records):
        os.write(sys.stderr.fileno(), b"call of %d\n" % len(records))
        time.sleep(int(call_ms) / 1000)
        for record in records:
            handle(record)

    worker = Worker(stream, group, name=name, **{OPTIONS[key]: int(value) for key, value in settings.items()})
    signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    if call_ms is None:
        worker.run(handle)
    else:
        worker.run_batches(handle_batch)


if __name__ == "__main__":
    main(*sys.argv[1:4], **dict(setting.split("=", 1) for setting in sys.argv[4:]))
