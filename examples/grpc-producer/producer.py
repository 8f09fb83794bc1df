"""Stores each input line `KEY DATA` once: `python producer.py ADDRESS,... STREAM`. See docs/guides/libraries.md."""

import contextlib
import sys
import threading
from concurrent.futures import Future
from pathlib import Path
from queue import Queue

# Finds the library in the clone. An application installs it instead.
sys.path.append(str(Path(__file__).resolve().parent / "../../clients/python"))

from anabranch_client import Client, Error, Producer, Stored

Results = Queue[Future[Stored] | Exception | None]


def put_lines(producer: Producer, results: Results) -> None:
    """Runs in a thread, so that a failure is reported while the input is idle."""
    try:
        with producer, open(sys.stdin.fileno(), "rb", closefd=False) as lines:
            for line in lines:
                key, _, data = line.removesuffix(b"\n").partition(b" ")
                results.put(producer.put(key.decode(), data))
        results.put(None)
    except (Error, OSError, ValueError) as error:
        results.put(error)


def main(addresses: str, stream: str) -> None:
    # Without TLS, this example sends no credentials.
    client = Client(addresses, credentials=None if "https://" in addresses else lambda: None)
    producer = Producer(stream, client=client)

    results: Results = Queue(5_000)
    threading.Thread(target=put_lines, args=(producer, results), daemon=True).start()
    count = 0
    for count, result in enumerate(iter(results.get, None), start=1):
        if error := result.exception() if isinstance(result, Future) else result:
            with contextlib.suppress(Error, TimeoutError):
                producer.close(timeout=0)
            if isinstance(error, Error) and error.status:
                raise error
            sys.exit(f"line {count}: {error} (later lines may be stored)")
    print("records stored:", count)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: producer.py ADDRESS,... STREAM")
    try:
        main(*sys.argv[1:])
    except (Error, ValueError) as error:
        sys.exit(str(error))
