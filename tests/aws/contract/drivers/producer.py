"""Puts each input line under its first word: `producer.py STREAM [RETRY_SECONDS]`. See producer_program.py."""

import os
import sys
import threading

from anabranch_client import Error, Producer


def put(producer, line):
    data = line.removesuffix(b"\n")
    return producer.put(data.partition(b" ")[0].decode(), data)


def put_all(stream):
    results = []
    try:
        with Producer(stream) as producer:
            for line in sys.stdin.buffer:
                results.append(put(producer, line))
    except Error as error:
        sys.exit(str(error))
    finally:
        for result in results:
            print(f"failed {result.exception()}" if result.exception() else "stored " + " ".join(result.result()))


def report(line):
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def flush(producer):
    try:
        producer.flush()
    except Error as error:
        report(f"failed {error}")
    else:
        report("flushed")


def serve(stream, retry_seconds):
    producer = Producer(stream) if retry_seconds == "default" else Producer(stream, retry_timeout=int(retry_seconds))
    for line in sys.stdin.buffer:
        try:
            put(producer, line)
        except Error as error:
            report(f"failed {error}")
        else:
            threading.Thread(target=flush, args=[producer], daemon=True).start()


if __name__ == "__main__":
    (serve if sys.argv[2:] else put_all)(*sys.argv[1:])
