"""An HTTP proxy that lets a test change the calls to a Kinesis endpoint."""

import contextlib
import http.client
import json
import random
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

THROTTLED = "ProvisionedThroughputExceededException"


class Proxy(ThreadingHTTPServer):
    """`hooks[operation](request, forward)` returns the response. With `None`, the client gets none.

    While `page` is a status and a body, it is the response to every call.
    """

    request_queue_size = 128

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.upstream, self.api = upstream.removeprefix("http://"), f"http://127.0.0.1:{self.server_port}"
        self.hooks, self.hides_node, self.hours_ahead = {}, False, 0
        self.page = None
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def imitate_aws(self):
        """Throttles some reads, stores any subset of a put in any order, and loses some responses."""
        chance = random.Random(1)

        def put(request, forward):
            records = request["Records"]
            chosen = [at for at in chance.sample(range(len(records)), len(records)) if chance.random() < 0.9]
            stored = forward(request | {"Records": [records[at] for at in chosen]})["Records"] if chosen else []
            results = dict(zip(chosen, stored, strict=True))
            response = {"Records": [results.get(at, {"ErrorCode": THROTTLED}) for at in range(len(records))]}
            return response if chance.random() < 0.93 else None

        def get(request, forward):
            return forward(request) if chance.random() < 0.75 else {"__type": THROTTLED}

        self.hides_node, self.hooks = True, {"PutRecords": put, "GetRecords": get}
        return self

    def hold_next_put(self, stored):
        """Returns an event that the next put sets, and a function that delivers that put late.

        Its client gets no response. With `stored`, the put is also delivered at once.
        """
        arrived, released, late, first = threading.Event(), threading.Event(), [], threading.Lock()
        usual = self.hooks.get("PutRecords", _unchanged)

        def put(request, forward):
            if not first.acquire(blocking=False):
                return usual(request, forward)
            late.append(lambda: forward(request))
            if stored:
                usual(request, forward)
            arrived.set()
            released.wait()
            return None

        def deliver():
            released.set()
            return late[0]()

        self.hooks["PutRecords"] = put
        return arrived, deliver


def _unchanged(request, forward):
    return forward(request)


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        proxy, returned = self.server, {}
        dropped = {"content-length", *(["anabranch-identify", "amz-sdk-invocation-id"] if proxy.hides_node else [])}
        headers = {name: value for name, value in self.headers.items() if name.lower() not in dropped}

        def forward(request):
            with contextlib.closing(http.client.HTTPConnection(proxy.upstream)) as connection:
                connection.request("POST", "/", json.dumps(request), headers)
                response = connection.getresponse()
                returned.update(response.headers)
                return json.loads(response.read() or "{}")

        hook = proxy.hooks.get(self.headers["x-amz-target"].split(".")[1], _unchanged)
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if page := proxy.page:
            self.send_response_only(page[0])
            self.end_headers()
            self.wfile.write(page[1])
            return
        response = hook(request, forward)
        if response is None:
            return
        with contextlib.suppress(ConnectionError):
            self.send_response_only(400 if "__type" in response else 200)
            self.send_header("date", self.date_time_string(time.time() + proxy.hours_ahead * 3600))
            if "anabranch-identify" in returned:
                self.send_header("anabranch-identify", "1")
            self.end_headers()
            self.wfile.write(json.dumps(response).encode())
