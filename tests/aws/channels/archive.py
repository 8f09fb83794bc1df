"""A stream with a channel, and a store in memory whose faults a test controls."""

import importlib
import json
import threading
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

import clients
import grpc
import grpc_stubs  # noqa: F401 - generates the modules below
from cluster import wait_until
from data_commands import SECONDS_MAX

pb = importlib.import_module("anabranch.v1.channels_pb2")
rpc = importlib.import_module("anabranch.v1.channels_pb2_grpc")
OWNER = "000000000000"
# The name of the object with which a gateway tests the store.
WRITE_TEST = "_write-test"


def shift_signatures(monkeypatch, hours):
    monkeypatch.setattr("botocore.auth.get_current_datetime", lambda: datetime.now(UTC) + timedelta(hours=hours))


def create_stream(api, name):
    client = clients.kinesis(api)
    client.create_stream(StreamName=name, StreamModeDetails={"StreamMode": "ON_DEMAND"})
    wait_active(client, name)


def wait_active(client, stream):
    client.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})


def create_channel(api, stream, bucket="lake", errors="errors/", more=None, freshness=10, **storage):
    """Returns the ARN of a channel for JSON, by default with the lowest freshness."""
    place = {"BucketARN": f"arn:aws:s3:::{bucket}", "ExpectedBucketOwner": OWNER}
    source = f"arn:aws:kinesis:{clients.REGION}:{OWNER}:stream/{stream}"
    return clients.kinesis(api).create_channel(
        ChannelName=f"{stream}-archive",
        ServiceExecutionRoleARN=f"arn:aws:iam::{OWNER}:role/delivery",
        StreamConfigurationList=[{"StreamARN": source, "RecordConfiguration": {"RecordFormatType": "JSON"}}],
        S3DestinationConfiguration={
            "DataFreshnessInSeconds": freshness,
            "StorageConfiguration": place | {"CompressionType": "NONE"} | storage,
            "DeadLetterQueueS3Configuration": place | {"ErrorOutputPrefix": errors},
        },
        **(more or {}),
    )["ChannelDescription"]["ChannelARN"]


def wait_for_delivery(api, arn, condition):
    """The first status of the channel's delivery that meets `condition`."""
    with grpc.insecure_channel(api.removeprefix("http://")) as connection:

        def status():
            request = pb.DescribeChannelRequest(channel_arn=arn)
            return rpc.ChannelsStub(connection).DescribeChannel(request, timeout=SECONDS_MAX).channel.delivery

        return wait_until(lambda: condition(own := status()) and own, lambda: f"another status than {status()}")


def reason(api, arn):
    return clients.kinesis(api).describe_channel(ChannelARN=arn)["ChannelDescription"].get("ChannelStatusReason")


class Store(ThreadingHTTPServer):
    """While `is_down`, every request fails. A put whose key has `unconfirmed` in it is stored all the same.

    If `denied` is set, the keys may only put, and not under a key that has this text in it.
    """

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.is_down, self.objects, self.headers, self.replaced = False, {}, {}, []
        self.denied = None
        self.before_put = lambda _key: None
        self.variables = {
            "ANABRANCH_CHANNEL_BUCKET": "lake,shared/streams",
            "ANABRANCH_S3_ENDPOINT": f"http://127.0.0.1:{self.server_address[1]}",
            "ANABRANCH_S3_ACCESS_KEY_ID": "STOREKEY",
            "ANABRANCH_S3_SECRET_ACCESS_KEY": "store-secret",
        }

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.01,)).start()
        return self

    def __exit__(self, *_failure):
        self.shutdown()
        self.server_close()
        assert not self.replaced, "these objects were overwritten with other content"

    def lines(self, part, decode=bytes):
        """The JSON lines of the objects whose key has `part` in it."""
        bodies = [body for key, body in self.objects.copy().items() if part in key]
        return [json.loads(line) for body in bodies for line in decode(body).splitlines()]

    def numbers(self, part, decode=bytes):
        return sorted(line["n"] for line in self.lines(part, decode))


class _Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        store, key, is_down = self.server, unquote(self.path), self.server.is_down
        body = self.rfile.read(size := int(self.headers["Content-Length"]))
        store.before_put(key)
        if store.denied and store.denied in key:
            error = b"<Error><Code>AccessDenied</Code></Error>"
            self.respond(403, len(error))
            self.wfile.write(error)
            return
        if len(body) == size and (not is_down or "unconfirmed" in key):
            store.headers[key] = self.headers
            if store.objects.setdefault(key, body) != body:
                store.replaced.append(key)
        error = b"<Error><Code>SlowDown</Code><AWSAccessKeyId>STOREKEY</AWSAccessKeyId></Error>" if is_down else b""
        self.respond(503 if is_down else 200, len(error))
        self.wfile.write(error)

    def do_HEAD(self):
        body = self.server.objects.get(unquote(self.path), b"")
        self.respond(503 if self.server.is_down else 403 if self.server.denied else 200 if body else 404, len(body))

    def do_GET(self):
        self.server.headers[unquote(self.path)] = self.headers
        self.respond(403, 0)

    def respond(self, status, size):
        self.send_response(status)
        for name, value in {"Content-Length": size, "ETag": '"1"', "Last-Modified": self.date_time_string()}.items():
            self.send_header(name, value)
        self.end_headers()

    def log_message(self, *_arguments):
        pass
