"""Runs examples/grpc-consumer/consumer.py with signed calls, which `anabranch server` requires."""

import os
import runpy
import signal
import sys
from types import SimpleNamespace

import clients
import grpc
import grpc_stubs
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials


class Signer(grpc.UnaryUnaryClientInterceptor, grpc.UnaryStreamClientInterceptor):
    def __init__(self, address):
        self.address = address
        credentials = Credentials(os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
        self.auth = SigV4Auth(credentials, "kinesis", clients.REGION)

    def intercept_unary_unary(self, continuation, details, message):
        headers = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
        request = AWSRequest(method="POST", url=f"http://{self.address}{details.method}", headers=headers)
        self.auth.add_auth(request)
        metadata = [(name.lower(), value) for name, value in request.headers.items()]
        return continuation(SimpleNamespace(method=details.method, metadata=metadata), message)

    intercept_unary_stream = intercept_unary_unary


def signed_channel(address, options, unsigned=grpc.insecure_channel):
    return grpc.intercept_channel(unsigned(address, options), Signer(address))


if __name__ == "__main__":
    # A normal exit deletes the generated stubs.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    grpc.insecure_channel = signed_channel
    runpy.run_path(str(grpc_stubs.ROOT / "examples/grpc-consumer/consumer.py"), run_name="__main__")
