"""A worker of a consumer group: `python consumer.py ADDRESS,... STREAM GROUP WORKER`. See docs/guides/libraries.md."""

import signal
import sys
from pathlib import Path

# Finds the library in the clone. An application installs it instead.
sys.path.append(str(Path(__file__).resolve().parent / "../../clients/python"))

from anabranch_client import Client, Error, Record, Worker


def show(record: Record) -> None:
    print(f"{record.partition_key} {record.data.decode(errors='replace')}\n", end="", flush=True)


def main(addresses: str, stream: str, group: str, name: str) -> None:
    # Without TLS, this example sends no credentials.
    client = Client(addresses, credentials=None if "https://" in addresses else lambda: None)
    worker = Worker(stream, group, client=client, name=name)

    def stop(number: int, _frame: object) -> None:
        # A second signal ends a worker whose output is blocked.
        signal.signal(number, signal.SIG_DFL)
        worker.stop()

    signal.signal(signal.SIGINT, stop)
    signal.signal(signal.SIGTERM, stop)
    worker.run(show)


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit("usage: consumer.py ADDRESS,... STREAM GROUP WORKER")
    try:
        main(*sys.argv[1:])
    except (Error, ValueError) as error:
        sys.exit(str(error))
