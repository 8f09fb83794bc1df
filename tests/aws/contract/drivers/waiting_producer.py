"""Puts one input line at a time, and waits for its result: `waiting_producer.py STREAM`. See driver_programs.py."""

import sys

from anabranch_client import Producer

with Producer(sys.argv[1], linger=3600) as producer:
    for line in sys.stdin.buffer:
        print(producer.put("key", line.removesuffix(b"\n")).result().sequence_number)
