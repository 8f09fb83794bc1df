"""Puts each input line under its first word, and then prints the results: `producer.py STREAM`."""

import sys

from anabranch_client import Error, Producer


def main(stream):
    results = []
    try:
        with Producer(stream) as producer:
            for line in sys.stdin.buffer:
                data = line.removesuffix(b"\n")
                results.append(producer.put(data.partition(b" ")[0].decode(), data))
    except Error as error:
        sys.exit(str(error))
    finally:
        for result in results:
            print(f"failed {result.exception()}" if result.exception() else "stored " + " ".join(result.result()))


if __name__ == "__main__":
    main(*sys.argv[1:])
