"""Puts a third of its input in each of two children and itself: `forking_producer.py STREAM used|unused`.

It prints the acknowledged lines. `used` puts the parent's third before the forks.
"""

import os
import sys

from anabranch_client import Error, Producer


def put(producer, lines):
    results = [producer.put(line.split()[0].decode(), line) for line in lines]
    for line, result in zip(lines, results, strict=True):
        result.result()
        os.write(sys.stdout.fileno(), line + b"\n")


def put_in_child(producer, lines):
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0
        return
    try:
        put(producer, lines)
    except (Error, RuntimeError) as error:
        print(f"rejected: {error}", file=sys.stderr, flush=True)
    os._exit(0)


def main(stream, state):
    lines = sys.stdin.buffer.read().splitlines()
    steps = [put, put_in_child, put_in_child] if state == "used" else [put_in_child, put_in_child, put]
    with Producer(stream) as producer:
        for index, step in enumerate(steps):
            step(producer, lines[index::3])


if __name__ == "__main__":
    main(*sys.argv[1:])
