"""Prints each record's data: `worker.py STREAM GROUP NAME [SETTING=VALUE]...`."""

import contextlib
import os
import signal
import sys
import time

from anabranch_client import Client, Error, Producer, Record, Worker

OPTIONS = {
    "lease_seconds": "lease_time",
    "max_call_seconds": "max_call_time",
    "max_records": "max_records",
    "wait_seconds": "max_wait",
}


class Copier:
    def __init__(self, stream: str, settings: dict[str, str]) -> None:
        client = Client(settings.pop("copy_endpoint", None))
        self.producer = Producer(stream, client=client, linger=float(settings.pop("linger_seconds", 0.02)))
        self.left = int(settings.pop("copies", sys.maxsize))
        self.invalid = settings.pop("invalid_at", "").encode()
        self.taking = settings.pop("taking", "")
        self.failing = None

    def copy(self, record: Record) -> None:
        if self.failing:
            self.take(self.taking.removeprefix("later_"))
        self.left -= 1
        if record.data == self.invalid:
            self.failing = self.producer.put("", record.data)
            self.take(self.taking)
        elif self.left >= 0:
            self.producer.put(record.partition_key, record.data)

    def take(self, way: str) -> None:
        ways = {
            "wait": self.failing.result,
            "exception": self.failing.exception,
            "flush": self.producer.flush,
            "callback": lambda: self.failing.add_done_callback(lambda _: None),
        }
        if way in ways:
            with contextlib.suppress(Error):
                ways[way]()
            self.failing = None


def main(stream, group, name, delay_ms=0, call_ms=None, fails_at=None, copy_to=None, **settings):
    copier = copy_to and Copier(copy_to, settings)

    def handle(record):
        if fails_at and record.data == fails_at.encode():
            raise RuntimeError("the handler failed")
        if copier:
            copier.copy(record)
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
