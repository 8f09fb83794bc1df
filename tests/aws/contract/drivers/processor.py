"""A processor for `anabranch multilang`: `processor.py OUTPUT DELAY_MS CALL_MS [FAILING_DATA_IN_HEX]`."""

import base64
import json
import sys
import time


def send(**message):
    print(json.dumps(message), flush=True)


def main(output, delay_ms, call_ms, failing=None):
    while line := sys.stdin.readline():
        message = json.loads(line)
        batch = [base64.b64decode(record["data"]) for record in message.get("records", [])]
        if failing and bytes.fromhex(failing) in batch:
            sys.exit("the handler failed")
        with open(output, "ab", buffering=0) as file:
            file.write(b"".join(data + b"\n" for data in batch))
        if batch:
            time.sleep((int(call_ms) + len(batch) * int(delay_ms)) / 1000)

        if message["action"] in ("processRecords", "shardEnded", "shutdownRequested"):
            send(action="checkpoint", sequenceNumber=None, subSequenceNumber=None)
            sys.stdin.readline()
        send(action="status", responseFor=message["action"])


if __name__ == "__main__":
    main(*sys.argv[1:])
