"""Receives the events of `anabranch trigger --url`. Usage: webhook.py PORT"""

import base64
import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


def ship(records: list[dict[str, Any]]) -> list[dict[str, str]]:
    """Stops at the first failure, because the trigger repeats all records from there."""
    for record in records:
        try:
            order = json.loads(base64.b64decode(record["kinesis"]["data"]))
            print(f"shipped to {order['customer']}", flush=True)
        except ValueError, KeyError, TypeError:
            return [{"itemIdentifier": record["kinesis"]["sequenceNumber"]}]
    return []


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        body = json.dumps({"batchItemFailures": ship(event["Records"])}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Webhook).serve_forever()
